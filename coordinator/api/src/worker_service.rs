//! WorkerService on the cluster port: the sessions that workers open to the leader.
//!
//! A session only relays: registrations and heartbeats go to the registry, reports become proposals, and responses and
//! assignments go back. The replicated state is authoritative, so a broken session costs only time.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_cluster::config::Scheduling;
use stevedore_cluster::member_files::MemberFiles;
use stevedore_cluster::peers::Progress;
use stevedore_cluster::proposal::ReportStaged;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::flight_tokens::FlightTokens;
use stevedore_cluster::workers::{WorkerHealth, WorkerInfo, Workers};
use stevedore_jobs::progress::ProgressBoard;
use stevedore_jobs::scheduler::job_driver::Driver;
use stevedore_jobs::scheduler::{removal, unread_files};
use stevedore_proto::v1::worker_service_server::WorkerService;
use stevedore_proto::v1::{self, coordinator_message, worker_message};
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, FileOutcome, FileReport, SliceState, SliceTotals};
use stevedore_state::ledger::{Checksums, LedgerChange, LoadStep};
use stevedore_state::warnings::{Finding, Findings};
use stevedore_state::worker_groups::worker_group;
use stevedore_status::{diagnosed_error_of, diagnostic_of, error_info, query_notes, status_of};
use stevedore_types::checksum::{Checksum, FileChecksum};
use stevedore_types::diagnostic::{Diagnostic, Note, Remedies};
use stevedore_types::feature_level::{RELEASED_LEVEL, first_version};
use stevedore_types::ids::{Attempt, AttemptKey, FileIndex, JobId, SliceIndex, SliceKey, WorkerId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// The maximum number of messages queued for a worker.
const OUTBOX: usize = 256;

#[derive(Clone)]
pub struct WorkerSessions {
    replica: Replica,
    workers: Arc<Workers>,
    driver: Arc<Driver>,
    progress: Arc<ProgressBoard>,
    scheduling: Scheduling,
    tokens: FlightTokens,
    closing: CancellationToken,
    member_files: Option<Arc<MemberFiles>>,
}

impl WorkerSessions {
    /// Uses this node's registry and driver. Workers receive their token when they register. Sessions end when `closing` is
    /// cancelled.
    pub fn new(
        replica: Replica,
        workers: Arc<Workers>,
        driver: Arc<Driver>,
        progress: Arc<ProgressBoard>,
        scheduling: Scheduling,
        tokens: FlightTokens,
        closing: CancellationToken,
    ) -> Self {
        Self { replica, workers, driver, progress, scheduling, tokens, closing, member_files: None }
    }

    /// Hides the files of the workers that register.
    pub fn with_member_files(self, files: Arc<MemberFiles>) -> Self {
        Self { member_files: Some(files), ..self }
    }

    fn not_leader(&self) -> v1::CoordinatorMessage {
        let leader_address = self
            .replica
            .leader()
            .and_then(|leader| self.replica.peers().peer(leader))
            .map(|peer| peer.cluster_address.clone())
            .unwrap_or_default();
        v1::CoordinatorMessage {
            message: Some(coordinator_message::Message::NotLeader(v1::NotLeader { leader_address })),
        }
    }

    /// Parses a worker's group. A new group is recorded in the cluster before its first worker is registered.
    async fn known_group(&self, name: &str) -> Result<WorkerGroup> {
        let group = WorkerGroup::of_message(name)?;
        if !group.is_default() && worker_group(&*self.replica.local(), &group)?.is_none() {
            self.replica.propose(Command::NoteWorkerGroup { group: group.clone() }).await?;
        }
        Ok(group)
    }

    async fn serve(
        self,
        info: WorkerInfo,
        session: u64,
        outbox: mpsc::Sender<v1::CoordinatorMessage>,
        mut inbox: Streaming<v1::WorkerMessage>,
    ) {
        let mut status = self.replica.status();
        loop {
            let message = tokio::select! {
                message = inbox.next() => message,
                () = self.closing.cancelled() => {
                    let _ = outbox.send(self.not_leader()).await;
                    return;
                }
                // The worker registers with this node again and receives its new token.
                () = self.tokens.end_of(&info.token_key) => {
                    self.workers.disconnect(&info.id, session);
                    let _ = outbox.send(self.not_leader()).await;
                    return;
                }
                changed = status.changed() => {
                    if changed.is_err() || !self.replica.is_leader() {
                        let _ = outbox.send(self.not_leader()).await;
                        return;
                    }
                    continue;
                }
            };
            let message = match message {
                Some(Ok(v1::WorkerMessage { message: Some(message) })) => message,
                Some(Ok(_)) => continue,
                Some(Err(error)) => {
                    tracing::info!(worker = %info.id, %error, "a worker session failed");
                    return;
                }
                None => {
                    self.workers.left(&info.id, session);
                    self.driver.wake();
                    return;
                }
            };
            if !self.workers.heard(&info, session, self.replica.real_now_ms()) {
                tracing::info!(worker = %info.id, "a worker sent a message in an abandoned session and must register again");
                return;
            }
            match message {
                worker_message::Message::Register(_) => {}
                worker_message::Message::Heartbeat(heartbeat) => {
                    if let Err(error) = self.heartbeat(&info.id, session, heartbeat, &outbox).await {
                        tracing::warn!(worker = %info.id, %error, "failed to respond to a heartbeat");
                    }
                }
                worker_message::Message::Progress(progress) => {
                    if let Some(attempt) = progress.slice.as_ref().and_then(|slice| attempt_of(slice).ok()) {
                        let sums = Progress {
                            files: progress.files_done,
                            rows: progress.rows,
                            bytes: progress.bytes,
                            errors: progress.errors,
                            scanned: progress.scanned,
                        };
                        self.progress.note(attempt, sums);
                        if let Some(wanted) = progress.helpers_wanted {
                            self.driver.set_helpers_wanted(attempt.slice, wanted);
                        }
                    }
                }
                // The worker waits for the response to a chunk before it sends the next, so the chunks of a slice stay in order
                // even though each is handled by its own task.
                worker_message::Message::Report(chunk) => {
                    let (service, outbox) = (self.clone(), outbox.clone());
                    self.driver.spawn(async move { service.report(chunk, outbox).await });
                }
                worker_message::Message::Failed(failed) => {
                    let service = self.clone();
                    self.driver.spawn(async move { service.failed(failed).await });
                }
            }
        }
    }

    async fn heartbeat(
        &self,
        worker: &WorkerId,
        session: u64,
        heartbeat: v1::Heartbeat,
        outbox: &mpsc::Sender<v1::CoordinatorMessage>,
    ) -> Result<()> {
        let condition = WorkerHealth {
            memory_used: heartbeat.memory_used,
            disk_free: heartbeat.disk_free,
            memory_free: heartbeat.memory_free,
            trouble: heartbeat.trouble,
            oldest_read_ms: heartbeat.oldest_read_ms,
            is_stopping: heartbeat.stopping,
        };
        self.workers.found(worker, session, condition);
        let view = self.replica.local();
        let mut running = BTreeSet::new();
        let mut revoked = Vec::new();
        for slice in heartbeat.running {
            let attempt = attempt_of(&slice)?;
            let key = attempt.slice;
            let current =
                jobs::slice(&*view, key.job, key.slice)?.filter(|slice| slice.attempt == attempt.attempt);
            match current.map(|slice| slice.state) {
                Some(SliceState::Leased { .. }) => drop(running.insert(attempt)),
                // The response to its report is in flight.
                Some(SliceState::Accepted) => {}
                _ => revoked.push(slice),
            }
        }
        let max_wait = self.scheduling.lease_ms / 2;
        for attempt in self.workers.reconcile(worker, session, &running, self.replica.real_now_ms(), max_wait)
        {
            tracing::warn!(%attempt, %worker, "a worker lost a slice");
            // This counts as a failure, so that a slice that always breaks the worker's session is not retried forever.
            let error = Error::unavailable(format!("worker '{worker}' lost the slice"));
            let command = Command::FailSlice { attempt, error, permanent: false, file: None };
            if let Err(error) = self.replica.propose(command).await {
                tracing::debug!(%attempt, %error, "a failure was not recorded");
            }
        }
        let response = v1::HeartbeatAnswer { revoked };
        send(outbox, coordinator_message::Message::HeartbeatAnswer(response)).await;
        Ok(())
    }

    async fn report(self, chunk: v1::ReportChunk, outbox: mpsc::Sender<v1::CoordinatorMessage>) {
        let Some(slice) = chunk.slice.clone() else { return };
        let (sequence, last) = (chunk.sequence, chunk.last);
        let result = self.stage(chunk).await;
        if let Err(error) = &result
            && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown)
        {
            // This is not a rejection: the worker resends the chunk to the current leader.
            tracing::info!(slice = slice.slice, %error, "a report was not recorded");
            return;
        }
        if let Ok(attempt) = attempt_of(&slice)
            && (last || result.is_err())
        {
            self.workers.ended(attempt);
            self.progress.forget(attempt);
            // A stale report is a conflict. A report that the state cannot accept counts as an ordinary failure, so that the
            // slice is not retried forever, and is split into its files before its job is aborted.
            if let Err(error) = &result
                && !matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotFound)
            {
                tracing::warn!(%attempt, %error, "the report of a slice cannot be recorded");
                let command =
                    Command::FailSlice { attempt, error: error.clone(), permanent: false, file: None };
                if let Err(error) = self.replica.propose(command).await {
                    tracing::debug!(%attempt, %error, "a failure was not recorded");
                }
            }
            self.driver.wake();
        }
        let response = v1::ReportAnswer {
            slice: Some(slice),
            sequence,
            accepted: result.is_ok(),
            refused: result.err().as_ref().map(error_info),
        };
        send(&outbox, coordinator_message::Message::ReportAnswer(response)).await;
    }

    async fn stage(&self, mut chunk: v1::ReportChunk) -> Result<()> {
        let attempt = attempt_of(
            chunk.slice.as_ref().ok_or_else(|| Error::invalid("a report does not specify a slice"))?,
        )?;
        let job = attempt.slice.job;
        if let Some(error) = removal::check_reports(&self.replica, job, &mut chunk.files).await? {
            let refusal = Error::conflict(error.message());
            self.replica.propose(Command::FailSlice { attempt, error, permanent: true, file: None }).await?;
            return Err(refusal);
        }
        unread_files::record(&self.replica, job, &chunk.files).await?;
        let files = chunk.files.iter().map(file_report).collect::<Result<_>>()?;
        chunk.data_files.iter().try_for_each(|file| check_data_file(file))?;
        let totals = chunk.totals.as_ref().map(|totals| SliceTotals {
            files: totals.files,
            rows: totals.rows,
            data_files: totals.data_files,
            input_bytes: totals.input_bytes,
            output_bytes: totals.output_bytes,
            errors: totals.errors,
            rows_updated: totals.rows_updated,
            rows_deleted: totals.rows_deleted,
            removed_files: totals.removed_files,
        });
        let diagnostics = diagnostics_of(job, &chunk.files, &chunk.query_notes.unwrap_or_default());
        let command = Command::StageReport {
            attempt,
            sequence: chunk.sequence,
            files,
            data_files: chunk.data_files,
            removed_files: chunk.removed_files,
            last: chunk.last,
            totals,
        };
        let command = command.diagnosed(diagnostics);
        // Proposed in this order, so that the job cannot commit first, and together, so that they share a write to the log.
        let ((), (), staged) = futures::join!(
            self.record_checksums(job, &chunk.files),
            self.record_partial_checksums(job, &chunk.files),
            self.replica.propose_for(command)
        );
        staged.map(|ReportStaged| ())
    }

    /// Losing checksums means that a new ETag counts as a change, and that the leader reads the files to find copies.
    async fn record_checksums(&self, job: JobId, files: &[v1::FileReport]) {
        let loaded = files.iter().filter(|file| file.outcome() == v1::FileOutcome::Loaded);
        let checksums: Checksums = loaded.filter_map(|file| Some((file.file, file.checksum?))).collect();
        if checksums.is_empty() {
            return;
        }
        let change = LedgerChange::RecordChecksums(checksums);
        if let Err(error) = self.replica.propose(Command::ChangeLedger { job, change }).await {
            tracing::debug!(%job, %error, "checksums were not recorded");
        }
    }

    async fn record_partial_checksums(&self, job: JobId, files: &[v1::FileReport]) {
        let partial =
            files.iter().filter(|file| file.outcome() == v1::FileOutcome::Loaded && !file.fetched.is_empty());
        let checksums: Vec<_> =
            partial.map(|file| (FileIndex(file.file), joined_checksum(&file.fetched))).collect();
        if checksums.is_empty() {
            return;
        }
        let step = LoadStep::RecordPartialChecksums(checksums);
        if let Err(error) = self.replica.propose(Command::LoadStep { job, step }).await {
            tracing::debug!(%job, %error, "checksums were not recorded");
        }
    }

    async fn failed(self, failed: v1::SliceFailed) {
        let Some(attempt) = failed.slice.as_ref().and_then(|slice| attempt_of(slice).ok()) else { return };
        let error = failed.error.as_ref().map_or_else(
            || Error::internal("a slice failed without a reason"),
            |info| diagnosed_error_of(info, failed.diagnostic.as_ref()),
        );
        let error = error.with_remedies(&Remedies::decode(&failed.remedies));
        let error = crate::withheld::without_values(&self.replica, attempt.slice.job, error);
        if failed.given_back {
            tracing::info!(%attempt, "a stopping worker returned a slice");
            self.workers.ended(attempt);
            self.progress.forget(attempt);
            let command = Command::ReleaseSlice { attempt, reason: error.to_string(), failure: false };
            if let Err(error) = self.replica.propose(command).await {
                tracing::debug!(%attempt, %error, "a lease was not released");
            }
            return self.driver.wake();
        }
        tracing::info!(%attempt, error = %error.for_log(), permanent = failed.permanent, "a slice failed");
        let file = failed.file.as_ref().and_then(|file| file_report(file).ok());
        self.progress.forget(attempt);
        self.driver.fail_slice(attempt, error, failed.permanent, file).await;
    }
}

