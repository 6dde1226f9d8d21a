//! DELETE, UPDATE, MERGE INTO and REPLACE INTO.
//!
//! Takes the parts of the statement's query, and creates a job whose query returns one row per change: the target row, the
//! action, and the replacement row. Workers run the query over their share of the target's files, and rewrite the files that
//! contain such rows without them.
//!
//! These statements take a per-table lock. If the commit still finds that one of the files was changed, by a transaction or by
//! a client of another coordinator, the job fails and the statement is rerun on the current rows.

mod changed_rows;
mod changes_sql;
mod replace;

use std::collections::BTreeMap;

use arrow::datatypes::DataType;
use futures::future::BoxFuture;
use iceberg::spec::TableMetadataRef;
use stevedore_bind::columns::statements::{mutation_actions, mutation_columns};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_table, qualified};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind};
use stevedore_jobs::planner::plan::{JobPlan, MutationPlan, QueryPlan, RelationPlan, RelationTarget};
use stevedore_jobs::planner::spec::number_target;
use stevedore_parser::ast::{Change, MergeAction, Mutation, ObjectRef};
use stevedore_proto::v1::QuerySpec;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, Job, JobKind, JobSpec};
use stevedore_state::streams;
use stevedore_tables::committer::check_rewritable;
use stevedore_tables::locks;
use stevedore_tables::locks::TableLock;
use stevedore_types::ids::JobId;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, ErrorKind, Result};

use self::changes_sql::{SourceRows, changes_sql};
use crate::core::Engine;
use crate::jobs::{MAX_RUNS, job_of_run, query_job};
use crate::query::empty_locations::RowChange;
use crate::query::relations::pins_of;
use crate::query::stage_checks::{Target, check_stage_reads};
use crate::query::streams::consumed;
use crate::query::{about_empty, check_parameters, query_plan};

fn kind_of(change: &Change) -> JobKind {
    match change {
        Change::Delete { .. } => JobKind::Delete,
        Change::Update { .. } => JobKind::Update,
        Change::Merge { .. } => JobKind::Merge,
    }
}

/// Improves the error for a column that a MERGE expects in its source and that only the target has.
fn not_in_source(error: Error, change: &Change, schema: &TableSchema) -> Error {
    let Change::Merge { clauses, .. } = change else { return error };
    let missing = match (error.kind(), error.subject()) {
        (ErrorKind::NotFound, Some(name)) => name.to_lowercase(),
        _ => return error,
    };
    // If the target has the column, the failed lookup must have been in the source.
    if !schema.columns.iter().any(|column| column.name.to_lowercase() == missing) {
        return error;
    }
    let has = |kind: fn(&MergeAction) -> bool| clauses.iter().any(|clause| kind(&clause.action));
    let hint = if has(|action| matches!(action, MergeAction::UpdateAll | MergeAction::InsertAll)) {
        "UPDATE * and INSERT * fill every target column from the source column of the same name; list the \
         columns that the source has: INSERT (a, b) VALUES (s.a, s.b)"
    } else if has(MergeAction::inserts) {
        "WHEN NOT MATCHED can refer only to the source, because there is no target row"
    } else {
        return error;
    };
    Error::new(ErrorKind::NotFound, format!("the source has no column '{missing}'"))
        .about(&missing)
        .hint(hint)
}

/// What a statement would change, bound to the objects that it names.
pub(super) struct Changes {
    table: Table,
    database: String,
    relations: Vec<RelationPlan>,
    metadata: TableMetadataRef,
    pub(super) schema: TableSchema,
    sql: String,
    pub(super) spec: QuerySpec,
}

impl Engine {
    /// Waits until no other statement is changing the table's rows, so that each sees the result of the previous one. The lock
    /// is held until the returned value is dropped. Statements in transactions need no lock, since they change their own
    /// versions.
    async fn lock_table(&self, handle: &StatementHandle, table: &ObjectRef) -> Result<Option<TableLock>> {
        if handle.transaction_id().is_some() {
            return Ok(None);
        }
        let table = existing_table(&*self.replica.read().await?, handle, table)?.id;
        locks::after_row_changes(&self.context(), table).await.map(Some)
    }

