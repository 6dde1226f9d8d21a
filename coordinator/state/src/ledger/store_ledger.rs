//! Read access to a table's ledger for one store with all its aliases, and for uploaded local files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::uploaded_file::UPLOAD_FOLDER;

use super::file_links::FileLinks;
use super::{FileLoad, KnownJobs, LedgerEntry, LoadId, PastLoad, TableLedger, resolve, store_number};
use crate::catalog::Table;
use crate::changes::ListedFile;
use crate::jobs::Job;
use crate::level::feature_level;
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{jobs, keys};

/// A version of a file whose rows were all rejected. The file does not count as loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The version that was read.
    pub version: FileVersion,
    /// A digest of everything else that determined the outcome: format, transform, options and the table's columns. Opaque here.
    pub fingerprint: String,
}

/// The ledger of a table for a set of stores that count as one.
#[derive(Debug, Clone)]
pub struct StoreLedger {
    table: TableId,
    generation: u64,
    stores: BTreeSet<u32>,
}

impl StoreLedger {
    /// Opens the ledger for these stores and all their aliases.
    pub fn open(view: &dyn ReadView, table: &Table, stores: &[StoreIdentity]) -> Result<Self> {
        let mut ledger = Self::empty(table);
        for store in stores {
            if let Some(number) = store_number(view, store)? {
                ledger.stores.insert(number);
                ledger.stores.extend(linked_stores(view, table.id, table.ledger_generation, number)?);
            }
        }
        Ok(ledger)
    }

    pub(super) fn of_number(view: &dyn ReadView, ledger: TableLedger, store: u32) -> Result<Self> {
        let TableLedger { table, generation } = ledger;
        let stores = linked_stores(view, table, generation, store)?.into_iter().chain([store]).collect();
        Ok(Self { table, generation, stores })
    }

    /// Opens the ledger for the stages of all users who have uploaded local files for the table.
    pub fn of_uploads(view: &dyn ReadView, table: &Table) -> Result<Self> {
        Self::empty(table).with_uploads(view)
    }

    fn with_uploads(self, view: &dyn ReadView) -> Result<Self> {
        let mut ledger = self;
        for store in ledger.table().store_numbers(view)? {
            if ledger.table().has_paths(view, store, UPLOAD_FOLDER)? {
                ledger.stores.insert(store);
            }
        }
        Ok(ledger)
    }

    /// Opens a ledger for each store that the table has read, together with its aliases.
    pub fn all(view: &dyn ReadView, table: &Table) -> Result<Vec<Self>> {
        let mut groups = BTreeSet::new();
        for store in TableLedger::of(table).store_numbers(view)? {
            let aliases = linked_stores(view, table.id, table.ledger_generation, store)?;
            groups.insert(aliases.into_iter().chain([store]).collect::<BTreeSet<_>>());
        }
        Ok(groups.into_iter().map(|stores| Self { stores, ..Self::empty(table) }).collect())
    }

    pub fn has_stores(&self) -> bool {
        !self.stores.is_empty()
    }

    pub fn table(&self) -> TableLedger {
        TableLedger { table: self.table, generation: self.generation }
    }

    fn empty(table: &Table) -> Self {
        Self { table: table.id, generation: table.ledger_generation, stores: BTreeSet::new() }
    }

    fn key(&self, store: u32, path: &str) -> keys::Key {
        keys::ledger_entry(self.table, self.generation, store, path)
    }

    /// Whether this ledger includes a store.
    pub fn covers(&self, view: &dyn ReadView, store: &StoreIdentity) -> Result<bool> {
        Ok(store_number(view, store)?.is_some_and(|number| self.stores.contains(&number)))
    }

    /// Whether no file is recorded.
    pub fn is_empty(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(self.first_under(view, "")?.is_none())
    }

    /// The latest load of a path, and the claims of live jobs.
    pub fn entry(&self, view: &dyn ReadView, path: &str) -> Result<LedgerEntry> {
        let mut merged = LedgerEntry::default();
        for store in &self.stores {
            if let Some(entry) = keys::read(view, &self.key(*store, path))? {
                merged.merge(resolve(view, entry, &mut |job| jobs::job(view, job))?);
            }
        }
        Ok(merged)
    }

    /// Like [`StoreLedger::entry`], but includes the paths that are linked with this one.
    pub fn entry_with_links(&self, view: &dyn ReadView, path: &str) -> Result<LedgerEntry> {
        let mut merged = self.entry(view, path)?;
        for links in self.file_links() {
            for other in links.other_paths(view, path)? {
                merged.merge(self.entry(view, &other)?);
            }
        }
        Ok(merged)
    }

    /// All loads of a path and of the paths that are linked with it, in no order. A load may appear more than once.
    pub fn loads(&self, view: &dyn ReadView, path: &str) -> Result<Vec<FileLoad>> {
        let mut loads = Vec::new();
        for (store, path) in self.names(view, path)? {
            loads.extend(self.table().loads_at(view, store, &path)?);
        }
        Ok(loads)
    }

