//! Read access to jobs and their files, slices and data files. Lists are paged: pass the last item of a page to get the next
//! one. A page shorter than its limit is the last.

use std::collections::BTreeMap;

use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{FileIndex, JobId, SliceIndex, SliceKey, TableId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::jobs::file_runs::FileRuns;
use crate::jobs::{
    FileOutcome, FilePart, FileReport, FileStatus, FileStatusKind, Job, JobColumns, JobFile, JobPhase,
    JobSpec, SkippedFiles, Slice, SliceFile, SliceState,
};
use crate::keys;
use crate::view::ReadView;

/// Returns a job's status and counters.
pub fn job(view: &dyn ReadView, id: JobId) -> Result<Option<Job>> {
    keys::read(view, &keys::job(id))
}

pub fn job_spec(view: &dyn ReadView, id: JobId) -> Result<Option<JobSpec>> {
    keys::read(view, &keys::job_spec(id))
}

/// Looks up a job by idempotency key.
pub fn job_by_key(view: &dyn ReadView, idempotency_key: &str) -> Result<Option<JobId>> {
    keys::read(view, &keys::job_key(idempotency_key))
}

/// The jobs that have not ended, including purging ones, oldest first.
pub fn live_jobs(view: &dyn ReadView) -> Result<Vec<JobId>> {
    keys::read_all(view, &keys::live_jobs())
}

/// Returns the number of worker slots that live jobs could use now, per group: their pending and running slices. A job that has
/// no slices yet counts as one.
pub fn wanted_slots(view: &dyn ReadView) -> Result<BTreeMap<WorkerGroup, u64>> {
    let mut wanted = BTreeMap::new();
    for id in live_jobs(view)? {
        let Some(job) = job(view, id)?.filter(|job| !job.prepared && job.phase <= JobPhase::Running) else {
            continue;
        };
        let ended = job.accepted_slices.saturating_add(job.cut_slices);
        let open = u64::from(job.slices.saturating_sub(ended));
        let is_planned = job.phase == JobPhase::Running && job.reopening.is_none();
        *wanted.entry(job.group).or_default() += if is_planned { open } else { open.max(1) };
    }
    Ok(wanted)
}

/// The jobs that may still load into a table, oldest first.
pub fn live_jobs_of_table(view: &dyn ReadView, table: TableId) -> Result<Vec<JobId>> {
    keys::read_all(view, &keys::loads(table))
}

/// Returns a live job that modifies rows of the table, and so depends on its current data files.
pub fn row_change(view: &dyn ReadView, table: TableId) -> Result<Option<Job>> {
    for id in live_jobs_of_table(view, table)? {
        if let Some(job) = job(view, id)?
            && super::is_changing_rows(view, &job)?
        {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

/// Ended jobs that need `SettleLedger`, oldest first.
pub fn unsettled_jobs(view: &dyn ReadView, limit: usize) -> Result<Vec<JobId>> {
    view.scan(&keys::unsettled_jobs(), None, limit)?
        .iter()
        .map(|(key, value)| keys::decode(key, value))
        .collect()
}

/// Jobs that ended before `before_ms`, oldest first. These are the jobs that `TrimJobs` would delete.
pub fn ended_before(view: &dyn ReadView, before_ms: UnixMillis, limit: usize) -> Result<Vec<Job>> {
    let mut ended = Vec::new();
    for (key, value) in view.scan(&keys::ended_jobs(), None, limit)? {
        let Some(job) = job(view, keys::decode(&key, &value)?)? else { continue };
        if job.ended_on_ms.is_none_or(|at| at >= before_ms) {
            break;
        }
        ended.push(job);
    }
    Ok(ended)
}

/// All jobs, newest first. `before` is the number of the last job on the previous page.
pub fn jobs(view: &dyn ReadView, before: Option<u64>, limit: usize) -> Result<Vec<Job>> {
    jobs_in_index(view, &keys::jobs_by_number(), before.map(keys::job_by_number), limit)
}

pub(super) fn jobs_in_index(
    view: &dyn ReadView,
    index: &[u8],
    after: Option<keys::Key>,
    limit: usize,
) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for (key, value) in view.scan(index, after.as_deref(), limit)? {
        jobs.extend(job(view, super::summary::decode_entry(&key, &value)?.0)?);
    }
    Ok(jobs)
}

/// A claimed file.
pub fn job_file(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<Option<JobFile>> {
    keys::read(view, &keys::job_file(job, file))
}

/// Returns the number of planned parts of a file and its total number of parts, or `None` if it is not planned yet. Parts are
/// planned in order.
pub fn planned_parts(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<Option<(u32, u32)>> {
    let Some(first) = keys::read::<FilePart>(view, &keys::file_part(job, file, 0))? else { return Ok(None) };
    let (mut planned, mut after) = (1, 0);
    while planned < first.parts {
        let last = keys::file_part(job, file, after);
        let page = view.scan(&keys::file_parts(job, file), Some(&last), 256)?;
        let Some((key, _)) = page.last() else { break };
        after = keys::last_u32(key)?;
        planned += page.len() as u32;
    }
    Ok(Some((planned, first.parts)))
}

/// Returns the columns that a load adds, or `None` if it leaves the schema unchanged.
pub fn job_columns(view: &dyn ReadView, job: JobId) -> Result<Option<JobColumns>> {
    keys::read(view, &keys::job_columns(job))
}

/// The claimed files of a job as they were listed, in claim order.
pub fn job_files(
    view: &dyn ReadView,
    job: JobId,
    after: Option<FileIndex>,
    limit: usize,
) -> Result<Vec<(FileIndex, JobFile)>> {
    let after = after.map(|file| keys::job_file(job, file));
    view.scan(&keys::job_files(job), after.as_deref(), limit)?
        .iter()
        .map(|(key, value)| Ok((FileIndex(keys::last_u32(key)?), keys::decode(key, value)?)))
        .collect()
}

/// The claimed files of a job with their outcomes, in claim order.
pub fn file_statuses(
    view: &dyn ReadView,
    job: &Job,
    after: Option<FileIndex>,
    limit: usize,
) -> Result<Vec<FileStatus>> {
    let may_have_purged = !view.scan(&keys::purged_files(job.id), None, 1)?.is_empty();
    let mut slices = SliceLookup { view, job, known: BTreeMap::new(), may_have_purged };
    job_files(view, job.id, after, limit)?
        .into_iter()
        .map(|(index, file)| slices.status(index, file))
        .collect()
}

/// Returns the outcome of one file of a job.
pub fn file_status(view: &dyn ReadView, job: &Job, index: FileIndex) -> Result<Option<FileStatus>> {
    let Some(file) = job_file(view, job.id, index)? else { return Ok(None) };
    SliceLookup { view, job, known: BTreeMap::new(), may_have_purged: true }.status(index, file).map(Some)
}

/// Determines whether a part's report is accepted, reading each slice only once.
struct SliceLookup<'a> {
    view: &'a dyn ReadView,
    job: &'a Job,
    known: BTreeMap<SliceIndex, Option<Slice>>,
    may_have_purged: bool,
}

impl SliceLookup<'_> {
    fn counts(&mut self, part: &FilePart) -> Result<bool> {
        // Every report of a committed job comes from the accepted attempt, because a slice is accepted only after that attempt
        // has reported on each of its parts.
        if self.job.phase.is_committed() || part.slice == super::deliveries::NO_SLICE {
            return Ok(true);
        }
        if !self.known.contains_key(&part.slice) {
            self.known.insert(part.slice, slice(self.view, self.job.id, part.slice)?);
        }
        Ok(self.known.get(&part.slice).is_some_and(|slice| {
            slice
                .as_ref()
                .is_some_and(|slice| slice.state == SliceState::Accepted && slice.attempt == part.attempt)
        }))
    }

    fn status(&mut self, index: FileIndex, file: JobFile) -> Result<FileStatus> {
        let mut merged = Merged::default();
        // Most files have one part, and a scan costs several times as much as reading a key.
        let parts = match keys::read::<FilePart>(self.view, &keys::file_part(self.job.id, index, 0))? {
            Some(only) if only.parts == 1 => vec![only],
            _ => keys::read_all(self.view, &keys::file_parts(self.job.id, index))?,
        };
        for part in parts {
            match &part.report {
                Some(report) if report.outcome == FileOutcome::Failed || self.counts(&part)? => {
                    merged.add(report);
                }
                _ => merged.pending = true,
            }
        }
        // Only committed jobs purge, so skip the lookup for the others.
        let purge = match self.may_have_purged {
            true => keys::read(self.view, &keys::purged_file(self.job.id, index))?,
            false => None,
        };
        Ok(FileStatus {
            file: index,
            status: merged.status(),
            path: file.path,
            name: file.name,
            version: file.version,
            rows: merged.rows,
            errors: merged.errors,
            first_error: merged.first_error,
            first_error_line: merged.first_error_line,
            purge,
        })
    }
}

/// The reports of a file's parts, merged in order.
#[derive(Debug, Default)]
struct Merged {
    pending: bool,
    loaded: bool,
    left_out: bool,
    failed: bool,
    reported: bool,
    rows: u64,
    errors: u64,
    first_error: String,
    first_error_line: u64,
    lines_before: u64,
}

impl Merged {
    fn add(&mut self, report: &FileReport) {
        self.reported = true;
        match report.outcome {
            FileOutcome::Loaded => self.loaded = true,
            FileOutcome::LeftOut => self.left_out = true,
            FileOutcome::Failed => self.failed = true,
            FileOutcome::Empty => {}
        }
        self.rows = self.rows.saturating_add(report.rows);
        self.errors = self.errors.saturating_add(report.errors);
        if self.first_error.is_empty() && !report.first_error.is_empty() {
            self.first_error.clone_from(&report.first_error);
            if report.first_error_line > 0 {
                self.first_error_line = self.lines_before.saturating_add(report.first_error_line);
            }
        }
        self.lines_before = self.lines_before.saturating_add(report.lines);
    }

    fn status(&self) -> FileStatusKind {
        if self.failed {
            FileStatusKind::Failed
        } else if self.pending || !self.reported {
            FileStatusKind::Pending
        } else if self.loaded && self.errors == 0 && !self.left_out {
            FileStatusKind::Loaded
        } else if self.loaded {
            FileStatusKind::PartiallyLoaded
        } else if self.left_out {
            FileStatusKind::Failed
        } else {
            FileStatusKind::Empty
        }
    }
}

/// Reads the skipped files of a job, a few listing chunks at a time. Returns the groups, and the chunk to pass as `after` for
/// the next page.
pub fn skipped_files(
    view: &dyn ReadView,
    job: JobId,
    after: Option<u32>,
    limit: usize,
) -> Result<(Vec<SkippedFiles>, Option<u32>)> {
    let after = after.map(|chunk| keys::skipped_chunk(job, chunk));
    let page = view.scan(&keys::skipped_chunks(job), after.as_deref(), limit)?;
    let mut groups: Vec<SkippedFiles> = Vec::new();
    let mut next = None;
    for (key, value) in &page {
        groups.extend(keys::decode::<Vec<SkippedFiles>>(key, value)?);
        next = Some(keys::last_u32(key)?);
    }
    Ok((groups, if page.len() < limit { None } else { next }))
}

/// Returns the status of a slice.
pub fn slice(view: &dyn ReadView, job: JobId, slice: SliceIndex) -> Result<Option<Slice>> {
    keys::read(view, &keys::slice(job, slice))
}

/// The file tasks of a slice.
///
/// # Errors
/// Storage; not found, if there is no such slice.
pub fn slice_files(view: &dyn ReadView, key: SliceKey) -> Result<Vec<SliceFile>> {
    let files: Option<FileRuns> = keys::read(view, &keys::slice_files(key.job, key.slice))?;
    files.map(|files| files.0).ok_or_else(|| Error::not_found(format!("slice {key} does not exist")))
}

/// The slices of a job, in order.
pub fn slices(
    view: &dyn ReadView,
    job: JobId,
    after: Option<SliceIndex>,
    limit: usize,
) -> Result<Vec<(SliceIndex, Slice)>> {
    let after = after.map(|slice| keys::slice(job, slice));
    view.scan(&keys::slices(job), after.as_deref(), limit)?
        .iter()
        .map(|(key, value)| Ok((SliceIndex(keys::last_u32(key)?), keys::decode(key, value)?)))
        .collect()
}

/// The slices of a job that are waiting for a worker, in order.
pub fn pending_slices(
    view: &dyn ReadView,
    job: JobId,
    after: Option<SliceIndex>,
    limit: usize,
) -> Result<Vec<SliceIndex>> {
    let after = after.map(|slice| keys::pending_slice(job, slice));
    view.scan(&keys::pending_slices(job), after.as_deref(), limit)?
        .iter()
        .map(|(key, _)| keys::last_u32(key).map(SliceIndex))
        .collect()
}

/// The slices of a job that are leased to a worker, in order.
pub fn leased_slices(
    view: &dyn ReadView,
    job: JobId,
    after: Option<SliceIndex>,
    limit: usize,
) -> Result<Vec<(SliceIndex, Slice)>> {
    let after = after.map(|slice| keys::leased_slice(job, slice));
    let mut leased = Vec::new();
    for (key, _) in view.scan(&keys::leased_slices(job), after.as_deref(), limit)? {
        let index = SliceIndex(keys::last_u32(&key)?);
        leased.extend(slice(view, job, index)?.map(|slice| (index, slice)));
    }
    Ok(leased)
}

/// Returns the fully loaded files of a purging job that PURGE has not processed yet, and the cursor for the next page (`None`
/// at the end).
pub fn purgeable_files(
    view: &dyn ReadView,
    job: &Job,
    after: Option<FileIndex>,
    limit: usize,
) -> Result<(Vec<FileStatus>, Option<FileIndex>)> {
    let page = file_statuses(view, job, after, limit)?;
    let next = if page.len() < limit { None } else { page.last().map(|status| status.file) };
    let files = page
        .into_iter()
        .filter(|status| status.status == FileStatusKind::Loaded && status.purge.is_none())
        .collect();
    Ok((files, next))
}
