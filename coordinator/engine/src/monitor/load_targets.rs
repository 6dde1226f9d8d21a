//! The tables that jobs refer to by id, under their current names.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use stevedore_access::row_values::table_object;
use stevedore_state::accounts::Rights;
use stevedore_state::catalog::{self, Table};
use stevedore_state::external_catalogs;
use stevedore_state::jobs::Job;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::ids::{DatabaseId, TableId};
use stevedore_types::privilege::Privilege;

/// The database and name of tables, cached for one request.
pub(super) struct TableNames<'a> {
    rights: &'a Rights,
    databases: BTreeMap<DatabaseId, String>,
    known: BTreeMap<TableId, Option<(String, String)>>,
}

impl<'a> TableNames<'a> {
    pub(super) fn new(rights: &'a Rights) -> Result<Self> {
        let databases = catalog::databases(&**rights.view())?;
        let databases = databases.into_iter().map(|database| (database.id, database.name)).collect();
        Ok(Self { rights, databases, known: BTreeMap::new() })
    }

    /// `None` for a table that is dropped or hidden from the user.
    pub(super) fn get(&mut self, id: Option<TableId>) -> Result<Option<&(String, String)>> {
        let Some(id) = id else { return Ok(None) };
        let entry = match self.known.entry(id) {
            Entry::Occupied(known) => return Ok(known.into_mut().as_ref()),
            Entry::Vacant(entry) => entry,
        };
        let view = &**self.rights.view();
        let name = if !self.rights.sees(&table_object(view, id)?)? {
            None
        } else if let Some(link) = external_catalogs::link(view, id)? {
            Some((format!("{}.{}", link.name.catalog, link.name.database), link.name.table))
        } else {
            existing_table(view, Some(id))?
                .and_then(|table| Some((self.databases.get(&table.database)?.clone(), table.name)))
        };
        Ok(entry.insert(name).as_ref())
    }
}

/// Whether the user has a privilege on a job's table.
pub(super) fn may_on_table(rights: &Rights, privilege: Privilege, job: &Job) -> Result<bool> {
    job.table.map_or(Ok(false), |id| rights.may(privilege, &table_object(&**rights.view(), id)?))
}

pub(super) fn existing_table(view: &dyn ReadView, id: Option<TableId>) -> Result<Option<Table>> {
    let Some(id) = id else { return Ok(None) };
    Ok(catalog::table_by_id(view, id)?.filter(|table| table.dropped_on_ms.is_none()))
}

/// A job's table, unless it has been dropped or truncated since.
pub(super) fn table_with_load(view: &dyn ReadView, job: &Job) -> Result<Option<Table>> {
    Ok(existing_table(view, job.table)?.filter(|table| table.ledger_generation == job.ledger_generation))
}
