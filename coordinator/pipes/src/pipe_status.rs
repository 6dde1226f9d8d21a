//! The status of a pipe: what it has loaded, what is pending, and why it waits.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, SecondsFormat};
use serde::{Serialize, Serializer};
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::event_sources::{self, MessageOutcome};
use stevedore_state::jobs;
use stevedore_state::jobs::JobPhase;
use stevedore_state::pipes::{self, FileState, Pipe, Progress, StallCause};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;

use crate::pace::request_advice;

/// The status shows what a batch is doing once it has run this long.
const SLOW_BATCH_MS: i64 = 10_000;
/// The same for a batch that has no slot.
const SLOW_START_MS: i64 = 2_000;
pub const WITHHELD: &str = "withheld: the error may quote a value, and needs MONITOR on the pipe";

/// If several states apply, the first is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PipeState {
    Paused,
    MissingTable,
    StageDropped,
    WouldReload,
    CompilationError,
    CommitInDoubt,
    NoWorkers,
    ExecutionError,
    ListingError,
    IntegrationDisabled,
    IntegrationError,
    Running,
}

impl PipeState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "PAUSED",
            Self::MissingTable => "STOPPED_MISSING_TABLE",
            Self::StageDropped => "STOPPED_STAGE_DROPPED",
            Self::WouldReload => "STOPPED_WOULD_RELOAD",
            Self::CompilationError => "STALLED_COMPILATION_ERROR",
            Self::CommitInDoubt => "STALLED_COMMIT_IN_DOUBT",
            Self::NoWorkers => "STALLED_NO_WORKERS",
            Self::ExecutionError => "STALLED_EXECUTION_ERROR",
            Self::ListingError => "STALLED_LISTING_ERROR",
            Self::IntegrationDisabled => "STALLED_INTEGRATION_DISABLED",
            Self::IntegrationError => "STALLED_INTEGRATION_ERROR",
            Self::Running => "RUNNING",
        }
    }
}

impl Serialize for PipeState {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Serialized as RFC 3339, in UTC.
#[derive(Debug, Clone, Copy)]
pub struct Timestamp(pub UnixMillis);

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        let time = DateTime::from_timestamp_millis(self.0);
        time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)).serialize(serializer)
    }
}

/// The field names are the keys of SYSTEM$PIPE_STATUS, and follow Snowflake's where it has them.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PipeStatus {
    pub execution_state: PipeState,
    /// Why the pipe is not running.
    pub error: Option<String>,
    /// Includes files that are loading, settling, waiting or being retried.
    pub pending_file_count: u64,
    pub failed_file_count: u64,
    pub skipped_file_count: u64,
    pub oldest_pending_file_path: Option<String>,
    pub oldest_file_timestamp: Option<Timestamp>,
    pub oldest_wait_seconds: Option<u64>,
    pub loaded_file_count: u64,
    pub loaded_row_count: u64,
    pub loaded_byte_count: u64,
    pub rejected_row_count: u64,
    pub files_per_minute: u64,
    pub rows_per_minute: u64,
    pub missed_file_count: u64,
    /// Events of the integration that matched none of its pipes.
    pub unmatched_event_count: Option<u64>,
    pub event_counts: Option<BTreeMap<MessageOutcome, u64>>,
    /// Only for users with SUPER, because they name files outside of the pipe's location.
    pub event_samples: Option<Vec<String>>,
    /// IDLE_ALERT_AFTER has passed without a file.
    pub idle: bool,
    pub last_ingested_timestamp: Option<Timestamp>,
    pub last_ingested_file_path: Option<String>,
    pub notification_channel_name: Option<String>,
    pub last_pulled_from_channel_timestamp: Option<Timestamp>,
    /// The integration's last message of any kind.
    pub last_received_message_timestamp: Option<Timestamp>,
    /// The last event that matched this pipe.
    pub last_forwarded_message_timestamp: Option<Timestamp>,
    pub last_forwarded_file_path: Option<String>,
    pub last_listing_timestamp: Option<Timestamp>,
    /// The requests of listings in an object store, at their current pace.
    pub requests_per_day: Option<u64>,
    /// How to lower them, if they are many.
    pub request_advice: Option<String>,
    pub last_pipe_error_timestamp: Option<Timestamp>,
    pub last_pipe_error: Option<String>,
    /// The job of the current batch.
    pub job_id: Option<JobId>,
    /// What a running pipe is waiting for.
    pub waiting_for: Option<String>,
    /// The last warning of each code, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

#[derive(Debug, Serialize)]
pub struct Warning {
    pub timestamp: Timestamp,
    pub code: Code,
    pub file: Option<String>,
    pub message: String,
}

