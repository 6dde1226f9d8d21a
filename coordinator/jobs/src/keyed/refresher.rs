//! Runs one refresh of a keyed table, for a statement or for the leader, and records its outcome.

use futures::future::BoxFuture;
use iceberg::spec::TableMetadata;
use stevedore_cluster::supervisor::panic_as_error;
use stevedore_state::Command;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, Job, JobSpec};
use stevedore_state::keyed::{self, KeyedCommand, KeyedDefinition, KeyedTable, RowCounts};
use stevedore_state::streams::StreamMove;
use stevedore_state::view::ReadView;
use stevedore_tables::catalog::require_link;
use stevedore_tables::committer::constraints::effective_schema;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::context::Context;
use stevedore_tables::external::{ExternalTable, LastRefresh};
use stevedore_tables::locks;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

use super::columns::FollowColumns;
use super::condition::with_current_names;
use super::external;
use super::field_ids::with_current_ids;
use super::guards::{check_columns, check_owner};
use super::last_floor::LastFloor;
use super::resync::{FloorEffect, Resync};
use super::unloaded_files::{UnloadedFiles, is_postponed};
use crate::refresh::{self, Differences, KeyRules};

/// Of a refresh that loses races, to a compaction for example.
const MAX_RUNS: u32 = 5;

#[derive(Clone, Copy)]
struct Request<'a> {
    is_full: bool,
    is_automatic: bool,
    last_floor: Option<&'a LastFloor>,
}

/// Applies all changes that were committed before the call. `is_full` rebuilds the table.
pub fn refresh(context: &Context, table: TableId, is_full: bool) -> BoxFuture<'_, Result<RowCounts>> {
    run_with_retries(context, table, Request { is_full, is_automatic: false, last_floor: None })
}

/// Like [`refresh`], but can be [postponed](is_postponed).
pub(super) fn refresh_automatically<'a>(
    context: &'a Context,
    table: TableId,
    last_floor: &'a LastFloor,
) -> BoxFuture<'a, Result<RowCounts>> {
    run_with_retries(
        context,
        table,
        Request { is_full: false, is_automatic: true, last_floor: Some(last_floor) },
    )
}

fn run_with_retries<'a>(
    context: &'a Context,
    table: TableId,
    mut request: Request<'a>,
) -> BoxFuture<'a, Result<RowCounts>> {
    Box::pin(async move {
        // This is not recorded as a failure, because the problem of the copy has the remedy.
        if let Some(refusal) = external::refusal_in_copy(&*context.replica.local(), table)? {
            return Err(refusal);
        }
        let _lock = locks::to_change_rows(context, table).await;
        let is_own = !keyed::record(&*context.replica.local(), table)?.is_external();
        let mut runs = 1;
        let error = loop {
            match panic_as_error(run(context, table, request)).await {
                Ok(rows) => return Ok(rows),
                Err(error) if is_postponed(&error) => return Err(error),
                Err(error) if error.is_lost_race() && runs < MAX_RUNS => runs += 1,
                // A rebuild needs neither the table's files nor those that the change table has given up.
                Err(error) if error.kind() == ErrorKind::NotFound && is_own && !request.is_full => {
                    request.is_full = true
                }
                Err(error) => break error,
            }
        };
        if let Err(error) = context.replica.propose(Command::Keyed(KeyedCommand::failed(table, &error))).await
        {
            tracing::debug!(%table, %error, "the failure of a refresh was not recorded");
        }
        Err(error)
    })
}

/// Compares the table with the changes that it has applied.
pub fn verify(context: &Context, table: TableId, group: WorkerGroup) -> BoxFuture<'_, Result<Differences>> {
    Box::pin(async move {
        let tables = Tables::load(context, table).await?;
        let changes = context.committer.load(&tables.changes.metadata_location).await?;
        let has_offset = match tables.offset {
            Some(offset) => changes.snapshot_by_id(offset).is_some(),
            None => tables.target.num_rows == 0,
        };
        let is_at_offset = |table: &ExternalTable| LastRefresh::of(table.metadata()).offset == tables.offset;
        let has_offset = has_offset && tables.external.as_ref().is_none_or(is_at_offset);
        if !has_offset || tables.keyed.followed_schema_id != tables.changes.schema_id {
            return Err(Error::conflict(format!(
                "table '{}' cannot be verified before its next refresh",
                tables.name
            ))
            .hint(format!("ALTER TABLE {} REFRESH", tables.sql_name)));
        }
        let rules =
            rules_at(context, &tables.keyed.definition, &tables.changes, tables.offset, &group).await?;
        tables.for_planning(rules, group).verify(context, tables.offset).await
    })
}