    /// Those of [`StoreLedger::loads`] that can affect a verdict.
    pub(crate) fn deciding_loads(&self, view: &dyn ReadView, path: &str) -> Result<Vec<FileLoad>> {
        let mut loads = Vec::new();
        for (store, path) in self.names(view, path)? {
            loads.extend(self.table().deciding_loads_at(view, store, &path)?);
        }
        Ok(loads)
    }

    /// The stores and paths under which a file may be recorded.
    fn names(&self, view: &dyn ReadView, path: &str) -> Result<Vec<(u32, String)>> {
        let mut names = Vec::new();
        for links in self.file_links() {
            let paths = links.other_paths(view, path)?.into_iter().chain([path.to_owned()]);
            names.extend(paths.map(|path| (links.store, path)));
        }
        Ok(names)
    }

    /// See [`LoadStep::Supersede`](super::LoadStep::Supersede).
    pub(super) fn supersede(&self, writes: &mut WriteSet<'_>, path: &str, load: LoadId) -> Result<()> {
        for (store, path) in self.names(writes.view(), path)? {
            let Some(stored) = writes.read(&self.key(store, &path))? else { continue };
            let mut entry = self.table().settle(writes, (store, &path), stored, &mut KnownJobs::default())?;
            if let Some(latest) = &mut entry.loaded_by {
                latest.purged |= latest.id() == load;
            }
            writes.put(self.key(store, &path), &entry)?;
            // It is a past load if a later one was reverted.
            let key = self.table().past_key(store, &path).end().job(load.job);
            if let Some(mut past) = writes.read::<PastLoad>(&key)? {
                past.by.purged = true;
                writes.put(key, &past)?;
            }
        }
        Ok(())
    }

    /// Like [`StoreLedger::loads`], for all paths with a prefix.
    pub fn loads_under(&self, view: &dyn ReadView, prefix: &str) -> Result<Vec<FileLoad>> {
        let mut loads = Vec::new();
        self.visit_paths(view, prefix, &mut |path| self.loads(view, path).map(|more| loads.extend(more)))?;
        Ok(loads)
    }

    /// Visits each recorded path with a prefix, at least once.
    pub fn visit_paths(
        &self,
        view: &dyn ReadView,
        prefix: &str,
        visit: &mut dyn FnMut(&str) -> Result<()>,
    ) -> Result<()> {
        self.stores.iter().try_for_each(|store| self.table().visit_paths(view, *store, prefix, visit))
    }

