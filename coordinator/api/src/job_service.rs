//! JobService on the client port: submit a statement, watch it, and look it up later. Any coordinator serves it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use stevedore_access::row_values;
use stevedore_bind::session::handle::{DEFAULT_USER, NO_SESSION, StatementHandle};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_engine::client_writes::ClientWrites;
use stevedore_engine::job_keys::{display_key, stored_key};
use stevedore_engine::scripts::submitted;
use stevedore_engine::{Engine, needs_worker, seen_job};
use stevedore_jobs::progress::display_phase;
use stevedore_proto::v1;
use stevedore_proto::v1::diagnostic_service_server::DiagnosticService;
use stevedore_proto::v1::job_service_server::JobService;
use stevedore_server::telemetry::SpanParentExt;
use stevedore_state::accounts::{Identity, Rights};
use stevedore_state::jobs::{self, FileStatus, Job, JobPhase, JobSpec, SkippedFiles};
use stevedore_state::tasks::TaskCommand;
use stevedore_status::{error_diagnostic, error_info, note_message, note_of, status_of};
use stevedore_types::diagnostic::Remedies;
use stevedore_types::ids::{FileIndex, JobId, TransactionId};
use stevedore_types::{Error, Result};
use tokio::time::timeout;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response, Status};
use tracing::Instrument;

use crate::auth::caller_of;
use crate::connection_options::ConnectionOptions;

/// The minimum interval between two responses of a watch.
const WATCH_EVERY: Duration = Duration::from_millis(500);
const MAX_FILE_PAGE: usize = 10_000;

/// The header with the id of a transaction. `SubmitJob` runs a COPY in it if it can, and then responds with the header too.
/// `WatchJob` shows a job as that transaction sees it: committed, once it is prepared.
pub const TRANSACTION: &str = "x-stevedore-transaction";

#[derive(Clone)]
pub struct Jobs {
    engine: Arc<Engine>,
}

impl Jobs {
    pub fn new(engine: Arc<Engine>) -> Self {
        Self { engine }
    }

    async fn job_message(&self, rights: &Rights, job: &Job) -> Result<v1::Job> {
        let view = &**rights.view();
        let (ref job, spec) = redacted(rights, job)?;
        let progress = self.engine.progress().totals(job).await;
        let waits_for =
            if needs_worker(job) { self.engine.listings.lacking(&job.group).await } else { String::new() };
        Ok(v1::Job {
            waits_for,
            job_id: job.id.to_string(),
            idempotency_key: spec.idempotency_key.as_deref().map(display_key).unwrap_or_default().to_owned(),
            kind: job.kind.as_str().to_owned(),
            statement: spec.statement,
            table: spec.table_name,
            phase: phase_message(display_phase(view, job)?).into(),
            progress: Some(progress),
            error: job.error.as_ref().map(error_info),
            created_at_ms: job.created_on_ms,
            ended_at_ms: job.ended_on_ms.unwrap_or(0),
            rows_loaded: job.committed.as_ref().map_or(0, |summary| summary.rows),
            rows_updated: job.committed.as_ref().map_or(0, |_| job.rows_updated),
            rows_deleted: job.committed.as_ref().map_or(0, |_| job.rows_deleted),
            snapshot_id: job.committed.as_ref().and_then(|summary| summary.snapshot_id).unwrap_or(0),
            warehouse: job.group.to_string(),
            notes: job.notes.clone(),
            skipped: job
                .skipped
                .iter()
                .map(|(reason, count)| (reason.as_str().to_owned(), *count))
                .collect::<HashMap<_, _>>(),
        })
    }

    async fn find(&self, rights: &Rights, id: JobId) -> Result<v1::Job> {
        if let Some(script) = submitted::as_job(rights, id)? {
            return Ok(script);
        }
        let job = seen_job(rights, id)?.ok_or_else(|| unknown(id))?;
        self.job_message(rights, &job).await
    }

