//! Adoptions: COPY jobs that mark files as loaded without reading them. Feature level 3.
//!
//! Such a job claims its files and commits like any other, so it is atomic and a restore replays it. Its only slice is accepted
//! without a worker.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{Attempt, FileIndex, JobId, SliceIndex, SliceKey, TableId};
use stevedore_types::location::aliases::is_same_bucket;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{
    Checksums, LoadId, Removal, StoreLedger, TableLedger, Unread, Verdicts, contents, linked_stores,
    store_identities, store_number,
};
use crate::jobs::create::{put, wrong_phase};
use crate::jobs::{FileOutcome, FilePart, FileReport, Job, JobPhase, PurgeOutcome, SliceState, lease, plan};
use crate::pipes::PipeId;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{catalog, jobs, keys};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// `None` for a statement on the table, whose history covers a whole store. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe: Option<PipeId>,
    /// The histories whose loads are adopted, newest first. If there are none, the listed files are.
    pub from: Vec<LoadHistory>,
    /// Only loads, or files, from before this time.
    pub before_ms: UnixMillis,
    /// The user has not chosen that time, so a later load is an error.
    pub is_strict: bool,
    /// Only loads up to this commit number. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub through_commit: Option<u64>,
}

/// What a table has loaded from a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadHistory {
    pub table: TableId,
    pub generation: u64,
    pub store: StoreIdentity,
    pub folder: String,
}

impl LoadHistory {
    /// One for each store that a table has loaded from. It includes the store's aliases.
    pub fn of_whole_stores(view: &dyn ReadView, table: &catalog::Table) -> Result<Vec<Self>> {
        let mut identities = store_identities(view)?;
        let mut histories = Vec::new();
        for number in TableLedger::of(table).store_numbers(view)? {
            let Some(store) = identities.remove(&number) else { continue };
            for alias in linked_stores(view, table.id, table.ledger_generation, number)? {
                identities.remove(&alias);
            }
            histories.push(Self {
                table: table.id,
                generation: table.ledger_generation,
                store,
                folder: String::new(),
            });
        }
        Ok(histories)
    }

    /// The other names under which the table knows the store.
    pub fn aliases(&self, view: &dyn ReadView) -> Result<Vec<StoreIdentity>> {
        let Some(number) = store_number(view, &self.store)? else { return Ok(Vec::new()) };
        let mut identities = store_identities(view)?;
        let linked = linked_stores(view, self.table, self.generation, number)?;
        Ok(linked.iter().filter_map(|alias| identities.remove(alias)).collect())
    }

    /// Returns `None` if TRUNCATE has cleared it.
    pub fn open(&self, view: &dyn ReadView) -> Result<Option<Verdicts>> {
        let table = catalog::table_by_id(view, self.table)?;
        let Some(table) = table.filter(|table| table.ledger_generation == self.generation) else {
            return Ok(None);
        };
        Verdicts::open(view, StoreLedger::open(view, &table, std::slice::from_ref(&self.store))?).map(Some)
    }

    /// Whether it lacks the loads since a backup, because its table was dropped before the restore.
    pub fn is_outdated(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(view.get(&keys::outdated_ledger(self.table, self.generation))?.is_some()
            && catalog::table_by_id(view, self.table)?.is_none_or(|table| table.dropped_on_ms.is_some()))
    }

    /// A recorded job that has reverted or replaced loads since a time.
    pub fn removal_since(&self, view: &dyn ReadView, since_ms: UnixMillis) -> Result<Option<JobId>> {
        for (key, _) in keys::scan_all(view, &keys::committed_removals(self.table, self.generation))? {
            let Some(id) = key.last_chunk().map(|id| JobId(Uuid::from_bytes(*id))) else { continue };
            if jobs::job(view, id)?.is_some_and(|job| job.ended_on_ms >= Some(since_ms)) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Whether the files have the same bucket and paths there, whatever the endpoint.
    pub fn has_location(&self, store: &StoreIdentity, folder: &str) -> bool {
        is_same_bucket(&self.store, store) && self.folder == folder
    }

    /// The path in this history of a file whose name is relative to `folder`.
    pub fn path_of(&self, folder: &str, path: &str) -> String {
        format!("{}{}", self.folder, path.strip_prefix(folder).unwrap_or(path))
    }
}

/// What is known of the earlier load of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptedFile {
    pub rows: u64,
    pub errors: u64,
    pub checksum: Option<u64>,
    pub unread: Option<Unread>,
    pub is_reverted: bool,
    pub is_purged: bool,
}

pub(super) fn accept(
    writes: &mut WriteSet<'_>,
    ledger: TableLedger,
    mut job: Job,
    first: FileIndex,
    files: &[AdoptedFile],
) -> Outcome<()> {
    if job.phase != JobPhase::Claiming {
        return refuse(wrong_phase(&job, "it adopts no more files"));
    }
    let end = first.0.saturating_add(u32::try_from(files.len()).unwrap_or(u32::MAX));
    if first.0 != job.planned_files || end > job.files {
        let error = format!("job {} has adopted {} of {} files", job.id, job.planned_files, job.files);
        return refuse(Error::conflict(error).retryable(true));
    }
    let key = SliceKey { job: job.id, slice: SliceIndex(0) };
    if job.slices == 0 {
        plan::add_slice(writes, &mut job, &[], 0)?;
        let mut slice = lease::require_slice(writes, key)?;
        slice.state = SliceState::Accepted;
        job.count_accepted(&slice);
        plan::put_slice(writes, key, &slice)?;
    }
    let mut checksums = Checksums::new();
    for (file, adopted) in (first.0..).map(FileIndex).zip(files) {
        let report = FileReport {
            file,
            part: 0,
            outcome: FileOutcome::Loaded,
            rows: adopted.rows,
            errors: adopted.errors,
            first_error: String::new(),
            first_error_line: 0,
            lines: 0,
            note: String::new(),
        };
        let part = FilePart {
            slice: key.slice,
            parts: 1,
            attempt: Attempt(0),
            report: Some(report),
            diagnostic: None,
        };
        writes.put(keys::file_part(job.id, file, 0), &part)?;
        checksums.extend(adopted.checksum.map(|checksum| (file.0, checksum)));
        ledger.put_unread(writes, job.id, adopted.unread.map(|unread| (file, unread)).as_slice())?;
        if adopted.is_purged {
            writes.put(keys::purged_file(job.id, file), &PurgeOutcome::Gone)?;
        }
        if adopted.is_reverted {
            ledger.mark(writes, LoadId { job: job.id, file }, |marks| {
                marks.removal = Some(Removal::Reverted)
            })?;
        }
    }
    ledger.put_checksums(writes, job.id, &checksums)?;
    if writes.level()? >= 4 {
        // A file that nobody has read may have no rows, and such files are not copies of each other.
        let with_rows = (first.0..).zip(files).filter(|(_, adopted)| adopted.rows > 0);
        contents::index_listed(writes, &job, with_rows.map(|(file, _)| FileIndex(file)))?;
        let checksums = checksums.into_iter().map(|(file, checksum)| (FileIndex(file), checksum));
        contents::index_checksums(writes, &job, checksums)?;
    }
    (job.planned_files, job.accepted_parts) = (end, end);
    put(writes, &job)
}
