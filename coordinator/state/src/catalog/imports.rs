//! The files outside its directory that a registered table may read.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use super::external::{self, ExternalCommand, table_directory};
use super::{Table, table, table_by_id, vacuum};
use crate::changes::NewTable;
use crate::keys;
use crate::level::feature_level;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

pub const LEVEL: u32 = 3;

/// Paths are relative to the warehouse. Those of directories end with a slash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportCommand {
    Register {
        table: NewTable,
        paths: Vec<String>,
    },
    /// Has no effect once the table's paths are known.
    Record {
        table: TableId,
        paths: Vec<String>,
    },
}

#[derive(Serialize, Deserialize)]
pub(super) struct Imports {
    pub(super) table: TableId,
    pub(super) paths: Option<Vec<String>>,
}

/// The imported paths of the table in a directory. `None` until they are recorded for a table that is older than [`LEVEL`].
pub fn paths(view: &dyn ReadView, directory: &str) -> Result<Option<Vec<String>>> {
    let Some(Imports { table, paths }) = keys::read(view, &keys::imports(directory))? else {
        return Ok((feature_level(view)? >= LEVEL).then(Vec::new));
    };
    // Another table may have taken the directory.
    let is_live = table_by_id(view, table)?.is_some_and(|table| table.dropped_on_ms.is_none());
    Ok(if is_live { paths } else { Some(Vec::new()) })
}

/// The tables, live or dropped, whose paths have yet to be recorded.
pub fn unrecorded(view: &dyn ReadView) -> Result<Vec<TableId>> {
    let all: Vec<Imports> = keys::read_all(view, &keys::imports(""))?;
    Ok(all.iter().filter(|imports| imports.paths.is_none()).map(|imports| imports.table).collect())
}

pub(crate) fn put(writes: &mut WriteSet<'_>, table: &Table, paths: Option<Vec<String>>) -> Result<()> {
    let key = keys::imports(table_directory(&table.metadata_location));
    if paths.as_ref().is_some_and(Vec::is_empty) {
        writes.delete(key);
        return Ok(());
    }
    writes.put(key, &Imports { table: table.id, paths })
}

/// Runs when the state reaches [`LEVEL`]. Nothing shows which of the existing tables were registered.
pub(crate) fn mark_unrecorded(writes: &mut WriteSet<'_>) -> Result<()> {
    external::all_tables(writes.view())?.iter().try_for_each(|table| put(writes, table, None))
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &ImportCommand) -> Outcome<CommandResult> {
    match command {
        ImportCommand::Register { table: new, paths } => {
            vacuum::check_imports(writes.view(), paths)?;
            let result = external::run(writes, &ExternalCommand::Register(new.clone()))?;
            if let Some(table) = table(writes.view(), &new.database, &new.name)? {
                put(writes, &table, Some(paths.clone()))?;
            }
            Ok(result)
        }
        ImportCommand::Record { table, paths } => {
            let Some(table) = table_by_id(writes.view(), *table)? else { return Ok(CommandResult::Done) };
            let known: Option<Imports> =
                writes.read(&keys::imports(table_directory(&table.metadata_location)))?;
            if known.is_some_and(|known| known.table == table.id && known.paths.is_none()) {
                put(writes, &table, Some(paths.clone()))?;
            }
            Ok(CommandResult::Done)
        }
    }
}
