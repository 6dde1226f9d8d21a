//! Prepares the jobs of transactions, and commits transactions.
//!
//! A job of a transaction is *prepared*: its rows go into a table version that only the transaction sees. COMMIT makes
//! these versions current. If others have committed since, appended rows are added again to the newer version. Changed
//! rows are not: the transaction is rolled back.

use async_trait::async_trait;
use iceberg::spec::TableMetadata;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::TableCommit;
use stevedore_state::jobs::{self, Job};
use stevedore_state::transactions::{
    self, TableChangeShape, TransactionCommand, TransactionPhase, TransactionTable,
};
use stevedore_state::view::ReadView;
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Finished, Locking, Operation};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId, TransactionId};
use stevedore_types::{Error, ErrorKind, Result};

use super::job_change::{JobChange, WriteMode};
use super::replaced_rows::PAUSE_HINT;
use super::transactions::propose;

/// Adds the rows of a job to its transaction's version of the table.
///
/// # Errors
/// Storage; rejected commands.
pub(super) async fn prepare(
    context: &Context,
    job: JobId,
    transaction: TransactionId,
    table: TableId,
    change: &JobChange,
) -> Result<()> {
    let mut prepare = PrepareJob { context, job, transaction, table, change };
    let finished = CommitRunner::new(context, Locking::None).run(&mut prepare).await?;
    finished.or_conflict(&context.spec(job)?.table_name).map(drop)
}

struct PrepareJob<'a> {
    context: &'a Context,
    job: JobId,
    transaction: TransactionId,
    table: TableId,
    change: &'a JobChange,
}

#[async_trait]
impl Operation for PrepareJob<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let view = self.context.replica.read().await?;
        let record = transactions::transaction(&*view, self.transaction)?.ok_or_else(|| {
            Error::not_found(format!("transaction {} no longer exists", self.transaction))
                .diagnosed(Code::MISSING_TRANSACTION)
        })?;
        let current = catalog::table_by_id(&*view, self.table)?
            .ok_or_else(|| Error::not_found("the table of a statement no longer exists"))?;
        let own = transactions::version_in(&*view, &record, current)?;
        drop(view);
        let base = attempt.catalog.load(&own).await?;
        let Some(pending) = self.change.plan_or_withdraw(self.context, self.job, &base.metadata).await?
        else {
            return Ok(None);
        };
        attempt.tables.push(TableChanges::new(base, pending));
        let shape = match self.change.mode {
            WriteMode::Append => TableChangeShape::Appended,
            WriteMode::Rewrite(..) | WriteMode::Convert(..) => TableChangeShape::Rewritten,
            WriteMode::Overwrite(_) => TableChangeShape::Overwritten,
        };
        Ok(Some(Effects::Prepare { job: self.job, table: self.table, shape }))
    }
}

/// COMMIT. A transaction that cannot commit is rolled back.
///
/// # Errors
/// Conflict if others changed the same tables; the reason of an earlier rollback; storage; outcome unknown.
pub async fn commit(context: &Context, id: TransactionId) -> Result<()> {
    let finished = CommitRunner::new(context, Locking::AfterConflict)
        .run(&mut CommitTransaction { context, id })
        .await?;
    match finished {
        Finished::Committed(_) => tracing::info!(transaction = %id, "committed"),
        Finished::NothingToCommit => {}
        Finished::Ended(reason) => return Err(rolled_back(reason)),
        Finished::TooManyConflicts => {
            let error = Error::conflict("the tables of the transaction change too often")
                .hint("nothing was changed; run the transaction again")
                .retryable(true);
            fail(context, id, error.clone()).await?;
            return Err(rolled_back(error));
        }
    }
    Ok(())
}

struct CommitTransaction<'a> {
    context: &'a Context,
    id: TransactionId,
}

#[async_trait]
impl Operation for CommitTransaction<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let Self { context, id } = *self;
        let view = context.replica.read().await?;
        let record = transactions::transaction(&*view, id)?.ok_or_else(|| {
            Error::not_found(format!("transaction {id} is not known")).diagnosed(Code::MISSING_TRANSACTION)
        })?;
        match record.phase {
            TransactionPhase::Open => {}
            TransactionPhase::Committed => return Ok(None),
            TransactionPhase::Failed | TransactionPhase::RolledBack => {
                return Err(rolled_back(record.reason()));
            }
        }
        match self.plan_tables(&*view, attempt).await {
            Err(error) if error.kind() == ErrorKind::Conflict => {
                fail(context, id, error.clone()).await?;
                Err(rolled_back(error))
            }
            tables => Ok(Some(Effects::Transaction { id, tables: tables? })),
        }
    }
}