async fn run(context: &Context, table: TableId, request: Request<'_>) -> Result<RowCounts> {
    let (rows, has_new_columns) = run_job(context, table, request).await?;
    if has_new_columns {
        // Records that the table has them, or rebuilds it if its catalog has given them other ids.
        run_job(context, table, Request { is_full: false, ..request }).await?;
    }
    Ok(rows)
}

/// Also returns whether the job has committed columns.
async fn run_job(context: &Context, table: TableId, request: Request<'_>) -> Result<(RowCounts, bool)> {
    let replica = &context.replica;
    // Its caller may be gone, and it may lack the latest changes.
    let running = keyed::status(&*replica.read().await?, table)?.running;
    if let Some(job) = running {
        wait(context, job).await?;
    }
    let job = JobId::generate();
    let Some(Planned { spec, notes, has_new_columns }) = plan(context, table, job, request).await? else {
        let status = keyed::status(&*replica.local(), table)?;
        if status.pending_since_ms.is_some() || status.failure.is_some() {
            replica.propose(Command::Keyed(KeyedCommand::Unchanged { table })).await?;
        }
        return Ok((RowCounts::default(), false));
    };
    replica.propose(Command::CreateJob { job, spec }).await?;
    if !notes.is_empty() {
        replica.propose(Command::add_notes(job, notes)).await?;
    }
    let job = wait(context, job).await?;
    if job.phase.is_committed() {
        return Ok((RowCounts::of(&job), has_new_columns));
    }
    Err(jobs::job_error(&job).unwrap_or_else(|| Error::cancelled(format!("job {} was cancelled", job.id))))
}

async fn wait(context: &Context, job: JobId) -> Result<Job> {
    let job = context.replica.wait_for_job(job).await?;
    job.doubt().cloned().map_or(Ok(job), Err)
}

struct Planned {
    spec: JobSpec,
    notes: Vec<Note>,
    has_new_columns: bool,
}

/// Returns `None` if there are no rows to apply.
async fn plan(
    context: &Context,
    table: TableId,
    job: JobId,
    request: Request<'_>,
) -> Result<Option<Planned>> {
    let replica = &context.replica;
    let before = Tables::load(context, table).await?;
    // Fails before any column is changed.
    before.needs_rebuild(request.is_full)?;
    let keyed = &before.keyed;
    let asked_by =
        check_owner(replica.local(), keyed.owner(&*replica.local())?, before.changes.id, &keyed.options)?;
    let changes = context.committer.load(&before.changes.metadata_location).await?;
    check_columns(&with_current_ids(&keyed.definition, &changes), &effective_schema(&changes)?)?;
    Seals::of(&changes)?.check_definition(&keyed.definition)?;
    let new_columns =
        FollowColumns { context, keyed, changes: &changes }.run(before.external.as_ref()).await?;
    let has_new_columns = new_columns.is_some();

    let tables = Tables { changes: before.changes, ..Tables::load(context, table).await? };
    let is_full = tables.needs_rebuild(request.is_full || has_new_columns)?;
    let (stream, from, to) = (keyed.stream, tables.offset, tables.changes.snapshot_id);
    if from.is_some() && from != before.offset {
        return Err(Error::conflict("another refresh has committed").retryable(true));
    }
    let is_current = if to.is_some() { !is_full } else { tables.target.snapshot_id.is_none() };
    if from == to && is_current {
        return Ok(None);
    }
    let mut since = from.filter(|_| !is_full).map(|from| (stream, from));
    let group = &keyed.options.warehouse;
    let mut rules = rules_of(&keyed.definition, &changes);
    let mut notes = Vec::new();
    let resync = Resync::open(context, &keyed.definition, &tables.changes, group).await?;
    if let (Some(resync), Some(last)) = (&resync, request.last_floor)
        && let Some(is_void) = last
            .if_unchanged(&context.committer, &changes, resync.columns(), since.map(|(_, applied)| applied))
            .await
    {
        rules.delete_also_when(&is_void);
    } else if let Some(resync) = &resync {
        let is_void = resync.void_condition(to).await?;
        rules.delete_also_when(&is_void);
        if let Some((_, applied)) = since.filter(|(_, applied)| changes.snapshot_by_id(*applied).is_some()) {
            let effect = resync.effect_on(applied, &is_void).await?;
            if effect == FloorEffect::Voids {
                before.unloaded_files.check(request.is_automatic, &tables.sql_name)?;
                let delete_when = rules_of(&keyed.definition, &changes).delete_when;
                notes.extend(resync.removed_keys_note(applied, &is_void, delete_when.as_deref()).await?);
            }
            if effect != FloorEffect::Nothing {
                since = None;
            }
        } else {
            since = None;
        }
        notes.extend(resync.late_change_note(&is_void, since.map(|(_, applied)| applied)).await?);
        if let Some(last) = request.last_floor {
            last.remember(&context.committer, &changes, resync.columns(), is_void).await;
        }
    }
    let spec =
        tables.for_planning(rules, group.clone()).refresh_job(context, job, since, new_columns).await?;
    let statement = format!("ALTER TABLE {} REFRESH{}", tables.sql_name, if is_full { " FULL" } else { "" });
    let spec = JobSpec { statement, consumes: vec![StreamMove { stream, from, to }], asked_by, ..spec };
    Ok(Some(Planned { spec, notes, has_new_columns }))
}

