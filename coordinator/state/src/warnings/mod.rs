//! The warnings of loads, from feature level 3 on.
//!
//! A job collects its notes while it runs (`pending`). The command that ends it turns them into warnings (`job`), so attempts
//! that were not accepted and jobs that did not commit leave none about rows. Warnings belong to the table and outlive their job
//! (`store`). Messages can quote values, so users get them through [`Warning::seen_by`].

mod job;
mod keys;
pub(crate) mod pending;
mod store;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, TableId, TaskId};

pub use self::job::file_error_notes;
pub(crate) use self::job::{publish_at_end, publish_late, publish_of_commit, publish_of_pipe};
pub use self::pending::{Finding, Findings};
use self::store::Tally;
pub(crate) use self::store::trim;
use crate::accounts::{Object, Rights};
use crate::keys::{decode, last_u64, read, read_all, scan_all};
use crate::pipes::PipeId;
use crate::problems::{ProblemKey, Subject};
use crate::streams;
use crate::view::ReadView;

/// The limit for each code. Further warnings are only counted.
pub(crate) const MAX_PER_JOB: usize = 100;
/// The limit for each code. The oldest warning makes room.
pub(crate) const MAX_PER_TABLE: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// Counts the warnings of the cluster, from 1.
    pub number: u64,
    pub time_ms: UnixMillis,
    pub table: TableId,
    pub pipe: Option<(PipeId, String)>,
    /// `None` for what a pipe found outside its batches, and for the commit of another engine.
    pub job: Option<JobId>,
    pub code: Code,
    pub file: Option<String>,
    pub message: String,
    /// Only those of files that loaded.
    pub rejected_rows: u64,
    /// If not 0, this stands for that many warnings with its code, which a limit has cut.
    pub omitted: u64,
    /// Set if the warning is about a file of a job that has failed. This field and the following ones need feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_file: Option<FailedFile>,
    /// The task whose run has failed with the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_task: Option<String>,
    /// The task whose run has started the load. Feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<(TaskId, String)>,
    /// The webhook for which an alert was queued, up to feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alerted: Option<String>,
    /// The number that the warning about a lasting condition had before it was renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_number: Option<u64>,
}

/// Finds the file of a warning in the ledger, which shows whether it has been loaded since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedFile {
    pub store: StoreIdentity,
    pub path: String,
}

impl Warning {
    /// A number that only a new finding increases.
    pub fn occurrence(&self) -> u64 {
        self.first_number.unwrap_or(self.number)
    }

    /// The problem that lists it.
    pub fn problem_key(&self) -> ProblemKey {
        ProblemKey { subject: Subject::Table(self.table), code: self.code.as_str().to_owned() }
    }

    pub fn count(&self) -> u64 {
        self.omitted.max(1)
    }

    /// The warning for a user who sees its table.
    pub fn seen_by(mut self, rights: &Rights, may_select: bool) -> Result<Self> {
        if let Some((id, _)) = self.pipe
            && !rights.sees(&Object::Pipe(id))?
        {
            self.pipe = None;
        }
        if !may_select {
            self.message =
                "withheld: the message may quote a value, and needs SELECT on the table".to_owned();
        } else if self.code == Code::APPEND_ONLY_STREAM {
            for (_, stream) in streams::streams_on(&**rights.view(), self.table)? {
                if stream.append_only && !rights.sees(&Object::Stream(stream.id))? {
                    return Ok(self.without_stream_names());
                }
            }
        }
        Ok(self)
    }

    pub fn without_stream_names(mut self) -> Self {
        if self.code == Code::APPEND_ONLY_STREAM {
            self.message = "the consumers of append-only streams keep removed rows".to_owned();
        }
        self
    }

    /// The code in `system.load_warnings`.
    pub fn shown_code(&self) -> Code {
        if self.omitted > 0 { Code::WARNINGS_OMITTED } else { self.code.clone() }
    }
}

pub fn last_number(view: &dyn ReadView) -> Result<u64> {
    Ok(read(view, &keys::last_number())?.unwrap_or_default())
}

pub fn warning(view: &dyn ReadView, number: u64) -> Result<Option<Warning>> {
    Ok(store::stored(view, number)?.map(|stored| stored.warning))
}

/// Oldest first.
pub fn after(view: &dyn ReadView, number: u64, limit: usize) -> Result<Vec<Warning>> {
    let page = view.scan(&keys::warnings(), Some(&keys::warning(number)), limit)?;
    page.iter().map(|(key, value)| Ok(decode::<store::Stored>(key, value)?.warning)).collect()
}

/// Whether `TrimJobs` would delete warnings.
pub fn has_before(view: &dyn ReadView, before_ms: UnixMillis) -> Result<bool> {
    Ok(after(view, 0, 1)?.iter().any(|oldest| oldest.time_ms < before_ms))
}

/// Newest first, with one that stands for the evicted warnings of each code. It must not run on an async thread.
pub fn of_table(view: &dyn ReadView, table: TableId) -> Result<Vec<Warning>> {
    let tallies: Vec<Tally> = read_all(view, &keys::tallies(table))?;
    let mut all: Vec<Warning> = tallies.into_iter().filter_map(|tally| tally.evicted).collect();
    for (key, _) in scan_all(view, &keys::of_table(table))? {
        all.extend(warning(view, last_u64(&key)?)?);
    }
    all.sort_by_key(|warning| Reverse(warning.number));
    Ok(all)
}

/// Whether the table has any warning with this code.
pub fn exists(view: &dyn ReadView, table: TableId, code: &Code) -> Result<bool> {
    Ok(view.get(&keys::tally(table, code))?.is_some())
}
