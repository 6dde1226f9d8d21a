//! Keeps the version hints of tables current.
//!
//! A hint also confirms a commit for a restore, so it is written at once and waits for no other maintenance.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use stevedore_state::catalog;
use stevedore_state::event::Event;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::ids::TableId;
use tokio::sync::Semaphore;
use tokio::sync::broadcast::error::RecvError;

use super::all_tables;

/// Some stores accept only one write per second to an object.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Hints written concurrently.
const CONCURRENCY: usize = 16;

/// Runs until it is dropped.
pub(super) async fn keep_current(context: &Context) {
    // At level 0, a coordinator that writes no hints may still become leader.
    while context.replica.level().unwrap_or_default() == 0 {
        context.replica.timer().sleep(MIN_INTERVAL / 10).await;
    }
    let (mut events, writes) = (context.replica.events(), Semaphore::new(CONCURRENCY));
    let all = || Vec::from_iter(all_tables(context).unwrap_or_default().iter().map(|table| table.id));
    let (mut hinted, mut active, mut updates) = (HashMap::new(), HashSet::new(), FuturesUnordered::new());
    let mut changed = all();
    loop {
        for table in changed.drain(..).filter(|table| active.insert(*table)) {
            updates.push(catch_up(context, &writes, table, hinted.remove(&table)));
        }
        tokio::select! {
            event = events.recv() => match event {
                Ok(Event::TableChanged { table }) => changed.push(table),
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => changed = all(),
                Err(RecvError::Closed) => return,
            },
            Some((table, location)) = updates.next() => {
                active.remove(&table);
                hinted.extend(location.map(|location| (table, location)));
            }
        }
    }
}

/// Writes a table's hint until it is current. Returns the version that it names, or `None` if the table was dropped.
async fn catch_up(
    context: &Context,
    writes: &Semaphore,
    table: TableId,
    mut hinted: Option<String>,
) -> (TableId, Option<String>) {
    let timer = context.replica.timer();
    if hinted.is_none() {
        // A new table is usually filled at once, and the previous leader may still be writing the hint of an old one.
        timer.sleep(MIN_INTERVAL).await;
    }
    loop {
        let permit = writes.acquire().await;
        let started = timer.now();
        let pause = match write_if_outdated(context, table, &mut hinted).await {
            Ok(false) => return (table, hinted),
            Ok(true) => MIN_INTERVAL.saturating_sub(timer.elapsed(started)),
            Err(error) => {
                tracing::debug!(%table, %error, "a version hint was not written yet");
                RETRY_INTERVAL
            }
        };
        drop(permit);
        timer.sleep(pause).await;
    }
}

async fn write_if_outdated(context: &Context, table: TableId, hinted: &mut Option<String>) -> Result<bool> {
    let current = || -> Result<Option<String>> {
        let table = catalog::table_by_id(&*context.replica.local(), table)?;
        Ok(table
            .filter(|table| table.dropped_on_ms.is_none() && !table.is_external())
            .map(|table| table.metadata_location))
    };
    if current()? == *hinted {
        return Ok(false);
    }
    // A leader that was replaced without noticing must not write an old version.
    context.replica.read().await?;
    let location = current()?;
    if let Some(location) = &location {
        context.committer.write_hint(location).await?;
    }
    *hinted = location;
    Ok(true)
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