    pub(crate) async fn mutate(&self, handle: &StatementHandle, mutation: &Mutation) -> Result<Execution> {
        let job = self
            .change_rows(handle, &mutation.table, &|id| Box::pin(self.bind_mutation(handle, id, mutation)))
            .await?;
        let counts =
            [job.rows, job.rows_updated, job.rows_deleted].into_iter().zip(mutation_actions(mutation));
        let counts: Vec<Value> =
            counts.filter(|(_, is_returned)| *is_returned).map(|(count, _)| count.into()).collect();
        Ok(Execution::rows(mutation_columns(mutation), &[counts])?.with_affected(rows_changed(&job)))
    }

    /// Runs the job that `bind` specifies, again if it loses a race.
    async fn change_rows<'a>(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        bind: &(dyn Fn(JobId) -> BoxFuture<'a, Result<JobSpec>> + Sync),
    ) -> Result<Job> {
        // A retried statement finds its existing job.
        let _turn = match self.job_exists(handle).await? {
            true => None,
            false => self.lock_table(handle, table).await?,
        };
        let mut run = 0;
        loop {
            let id = job_of_run(handle.id, run);
            if jobs::job(&*self.replica.read().await?, id)?.is_none() {
                let spec = bind(id).await?;
                self.create_job(id, spec).await?;
            }
            match self.job_result(id).await {
                // If two statements consume the same stream, the loser gets an error and may try again.
                Err(error) if error.is_lost_race() && run + 1 < MAX_RUNS && !self.has_lost_stream(id)? => {
                    tracing::info!(job = %id, %error, "retrying the statement on the current rows");
                    run += 1;
                }
                job => return job,
            }
        }
    }

    /// Whether another statement consumed the changes that this run was to consume.
    fn has_lost_stream(&self, run: JobId) -> Result<bool> {
        let view = self.replica.local();
        let spec = jobs::job_spec(&*view, run)?;
        Ok(match spec {
            Some(spec) => streams::unmoved(&*view, &spec.consumes)?.is_err(),
            None => false,
        })
    }

    /// Builds the query that returns one row per change to the target's current rows.
    pub(super) async fn changes(&self, handle: &StatementHandle, mutation: &Mutation) -> Result<Changes> {
        let view = self.replica.read().await?;
        let (database, _) = qualified(handle, &mutation.table);
        let table = existing_table(&*view, handle, &mutation.table)?;
        let relations = self.plan_relations_of(handle, &mutation.relations).await?;
        // The rows, the columns and the snapshot all come from the same version of the table.
        let location = relations.iter().find_map(|relation| match relation {
            RelationPlan { name, target: RelationTarget::Table { metadata_location, .. } }
                if *name == mutation.target =>
            {
                Some(metadata_location)
            }
            _ => None,
        });
        let location = location.ok_or_else(|| Error::internal("the target of the statement is missing"))?;
        let metadata = self.committer.load(location).await?;
        check_rewritable(&metadata)?;
        let schema = TableSchema::from_metadata(&metadata)?;
        let sql = changes_sql(mutation, &schema, SourceRows::All)?;
        let mut spec = self.query_spec(handle, sql.clone(), &relations).await?;
        number_target(&mut spec, &mutation.target, None);
        Ok(Changes { table, database, relations, metadata, schema, sql, spec })
    }

    async fn explained_changes(
        &self,
        handle: &StatementHandle,
        mutation: &Mutation,
        verbose: bool,
    ) -> Result<(QuerySpec, BTreeMap<String, String>)> {
        let Changes { spec, relations, .. } = self.changes(handle, mutation).await?;
        let sql = format!("EXPLAIN {}{}", if verbose { "VERBOSE " } else { "" }, spec.sql);
        Ok((QuerySpec { sql, ..spec }, pins_of(&relations)))
    }

    /// The columns of EXPLAIN DELETE, UPDATE and MERGE INTO.
    pub(crate) async fn describe_changes(
        &self,
        handle: &StatementHandle,
        mutation: &Mutation,
        verbose: bool,
    ) -> Result<Description> {
        let (spec, pins) = self.explained_changes(handle, mutation, verbose).await?;
        let schema = self.workers.describe(&handle.group()?, &spec).await?;
        let parameters = vec![DataType::Utf8; mutation.parameters];
        let (kind, notes) = (StatementKind::Query, Vec::new());
        Ok(Description { kind, schema, parameters, pins, is_job: false, notes })
    }

    /// EXPLAIN DELETE, UPDATE and MERGE INTO: the plan of the query that finds the changes, as a worker would run it. Nothing
    /// is executed.
    pub(crate) async fn explain_changes(
        &self,
        handle: &StatementHandle,
        mutation: &Mutation,
        verbose: bool,
    ) -> Result<Execution> {
        check_parameters(handle, mutation.parameters)?;
        let (spec, _) = self.explained_changes(handle, mutation, verbose).await?;
        self.relay(handle, &spec).await
    }

    /// Builds the specification of the job for one run.
    pub(crate) async fn bind_mutation(
        &self,
        handle: &StatementHandle,
        job: JobId,
        mutation: &Mutation,
    ) -> Result<JobSpec> {
        check_parameters(handle, mutation.parameters)?;
        self.wait_for_column_rewrite(handle, &mutation.table).await?;
        let Changes { table, database, relations, metadata, schema, sql, spec } =
            self.changes(handle, mutation).await?;
        // Report errors in the statement before a job is created.
        let described = self.workers.describe(&handle.group()?, &spec).await;
        described.map_err(|error| {
            about_empty(not_in_source(error, &mutation.change, &schema), &spec, &relations)
        })?;
        let changed_rows = |empty: &[&str]| changed_rows::queries(mutation, &schema, empty);
        let target = Target { table: &table, change: RowChange::Mutation(&changed_rows) };
        check_stage_reads(self, handle, &spec, &relations, Some(target)).await?;
        // Each slice would list files again and get different random values, so such statements use a single slice.
        let listed = relations.iter().any(|relation| {
            matches!(relation.target, RelationTarget::Stage { .. } | RelationTarget::Schema { .. })
        });
        let parts = if listed || !mutation.repeatable { 1 } else { self.parts_of(&metadata, None) };
        // A slice with only a share of the target cannot tell which source rows match nothing, so a separate slice reads all of
        // it.
        let apart = parts > 1 && mutation.inserts();
        let rows = |rows: SourceRows| changes_sql(mutation, &schema, rows);
        let (sql, insertions) = match apart {
            true => (rows(SourceRows::Matched)?, Some(rows(SourceRows::Unmatched)?)),
            false => (sql, None),
        };
        let consumes = consumed(&relations);
        let plan = MutationPlan {
            parts,
            insertions,
            rewritten: Vec::new(),
            base_snapshot: metadata.current_snapshot_id(),
            target: mutation.target.clone(),
            query: QueryPlan {
                started_on_ms: self.replica.now_ms(),
                ..query_plan(handle, sql, relations, Vec::new(), None)
            },
        };
        let plan = self.store_plan(job, JobPlan::Mutation(Box::new(plan))).await?;
        Ok(JobSpec {
            table: Some(table.id),
            table_name: format!("{database}.{}", table.name),
            epoch: table.epoch,
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            consumes,
            ..query_job(kind_of(&mutation.change), handle, plan)?
        })
    }
}

/// Rows that a job inserted, updated and deleted.
fn rows_changed(job: &Job) -> i64 {
    let rows = job.rows.saturating_add(job.rows_updated).saturating_add(job.rows_deleted);
    i64::try_from(rows).unwrap_or(i64::MAX)
}