/// What a batch is doing, if it is slow.
fn activity_of(
    view: &dyn ReadView,
    job: &jobs::Job,
    age_ms: i64,
    redact: impl Fn(&str) -> String,
) -> Result<Option<String>> {
    let running = jobs::leased_slices(view, job.id, None, 1)?.pop();
    let what = match (job.phase, running.map(|(_, slice)| slice.last_error)) {
        (JobPhase::Claiming, _) => "examining its files".to_owned(),
        (JobPhase::Purging, _) => "deleting its files".to_owned(),
        _ if job.all_accepted() => {
            "committing, which waits for the warehouse and for other changes to the table".to_owned()
        }
        (_, None) => {
            let what = format!("waiting for a free worker slot in warehouse '{}'", job.group);
            return Ok((age_ms >= SLOW_START_MS).then_some(what));
        }
        (_, Some(None)) => "reading its files and writing to the warehouse".to_owned(),
        (_, Some(Some(error))) => format!("retrying: {}", redact(&error.to_string())),
    };
    Ok((age_ms >= SLOW_BATCH_MS).then_some(what))
}

/// What a pipe waits for, other than MAX_DELAY.
fn wait_of(
    view: &dyn ReadView,
    pipe: &Pipe,
    progress: &Progress,
    now_ms: UnixMillis,
    redact: impl Fn(&str) -> String,
) -> Result<Option<String>> {
    if progress.needs_baseline(pipe) {
        let what = "not ready: listing the files that START_WITH = NEW skips; until then, a new file with an old modification time is skipped too";
        return Ok(Some(what.to_owned()));
    }
    let batch = progress.batch.map(|id| jobs::job(view, id)).transpose()?.flatten();
    if let Some(job) = batch.filter(|job| !job.phase.is_ended())
        && let Some(what) = activity_of(view, &job, now_ms - job.created_on_ms, &redact)?
    {
        let seconds = (now_ms - job.created_on_ms) / 1_000;
        return Ok(Some(format!("job {} began {seconds} s ago and is {what}", job.id)));
    }
    for state in [FileState::Retrying, FileState::Waiting, FileState::Settling] {
        if let Some(file) = pipes::files_in_state(view, pipe.id, state, UnixMillis::MAX, 1)?.pop() {
            let reason = if state == FileState::Retrying { redact(&file.reason) } else { file.reason };
            return Ok(Some(format!(
                "file '{}' is {}: {reason}",
                pipe.scope.name_of(&file.path),
                state.as_str()
            )));
        }
    }
    Ok(None)
}

/// ALTER PIPE does not move a batch that has started.
pub fn current_warehouse(view: &dyn ReadView, pipe: &Pipe, progress: &Progress) -> Result<WorkerGroup> {
    let batch = progress.batch.map(|id| jobs::job(view, id)).transpose()?.flatten();
    Ok(batch.map_or_else(|| pipe.definition.warehouse.clone(), |job| job.group))
}

/// Everything that keeps a pipe from running. `redact` is applied to stored errors.
pub fn blockers(
    view: &dyn ReadView,
    pipe: &Pipe,
    progress: &Progress,
    with_workers: Option<&BTreeSet<WorkerGroup>>,
    redact: impl Fn(&str) -> String,
) -> Result<Vec<(PipeState, String)>> {
    let (definition, mut found) = (&pipe.definition, Vec::new());
    if definition.is_paused {
        found.push((PipeState::Paused, "PIPE_EXECUTION_PAUSED is TRUE".to_owned()));
    }
    if let Some(stall) = &progress.stall {
        let state = match stall.cause {
            StallCause::MissingTable => PipeState::MissingTable,
            StallCause::MissingStage => PipeState::StageDropped,
            StallCause::Statement => PipeState::CompilationError,
            StallCause::Execution if progress.would_reload => PipeState::WouldReload,
            StallCause::Execution => PipeState::ExecutionError,
        };
        found.push((state, redact(&stall.error)));
    }
    let batch = progress.batch.map(|id| jobs::job(view, id)).transpose()?.flatten();
    if let Some(doubt) = batch.as_ref().and_then(jobs::Job::doubt) {
        found.push((PipeState::CommitInDoubt, redact(&doubt.to_string())));
    }
    let warehouse = current_warehouse(view, pipe, progress)?;
    if with_workers.is_some_and(|groups| !groups.contains(&warehouse)) {
        found.push((PipeState::NoWorkers, format!("warehouse '{warehouse}' has no workers")));
    }
    found.extend(progress.listing_error().map(|error| (PipeState::ListingError, redact(error))));
    if let Some(name) = &definition.integration {
        let reason = |what: &str| {
            format!("only listings find new files, because notification integration '{name}' {what}")
        };
        if event_sources::event_source(view, name)?.is_none_or(|source| !source.enabled) {
            found.push((PipeState::IntegrationDisabled, reason("is disabled")));
        } else if let Some(error) = event_sources::status(view, name)?.error {
            found.push((PipeState::IntegrationError, reason(&format!("fails: {}", redact(&error)))));
        }
    }
    Ok(found)
}

