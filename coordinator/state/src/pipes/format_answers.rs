//! The format options that answers have changed for a pipe's later files, so that a reload spares the earlier ones. Feature level 6.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::JobId;

use super::progress::Changes;
use super::{PipeId, keys};
use crate::keys::read;
use crate::ledger::LoadedBy;
use crate::view::ReadView;

/// The oldest answer makes room.
const MAX_ANSWERS: usize = 64;

/// An option and its values, in SQL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionChange {
    pub option: String,
    pub before: String,
    pub after: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatAnswer {
    pub change: OptionChange,
    /// The number of the last commit before the answer.
    pub commit_number: u64,
    /// The batch that was still running with the earlier value.
    pub batch: Option<JobId>,
}

impl FormatAnswer {
    pub fn follows(&self, load: &LoadedBy) -> bool {
        load.commit_number <= self.commit_number || Some(load.job) == self.batch
    }
}

/// Oldest first.
pub fn format_answers(view: &dyn ReadView, pipe: PipeId) -> Result<Vec<FormatAnswer>> {
    Ok(read(view, &keys::format_answers(pipe))?.unwrap_or_default())
}

impl Changes<'_, '_> {
    pub(super) fn record_format_answer(&mut self, changes: &[OptionChange]) -> Result<()> {
        let commit_number = self.writes.count(|counters| counters.commits)?;
        let mut answers = format_answers(self.writes.view(), self.pipe.id)?;
        for change in changes {
            answers.push(FormatAnswer { change: change.clone(), commit_number, batch: self.progress.batch });
        }
        answers.drain(..answers.len().saturating_sub(MAX_ANSWERS));
        self.writes.put(keys::format_answers(self.pipe.id), &answers)
    }
}