    /// The first loaded or claimed paths with a prefix that follow `after`, in order.
    pub fn paths(
        &self,
        view: &dyn ReadView,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>> {
        let mut paths = BTreeSet::new();
        for store in &self.stores {
            let (start, after) = (self.key(*store, "").len(), after.map(|path| self.key(*store, path)));
            let page = view.scan(&self.key(*store, prefix), after.as_deref(), limit)?;
            paths.extend(page.iter().map(|(key, _)| String::from_utf8_lossy(&key[start..]).into_owned()));
        }
        Ok(paths.into_iter().take(limit).collect())
    }

    /// Whether a job has loaded the file at this path itself, and not a copy such as an upload.
    pub fn has_read(&self, view: &dyn ReadView, path: &str, job: JobId) -> Result<bool> {
        for (store, path) in self.names(view, path)? {
            let entry = Self { stores: [store].into(), ..*self }.entry(view, &path)?;
            let is_recorded = entry.loaded_by.is_some_and(|latest| latest.job == job)
                || view.get(&self.table().past_key(store, &path).end().job(job))?.is_some();
            if is_recorded && !self.table().is_adopted(view, store, &path, job)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes paths with their current link targets, and returns those for which the ledger has a different target.
    pub fn changed_links(
        &self,
        view: &dyn ReadView,
        mut paths: Vec<(String, Option<String>)>,
    ) -> Result<Vec<(String, Option<String>)>> {
        let has_links = self.has_links(view)?;
        let Some(links) = self.file_links().next().filter(|_| has_links) else {
            paths.retain(|(_, target)| target.is_some());
            return Ok(paths);
        };
        let mut changed = Vec::new();
        for (path, target) in paths {
            if links.target(view, &path)? != target {
                changed.push((path, target));
            }
        }
        Ok(changed)
    }

    /// Whether any symbolic link is recorded. Local files have only one store.
    pub fn has_links(&self, view: &dyn ReadView) -> Result<bool> {
        self.file_links().next().map_or(Ok(false), |links| Ok(!links.is_empty(view)?))
    }

    fn file_links(&self) -> impl Iterator<Item = FileLinks> {
        self.stores.iter().map(|store| FileLinks {
            table: self.table,
            generation: self.generation,
            store: *store,
        })
    }

    /// Returns the entry of any one loaded or claimed path with this prefix.
    pub fn first_under(&self, view: &dyn ReadView, prefix: &str) -> Result<Option<LedgerEntry>> {
        for store in &self.stores {
            let (prefix, mut after) = (self.key(*store, prefix), None);
            while let Some((key, value)) = view.scan(&prefix, after.as_deref(), 1)?.pop() {
                let entry = resolve(view, keys::decode(&key, &value)?, &mut |job| jobs::job(view, job))?;
                if !entry.is_empty() {
                    return Ok(Some(entry));
                }
                after = Some(key);
            }
        }
        Ok(None)
    }

    /// Whether any [`Rejection`] is recorded for the table.
    pub fn has_rejections(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::rejections(self.table, self.generation), None, 1)?.is_empty())
    }

    /// Whether a load with this fingerprint has rejected all rows of this version of a file.
    pub fn was_rejected(
        &self,
        view: &dyn ReadView,
        path: &str,
        version: &FileVersion,
        fingerprint: &str,
    ) -> Result<bool> {
        for store in &self.stores {
            let key = keys::rejection(self.table, self.generation, *store, path);
            if keys::read::<Rejection>(view, &key)?
                .is_some_and(|known| known.fingerprint == fingerprint && known.version.same_content(version))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Other names under which the ledger may have a job's files: an alias of the store, a symbolic link, or the stage of another
/// user who uploaded them.
pub(crate) struct OtherNames {
    stores: StoreLedger,
    own: StoreLedger,
    has_links: bool,
    uploads: Option<StoreLedger>,
}

impl OtherNames {
    pub(crate) fn of(view: &dyn ReadView, table: TableId, job: &Job, files: &[ListedFile]) -> Result<Self> {
        let (generation, store) = (job.ledger_generation, job.store);
        let ledger =
            |stores: &[u32]| StoreLedger { table, generation, stores: stores.iter().copied().collect() };
        let has_links = !FileLinks { table, generation, store }.is_empty(view)?;
        let has_uploads =
            files.iter().any(|file| file.path.starts_with(UPLOAD_FOLDER)) && feature_level(view)? >= 2;
        Ok(Self {
            stores: ledger(&linked_stores(view, table, generation, store)?),
            own: ledger(&[store]),
            has_links,
            uploads: has_uploads.then(|| ledger(&[]).with_uploads(view)).transpose()?,
        })
    }

    /// Returns the loads and claims of a file under these names. They may include those under its own name.
    pub(crate) fn entry(&self, view: &dyn ReadView, path: &str) -> Result<LedgerEntry> {
        let mut merged = self.stores.entry(view, path)?;
        if self.has_links {
            merged.merge(self.own.entry_with_links(view, path)?);
        }
        if let Some(uploads) = self.uploads.as_ref().filter(|_| path.starts_with(UPLOAD_FOLDER)) {
            merged.merge(uploads.entry(view, path)?);
        }
        Ok(merged)
    }

    /// Returns the loads that can affect the verdict on a file, under these names and its own.
    pub(crate) fn loads(&self, view: &dyn ReadView, path: &str) -> Result<Vec<FileLoad>> {
        let uploads = self.uploads.as_ref().filter(|_| path.starts_with(UPLOAD_FOLDER));
        let mut loads = Vec::new();
        for ledger in [&self.own, &self.stores].into_iter().chain(uploads) {
            loads.extend(ledger.deciding_loads(view, path)?);
        }
        Ok(loads)
    }
}

pub(super) fn linked_stores(
    view: &dyn ReadView,
    table: TableId,
    generation: u64,
    store: u32,
) -> Result<Vec<u32>> {
    Ok(keys::read(view, &keys::linked_stores(table, generation, store))?.unwrap_or_default())
}

/// The stores of a kind that any job has read.
pub fn known_stores(view: &dyn ReadView, kind: &str) -> Result<Vec<StoreIdentity>> {
    let stores = view.scan(&keys::stores().text(kind).end(), None, usize::MAX)?;
    Ok(stores.iter().filter_map(|(key, _)| identity_of(key)).collect())
}

/// All stores that any job has read, by number.
pub fn store_identities(view: &dyn ReadView) -> Result<BTreeMap<u32, StoreIdentity>> {
    let mut stores = BTreeMap::new();
    for (key, value) in keys::scan_all(view, &keys::stores())? {
        let number: u32 = keys::decode(&key, &value)?;
        stores.extend(identity_of(&key).map(|identity| (number, identity)));
    }
    Ok(stores)
}

fn identity_of(key: &[u8]) -> Option<StoreIdentity> {
    let mut parts =
        std::str::from_utf8(key.get(keys::stores().len()..)?).ok()?.splitn(3, '\0').map(str::to_owned);
    Some(StoreIdentity { kind: parts.next()?, endpoint: parts.next()?, container: parts.next()? })
}
