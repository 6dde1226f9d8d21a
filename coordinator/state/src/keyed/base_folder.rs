//! The folder that the order names of a change table's files are relative to, for each store. Feature level 4.
//!
//! Rows keep their order names, so the folder never changes before the table is truncated.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, TableId};

use super::{keys, record};
use crate::catalog::Table;
use crate::jobs::{self, Job};
use crate::keys::{read, read_all};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseFolder {
    pub store: StoreIdentity,
    /// `None` if rows without order names came from several folders. Then all files are ordered by name.
    pub folder: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    ledger_generation: u64,
    base: BaseFolder,
}

/// For the table and the store of a load.
pub fn base_folder(view: &dyn ReadView, load: &Job) -> Result<Option<BaseFolder>> {
    let Some(table) = load.table else { return Ok(None) };
    let stored: Option<Stored> = read(view, &keys::base_folder(table, load.store))?;
    Ok(stored.filter(|stored| stored.ledger_generation == load.ledger_generation).map(|stored| stored.base))
}

/// For all stores of a change table.
pub fn base_folders(view: &dyn ReadView, table: &Table) -> Result<Vec<BaseFolder>> {
    let mut all: Vec<Stored> = read_all(view, &keys::base_folders(table.id))?;
    all.retain(|stored| stored.ledger_generation == table.ledger_generation);
    Ok(all.into_iter().map(|stored| stored.base).collect())
}

/// The first one wins.
pub(super) fn set(writes: &mut WriteSet<'_>, job: JobId, base: &BaseFolder) -> Outcome<()> {
    let load = jobs::create::require(writes, job)?;
    if let Some(table) = load.table
        && load.phase.is_loading()
        && base_folder(writes.view(), &load)?.is_none()
    {
        let stored = Stored { ledger_generation: load.ledger_generation, base: base.clone() };
        writes.put(keys::base_folder(table, load.store), &stored)?;
    }
    Ok(())
}

pub(crate) fn restore_base_folder(
    writes: &mut WriteSet<'_>,
    table: TableId,
    base: &BaseFolder,
) -> Outcome<()> {
    let ledger_generation = record(writes.view(), table)?.ledger_generation;
    let store = jobs::create::intern_store(writes, &base.store)?;
    writes.put(keys::base_folder(table, store), &Stored { ledger_generation, base: base.clone() })?;
    Ok(())
}
