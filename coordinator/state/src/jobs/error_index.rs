//! The index of a job's files that have errors, for jobs with [statistics](super::JobStatistics). Feature level 2.
//!
//! An entry counts the parts of its file that failed. It stays if a later attempt has no error, so readers check the reports.

use stevedore_types::Result;
use stevedore_types::ids::{FileIndex, JobId};

use super::{FileOutcome, FilePart, FileReport, FileStatus, FileStatusKind, Job, JobPhase, statistics};
use crate::keys;
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// Files examined per call for a job without an index.
const MAX_SCANNED: usize = 10_000;

/// Must be called before the report of `part` is replaced with `new`. Reads and writes nothing for a file without errors.
pub(super) fn replace_report(
    writes: &mut WriteSet<'_>,
    job: JobId,
    file: FileIndex,
    part: &FilePart,
    new: Option<&FileReport>,
) -> Result<()> {
    let failed_parts = |report: Option<&FileReport>| match report.map(|report| report.outcome) {
        Some(FileOutcome::Failed) => part.parts,
        Some(FileOutcome::LeftOut) => 1,
        _ => 0,
    };
    let (removed, added) = (failed_parts(part.report.as_ref()), failed_parts(new));
    let is_unchanged = removed == added && new.is_none_or(|report| report.errors == 0);
    if is_unchanged || super::job_statistics(writes.view(), job)?.is_none() {
        return Ok(());
    }
    let key = keys::file_with_errors(job, file);
    let before: u32 = writes.read(&key)?.unwrap_or_default();
    let after = before.saturating_sub(removed).saturating_add(added);
    if (before >= part.parts) != (after >= part.parts) {
        let size = super::job_file(writes.view(), job, file)?.map_or(0, |file| file.version.size);
        let adjust = if after > before { u64::saturating_add } else { u64::saturating_sub };
        statistics::update(writes, job, |statistics, _| {
            statistics.failed_files = adjust(statistics.failed_files, 1);
            statistics.failed_bytes = adjust(statistics.failed_bytes, size);
        })?;
    }
    writes.put(key, &after)
}

/// Returns up to `limit` files that failed or have rejected rows, in claim order, and the cursor for the next page (`None` at
/// the end). Any page may be short.
pub fn files_with_errors(
    view: &dyn ReadView,
    job: &Job,
    after: Option<FileIndex>,
    limit: usize,
) -> Result<(Vec<FileStatus>, Option<FileIndex>)> {
    if job.errors == 0 && job.phase != JobPhase::Aborted {
        return Ok((Vec::new(), None));
    }
    let (mut files, requested) = if super::job_statistics(view, job.id)?.is_some() {
        let (after, requested) =
            (after.map(|file| keys::file_with_errors(job.id, file)), limit.saturating_add(1));
        let mut files = Vec::new();
        for (key, _) in view.scan(&keys::files_with_errors(job.id), after.as_deref(), requested)? {
            files.extend(super::file_status(view, job, FileIndex(keys::last_u32(&key)?))?);
        }
        (files, requested)
    } else {
        (super::file_statuses(view, job, after, MAX_SCANNED)?, MAX_SCANNED)
    };
    let mut next = files.get(requested - 1).map(|last| last.file);
    files.retain(|file| file.errors > 0 || file.status == FileStatusKind::Failed);
    if files.len() > limit {
        files.truncate(limit);
        next = files.last().map(|last| last.file);
    }
    Ok((files, next))
}