    async fn submit(
        &self,
        request: v1::SubmitJobRequest,
        caller: &Caller,
        inherited: ConnectionOptions,
        traceparent: String,
        transaction: Option<TransactionId>,
    ) -> Result<Response<v1::SubmitJobResponse>> {
        let database = if request.database.is_empty() { "default".to_owned() } else { request.database };
        let user = caller.user().unwrap_or(DEFAULT_USER).to_owned();
        let handle = StatementHandle {
            settings: inherited.settings.into_iter().chain(request.settings).collect(),
            traceparent,
            who: Identity { roles: inherited.roles, ..caller.who() },
            ..StatementHandle::new(request.sql, NO_SESSION.to_owned(), user, database)
        };
        for (name, value) in &handle.settings {
            self.engine.check_setting(&handle.who, name, Some(value)).await?;
        }
        let key = (!request.idempotency_key.is_empty()).then_some(request.idempotency_key);
        let span = tracing::info_span!("submit", id = %handle.id);
        span.set_parent_from(&handle.traceparent);
        let (submitted, has_joined) = match transaction {
            Some(id) => ClientWrites(&self.engine).submit_load(&handle, key, id).instrument(span).await?,
            None => (self.engine.submit(&handle, key).instrument(span).await?, false),
        };
        let mut response = Response::new(v1::SubmitJobResponse {
            job_id: submitted.job.to_string(),
            existing: submitted.existing,
        });
        if has_joined {
            response.metadata_mut().insert(TRANSACTION, MetadataValue::from_static("joined"));
        }
        Ok(response)
    }

    async fn get(&self, request: v1::GetJobRequest, caller: &Caller) -> Result<v1::Job> {
        let rights = self.engine.access.rights(&caller.who()).await?;
        self.find(&rights, requested_job(&rights, &request)?).await
    }

    async fn diagnostics(&self, request: v1::GetJobRequest, caller: &Caller) -> Result<v1::JobDiagnostics> {
        let rights = self.engine.access.rights(&caller.who()).await?;
        let id = requested_job(&rights, &request)?;
        if let Some((_, run)) = submitted::seen(&rights, id)? {
            return Ok(v1::JobDiagnostics {
                error: run.error.as_ref().map(error_diagnostic),
                ..Default::default()
            });
        }
        let job = seen_job(&rights, id)?.ok_or_else(|| unknown(id))?;
        let (job, _) = redacted(&rights, &job)?;
        Ok(v1::JobDiagnostics {
            error: jobs::job_error(&job).as_ref().map(error_diagnostic),
            notes: jobs::job_notes(&**rights.view(), &job)?.iter().map(note_message).collect(),
        })
    }

    async fn list(&self, request: v1::ListJobsRequest, caller: &Caller) -> Result<v1::ListJobsResponse> {
        let rights = self.engine.access.rights(&caller.who()).await?;
        let view = &**rights.view();
        let limit = page_size(request.page_size, 100, 1_000);
        if request.only_live {
            let mut found = Vec::new();
            for id in jobs::live_jobs(view)?.into_iter().rev() {
                if found.len() < limit
                    && let Some(job) = seen_job(&rights, id)?
                {
                    found.push(self.job_message(&rights, &job).await?);
                }
            }
            return Ok(v1::ListJobsResponse { jobs: found, next_page_token: String::new() });
        }
        let before = token_number(&request.page_token)?;
        let page = jobs::jobs(view, before, limit)?;
        let next_page_token = match page.last() {
            Some(last) if page.len() == limit => last.number.to_string(),
            _ => String::new(),
        };
        let mut found = Vec::with_capacity(page.len());
        for job in &page {
            if seen_job(&rights, job.id)?.is_some() {
                found.push(self.job_message(&rights, job).await?);
            }
        }
        Ok(v1::ListJobsResponse { jobs: found, next_page_token })
    }

