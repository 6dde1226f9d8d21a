//! DDL on tables, and table commits outside of jobs.
//!
//! Any command that invalidates a running load (DROP, REPLACE, TRUNCATE, INSERT OVERWRITE) also increments the table's epoch
//! and aborts its live loads.

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{DatabaseId, JobId, TableId};

use crate::accounts::{self, Object};
use crate::catalog::objects::check_name;
use crate::catalog::{self, Database, Table, views};
use crate::changes::{NewTable, TableChange, TableChangeKind, TableContents};
use crate::result::{CommandResult, TableCommitOutcome};
use crate::streams::define::check_no_stream;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{jobs, keyed, keys, transactions};

pub(crate) fn require_database(writes: &WriteSet<'_>, name: &str) -> Outcome<Database> {
    match catalog::database(writes.view(), name)? {
        Some(database) => Ok(database),
        None => refuse(
            Error::not_found(format!("database '{name}' does not exist"))
                .diagnosed(Code::MISSING_DATABASE)
                .about(name),
        ),
    }
}

fn missing(database: &str, name: &str) -> Error {
    Error::not_found(format!("table '{database}.{name}' does not exist"))
        .diagnosed(Code::MISSING_TABLE)
        .about(name)
}

pub(crate) fn create(writes: &mut WriteSet<'_>, new: &NewTable) -> Outcome<CommandResult> {
    let (table, created) = create_table(writes, new)?;
    Ok(CommandResult::Table { table, created })
}

/// Creates a table. Returns its id and whether it is new.
pub(crate) fn create_table(writes: &mut WriteSet<'_>, new: &NewTable) -> Outcome<(TableId, bool)> {
    check_name("table", &new.name)?;
    let database = require_database(writes, &new.database)?;
    if let Some(existing) = catalog::table(writes.view(), &new.database, &new.name)? {
        // The same UUID means that this is a retry of the same proposal.
        if existing.uuid == new.uuid {
            return Ok((existing.id, true));
        }
        if new.if_not_exists {
            return Ok((existing.id, false));
        }
        if !new.or_replace {
            return refuse(
                Error::already_exists(format!("table '{}.{}' exists already", new.database, new.name))
                    .diagnosed(Code::EXISTING_TABLE)
                    .about(&new.name),
            );
        }
        keyed::check_drop(writes, &existing, None)?;
        drop_table(writes, existing, "was replaced")?;
    }
    check_no_stream(writes, &new.database, &new.name)?;
    views::check_no_view(writes, &new.database, &new.name)?;
    let id = TableId(writes.count(|counters| next(&mut counters.tables))?);
    let table = Table {
        id,
        database: database.id,
        name: new.name.clone(),
        uuid: new.uuid,
        metadata_location: new.metadata_location.clone(),
        schema_id: new.schema_id,
        spec_id: new.spec_id,
        last_field_id: 0,
        epoch: 1,
        ledger_generation: 1,
        created_on_ms: writes.now_ms,
        updated_on_ms: writes.now_ms,
        comment: new.comment.clone(),
        transient: new.transient,
        options: new.options.clone(),
        num_rows: new.contents.num_rows,
        data_size: new.contents.data_size,
        snapshot_id: new.contents.snapshot_id,
        dropped_on_ms: None,
    };
    writes.put(keys::table_name(database.id, &new.name), &id)?;
    put(writes, &table)?;
    accounts::own(writes, Object::Table(id))?;
    Ok((id, true))
}

/// Writes a table's record.
pub(crate) fn put(writes: &mut WriteSet<'_>, table: &Table) -> Outcome<()> {
    if table.is_external() {
        return Ok(writes.put(keys::table(table.id), table)?);
    }
    transactions::keep_version(writes, table)?;
    keyed::before_table_change(writes, table)?;
    writes.put(keys::table(table.id), table)?;
    Ok(())
}

pub(crate) fn drop_table(writes: &mut WriteSet<'_>, mut table: Table, how: &str) -> Outcome<()> {
    abort_loads(writes, &table, None, how)?;
    writes.delete(keys::table_name(table.database, &table.name));
    let dropped = keys::dropped_tables(table.database, &table.name).descending(table.id.0);
    writes.put(dropped, &table.id)?;
    table.epoch += 1;
    table.dropped_on_ms = Some(writes.now_ms);
    put(writes, &table)
}

