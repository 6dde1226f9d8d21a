//! Commits the columns of a change table to its keyed table, before the rows that need them.

use async_trait::async_trait;
use iceberg::spec::TableMetadata;
use stevedore_state::Command;
use stevedore_state::keyed::{self, KeyedCommand, KeyedTable};
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::{Committer, Following, PendingCommit, Retyping};
use stevedore_tables::context::Context;
use stevedore_tables::external::ExternalTable;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::conversion;
use super::field_ids::with_current_ids;

pub(super) struct FollowColumns<'a> {
    pub(super) context: &'a Context,
    pub(super) keyed: &'a KeyedTable,
    pub(super) changes: &'a TableMetadata,
}

impl FollowColumns<'_> {
    /// Returns the columns of an external table that must instead be committed together with its rebuilt rows.
    pub(super) async fn run(mut self, external: Option<&ExternalTable>) -> Result<Option<Following>> {
        let (context, table, schema_id) = (self.context, self.keyed.table, self.changes.current_schema_id());
        if let Some(external) = external {
            let retyping = Retyping::Rebuilt;
            let Some(following) = self.following(external.metadata(), retyping).await? else {
                return self.record(table, schema_id).await.map(|()| None);
            };
            let has_rows = external.metadata().current_snapshot().is_some();
            if following.has_lost_values && has_rows && retyping == Retyping::Rebuilt {
                return Ok(Some(following));
            }
            self.alter(external, following).await?;
        } else {
            conversion::follow(context, self.keyed, self.changes).await?;
            let record = keyed::record(&*context.replica.local(), table)?;
            let finished = CommitRunner::new(context, Locking::AfterConflict).run(&mut self).await?;
            finished.or_conflict(&record.name).map(drop)?;
        }
        self.record(table, schema_id).await.map(|()| None)
    }

    async fn record(&self, table: TableId, schema_id: i32) -> Result<()> {
        if self.keyed.followed_schema_id != schema_id {
            self.context.replica.propose(Command::Keyed(KeyedCommand::Followed { table, schema_id })).await?;
        }
        Ok(())
    }

    async fn alter(&self, table: &ExternalTable, following: Following) -> Result<()> {
        let committer = table.committer(&self.context.stores, &self.context.committer).await?;
        let pending = self.prepare(&committer, table.metadata(), following).await?;
        let lost_race =
            |_| Error::conflict(format!("table '{}' changes too often", table.name)).retryable(true);
        table.alter(pending).await?.map(drop).map_err(lost_race)
    }

    async fn following(&self, base: &TableMetadata, retyping: Retyping) -> Result<Option<Following>> {
        let definition = with_current_ids(&self.keyed.definition, self.changes);
        let Some(following) = Following::of(self.changes, base, &definition, retyping)? else {
            return Ok(None);
        };
        // A refresh that has lost its lock must not take back the columns of a later one.
        let current = keyed::record(&*self.context.replica.read().await?, definition.change_table)?;
        if current.schema_id != self.changes.current_schema_id() {
            return Err(Error::conflict("the columns of the change table have changed again").retryable(true));
        }
        Ok(Some(following))
    }

    /// A rebuild that the change needs is recorded first, so that no crash can skip it.
    async fn prepare(
        &self,
        committer: &Committer,
        base: &TableMetadata,
        following: Following,
    ) -> Result<PendingCommit> {
        if following.needs_rebuild {
            let reset = KeyedCommand::Reset { table: self.keyed.table };
            self.context.replica.propose(Command::Keyed(reset)).await?;
        }
        following.plan(committer, base).await
    }
}

#[async_trait]
impl Operation for FollowColumns<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = keyed::record(&*self.context.replica.read().await?, self.keyed.table)?;
        let base = attempt.catalog.load(&table).await?;
        let Some(following) = self.following(&base.metadata, Retyping::Converted).await? else {
            return Ok(None);
        };
        let pending = self.prepare(&self.context.committer, &base.metadata, following).await?;
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Maintenance { table }))
    }
}