    /// Lists claimed files first, then skipped files, one listing chunk at a time.
    async fn list_files(
        &self,
        request: v1::ListJobFilesRequest,
        caller: &Caller,
    ) -> Result<v1::ListJobFilesResponse> {
        let rights = self.engine.access.rights(&caller.who()).await?;
        let view = rights.view();
        let id: JobId = request.job_id.parse()?;
        let job = seen_job(&rights, id)?.ok_or_else(|| unknown(id))?;
        let limit = page_size(request.page_size, 1_000, MAX_FILE_PAGE);
        let mut files = Vec::new();
        let (in_skipped, place) = match request.page_token.strip_prefix('s') {
            Some(token) => (true, token_number(token)?),
            None => (false, token_number(&request.page_token)?),
        };
        if !in_skipped {
            let after = place.map(narrow).transpose()?.map(FileIndex);
            let page = jobs::file_statuses(&**view, &job, after, limit)?;
            let next = page.last().filter(|_| page.len() == limit).map(|last| last.file.to_string());
            let shows_errors = row_values::may_see_of_job(&rights, id)?;
            files.extend(page.into_iter().map(|file| file_message(file, shows_errors)));
            if let Some(next_page_token) = next {
                return Ok(v1::ListJobFilesResponse { files, next_page_token });
            }
        }
        let after = if in_skipped { place.map(narrow).transpose()? } else { None };
        let (skipped, next) = jobs::skipped_files(&**view, id, after, 8)?;
        files.extend(skipped.into_iter().flat_map(skipped_messages));
        Ok(v1::ListJobFilesResponse {
            files,
            next_page_token: next.map(|chunk| format!("s{chunk}")).unwrap_or_default(),
        })
    }
}

fn transaction_of(metadata: &MetadataMap) -> Result<Option<TransactionId>> {
    let Some(value) = metadata.get(TRANSACTION) else { return Ok(None) };
    let id = uuid::Uuid::parse_str(value.to_str().unwrap_or_default())
        .map_err(|_| Error::invalid(format!("header {TRANSACTION} is not a valid transaction id")))?;
    Ok(Some(TransactionId(id)))
}

fn requested_job(rights: &Rights, request: &v1::GetJobRequest) -> Result<JobId> {
    let view = rights.view();
    let id = match (request.job_id.as_str(), request.idempotency_key.as_str()) {
        ("", "") => return Err(Error::invalid("GetJob needs a job id or an idempotency key")),
        ("", key) if submitted::seen(rights, submitted::id_under_key(rights, key))?.is_some() => {
            submitted::id_under_key(rights, key)
        }
        ("", key) => jobs::job_by_key(&**view, &stored_key(rights, key)?)?
            // Users who may see all jobs can find them by any key.
            .or(jobs::job_by_key(&**view, key)?)
            .ok_or_else(|| Error::not_found(format!("no job has the idempotency key '{key}'")))?,
        (id, _) => id.parse()?,
    };
    Ok(id)
}

/// The remedies in a job's error, its notes and the errors of its first files. They may quote values.
pub(crate) fn remedies(rights: &Rights, id: JobId) -> Result<Remedies> {
    let view = &**rights.view();
    let job = seen_job(rights, id)?.ok_or_else(|| unknown(id))?;
    if !row_values::may_see_of_job(rights, id)? {
        return Ok(Remedies::default());
    }
    let mut remedies = job.error.as_ref().map_or_else(Remedies::default, Error::remedies);
    for note in jobs::job_notes(view, &job)? {
        remedies.add_all(&note.diagnostic.remedies);
    }
    let files =
        if job.errors > 0 { jobs::file_statuses(view, &job, None, MAX_FILE_PAGE)? } else { Vec::new() };
    for file in files.iter().filter(|file| !file.first_error.is_empty()) {
        if let Some(diagnostic) = jobs::file_diagnostic(view, id, file.file)? {
            remedies.add_all(&diagnostic.remedies);
        }
    }
    Ok(remedies)
}

fn redacted(rights: &Rights, job: &Job) -> Result<(Job, JobSpec)> {
    let spec = jobs::job_spec(&**rights.view(), job.id)?.ok_or_else(|| unknown(job.id))?;
    row_values::redacted(rights, job.clone(), spec)
}

fn unknown(id: JobId) -> Error {
    Error::not_found(format!("job {id} not found"))
}

fn page_size(asked: u32, default: usize, max: usize) -> usize {
    if asked == 0 { default } else { (asked as usize).min(max) }
}

