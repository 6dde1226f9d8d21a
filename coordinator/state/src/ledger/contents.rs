//! An index from a file's content to its path, which finds copies without a pass over the ledger. Feature level 3.
//!
//! A file is indexed when a worker reports it as loaded, and from level 4 when its load is adopted. Below level 6 it has one entry:
//! the hash that its listing shows, or else its checksum. From level 6 on it has both, in a second index, because an ETag may only
//! look like a hash. The indexes only name candidates. The path's own loads tell whether the rows are in the table, so aborts and
//! reverts need not update them.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::checksum::{Checksum, FileChecksum};
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::uploaded_file::content_of_upload;

use super::{Claim, LoadId, LoadOutcome, LoadedBy, TableLedger};
use crate::jobs::{self, Job, copy_guard};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// The feature level of the second index, of partial checksums, and of the search for copies after a load.
pub(crate) const CHECKSUM_LEVEL: u32 = 6;
/// The originals examined for one digest.
const MAX_CANDIDATES: usize = 16;
/// The entries examined for one size, if their digests cannot be compared.
const MAX_OF_SIZE: usize = 64;
const MAX_CACHED: usize = 1_000;
/// The digest under which a restore indexes a file whose checksum it has not replayed.
const UNKNOWN: u64 = 0;

/// What is known of a file's content. Two files of one size are equal if they share a digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Content {
    pub size: u64,
    /// See [`listed_digest`].
    pub listed: Option<u64>,
    /// Of the whole file, or of some ranges.
    pub checksums: Vec<u64>,
}

impl Content {
    pub fn digests(&self) -> impl Iterator<Item = u64> {
        self.checksums.iter().copied().chain(self.listed)
    }
}

/// Known for an upload, and for an ETag that looks like a hash: MD5, also of several parts, or SHA. Equal files may still have
/// different ones, as under SSE-KMS.
pub fn listed_digest(path: &str, version: &FileVersion) -> Option<u64> {
    let hash = content_of_upload(path).or_else(|| version.etag_if_hash())?;
    Some(Checksum::of(hash.as_bytes()))
}

/// The `key=value` directories of a path. Equal files in different ones give different rows.
pub fn partition_of(path: &str) -> String {
    path.split_inclusive('/').filter(|part| part.ends_with('/') && part.contains('=')).collect()
}

/// A file whose rows are in the table, or were reverted.
#[derive(Debug, Clone)]
pub struct Original {
    pub store: u32,
    pub path: String,
    pub load: LoadedBy,
    pub is_reverted: bool,
    /// Of the jobs that are loading the path again.
    pub claims: Vec<Claim>,
}

/// What the key of an entry ends with.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    path: String,
    store: u32,
}

impl Candidate {
    /// `size_key` is the part of the key before the digest.
    fn from_key(size_key: &Key, key: &[u8]) -> Result<Self> {
        let path = &key[size_key.len() + size_of::<u64>()..key.len() - 1 - size_of::<u32>()];
        Ok(Self { path: String::from_utf8_lossy(path).into_owned(), store: keys::last_u32(key)? })
    }
}

/// The value of an entry of the second index: the last load that had this path and content.
#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    #[serde(rename = "j")]
    job: JobId,
    #[serde(rename = "f")]
    file: FileIndex,
    /// An earlier load had them too.
    #[serde(rename = "r", default, skip_serializing_if = "std::ops::Not::not")]
    is_repeated: bool,
}

/// Reads both indexes for the files of one load.
#[derive(Debug, Clone)]
pub struct ContentIndex {
    ledger: TableLedger,
    /// The job of that load, whose own files are no originals.
    job: Option<JobId>,
    has_older_entries: bool,
    /// The checksums of files in the first index, by their size.
    older: HashMap<u64, Vec<(u64, Candidate)>>,
    /// The originals under digests that have many entries, by size and digest.
    frequent: HashMap<(u64, u64), Vec<Original>>,
}

impl ContentIndex {
    /// Returns `None` if no file is indexed.
    pub fn open(view: &dyn ReadView, ledger: TableLedger, job: Option<JobId>) -> Result<Option<Self>> {
        let has_older_entries = has_keys(view, &keys::contents(ledger.table, ledger.generation))?;
        if !has_older_entries && !has_keys(view, &keys::digests(ledger.table, ledger.generation))? {
            return Ok(None);
        }
        Ok(Some(Self { ledger, job, has_older_entries, older: HashMap::new(), frequent: HashMap::new() }))
    }

