//! Which dropped tables may lose their files, and which have. Feature level 3.
//!
//! A vacuumed table keeps its record and its ledger, which tell a pipe what the table's successor has already received.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::external::{all_tables, table_directory};
use super::{Table, imports};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keyed, keys};

pub const LEVEL: u32 = 3;

/// Both can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VacuumCommand {
    /// Rules out UNDROP, before the first file is deleted. `directory` is relative to the warehouse, and ends with a slash.
    Begin {
        table: TableId,
        directory: String,
    },
    Finish {
        table: TableId,
    },
}

pub fn has_begun(view: &dyn ReadView, table: TableId) -> Result<bool> {
    Ok(view.get(&keys::vacuumed(table))?.is_some())
}

pub(super) fn is_unfinished(view: &dyn ReadView, table: TableId) -> Result<bool> {
    Ok(view.get(&keys::unfinished_vacuums().u64(table.0))?.is_some())
}

/// The dropped tables that may still have files, each with whether another table has its directory, as it can after a restore.
/// Newest first, so a table precedes those whose files it imports. Reads all tables.
pub fn candidates(view: &dyn ReadView) -> Result<Vec<(Table, bool)>> {
    let mut tables = all_tables(view)?;
    tables.sort_by(|a, b| table_directory(&a.metadata_location).cmp(table_directory(&b.metadata_location)));
    let mut shared = BTreeSet::new();
    for (index, outer) in tables.iter().enumerate() {
        let directory = table_directory(&outer.metadata_location);
        for inner in
            tables[index + 1..].iter().take_while(|next| next.metadata_location.starts_with(directory))
        {
            for (table, user) in [(outer.id, inner.id), (inner.id, outer.id)] {
                if !has_begun(view, user)? {
                    shared.insert(table);
                }
            }
        }
    }
    let mut found = Vec::new();
    for table in tables.into_iter().filter(|table| table.dropped_on_ms.is_some()) {
        if !has_begun(view, table.id)? || is_unfinished(view, table.id)? {
            let is_shared = shared.contains(&table.id);
            found.push((table, is_shared));
        }
    }
    found.sort_by_key(|(table, _)| std::cmp::Reverse(table.id));
    Ok(found)
}

/// Whether a table is dropped, and no other table has been registered in its directory.
fn is_dropped(view: &dyn ReadView, table: &Table) -> Result<bool> {
    Ok(view.get(&keys::dropped_tables(table.database, &table.name).descending(table.id.0))?.is_some())
}

fn overlaps(paths: &[String], directory: &str) -> bool {
    paths.iter().any(|path| path.starts_with(directory) || directory.starts_with(path.as_str()))
}

/// Why a table must keep its files, once the tables in `gone` are vacuumed. Names no other table, which the user may not see.
pub fn obstacle(
    view: &dyn ReadView,
    table: TableId,
    directory: &str,
    gone: &BTreeSet<TableId>,
) -> Result<Option<&'static str>> {
    if !is_dropped(view, &keyed::record(view, table)?)? {
        return Ok(Some("it was undropped or registered again"));
    }
    if !keyed::keyed_tables_of(view, table)?.is_empty() {
        return Ok(Some("a keyed table follows it"));
    }
    for imports::Imports { table: other, paths } in keys::read_all(view, &keys::imports(""))? {
        let reason = match paths {
            _ if other == table || gone.contains(&other) => continue,
            Some(paths) if !overlaps(&paths, directory) => continue,
            Some(_) => "another table was registered with its files",
            None => "the files of other tables have not been checked since the upgrade",
        };
        let other = keyed::record(view, other)?;
        if other.dropped_on_ms.is_none() || (is_dropped(view, &other)? && !has_begun(view, other.id)?) {
            return Ok(Some(reason));
        }
    }
    Ok(None)
}

pub(super) fn being_deleted() -> Error {
    Error::conflict("VACUUM DROP TABLE is deleting files of this table")
        .hint("if it was interrupted, run it again")
}

/// Refuses a new table that would import files which are being deleted.
pub(super) fn check_imports(view: &dyn ReadView, paths: &[String]) -> Outcome<()> {
    let directories: Vec<String> = keys::read_all(view, &keys::unfinished_vacuums())?;
    if directories.iter().any(|directory| overlaps(paths, directory)) {
        return refuse(being_deleted());
    }
    Ok(())
}

pub(crate) fn begin(writes: &mut WriteSet<'_>, table: TableId, directory: &str) -> Result<()> {
    writes.put(keys::vacuumed(table), &())?;
    writes.put(keys::unfinished_vacuums().u64(table.0), &directory)
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &VacuumCommand) -> Outcome<CommandResult> {
    match command {
        VacuumCommand::Begin { table, directory } => {
            if let Some(reason) = obstacle(writes.view(), *table, directory, &BTreeSet::new())? {
                return refuse(Error::conflict(reason).hint("run VACUUM DROP TABLE again"));
            }
            begin(writes, *table, directory)?;
        }
        VacuumCommand::Finish { table } => writes.delete(keys::unfinished_vacuums().u64(table.0)),
    }
    Ok(CommandResult::Done)
}
