//! Commands that define keyed tables, and report the refreshes that commit no job.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{JobId, StreamId, TableId};
use stevedore_types::{Error, Result};

use super::base_folder::BaseFolder;
use super::build::{self, BUILD_LEVEL, KeyedBuild};
use super::guards::check_idle;
use super::status::{fail, mark_pending, succeed};
use super::{
    DeleteWhen, KeyedDefinition, KeyedOptions, KeyedTable, base_folder, full_name, keyed_table, keys, record,
    retention_conflict,
};
use crate::accounts::{self, Object};
use crate::alerts::{self, Sender};
use crate::catalog::objects::missing;
use crate::catalog::{self, tables};
use crate::changes::NewTable;
use crate::jobs::JobSpec;
use crate::level::feature_level;
use crate::result::CommandResult;
use crate::streams::{self, Stream};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{external_catalogs, jobs, problems, tasks, worker_groups};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyedCommand {
    /// `schema_id` is the change table's schema that the definition was checked against.
    Create {
        target: KeyedTarget,
        definition: Box<KeyedDefinition>,
        options: KeyedOptions,
        schema_id: i32,
    },
    /// Creates the job whose commit creates `table`. Feature level 4.
    Build {
        job: JobId,
        spec: Box<JobSpec>,
        table: Box<NewTable>,
        build: Box<KeyedBuild>,
    },
    /// For the table and the store of a load. Feature level 4.
    SetBaseFolder {
        job: JobId,
        base: Box<BaseFolder>,
    },
    /// Refused unless the table still has the options `from`.
    SetOptions {
        table: TableId,
        from: KeyedOptions,
        to: KeyedOptions,
    },
    /// Makes it an ordinary table.
    Detach {
        table: TableId,
    },
    /// Makes the next refresh a rebuild.
    Reset {
        table: TableId,
    },
    /// The table now has the columns of this schema of the change table.
    Followed {
        table: TableId,
        schema_id: i32,
    },
    /// A refresh found nothing to apply.
    Unchanged {
        table: TableId,
    },
    Failed {
        table: TableId,
        error: Error,
    },
    /// Refused if the table has a condition. The next refresh is a rebuild. Feature level 6.
    AddDeleteWhen {
        table: TableId,
        condition: DeleteWhen,
        /// That of the change table, against which the condition was checked.
        schema_id: i32,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyedTarget {
    New(Box<NewTable>),
    /// A table that the statement has created in an external catalog.
    Linked(TableId),
}

impl KeyedCommand {
    pub fn failed(table: TableId, error: &Error) -> Self {
        Self::Failed { table, error: jobs::end::clipped(error.clone()) }
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } | Self::Build { .. } => "create_keyed_table",
            Self::SetOptions { .. }
            | Self::SetBaseFolder { .. }
            | Self::Detach { .. }
            | Self::AddDeleteWhen { .. } => "alter_keyed_table",
            Self::Reset { .. } | Self::Followed { .. } | Self::Unchanged { .. } | Self::Failed { .. } => {
                "refresh_keyed_table"
            }
        }
    }
}

/// Records the fields of the change table that the table is partitioned or clustered by.
pub(crate) fn set_layout(writes: &mut WriteSet<'_>, table: TableId, fields: Vec<i32>) -> Outcome<()> {
    let mut keyed = require(writes, table)?;
    keyed.definition.partition = fields;
    put(writes, &keyed)
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &KeyedCommand) -> Outcome<CommandResult> {
    match command {
        KeyedCommand::Create { target, definition, options, schema_id } => {
            return create(writes, target, definition, options, *schema_id);
        }
        KeyedCommand::Build { job, spec, table, build } => {
            return build::start(writes, *job, spec, table, build);
        }
        KeyedCommand::SetBaseFolder { job, base } => base_folder::set(writes, *job, base)?,
        KeyedCommand::SetOptions { table, from, to } => {
            let keyed = require(writes, *table)?;
            if keyed.options != *from {
                return refuse(changed_concurrently(writes, *table)?);
            }
            check_options(writes, to)?;
            let change_table = keyed.definition.change_table;
            put(writes, &KeyedTable { options: to.clone(), ..keyed })?;
            retention_conflict(writes.view(), change_table)?
                .filter(|_| to.change_retention_ms.is_some())
                .map_or(Ok(()), refuse)?;
        }
        KeyedCommand::AddDeleteWhen { table, condition, schema_id } => {
            check_idle(writes, *table)?;
            let mut keyed = require(writes, *table)?;
            let change_table = keyed.definition.change_table;
            if keyed.definition.delete_when.is_some()
                || record(writes.view(), change_table)?.schema_id != *schema_id
            {
                return refuse(changed_concurrently(writes, *table)?);
            }
            keyed.definition.delete_when = Some(condition.clone());
            put(writes, &keyed)?;
            put_stream(writes, &keyed, None)?;
            retention_conflict(writes.view(), change_table)?.map_or(Ok(()), refuse)?;
        }
        KeyedCommand::Detach { table } => {
            check_idle(writes, *table)?;
            remove(writes, &require(writes, *table)?)?;
        }
        KeyedCommand::Reset { table } => {
            check_idle(writes, *table)?;
            put_stream(writes, &require(writes, *table)?, None)?;
        }
        KeyedCommand::Followed { table, schema_id } => {
            put(writes, &KeyedTable { followed_schema_id: *schema_id, ..require(writes, *table)? })?;
        }
        KeyedCommand::Unchanged { table } => succeed(writes, &require(writes, *table)?, writes.now_ms)?,
        KeyedCommand::Failed { table, error } => fail(writes, &require(writes, *table)?, error)?,
    }
    Ok(CommandResult::Done)
}

