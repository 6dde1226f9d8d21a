//! The loads that a ledger entry no longer shows: those that a later load has superseded, and attempts that loaded nothing.
//! Feature level 2.
//!
//! A file that is loaded once has none. Of the attempts that wrote no rows anywhere, only a path's last one is kept.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::JobId;
use uuid::Uuid;

use super::{
    FileLoad, KnownJobs, LedgerEntry, LoadOutcome, LoadedBy, Removal, TableLedger, resolve_with_past,
};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// Keys read at a time.
const PAGE: usize = 1_000;
/// The terminator and the job id that follow the path in the key of a past load.
pub(super) const KEY_SUFFIX_BYTES: usize = 17;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PastLoad {
    pub(crate) by: LoadedBy,
    pub(crate) outcome: LoadOutcome,
}

impl TableLedger {
    pub(crate) fn entry_key(self, store: u32, path: &str) -> Key {
        keys::ledger_entry(self.table, self.generation, store, path)
    }

    pub(super) fn past_key(self, store: u32, path: &str) -> Key {
        keys::past_loads(self.table, self.generation).u32(store).text(path)
    }

    /// Resolves a stored entry that is about to be rewritten, and keeps the loads that it then no longer shows.
    pub(crate) fn settle(
        self,
        writes: &mut WriteSet<'_>,
        (store, path): (u32, &str),
        stored: LedgerEntry,
        known: &mut KnownJobs,
    ) -> Result<LedgerEntry> {
        let (entry, past) =
            resolve_with_past(writes.view(), stored, &mut |job| known.job(writes.view(), job))?;
        past.into_iter().try_for_each(|past| self.keep(writes, (store, path), &past))?;
        Ok(entry)
    }

    /// Records a load that no claim on this path leads to. It becomes the latest, unless the path has a later one.
    pub(crate) fn add_load(
        self,
        writes: &mut WriteSet<'_>,
        (store, path): (u32, &str),
        by: LoadedBy,
    ) -> Result<()> {
        let key = self.entry_key(store, path);
        let stored = writes.read(&key)?.unwrap_or_default();
        let mut entry = self.settle(writes, (store, path), stored, &mut KnownJobs::default())?;
        let id = by.id();
        if entry.loaded_by.as_ref().is_none_or(|latest| latest.commit_number < by.commit_number)
            && let Some(by) = entry.loaded_by.replace(by).filter(|earlier| earlier.id() != id)
        {
            self.keep(writes, (store, path), &PastLoad { by, outcome: LoadOutcome::Loaded })?;
        }
        writes.put(key, &entry)
    }

    pub(crate) fn discard_past(self, writes: &mut WriteSet<'_>, (store, path): (u32, &str), job: JobId) {
        writes.delete(self.past_key(store, path).end().uuid(job.0));
    }

    fn adoption_key(self, store: u32, path: &str, job: JobId) -> Key {
        keys::adopted_loads(self.table, self.generation).u32(store).text(path).end().job(job)
    }

    /// Copies a load from another path of the same file.
    pub(super) fn adopt(
        self,
        writes: &mut WriteSet<'_>,
        (store, path): (u32, &str),
        by: &LoadedBy,
    ) -> Result<()> {
        if self.history(writes.view(), store, path)?.loads.iter().all(|(own, _)| own.job != by.job) {
            writes.put(self.adoption_key(store, path, by.job), &())?;
        }
        self.add_load(writes, (store, path), by.clone())
    }

    /// Whether a job read the file under another path, which has the same load.
    pub fn is_adopted(self, view: &dyn ReadView, store: u32, path: &str, job: JobId) -> Result<bool> {
        Ok(view.get(&self.adoption_key(store, path, job))?.is_some())
    }

    pub(crate) fn keep(
        self,
        writes: &mut WriteSet<'_>,
        (store, path): (u32, &str),
        past: &PastLoad,
    ) -> Result<()> {
        if writes.level()? < 2 || self.removal(writes.view(), past.by.id())? == Some(Removal::Forgotten) {
            return Ok(());
        }
        let wrote_rows = self.wrote_rows(writes.view(), past.by.job, past.outcome)?;
        writes.put(
            self.past_key(store, path).end().uuid(if wrote_rows { past.by.job.0 } else { Uuid::nil() }),
            past,
        )
    }

