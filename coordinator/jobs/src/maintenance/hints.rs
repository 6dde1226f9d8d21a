//! Keeps the version hints of tables current.
//!
//! A hint also confirms a commit for a restore, so it is written at once and waits for no other maintenance.

use std::time::Duration;

use stevedore_cluster::background::{NEVER, Pacer};
use stevedore_state::catalog;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use tokio::sync::Semaphore;

use super::all_tables;

/// Some stores accept only one write per second to an object.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL_MS: i64 = 5_000;
/// Hints written concurrently.
pub(super) const CONCURRENCY: usize = 16;

/// Runs until it is dropped.
pub(super) async fn keep_current(context: &Context, writes: &Semaphore, table: TableId) {
    let mut hinted = None;
    let mut pacer = Pacer::new(&context.replica, format!("writing the version hint of table {table}"));
    loop {
        pacer.run(write_if_outdated(context, writes, table, &mut hinted)).await;
    }
}

/// `hinted` is the version that this leader has last written.
async fn write_if_outdated(
    context: &Context,
    writes: &Semaphore,
    table: TableId,
    hinted: &mut Option<String>,
) -> Result<UnixMillis> {
    let current = || -> Result<Option<String>> {
        let table = catalog::table_by_id(&*context.replica.local(), table)?;
        Ok(table.filter(|table| table.dropped_on_ms.is_none()).map(|table| table.metadata_location))
    };
    if current()? == *hinted {
        return Ok(NEVER);
    }
    let timer = context.replica.timer();
    if hinted.is_none() {
        // A new table is usually filled at once, and the previous leader may still be writing the hint of an old one.
        timer.sleep(MIN_INTERVAL).await;
    }
    let permit = writes.acquire().await;
    let pause = timer.sleep(MIN_INTERVAL);
    // A leader that was replaced without noticing must not write an old version.
    context.replica.read().await?;
    let location = current()?;
    if let Some(location) = &location
        && let Err(error) = context.committer.write_hint(location).await
    {
        tracing::debug!(%table, %error, "a version hint was not written yet");
        return Ok(context.replica.now_ms() + RETRY_INTERVAL_MS);
    }
    *hinted = location;
    drop(permit);
    pause.await;
    Ok(NEVER)
}

/// Writes the version hints that maintenance may not have reached. For a leader that stops without a successor, after its
/// maintenance has ended.
pub async fn write_last_hints(context: &Context) -> Result<()> {
    const RECENT_MS: i64 = 60_000;
    let since_ms = context.replica.now_ms() - RECENT_MS;
    for table in all_tables(context)?.iter().filter(|table| table.updated_on_ms >= since_ms) {
        context.committer.write_hint(&table.metadata_location).await?;
    }
    Ok(())
}
