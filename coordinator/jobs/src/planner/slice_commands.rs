//! Proposes slices to the state, in commands of bounded size.

use futures::stream::Stream;
use futures::{StreamExt, TryStreamExt};
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_state::command::{Command, NewSlice};
use stevedore_types::ids::{JobId, SliceIndex};
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use super::copy::PROPOSAL_CONCURRENCY;

/// The maximum number of file parts per command (each takes a few dozen bytes).
const PARTS_PER_COMMAND: usize = 500;

/// Plans slices in commands of bounded size.
pub(crate) async fn plan_slices(replica: &Replica, job: JobId, slices: Vec<NewSlice>) -> Result<u32> {
    let (sender, commands) = mpsc::channel(PROPOSAL_CONCURRENCY);
    let cutting = tokio::task::spawn_blocking(move || {
        let mut commands = SliceCommands::new(job, SliceIndex(0), sender);
        slices.into_iter().try_for_each(|slice| commands.add(slice))?;
        commands.finish()
    });
    propose_in_order(replica, job, ReceiverStream::new(commands)).await?;
    planned(cutting).await
}

/// Keeps several commands in flight. They are first polled, and therefore proposed, in order.
pub(super) async fn propose_in_order(
    replica: &Replica,
    job: JobId,
    commands: impl Stream<Item = Command>,
) -> Result<()> {
    commands
        .enumerate()
        .then(|(number, command)| async move {
            if number > 0 {
                pause_point("plan-more-slices").await;
            }
            command
        })
        .map(|command| replica.propose(command))
        .buffered(PROPOSAL_CONCURRENCY)
        .try_for_each(|answer| {
            tracing::debug!(%job, ?answer, "planned slices");
            std::future::ready(Ok(()))
        })
        .await
}

/// Waits for the result of a planning thread.
pub(super) async fn planned<T>(planning: JoinHandle<Result<T>>) -> Result<T> {
    planning.await.map_err(|error| Error::internal(format!("planning slices failed: {error}")))?
}

/// Batches slices into commands of bounded size. Blocks while the receiver's queue is full.
pub(super) struct SliceCommands {
    job: JobId,
    first: SliceIndex,
    slices: Vec<NewSlice>,
    parts: usize,
    sender: mpsc::Sender<Command>,
}

impl SliceCommands {
    pub(super) fn new(job: JobId, first: SliceIndex, sender: mpsc::Sender<Command>) -> Self {
        Self { job, first, slices: Vec::new(), parts: 0, sender }
    }

    pub(super) fn add(&mut self, slice: NewSlice) -> Result<()> {
        let parts = slice.files.len().max(1);
        if self.parts + parts > PARTS_PER_COMMAND {
            self.send()?;
        }
        self.parts += parts;
        self.slices.push(slice);
        Ok(())
    }

    fn send(&mut self) -> Result<()> {
        if self.slices.is_empty() {
            return Ok(());
        }
        let slices = std::mem::take(&mut self.slices);
        let first = self.first;
        self.first = SliceIndex(first.0 + slices.len() as u32);
        self.parts = 0;
        // The proposing task reports the actual reason for stopping.
        let gone = |_| Error::cancelled(format!("planning slices of job {} was stopped", self.job));
        self.sender.blocking_send(Command::PlanSlices { job: self.job, first, slices }).map_err(gone)
    }

    /// Sends the remaining slices. Returns the job's number of slices.
    pub(super) fn finish(mut self) -> Result<u32> {
        self.send()?;
        Ok(self.first.0)
    }
}