fn token_number(token: &str) -> Result<Option<u64>> {
    if token.is_empty() {
        return Ok(None);
    }
    token
        .parse()
        .map(Some)
        .map_err(|_| Error::invalid(format!("'{token}' is not a valid page token for this call")))
}

fn narrow(number: u64) -> Result<u32> {
    u32::try_from(number)
        .map_err(|_| Error::invalid(format!("'{number}' is not a valid page token for this call")))
}

fn phase_message(phase: JobPhase) -> v1::JobPhase {
    match phase {
        JobPhase::Claiming => v1::JobPhase::Claiming,
        JobPhase::Running => v1::JobPhase::Running,
        JobPhase::Committing => v1::JobPhase::Committing,
        JobPhase::Purging => v1::JobPhase::Purging,
        JobPhase::Committed => v1::JobPhase::Committed,
        JobPhase::Aborted => v1::JobPhase::Aborted,
        JobPhase::Cancelled => v1::JobPhase::Cancelled,
    }
}

fn file_message(file: FileStatus, shows_errors: bool) -> v1::JobFile {
    let is_shown = shows_errors || file.first_error.is_empty();
    v1::JobFile {
        path: file.name,
        status: file.status.as_str().to_owned(),
        size: file.version.size,
        rows_loaded: file.rows,
        errors_seen: file.errors,
        first_error: if is_shown { file.first_error } else { row_values::WITHHELD_ERROR.to_owned() },
        first_error_line: file.first_error_line,
        claimed_by: String::new(),
    }
}

fn skipped_messages(skipped: SkippedFiles) -> Vec<v1::JobFile> {
    let status = format!("skipped_{}", skipped.reason.as_str());
    let claimed_by = skipped.by.map(|job| job.to_string()).unwrap_or_default();
    skipped
        .names
        .into_iter()
        .map(|path| v1::JobFile {
            path,
            status: status.clone(),
            claimed_by: claimed_by.clone(),
            ..Default::default()
        })
        .collect()
}

/// Whether the job's rows are in the version of the table that this transaction sees.
fn is_visible_in(job: &Job, transaction: Option<TransactionId>) -> bool {
    job.prepared && job.phase == JobPhase::Committing && job.transaction == transaction
}

/// Never returns for a script, which has no job of its own.
async fn wait_for_end(replica: &Replica, id: JobId, transaction: Option<TransactionId>) -> Result<()> {
    loop {
        let (job, reads) = replica.watch(|view| jobs::job(view, id))?;
        if job.is_some_and(|job| job.phase.is_ended() || is_visible_in(&job, transaction)) {
            return Ok(());
        }
        reads.changed_within(WATCH_EVERY).await;
    }
}

#[tonic::async_trait]
impl JobService for Jobs {
    type WatchJobStream = BoxStream<'static, std::result::Result<v1::Job, Status>>;

    async fn submit_job(
        &self,
        request: Request<v1::SubmitJobRequest>,
    ) -> std::result::Result<Response<v1::SubmitJobResponse>, Status> {
        let traceparent = request.metadata().get("traceparent").and_then(|value| value.to_str().ok());
        let traceparent = traceparent.unwrap_or_default().to_owned();
        let caller = caller_of(request.extensions());
        let transaction = transaction_of(request.metadata()).map_err(status_of)?;
        let inherited = ConnectionOptions::inherited(request.metadata()).map_err(status_of)?;
        self.submit(request.into_inner(), &caller, inherited, traceparent, transaction)
            .await
            .map_err(status_of)
    }

    async fn get_job(
        &self,
        request: Request<v1::GetJobRequest>,
    ) -> std::result::Result<Response<v1::Job>, Status> {
        let caller = caller_of(request.extensions());
        self.get(request.into_inner(), &caller).await.map(Response::new).map_err(status_of)
    }