/// Aborts the live loads of a table, except the job `cause`.
pub(crate) fn abort_loads(
    writes: &mut WriteSet<'_>,
    table: &Table,
    cause: Option<JobId>,
    how: &str,
) -> Outcome<()> {
    let databases = catalog::databases(writes.view())?;
    let database = databases.iter().find(|database| database.id == table.database);
    let prefix = database.map(|database| format!("{}.", database.name)).unwrap_or_default();
    for id in jobs::live_jobs_of_table(writes.view(), table.id)? {
        if Some(id) == cause {
            continue;
        }
        let in_transaction = jobs::job(writes.view(), id)?.is_some_and(|job| job.transaction.is_some());
        let (when, hint) = match in_transaction {
            true => ("the transaction was open", "nothing was changed; run the transaction again"),
            false => ("it was being loaded", "nothing was loaded; run the statement again"),
        };
        let error = Error::conflict(format!("table '{prefix}{}' {how} while {when}", table.name)).hint(hint);
        jobs::end::abort_by_id(writes, id, error)?;
    }
    Ok(())
}

/// Drops every table of a database that is being dropped.
pub(crate) fn drop_all(writes: &mut WriteSet<'_>, database: DatabaseId) -> Outcome<()> {
    for table in catalog::tables(writes.view(), database)? {
        keyed::check_drop(writes, &table, Some(database))?;
        drop_table(writes, table, "was dropped with its database")?;
    }
    Ok(())
}

pub(crate) fn drop(
    writes: &mut WriteSet<'_>,
    database: &str,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    let Some(table) = catalog::table(writes.view(), database, name)? else {
        if views::named(writes.view(), database, name)?.is_some() {
            let error = Error::invalid(format!("'{database}.{name}' is a view, not a table"));
            return refuse(error.about(name).hint("write DROP VIEW"));
        }
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing(database, name))
        };
    };
    keyed::check_drop(writes, &table, None)?;
    drop_table(writes, table, "was dropped")?;
    Ok(CommandResult::Dropped { existed: true })
}

pub(crate) fn undrop(writes: &mut WriteSet<'_>, database: &str, name: &str) -> Outcome<CommandResult> {
    let owner = require_database(writes, database)?;
    if catalog::table(writes.view(), database, name)?.is_some() {
        let error =
            Error::already_exists(format!("table '{database}.{name}' exists: another cannot be undropped"))
                .diagnosed(Code::EXISTING_TABLE);
        return refuse(error.hint("rename it first"));
    }
    check_no_stream(writes, database, name)?;
    views::check_no_view(writes, database, name)?;
    let candidates = keys::scan_all(writes.view(), &keys::dropped_tables(owner.id, name))?;
    let mut latest: Option<(Vec<u8>, Table)> = None;
    for (key, value) in candidates {
        let Some(table) = catalog::table_by_id(writes.view(), keys::decode(&key, &value)?)? else { continue };
        if catalog::vacuum::has_begun(writes.view(), table.id)? {
            continue;
        }
        if latest.as_ref().is_none_or(|(_, best)| table.dropped_on_ms > best.dropped_on_ms) {
            latest = Some((key.to_vec(), table));
        }
    }
    let Some((key, mut table)) = latest else {
        return refuse(Error::not_found(format!("no dropped table '{database}.{name}' is kept")));
    };
    writes.delete(key);
    table.dropped_on_ms = None;
    table.updated_on_ms = writes.now_ms;
    writes.put(keys::table_name(owner.id, name), &table.id)?;
    put(writes, &table)?;
    Ok(CommandResult::Table { table: table.id, created: true })
}

