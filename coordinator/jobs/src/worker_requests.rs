//! Requests that the leader sends to workers on behalf of a job, other than its slices.

use std::time::Duration;

use stevedore_state::jobs;
use stevedore_tables::context::Context;
use stevedore_types::ids::JobId;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

/// The number of failed requests after which the step fails.
const MAX_TRIES: u32 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// While there is no worker, the job waits, as its slices would. If a worker disconnects during the request, the request is
/// retried. Returns `None` if the job has ended in the meantime.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(
    context: &Context,
    job: JobId,
    group: &WorkerGroup,
    request: impl Fn() -> F,
) -> Result<Option<T>> {
    let mut tries = 0;
    loop {
        let error = match request().await {
            Ok(response) => return Ok(Some(response)),
            Err(error) => error,
        };
        let has_no_worker = context.directory.size(group).await.is_ok_and(|(workers, _)| workers == 0);
        tries += u32::from(!has_no_worker);
        if !is_transient(&error) || tries >= MAX_TRIES {
            return Err(error);
        }
        tracing::warn!(%job, error = %error.for_log(), tries, "a request to a worker failed, trying again");
        if !jobs::job(&*context.replica.local(), job)?.is_some_and(|job| job.phase.is_loading()) {
            return Ok(None);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the request failed only because its worker or the store was unavailable.
fn is_transient(error: &Error) -> bool {
    let is_lost = matches!(
        error.kind(),
        ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Cancelled | ErrorKind::Internal
    );
    is_lost || error.is_retryable()
}
