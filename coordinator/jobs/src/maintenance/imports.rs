//! After an upgrade, records once which files each existing table has outside its directory.

use std::time::Duration;

use futures::{StreamExt, stream};
use stevedore_state::catalog::external::table_directory;
use stevedore_state::catalog::imports::{self, ImportCommand};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_tables::context::Context;
use stevedore_tables::scope;
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use super::CONCURRENCY;

const RETRY_EVERY: Duration = Duration::from_secs(60);

/// Returns when all tables are recorded.
pub(super) async fn record_all(context: Context) {
    let mut retries = context.replica.timer().interval(RETRY_EVERY);
    while let Err(error) = round(&context).await {
        tracing::warn!(%error, "the imported files of a table are not recorded yet");
        retries.tick().await;
    }
}

async fn round(context: &Context) -> Result<()> {
    let tables = imports::unrecorded(&*context.replica.read().await?)?;
    let results = stream::iter(tables).map(|table| record(context, table)).buffer_unordered(CONCURRENCY);
    results.collect::<Vec<_>>().await.into_iter().collect()
}

async fn record(context: &Context, id: TableId) -> Result<()> {
    let Some(table) = catalog::table_by_id(&*context.replica.local(), id)? else { return Ok(()) };
    let paths = find(context, &table).await.map_err(|e| e.context(format!("table '{}'", table.name)))?;
    if let Some(first) = paths.first() {
        tracing::warn!(table = table.name, first, "a table keeps access to files outside its directory");
        scope::save_imports(context.stores.warehouse().store(), table.uuid, &paths).await?;
    }
    context.replica.propose(Command::Imports(ImportCommand::Record { table: id, paths })).await.map(drop)
}

async fn find(context: &Context, table: &Table) -> Result<Vec<String>> {
    let (warehouse, directory) =
        (context.stores.warehouse().store(), table_directory(&table.metadata_location));
    // A coordinator that was started with the wrong warehouse must record nothing.
    warehouse.path_of_uri(directory)?;
    let metadata = match context.committer.load(&table.metadata_location).await {
        // Otherwise a writer could keep a table unconfined by damaging it.
        Err(error) if !error.is_retryable() => return Ok(Vec::new()),
        metadata => metadata?,
    };
    let mut files = context.committer.outside_files(warehouse, &metadata).await?;
    if !files.is_empty() && scope::is_generated(directory) {
        // No commit could add these.
        let others = scope::other_directories(&*context.replica.local(), warehouse, directory)?;
        let others: Vec<_> = others.iter().filter_map(|other| warehouse.path_of_uri(other).ok()).collect();
        files.retain(|file| !others.iter().any(|other| file.starts_with(other)));
    }
    Ok(scope::imports_of(&files))
}