async fn send(outbox: &mpsc::Sender<v1::CoordinatorMessage>, message: coordinator_message::Message) {
    // A closed session needs no response.
    let _ = outbox.send(v1::CoordinatorMessage { message: Some(message) }).await;
}

fn joined_checksum(fetched: &[v1::RangeChecksum]) -> FileChecksum {
    let mut joined = FileChecksum { value: 0, ranges: Vec::new() };
    for range in fetched {
        joined.value = Checksum::combine(joined.value, range.checksum, range.end.saturating_sub(range.start));
        joined.ranges.push(range.start..range.end);
    }
    joined
}

fn attempt_of(slice: &v1::SliceRef) -> Result<AttemptKey> {
    Ok(AttemptKey {
        slice: SliceKey { job: slice.job_id.parse()?, slice: SliceIndex(slice.slice) },
        attempt: Attempt(slice.attempt),
    })
}

/// Rejects a malformed data file early. Otherwise only the commit would detect it, when the slice can no longer be rerun.
fn check_data_file(file: &str) -> Result<()> {
    serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(file)
        .map(|_| ())
        .map_err(|error| Error::invalid(format!("a data file in a report is not a JSON object: {error}")))
}

fn diagnostics_of(job: JobId, files: &[v1::FileReport], of_query: &v1::QueryNotes) -> jobs::JobDiagnostics {
    let mut notes: Vec<Note> = Vec::new();
    for file in files {
        if let Some(diagnostic) = &file.note_diagnostic
            && notes.len() < jobs::MAX_NOTES
            && notes.iter().all(|note| note.text != file.note)
        {
            notes.push(Note::new(with_remedies(diagnostic, file, &file.note), &file.note));
        }
    }
    let mut unreported = query_notes::by_file(of_query);
    let reported =
        || files.iter().flat_map(|file| &file.warnings).filter_map(|warning| warning.diagnostic.as_ref());
    unreported.extend(
        notes
            .iter()
            .filter(|note| reported().all(|known| known.code != note.diagnostic.code.as_str()))
            .cloned(),
    );
    let mut findings = Findings::of_notes(&unreported);
    for file in files {
        for v1::FileNote { diagnostic, text } in &file.warnings {
            let code = diagnostic.as_ref().map(diagnostic_of).unwrap_or_default().code;
            findings.push(Finding::of_file(FileIndex(file.file), code, text));
        }
    }
    notes.extend(query_notes::shown(of_query));
    let error = |file: &v1::FileReport| {
        let diagnostic = with_remedies(file.error_diagnostic.as_ref()?, file, &file.first_error);
        Some((FileIndex(file.file), file.part, diagnostic))
    };
    let layout = files.iter().rev().find_map(|file| serde_json::from_str(&file.layout).ok());
    jobs::JobDiagnostics { job, notes, errors: files.iter().filter_map(error).collect(), findings, layout }
}

