//! Starts refreshes on the leader. The state says when each is due, so a new leader continues where the last one stopped, and
//! current tables cost nothing.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_cluster::background::{self, NEVER, Pacer, Turns, untracked};
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::watched;
use stevedore_state::keyed::{self, KeyedOptions, KeyedStatus};
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use tokio_util::sync::CancellationToken;

use super::external::refusal_in_copy;
use super::last_floor::LastFloor;
use super::refresher::refresh_automatically;
use super::unloaded_files::{Backlog, Hold, is_postponed};

const POSTPONEMENT: Duration = Duration::from_secs(3);
const MIN_RETRY: Duration = Duration::from_secs(1);
const RETRIES: Backoff = Backoff::new(MIN_RETRY, Duration::from_secs(300));

/// Runs until shutdown.
pub fn run(context: Context, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(while_leading(context.replica.clone(), shutdown, move |term| {
        term.run_until_cancelled_owned(lead(context.clone())).map(drop)
    }))
}

async fn lead(context: Context) {
    // After an outage, all tables are due at once.
    let turns = Turns::for_statements();
    let refresh = |table: TableId| keep_refreshed(context.clone(), table, turns.clone());
    tokio::join!(
        background::for_each(&context.replica, watched::keyed_tables(), |keyed| Some(keyed.table), refresh),
        super::retention::run(&context),
    );
}

/// When the next refresh starts. `None` if the table is current. `retry_ms` takes the place of the backoff.
fn due_ms(options: &KeyedOptions, status: &KeyedStatus, retry_ms: Option<UnixMillis>) -> Option<UnixMillis> {
    let batch = status.pending_since_ms.map(|since| since.saturating_add_unsigned(options.max_delay_ms()));
    let delay_ms = |failures: u32| RETRIES.exponential(failures.saturating_sub(1)).as_millis() as i64;
    let backoff = status.failure.as_ref().map(|failure| failure.last_ms + delay_ms(failure.count));
    batch.max(retry_ms.or(backoff))
}

async fn keep_refreshed(context: Context, table: TableId, turns: Turns) {
    let mut pacer = Pacer::new(&context.replica, format!("refreshing keyed table {table}"));
    let last_floor = LastFloor::default();
    let mut hold = Hold::default();
    loop {
        pacer.run(refresh_if_due(&context, table, &turns, &last_floor, &mut hold)).await;
    }
}

async fn refresh_if_due(
    context: &Context,
    table: TableId,
    turns: &Turns,
    last_floor: &LastFloor,
    hold: &mut Hold,
) -> Result<UnixMillis> {
    let replica = &context.replica;
    let view = replica.local();
    let Some(keyed) = keyed::keyed_table(&*view, table)? else { return Ok(NEVER) };
    if keyed::record(&*view, table)?.dropped_on_ms.is_some() || refusal_in_copy(&*view, table)?.is_some() {
        return Ok(NEVER);
    }
    let status = keyed::status(&*view, table)?;
    let mut retry_ms = None;
    if let Some(failure) = &status.failure {
        let backlog = Backlog::read(&*view, &keyed)?;
        hold.observe(backlog, replica.now_ms());
        retry_ms = hold.retry_ms(backlog, failure.last_ms);
    } else {
        *hold = Hold::None;
    }
    let due_ms = due_ms(&keyed.options, &status, retry_ms).unwrap_or(NEVER);
    drop(view);
    if due_ms > replica.now_ms() {
        return Ok(due_ms);
    }
    let turn = turns.take().await;
    let result = untracked(refresh_automatically(context, table, last_floor)).await;
    drop(turn);
    match result {
        Ok(_) => {}
        Err(error) if is_postponed(&error) => replica.timer().sleep(POSTPONEMENT).await,
        Err(error) => {
            let name = keyed::full_name(&*replica.local(), table).unwrap_or_default();
            tracing::warn!(table = name, error = %error.for_log(), "a keyed table was not refreshed");
            hold.observe(Backlog::read(&*replica.local(), &keyed)?, replica.now_ms());
            // The failure may not have been recorded.
            replica.timer().sleep(MIN_RETRY).await;
        }
    }
    Ok(0)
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
            let status = KeyedStatus { pending_since_ms, failure, ..Default::default() };
            due_ms(&KeyedOptions::default(), &status, None)
        };
        assert_eq!(due(None, 0), None);
        assert_eq!(due(None, 1), Some(11_000));
        assert_eq!(
            [0, 1, 3, u32::MAX].map(|count| due(Some(7), count)),
            [5_007, 11_000, 14_000, 310_000].map(Some)
        );
    }
}
