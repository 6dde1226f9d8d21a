//! Claims listed files in the ledger. This is the hot path of a COPY of many small files: a claimed file costs two records (its
//! ledger entry and its entry in the job), and a skipped file costs one lookup. The leader may check the ledger first and send
//! only a count of the files that are already loaded ([`skip_unsent`]).

use std::collections::BTreeMap;

use stevedore_types::Error;
use stevedore_types::file_identity::{FileVersion, OnChange};
use stevedore_types::ids::{FileIndex, JobId};

use crate::changes::ListedFile;
use crate::jobs::create::{put, require, require_spec, wrong_phase};
use crate::jobs::{self, Job, JobFile, JobPhase, MAX_SKIPPED_NAMES, SkipReason, SkippedFiles};
use crate::keys;
use crate::ledger::{
    Claim, FileLoad, KnownJobs, LedgerEntry, OtherNames, TableLedger, Verdict, VersionStatus, latest_live,
};
use crate::result::{ClaimOutcome, CommandResult};
use crate::write_set::{Outcome, WriteSet, refuse};

const MAX_PATH_BYTES: usize = 8 * 1024;

pub(crate) fn claim(
    writes: &mut WriteSet<'_>,
    id: JobId,
    chunk: u32,
    files: &[ListedFile],
) -> Outcome<CommandResult> {
    let mut job = require_chunk(writes, id, chunk)?;
    let Some(table) = job.table else {
        return refuse(Error::invalid(format!("job {id} has no table to claim files for")));
    };
    forget_skipped(writes, &mut job, chunk)?;
    let spec = require_spec(writes, id)?;
    let (mut known, level) = (KnownJobs::default(), writes.level()?);
    let ledger = TableLedger { table, generation: job.ledger_generation };
    let (has_marks, on_change) =
        (ledger.has_marks(writes.view())?, jobs::load_options(writes.view(), id)?.on_change);
    let has_deliveries = jobs::deliveries::has_deliveries(writes.view(), id)?;
    let max_files = if has_deliveries { None } else { spec.max_files };
    let other_names = OtherNames::of(writes.view(), table, &job, files)?;
    let mut skipped: BTreeMap<(SkipReason, Option<JobId>), SkippedFiles> = BTreeMap::new();
    let mut outcomes = Vec::with_capacity(files.len());
    for file in files {
        if file.path.is_empty() || file.path.len() > MAX_PATH_BYTES {
            return refuse(Error::invalid(format!(
                "the path of file '{}' has {} bytes; 1 to {MAX_PATH_BYTES} are allowed",
                file.name.chars().take(100).collect::<String>(),
                file.path.len()
            )));
        }
        let key = ledger.entry_key(job.store, &file.path);
        let stored: LedgerEntry = writes.read(&key)?.unwrap_or_default();
        let entry = ledger.settle(writes, (job.store, &file.path), stored, &mut known)?;
        let own = entry.claims.iter().find(|claim| claim.job == id).map(|claim| claim.file);
        let rule = ClaimRule { force: spec.force, max_files };
        let mut under_all_names = other_names.entry(writes.view(), &file.path)?;
        under_all_names.merge(entry.clone());
        let marks = (has_marks && rule.needs_status(on_change)).then_some(ledger);
        let loads = || other_names.loads(writes.view(), &file.path);
        let mut verdict = Verdict::of(writes.view(), marks, under_all_names, &file.version, loads)?;
        if level < 3 {
            let loads = if marks.is_some() { loads()? } else { verdict.loads };
            verdict.status = status_below_level_3(loads, &file.version);
        }
        let decide =
            || rule.decide(on_change, verdict.status, &verdict.entry.claims, &file.version, job.files);
        let outcome = match own.map_or_else(decide, ClaimOutcome::Claimed) {
            // The job has claimed the same file under another path.
            ClaimOutcome::ClaimedBy(by) if by == id => ClaimOutcome::AlreadyLoaded,
            // ON_WARNING skips it, and only a claimed file can fail. A delivery has already failed for it.
            ClaimOutcome::Empty
                if !has_deliveries
                    && jobs::on_warning::listing_note(writes.view(), id, &file.path)?.is_some() =>
            {
                let not_empty = FileVersion { size: 1, ..file.version.clone() };
                rule.decide(on_change, verdict.status, &verdict.entry.claims, &not_empty, job.files)
            }
            outcome => outcome,
        };
        match outcome {
            ClaimOutcome::Claimed(index) if index.0 < job.files => repin(writes, &mut job, index, file)?,
            ClaimOutcome::Claimed(index) => {
                let LedgerEntry { loaded_by, mut claims } = entry;
                claims.push(Claim { job: id, file: index });
                writes.put(key, &LedgerEntry { loaded_by, claims })?;
                let record = JobFile {
                    path: file.path.clone(),
                    name: file.name.clone(),
                    version: file.version.clone(),
                };
                writes.put(keys::job_file(id, index), &record)?;
                job.files += 1;
                job.bytes = job.bytes.saturating_add(file.version.size);
            }
            ClaimOutcome::AlreadyLoaded => {
                skip(&mut job, &mut skipped, SkipReason::AlreadyLoaded, None, file)
            }
            ClaimOutcome::Changed => skip(&mut job, &mut skipped, SkipReason::Changed, None, file),
            ClaimOutcome::ClaimedBy(by) => skip(&mut job, &mut skipped, SkipReason::Claimed, Some(by), file),
            ClaimOutcome::Reverted => skip(&mut job, &mut skipped, SkipReason::Reverted, None, file),
            ClaimOutcome::Empty => skip(&mut job, &mut skipped, SkipReason::Empty, None, file),
            ClaimOutcome::OverMaxFiles => skip(&mut job, &mut skipped, SkipReason::OverMaxFiles, None, file),
        }
        outcomes.push(outcome);
    }
    if !skipped.is_empty() {
        let groups: Vec<SkippedFiles> = skipped.into_values().collect();
        writes.put(keys::skipped_chunk(id, chunk), &groups)?;
    }
    job.chunks = job.chunks.max(chunk + 1);
    put(writes, &job)?;
    Ok(CommandResult::Claims(outcomes))
}

