//! Commits the columns of a change table to its keyed table, before the rows that need them.

use async_trait::async_trait;
use iceberg::spec::TableMetadata;
use stevedore_state::Command;
use stevedore_state::keyed::{self, KeyedCommand, KeyedTable};
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::{Committer, Following, PendingCommit};
use stevedore_tables::context::Context;
use stevedore_tables::external::ExternalTable;
use stevedore_types::{Error, Result};

use super::conversion;
use super::field_ids::with_current_ids;

pub(super) struct FollowColumns<'a> {
    pub(super) context: &'a Context,
    pub(super) keyed: &'a KeyedTable,
    pub(super) changes: &'a TableMetadata,
}

impl FollowColumns<'_> {
    pub(super) async fn run(mut self, external: Option<&ExternalTable>) -> Result<()> {
        let (context, table, schema_id) = (self.context, self.keyed.table, self.changes.current_schema_id());
        if let Some(external) = external {
            self.alter(external).await?;
        } else {
            conversion::follow(context, self.keyed, self.changes).await?;
            let record = keyed::record(&*context.replica.local(), table)?;
            let finished = CommitRunner::new(context, Locking::AfterConflict).run(&mut self).await?;
            finished.or_conflict(&record.name).map(drop)?;
        }
        if self.keyed.followed_schema_id != schema_id {
            context.replica.propose(Command::Keyed(KeyedCommand::Followed { table, schema_id })).await?;
        }
        Ok(())
    }

    async fn alter(&self, table: &ExternalTable) -> Result<()> {
        let committer = table.committer(&self.context.stores, &self.context.committer).await?;
        let Some(pending) = self.prepare(&committer, table.metadata()).await? else { return Ok(()) };
        let lost_race =
            |_| Error::conflict(format!("table '{}' changes too often", table.name)).retryable(true);
        table.alter(pending).await?.map(drop).map_err(lost_race)
    }

    /// A rebuild that the change needs is recorded first, so that no crash can skip it.
    async fn prepare(&self, committer: &Committer, base: &TableMetadata) -> Result<Option<PendingCommit>> {
        let (KeyedTable { table, definition, .. }, replica) = (self.keyed, &self.context.replica);
        let definition = with_current_ids(definition, self.changes);
        let Some(following) = Following::of(self.changes, base, &definition)? else { return Ok(None) };
        // A refresh that has lost its lock must not take back the columns of a later one.
        let current = keyed::record(&*replica.read().await?, definition.change_table)?;
        if current.schema_id != self.changes.current_schema_id() {
            return Err(Error::conflict("the columns of the change table have changed again").retryable(true));
        }
        if following.needs_rebuild {
            replica.propose(Command::Keyed(KeyedCommand::Reset { table: *table })).await?;
        }
        following.plan(committer, base).await.map(Some)
    }
}

#[async_trait]
impl Operation for FollowColumns<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = keyed::record(&*self.context.replica.read().await?, self.keyed.table)?;
        let base = attempt.catalog.load(&table).await?;
        let Some(pending) = self.prepare(&self.context.committer, &base.metadata).await? else {
            return Ok(None);
        };
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Maintenance { table }))
    }
}