impl CommitTransaction<'_> {
    /// Returns the transaction's own versions, and rebases those whose table has changed since.
    async fn plan_tables(&self, view: &dyn ReadView, attempt: &mut Attempt<'_>) -> Result<Vec<TableCommit>> {
        let mut commits = Vec::new();
        for own in transactions::transaction_tables(view, self.id)? {
            let table = catalog::table_by_id(view, own.table)?;
            let Some(table) = table.filter(|table| table.dropped_on_ms.is_none()) else {
                return Err(conflict(&own));
            };
            if table.metadata_location != own.base_location {
                self.rebase(view, &own, &table, attempt).await?;
            }
            commits.push(TableCommit {
                table: own.table,
                uuid: own.uuid,
                epoch: own.version.epoch,
                expected_location: own.base_location,
                new_location: own.version.location,
                schema_id: own.evolved_from.unwrap_or(own.version.schema_id),
                spec_id: own.version.spec_id,
                new_schema_id: own.evolved_from.map(|_| own.version.schema_id),
                overwrite: own.overwritten,
                contents: own.version.contents,
            });
        }
        Ok(commits)
    }

    /// Appends the rows of the transaction's jobs to the current version of `table`.
    async fn rebase(
        &self,
        view: &dyn ReadView,
        own: &TransactionTable,
        table: &Table,
        attempt: &mut Attempt<'_>,
    ) -> Result<()> {
        if own.rewritten || own.overwritten {
            return Err(
                conflict(own).hint(format!("nothing was changed; run the transaction again; {PAUSE_HINT}"))
            );
        }
        let base = attempt.catalog.load(table).await?;
        if own.evolved_from.is_some() {
            check_same_columns(self.context, own, &base.metadata).await?;
        }
        let appends = appends_to(view, self.id, own.table)?;
        if appends.is_empty() {
            return Err(Error::internal(format!("nothing was added to table '{}'", own.name)));
        }
        let mut metadata = base.metadata.clone();
        let changes =
            attempt.tables.push_mut(TableChanges { base, pending: Vec::new(), metadata_files: Vec::new() });
        for (job, spec) in appends {
            let change = JobChange::of(self.context, &job, &spec, jobs::job_columns(view, job.id)?).await?;
            let pending = change.plan(&self.context.committer, &metadata).await.map_err(|error| {
                // Rows that no longer fit will never fit, but running the whole transaction again can succeed.
                let retryable = error.kind() == ErrorKind::Conflict || error.is_retryable();
                error.context(format!("table '{}'", own.name)).retryable(retryable)
            })?;
            metadata = changes.pending.push_mut(pending).apply(&metadata, None)?.metadata.into();
        }
        Ok(())
    }
}

/// The error for a transaction that was rolled back for `reason`.
pub fn rolled_back(reason: Error) -> Error {
    let retryable = reason.is_retryable();
    reason.context("the transaction was rolled back").retryable(retryable)
}

fn conflict(own: &TransactionTable) -> Error {
    Error::conflict(format!(
        "table '{}' was changed by another commit while the transaction was open",
        own.name
    ))
    .hint("nothing was changed; run the transaction again")
    .retryable(true)
}

/// Rolls a transaction back because of an error that its client receives now, and detaches it from its session.
async fn fail(context: &Context, id: TransactionId, error: Error) -> Result<()> {
    propose(&context.replica, TransactionCommand::Fail { id, error, told: false, idle_since_ms: None })
        .await?;
    propose(&context.replica, TransactionCommand::RollBack { id }).await.map(|_| ())
}

/// A transaction that has added columns to a table is not rebased onto a version with different columns. Its statements
/// would have seen other columns there, and its schema ids and field ids may mean something else.
async fn check_same_columns(
    context: &Context,
    own: &TransactionTable,
    current: &TableMetadata,
) -> Result<()> {
    let base = context.committer.load(&own.base_location).await?;
    let ids = |metadata: &TableMetadata| {
        let mut ids: Vec<i32> = metadata.schemas_iter().map(|schema| schema.schema_id()).collect();
        ids.sort_unstable();
        (ids, metadata.current_schema_id(), metadata.last_column_id(), metadata.default_partition_spec_id())
    };
    if ids(&base) == ids(current) {
        return Ok(());
    }
    Err(Error::conflict(format!(
        "the transaction added columns to table '{}', whose columns were changed by another commit while it was open",
        own.name
    ))
    .hint("nothing was changed; run the transaction again")
    .retryable(true))
}

/// The prepared jobs of a transaction that append rows to a table, in the order in which they were prepared.
fn appends_to(
    view: &dyn ReadView,
    id: TransactionId,
    table: TableId,
) -> Result<Vec<(Job, stevedore_state::jobs::JobSpec)>> {
    let mut prepared: Vec<_> = transactions::transaction_jobs(view, id)?
        .into_iter()
        .filter_map(|entry| {
            Some((entry.prepared.filter(|prepared| prepared.table == table)?.order, entry.job))
        })
        .collect();
    prepared.sort_unstable();
    prepared
        .into_iter()
        .map(|(_, job)| match (jobs::job(view, job)?, jobs::job_spec(view, job)?) {
            (Some(job), Some(spec)) => Ok((job, spec)),
            _ => Err(Error::internal(format!("job {job} of a transaction is missing"))),
        })
        .collect()
}
