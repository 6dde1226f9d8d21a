//! The changes that other engines make through the Iceberg REST catalog.
//!
//! Such engines choose or propose a table's directory, so these commands check that no two tables share one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{DatabaseId, TableId};
use stevedore_types::{Error, Result};

use super::{Database, Table, objects, tables, vacuum, views};
use crate::changes::{NewTable, TableChange};
use crate::result::{CommandResult, TableCommitOutcome};
use crate::view::ReadView;
use crate::warnings::publish_of_commit;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{catalog, keyed, keys, streams};

/// The property that holds the comment of a database or table.
pub const COMMENT: &str = "comment";
const MAX_PROPERTY_BYTES: usize = 16 * 1024;
/// A warning about what a commit does to one of its tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitWarning {
    pub table: TableId,
    pub code: Code,
    pub message: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExternalCommand {
    CreateDatabase {
        name: String,
        properties: BTreeMap<String, String>,
    },
    SetDatabaseProperties {
        name: String,
        updates: BTreeMap<String, String>,
        removals: Vec<String>,
    },
    /// Fails if the database has a table, view or stream.
    DropEmptyDatabase {
        name: String,
    },
    /// Creates and changes tables: all of them or none.
    Commit {
        created: Vec<NewTable>,
        changed: Vec<TableChange>,
    },
    /// Adds a table whose files exist already. A dropped table in the same directory can no longer be undropped.
    Register(NewTable),
    /// Drops a table that cannot be undropped, so that its files can be deleted.
    Purge {
        table: TableId,
    },
}

impl ExternalCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::CreateDatabase { .. } => "create_database",
            Self::SetDatabaseProperties { .. } => "set_database_properties",
            Self::DropEmptyDatabase { .. } => "drop_database",
            Self::Commit { .. } => "commit_tables",
            Self::Register(_) => "register_table",
            Self::Purge { .. } => "purge_table",
        }
    }
}

pub(crate) fn commit_with_warnings(
    writes: &mut WriteSet<'_>,
    created: &[NewTable],
    changed: &[TableChange],
    warnings: &[CommitWarning],
) -> Outcome<CommandResult> {
    let result = commit(writes, created, changed)?;
    if result == CommandResult::Done {
        for CommitWarning { table, code, message } in warnings {
            publish_of_commit(writes, *table, code, message)?;
        }
    }
    Ok(result)
}

/// The properties of a database, including its comment.
pub fn database_properties(view: &dyn ReadView, database: &Database) -> Result<BTreeMap<String, String>> {
    let mut properties: BTreeMap<String, String> =
        keys::read(view, &keys::database_properties(database.id))?.unwrap_or_default();
    if !database.comment.is_empty() {
        properties.insert(COMMENT.to_owned(), database.comment.clone());
    }
    Ok(properties)
}

/// Whether any table has ever had this UUID.
pub fn has_uuid(view: &dyn ReadView, uuid: uuid::Uuid) -> Result<bool> {
    Ok(keys::read_all::<Table>(view, &keys::tables())?
        .iter()
        .any(|table| table.uuid == uuid && !table.is_external()))
}

/// All tables, including those that UNDROP can restore.
pub(crate) fn all_tables(view: &dyn ReadView) -> Result<Vec<Table>> {
    let mut ids: Vec<TableId> = keys::read_all(view, &keys::all_table_names())?;
    ids.extend(keys::read_all::<TableId>(view, &keys::all_dropped_tables())?);
    ids.into_iter().filter_map(|id| catalog::table_by_id(view, id).transpose()).collect()
}

/// The directory of the table that has this metadata file, with a trailing slash.
pub fn table_directory(metadata_location: &str) -> &str {
    metadata_location
        .rfind("/metadata/")
        .and_then(|end| metadata_location.get(..=end))
        .unwrap_or(metadata_location)
}

/// The tables, live or dropped, whose directory is, contains or lies within `directory`, which ends with a slash.
pub fn tables_at(view: &dyn ReadView, directory: &str) -> Result<Vec<Table>> {
    let mut tables = all_tables(view)?;
    tables.retain(|table| {
        let own = table_directory(&table.metadata_location);
        own.starts_with(directory) || directory.starts_with(own)
    });
    Ok(tables)
}

