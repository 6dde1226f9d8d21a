//! Reads of a table's ledger for one store under all of its names, and for uploads of local files.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_common::Result;
use stevedore_common::file_identity::{FileVersion, StoreIdentity};
use stevedore_common::ids::TableId;
use stevedore_common::uploaded_file::UPLOAD_FOLDER;

use super::{LedgerEntry, resolve, store_number};
use crate::catalog::Table;
use crate::view::ReadView;
use crate::{jobs, keys};

/// A version of a file whose rows were all rejected. The file does not count as loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The version that was read.
    pub version: FileVersion,
    /// A digest of all else that decided the outcome: format, transform, options, the table's columns. Opaque here.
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
    /// For these stores and all that are linked with them.
    ///
    /// # Errors
    /// Storage.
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

    /// For the stages of all users who have uploaded local files for the table.
    ///
    /// # Errors
    /// Storage.
    pub fn of_uploads(view: &dyn ReadView, table: &Table) -> Result<Self> {
        let mut ledger = Self::empty(table);
        let all = keys::ledger_of_generation(table.id, table.ledger_generation);
        let mut store = 0;
        // One read for each store that has entries: no path contains the byte 0xFF.
        while let Some((key, _)) = view.scan(&all, Some(&ledger.key(store, "").u8(0xFF)), 1)?.pop() {
            store = keys::last_u32(key.get(..all.len() + 4).unwrap_or_default())?;
            if !view.scan(&ledger.key(store, UPLOAD_FOLDER), None, 1)?.is_empty() {
                ledger.stores.insert(store);
            }
        }
        Ok(ledger)
    }

    /// For the other names of a store.
    pub(crate) fn linked_with(
        view: &dyn ReadView,
        table: TableId,
        generation: u64,
        store: u32,
    ) -> Result<Self> {
        Ok(Self {
            table,
            generation,
            stores: linked_stores(view, table, generation, store)?.into_iter().collect(),
        })
    }

    fn empty(table: &Table) -> Self {
        Self { table: table.id, generation: table.ledger_generation, stores: BTreeSet::new() }
    }

    fn key(&self, store: u32, path: &str) -> keys::Key {
        keys::ledger_entry(self.table, self.generation, store, path)
    }

    /// Whether a store is one of this ledger's.
    ///
    /// # Errors
    /// Storage.
    pub fn covers(&self, view: &dyn ReadView, store: &StoreIdentity) -> Result<bool> {
        Ok(store_number(view, store)?.is_some_and(|number| self.stores.contains(&number)))
    }

    /// Whether no file is recorded.
    ///
    /// # Errors
    /// Storage.
    pub fn is_empty(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(self.first_under(view, "")?.is_none())
    }

    /// The latest load of a path, and the claims of live jobs.
    ///
    /// # Errors
    /// Storage.
    pub fn entry(&self, view: &dyn ReadView, path: &str) -> Result<LedgerEntry> {
        let mut merged = LedgerEntry::default();
        for store in &self.stores {
            if let Some(entry) = keys::read(view, &self.key(*store, path))? {
                merged.merge(resolve(view, entry, &mut |job| jobs::job(view, job))?);
            }
        }
        Ok(merged)
    }

    /// The entry of one path with this prefix that is loaded or claimed.
    ///
    /// # Errors
    /// Storage.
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
    ///
    /// # Errors
    /// Storage.
    pub fn has_rejections(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::rejections(self.table, self.generation), None, 1)?.is_empty())
    }

    /// Whether a load with this fingerprint has rejected all rows of this version of a file.
    ///
    /// # Errors
    /// Storage.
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

pub(super) fn linked_stores(
    view: &dyn ReadView,
    table: TableId,
    generation: u64,
    store: u32,
) -> Result<Vec<u32>> {
    Ok(keys::read(view, &keys::linked_stores(table, generation, store))?.unwrap_or_default())
}

/// The stores of a kind that any job has read.
///
/// # Errors
/// Storage.
pub fn known_stores(view: &dyn ReadView, kind: &str) -> Result<Vec<StoreIdentity>> {
    let prefix = keys::stores().text(kind).end();
    let identity = |key: &[u8]| {
        let (endpoint, container) = std::str::from_utf8(key.get(prefix.len()..)?).ok()?.split_once('\0')?;
        Some(StoreIdentity {
            kind: kind.to_owned(),
            endpoint: endpoint.to_owned(),
            container: container.to_owned(),
        })
    };
    Ok(view.scan(&prefix, None, usize::MAX)?.iter().filter_map(|(key, _)| identity(key)).collect())
}