    async fn watch_job(
        &self,
        request: Request<v1::WatchJobRequest>,
    ) -> std::result::Result<Response<Self::WatchJobStream>, Status> {
        let who = caller_of(request.extensions()).who();
        let transaction = transaction_of(request.metadata()).map_err(status_of)?;
        let id: JobId = request.into_inner().job_id.parse().map_err(status_of)?;
        // The first read is linearizable, so it finds a job that was just submitted elsewhere.
        let rights = self.engine.access.rights(&who).await.map_err(status_of)?;
        self.find(&rights, id).await.map_err(status_of)?;
        drop(rights);
        let service = self.clone();
        let stream = async_stream::try_stream! {
            let mut last: Option<v1::Job> = None;
            loop {
                // Release the view before yielding, since the client may take a long time to receive the message.
                let (job, mut message) = {
                    let rights = Rights::of(service.engine.replica().local(), &who).map_err(status_of)?;
                    let message = service.find(&rights, id).await.map_err(status_of)?;
                    let job = jobs::job(&**rights.view(), id).map_err(status_of)?;
                    (job, message)
                };
                let visible = job.as_ref().filter(|job| is_visible_in(job, transaction));
                if let Some(job) = visible {
                    message.set_phase(v1::JobPhase::Committed);
                    message.rows_loaded = job.rows;
                }
                // A script has no job of its own.
                let ended = visible.is_some() || job.as_ref().map_or(message.ended_at_ms > 0, |job| job.phase.is_ended());
                if last.as_ref() != Some(&message) {
                    last = Some(message.clone());
                    yield message;
                }
                if ended {
                    break;
                }
                // The end is reported at once, and progress only at this interval.
                if let Ok(waited) = timeout(WATCH_EVERY, wait_for_end(service.engine.replica(), id, transaction)).await {
                    waited.map_err(status_of)?;
                }
            }
        };
        Ok(Response::new(Box::pin(stream)))
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> std::result::Result<Response<v1::Job>, Status> {
        let caller = caller_of(request.extensions());
        let who = caller.who();
        let id: JobId = request.into_inner().job_id.parse().map_err(status_of)?;
        let mut entry = self.engine.audit().begin(caller.user());
        entry.action("CANCEL");
        entry.job(id.to_string());
        let rights = self.engine.access.rights(&who).await.map_err(status_of)?;
        if submitted::seen(&rights, id).map_err(status_of)?.is_some() {
            let cancel = TaskCommand::CancelSubmitted { run: id.0 };
            entry.end(self.engine.replica().propose(cancel.into()).await).map_err(status_of)?;
        } else if self.engine.access.may_see_job(&who, id).await.map_err(status_of)? {
            entry.end(self.engine.cancel_job(id).await).map_err(status_of)?;
        } else {
            entry.hides();
            entry.failed(&unknown(id));
        }
        let rights = self.engine.access.rights(&who).await.map_err(status_of)?;
        self.find(&rights, id).await.map(Response::new).map_err(status_of)
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> std::result::Result<Response<v1::ListJobsResponse>, Status> {
        let caller = caller_of(request.extensions());
        self.list(request.into_inner(), &caller).await.map(Response::new).map_err(status_of)
    }

    async fn list_job_files(
        &self,
        request: Request<v1::ListJobFilesRequest>,
    ) -> std::result::Result<Response<v1::ListJobFilesResponse>, Status> {
        let caller = caller_of(request.extensions());
        self.list_files(request.into_inner(), &caller).await.map(Response::new).map_err(status_of)
    }
}

#[tonic::async_trait]
impl DiagnosticService for Jobs {
    async fn add_plan_notes(
        &self,
        request: Request<v1::AddPlanNotesRequest>,
    ) -> std::result::Result<Response<v1::AddPlanNotesResponse>, Status> {
        let (who, request) = (caller_of(request.extensions()).who(), request.into_inner());
        let (job, notes) =
            (request.job_id.parse().map_err(status_of)?, request.notes.iter().map(note_of).collect());
        crate::notes::add_of_plan(&self.engine, &who, job, notes).await.map_err(status_of)?;
        Ok(Response::new(v1::AddPlanNotesResponse {}))
    }

    async fn get_job_diagnostics(
        &self,
        request: Request<v1::GetJobRequest>,
    ) -> Result<Response<v1::JobDiagnostics>, Status> {
        let caller = caller_of(request.extensions());
        self.diagnostics(request.into_inner(), &caller).await.map(Response::new).map_err(status_of)
    }
}