    /// The ranges that the checksums of loaded files of a size cover, without repetitions.
    pub fn coverages(&self, view: &dyn ReadView, size: u64) -> Result<Vec<Vec<Range<u64>>>> {
        let mut coverages = Vec::new();
        if self.has_older_entries && has_keys(view, &self.ledger.older_size_key(size))? {
            coverages.push(FileChecksum::whole_file(size));
        }
        for (key, value) in view.scan(&self.ledger.size_key(size), None, MAX_OF_SIZE)? {
            let Entry { job, file, .. } = keys::decode(&key, &value)?;
            if Some(job) != self.job
                && let Some(checksum) = self.ledger.file_checksum(view, LoadId { job, file }, size)?
                && !coverages.contains(&checksum.ranges)
            {
                coverages.push(checksum.ranges);
            }
        }
        Ok(coverages)
    }

    /// The first file with this content that `counts`.
    pub fn original(
        &mut self,
        view: &dyn ReadView,
        content: &Content,
        counts: &mut dyn FnMut(&Original) -> bool,
    ) -> Result<Option<Original>> {
        for digest in content.digests() {
            let key = (content.size, digest);
            if let Some(originals) = self.frequent.get(&key) {
                if let Some(found) = originals.iter().find(|original| counts(original)) {
                    return Ok(Some(found.clone()));
                }
                continue;
            }
            let (originals, entries) = self.originals_with(view, content, digest)?;
            let found = originals.iter().find(|original| counts(original)).cloned();
            if entries > MAX_CANDIDATES && self.frequent.len() < MAX_CACHED {
                self.frequent.insert(key, originals);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        for candidate in self.older_candidates(view, content)? {
            let found = self.originals_at(view, &candidate, content)?.into_iter().find(&mut *counts);
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The first originals under a digest, and the number of entries examined. Copies that were read and then held have entries too,
    /// and any number of them may precede their original.
    fn originals_with(
        &self,
        view: &dyn ReadView,
        content: &Content,
        digest: u64,
    ) -> Result<(Vec<Original>, usize)> {
        let size_key = self.ledger.size_key(content.size);
        let prefix = size_key.clone().u64(digest);
        let (mut originals, mut entries, mut after) = (Vec::new(), 0, None);
        loop {
            let mut page = view.scan(&prefix, after.as_deref(), MAX_CANDIDATES)?;
            entries += page.len();
            for (key, value) in &page {
                let entry: Entry = keys::decode(key, value)?;
                if Some(entry.job) != self.job || entry.is_repeated {
                    originals.extend(self.originals_at(
                        view,
                        &Candidate::from_key(&size_key, key)?,
                        content,
                    )?);
                }
            }
            if page.len() < MAX_CANDIDATES || originals.len() > MAX_CANDIDATES {
                return Ok((originals, entries));
            }
            after = page.pop().map(|(key, _)| key);
        }
    }

    fn older_candidates(&mut self, view: &dyn ReadView, content: &Content) -> Result<BTreeSet<Candidate>> {
        let mut candidates = BTreeSet::new();
        if !self.has_older_entries {
            return Ok(candidates);
        }
        let size_key = self.ledger.older_size_key(content.size);
        for digest in content.digests().chain([UNKNOWN]) {
            for (key, _) in view.scan(&size_key.clone().u64(digest), None, MAX_CANDIDATES)? {
                candidates.insert(Candidate::from_key(&size_key, &key)?);
            }
        }
        if content.checksums.is_empty() {
            return Ok(candidates);
        }
        if !self.older.contains_key(&content.size) {
            if self.older.len() >= MAX_CACHED {
                self.older.clear();
            }
            let found = self.unindexed_checksums(view, content.size)?;
            self.older.insert(content.size, found);
        }
        for (checksum, candidate) in self.older.get(&content.size).into_iter().flatten() {
            if content.checksums.contains(checksum) {
                candidates.insert(candidate.clone());
            }
        }
        Ok(candidates)
    }

    /// The first index has a file with a listed hash only under that, although the ledger also has its checksum.
    fn unindexed_checksums(&self, view: &dyn ReadView, size: u64) -> Result<Vec<(u64, Candidate)>> {
        let size_key = self.ledger.older_size_key(size);
        let mut found = Vec::new();
        for (key, _) in view.scan(&size_key, None, MAX_OF_SIZE)? {
            let candidate = Candidate::from_key(&size_key, &key)?;
            for (by, _) in self.ledger.history(view, candidate.store, &candidate.path)?.loads {
                if listed_digest(&candidate.path, &by.version).is_some()
                    && let Some(checksum) = self.ledger.checksum(view, by.id())?
                {
                    found.push((checksum, candidate.clone()));
                }
            }
        }
        Ok(found)
    }

    fn originals_at(&self, view: &dyn ReadView, at: &Candidate, content: &Content) -> Result<Vec<Original>> {
        let history = self.ledger.history(view, at.store, &at.path)?;
        let mut found = Vec::new();
        for (by, outcome) in history.loads.into_iter().filter(|(by, _)| by.version.size == content.size) {
            if outcome == LoadOutcome::Loaded
                && self.has_content(view, &at.path, &by, content)?
                && let Some(load) = self.ledger.file_load(view, by, outcome)?
            {
                found.push(Original {
                    store: at.store,
                    path: at.path.clone(),
                    load: load.by,
                    is_reverted: load.is_reverted,
                    claims: history.claims.clone(),
                });
            }
        }
        Ok(found)
    }

    fn has_content(&self, view: &dyn ReadView, path: &str, by: &LoadedBy, content: &Content) -> Result<bool> {
        if content.listed.is_some() && content.listed == listed_digest(path, &by.version) {
            return Ok(true);
        }
        let checksum = self.ledger.file_checksum(view, by.id(), content.size)?;
        Ok(checksum.is_some_and(|checksum| content.checksums.contains(&checksum.value)))
    }
}

fn has_keys(view: &dyn ReadView, prefix: &Key) -> Result<bool> {
    Ok(!view.scan(prefix, None, 1)?.is_empty())
}

fn entry_key(size_key: Key, digest: u64, path: &str, store: u32) -> Key {
    size_key.u64(digest).text(path).end().u32(store)
}

impl TableLedger {
    fn older_size_key(self, size: u64) -> Key {
        keys::contents(self.table, self.generation).u64(size)
    }

    fn size_key(self, size: u64) -> Key {
        keys::digests(self.table, self.generation).u64(size)
    }

    pub(crate) fn index_restored(
        self,
        writes: &mut WriteSet<'_>,
        store: u32,
        path: &str,
        load: &LoadedBy,
    ) -> Result<()> {
        let level = writes.level()?;
        if level < 3 {
            return Ok(());
        }
        let size = load.version.size;
        let listed = listed_digest(path, &load.version);
        let checksum = self.file_checksum(writes.view(), load.id(), size)?.map(|checksum| checksum.value);
        if level < CHECKSUM_LEVEL || checksum.is_none() {
            let digest = listed.or(checksum).unwrap_or(UNKNOWN);
            return writes.put(entry_key(self.older_size_key(size), digest, path, store), &());
        }
        for digest in listed.into_iter().chain(checksum) {
            put_entry(writes, entry_key(self.size_key(size), digest, path, store), load.id())?;
        }
        Ok(())
    }
}

fn put_entry(writes: &mut WriteSet<'_>, key: Key, LoadId { job, file }: LoadId) -> Result<()> {
    let earlier: Option<Entry> = writes.read(&key)?;
    let is_repeated = earlier.is_some_and(|earlier| earlier.is_repeated || earlier.job != job);
    writes.put(key, &Entry { job, file, is_repeated })
}

/// Indexes those of a job's loaded files that have a listed hash.
pub(crate) fn index_listed(
    writes: &mut WriteSet<'_>,
    job: &Job,
    files: impl Iterator<Item = FileIndex>,
) -> Result<()> {
    index_files(writes, job, files.map(|file| (file, None)))
}

pub(super) fn index_checksums(
    writes: &mut WriteSet<'_>,
    job: &Job,
    checksums: impl Iterator<Item = (FileIndex, u64)>,
) -> Result<()> {
    index_files(writes, job, checksums.map(|(file, checksum)| (file, Some(checksum))))
}

fn index_files(
    writes: &mut WriteSet<'_>,
    job: &Job,
    files: impl Iterator<Item = (FileIndex, Option<u64>)>,
) -> Result<()> {
    let (Some(ledger), level @ 3..) = (TableLedger::of_job(job), writes.level()?) else { return Ok(()) };
    let is_concurrent =
        level >= CHECKSUM_LEVEL && writes.view().scan(&keys::loads(ledger.table), None, 2)?.len() > 1;
    for (index, checksum) in files {
        let Some(file) = jobs::job_file(writes.view(), job.id, index)? else { continue };
        let listed = listed_digest(&file.path, &file.version);
        let Some(digest) = checksum.or(listed) else { continue };
        if level < CHECKSUM_LEVEL {
            if checksum.is_none() || listed.is_none() {
                let size_key = ledger.older_size_key(file.version.size);
                writes.put(entry_key(size_key, digest, &file.path, job.store), &())?;
            }
            continue;
        }
        let size_key = ledger.size_key(file.version.size);
        if is_concurrent {
            link_rivals(writes, job.id, &size_key, digest, &file.path)?;
        }
        let key = entry_key(size_key, digest, &file.path, job.store);
        put_entry(writes, key, LoadId { job: job.id, file: index })?;
    }
    Ok(())
}

/// Finds the other jobs that have read the content of a file.
fn link_rivals(writes: &mut WriteSet<'_>, job: JobId, size_key: &Key, digest: u64, path: &str) -> Result<()> {
    for (key, value) in writes.view().scan(&size_key.clone().u64(digest), None, MAX_CANDIDATES)? {
        let other: Entry = keys::decode(&key, &value)?;
        if other.job != job && partition_of(&Candidate::from_key(size_key, &key)?.path) == partition_of(path)
        {
            copy_guard::link(writes, job, other.job)?;
        }
    }
    Ok(())
}
