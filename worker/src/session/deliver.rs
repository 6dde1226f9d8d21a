//! Handles one slice, from its assignment until the coordinator has acknowledged the last chunk of its report.

use std::sync::Arc;
use std::time::Duration;

use stevedore_proto::v1::worker_message::Message as ToCoordinator;
use stevedore_proto::v1::{QueryNotes, ReportChunk, SliceFailed, SliceRef, SliceSpec, WorkerMessage};
use stevedore_status::{error_diagnostic, error_info};
use stevedore_types::Error;
use stevedore_types::feature_level::{RELEASED_LEVEL, first_version};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::running::{Running, SliceTask};
use super::{message_of, shutting_down};
use crate::slice::{SliceExecutor, SliceFailure};

/// A chunk is resent on the same connection after this long without a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

type Outgoing = mpsc::Sender<WorkerMessage>;

/// The current connection, if any, with a generation number that increases with each connection.
#[derive(Clone)]
pub(super) struct Link(Arc<watch::Sender<(u64, Option<Outgoing>)>>);

impl Default for Link {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new((0, None))))
    }
}

impl Link {
    pub(super) fn up(&self, outgoing: Outgoing) {
        self.0.send_modify(|(number, current)| {
            *number += 1;
            *current = Some(outgoing);
        });
    }

    pub(super) fn down(&self) {
        self.0.send_modify(|(_, current)| *current = None);
    }

    /// Waits until there is a connection.
    async fn connected(&self) -> (u64, Outgoing) {
        let mut changes = self.0.subscribe();
        loop {
            if let (number, Some(outgoing)) = &*changes.borrow_and_update() {
                return (*number, outgoing.clone());
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Waits until connection `number` is no longer the current one.
    async fn lost(&self, number: u64) {
        let mut changes = self.0.subscribe();
        loop {
            if !matches!(&*changes.borrow_and_update(), (current, Some(_)) if *current == number) {
                return;
            }
            let _ = changes.changed().await;
        }
    }
}

/// The notes get a chunk of their own, because the last one may be full.
fn with_notes(mut chunks: Vec<ReportChunk>, query_notes: Option<QueryNotes>) -> Vec<ReportChunk> {
    if let Some(last) = chunks.last_mut().filter(|_| query_notes.is_some()) {
        last.last = false;
        let (slice, sequence, totals) = (last.slice.clone(), last.sequence + 1, last.totals.take());
        chunks.push(ReportChunk {
            slice,
            sequence,
            last: true,
            totals,
            query_notes,
            ..ReportChunk::default()
        });
    }
    chunks
}

/// Runs a slice and delivers its report or failure to the coordinator.
pub(super) async fn deliver(
    spec: SliceSpec,
    slice: SliceRef,
    task: SliceTask,
    executor: Arc<dyn SliceExecutor>,
    link: &Link,
    running: &Running,
    shutdown: &CancellationToken,
) {
    let SliceTask { cancel, counters, mut answers } = task;
    let scanned = Arc::clone(&counters.scanned);
    let outcome = async {
        if spec.feature_level < RELEASED_LEVEL {
            let error = Error::not_supported(format!(
                "this worker needs coordinators of {} or newer",
                first_version(RELEASED_LEVEL)
            ));
            return Err(error
                .hint("stop all processes, and start them with the version of the worker")
                .into());
        }
        // The semaphore is never closed.
        let _slot = tokio::select! {
            biased;
            () = cancel.cancelled() => return Err(shutting_down().into()),
            slot = running.slots.acquire() => slot,
        };
        // Spawn a separate task, so that a panic fails this slice instead of leaving it held forever.
        let cancel = cancel.clone();
        let run = tokio::spawn(async move { executor.run(spec, counters, cancel).await });
        match AbortOnDropHandle::new(run).await {
            Ok(outcome) => outcome,
            Err(e) => Err(Error::internal(format!("the task of a slice failed: {e}")).into()),
        }
    };
    let outcome = outcome.await;
    if cancel.is_cancelled() {
        // If the coordinator cancelled the slice or its lease expired, discard the result. On shutdown, give the slice back so
        // that it can start elsewhere immediately.
        if shutdown.is_cancelled() {
            let given_back = SliceFailed { given_back: true, ..failed(&slice, shutting_down().into()) };
            send_failure(given_back, link, &CancellationToken::new()).await;
        }
        return;
    }
    match outcome {
        Ok(report) => {
            for chunk in with_notes(report.chunks(&slice), scanned.notes()) {
                if !send_chunk(chunk, link, &mut answers, &cancel).await {
                    return;
                }
            }
        }
        Err(failure) => send_failure(failed(&slice, failure), link, &cancel).await,
    }
}

/// Resends a chunk until it gets a response. Returns `false` if the remaining chunks should not be sent.
async fn send_chunk(
    chunk: ReportChunk,
    link: &Link,
    answers: &mut mpsc::Receiver<stevedore_proto::v1::ReportAnswer>,
    cancel: &CancellationToken,
) -> bool {
    let attempt = async {
        loop {
            let (number, outgoing) = link.connected().await;
            if outgoing.send(message_of(ToCoordinator::Report(chunk.clone()))).await.is_err() {
                link.lost(number).await;
                continue;
            }
            let answered = async {
                loop {
                    match answers.recv().await {
                        // Ignore responses to earlier chunks that were sent twice.
                        Some(answer) if answer.sequence != chunk.sequence => {}
                        answer => return answer,
                    }
                }
            };
            tokio::select! {
                answer = answered => return answer,
                () = link.lost(number) => {}
                () = tokio::time::sleep(RESPONSE_TIMEOUT) => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = cancel.cancelled() => false,
        answer = attempt => match answer {
            Some(answer) if answer.accepted => true,
            Some(answer) => {
                let why = answer.refused.map(|error| error.message).unwrap_or_default();
                tracing::info!(slice = ?answer.slice, why, "a slice report was rejected");
                false
            }
            None => false,
        },
    }
}

fn failed(slice: &SliceRef, failure: SliceFailure) -> SliceFailed {
    tracing::info!(?slice, error = %failure.error.for_log(), permanent = failure.permanent, "a slice failed");
    SliceFailed {
        slice: Some(slice.clone()),
        error: Some(error_info(&failure.error)),
        permanent: failure.permanent,
        file: failure.file,
        given_back: false,
        diagnostic: Some(error_diagnostic(&failure.error)),
        remedies: failure.error.remedies().encode(),
    }
}

/// Sends a failure once there is a connection. If the message is lost, the slice's lease expires, because heartbeats no longer
/// list it.
async fn send_failure(failed: SliceFailed, link: &Link, cancel: &CancellationToken) {
    let send = async {
        loop {
            let (number, outgoing) = link.connected().await;
            if outgoing.send(message_of(ToCoordinator::Failed(failed.clone()))).await.is_ok() {
                return;
            }
            link.lost(number).await;
        }
    };
    tokio::select! {
        biased;
        () = cancel.cancelled() => {}
        () = send => {}
    }
}