/// Those levels recognize a purged file only if its version is equal in every field.
fn status_below_level_3(mut loads: Vec<FileLoad>, version: &FileVersion) -> VersionStatus {
    if latest_live(&loads).is_some_and(|load| load.by.purged && load.by.version != *version) {
        loads.retain(FileLoad::is_excluded);
    }
    VersionStatus::of(&loads, version)
}

/// Returns the job, provided that the chunk is the next one or a repeat.
fn require_chunk(writes: &WriteSet<'_>, id: JobId, chunk: u32) -> Outcome<Job> {
    let job = require(writes, id)?;
    if job.phase != JobPhase::Claiming {
        return refuse(wrong_phase(&job, "it claims no more files"));
    }
    if chunk > job.chunks {
        let error = format!("chunk {chunk} of the listing of job {id} comes before chunk {}", job.chunks);
        // Several chunks are in flight at once, and an earlier one was lost. Listing again fixes this.
        return refuse(Error::conflict(error).retryable(true));
    }
    Ok(job)
}

/// Records files that the leader skipped without sending them to be claimed.
pub(crate) fn skip_unsent(
    writes: &mut WriteSet<'_>,
    id: JobId,
    chunk: u32,
    skipped: &[SkippedFiles],
) -> Outcome<CommandResult> {
    let mut job = require_chunk(writes, id, chunk)?;
    forget_skipped(writes, &mut job, chunk)?;
    let mut groups = Vec::with_capacity(skipped.len());
    for group in skipped {
        if !is_limited(group.reason) || group.by.is_some() || group.names.len() as u64 > group.count {
            return refuse(Error::invalid(format!(
                "{} files of job {id} cannot be skipped as {} unless they are claimed",
                group.count,
                group.reason.as_str()
            )));
        }
        let counted = job.skipped.entry(group.reason).or_default();
        let names = usize::try_from(MAX_SKIPPED_NAMES.saturating_sub(*counted)).unwrap_or(usize::MAX);
        *counted += group.count;
        groups
            .push(SkippedFiles { names: group.names.iter().take(names).cloned().collect(), ..group.clone() });
    }
    job.skipped.retain(|_, count| *count > 0);
    if !groups.is_empty() {
        writes.put(keys::skipped_chunk(id, chunk), &groups)?;
    }
    job.chunks = job.chunks.max(chunk + 1);
    put(writes, &job)?;
    Ok(CommandResult::Claims(Vec::new()))
}

