//! Lets background work sleep until it is due, or until a record that it has read changes.
//!
//! [`for_each`] keeps a task for each object, and in it a [`Pacer`] runs one step after another. A step states only when it is
//! next due, because the replica records what it reads. Nothing is stored: a new leader runs every step once.

mod objects;
#[cfg(test)]
mod tests;
mod turns;

use std::time::Duration;

use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;

pub use self::objects::{EndedJobs, for_each};
pub use self::turns::{Turn, Turns};
pub use crate::read_set::{ReadSet, untracked};
use crate::replica::Replica;

/// The due time of a step that only waits for changes.
pub const NEVER: UnixMillis = UnixMillis::MAX;
/// Bounds the delay that a missed change or a step of the wall clock causes. A step with nothing to do must therefore be cheap.
const MAX_SLEEP_MS: i64 = 60_000;
const MIN_RETRY: Duration = Duration::from_secs(1);
const RETRIES: Backoff = Backoff::new(MIN_RETRY, Duration::from_secs(10));

/// Waits until `due_ms` or a change to `reads`, but at most a minute.
pub async fn sleep_until_due(replica: &Replica, reads: &ReadSet, due_ms: UnixMillis) {
    let wake_ms = due_ms.min(replica.now_ms() + MAX_SLEEP_MS);
    tokio::select! {
        // Steps that keep changing what they read must not monopolize the thread.
        () = reads.changed() => tokio::task::yield_now().await,
        () = replica.timer().sleep_until_ms(wake_ms) => {}
    }
}

pub struct Pacer {
    replica: Replica,
    /// Describes the work in the log.
    work: String,
    failures: u32,
}

impl Pacer {
    pub fn new(replica: &Replica, work: impl Into<String>) -> Self {
        Self { replica: replica.clone(), work: work.into(), failures: 0 }
    }

    /// Runs a step, then waits until the time that it returns or until something that it has read changes.
    pub fn run(&mut self, step: impl Future<Output = Result<UnixMillis>>) -> impl Future<Output = ()> {
        // Boxed outside the future, so that thousands of sleeping tasks do not keep the memory of their steps.
        let step = Box::pin(step);
        async move {
            let (result, reads) = self.replica.track(step).await;
            let due_ms = match result {
                Ok(due_ms) => {
                    self.failures = 0;
                    due_ms
                }
                Err(error) => {
                    tracing::info!(work = self.work, %error, "background work will be retried");
                    let due_ms =
                        self.replica.now_ms() + RETRIES.exponential(self.failures).as_millis() as i64;
                    self.failures = self.failures.saturating_add(1);
                    self.replica.timer().sleep(MIN_RETRY).await;
                    due_ms
                }
            };
            sleep_until_due(&self.replica, &reads, due_ms).await;
        }
    }
}
