//! Derives the new records of a batch's files from its ended job. A file without an update stays due.

use std::collections::HashMap;

use stevedore_jobs::planner::deliveries::SKIPPED_EMPTY;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job};
use stevedore_state::pipes::{self, BatchFile, BatchTotals, FileUpdate, Origin, Pipe};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::{Error, Result};

use crate::bound::BoundPipe;
use crate::ledger_status::PipeLedger;
use crate::transitions::Transition;

#[derive(Default)]
pub(crate) struct BatchResult {
    /// The number of files in the batch.
    pub(crate) size: usize,
    /// The batch was one file or one delivery.
    pub(crate) is_indivisible: bool,
    /// The file because of which the job failed.
    pub(crate) file_at_fault: Option<FileEntry>,
    /// The path of a file that failed because its store was unavailable.
    pub(crate) undelivered: Option<String>,
    pub(crate) updates: Vec<FileUpdate>,
    /// The files that had no records.
    pub(crate) empty: Vec<FileEntry>,
    pub(crate) totals: BatchTotals,
    /// When the first of the loaded files was received.
    pub(crate) first_received_ms: Option<UnixMillis>,
}

fn error_of(file: &FileStatus) -> Error {
    match file.first_error_line {
        0 => Error::bad_data(&file.first_error),
        line => Error::bad_data(&file.first_error).context(format!("line {line}")),
    }
}

impl BatchResult {
    /// `bound` is only needed for files that the job skipped.
    pub(crate) fn of(
        view: &dyn ReadView,
        pipe: &Pipe,
        bound: Option<&BoundPipe>,
        job: &Job,
        is_one_delivery: bool,
        now_ms: UnixMillis,
    ) -> Result<Self> {
        let files = pipes::batch_files(view, pipe.id, job.id)?;
        let statuses = jobs::file_statuses(view, job, None, files.len())?;
        let statuses: HashMap<&str, &FileStatus> =
            statuses.iter().map(|file| (file.path.as_str(), file)).collect();
        let ledger = bound.map(|bound| PipeLedger::open(view, pipe, bound)).transpose()?;
        // The failures of a replaced statement do not count against the files.
        let is_current = job.created_on_ms >= pipe.created_on_ms;
        let fails_empty_files = jobs::deliveries::has_deliveries(view, job.id)?
            && bound.is_none_or(|bound| bound.rules.on_warning.applies_to(&Code::EMPTY_FILE));
        let mut result = Self {
            size: files.len(),
            is_indivisible: is_one_delivery || files.len() == 1,
            ..Self::default()
        };
        for BatchFile { entry, revision } in files {
            let (status, record) =
                (statuses.get(entry.path.as_str()), pipes::file(view, pipe.id, &entry.path)?);
            let has_rows = |file: &&&FileStatus| {
                matches!(file.status, FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded)
            };
            let loaded = status.filter(has_rows).filter(|_| job.phase.is_committed());
            if let Some(loaded) = loaded {
                result.count(loaded, record.as_ref());
            }
            let is_at_fault =
                job.error.as_ref().and_then(Error::file) == Some(pipe.scope.name_of(&entry.path));
            if is_at_fault {
                result.file_at_fault = Some(entry.clone());
                if job.error.as_ref().is_some_and(|error| error.has_code(&Code::STORE_UNAVAILABLE)) {
                    result.undelivered = Some(entry.path.clone());
                }
            }
            let Some(file) = record.filter(|record| record.revision == revision) else { continue };
            let transition = Transition { file, now_ms }.observe(&entry.version).attempted();
            if let Some(error) = job.error.as_ref().filter(|error| error.has_code(&Code::WARNING_ABORT)) {
                result.updates.extend(is_at_fault.then(|| transition.aborted(error)));
                continue;
            }
            let update = match (status, bound.zip(ledger.as_ref())) {
                _ if loaded.is_some() => transition.done(),
                _ if !is_current => continue,
                (Some(file), _) if jobs::deliveries::is_withheld(view, job.id, file.file)? => {
                    transition.withheld(&file.first_error)
                }
                (Some(file), _) if file.status == FileStatusKind::Failed => {
                    let diagnostic = jobs::file_diagnostic(view, job.id, file.file)?;
                    let is_transient = diagnostic.is_some_and(|known| known.code == Code::STORE_UNAVAILABLE);
                    if is_transient {
                        result.undelivered = Some(entry.path.clone());
                    }
                    transition.failed(&error_of(file).retryable(is_transient))
                }
                _ if !job.phase.is_committed() => match &job.error {
                    Some(error) if is_at_fault => transition.failed(
                        &error
                            .clone()
                            .retryable(error.is_transient() || error.has_code(&Code::STORE_UNAVAILABLE)),
                    ),
                    Some(error) if error.has_code(&Code::CONSTRAINT_ADDED) => continue,
                    Some(error) if result.size == 1 || (is_one_delivery && error.file().is_none()) => {
                        transition.failed(&error.clone().retryable(true))
                    }
                    _ => continue,
                },
                // Its record must stay, to hold back the rest of its delivery.
                (None, _) if entry.version.size == 0 && fails_empty_files => {
                    transition.failed(&Error::bad_data(SKIPPED_EMPTY))
                }
                _ if status.is_some() || entry.version.size == 0 => {
                    result.empty.push(entry);
                    transition.done()
                }
                (_, Some((bound, ledger))) => {
                    let FileEntry { path, version } = &entry;
                    transition.not_claimed(
                        ledger.status(path, version)?,
                        ledger.has_failed(path, version)?,
                        bound.rules.on_change_for(bound.on_change, version),
                        bound.purges,
                        bound.is_external,
                    )
                }
                (_, None) => continue,
            };
            result.updates.push(update);
        }
        Ok(result)
    }

    fn count(&mut self, loaded: &FileStatus, record: Option<&pipes::PipeFile>) {
        self.totals.files += 1;
        self.totals.rejected_rows += loaded.errors;
        self.totals.bytes += loaded.version.size;
        self.totals.last_file = Some(loaded.name.clone());
        if let Some(record) = record.filter(|record| !record.state.is_final()) {
            self.totals.missed_files += u64::from(record.origin == Origin::Missed);
            self.first_received_ms = self.first_received_ms.into_iter().chain([record.received_on_ms]).min();
        }
    }
}