pub(super) fn require(writes: &WriteSet<'_>, table: TableId) -> Outcome<KeyedTable> {
    match keyed_table(writes.view(), table)? {
        Some(keyed) if record(writes.view(), table)?.dropped_on_ms.is_none() => Ok(keyed),
        _ => refuse(Error::not_found("the keyed table was dropped or detached")),
    }
}

pub(super) fn changed_concurrently(writes: &WriteSet<'_>, table: TableId) -> Outcome<Error> {
    let error =
        Error::conflict(format!("table '{}' has changed concurrently", full_name(writes.view(), table)?));
    Ok(error.hint("run the statement again").retryable(true))
}

/// Whether a keyed table of `change_table` gets the grants of the table that it replaces. They were given for the same data only
/// if that table followed the same change table, or the one whose name `change_table` has taken.
pub fn inherits_grants(view: &dyn ReadView, replaced: TableId, change_table: TableId) -> Result<bool> {
    if feature_level(view)? < BUILD_LEVEL {
        return Ok(false);
    }
    let Some(predecessor) = keyed_table(view, replaced)? else { return Ok(false) };
    let takeover = problems::change_table_takeover(view, &predecessor)?;
    Ok(predecessor.definition.change_table == change_table
        || takeover.is_some_and(|takeover| takeover.table == change_table))
}

fn create(
    writes: &mut WriteSet<'_>,
    target: &KeyedTarget,
    definition: &KeyedDefinition,
    options: &KeyedOptions,
    schema_id: i32,
) -> Outcome<CommandResult> {
    let replaced = match target {
        KeyedTarget::New(new) => catalog::table(writes.view(), &new.database, &new.name)?,
        KeyedTarget::Linked(_) => None,
    };
    let (table, created) = match target {
        KeyedTarget::New(new) => tables::create_table(writes, new)?,
        KeyedTarget::Linked(table) if external_catalogs::link(writes.view(), *table)?.is_some() => {
            (*table, true)
        }
        KeyedTarget::Linked(table) => return refuse(Error::invalid(format!("table {table} is not linked"))),
    };
    if !created || keyed_table(writes.view(), table)?.is_some() {
        return Ok(CommandResult::Table { table, created });
    }
    if !jobs::live_jobs_of_table(writes.view(), table)?.is_empty() {
        return refuse(changed_concurrently(writes, table)?);
    }
    let changes = catalog::table_by_id(writes.view(), definition.change_table)?;
    let Some(changes) = changes.filter(|changes| changes.dropped_on_ms.is_none()) else {
        return refuse(Error::invalid("the change table was dropped, or the keyed table would replace it"));
    };
    if changes.schema_id != schema_id {
        return refuse(changed_concurrently(writes, changes.id)?);
    }
    check_options(writes, options)?;
    let keyed = KeyedTable {
        table,
        stream: StreamId(writes.count(|counters| next(&mut counters.streams))?),
        definition: definition.clone(),
        options: options.clone(),
        followed_schema_id: schema_id,
    };
    put(writes, &keyed)?;
    retention_conflict(writes.view(), changes.id)?.map_or(Ok(()), refuse)?;
    put_stream(writes, &keyed, None)?;
    accounts::own(writes, Object::Table(table))?;
    if let Some(replaced) = replaced
        && inherits_grants(writes.view(), replaced.id, changes.id)?
    {
        accounts::copy_grants(writes, &Object::Table(replaced.id), &Object::Table(table))?;
    }
    Ok(CommandResult::Table { table, created })
}

pub(crate) fn restore(writes: &mut WriteSet<'_>, keyed: &KeyedTable, offset: Option<i64>) -> Outcome<()> {
    writes.count(|counters| counters.streams = counters.streams.max(keyed.stream.0))?;
    worker_groups::note(writes, &keyed.options.warehouse)?;
    put(writes, keyed)?;
    put_stream(writes, keyed, offset)
}

fn check_options(writes: &mut WriteSet<'_>, options: &KeyedOptions) -> Outcome<()> {
    if let Some(name) = &options.error_integration
        && tasks::integration(writes.view(), name)?.is_none()
    {
        return refuse(missing(tasks::integrations::KIND, name));
    }
    worker_groups::check(writes, &options.warehouse)
}

fn put(writes: &mut WriteSet<'_>, keyed: &KeyedTable) -> Outcome<()> {
    writes.put(keys::definition(keyed.table), keyed)?;
    writes.put(keys::dependents(keyed.definition.change_table).u64(keyed.table.0), &keyed.table)?;
    Ok(())
}

pub(super) fn put_stream(writes: &mut WriteSet<'_>, keyed: &KeyedTable, offset: Option<i64>) -> Outcome<()> {
    let table = record(writes.view(), keyed.table)?;
    let stream = Stream {
        id: keyed.stream,
        database: table.database,
        name: table.name,
        table: keyed.definition.change_table,
        append_only: false,
        offset,
        created_on_ms: table.created_on_ms,
        updated_on_ms: writes.now_ms,
        comment: String::new(),
        owner: String::new(),
    };
    streams::define::put(writes, &stream)?;
    Ok(mark_pending(writes, keyed.table)?)
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, keyed: &KeyedTable) -> Outcome<()> {
    writes.delete(keys::definition(keyed.table));
    writes.delete(keys::status(keyed.table));
    alerts::forget(writes, &Sender::KeyedTable(keyed.table))?;
    writes.delete(keys::dependents(keyed.definition.change_table).u64(keyed.table.0));
    writes.delete(crate::keys::stream(keyed.stream));
    Ok(())
}
