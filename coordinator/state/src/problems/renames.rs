//! The names that tables have lost. A stream follows its table, so it misses the rows of a table that takes over the name.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{DatabaseId, TableId};

use super::{LEVEL, keys};
use crate::catalog::{self, Table};
use crate::keys::read;
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{keyed, streams};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerName {
    pub database: DatabaseId,
    pub name: String,
    pub renamed_on_ms: UnixMillis,
    /// After a swap: the rows of the table that took the name. Only a name that is in use makes the followers miss anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor_rows: Option<u64>,
}

/// The name of a table before its last RENAME or swap, if a stream or keyed table followed it then.
pub fn former_name(view: &dyn ReadView, table: TableId) -> Result<Option<FormerName>> {
    read(view, &keys::former_name(table))
}

/// A table that has taken the name of another one.
pub struct Takeover {
    pub table: TableId,
    pub since_ms: UnixMillis,
    /// False while it has as many rows as it had at the swap. The followers of the other table then miss nothing.
    pub is_in_use: bool,
}

/// The table that has the name which `table` lost after `followed_since_ms`, by RENAME, a swap or being dropped.
pub fn takeover(
    view: &dyn ReadView,
    table: TableId,
    followed_since_ms: UnixMillis,
) -> Result<Option<Takeover>> {
    let Some(record) = catalog::table_by_id(view, table)? else { return Ok(None) };
    let lost = match (former_name(view, table)?, record.dropped_on_ms) {
        (Some(former), _) if former.renamed_on_ms >= followed_since_ms => former,
        (_, Some(renamed_on_ms)) => {
            FormerName { database: record.database, name: record.name, renamed_on_ms, successor_rows: None }
        }
        _ => return Ok(None),
    };
    let database = catalog::databases(view)?.into_iter().find(|database| database.id == lost.database);
    let Some(database) = database else { return Ok(None) };
    let other = catalog::table(view, &database.name, &lost.name)?.filter(|other| other.id != table);
    Ok(other.map(|other| Takeover {
        table: other.id,
        since_ms: lost.renamed_on_ms.max(other.created_on_ms),
        is_in_use: lost.successor_rows != Some(other.num_rows),
    }))
}

/// The table that has taken the name of a keyed table's change table.
pub fn change_table_takeover(view: &dyn ReadView, keyed: &keyed::KeyedTable) -> Result<Option<Takeover>> {
    takeover(view, keyed.definition.change_table, keyed::record(view, keyed.table)?.created_on_ms)
}

pub(crate) fn before_rename(writes: &mut WriteSet<'_>, table: &Table) -> Result<()> {
    record(writes, table, None)
}

pub(crate) fn before_swap(writes: &mut WriteSet<'_>, table: &Table, successor: &Table) -> Result<()> {
    // It may be getting that name back.
    writes.delete(keys::former_name(table.id));
    record(writes, table, Some(successor.num_rows))
}

fn record(writes: &mut WriteSet<'_>, table: &Table, successor_rows: Option<u64>) -> Result<()> {
    if writes.level()? < LEVEL {
        return Ok(());
    }
    let view = writes.view();
    if streams::streams_on(view, table.id)?.is_empty() && keyed::keyed_tables_of(view, table.id)?.is_empty() {
        return Ok(());
    }
    let former = FormerName {
        database: table.database,
        name: table.name.clone(),
        renamed_on_ms: writes.now_ms,
        successor_rows,
    };
    writes.put(keys::former_name(table.id), &former)
}
