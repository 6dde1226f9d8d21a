//! ON_ERROR = SKIP_DELIVERY: which files of a job belong together, and those that it withholds. Feature level 3.
//!
//! A withheld file has a report like that of a skipped file, and is in no slice. The slice that had it runs again, because its
//! data files mix the rows of many files. The leader removes a file that it skips after the load in the same way.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::ids::{Attempt, FileIndex, JobId, SliceIndex, SliceKey};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::create::{put, wrong_phase};
use super::file_runs::FileRuns;
use super::lease::{discard, require_slice};
use super::plan::put_slice;
use super::{FileOutcome, FilePart, FileReport, Job, JobPhase, SliceState, error_index};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// The slice of a withheld file.
pub(super) const NO_SLICE: SliceIndex = SliceIndex(u32::MAX);

/// Claimed files, each with the number of a delivery. Several manifests may list one file.
pub type Members = Vec<(u32, FileIndex)>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryStep {
    /// Precedes the claims. From now on the leader applies MAX_FILES, to whole deliveries.
    Begin,
    /// Each listing has its own id, because the commands of two leaders may interleave.
    Record {
        listing: Uuid,
        chunk: u32,
        members: Members,
    },
    /// All chunks of this listing are recorded.
    Complete {
        listing: Uuid,
    },
    /// Files, each with the job's first file that has its content. Which of them is a duplicate depends on which deliveries load.
    RecordCopies(Vec<(FileIndex, FileIndex)>),
    Withhold {
        files: Vec<FileIndex>,
        error: String,
        file_at_fault: Option<String>,
    },
    /// Files, each with a file of the job whose loaded version has its content. It is a duplicate unless that is replaced.
    RecordMoves(Vec<(FileIndex, FileIndex)>),
    /// Fails files that a worker has loaded, each with its error.
    Skip(Vec<(FileIndex, Note)>),
}

fn listing_key(job: JobId) -> Key {
    keys::job_details(job).u8(b'D')
}

fn members_key(job: JobId, listing: Uuid) -> Key {
    keys::job_details(job).u8(b'D').uuid(listing)
}

fn copies_key(job: JobId) -> Key {
    keys::job_details(job).u8(b'C')
}

/// See [`DeliveryStep::RecordCopies`].
pub fn copies(view: &dyn ReadView, job: JobId) -> Result<Vec<(FileIndex, FileIndex)>> {
    keys::read_all(view, &copies_key(job))
}

fn moves_key(job: JobId) -> Key {
    keys::job_details(job).u8(b'M')
}

/// See [`DeliveryStep::RecordMoves`].
pub fn moves(view: &dyn ReadView, job: JobId) -> Result<Vec<(FileIndex, FileIndex)>> {
    keys::read_all(view, &moves_key(job))
}

pub fn has_deliveries(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(view.get(&listing_key(job))?.is_some())
}

/// The members of the deliveries in which the listing found no fault.
pub fn members(view: &dyn ReadView, job: JobId) -> Result<Members> {
    let listing = keys::read(view, &listing_key(job))?.unwrap_or_default();
    Ok(keys::read_all::<Members>(view, &members_key(job, listing))?.concat())
}

