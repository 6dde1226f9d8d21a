//! Adds and drops CHECK constraints, and makes columns NOT NULL.
//!
//! A worker checks the existing rows while loads continue. The rows that arrive meanwhile are checked under the table's lock, and
//! the constraint is committed only on a version that was checked. So a failed or interrupted statement leaves nothing behind.

use std::collections::{BTreeMap, HashMap};

use async_trait::async_trait;
use iceberg::spec::{TableMetadata, TableMetadataRef};
use stevedore_iceberg::row_lineage::explained_ranges;
use stevedore_parser::ast::ConstraintChange;
use stevedore_proto::v1;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::TableChangeKind;
use stevedore_state::jobs::{self, JobKind};
use stevedore_state::redefine::TableAttributes;
use stevedore_state::statements::StatementKey;
use stevedore_tables::catalog::{Effects, TableChanges, TableVersion};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::new_defaults::check_no_rewrite;
use stevedore_tables::committer::{Committer, PendingCommit};
use stevedore_tables::context::Context;
use stevedore_tables::external::ExternalTable;
use stevedore_types::ids::StreamId;
use stevedore_types::schema::{CHANGE_COLUMNS, checks};
use stevedore_types::{Error, Result, quote};

use crate::planner::plan::{RelationPlan, RelationTarget};
use crate::planner::relations::relation;
use crate::planner::spec::table_target;

const RELATION: &str = "__rel_0";
/// Each attempt on an external table reads all its rows.
const MAX_EXTERNAL_ATTEMPTS: u32 = 5;

/// Sends a request to a worker, and waits for its end.
#[async_trait]
pub trait RunOnWorker: Sync {
    async fn run(&self, spec: v1::QuerySpec) -> Result<()>;
}

/// The request that compiles the constraints of a table.
pub fn compile_request(metadata: &TableMetadata, name: &str) -> Result<v1::QuerySpec> {
    Ok(request(table_target(metadata, metadata.current_schema(), &[], name, &[])?))
}

fn request(target: v1::TableTarget) -> v1::QuerySpec {
    let check = v1::CopyCheck { target: Some(target), ..Default::default() };
    v1::QuerySpec { check: Some(check), ..Default::default() }
}

/// A change of a table that may add constraints.
#[async_trait]
pub trait CheckedChange: Sync {
    /// Whether it adds CHECK constraints.
    fn adds_checks(&self) -> bool;

    /// `None` if there is nothing to change.
    async fn plan(
        &self,
        committer: &Committer,
        table: &Table,
        base: &TableMetadata,
    ) -> Result<Option<PendingCommit>>;

    fn attributes(&self, _table: &Table) -> Option<Box<TableAttributes>> {
        None
    }
}

#[async_trait]
impl CheckedChange for ConstraintChange {
    fn adds_checks(&self) -> bool {
        self.adds()
    }

    async fn plan(
        &self,
        committer: &Committer,
        table: &Table,
        base: &TableMetadata,
    ) -> Result<Option<PendingCommit>> {
        let pending = committer.plan_constraints(base, &table.name, self, table.last_field_id).await?;
        if let (Some(_), Self::AddColumn { column, .. }) = (&pending, self) {
            check_no_rewrite(base, std::slice::from_ref(column))?;
        }
        Ok(pending)
    }
}

pub struct AlterConstraints<'a> {
    pub context: &'a Context,
    pub statement: StatementKey,
    /// The table as the statement found it.
    pub table: &'a Table,
    pub change: &'a dyn CheckedChange,
    pub worker: &'a dyn RunOnWorker,
}

