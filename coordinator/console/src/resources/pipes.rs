//! Pipes, as in `system.pipes`.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_parser::quote::{identifier, literal};
use stevedore_types::Result;

use super::not_found;
use crate::user::User;

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Pipe {
    pub(crate) name: String,
    /// RUNNING, PAUSED, or a name that begins with STOPPED or STALLED.
    pub(crate) state: String,
    pub(crate) state_reason: Option<String>,
    pub(crate) pending_files: u64,
    pub(crate) failed_files: u64,
    pub(crate) skipped_files: u64,
    /// The lag: how long the oldest pending file has waited.
    pub(crate) oldest_wait_seconds: Option<u64>,
    pub(crate) loaded_files: u64,
    pub(crate) loaded_rows: u64,
    pub(crate) loaded_bytes: u64,
    pub(crate) rejected_rows: u64,
    pub(crate) rows_per_minute: u64,
    /// Files whose events were lost, and that a listing found.
    pub(crate) missed_files: u64,
    pub(crate) last_event_on: Option<DateTime<Utc>>,
    pub(crate) last_load_on: Option<DateTime<Utc>>,
    pub(crate) last_listing_on: Option<DateTime<Utc>>,
    pub(crate) last_error: Option<String>,
    pub(crate) last_error_on: Option<DateTime<Utc>>,
    pub(crate) last_warning: Option<String>,
    pub(crate) last_warning_on: Option<DateTime<Utc>>,
    pub(crate) auto_ingest: bool,
    pub(crate) integration: Option<String>,
    pub(crate) warehouse: String,
    pub(crate) owner: String,
    pub(crate) definition: String,
    /// The requests of listings in an object store, at their current pace.
    pub(crate) requests_per_day: Option<u64>,
    /// How to lower them, if they are many.
    pub(crate) request_advice: Option<String>,
}

impl Pipe {
    pub(crate) fn held_files(&self) -> u64 {
        self.failed_files + self.skipped_files
    }

    /// The first word of the state. The rest repeats the reason.
    pub(crate) fn short_state(&self) -> &str {
        self.state.split('_').next().unwrap_or_default()
    }
}

pub(crate) async fn list(user: &User) -> Result<Vec<Pipe>> {
    user.system_table("pipes").await
}

pub(crate) async fn get(user: &User, name: &str) -> Result<Pipe> {
    user.system_row("pipes", None, name).await?.ok_or_else(|| not_found("pipe", name))
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PipeAction {
    Pause,
    Resume,
    /// Queues failed and skipped files again.
    Retry,
    /// Lists the location, and queues the files that are not loaded.
    Refresh,
    /// Stops reporting the failed and skipped files, without loading them.
    Dismiss,
}

/// `file` limits a retry or a dismissal to the file with that name.
pub(crate) async fn apply(user: &User, name: &str, action: PipeAction, file: Option<&str>) -> Result<()> {
    let files = file.map(|file| format!(" FILES = ({})", literal(file))).unwrap_or_default();
    let clause = match action {
        PipeAction::Pause => "SET PIPE_EXECUTION_PAUSED = TRUE".to_owned(),
        PipeAction::Resume => "SET PIPE_EXECUTION_PAUSED = FALSE".to_owned(),
        PipeAction::Retry => format!("RETRY{files}"),
        PipeAction::Refresh => "REFRESH".to_owned(),
        PipeAction::Dismiss => format!("DISMISS{files}"),
    };
    user.run(format!("ALTER PIPE {} {clause}", identifier(name))).await
}
