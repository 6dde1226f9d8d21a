//! The job of a load: submitted once, followed to its end, cancelled where the user asks.
//!
//! The server drives a job from its record alone, so a lost connection is no reason to call a load failed: the
//! job is asked for again, and only what the server says of its end counts.

use std::time::{Duration, Instant};

use stevedore_proto::v1::{self, JobPhase};
use stevedore_status::error_of_status;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::sleep;

use super::interrupt::Interrupt;
use crate::client::Client;
use crate::shell;

/// How long a server that does not answer is waited for.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Between two tries to reach it.
const RETRY: Duration = Duration::from_millis(500);

/// What the server was asked to do.
pub(super) struct Request<'a> {
    /// The COPY INTO.
    pub(super) sql: &'a str,
    /// Under which a second request finds the job of the first.
    pub(super) key: &'a str,
}

/// Has a job run, and answers its id.
///
/// # Errors
/// What is wrong with the statement: then there is no job. Outcome unknown, if no server answers.
pub(super) async fn submit(client: &Client, request: &Request<'_>) -> Result<String> {
    let started = Instant::now();
    loop {
        let message = v1::SubmitJobRequest {
            sql: request.sql.to_owned(),
            idempotency_key: request.key.to_owned(),
            ..Default::default()
        };
        match client.jobs().submit_job(message).await.map_err(|status| error_of_status(&status)) {
            Ok(answer) => return Ok(answer.into_inner().job_id),
            Err(error) if !is_lost(&error) => return Err(error),
            // With the same key it is the same job, whatever became of the first try.
            Err(_) if started.elapsed() < TIMEOUT => sleep(RETRY).await,
            Err(error) => {
                return Err(Error::new(
                    ErrorKind::OutcomeUnknown,
                    format!("cannot determine whether the load started: {}", error.message_with_context()),
                )
                .hint("run the command again: files that were loaded are not loaded twice"));
            }
        }
    }
}

/// Whether the server did not say what became of a request.
fn is_lost(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Cancelled)
}

/// The job that has an idempotency key.
///
/// # Errors
/// What the server says.
pub(super) async fn of_key(client: &Client, key: &str) -> Result<Option<v1::Job>> {
    let request = v1::GetJobRequest { job_id: String::new(), idempotency_key: key.to_owned() };
    match client.jobs().get_job(request).await.map_err(|status| error_of_status(&status)) {
        Ok(job) => Ok(Some(job.into_inner())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Follows a job to its end, with a bar where `progress` says so. At Ctrl-C the server is asked to cancel it; how
/// it ended is the server's word all the same.
///
/// # Errors
/// Outcome unknown, if no server answers.
pub(super) async fn end(
    client: &Client,
    job_id: &str,
    interrupt: &Interrupt,
    progress: bool,
) -> Result<v1::Job> {
    let ended = ended(client, job_id);
    tokio::pin!(ended);
    let bar = async {
        if progress {
            shell::follow(client, job_id).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        job = &mut ended => return job,
        () = bar => {}
        () = interrupt.asked() => {}
    }
    let request = v1::CancelJobRequest { job_id: job_id.to_owned() };
    if let Err(status) = client.jobs().cancel_job(request).await {
        super::print_message(&format!("job {job_id} could not be cancelled: {}", error_of_status(&status)));
    }
    ended.await
}

/// The job once it has ended.
async fn ended(client: &Client, job_id: &str) -> Result<v1::Job> {
    let mut heard = Instant::now();
    loop {
        let error = match client.watch(job_id).await {
            Ok(mut jobs) => loop {
                match jobs.message().await {
                    Ok(Some(job)) if has_ended(job.phase()) => return Ok(job),
                    Ok(Some(_)) => heard = Instant::now(),
                    Ok(None) => break Error::unavailable("the server stopped sending job updates"),
                    Err(status) => break error_of_status(&status),
                }
            },
            Err(error) => error,
        };
        if !is_lost(&error) {
            return Err(error.context(format!("watching job {job_id}")));
        }
        if heard.elapsed() > TIMEOUT {
            return Err(Error::new(
                ErrorKind::OutcomeUnknown,
                format!(
                    "lost the connection to the server, and job {job_id} may still be running: {}",
                    error.message_with_context()
                ),
            )
            .hint("run the command again: files that were loaded are not loaded twice"));
        }
        sleep(RETRY).await;
    }
}

/// Whether nothing more becomes of the rows.
fn has_ended(phase: JobPhase) -> bool {
    matches!(phase, JobPhase::Committed | JobPhase::Purging | JobPhase::Aborted | JobPhase::Cancelled)
}

/// Whether the rows are in the table.
pub(super) fn is_committed(job: &v1::Job) -> bool {
    matches!(job.phase(), JobPhase::Committed | JobPhase::Purging)
}

/// Why a job that ended without committing did so.
pub(super) fn failure(job: &v1::Job) -> Error {
    if job.phase() == JobPhase::Cancelled {
        return Error::cancelled(format!("the load was cancelled, nothing was loaded (job {})", job.job_id));
    }
    match &job.error {
        Some(error) => super::unplaced(stevedore_status::error_of(error)),
        None => Error::internal(format!("job {} was aborted without a reason", job.job_id)),
    }
}
