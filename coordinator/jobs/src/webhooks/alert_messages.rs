//! The messages about the alerts of pipes, tasks and keyed tables.

use serde_json::{Value, json};
use stevedore_state::alerts::{Detail, Group, Kind, Sender};
use stevedore_state::pipes::{Alert, Pipe};
use stevedore_state::tasks::Run;
use stevedore_state::warnings::Warning;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::derived_id;
use stevedore_types::wording::counted;
use uuid::Uuid;

use super::message::{Message, timestamp};

/// Keeps the text within the 3,000 characters of a Slack block.
const MAX_LINES: usize = 5;

pub(super) fn pipe_message(pipe: &Pipe, alert: &Alert) -> Message {
    let time_ms = alert.created_on_ms;
    let id = derived_id(Uuid::from_u64_pair(pipe.id.0, alert.number), &time_ms.to_be_bytes());
    let (kind, details) = Detail::of_pipe(&alert.kind);
    let sender = &Sender::Pipe(pipe.name.clone());
    Alerts { sender, sender_name: &pipe.name, kind, details: &details, group: None }.message(id, time_ms)
}

pub(super) fn failed_run_message(run: &Run) -> Message {
    let alerts = Alerts {
        sender: &Sender::Task(run.name.clone()),
        sender_name: &run.name,
        kind: Kind::FailedRuns,
        details: &[Detail::FailedRun(Box::new(run.clone()))],
        group: None,
    };
    alerts.message(derived_id(run.id, b"failed"), run.completed_on_ms.unwrap_or(run.scheduled_on_ms))
}

pub(super) fn group_message(
    sender: &Sender,
    sender_name: &str,
    group: &Group,
    details: &[Detail],
) -> Message {
    let id = derived_id(Uuid::from_u64_pair(0, group.number), &group.created_on_ms.to_be_bytes());
    let alerts = Alerts { sender, sender_name, kind: group.kind(), details, group: Some(group) };
    alerts.message(id, group.created_on_ms)
}

/// The alerts of one message.
struct Alerts<'a> {
    sender: &'a Sender,
    sender_name: &'a str,
    kind: Kind,
    details: &'a [Detail],
    group: Option<&'a Group>,
}

impl Alerts<'_> {
    fn message(&self, id: Uuid, time_ms: UnixMillis) -> Message {
        let incident_kind = match self.details.first() {
            Some(Detail::Recovered { from, .. }) => *from,
            _ => self.kind,
        };
        Message {
            id,
            incident: derived_id(Uuid::nil(), json!([self.sender, incident_kind]).to_string().as_bytes()),
            type_name: type_name(self.kind, self.sender),
            time_ms,
            is_resolution: self.kind == Kind::Recoveries,
            is_warning: !matches!(
                incident_kind,
                Kind::FailedFiles | Kind::Stalled | Kind::Idle | Kind::FailedRuns
            ),
            fields: self.fields(),
            items: self.details.iter().map(|detail| detail_json(detail, self.sender)).collect(),
            headline: self.headline(),
            lines: self.lines(),
        }
    }

    fn count(&self) -> u64 {
        self.group.map_or(self.details.len() as u64, |group| group.count)
    }

    fn fields(&self) -> Vec<(&'static str, Value)> {
        let mut fields = vec![(name_field(self.sender), json!(self.sender_name))];
        if let Some(Detail::FailedRun(run)) = self.details.first() {
            fields.push(("taskId", json!(run.task.to_string())));
            fields.push(("rootTaskName", json!(run.root_name)));
            fields.push(("rootTaskId", json!(run.root.to_string())));
        }
        if self.details.iter().any(|detail| matches!(detail, Detail::FailedRun(run) if run.remark.is_some()))
        {
            fields.push(("taskSuspended", json!(true)));
        }
        if let Some(group) = self.group {
            fields.push(("count", json!(group.count)));
        }
        fields
    }

    fn headline(&self) -> String {
        let count = self.count();
        let rows = self.group.map_or(0, |group| group.rejected_rows);
        let what = match self.kind {
            Kind::FailedFiles => format!("could not load {}", counted(count, "file")),
            Kind::Stalled => "is stalled".to_owned(),
            Kind::Idle => "is idle".to_owned(),
            Kind::FailedRuns if count == 1 => "failed".to_owned(),
            Kind::FailedRuns => format!("failed {count} times"),
            Kind::RejectedRows => format!("rejected {} in {}", counted(rows, "row"), counted(count, "file")),
            Kind::SkippedFiles => format!("skipped {}", counted(count, "file")),
            Kind::SchemaChanges => "changed a table's schema".to_owned(),
            Kind::Warnings => format!("has {}", counted(count, "warning")),
            Kind::Recoveries => match self.details {
                // Other problems may remain.
                [Detail::Recovered { from, .. }] => {
                    format!("has recovered from {}", type_name(*from, self.sender))
                }
                _ => format!("has recovered from {}", counted(count, "problem")),
            },
        };
        let noun = match self.sender {
            Sender::Pipe(_) => "Pipe",
            Sender::Task(_) => "Task",
            Sender::KeyedTable(_) => "Keyed table",
        };
        format!("{noun} '{}' {what}", self.sender_name)
    }

    fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.details.iter().take(MAX_LINES).map(detail_text).collect();
        if self.details.len() > MAX_LINES {
            lines.push(format!("and {} more", self.count().saturating_sub(MAX_LINES as u64)));
        }
        lines
    }
}