/// The rules for one snapshot of the change table.
async fn rules_at(
    context: &Context,
    definition: &KeyedDefinition,
    changes: &Table,
    snapshot: Option<i64>,
    group: &WorkerGroup,
) -> Result<KeyRules> {
    let mut rules = rules_of(definition, &*context.committer.head(&changes.metadata_location).await?);
    if let Some(resync) = Resync::open(context, definition, changes, group).await? {
        rules.delete_also_when(&resync.void_condition(snapshot).await?);
    }
    Ok(rules)
}

/// Without RESYNC BY.
pub(super) fn rules_of(definition: &KeyedDefinition, changes: &TableMetadata) -> KeyRules {
    let KeyedDefinition { key, sequence, delete_when, with_ties, unchanged_value, settings, .. } =
        definition.clone();
    KeyRules {
        keys: key,
        sequence,
        delete_when: delete_when.map(|when| with_current_names(&when, changes).sql),
        with_ties,
        unchanged_value,
        settings,
    }
}

/// A keyed table and its change table at one moment.
struct Tables {
    keyed: KeyedTable,
    target: Table,
    external: Option<ExternalTable>,
    changes: Table,
    offset: Option<i64>,
    unloaded_files: UnloadedFiles,
    name: String,
    sql_name: String,
}

impl Tables {
    async fn load(context: &Context, table: TableId) -> Result<Self> {
        let known = Self::read(&*context.replica.read().await?, table)?;
        if !known.target.is_external() {
            return Ok(known);
        }
        for _ in 0..MAX_RUNS {
            let observed = external::observe(context, &known.target, &known.sql_name).await?;
            let view = context.replica.local();
            // Otherwise the offset is that of a later version.
            if require_link(&*view, table)?.0.number == observed.link.number {
                let mut tables = Self::read(&*view, table)?;
                tables.target.snapshot_id = observed.table.metadata().current_snapshot_id();
                return Ok(Self { external: Some(observed.table), ..tables });
            }
        }
        Err(Error::conflict(format!("table '{}' changes too often", known.name)).retryable(true))
    }

    fn needs_rebuild(&self, is_full: bool) -> Result<bool> {
        let Some(table) = &self.external else { return Ok(is_full) };
        external::check_writable(table)?;
        Ok(is_full || external::needs_rebuild(table, self.offset, &self.sql_name)?)
    }

    fn read(view: &dyn ReadView, table: TableId) -> Result<Self> {
        let (target, name) = (keyed::record(view, table)?, keyed::full_name(view, table)?);
        let Some(keyed) = keyed::keyed_table(view, table)?.filter(|_| target.dropped_on_ms.is_none()) else {
            return Err(Error::conflict(format!("table '{name}' was dropped or detached")));
        };
        let changes = keyed::record(view, keyed.definition.change_table)?;
        let sql_name = keyed::sql_name(view, table)?;
        if changes.dropped_on_ms.is_some() {
            let hint = format!(
                "UNDROP TABLE {}, or ALTER TABLE {sql_name} DETACH CHANGES",
                keyed::sql_name(view, changes.id)?
            );
            return Err(Error::conflict(format!("the change table of '{name}' was dropped")).hint(hint));
        }
        let unloaded_files = UnloadedFiles::find(view, &keyed, &changes)?;
        Ok(Self {
            offset: keyed.offset(view)?,
            unloaded_files,
            keyed,
            target,
            external: None,
            changes,
            name,
            sql_name,
        })
    }

    fn for_planning(&self, rules: KeyRules, group: WorkerGroup) -> refresh::KeyedTable<'_> {
        refresh::KeyedTable {
            rules,
            changes: &self.changes,
            target: &self.target,
            external: self.external.as_ref(),
            name: &self.name,
            group,
        }
    }
}
