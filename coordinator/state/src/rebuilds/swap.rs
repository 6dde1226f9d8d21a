//! ALTER TABLE … SWAP WITH.
//!
//! The proposer first marks the copied loads in the copy. That is right whether or not the swap follows, so no load ever finds the
//! copy under the new name without its history.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{DatabaseId, TableId};
use stevedore_types::{Error, Result};

use super::origins::{self, CopiedTable, Successor, has_load_history, origins};
use crate::accounts::{self, Object};
use crate::catalog::{Table, tables};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keyed, keys, pipes, problems};

/// A table as the statement has found it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwapSide {
    pub table: TableId,
    pub database: DatabaseId,
    pub name: String,
    /// The loads of the other table that have been marked in this one.
    pub adopted: Option<CopiedTable>,
}

/// The loads of `original` whose rows `copy` is known to have.
///
/// # Errors
/// Invalid input if the two tables cannot be swapped.
pub fn history_to_carry(view: &dyn ReadView, copy: &Table, original: &Table) -> Result<Option<CopiedTable>> {
    find_history(view, copy, original)?
}

/// The inner error refuses the swap.
fn find_history(view: &dyn ReadView, copy: &Table, original: &Table) -> Result<Result<Option<CopiedTable>>> {
    if copy.id == original.id {
        return Ok(Err(Error::invalid(format!("table '{}' cannot be swapped with itself", copy.name))));
    }
    if keyed::keyed_table(view, copy.id)?.is_some() {
        let error = Error::not_supported(format!("SWAP WITH for the keyed table '{}'", copy.name));
        return Ok(Err(error.hint("rebuild it with CREATE OR REPLACE TABLE … FROM CHANGES")));
    }
    let known = origins(view, copy)?;
    let Some(copied) = known.copy_of(original).filter(|copied| copied.is_exact) else { return Ok(Ok(None)) };
    if copy.num_rows == 0 || !known.accounts_for(copy) {
        return Ok(Ok(None));
    }
    let change = if !copied.can_catch_up(view)? {
        "has loaded files with PURGE, or reverted or replaced loads"
    } else if copied.lacks_edits(view)? {
        "was changed by INSERT, UPDATE, DELETE or MERGE"
    } else {
        return Ok(Ok(Some(copied)));
    };
    let error = Error::invalid(format!(
        "table '{}' is out of date: since its rows were copied, '{}' {change}",
        copy.name, original.name
    ));
    let hint = format!(
        "nothing was swapped; pause the writers, run TRUNCATE TABLE {}, copy the rows again, and swap",
        keyed::sql_name(view, copy.id)?
    );
    Ok(Err(error.hint(hint)))
}

pub(super) fn run(writes: &mut WriteSet<'_>, sides: &[SwapSide; 2]) -> Outcome<CommandResult> {
    let mut first = keyed::record(writes.view(), sides[0].table)?;
    let mut second = keyed::record(writes.view(), sides[1].table)?;
    let directions = [(&sides[0], &first, &second), (&sides[1], &second, &first)];
    for (side, table, other) in directions {
        let has_name =
            table.dropped_on_ms.is_none() && table.database == side.database && table.name == side.name;
        if !has_name || find_history(writes.view(), table, other)?.or_else(refuse)? != side.adopted {
            let error = Error::conflict(format!("table '{}' was changed during the swap", side.name));
            return refuse(error.hint("nothing was swapped; run the statement again"));
        }
    }
    record_successors(writes, &first, &second)?;
    let is_carried = sides.iter().any(|side| side.adopted.is_some());
    for (side, table, other) in directions {
        if is_carried {
            // The original is settled too, so that it can be swapped back.
            origins::update(writes, table, |known| {
                known.tables.retain(|copied| Some(*copied) != side.adopted);
                known.is_decided = true;
            })?;
        } else if may_be_unrecorded_copy(writes.view(), table, other)? {
            let copied = CopiedTable::inexact(writes.view(), other)?;
            origins::update(writes, table, |known| known.tables.push(copied))?;
        }
        let unsettled = origins(writes.view(), table)?;
        if !unsettled.tables.is_empty() || !unsettled.queried.is_empty() {
            origins::update(writes, table, |known| known.is_swapped = true)?;
        }
        problems::before_swap(writes, table, other)?;
        // A load that committed after the swap would put its rows under the other name.
        tables::abort_loads(writes, table, None, "was swapped")?;
    }
    first.epoch += 1;
    second.epoch += 1;
    accounts::exchange(writes, &Object::Table(first.id), &Object::Table(second.id))?;
    exchange_names(writes, first, second)?;
    Ok(CommandResult::Done)
}

/// Lets a later swap report what the table that is swapped out now has missed.
fn record_successors(writes: &mut WriteSet<'_>, first: &Table, second: &Table) -> Result<()> {
    let mut changes = Vec::new();
    for (table, other) in [(first, second), (second, first)] {
        let is_swapped_out = origins(writes.view(), other)?.baseline_in(table).is_some();
        let successor =
            is_swapped_out.then_some(Successor { table: other.id, snapshot_id: other.snapshot_id });
        if origins(writes.view(), table)?.successor != successor {
            changes.push((table, successor));
        }
    }
    for (table, successor) in changes {
        origins::update(writes, table, |known| known.successor = successor)?;
    }
    Ok(())
}

/// Whether a table has rows of unknown origin, which may be those of the other's loads.
fn may_be_unrecorded_copy(view: &dyn ReadView, table: &Table, other: &Table) -> Result<bool> {
    let known = origins(view, table)?;
    let is_recorded = known.copy_of(other).is_some() || origins(view, other)?.copy_of(table).is_some();
    if is_recorded || known.is_decided || table.num_rows == 0 || !has_load_history(view, other)? {
        return Ok(false);
    }
    Ok(pipes::first_query(view, table)?.is_some() || !has_load_history(view, table)?)
}

pub(crate) fn exchange_names(writes: &mut WriteSet<'_>, mut first: Table, mut second: Table) -> Outcome<()> {
    std::mem::swap(&mut first.database, &mut second.database);
    std::mem::swap(&mut first.name, &mut second.name);
    for mut table in [first, second] {
        table.updated_on_ms = writes.now_ms;
        writes.put(keys::table_name(table.database, &table.name), &table.id)?;
        tables::put(writes, &table)?;
    }
    Ok(())
}