pub(super) fn name_field(sender: &Sender) -> &'static str {
    match sender {
        Sender::Pipe(_) => "pipeName",
        Sender::Task(_) => "taskName",
        Sender::KeyedTable(_) => "tableName",
    }
}

pub(super) fn type_name(kind: Kind, sender: &Sender) -> &'static str {
    match (kind, sender) {
        (Kind::FailedFiles, _) => "INGEST_FAILED_FILE",
        (Kind::Stalled, Sender::KeyedTable(_)) => "REFRESH_FAILED",
        (Kind::Stalled, _) => "PIPE_STALLED",
        (Kind::Idle, _) => "PIPE_IDLE",
        (Kind::FailedRuns, _) => "TASK_FAILED",
        (Kind::RejectedRows, _) => "ROWS_REJECTED",
        (Kind::SkippedFiles, _) => "FILES_SKIPPED",
        (Kind::SchemaChanges, _) => "SCHEMA_CHANGED",
        (Kind::Warnings, _) => "LOAD_WARNING",
        (Kind::Recoveries, Sender::Pipe(_)) => "PIPE_RECOVERED",
        (Kind::Recoveries, Sender::Task(_)) => "TASK_RECOVERED",
        (Kind::Recoveries, Sender::KeyedTable(_)) => "REFRESH_RECOVERED",
    }
}

pub(super) fn detail_json(detail: &Detail, sender: &Sender) -> Value {
    match detail {
        Detail::FailedFile { name, error } => json!({"fileName": name, "firstError": error}),
        Detail::Stalled { error } => json!({"errorMessage": error}),
        Detail::Idle { since_ms } => json!({"idleSince": timestamp(*since_ms)}),
        Detail::FailedRun(run) => json!({
            "runId": run.id,
            "scheduledTime": timestamp(run.scheduled_on_ms),
            "queryStartTime": timestamp(run.begun_on_ms),
            "completedTime": timestamp(run.completed_on_ms),
            "queryId": run.query.map(|query| query.to_string()).unwrap_or_default(),
            "errorKind": run.error.as_ref().map(|error| error.kind().as_str()),
            "errorCode": run.error.as_ref().map(|error| error.kind().as_str()),
            "errorMessage": run.error.as_ref().map(ToString::to_string),
        }),
        Detail::Warning(warning) => json!({
            "fileName": warning.file,
            "code": warning.code,
            "message": message_of(warning),
            "rejectedRows": warning.rejected_rows,
            "jobId": warning.job.map(|job| job.to_string()),
        }),
        Detail::Recovered { from, since_ms } => {
            json!({"resolves": type_name(*from, sender), "since": timestamp(*since_ms)})
        }
    }
}

fn detail_text(detail: &Detail) -> String {
    match detail {
        Detail::FailedFile { name, error } => format!("file '{name}': {error}"),
        Detail::Stalled { error } => error.clone(),
        Detail::Idle { since_ms } => {
            format!("no file has arrived since {}", timestamp(*since_ms).as_str().unwrap_or_default())
        }
        Detail::FailedRun(run) => {
            let error = run.error.as_ref().map(ToString::to_string).unwrap_or_default();
            match &run.remark {
                Some(remark) => format!("{remark}: {error}"),
                None => error,
            }
        }
        Detail::Warning(warning) => match &warning.file {
            Some(name) => format!("file '{name}': {}", message_of(warning)),
            None => message_of(warning).to_owned(),
        },
        Detail::Recovered { from, .. } => recovery_text(*from).to_owned(),
    }
}

/// A webhook must not learn the names of other users' streams.
fn message_of(warning: &Warning) -> &str {
    if warning.code == Code::APPEND_ONLY_STREAM {
        return "the consumers of append-only streams keep removed rows; system.load_warnings names the streams";
    }
    &warning.message
}

fn recovery_text(from: Kind) -> &'static str {
    match from {
        Kind::FailedFiles => "no held file remains",
        Kind::Stalled => "it is no longer stalled",
        Kind::Idle => "a file has arrived",
        Kind::FailedRuns => "its latest run succeeded",
        Kind::RejectedRows => "its latest load rejected no rows",
        Kind::SkippedFiles => "its latest load skipped no new files",
        Kind::Warnings | Kind::SchemaChanges | Kind::Recoveries => "its latest load had no new warnings",
    }
}
