//! Prepares a keyed table to become an ordinary one.

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::context::Context;
use stevedore_tables::locks::{self, TableLock};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::external;
use super::refresher::refresh;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Leaves workers the time to reach a new leader.
const POLLS_WITHOUT_WORKERS: u32 = 20;

/// Applies the pending changes. Returns the lock that excludes further refreshes, and the error if the last one has failed:
/// detaching is also the way out for a table that cannot be refreshed.
pub async fn prepare_detach(context: &Context, keyed: &KeyedTable) -> Result<(TableLock, Option<Error>)> {
    let last_refresh = async {
        let failure = refresh(context, keyed.table, false).await.err();
        locks::after_row_changes(context, keyed.table).await.map(|lock| (lock, failure))
    };
    let prepared = tokio::select! {
        prepared = last_refresh => prepared?,
        Err(error) = abort_without_workers(context, keyed) => return Err(error),
    };
    drop_identifiers(context, keyed.table).await?;
    Ok(prepared)
}

/// Waits for the running refresh, and returns the lock that excludes further ones.
pub async fn stop_refreshes(context: &Context, keyed: &KeyedTable) -> Result<TableLock> {
    tokio::select! {
        lock = locks::after_row_changes(context, keyed.table) => lock,
        Err(error) = abort_without_workers(context, keyed) => Err(error),
    }
}

/// Refreshes would otherwise wait for a worker indefinitely.
async fn abort_without_workers(context: &Context, keyed: &KeyedTable) -> Result<Infallible> {
    let (group, mut polls) = (&keyed.options.warehouse, 0);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let has_none = context.directory.size(group).await.is_ok_and(|(workers, _)| workers == 0);
        polls = if has_none { polls + 1 } else { 0 };
        let running = keyed::status(&*context.replica.local(), keyed.table)?.running;
        if let Some(job) = running.filter(|_| polls >= POLLS_WITHOUT_WORKERS) {
            let end = JobEnding::Aborted(Error::cancelled(format!("warehouse '{group}' has no worker")));
            context.replica.propose(Command::EndJob { job, end }).await?;
        }
    }
}

/// Nothing keeps the keys unique any more.
async fn drop_identifiers(context: &Context, table: TableId) -> Result<()> {
    let record = keyed::record(&*context.replica.local(), table)?;
    if !record.is_external() {
        let mut operation = DropIdentifiers { context, table };
        let finished = CommitRunner::new(context, Locking::Table(table)).run(&mut operation).await?;
        return finished.or_conflict(&record.name).map(drop);
    }
    if external::refusal_in_copy(&*context.replica.local(), table)?.is_some() {
        return Ok(());
    }
    let in_catalog = async {
        let observed = external::observe(context, &record, &record.name).await?;
        let Some(pending) = observed.committer.plan_drop_identifiers(observed.table.metadata()).await? else {
            return Ok(());
        };
        observed.table.alter(pending).await?.map(drop).map_err(|_| Error::conflict("the table has changed"))
    };
    // Detaching is also the way out when the table or its catalog is gone.
    if let Err(error) = in_catalog.await {
        tracing::warn!(table = record.name, %error, "a detached table keeps its identifier fields");
    }
    Ok(())
}

struct DropIdentifiers<'a> {
    context: &'a Context,
    table: TableId,
}

#[async_trait]
impl Operation for DropIdentifiers<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = keyed::record(&*self.context.replica.read().await?, self.table)?;
        let base = attempt.catalog.load(&table).await?;
        let Some(pending) = self.context.committer.plan_drop_identifiers(&base.metadata).await? else {
            return Ok(None);
        };
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Maintenance { table }))
    }
}
