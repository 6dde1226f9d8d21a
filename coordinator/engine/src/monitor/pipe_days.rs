//! What a pipe has loaded on each of the last days, and its dismissed files.

use stevedore_state::accounts::{Identity, Object, Seen};
use stevedore_state::pipes::{self, DayTotals};
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::Monitor;

impl Monitor {
    /// The days on which a pipe that the user can see has loaded or failed, oldest first.
    pub async fn pipe_days(&self, who: &Identity, name: &str) -> Result<Vec<DayTotals>> {
        let rights = self.access.rights(who).await?;
        let pipe = pipes::require_pipe(&*Seen::by(&rights), name)?;
        pipes::day_totals(&**rights.view(), pipe.id)
    }

    /// The name and error of up to `limit` dismissed files. None without MONITOR, as in `system.pipe_files`.
    pub async fn dismissed(&self, who: &Identity, name: &str, limit: usize) -> Result<Vec<(String, String)>> {
        let rights = self.access.rights(who).await?;
        let pipe = pipes::require_pipe(&*Seen::by(&rights), name)?;
        if !rights.may(Privilege::Monitor, &Object::Pipe(pipe.id))? {
            return Ok(Vec::new());
        }
        let files = pipes::dismissed_files(&**rights.view(), pipe.id, i64::MAX, limit)?;
        Ok(files.into_iter().map(|file| (pipe.scope.name_of(&file.path).to_owned(), file.reason)).collect())
    }
}
