//! Files that a load has not read in full. The ledger records them, so that PURGE keeps them and VERIFY reports them.

use stevedore_cluster::replica::Replica;
use stevedore_proto::v1::{FileOutcome, FileReport};
use stevedore_state::command::Command;
use stevedore_state::jobs::{FileStatus, Job};
use stevedore_state::ledger::{LoadId, LoadStep, TableLedger, Unread};
use stevedore_state::view::ReadView;
use stevedore_status::diagnostic_of;
use stevedore_storage::FileTally;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::uploaded_file::split_upload_path;

/// Whether a file was loaded although its footer counts more rows than it has lines. The count is the value of its warning.
pub(super) fn lacks_rows(report: &FileReport) -> bool {
    let mut warnings = report.warnings.iter().filter_map(|note| note.diagnostic.as_ref()).map(diagnostic_of);
    report.outcome() == FileOutcome::Loaded
        && warnings.any(|found| found.code == Code::INCOMPLETE_FILE && found.value.is_some())
}

fn unread(report: &FileReport) -> Option<Unread> {
    match report.outcome() {
        FileOutcome::Loaded if report.is_incomplete => Some(Unread::Rest),
        FileOutcome::Loaded if report.has_unread_parts => Some(Unread::Parts),
        _ if lacks_rows(report) => Some(Unread::MissingRows),
        FileOutcome::Empty if report.is_pruned || report.has_unread_parts => Some(Unread::All),
        _ => None,
    }
}

/// Must succeed before the reports are staged.
pub async fn record(replica: &Replica, job: JobId, reports: &[FileReport]) -> Result<()> {
    let files: Vec<_> =
        reports.iter().filter_map(|report| Some((FileIndex(report.file), unread(report)?))).collect();
    if !files.is_empty() {
        replica.propose(Command::LoadStep { job, step: LoadStep::RecordUnread(files) }).await?;
    }
    let skipped = reports.iter().filter(|report| report.is_skipped_for_warning);
    let skipped: Vec<_> = skipped.map(|report| FileIndex(report.file)).collect();
    if !skipped.is_empty() {
        replica.propose(Command::LoadStep { job, step: LoadStep::RecordSkipped(skipped) }).await?;
    }
    Ok(())
}

/// Returns the files to delete, and those to keep. An upload is only a copy of a file that the user still has.
pub(super) fn split_off_unread(
    view: &dyn ReadView,
    job: &Job,
    files: Vec<FileStatus>,
) -> Result<(Vec<FileStatus>, Vec<FileStatus>)> {
    let (mut read, mut kept) = (Vec::new(), Vec::new());
    for file in files {
        let load = LoadId { job: job.id, file: file.file };
        let unread = TableLedger::of_job(job).map(|ledger| ledger.unread(view, load)).transpose()?.flatten();
        let is_kept = matches!(unread, Some(Unread::Parts | Unread::MissingRows))
            && split_upload_path(&file.path).is_none();
        if is_kept { &mut kept } else { &mut read }.push(file);
    }
    Ok((read, kept))
}

pub(super) fn purge_note(kept: &[FileStatus]) -> Option<Note> {
    let mut files = FileTally::default();
    kept.iter().for_each(|file| files.add(&file.name));
    let what = "not purged because some members, sheets or arrays were not loaded, or rows are missing (REMOVE deletes files)";
    files.noted(Code::UNSELECTED_PARTS, what, str::to_owned)
}
