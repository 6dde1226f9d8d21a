//! Starts refreshes on the leader. The state says when each is due, so a new leader continues where the last one stopped, and
//! current tables cost nothing.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::future::BoxFuture;
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_state::Event;
use stevedore_state::keyed::{self, KeyedOptions, KeyedStatus};
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::refresher::refresh_automatically;
use super::resync::is_postponed;

const POSTPONEMENT: Duration = Duration::from_secs(3);
const MIN_RETRY: Duration = Duration::from_secs(1);
const RETRIES: Backoff = Backoff::new(MIN_RETRY, Duration::from_secs(300));

/// Runs until shutdown.
pub fn run(context: Context, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(while_leading(context.replica.status(), shutdown, move |term| {
        let context = context.clone();
        async move {
            let _retention = AbortOnDropHandle::new(tokio::spawn(super::retention::run(context.clone())));
            while let Some(Err(error)) = term.run_until_cancelled(Driver::default().lead(&context)).await {
                tracing::error!(%error, "could not read the keyed tables");
                tokio::time::sleep(MIN_RETRY).await;
            }
        }
    }))
}

/// When the next refresh starts. `None` if the table is current.
fn due_ms(options: &KeyedOptions, status: &KeyedStatus) -> Option<UnixMillis> {
    let batch = status.pending_since_ms.map(|since| since.saturating_add_unsigned(options.max_delay_ms()));
    let delay_ms = |failures: u32| RETRIES.exponential(failures.saturating_sub(1)).as_millis() as i64;
    batch.max(status.failure.as_ref().map(|failure| failure.last_ms + delay_ms(failure.count)))
}

#[derive(Default)]
struct Driver {
    waiting: HashMap<TableId, UnixMillis>,
    running: HashSet<TableId>,
    tasks: JoinSet<TableId>,
}

impl Driver {
    async fn lead(mut self, context: &Context) -> Result<()> {
        let mut events = context.replica.events();
        self.schedule_all(context)?;
        loop {
            let next_ms = self.waiting.values().min().copied();
            tokio::select! {
                () = context.replica.timer().sleep_until_ms(next_ms.unwrap_or(0)), if next_ms.is_some() => {
                    self.start_due(context);
                }
                Some(ended) = self.tasks.join_next() => if let Some(table) = propagate_panic(ended) {
                    self.running.remove(&table);
                    self.schedule(context, table)?;
                },
                event = events.recv() => match event {
                    Ok(Event::TableChanged { table }) => self.schedule(context, table)?,
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => self.schedule_all(context)?,
                    Err(RecvError::Closed) => return Ok(()),
                },
            }
        }
    }

    fn schedule_all(&mut self, context: &Context) -> Result<()> {
        self.waiting.clear();
        keyed::keyed_tables(&*context.replica.local())?
            .iter()
            .try_for_each(|keyed| self.schedule(context, keyed.table))
    }

    fn schedule(&mut self, context: &Context, table: TableId) -> Result<()> {
        let view = context.replica.local();
        self.waiting.remove(&table);
        if !self.running.contains(&table)
            && let Some(keyed) = keyed::keyed_table(&*view, table)?
            && keyed::record(&*view, table)?.dropped_on_ms.is_none()
            && let Some(due_ms) = due_ms(&keyed.options, &keyed::status(&*view, table)?)
        {
            self.waiting.insert(table, due_ms);
        }
        Ok(())
    }

    fn start_due(&mut self, context: &Context) {
        let now_ms = context.replica.now_ms();
        for (table, _) in self.waiting.extract_if(|_, due_ms| *due_ms <= now_ms) {
            let context = context.clone();
            self.running.insert(table);
            self.tasks.spawn(async move {
                if let Err(error) = refresh_automatically(&context, table).await {
                    if is_postponed(&error) {
                        context.replica.timer().sleep(POSTPONEMENT).await;
                        return table;
                    }
                    let name = keyed::full_name(&*context.replica.local(), table).unwrap_or_default();
                    tracing::warn!(table = name, %error, "a keyed table was not refreshed");
                    // The failure may not have been recorded.
                    context.replica.timer().sleep(MIN_RETRY).await;
                }
                table
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::keyed::Failure;
    use stevedore_types::Error;

    use super::*;

    #[test]
    fn a_refresh_waits_for_max_delay_and_backs_off_after_failures() {
        let due = |pending_since_ms, count| {
            let failure = Failure { error: Error::invalid(""), since_ms: 0, last_ms: 10_000, count };
            let failure = (count > 0).then_some(failure);
            due_ms(&KeyedOptions::default(), &KeyedStatus { pending_since_ms, failure, ..Default::default() })
        };
        assert_eq!(due(None, 0), None);
        assert_eq!(due(None, 1), Some(11_000));
        assert_eq!(
            [0, 1, 3, u32::MAX].map(|count| due(Some(7), count)),
            [5_007, 11_000, 14_000, 310_000].map(Some)
        );
    }
}