fn sample_text(sample: &event_sources::Sample) -> String {
    let time = DateTime::from_timestamp_millis(sample.at_ms)
        .unwrap_or_default()
        .to_rfc3339_opts(SecondsFormat::Secs, true);
    format!("{time} {}: {}", sample.outcome.as_str(), sample.text)
}

impl PipeStatus {
    /// The status for a user who may see the pipe. `with_workers` has the warehouses that can run a job, if they are known.
    pub fn read(
        rights: &Rights,
        pipe: &Pipe,
        with_workers: Option<&BTreeSet<WorkerGroup>>,
        now_ms: UnixMillis,
    ) -> Result<Self> {
        let view = &**rights.view();
        let may_monitor = rights.may(Privilege::Monitor, &Object::Pipe(pipe.id))?;
        let is_super = rights.may(Privilege::Super, &Object::Everything)?;
        let redact = |error: &str| if may_monitor { error } else { WITHHELD }.to_owned();
        let progress = pipes::progress(view, pipe.id)?;
        let (state, error) = blockers(view, pipe, &progress, with_workers, redact)?.into_iter().min().unzip();
        let pace = pipe.definition.auto_ingest.then_some(pipes::listing_pace(view, pipe.id, &progress)?);
        let oldest = pipes::oldest_wait(view, pipe.id)?;
        let oldest_ms = oldest.as_ref().map(|file| file.received_on_ms);
        let integration = pipe.definition.integration.as_ref();
        let source = integration.map(|name| event_sources::status(view, name)).transpose()?;
        let (files_per_minute, rows_per_minute) = progress.last_minute(now_ms);
        let time_of = |last: &Option<(UnixMillis, String)>| last.as_ref().map(|(ms, _)| Timestamp(*ms));
        let warning = |(on_ms, Note { diagnostic, text, .. })| Warning {
            timestamp: Timestamp(on_ms),
            code: diagnostic.code,
            file: diagnostic.file,
            message: redact(&text),
        };
        Ok(Self {
            waiting_for: if state.is_none() { wait_of(view, pipe, &progress, now_ms, redact)? } else { None },
            warnings: pipes::warnings(view, pipe.id)?.into_iter().map(warning).collect(),
            execution_state: state.unwrap_or(PipeState::Running),
            error,
            pending_file_count: progress.pending_files(),
            failed_file_count: progress.count(FileState::Failed),
            skipped_file_count: progress.count(FileState::Skipped),
            oldest_pending_file_path: oldest.map(|file| pipe.scope.name_of(&file.path).to_owned()),
            oldest_file_timestamp: oldest_ms.map(Timestamp),
            // The leader's clock may be ahead of this one.
            oldest_wait_seconds: oldest_ms.map(|ms| u64::try_from(now_ms - ms).unwrap_or(0) / 1_000),
            loaded_file_count: progress.loaded_files,
            loaded_row_count: progress.loaded_rows,
            loaded_byte_count: progress.loaded_bytes,
            rejected_row_count: progress.rejected_rows,
            files_per_minute,
            rows_per_minute,
            missed_file_count: progress.missed_files,
            unmatched_event_count: source.as_ref().map(|source| source.count(MessageOutcome::Unmatched)),
            event_counts: source
                .as_ref()
                .map(|source| MessageOutcome::ALL.map(|outcome| (outcome, source.count(outcome))).into()),
            event_samples: source
                .as_ref()
                .filter(|_| is_super)
                .map(|source| source.samples.iter().map(sample_text).collect()),
            idle: progress.is_idle(pipe, now_ms),
            last_ingested_timestamp: time_of(&progress.last_load),
            last_ingested_file_path: progress.last_load.map(|(_, name)| name),
            notification_channel_name: integration.cloned(),
            last_pulled_from_channel_timestamp: source
                .as_ref()
                .and_then(|source| source.last_poll_ms)
                .map(Timestamp),
            last_received_message_timestamp: source.and_then(|source| source.last_message_ms).map(Timestamp),
            last_forwarded_message_timestamp: time_of(&progress.last_event),
            last_forwarded_file_path: progress.last_event.map(|(_, name)| name),
            last_listing_timestamp: progress.listing.map(|listing| Timestamp(listing.ended_on_ms)),
            requests_per_day: pace
                .as_ref()
                .map(|pace| pace.requests_per_day)
                .filter(|requests| *requests > 0),
            request_advice: pace.and_then(|pace| request_advice(pipe, &pace)),
            last_pipe_error_timestamp: time_of(&progress.last_error),
            last_pipe_error: progress.last_error.map(|(_, error)| redact(&error)),
            job_id: progress.batch,
        })
    }

    /// Keys without a value are omitted.
    pub fn to_json(&self) -> String {
        // Serializing strings and numbers cannot fail.
        let mut json = serde_json::to_value(self).unwrap_or_default();
        if let Some(fields) = json.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        json.to_string()
    }
}
