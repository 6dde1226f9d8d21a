//! CREATE and DROP CATALOG, and the linking of tables.

use std::collections::BTreeMap;

use stevedore_types::Error;
use stevedore_types::ids::TableId;
use stevedore_types::secret::Sealed;
use uuid::Uuid;

use super::{CONNECTION_NAME, CatalogId, ExternalCatalog, ExternalName, Link, Marker};
use crate::catalog::objects::{check_name, missing};
use crate::catalog::{self, Table, tables};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{jobs, keyed, keys, sealing};

pub(crate) fn require(writes: &WriteSet<'_>, name: &str) -> Outcome<ExternalCatalog> {
    super::catalog(writes.view(), name)?.map_or_else(|| refuse(missing("catalog", name)), Ok)
}

pub(crate) fn set_writer(writes: &mut WriteSet<'_>, writer: Uuid) -> Outcome<()> {
    if super::writer(writes.view())?.is_none() {
        writes.put(keys::external_writer(), &writer)?;
    }
    Ok(())
}

pub(super) fn create(
    writes: &mut WriteSet<'_>,
    name: &str,
    (params, secrets): (BTreeMap<String, String>, BTreeMap<String, Sealed>),
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("catalog", name)?;
    sealing::check(writes, secrets.values())?;
    let (id, version, created_on_ms) = match super::catalog(writes.view(), name)? {
        Some(known) if if_not_exists => return Ok(CommandResult::Created { id: known.id.0, created: false }),
        Some(known) if or_replace => (known.id, known.version + 1, known.created_on_ms),
        Some(_) => {
            return refuse(Error::already_exists(format!("catalog '{name}' already exists")).about(name));
        }
        // The counters are part of the frozen level 1 state, so catalogs share one.
        None => (CatalogId(writes.count(|counters| next(&mut counters.connections))?), 1, writes.now_ms),
    };
    let hidden: Vec<catalog::Database> = keys::read_all(writes.view(), &keys::database(&format!("{name}.")))?;
    if let Some(database) = hidden.first() {
        let error = Error::conflict(format!("catalog '{name}' would hide the database '{}'", database.name));
        return refuse(error.hint("choose another name"));
    }
    if let Some(connection) = params.get(CONNECTION_NAME)
        && catalog::connection(writes.view(), connection)?.is_none()
    {
        return refuse(missing("connection", connection));
    }
    let record = ExternalCatalog { id, name: name.to_owned(), params, secrets, created_on_ms, version };
    writes.put(keys::external_catalog(name), &record)?;
    writes.delete(keys::dropped_catalog(name));
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(super) fn drop(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    if if_exists && super::catalog(writes.view(), name)?.is_none() {
        return Ok(CommandResult::Dropped { existed: false });
    }
    require(writes, name)?;
    for link in super::links(writes.view())?.iter().filter(|link| link.name.catalog == name) {
        if keyed::keyed_table(writes.view(), link.table)?.is_some() {
            let error = Error::conflict(format!("catalog '{name}' cannot be dropped: it has a keyed table"));
            return refuse(
                error.hint(
                    "system.keyed_tables lists it; stop its refreshes with ALTER TABLE … DETACH CHANGES",
                ),
            );
        }
        check_idle(writes, link)
            .map_err(|stop| stop.context(format!("catalog '{name}' cannot be dropped")))?;
    }
    writes.delete(keys::external_catalog(name));
    writes.put(keys::dropped_catalog(name), &())?;
    Ok(CommandResult::Dropped { existed: true })
}

fn check_idle(writes: &WriteSet<'_>, link: &Link) -> Outcome<()> {
    match jobs::live_jobs_of_table(writes.view(), link.table)?.first() {
        None => Ok(()),
        Some(job) => refuse(
            Error::conflict(format!("job {job} is loading table '{}'", link.name))
                .hint("wait for it, or end it with KILL or RESOLVE JOB"),
        ),
    }
}

/// Refuses a database whose name would be read as that of an external one.
pub(crate) fn check_database_name(writes: &WriteSet<'_>, name: &str) -> Outcome<()> {
    match super::split(writes.view(), name)? {
        None => Ok(()),
        Some((catalog, _)) => {
            refuse(Error::conflict(format!("the name '{name}' belongs to catalog '{}'", catalog.name)))
        }
    }
}

pub(crate) fn check_connection_unused(writes: &WriteSet<'_>, name: &str) -> Outcome<()> {
    let is_user =
        |catalog: &ExternalCatalog| catalog.params.get(CONNECTION_NAME).is_some_and(|of| of == name);
    match super::catalogs(writes.view())?.into_iter().find(is_user) {
        None => Ok(()),
        Some(catalog) => refuse(
            Error::conflict(format!(
                "connection '{name}' cannot be dropped: catalog '{}' uses it",
                catalog.name
            ))
            .hint("drop the catalog first, or give it another connection"),
        ),
    }
}

pub(crate) fn link(writes: &mut WriteSet<'_>, uuid: Uuid, name: &ExternalName) -> Outcome<Link> {
    check_name("database", &name.database)?;
    check_name("table", &name.table)?;
    let (link, mut table) = match super::link_by_uuid(writes.view(), uuid)? {
        Some(known) => {
            let mut table = record_of(writes, &known)?;
            // A job must commit through the catalog that its statement named.
            if known.name.catalog != name.catalog {
                check_idle(writes, &known)
                    .map_err(|stop| stop.context(format!("table '{name}' is in use")))?;
                table.epoch += 1;
            }
            (Link { name: name.clone(), ..known }, table)
        }
        None => {
            let id = TableId(writes.count(|counters| next(&mut counters.tables))?);
            writes.put(keys::link_by_uuid(uuid), &id)?;
            let markers = vec![Marker::PROBE];
            let link = Link { table: id, uuid, name: name.clone(), number: 0, markers, open: None };
            (link, Table::external(id, uuid, writes.now_ms))
        }
    };
    table.name.clone_from(&name.table);
    tables::put(writes, &table)?;
    writes.put(keys::link(link.table), &link)?;
    Ok(link)
}

pub(super) fn record_of(writes: &WriteSet<'_>, link: &Link) -> Outcome<Table> {
    let table = catalog::table_by_id(writes.view(), link.table)?;
    Ok(table.ok_or_else(|| Error::internal(format!("the record of table '{}' is missing", link.name)))?)
}
