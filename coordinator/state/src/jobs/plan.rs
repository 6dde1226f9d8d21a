//! Planning. Slices are added in chunks, and `SealJob` checks that every claimed file is in a slice before anything runs.
//!
//! Commands that a former leader had in flight may arrive between those of the new leader, which may plan for different
//! workers. Each part of a file still goes into exactly one slice: a plan that conflicts with such interleaved slices is
//! refused, and the leader then plans what remains.

use stevedore_types::Error;
use stevedore_types::ids::{Attempt, JobId, SliceIndex, SliceKey};

use crate::changes::NewSlice;
use crate::jobs::create::{put, require, wrong_phase};
use crate::jobs::file_runs::FileRuns;
use crate::jobs::{self, FilePart, Job, JobKind, JobPhase, Slice, SliceFile, SliceState, SliceTotals, notes};
use crate::keys;
use crate::result::{CommandResult, CommitSummary};
use crate::write_set::{Outcome, WriteSet, next, refuse};

pub(crate) fn plan(
    writes: &mut WriteSet<'_>,
    id: JobId,
    first: SliceIndex,
    slices: &[NewSlice],
) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    if job.phase != JobPhase::Claiming {
        return refuse(wrong_phase(&job, "it plans no more slices"));
    }
    if first.0 < job.slices {
        return planned_before(writes, &job, first, slices);
    }
    if first.0 > job.slices {
        // Several commands are in flight at once, and an earlier one was lost.
        let error = format!("slices from {first} of job {id} come before slice {}", job.slices);
        return refuse(stale_plan_error(error));
    }
    for new in slices {
        let index = SliceIndex(job.slices);
        for file in &new.files {
            assign_to_slice(writes, &mut job, index, file)?;
        }
        if new.files.is_empty() && job.kind == JobKind::Copy {
            return refuse(Error::invalid(format!("slice {index} of job {id} has no files")));
        }
        add_slice(writes, &mut job, &new.files, new.bytes)?;
    }
    put(writes, &job)?;
    Ok(CommandResult::Planned { slices: job.slices })
}

/// The error for a command based on stale state. The proposer fixes it by reading the state again.
fn stale_plan_error(what: String) -> Error {
    Error::conflict(what).retryable(true)
}

fn planned_before(
    writes: &WriteSet<'_>,
    job: &Job,
    first: SliceIndex,
    slices: &[NewSlice],
) -> Outcome<CommandResult> {
    for (index, new) in (first.0..).zip(slices) {
        let key = SliceKey { job: job.id, slice: SliceIndex(index) };
        if index >= job.slices || jobs::slice_files(writes.view(), key)? != new.files {
            return refuse(stale_plan_error(format!("slice {key} was planned otherwise")));
        }
    }
    Ok(CommandResult::Planned { slices: job.slices })
}

/// Assigns a file task to a slice. Each part of each file is assigned exactly once.
fn assign_to_slice(
    writes: &mut WriteSet<'_>,
    job: &mut Job,
    slice: SliceIndex,
    file: &SliceFile,
) -> Outcome<()> {
    let bad = |what: &str| {
        let error = format!("part {} of file {} of job {} {what}", file.part, file.file, job.id);
        refuse(Error::invalid(error))
    };
    if file.file.0 >= job.files {
        return bad("belongs to no claimed file");
    }
    if file.part >= file.parts || (file.parts > 1 && file.range_start >= file.range_end) {
        return bad("is no part of it");
    }
    let key = keys::file_part(job.id, file.file, file.part);
    if writes.read::<FilePart>(&key)?.is_some() {
        let error = format!("part {} of file {} of job {} is planned twice", file.part, file.file, job.id);
        return refuse(stale_plan_error(error));
    }
    if file.part > 0 {
        let first: Option<FilePart> = writes.read(&keys::file_part(job.id, file.file, 0))?;
        if first.is_none_or(|first| first.parts != file.parts) {
            return bad("does not follow its part 0");
        }
    } else {
        job.planned_files += 1;
        job.expected_parts = job.expected_parts.saturating_add(file.parts);
    }
    job.planned_parts += 1;
    writes.put(
        key,
        &FilePart { slice, parts: file.parts, attempt: Attempt(0), report: None, diagnostic: None },
    )?;
    Ok(())
}

/// Appends a pending slice.
pub(crate) fn add_slice(
    writes: &mut WriteSet<'_>,
    job: &mut Job,
    files: &[SliceFile],
    bytes: u64,
) -> Outcome<()> {
    let index = SliceIndex(job.slices);
    let slice = Slice {
        state: SliceState::Pending,
        attempt: Attempt(0),
        failures: 0,
        last_error: None,
        tasks: u32::try_from(files.len()).unwrap_or(u32::MAX),
        bytes,
        staged_chunks: 0,
        staged: SliceTotals::default(),
        notes: Vec::new(),
    };
    writes.put(keys::slice_files(job.id, index), &FileRuns(files.to_vec()))?;
    put_slice(writes, SliceKey { job: job.id, slice: index }, &slice)?;
    job.slices += 1;
    Ok(())
}

/// Writes a slice's record and updates the indexes of pending and leased slices.
pub(crate) fn put_slice(writes: &mut WriteSet<'_>, key: SliceKey, slice: &Slice) -> Outcome<()> {
    let SliceKey { job, slice: index } = key;
    let pending = keys::pending_slice(job, index);
    let leased = keys::leased_slice(job, index);
    match slice.state {
        SliceState::Pending => {
            writes.put(pending, &())?;
            writes.delete(leased);
        }
        SliceState::Leased { .. } => {
            writes.delete(pending);
            writes.put(leased, &())?;
        }
        SliceState::Accepted | SliceState::Cut { .. } => {
            writes.delete(pending);
            writes.delete(leased);
        }
    }
    writes.put(keys::slice(job, index), slice)?;
    Ok(())
}

pub(crate) fn seal(
    writes: &mut WriteSet<'_>,
    id: JobId,
    files: u32,
    slices: u32,
    notes: &[String],
) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    // Splitting may have added slices since then, so only the file count can be compared.
    let sealed_before = job.phase > JobPhase::Claiming
        && !matches!(job.phase, JobPhase::Aborted | JobPhase::Cancelled)
        && job.files == files;
    if sealed_before {
        return Ok(CommandResult::Job { phase: job.phase });
    }
    if job.phase != JobPhase::Claiming {
        return refuse(wrong_phase(&job, "it cannot be sealed"));
    }
    if job.files != files || job.slices != slices {
        return refuse(stale_plan_error(format!(
            "job {id} has {} files claimed and {} slices planned, not {files} and {slices}",
            job.files, job.slices
        )));
    }
    if job.planned_files != job.files || job.planned_parts != job.expected_parts {
        return refuse(stale_plan_error(format!(
            "job {id} has {} files claimed and {} planned, {} of {} parts",
            job.files, job.planned_files, job.planned_parts, job.expected_parts
        )));
    }
    notes::add_all(&mut job.notes, notes);
    if job.kind == JobKind::Copy && slices == 0 {
        job.committed = Some(CommitSummary {
            table: job.table,
            snapshot_id: None,
            rows: 0,
            committed_on_ms: writes.now_ms,
        });
        job.commit_number = writes.count(|counters| next(&mut counters.commits))?;
        jobs::end::leave_loading(writes, &mut job, JobPhase::Committed)?;
    } else {
        job.phase = JobPhase::Running;
        jobs::statistics::start(writes, id)?;
        put(writes, &job)?;
    }
    Ok(CommandResult::Job { phase: job.phase })
}
