//! Refuses what would make a keyed table differ from its changes.

use stevedore_types::ids::{DatabaseId, JobId, TableId};
use stevedore_types::{Error, Result};

use super::status::update;
use super::{full_name, keyed_table, keyed_tables_of, record, status};
use crate::catalog::Table;
use crate::jobs::{JobKind, JobSpec};
use crate::streams;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// # Errors
/// Invalid input that names the change table, if the table is keyed.
pub fn check_writable(view: &dyn ReadView, table: TableId) -> Result<()> {
    direct_write(view, table)?.map_or(Ok(()), Err)
}

/// Like SHOW CREATE TABLE, this names the change table to anyone who can use the keyed table.
fn direct_write(view: &dyn ReadView, table: TableId) -> Result<Option<Error>> {
    let Some(keyed) = keyed_table(view, table)? else { return Ok(None) };
    let (name, changes) = (full_name(view, table)?, full_name(view, keyed.definition.change_table)?);
    let error = Error::invalid(format!(
        "'{name}' is a keyed table: its rows and columns follow its change table '{changes}'"
    ));
    Ok(Some(error.hint(format!("change '{changes}' instead"))))
}

/// Admits only compactions, conversions of columns, and one refresh at a time.
pub(crate) fn check_job(writes: &mut WriteSet<'_>, job: JobId, spec: &JobSpec) -> Outcome<()> {
    let Some(table) = spec.table.filter(|_| spec.kind != JobKind::Compact) else { return Ok(()) };
    let Some(keyed) = keyed_table(writes.view(), table)? else { return Ok(()) };
    if spec.kind == JobKind::AlterTable && writes.level()? >= 4 {
        return check_idle(writes, table);
    }
    if !keyed.is_refreshed_by(spec) {
        return direct_write(writes.view(), table)?.map_or(Ok(()), refuse);
    }
    check_idle(writes, table)?;
    streams::unmoved(writes.view(), &spec.consumes)?.or_else(refuse)?;
    Ok(update(writes, table, |status, _| status.running = Some(job))?)
}

pub(super) fn check_idle(writes: &WriteSet<'_>, table: TableId) -> Outcome<()> {
    let Some(job) = status(writes.view(), table)?.running else { return Ok(()) };
    let name = full_name(writes.view(), table)?;
    let error = Error::conflict(format!("job {job} is refreshing table '{name}'"));
    refuse(error.hint("wait for it, or end it with KILL").retryable(true))
}

/// A change table can be dropped only together with its keyed tables, which are all in `dropped_database` then.
pub(crate) fn check_drop(
    writes: &WriteSet<'_>,
    table: &Table,
    dropped_database: Option<DatabaseId>,
) -> Outcome<()> {
    for keyed in keyed_tables_of(writes.view(), table.id)? {
        if Some(record(writes.view(), keyed.table)?.database) != dropped_database {
            // The user may not be allowed to see the keyed table.
            let name = full_name(writes.view(), table.id)?;
            let error = Error::conflict(format!(
                "table '{name}' cannot be dropped or replaced: it is the change table of a keyed table"
            ));
            return refuse(error.hint(
                "system.keyed_tables lists it; drop it first, or keep its rows with ALTER TABLE … DETACH CHANGES",
            ));
        }
    }
    Ok(())
}
