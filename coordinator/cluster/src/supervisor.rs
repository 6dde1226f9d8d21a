//! Propagates the panics of background tasks to the task that owns them, and from there to `Coordinator::wait`, which ends
//! the process. A leader that has lost a background task would otherwise look healthy and do nothing.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;

/// The output of a task that has ended, or `None` if it was aborted. Its panic continues in the caller.
pub fn propagate_panic<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined.map_err(JoinError::try_into_panic) {
        Ok(output) => Some(output),
        Err(Ok(panic)) => resume_unwind(panic),
        Err(Err(_aborted)) => None,
    }
}

/// Runs work that may take milliseconds or more off the async threads.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> stevedore_types::Result<T> {
    propagate_panic(tokio::task::spawn_blocking(work).await)
        .ok_or_else(|| stevedore_types::Error::unavailable("the coordinator is shutting down"))
}

/// A panic in a statement fails only that statement, as it does for a client. Otherwise a task or pipe would crash
/// every leader.
pub async fn panic_as_error<T>(
    statement: impl Future<Output = stevedore_types::Result<T>>,
) -> stevedore_types::Result<T> {
    let ended = AssertUnwindSafe(statement).catch_unwind().await;
    ended.unwrap_or_else(|_| {
        Err(stevedore_types::Error::internal("the statement panicked; the leader's log has the details"))
    })
}

/// Watches tasks that nothing joins.
#[derive(Default)]
pub struct Supervisor {
    panicked: CancellationToken,
}

impl Supervisor {
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let panicked = self.panicked.clone();
        tokio::spawn(AssertUnwindSafe(work).catch_unwind().map(move |ended| {
            if ended.is_err() {
                panicked.cancel();
            }
        }))
    }

    /// Runs `work` to completion, and panics as soon as a spawned task does.
    pub async fn watch(&self, work: impl Future<Output = ()>) {
        tokio::select! {
            () = work => {}
            () = self.panicked.cancelled() => resume_unwind(Box::new("a background task failed")),
        }
    }
}