    /// Whether a file with this outcome in a job has left rows or rejected rows.
    pub fn wrote_rows(self, view: &dyn ReadView, job: JobId, outcome: LoadOutcome) -> Result<bool> {
        Ok(match outcome {
            LoadOutcome::Loaded => true,
            LoadOutcome::Failed => self.details(view, job)?.is_some_and(|job| job.rejects.is_some()),
            LoadOutcome::Empty => false,
        })
    }

    /// The loads of one path in one store. A restored load may appear twice.
    pub(super) fn loads_at(self, view: &dyn ReadView, store: u32, path: &str) -> Result<Vec<FileLoad>> {
        let loads = self.history(view, store, path)?.loads.into_iter();
        loads.filter_map(|(by, outcome)| self.file_load(view, by, outcome).transpose()).collect()
    }

    /// Like [`Self::loads_at`], but omits the unmarked past loads if the latest load is live: they cannot affect a verdict.
    /// Past loads and marks are both sorted by job, so the cost depends on the shorter list.
    pub(super) fn deciding_loads_at(
        self,
        view: &dyn ReadView,
        store: u32,
        path: &str,
    ) -> Result<Vec<FileLoad>> {
        let stored = keys::read(view, &self.entry_key(store, path))?.unwrap_or_default();
        let (entry, mut past) = resolve_with_past(view, stored, &mut |job| crate::jobs::job(view, job))?;
        let Some(latest) = entry.loaded_by else { return Ok(Vec::new()) };
        if self.removal(view, latest.id())?.is_some() {
            return self.loads_at(view, store, path);
        }
        let (loads, marks) =
            (self.past_key(store, path).end(), keys::load_marks(self.table, self.generation));
        let next_job = |all: &Key, after: JobId| -> Result<Option<JobId>> {
            let next = view.scan(all, Some(&all.clone().job(after)), 1)?.pop();
            Ok(next.and_then(|(key, _)| Some(JobId(Uuid::from_bytes(*key[all.len()..].first_chunk()?)))))
        };
        // The key of a mark continues after its job, so the search for one includes the job itself.
        let mut job = JobId(Uuid::nil());
        while let Some(loaded) = next_job(&loads, job)?
            && let Some(marked) = next_job(&marks, loaded)?
        {
            past.extend(keys::read::<PastLoad>(view, &loads.clone().job(marked))?);
            job = marked;
        }
        past.push(PastLoad { by: latest, outcome: LoadOutcome::Loaded });
        past.into_iter().filter_map(|load| self.file_load(view, load.by, load.outcome).transpose()).collect()
    }

    /// The stores in which the table has loaded or attempted files.
    pub fn store_numbers(self, view: &dyn ReadView) -> Result<BTreeSet<u32>> {
        let mut stores = BTreeSet::new();
        for all in [
            keys::ledger_of_generation(self.table, self.generation),
            keys::past_loads(self.table, self.generation),
        ] {
            let mut store = 0;
            // One read for each store: no path contains the byte 0xFF.
            while let Some((key, _)) = view.scan(&all, Some(&all.clone().u32(store).u8(0xFF)), 1)?.pop() {
                store = keys::last_u32(key.get(..all.len() + 4).unwrap_or_default())?;
                stores.insert(store);
            }
        }
        Ok(stores)
    }

    pub(super) fn has_paths(self, view: &dyn ReadView, store: u32, prefix: &str) -> Result<bool> {
        let has = |keys: Key| view.scan(&keys, None, 1).map(|found| !found.is_empty());
        Ok(has(self.entry_key(store, prefix))? || has(self.past_key(store, prefix))?)
    }

    /// Visits each recorded path of a store that has a prefix, at least once.
    pub(super) fn visit_paths(
        self,
        view: &dyn ReadView,
        store: u32,
        prefix: &str,
        visit: &mut dyn FnMut(&str) -> Result<()>,
    ) -> Result<()> {
        for (keys, suffix) in
            [(self.entry_key(store, prefix), 0), (self.past_key(store, prefix), KEY_SUFFIX_BYTES)]
        {
            let (start, mut after, mut previous) = (keys.len() - prefix.len(), None, None);
            loop {
                let mut page = view.scan(&keys, after.as_deref(), PAGE)?;
                for (key, _) in &page {
                    let path = key.slice(start..key.len() - suffix);
                    if previous.as_ref() != Some(&path) {
                        visit(&String::from_utf8_lossy(&path))?;
                    }
                    previous = Some(path);
                }
                if page.len() < PAGE {
                    break;
                }
                after = page.pop().map(|(key, _)| key);
            }
        }
        Ok(())
    }
}