impl AlterConstraints<'_> {
    pub async fn run(&self, external: Option<&ExternalTable>) -> Result<()> {
        if let Some(table) = external {
            return self.run_external(table).await;
        }
        let mut commit = OwnCommit { alter: self, checked: None };
        commit.plan_current().await?;
        if commit.checked.is_some() {
            self.wait_for_writers().await?;
            commit.plan_current().await?;
        }
        let finished =
            CommitRunner::new(self.context, Locking::Table(self.table.id)).run(&mut commit).await?;
        finished.or_conflict(&self.table.name).map(drop)
    }

    /// Makes the checks of [`Self::run`], and commits nothing.
    pub async fn dry_run(&self, external: Option<&ExternalTable>) -> Result<()> {
        let Some(table) = external else {
            return OwnCommit { alter: self, checked: None }.plan_current().await.map(drop);
        };
        table.check_writable()?;
        let committer = table.committer(&self.context.stores, &self.context.committer).await?;
        self.plan_external(&committer, table).await.map(drop)
    }

    async fn run_external(&self, table: &ExternalTable) -> Result<()> {
        table.check_writable()?;
        if self.change.adds_checks() {
            self.wait_for_writers().await?;
        }
        let mut locks = CommitRunner::new(self.context, Locking::Table(self.table.id));
        for conflicts in 0..MAX_EXTERNAL_ATTEMPTS {
            if conflicts > 0 {
                locks.lock(conflicts).await;
            }
            if self.try_external(table.refreshed().await?).await? {
                return Ok(());
            }
        }
        Err(Error::conflict(format!("table '{}' changes faster than its rows can be checked", table.name))
            .hint("pause its writers, and run the statement again"))
    }

    /// Returns false if the table has changed since this version.
    async fn try_external(&self, table: ExternalTable) -> Result<bool> {
        let (context, base) = (self.context, table.metadata());
        let committer = table.committer(&context.stores, &context.committer).await?;
        let Some(mut pending) = self.plan_external(&committer, &table).await? else {
            return Ok(true);
        };
        if self.restricts_rows(base, &pending)? {
            pending = committer.with_fence(base, pending, context.replica.now_ms()).await?;
        }
        Ok(table.alter(pending).await?.is_ok())
    }

    /// Plans the change on this version, and checks its rows.
    async fn plan_external(
        &self,
        committer: &Committer,
        table: &ExternalTable,
    ) -> Result<Option<PendingCommit>> {
        // Loads reserve no field ids there.
        let (base, record) = (table.metadata(), Table { last_field_id: 0, ..self.table.clone() });
        let Some(pending) = self.change.plan(committer, &record, base).await? else { return Ok(None) };
        if self.restricts_rows(base, &pending)? {
            let (name, metadata) = (table.name.clone(), table.metadata_for_scan(None).await?);
            let rows = RelationTarget::ExternalTable { name, uuid: base.uuid(), metadata, snapshot_id: None };
            self.check_rows(base, &pending, rows).await?;
        }
        Ok(Some(pending))
    }

    /// Lets running statements finish, which a new constraint would fail. An open transaction could take arbitrarily long.
    async fn wait_for_writers(&self) -> Result<()> {
        let replica = &self.context.replica;
        let live = jobs::live_jobs_of_table(&*replica.local(), self.table.id)?;
        for id in live {
            let job = jobs::job(&*replica.local(), id)?;
            if job.is_some_and(|job| job.transaction.is_none() && job.kind != JobKind::Compact) {
                replica.wait_for_job(id).await?;
            }
        }
        Ok(())
    }

    /// Whether the table's rows must be checked.
    fn restricts_rows(&self, base: &TableMetadata, pending: &PendingCommit) -> Result<bool> {
        if self.change.adds_checks() {
            return Ok(true);
        }
        let new = pending.apply(base, None)?.metadata;
        Ok(!newly_required(base, &new).is_empty())
    }

    /// Fails if one of the `rows` violates a constraint or a NOT NULL that `pending` adds.
    async fn check_rows(
        &self,
        base: &TableMetadata,
        pending: &PendingCommit,
        rows: RelationTarget,
    ) -> Result<()> {
        let new = pending.apply(base, None)?.metadata;
        let mut target = table_target(&new, new.current_schema(), &[], &self.table.name, &[])?;
        target.properties.retain(|key, value| {
            !key.starts_with(checks::PREFIX) || base.properties().get(key) != Some(value)
        });
        let required = newly_required(base, &new);
        let names: Vec<String>;
        (target.field_ids, names) = columns_to_read(base, &target.properties, required)?.into_iter().unzip();
        let mut sql = format!("SELECT {} FROM \"{RELATION}\"", names.join(", "));
        if let RelationTarget::Stream { .. } = rows {
            sql += " WHERE \"change$action\" = 'INSERT'";
        }
        let rows = RelationPlan { name: RELATION.to_owned(), target: rows };
        let relations = vec![relation(&*self.context.replica.local(), &self.context.stores, &rows).await?];
        self.worker.run(v1::QuerySpec { sql, relations, ..request(target) }).await
    }
}