pub(crate) fn rename(
    writes: &mut WriteSet<'_>,
    database: &str,
    name: &str,
    new_database: &str,
    new_name: &str,
) -> Outcome<CommandResult> {
    check_name("table", new_name)?;
    let Some(mut table) = catalog::table(writes.view(), database, name)? else {
        return refuse(missing(database, name));
    };
    let target = require_database(writes, new_database)?;
    if catalog::table(writes.view(), new_database, new_name)?.is_some() {
        return refuse(
            Error::already_exists(format!("table '{new_database}.{new_name}' exists already"))
                .diagnosed(Code::EXISTING_TABLE),
        );
    }
    check_no_stream(writes, new_database, new_name)?;
    views::check_no_view(writes, new_database, new_name)?;
    crate::problems::before_rename(writes, &table)?;
    writes.delete(keys::table_name(table.database, &table.name));
    table.database = target.id;
    table.name = new_name.to_owned();
    table.updated_on_ms = writes.now_ms;
    writes.put(keys::table_name(target.id, new_name), &table.id)?;
    put(writes, &table)?;
    Ok(CommandResult::Table { table: table.id, created: true })
}

impl Table {
    pub(crate) fn set_contents(&mut self, contents: TableContents) {
        self.snapshot_id = contents.snapshot_id;
        self.num_rows = contents.num_rows;
        self.data_size = contents.data_size;
    }
}

/// Whether another commit, or a load's reservation of field ids, has come before a change.
pub(crate) fn is_stale(table: &Table, change: &TableChange) -> bool {
    table.metadata_location != change.expected_location
        || change.new_field_ids.is_some_and(|ids| table.last_field_id > ids.after)
}

pub(crate) fn commit(writes: &mut WriteSet<'_>, change: &TableChange) -> Outcome<CommandResult> {
    let table = catalog::table_by_id(writes.view(), change.table)?;
    let Some(mut table) = table.filter(|table| table.dropped_on_ms.is_none()) else {
        return refuse(
            Error::not_found(format!("table {} does not exist any more", change.table))
                .diagnosed(Code::MISSING_TABLE),
        );
    };
    if table.uuid != change.uuid {
        return refuse(Error::conflict(format!(
            "table '{}' is another one than the change was made for",
            table.name
        )));
    }
    // The new metadata location is unique, so if the table points to it, this change has already been applied.
    if table.metadata_location == change.new_location {
        return Ok(CommandResult::TableCommit(TableCommitOutcome::Committed { epoch: table.epoch }));
    }
    if table.metadata_location != change.expected_location {
        let current_location = table.metadata_location;
        return Ok(CommandResult::TableCommit(TableCommitOutcome::Moved { current_location }));
    }
    if table.epoch != change.epoch {
        return refuse(
            Error::conflict(format!("table '{}' was changed meanwhile", table.name)).retryable(true),
        );
    }
    if let Some(ids) = change.new_field_ids {
        // A load has reserved ids in the meantime and its data files may use them, so the change must pick new ones.
        if table.last_field_id > ids.after {
            let current_location = table.metadata_location;
            return Ok(CommandResult::TableCommit(TableCommitOutcome::Moved { current_location }));
        }
        table.last_field_id = ids.last;
    }
    match &change.kind {
        TableChangeKind::Alter { comment } => {
            if let Some(comment) = comment {
                table.comment.clone_from(comment);
            }
        }
        TableChangeKind::Options(options) => {
            table.options.extend(options.iter().map(|(k, v)| (k.clone(), v.clone())));
        }
        TableChangeKind::Truncate => {
            abort_loads(writes, &table, None, "was truncated")?;
            table.epoch += 1;
            table.ledger_generation += 1;
            writes.put(keys::sweepable_ledger(table.id), &())?;
        }
        // At level 0, maintenance commits and the conflicting transaction fails instead.
        TableChangeKind::Maintenance if writes.level()? == 0 => {}
        TableChangeKind::Maintenance => {
            if let Some(id) = transactions::open_rewrite(writes.view(), table.id)? {
                let error =
                    format!("transaction {id} has changed rows of table '{}' and is open", table.name);
                return refuse(Error::conflict(error).retryable(true));
            }
        }
    }
    table.metadata_location.clone_from(&change.new_location);
    table.schema_id = change.schema_id;
    table.spec_id = change.spec_id;
    table.set_contents(change.contents);
    table.updated_on_ms = writes.now_ms;
    put(writes, &table)?;
    Ok(CommandResult::TableCommit(TableCommitOutcome::Committed { epoch: table.epoch }))
}
