//! The readers of a lane: loops on the holder that each take work from the queue and have one worker run it.
//!
//! Every worker gets several readers, so that it has work while a request or a response is in transit. A reader whose worker
//! failed, or was overtaken by another, pauses for a while.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use stevedore_proto::v1::{LaneTask, WorkerPeer};
use stevedore_status::error_info;
use stevedore_types::Result;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::holder::Lane;
use super::output::TaskOutput;
use super::queue::{HOLDER, Helping};

/// A reader that was overtaken pauses for this multiple of the time that it spent.
const PAUSE: u32 = 4;

/// Each task uses several threads, and has its own buffers.
pub(super) fn tasks_at_a_time(threads: usize) -> usize {
    threads.clamp(1, 8) + 1
}

impl Lane<'_> {
    /// Runs readers for the holder and the current helpers. The first poll starts those of the first helpers.
    pub(super) async fn run_readers(&self) -> Infallible {
        let mut readers: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        for _ in 0..tasks_at_a_time(self.runner.resources.cpu.threads()) {
            readers.push(self.read_here().boxed());
        }
        let mut updates = self.counters.lane.helpers.subscribe();
        let (mut current, mut number): (Vec<(WorkerPeer, DropGuard)>, _) = (Vec::new(), HOLDER);
        loop {
            let named =
                updates.borrow_and_update().as_ref().or(self.spec.lane.as_ref()).cloned().unwrap_or_default();
            current.retain(|(helper, _)| named.helpers.contains(helper));
            for helper in named.helpers {
                if current.iter().any(|(known, _)| *known == helper) {
                    continue;
                }
                let withdrawn = CancellationToken::new();
                number += 1;
                for _ in 0..tasks_at_a_time(helper.cores as usize) {
                    readers.push(
                        self.read_there(helper.clone(), number, withdrawn.clone(), self.queue.helping())
                            .boxed(),
                    );
                }
                current.push((helper, withdrawn.drop_guard()));
            }
            tokio::select! {
                // The sender lives as long as the counters.
                _ = updates.changed() => {}
                () = async { while readers.next().await.is_some() {} } => {}
            }
        }
    }

    async fn read_here(&self) {
        loop {
            let assignment = self.queue.take(HOLDER).await;
            let run = self.runner.run_here(self.task(&assignment.work));
            match assignment.is_settled.run_until_cancelled(run).await {
                Some(Ok(output)) => self.queue.finish(&assignment, output),
                // The holder will run it again and report the error.
                Some(Err(error)) => {
                    let mut failed = TaskOutput::default();
                    failed.end.error = Some(error_info(&error));
                    self.queue.finish(&assignment, failed);
                }
                None => {}
            }
        }
    }

    /// A helper that is withdrawn still finishes its task.
    async fn read_there<'a>(
        &'a self,
        helper: WorkerPeer,
        number: usize,
        withdrawn: CancellationToken,
        mut helping: Helping<'a>,
    ) {
        while let Some(assignment) = withdrawn.run_until_cancelled(self.queue.take(number)).await {
            let run = self.run_there(&helper, self.task(&assignment.work));
            let pause = match assignment.is_settled.run_until_cancelled(run).await {
                Some(Ok(output)) => {
                    self.queue.finish(&assignment, output);
                    continue;
                }
                None if assignment.is_repeat => continue,
                None => assignment.started.elapsed() * PAUSE,
                Some(Err(error)) => {
                    tracing::warn!(helper = helper.address, error = %error.for_log(), "a helper failed; its task will run again");
                    self.queue.give_back(&assignment);
                    Duration::from_millis(self.spec.lease_ms)
                }
            };
            drop((helping, assignment));
            withdrawn.run_until_cancelled(tokio::time::sleep(pause)).await;
            helping = self.queue.helping();
        }
    }

    async fn run_there(&self, helper: &WorkerPeer, task: LaneTask) -> Result<TaskOutput> {
        let peer = self.runner.lanes.peers.get(&self.runner.dialer, helper, self.spec.lease_ms)?;
        let mut messages = peer.run(task).await?;
        let output = TaskOutput::collect(&mut messages, self.runner.spool()).await?;
        let retention = output.end.retained.is_some().then(|| Box::new(messages) as _);
        Ok(TaskOutput { worker: Some(helper.clone()), retention, ..output })
    }
}
