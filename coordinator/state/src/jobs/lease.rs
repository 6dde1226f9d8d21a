//! Leases: granting, revoking and failing the attempts of a slice.
//!
//! Only the current attempt of a slice may report. A command that ends an attempt without accepting it (release, failure,
//! steal) also discards what the attempt had staged.

use stevedore_types::Error;
use stevedore_types::ids::{Attempt, AttemptKey, JobId, SliceIndex, SliceKey, WorkerId};

use crate::jobs::create::{put, require, wrong_phase};
use crate::jobs::end::{abort, clipped};
use crate::jobs::plan::{add_slice, put_slice};
use crate::jobs::{
    self, FileOutcome, FilePart, FileReport, Job, JobPhase, MAX_SLICE_FAILURES, Slice, SliceFile, SliceState,
    SliceTotals,
};
use crate::keys;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Maximum number of slices that one slice is split into. A piece with several files is split again until the faulty file is
/// isolated.
const MAX_PIECES: usize = 1_000;

pub(crate) fn require_slice(writes: &WriteSet<'_>, key: SliceKey) -> Outcome<Slice> {
    match jobs::slice(writes.view(), key.job, key.slice)? {
        Some(slice) => Ok(slice),
        None => refuse(Error::not_found(format!("slice {key} does not exist"))),
    }
}

pub(crate) fn lease(
    writes: &mut WriteSet<'_>,
    id: JobId,
    index: SliceIndex,
    worker: &WorkerId,
    incarnation: &str,
    steal: bool,
) -> Outcome<CommandResult> {
    let job = require(writes, id)?;
    if job.phase != JobPhase::Running || job.reopening.is_some() {
        return refuse(wrong_phase(&job, "its slices do not run"));
    }
    let key = SliceKey { job: id, slice: index };
    let mut slice = require_slice(writes, key)?;
    match &slice.state {
        SliceState::Pending => {}
        SliceState::Leased { worker: holder, incarnation: process, .. } if !steal => {
            if holder == worker && process == incarnation {
                return Ok(CommandResult::Leased { attempt: slice.attempt });
            }
            return refuse(Error::conflict(format!("slice {key} is leased by worker '{holder}'")));
        }
        SliceState::Leased { .. } => discard(writes, key, &mut slice),
        SliceState::Accepted => return refuse(Error::conflict(format!("slice {key} is accepted"))),
        SliceState::Cut { .. } => {
            return refuse(Error::conflict(format!("slice {key} was cut into its files")));
        }
    }
    jobs::statistics::record_lease(writes, id, worker)?;
    slice.attempt = Attempt(slice.attempt.0 + 1);
    slice.state = SliceState::Leased {
        worker: worker.clone(),
        incarnation: incarnation.to_owned(),
        since_ms: writes.now_ms,
    };
    put_slice(writes, key, &slice)?;
    Ok(CommandResult::Leased { attempt: slice.attempt })
}

/// Discards what the current attempt has staged. File reports are left in place: the next attempt overwrites them, and they
/// count only once their own attempt is accepted.
pub(crate) fn discard(writes: &mut WriteSet<'_>, key: SliceKey, slice: &mut Slice) {
    for number in 0..u32::try_from(slice.staged.data_files).unwrap_or(u32::MAX) {
        writes.delete(keys::data_file(key.job, key.slice, number));
    }
    for number in 0..u32::try_from(slice.staged.removed_files).unwrap_or(u32::MAX) {
        writes.delete(keys::removed_file(key.job, key.slice, number));
    }
    slice.staged_chunks = 0;
    slice.staged = SliceTotals::default();
    slice.notes.clear();
}

/// Returns the job and slice of an attempt, or refuses the command if the attempt does not hold the lease.
fn require_current(writes: &WriteSet<'_>, attempt: AttemptKey) -> Outcome<(Job, Slice)> {
    let job = require(writes, attempt.slice.job)?;
    if job.phase != JobPhase::Running {
        return refuse(wrong_phase(&job, "its slices do not run"));
    }
    let slice = require_slice(writes, attempt.slice)?;
    if slice.attempt != attempt.attempt || !matches!(slice.state, SliceState::Leased { .. }) {
        return refuse(stale(attempt, &slice));
    }
    Ok((job, slice))
}

/// The error for an attempt that is not the current one.
pub(crate) fn stale(attempt: AttemptKey, slice: &Slice) -> Error {
    let state = match &slice.state {
        SliceState::Pending => "waits for a worker".to_owned(),
        SliceState::Leased { worker, .. } => format!("is leased by worker '{worker}'"),
        SliceState::Accepted => "is accepted".to_owned(),
        SliceState::Cut { .. } => "was cut into its files".to_owned(),
    };
    Error::conflict(format!(
        "attempt {attempt} holds no lease: the slice {state}, its last attempt is {}",
        slice.attempt
    ))
}

