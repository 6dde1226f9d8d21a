//! Read access to the catalog.

use stevedore_types::ids::{DatabaseId, TableId};
use stevedore_types::{Result, scratch_names};

use crate::catalog::objects::missing;
use crate::catalog::{Cluster, Connection, Database, NamedFileFormat, Stage, Table};
use crate::keys;
use crate::view::ReadView;

/// Returns the cluster record, or `None` before Bootstrap.
pub fn cluster(view: &dyn ReadView) -> Result<Option<Cluster>> {
    keys::read(view, &keys::cluster())
}

/// All databases, sorted by name.
pub fn databases(view: &dyn ReadView) -> Result<Vec<Database>> {
    keys::read_all(view, &keys::databases())
}

pub fn database(view: &dyn ReadView, name: &str) -> Result<Option<Database>> {
    keys::read(view, &keys::database(name))
}

/// The tables of a database, sorted by name.
pub fn tables(view: &dyn ReadView, database: DatabaseId) -> Result<Vec<Table>> {
    let mut tables = Vec::new();
    for (key, value) in keys::scan_all(view, &keys::table_names(database))? {
        tables.extend(table_by_id(view, keys::decode(&key, &value)?)?);
    }
    Ok(tables)
}

/// Looks up a table by database and name.
pub fn table(view: &dyn ReadView, database: &str, name: &str) -> Result<Option<Table>> {
    let Some(database) = self::database(view, database)? else { return Ok(None) };
    let id: Option<TableId> = keys::read(view, &keys::table_name(database.id, name))?;
    id.map_or(Ok(None), |id| table_by_id(view, id))
}

/// Looks up a table by id, including dropped tables.
pub fn table_by_id(view: &dyn ReadView, id: TableId) -> Result<Option<Table>> {
    keys::read(view, &keys::table(id))
}

/// Whether a client has created the table to stand for local files in one statement.
pub fn is_scratch_table(view: &dyn ReadView, id: TableId) -> Result<bool> {
    let mut databases: Vec<Database> = keys::read_all(view, &keys::database(scratch_names::PREFIX))?;
    databases.retain(|database| scratch_names::creation_time(&database.name).is_some());
    if databases.is_empty() {
        return Ok(false);
    }
    let Some(table) = table_by_id(view, id)? else { return Ok(false) };
    Ok(databases.iter().any(|database| database.id == table.database))
}

/// All connections, sorted by name.
pub fn connections(view: &dyn ReadView) -> Result<Vec<Connection>> {
    keys::read_all(view, &keys::connections())
}

pub fn connection(view: &dyn ReadView, name: &str) -> Result<Option<Connection>> {
    keys::read(view, &keys::connection(name))
}

/// Looks up a connection that must exist.
///
/// # Errors
/// Not found; storage.
pub fn require_connection(view: &dyn ReadView, name: &str) -> Result<Connection> {
    connection(view, name)?.ok_or_else(|| missing("connection", name).hint("SHOW CONNECTIONS lists them"))
}

/// All stages, sorted by name.
pub fn stages(view: &dyn ReadView) -> Result<Vec<Stage>> {
    keys::read_all(view, &keys::stages())
}

pub fn stage(view: &dyn ReadView, name: &str) -> Result<Option<Stage>> {
    keys::read(view, &keys::stage(name))
}

/// Looks up a stage that must exist.
///
/// # Errors
/// Not found; storage.
pub fn require_stage(view: &dyn ReadView, name: &str) -> Result<Stage> {
    stage(view, name)?.ok_or_else(|| missing("stage", name).hint("SHOW STAGES lists them"))
}

/// All named file formats, sorted by name.
pub fn file_formats(view: &dyn ReadView) -> Result<Vec<NamedFileFormat>> {
    keys::read_all(view, &keys::file_formats())
}

pub fn file_format(view: &dyn ReadView, name: &str) -> Result<Option<NamedFileFormat>> {
    keys::read(view, &keys::file_format(name))
}

/// Finds a table that is not dropped. Reads all tables.
pub fn table_by_uuid(view: &dyn ReadView, uuid: uuid::Uuid) -> Result<Option<Table>> {
    let tables: Vec<Table> = keys::read_all(view, &keys::tables())?;
    Ok(tables
        .into_iter()
        .find(|table| table.uuid == uuid && table.dropped_on_ms.is_none() && !table.is_external()))
}

/// Every table that the cluster's own catalog has ever had, oldest first.
pub fn past_and_present_tables(view: &dyn ReadView) -> Result<Vec<Table>> {
    let mut tables: Vec<Table> = keys::read_all(view, &keys::tables())?;
    tables.retain(|table| !table.is_external());
    Ok(tables)
}
