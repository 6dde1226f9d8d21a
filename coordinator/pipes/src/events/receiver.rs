//! Drains one queue in three concurrent steps: receive, deliver and delete.
//!
//! Bounded channels join the steps. Each takes all that is waiting, so batches grow with the load, and a slow step holds back
//! the earlier ones.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use stevedore_state::event_sources::MessageOutcome;
use stevedore_storage::queue::{Queue, Receipt};
use stevedore_types::backoff::Backoff;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::health::{Health, Step};
use super::inbox::{Inbox, count_messages};
use super::parse::{Parsed, parse};
use crate::labels;

/// The capacity of each channel, in messages.
const MAX_BATCH: usize = 1_000;
const MAX_CONCURRENT_POLLS: usize = 32;
/// A poll that returns this many messages suggests that more are waiting.
const BUSY_POLL_MESSAGES: usize = 3;
/// The least time between empty polls, for services that do not wait.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// A gauge expires unless it is set regularly.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(8);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(125), MAX_BACKOFF);

fn next_concurrency(current: usize, received: usize) -> usize {
    let next = match received {
        0 => current / 2,
        1..BUSY_POLL_MESSAGES => current - 1,
        _ => current + 1,
    };
    next.clamp(1, MAX_CONCURRENT_POLLS)
}

pub(super) struct Receiver {
    source: String,
    inbox: Inbox,
    health: Mutex<Health>,
}

impl Receiver {
    pub(super) fn new(source: String, inbox: Inbox) -> Self {
        Self { source, inbox, health: Mutex::default() }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self, open: impl Fn() -> Result<Queue>) {
        tokio::join!(self.export_metrics(), self.drain(open));
    }

    async fn export_metrics(&self) {
        MessageOutcome::ALL.into_iter().for_each(|outcome| count_messages(&self.source, outcome, 0));
        loop {
            if let Some(is_up) = self.health.lock().is_up() {
                metrics::gauge!("stevedore_event_source_up", "integration" => labels::of_name(&self.source))
                    .set(u8::from(is_up));
            }
            sleep(GAUGE_INTERVAL).await;
        }
    }

    async fn drain(&self, open: impl Fn() -> Result<Queue>) {
        let queue = loop {
            match open() {
                Ok(queue) => break queue,
                Err(error) => self.observe(Step::Receive, Some(&error)),
            }
            self.inbox.replica.timer().sleep(MAX_BACKOFF).await;
        };
        let (received, to_deliver) = mpsc::channel(MAX_BATCH);
        let (delivered, to_delete) = mpsc::channel(MAX_BATCH);
        tokio::join!(
            self.receive(&queue, received),
            self.deliver(to_deliver, delivered),
            self.delete(&queue, to_delete)
        );
    }

    async fn receive(&self, queue: &Queue, output: mpsc::Sender<(Parsed, Receipt)>) {
        let mut polls = FuturesUnordered::new();
        let (mut concurrency, mut failures) = (1, 0_u32);
        // The first poll and those after a failure are short, so that the status soon shows that the queue works.
        polls.push(self.poll(queue, &output, false));
        while let Some(result) = polls.next().await {
            if result.is_ok() {
                failures = 0;
            } else if polls.is_empty() {
                failures = failures.saturating_add(1);
                self.inbox.replica.timer().sleep(BACKOFF.exponential(failures)).await;
            }
            concurrency = result.map_or(1, |received| next_concurrency(concurrency, received));
            while polls.len() < concurrency {
                polls.push(self.poll(queue, &output, failures == 0));
            }
        }
    }

    /// Returns the number of messages.
    async fn poll(
        &self,
        queue: &Queue,
        output: &mpsc::Sender<(Parsed, Receipt)>,
        is_long: bool,
    ) -> Result<usize> {
        let started = Instant::now();
        let result = queue.receive(is_long).await;
        self.observe(Step::Receive, result.as_ref().err());
        let messages = result?;
        let count = messages.len();
        if count == 0 {
            sleep_until(started + IDLE_INTERVAL).await;
            return Ok(0);
        }
        let parsed = messages.into_iter().map(|message| (parse(message.body.as_bytes()), message.receipt));
        let parsed = spawn_blocking(|| parsed.collect::<Vec<_>>()).await;
        for message in parsed.map_err(|e| Error::internal(format!("parsing events failed: {e}")))? {
            // The steps end together, so the channels are never closed.
            let _ = output.send(message).await;
        }
        Ok(count)
    }

    /// A message that cannot be delivered stays in the queue, which offers it again after its visibility timeout.
    async fn deliver(&self, mut input: mpsc::Receiver<(Parsed, Receipt)>, output: mpsc::Sender<Receipt>) {
        let (mut batch, mut failures) = (Vec::new(), 0_u32);
        while input.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let (messages, receipts): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
            let results = self.inbox.accept(&self.source, &messages).await;
            // One failing pipe must not slow down the other pipes of the queue.
            if results.iter().all(Result::is_err) {
                // A full backlog is not a fault of the queue, and ends with the pipe's next batch.
                let error =
                    results[0].as_ref().err().filter(|error| error.kind() != ErrorKind::ResourceExhausted);
                self.observe(Step::Deliver, error);
                failures = failures.saturating_add(1);
                let pause = error.map_or(IDLE_INTERVAL, |_| BACKOFF.exponential(failures));
                self.inbox.replica.timer().sleep(pause).await;
                continue;
            }
            self.observe(Step::Deliver, None);
            failures = 0;
            for (receipt, result) in receipts.into_iter().zip(results) {
                if result.is_ok() {
                    let _ = output.send(receipt).await;
                }
            }
        }
    }

    async fn delete(&self, queue: &Queue, mut input: mpsc::Receiver<Receipt>) {
        let mut receipts = Vec::new();
        while input.recv_many(&mut receipts, MAX_BATCH).await > 0 {
            let error = queue.delete(&receipts).await.err().map(|error| error.context("deleting messages"));
            self.observe(Step::Delete, error.as_ref());
            receipts.clear();
        }
    }

    fn observe(&self, step: Step, error: Option<&Error>) {
        let Some(status) = self.health.lock().observe(self.inbox.replica.now_ms(), step, error) else {
            return;
        };
        if let Some(error) = &status.error {
            tracing::warn!(integration = self.source, error, "cannot receive events");
        }

        self.inbox.report(&self.source, status);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrency_follows_the_load() {
        let after = |start, received| std::iter::repeat_n(received, 40).fold(start, next_concurrency);
        assert_eq!([after(1, 10), after(32, 1), after(32, 0)], [MAX_CONCURRENT_POLLS, 1, 1]);
    }
}
