//! Files that a user has dismissed. Feature level 4.
//!
//! A dismissed file has the record of a failed one, and a mark. The mark moves the record out of the counts and the queue of its
//! state. It ends when the record is removed or gets another version, and when RETRY names the file.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::files::files_in_queue;
use super::progress::Changes;
use super::{FileState, PipeFile, PipeId, batch_files, file, keys};
use crate::view::ReadView;
use crate::write_set::{Outcome, refuse};

/// Ignored if the file's record has another version by now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dismissal {
    pub path: String,
    pub version: Option<FileVersion>,
}

pub fn is_dismissed(view: &dyn ReadView, pipe: PipeId, path: &str) -> Result<bool> {
    Ok(view.get(&keys::dismissal(pipe, path))?.is_some())
}

/// Like [`files_in_state`](super::files_in_state). A dismissed file is examined to notice that it has changed or is gone.
pub fn dismissed_files(
    view: &dyn ReadView,
    pipe: PipeId,
    until_ms: UnixMillis,
    limit: usize,
) -> Result<Vec<PipeFile>> {
    files_in_queue(view, pipe, keys::dismissed_queue(pipe), until_ms, limit)
}

impl Changes<'_, '_> {
    pub(super) fn is_dismissed(&self, path: &str) -> Result<bool> {
        Ok(self.progress.dismissed_files > 0 && is_dismissed(self.writes.view(), self.pipe.id, path)?)
    }

    pub(super) fn dismiss(&mut self, dismissals: &[Dismissal]) -> Outcome<()> {
        self.check_not_loading(dismissals)?;
        for Dismissal { path, version } in dismissals {
            let Some(known) = file(self.writes.view(), self.pipe.id, path)? else { continue };
            let is_outdated = known.version().is_some_and(|current| Some(current) != version.as_ref());
            if is_outdated || self.is_dismissed(path)? {
                continue;
            }
            self.remove(&known)?;
            self.writes.put(keys::dismissal(self.pipe.id, path), &())?;
            self.progress.dismissed_files += 1;
            // Without an attempt, the ledger could release the file, and ADOPT FILES would mark it as loaded.
            let attempts = known.attempts.max(1);
            let observed = version.clone().map(|version| (version, self.writes.now_ms));
            self.insert(PipeFile { state: FileState::Failed, attempts, observed, ..known })?;
        }
        Ok(self.resolve_failed_files()?)
    }

    fn check_not_loading(&self, dismissals: &[Dismissal]) -> Outcome<()> {
        let Some(job) = self.progress.batch else { return Ok(()) };
        let paths: HashSet<&str> = dismissals.iter().map(|dismissal| dismissal.path.as_str()).collect();
        let batch = batch_files(self.writes.view(), self.pipe.id, job)?;
        let Some(loading) = batch.iter().find(|file| paths.contains(file.entry.path.as_str())) else {
            return Ok(());
        };
        let name = self.pipe.scope.name_of(&loading.entry.path);
        let error =
            Error::conflict(format!("file '{name}' cannot be dismissed while job {job} is loading it"));
        refuse(error.retryable(true).hint("run the statement again when the job has ended"))
    }

    /// Refuses a batch with a file that was dismissed after the loader had selected it.
    pub(super) fn check_none_dismissed(&self, job: JobId) -> Outcome<()> {
        if self.progress.dismissed_files == 0 {
            return Ok(());
        }
        for staged in batch_files(self.writes.view(), self.pipe.id, job)? {
            if self.is_dismissed(&staged.entry.path)? {
                let name = self.pipe.scope.name_of(&staged.entry.path);
                return refuse(Error::conflict(format!("file '{name}' was dismissed")).retryable(true));
            }
        }
        Ok(())
    }

    /// Call it while the file's record is removed, because the mark determines the record's queue.
    pub(super) fn end_dismissal(&mut self, path: &str) -> Result<()> {
        if self.is_dismissed(path)? {
            self.writes.delete(keys::dismissal(self.pipe.id, path));
            self.progress.dismissed_files -= 1;
        }
        Ok(())
    }
}