/// The error for a directory that [`tables_at`] finds in use. It does not name the table, which the user may not see.
pub fn directory_in_use(directory: &str) -> Error {
    Error::invalid(format!("location '{directory}' overlaps the directory of another table"))
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &ExternalCommand) -> Outcome<CommandResult> {
    match command {
        ExternalCommand::CreateDatabase { name, properties } => {
            let created = objects::create_database(writes, name, false, false, "")?;
            set_properties(writes, name, properties, &[])?;
            Ok(created)
        }
        ExternalCommand::SetDatabaseProperties { name, updates, removals } => {
            set_properties(writes, name, updates, removals).map(|()| CommandResult::Done)
        }
        ExternalCommand::DropEmptyDatabase { name } => {
            let database = tables::require_database(writes, name)?;
            if !is_empty(writes.view(), database.id)? {
                let error = Error::conflict(format!("database '{name}' is not empty"));
                return refuse(error.hint("drop its tables, views and streams first"));
            }
            objects::drop_database(writes, name, false)
        }
        ExternalCommand::Commit { created, changed } => commit(writes, created, changed),
        ExternalCommand::Register(new) => {
            let directory = table_directory(&new.metadata_location);
            for table in tables_at(writes.view(), directory)? {
                if table.dropped_on_ms.is_none() || table_directory(&table.metadata_location) != directory {
                    return refuse(directory_in_use(directory));
                }
                if vacuum::is_unfinished(writes.view(), table.id)? {
                    return refuse(vacuum::being_deleted());
                }
                prevent_undrop(writes, &table);
            }
            create(writes, new)
        }
        ExternalCommand::Purge { table } => {
            let found = catalog::table_by_id(writes.view(), *table)?;
            let Some(found) = found.filter(|found| found.dropped_on_ms.is_none()) else {
                return refuse(
                    Error::not_found(format!("table {table} no longer exists"))
                        .diagnosed(Code::MISSING_TABLE),
                );
            };
            keyed::check_drop(writes, &found, None)?;
            tables::drop_table(writes, found.clone(), "was dropped")?;
            prevent_undrop(writes, &found);
            Ok(CommandResult::Dropped { existed: true })
        }
    }
}

fn is_empty(view: &dyn ReadView, database: DatabaseId) -> Result<bool> {
    Ok(catalog::tables(view, database)?.is_empty()
        && views::of_database(view, database)?.is_empty()
        && streams::streams_of(view, database)?.is_empty())
}

fn prevent_undrop(writes: &mut WriteSet<'_>, table: &Table) {
    writes.delete(keys::dropped_tables(table.database, &table.name).descending(table.id.0));
}

fn set_properties(
    writes: &mut WriteSet<'_>,
    name: &str,
    updates: &BTreeMap<String, String>,
    removals: &[String],
) -> Outcome<()> {
    let mut database = tables::require_database(writes, name)?;
    let mut properties = database_properties(writes.view(), &database)?;
    properties.retain(|key, _| !removals.contains(key));
    properties.extend(updates.clone());
    let key = keys::database_properties(database.id);
    if keys::encode(&key, &properties)?.len() > MAX_PROPERTY_BYTES {
        return refuse(Error::invalid(format!(
            "the properties of database '{name}' exceed {MAX_PROPERTY_BYTES} bytes"
        )));
    }
    database.comment = properties.remove(COMMENT).unwrap_or_default();
    writes.put(keys::database(name), &database)?;
    writes.put(key, &properties)?;
    Ok(())
}

fn create(writes: &mut WriteSet<'_>, new: &NewTable) -> Outcome<CommandResult> {
    // `tables::create` would take a table with this name and UUID for a retry.
    if catalog::table(writes.view(), &new.database, &new.name)?.is_some() {
        return refuse(
            Error::already_exists(format!("table '{}.{}' already exists", new.database, new.name))
                .diagnosed(Code::EXISTING_TABLE),
        );
    }
    tables::create(writes, new)
}

fn commit(
    writes: &mut WriteSet<'_>,
    created: &[NewTable],
    changed: &[TableChange],
) -> Outcome<CommandResult> {
    // A lost race is a result, whose writes are kept, so it must be found before the first write.
    for change in changed {
        if let Some(table) = catalog::table_by_id(writes.view(), change.table)?
            && table.dropped_on_ms.is_none()
            && tables::is_stale(&table, change)
        {
            let current_location = table.metadata_location;
            return Ok(CommandResult::TableCommit(TableCommitOutcome::Moved { current_location }));
        }
    }
    for change in changed {
        if let CommandResult::TableCommit(TableCommitOutcome::Moved { .. }) = tables::commit(writes, change)?
        {
            return refuse(Error::invalid(format!("the commit changes table {} twice", change.table)));
        }
    }
    for new in created {
        let directory = table_directory(&new.metadata_location);
        let is_taken = !tables_at(writes.view(), directory)?.is_empty() || has_uuid(writes.view(), new.uuid)?;
        create(writes, new)?;
        if is_taken {
            return refuse(directory_in_use(directory));
        }
    }
    Ok(CommandResult::Done)
}