pub(crate) fn release(
    writes: &mut WriteSet<'_>,
    attempt: AttemptKey,
    reason: &str,
    failure: bool,
) -> Outcome<CommandResult> {
    let (job, slice) = require_current(writes, attempt)?;
    let error = Error::unavailable(reason);
    put_back(writes, job, attempt.slice, slice, error, failure)
}

pub(crate) fn fail(
    writes: &mut WriteSet<'_>,
    attempt: AttemptKey,
    error: &Error,
    permanent: bool,
    file: Option<&FileReport>,
) -> Outcome<CommandResult> {
    let (mut job, mut slice) = require_current(writes, attempt)?;
    if !permanent {
        return put_back(writes, job, attempt.slice, slice, error.clone(), true);
    }
    if let Some(report) = file {
        let key = keys::file_part(job.id, report.file, report.part);
        if let Some(mut part) =
            writes.read::<FilePart>(&key)?.filter(|part| part.slice == attempt.slice.slice)
        {
            part.attempt = attempt.attempt;
            let note = String::new();
            let failed = FileReport { outcome: FileOutcome::Failed, note, ..report.clone() };
            jobs::error_index::replace_report(writes, job.id, report.file, &part, Some(&failed))?;
            part.report = Some(failed);
            part.diagnostic = error.diagnostic().cloned();
            writes.put(key, &part)?;
        }
    }
    discard(writes, attempt.slice, &mut slice);
    slice.failures += 1;
    slice.last_error = Some(clipped(error.clone()));
    slice.state = SliceState::Pending;
    put_slice(writes, attempt.slice, &slice)?;
    abort(writes, &mut job, error.clone())?;
    Ok(CommandResult::Job { phase: job.phase })
}

/// Makes the slice pending again. After too many failures, it instead splits the slice to isolate the faulty file, or aborts
/// the job if the slice has only one file.
fn put_back(
    writes: &mut WriteSet<'_>,
    mut job: Job,
    key: SliceKey,
    mut slice: Slice,
    error: Error,
    failure: bool,
) -> Outcome<CommandResult> {
    discard(writes, key, &mut slice);
    slice.state = SliceState::Pending;
    slice.failures += u32::from(failure);
    slice.last_error = Some(clipped(error.clone()));
    if slice.failures < MAX_SLICE_FAILURES {
        put_slice(writes, key, &slice)?;
        return Ok(CommandResult::Job { phase: job.phase });
    }
    let files = jobs::slice_files(writes.view(), key)?;
    if files.len() > 1 {
        return cut(writes, job, key, slice, &files);
    }
    put_slice(writes, key, &slice)?;
    let failures = slice.failures;
    let error = match files.first() {
        Some(file) => match jobs::job_file(writes.view(), job.id, file.file)? {
            Some(record) => error
                .with_file(&record.name)
                .context(format!("loading file '{}' failed {failures} times", record.name)),
            None => error.context(format!("loading file {} failed {failures} times", file.file)),
        },
        None => error.context(format!("slice {} failed {failures} times", key.slice)),
    };
    abort(writes, &mut job, error)?;
    Ok(CommandResult::Job { phase: job.phase })
}

fn cut(
    writes: &mut WriteSet<'_>,
    mut job: Job,
    key: SliceKey,
    mut slice: Slice,
    files: &[SliceFile],
) -> Outcome<CommandResult> {
    let first = SliceIndex(job.slices);
    for piece in files.chunks(files.len().div_ceil(MAX_PIECES).max(1)) {
        let mut bytes = 0u64;
        for file in piece {
            bytes = bytes.saturating_add(match jobs::job_file(writes.view(), job.id, file.file)? {
                Some(record) if file.parts == 1 => record.version.size,
                _ => file.range_end.saturating_sub(file.range_start),
            });
            let slice = SliceIndex(job.slices);
            let part =
                FilePart { slice, parts: file.parts, attempt: Attempt(0), report: None, diagnostic: None };
            let part_key = keys::file_part(job.id, file.file, file.part);
            if let Some(earlier) = writes.read::<FilePart>(&part_key)? {
                jobs::error_index::replace_report(writes, job.id, file.file, &earlier, None)?;
            }
            writes.put(part_key, &part)?;
        }
        add_slice(writes, &mut job, piece, bytes)?;
    }
    let count = job.slices - first.0;
    slice.state = SliceState::Cut { first, count };
    put_slice(writes, key, &slice)?;
    job.cut_slices += 1;
    put(writes, &job)?;
    Ok(CommandResult::SliceCut { first, count })
}