/// The ids of the columns that become NOT NULL, unless the table has never had rows.
fn newly_required(base: &TableMetadata, new: &TableMetadata) -> Vec<i32> {
    if base.current_snapshot().is_none() {
        return Vec::new();
    }
    let is_required = |id: &i32| new.current_schema().field_by_id(*id).is_some_and(|field| field.required);
    let optional = base.current_schema().as_struct().fields().iter().filter(|field| !field.required);
    optional.map(|field| field.id).filter(is_required).collect()
}

/// The ids and quoted names of the `required` columns, and of the existing ones that constraints use. If there are none, any
/// column gives the rows.
fn columns_to_read(
    base: &TableMetadata,
    properties: &HashMap<String, String>,
    required: Vec<i32>,
) -> Result<BTreeMap<i32, String>> {
    let existing = base.current_schema().as_struct();
    let used = checks::stored(properties)?.into_iter().flat_map(|check| check.columns);
    let ids = used.map(|column| column.id).chain(required);
    let mut fields: Vec<_> = ids.filter_map(|id| existing.field_by_id(id)).collect();
    if fields.is_empty() {
        fields.extend(existing.fields().first());
    }
    Ok(fields.iter().map(|field| (field.id, quote::worker_name(&field.name))).collect())
}

/// The change of a table in the cluster's own catalog.
struct OwnCommit<'a> {
    alter: &'a AlterConstraints<'a>,
    /// The latest version whose rows satisfy the new constraints.
    checked: Option<TableMetadataRef>,
}

impl OwnCommit<'_> {
    /// Plans the change on the current version, and checks its rows.
    async fn plan_current(&mut self) -> Result<Option<(Table, TableChanges)>> {
        let AlterConstraints { context, table, change, .. } = *self.alter;
        let current = catalog::table_by_id(&*context.replica.read().await?, table.id)?;
        let current = current.unwrap_or_else(|| table.clone());
        let location = current.metadata_location.clone();
        let base = TableVersion { metadata: context.committer.load(&location).await?, location };
        let planned = change.plan(&context.committer, &current, &base.metadata);
        let Some(pending) = planned.await? else { return Ok(None) };
        if self.alter.restricts_rows(&base.metadata, &pending)?
            && let Some(rows) = self.unchecked_rows(&base)
        {
            self.alter.check_rows(&base.metadata, &pending, rows).await?;
            self.checked = Some(base.metadata.clone());
        }
        Ok(Some((current, TableChanges::new(base, pending))))
    }

    fn unchecked_rows(&self, TableVersion { metadata, location }: &TableVersion) -> Option<RelationTarget> {
        let (table, metadata_location, to) =
            (self.alter.table.id, location.clone(), metadata.current_snapshot_id());
        let has_changes = |range| {
            let is_taken =
                |name: &&str| metadata.current_schema().field_by_name_case_insensitive(name).is_some();
            !CHANGE_COLUMNS.iter().any(is_taken) && explained_ranges(metadata, range, false).is_ok()
        };
        let checked =
            self.checked.as_ref().filter(|old| old.current_schema_id() == metadata.current_schema_id());
        match checked.map(|old| old.current_snapshot_id()) {
            Some(from) if from == to => None,
            Some(from) if from.zip(to).is_some_and(has_changes) => {
                let (stream, append_only, consume) = (StreamId(0), false, false);
                Some(RelationTarget::Stream {
                    stream,
                    table,
                    metadata_location,
                    from,
                    to,
                    append_only,
                    consume,
                })
            }
            _ => Some(RelationTarget::Table {
                table,
                metadata_location,
                empty: to.is_none(),
                snapshot_id: None,
            }),
        }
    }
}

#[async_trait]
impl Operation for OwnCommit<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let Some((current, changes)) = self.plan_current().await? else { return Ok(None) };
        let adds_columns = changes.pending.iter().any(|pending| pending.adds_fields(&changes.base.metadata));
        attempt.tables.push(changes);
        let AlterConstraints { statement, table, change, .. } = self.alter;
        Ok(Some(Effects::Statement {
            statement: statement.clone(),
            attributes: change.attributes(&current),
            table: Table { uuid: table.uuid, epoch: table.epoch, ..current },
            kind: TableChangeKind::Alter { comment: None },
            adds_columns,
        }))
    }
}