/// Whether a file has failed only because its delivery has.
pub fn is_withheld(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<bool> {
    let part: Option<FilePart> = keys::read(view, &keys::file_part(job, file, 0))?;
    let diagnostic = part.filter(|part| part.slice == NO_SLICE).and_then(|part| part.diagnostic);
    Ok(diagnostic.is_some_and(|diagnostic| diagnostic.code == Code::FAILED_DELIVERY))
}

pub(crate) fn run(writes: &mut WriteSet<'_>, job: Job, step: &DeliveryStep) -> Outcome<()> {
    match (step, job.phase) {
        (DeliveryStep::Begin, JobPhase::Claiming) => {
            if !has_deliveries(writes.view(), job.id)? {
                writes.put(listing_key(job.id), &Uuid::nil())?;
            }
        }
        (DeliveryStep::Record { listing, chunk, members }, JobPhase::Claiming) => {
            writes.put(members_key(job.id, *listing).u32(*chunk), members)?;
        }
        (DeliveryStep::Complete { listing }, JobPhase::Claiming) => {
            writes.put(listing_key(job.id), listing)?
        }
        (DeliveryStep::RecordCopies(copies), JobPhase::Claiming) => {
            for pair @ (copy, _) in copies {
                writes.put(copies_key(job.id).u32(copy.0), pair)?;
            }
        }
        (DeliveryStep::Withhold { files, error, file_at_fault }, JobPhase::Claiming | JobPhase::Running) => {
            let diagnostic = Diagnostic { value: file_at_fault.clone(), ..Code::FAILED_DELIVERY.into() };
            // Files are counted and indexed only if the job has statistics.
            if job.phase == JobPhase::Claiming {
                super::statistics::start(writes, job.id)?;
            }
            withhold_all(writes, job, files.iter().map(|file| (*file, error.as_str(), &diagnostic)))?;
        }
        (DeliveryStep::RecordMoves(moves), JobPhase::Claiming) => {
            for pair @ (copy, original) in moves {
                writes.put(moves_key(job.id).u32(copy.0).u32(original.0), pair)?;
            }
        }
        (DeliveryStep::Skip(files), JobPhase::Running) => {
            let indexes: Vec<_> = files.iter().map(|(file, _)| *file).collect();
            super::on_warning::put_skipped(writes, job.id, &indexes)?;
            let errors = files.iter().map(|(file, note)| (*file, note.text.as_str(), &note.diagnostic));
            withhold_all(writes, job, errors)?;
        }
        _ => return refuse(wrong_phase(&job, "its deliveries no longer change").retryable(true)),
    }
    Ok(())
}

fn withhold_all<'a>(
    writes: &mut WriteSet<'_>,
    mut job: Job,
    files: impl Iterator<Item = (FileIndex, &'a str, &'a Diagnostic)>,
) -> Outcome<()> {
    let mut by_slice: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (file, error, diagnostic) in files {
        if let Some(slice) = withhold(writes, &mut job, file, error, diagnostic)? {
            by_slice.entry(slice).or_default().insert(file);
        }
    }
    for (slice, files) in by_slice {
        remove_from_slice(writes, &mut job, slice, &files)?;
    }
    put(writes, &job)?;
    Ok(())
}

/// Returns the slice that has the file.
fn withhold(
    writes: &mut WriteSet<'_>,
    job: &mut Job,
    file: FileIndex,
    error: &str,
    diagnostic: &Diagnostic,
) -> Outcome<Option<SliceIndex>> {
    let key = keys::file_part(job.id, file, 0);
    let planned: Option<FilePart> = writes.read(&key)?;
    match &planned {
        Some(part) if part.slice == NO_SLICE => return Ok(None),
        Some(part) if part.parts == 1 => {}
        None if file.0 < job.files => {
            job.planned_files += 1;
            job.planned_parts += 1;
            job.expected_parts += 1;
        }
        _ => return refuse(Error::invalid(format!("file {file} of job {} is split or not claimed", job.id))),
    }
    let report = FileReport {
        file,
        part: 0,
        outcome: FileOutcome::LeftOut,
        rows: 0,
        errors: 1,
        first_error: error.to_owned(),
        first_error_line: 0,
        lines: 0,
        note: String::new(),
    };
    let part = FilePart { slice: NO_SLICE, parts: 1, attempt: Attempt(0), report: None, diagnostic: None };
    error_index::replace_report(writes, job.id, file, planned.as_ref().unwrap_or(&part), Some(&report))?;
    writes.put(key, &FilePart { report: Some(report), diagnostic: Some(diagnostic.clone()), ..part })?;
    job.errors += 1;
    job.accepted_parts += 1;
    Ok(planned.map(|part| part.slice))
}

fn remove_from_slice(
    writes: &mut WriteSet<'_>,
    job: &mut Job,
    index: SliceIndex,
    withheld: &BTreeSet<FileIndex>,
) -> Outcome<()> {
    let key = SliceKey { job: job.id, slice: index };
    let (mut slice, mut files) = (require_slice(writes, key)?, super::slice_files(writes.view(), key)?);
    if slice.state == SliceState::Accepted {
        job.uncount_accepted(&slice);
    }
    discard(writes, key, &mut slice);
    files.retain(|task| !withheld.contains(&task.file));
    if files.is_empty() {
        slice.state = SliceState::Cut { first: index, count: 0 };
        job.cut_slices += 1;
    } else {
        (slice.state, slice.tasks) = (SliceState::Pending, files.len() as u32);
        writes.put(keys::slice_files(job.id, index), &FileRuns(files))?;
    }
    put_slice(writes, key, &slice)
}
