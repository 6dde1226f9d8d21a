//! The job of a load: submits it once, waits for it to end, and cancels it on request.
//!
//! The server drives a job from its record alone, so a lost connection does not mean that the load failed. The client
//! reconnects, and only the outcome that the server reports counts.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use stevedore_api::job_service::TRANSACTION;
use stevedore_jobs::selector::ClientFacts;
use stevedore_proto::v1::{self, JobPhase};
use stevedore_status::error_of_status;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::sleep;

use super::interrupt::Interrupt;
use super::{changes, remedies};
use crate::client::Client;
use crate::{shell, transcript};

/// How long to wait for an unreachable server.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Delay between reconnection attempts.
const RETRY: Duration = Duration::from_millis(500);
/// Number of files requested per page.
const PAGE: u32 = 1_000;

pub(super) struct Request<'a> {
    /// The COPY INTO statement.
    pub(super) sql: &'a str,
    /// The idempotency key, which lets a retry find the job of the first request.
    pub(super) key: &'a str,
    pub(super) transaction: Option<&'a str>,
    /// The value of [`ClientFacts::SETTING`].
    pub(super) facts: Option<String>,
}

fn in_transaction<T>(message: T, transaction: Option<&str>) -> Result<tonic::Request<T>> {
    let mut request = tonic::Request::new(message);
    if let Some(id) = transaction {
        let id = id.parse().map_err(|_| Error::invalid(format!("'{id}' is not a valid transaction id")))?;
        request.metadata_mut().insert(TRANSACTION, id);
    }
    Ok(request)
}

/// Submits a job. Returns its id, and whether it joined the transaction.
///
/// # Errors
/// The statement's error, in which case no job exists. Outcome unknown, if no server responds.
pub(super) async fn submit(client: &Client, request: &Request<'_>) -> Result<(String, bool)> {
    let started = Instant::now();
    let settings =
        HashMap::from_iter(request.facts.clone().map(|facts| (ClientFacts::SETTING.to_owned(), facts)));
    loop {
        let message = v1::SubmitJobRequest {
            settings: settings.clone(),
            sql: request.sql.to_owned(),
            idempotency_key: request.key.to_owned(),
            ..Default::default()
        };
        let message = in_transaction(message, request.transaction)?;
        match client.jobs().submit_job(message).await.map_err(|status| error_of_status(&status)) {
            Ok(answer) => {
                return Ok((answer.get_ref().job_id.clone(), answer.metadata().contains_key(TRANSACTION)));
            }
            Err(error) if !is_lost(&error) => return Err(error),
            // A retry with the same key refers to the same job, whatever happened to the first request.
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

/// Whether the server failed to report the outcome of a request.
pub(super) fn is_lost(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Cancelled)
}

/// Looks up a job by its idempotency key.
pub(super) async fn of_key(client: &Client, key: &str) -> Result<Option<v1::Job>> {
    let request = v1::GetJobRequest { job_id: String::new(), idempotency_key: key.to_owned() };
    match client.jobs().get_job(request).await.map_err(|status| error_of_status(&status)) {
        Ok(job) => Ok(Some(job.into_inner())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Waits for a job to end, with a progress bar if `progress` is set. Ctrl-C asks the server to cancel the job, but the outcome
/// still comes from the server.
///
/// # Errors
/// Outcome unknown, if no server responds.
pub(super) async fn end(
    client: &Client,
    job_id: &str,
    transaction: Option<&str>,
    interrupt: &Interrupt,
    progress: bool,
) -> Result<v1::Job> {
    let ended = ended(client, job_id, transaction);
    tokio::pin!(ended);
    let bar = async {
        if progress {
            transcript::released().await;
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

/// Waits for the job to end and returns its final state.
async fn ended(client: &Client, job_id: &str, transaction: Option<&str>) -> Result<v1::Job> {
    let mut heard = Instant::now();
    loop {
        let request = in_transaction(v1::WatchJobRequest { job_id: job_id.to_owned() }, transaction)?;
        let error = match client.jobs().watch_job(request).await.map(tonic::Response::into_inner) {
            Ok(mut jobs) => loop {
                match jobs.message().await {
                    Ok(Some(job)) if has_ended(job.phase()) => return Ok(job),
                    Ok(Some(job)) if job.phase() == JobPhase::Committing && job.error.is_some() => {
                        // The job is in doubt.
                        return Err(failure(client, &job).await);
                    }
                    Ok(Some(_)) => heard = Instant::now(),
                    Ok(None) => break Error::unavailable("the server stopped sending job updates"),
                    Err(status) => break error_of_status(&status),
                }
            },
            Err(status) => error_of_status(&status),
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

/// Whether the outcome for the rows is final.
fn has_ended(phase: JobPhase) -> bool {
    matches!(phase, JobPhase::Committed | JobPhase::Purging | JobPhase::Aborted | JobPhase::Cancelled)
}

/// Whether the rows are in the table.
pub(super) fn is_committed(job: &v1::Job) -> bool {
    matches!(job.phase(), JobPhase::Committed | JobPhase::Purging)
}

/// The error of a job that ended without committing.
pub(super) async fn failure(client: &Client, job: &v1::Job) -> Error {
    if job.phase() == JobPhase::Cancelled {
        return Error::cancelled(format!("the load was cancelled, nothing was loaded (job {})", job.job_id));
    }
    match client.job_diagnostics(job).await.error {
        Some(error) => {
            let error = error.without_position().with_remedies(&remedies::of_job(client, job).await);
            changes::error_with_flag(remedies::render_error(error))
        }
        None => Error::internal(format!("job {} was aborted without a reason", job.job_id)),
    }
}

/// Lists a job's files that are wanted, page by page, until it has found `enough`.
pub(super) async fn files(
    client: &Client,
    job_id: &str,
    is_wanted: fn(&v1::JobFile) -> bool,
    enough: usize,
) -> Result<Vec<v1::JobFile>> {
    let (mut files, mut page_token) = (Vec::new(), String::new());
    loop {
        let request = v1::ListJobFilesRequest { job_id: job_id.to_owned(), page_size: PAGE, page_token };
        let page = client.jobs().list_job_files(request).await.map_err(|s| error_of_status(&s))?.into_inner();
        files.extend(page.files.into_iter().filter(is_wanted));
        page_token = page.next_page_token;
        if page_token.is_empty() || files.len() >= enough {
            return Ok(files);
        }
    }
}