/// The diagnostic of a `text` in the report on a `file`.
fn with_remedies(message: &v1::Diagnostic, file: &v1::FileReport, text: &str) -> Diagnostic {
    Diagnostic { remedies: Remedies::decode(&file.remedies).within(text), ..diagnostic_of(message) }
}

fn file_report(file: &v1::FileReport) -> Result<FileReport> {
    let outcome = match file.outcome() {
        v1::FileOutcome::Loaded => FileOutcome::Loaded,
        v1::FileOutcome::LeftOut => FileOutcome::LeftOut,
        v1::FileOutcome::Empty => FileOutcome::Empty,
        v1::FileOutcome::Unspecified => return Err(Error::invalid("a file report has no outcome")),
    };
    Ok(FileReport {
        file: FileIndex(file.file),
        part: file.part,
        outcome,
        rows: file.rows,
        errors: file.errors,
        first_error: file.first_error.clone(),
        first_error_line: file.first_error_line,
        lines: file.lines,
        note: file.note.clone(),
    })
}

#[tonic::async_trait]
impl WorkerService for WorkerSessions {
    type SessionStream = BoxStream<'static, std::result::Result<v1::CoordinatorMessage, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::WorkerMessage>>,
    ) -> std::result::Result<Response<Self::SessionStream>, Status> {
        let mut inbox = request.into_inner();
        let register = match inbox.next().await.transpose()? {
            Some(v1::WorkerMessage { message: Some(worker_message::Message::Register(register)) }) => {
                register
            }
            _ => return Err(status_of(Error::invalid("a worker session must begin with Register"))),
        };
        let (outbox, stream) = mpsc::channel(OUTBOX);
        if !self.replica.is_leader() {
            let _ = outbox.send(self.not_leader()).await;
        } else if register.worker_id.is_empty() || register.slots == 0 {
            return Err(status_of(Error::invalid("a worker needs an id and at least one slot")));
        } else if register.feature_level < RELEASED_LEVEL {
            let error = Error::not_supported(format!(
                "worker '{}' is older than {}, so it cannot join this cluster",
                register.worker_id,
                first_version(RELEASED_LEVEL)
            ));
            return Err(status_of(
                error.hint(concat!("start it with Stevedore ", env!("CARGO_PKG_VERSION"))),
            ));
        } else {
            let group = self.known_group(&register.group).await.map_err(status_of)?;
            if let Some(files) = &self.member_files {
                files.add_worker(register.protected_paths).await.map_err(status_of)?;
            }
            let id = WorkerId(register.worker_id);
            let token_key = self.tokens.key_id();
            let token = self.tokens.of(&id, &register.incarnation, &token_key);
            let info = WorkerInfo {
                id,
                flight_token: token.clone(),
                token_key,
                incarnation: register.incarnation,
                flight_address: register.flight_address,
                cores: register.cores,
                slots: register.slots,
                version: register.version,
                group,
                memory_budget: register.memory_budget,
                level: register.feature_level,
            };
            let (flight, slots) = (&info.flight_address, info.slots);
            tracing::info!(worker = %info.id, group = %info.group, flight, slots, "a worker registered");
            let registered = v1::Registered {
                heartbeat_interval_ms: self.scheduling.heartbeat_ms,
                lease_ms: self.scheduling.lease_ms.max(0) as u64,
                flight_token: token.expose().clone(),
            };
            send(&outbox, coordinator_message::Message::Registered(registered)).await;
            let (session, lost) =
                self.workers.register(info.clone(), outbox.clone(), self.replica.real_now_ms());
            for attempt in lost {
                tracing::info!(%attempt, worker = %info.id, "a restarted worker lost a slice");
            }
            self.driver.spawn(self.clone().serve(info, session, outbox, inbox));
            self.driver.wake();
        }
        Ok(Response::new(ReceiverStream::new(stream).map(Ok).boxed()))
    }
}