/// Whether only a limited number of names is recorded for this skip reason, because it may apply to every file in the bucket.
fn is_limited(reason: SkipReason) -> bool {
    reason.is_routine() || matches!(reason, SkipReason::Rejected | SkipReason::Reverted)
}

/// The options of a COPY that determine which files it may claim.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClaimRule {
    pub force: bool,
    /// MAX_FILES.
    pub max_files: Option<u32>,
}

impl ClaimRule {
    /// FORCE loads regardless of the ledger, and adds its claim to the existing ones. With ON_CHANGE = REPLACE, it only reloads
    /// files that are already loaded.
    pub fn needs_status(self, on_change: Option<OnChange>) -> bool {
        !self.force || on_change == Some(OnChange::Replace)
    }

    /// Like [`ClaimRule::outcome`], given the status of the version and the claims of live jobs.
    pub fn decide(
        self,
        on_change: Option<OnChange>,
        status: VersionStatus,
        claims: &[Claim],
        version: &FileVersion,
        taken: u32,
    ) -> ClaimOutcome {
        if version.size == 0 {
            return ClaimOutcome::Empty;
        }
        if self.needs_status(on_change) {
            match status {
                VersionStatus::Reverted => return ClaimOutcome::Reverted,
                VersionStatus::Loaded if !self.force => return ClaimOutcome::AlreadyLoaded,
                VersionStatus::Changed if !on_change.is_some_and(OnChange::loads) => {
                    return ClaimOutcome::Changed;
                }
                VersionStatus::New | VersionStatus::Loaded | VersionStatus::Changed => {}
            }
            if let Some(other) = claims.first() {
                return ClaimOutcome::ClaimedBy(other.job);
            }
        }
        if self.max_files.is_some_and(|max| taken >= max) {
            return ClaimOutcome::OverMaxFiles;
        }
        ClaimOutcome::Claimed(FileIndex(taken))
    }
}

/// Updates a file to the version from a newer listing, unless a slice has already been planned for it.
fn repin(writes: &mut WriteSet<'_>, job: &mut Job, index: FileIndex, file: &ListedFile) -> Outcome<()> {
    let id = job.id;
    let planned = writes.read::<jobs::FilePart>(&keys::file_part(id, index, 0))?.is_some();
    let key = keys::job_file(id, index);
    if !planned
        && let Some(mut record) = writes.read::<JobFile>(&key)?
        && record.version != file.version
    {
        job.bytes = job.bytes.saturating_sub(record.version.size).saturating_add(file.version.size);
        record.version = file.version.clone();
        writes.put(key, &record)?;
    }
    Ok(())
}

fn skip(
    job: &mut Job,
    skipped: &mut BTreeMap<(SkipReason, Option<JobId>), SkippedFiles>,
    reason: SkipReason,
    by: Option<JobId>,
    file: &ListedFile,
) {
    let group = skipped.entry((reason, by)).or_insert_with(|| SkippedFiles {
        reason,
        by,
        count: 0,
        names: Vec::new(),
    });
    let counted = job.skipped.entry(reason).or_default();
    // A COPY that runs every minute over an already loaded directory must not fill the state with names.
    if !is_limited(reason) || *counted < MAX_SKIPPED_NAMES {
        group.names.push(file.name.clone());
    }
    group.count += 1;
    *counted += 1;
}

/// Removes the skipped files recorded by an earlier proposal of the same chunk.
fn forget_skipped(writes: &mut WriteSet<'_>, job: &mut Job, chunk: u32) -> Outcome<()> {
    let key = keys::skipped_chunk(job.id, chunk);
    let Some(groups) = writes.read::<Vec<SkippedFiles>>(&key)? else { return Ok(()) };
    for group in groups {
        if let Some(count) = job.skipped.get_mut(&group.reason) {
            *count = count.saturating_sub(group.count);
        }
    }
    job.skipped.retain(|_, count| *count > 0);
    writes.delete(key);
    Ok(())
}
