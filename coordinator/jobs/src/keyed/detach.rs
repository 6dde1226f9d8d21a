//! Removes the identifier fields of a keyed table that becomes an ordinary one, since nothing keeps its keys unique any more.

use async_trait::async_trait;
use stevedore_state::keyed;
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::context::Context;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::external;

pub async fn drop_identifiers(context: &Context, table: TableId) -> Result<()> {
    let record = keyed::record(&*context.replica.local(), table)?;
    if !record.is_external() {
        let mut operation = DropIdentifiers { context, table };
        let finished = CommitRunner::new(context, Locking::Table(table)).run(&mut operation).await?;
        return finished.or_conflict(&record.name).map(drop);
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
