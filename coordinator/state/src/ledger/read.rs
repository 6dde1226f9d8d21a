//! Read access to the ledger.

use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::TableId;

use crate::catalog::Table;
use crate::jobs::Job;
use crate::keys;
use crate::ledger::{LedgerEntry, Rejection, StoreLedger};
use crate::view::ReadView;

/// Returns the resolved ledger entry of a path: `loaded_by`, and the claims of live jobs.
pub fn ledger_entry(
    view: &dyn ReadView,
    table: &Table,
    store: &StoreIdentity,
    path: &str,
) -> Result<LedgerEntry> {
    StoreLedger::open(view, table, std::slice::from_ref(store))?.entry(view, path)
}

/// Tables that need `SweepLedger`.
pub fn sweepable_ledgers(view: &dyn ReadView, limit: usize) -> Result<Vec<TableId>> {
    view.scan(&keys::sweepable_ledgers(), None, limit)?
        .iter()
        .map(|(key, _)| keys::last_u64(key).map(TableId))
        .collect()
}

/// The number under which a store identity is interned.
pub(crate) fn store_number(view: &dyn ReadView, store: &StoreIdentity) -> Result<Option<u32>> {
    keys::read(view, &store_key(store))
}

/// The key of an interned store identity. Its parts are delimited, so that different identities cannot collide.
pub(crate) fn store_key(store: &StoreIdentity) -> keys::Key {
    keys::stores().text(&store.kind).end().text(&store.endpoint).end().text(&store.container)
}

/// The rejection that is recorded for a path in a job's table and store.
pub fn rejection(view: &dyn ReadView, job: &Job, path: &str) -> Result<Option<Rejection>> {
    let Some(table) = job.table else { return Ok(None) };
    keys::read(view, &keys::rejection(table, job.ledger_generation, job.store, path))
}
