//! What `stevedore status` and the console report about unattended loads. The comments are the reference of the JSON API.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_state::warnings::Warning;
use stevedore_types::clock::UnixMillis;

pub const DEFAULT_WARNING_HOURS: u32 = 24;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProblemFilter {
    /// Includes the load warnings of this many hours. The default is 24.
    pub warning_hours: Option<u32>,
}

/// The most urgent is first. `failing` is about a task, `refresh_failing` and `behind` about a keyed table, `warning` about any
/// table, and the others about a pipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    Stalled,
    Failing,
    RefreshFailing,
    FailedFiles,
    Behind,
    Idle,
    Warning,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub kind: ProblemKind,
    pub database: Option<String>,
    pub name: String,
    pub cause: String,
    pub load: Option<String>,
    pub time: Option<DateTime<Utc>>,
}

impl Problem {
    pub fn new(kind: ProblemKind, name: String, cause: String, time_ms: Option<UnixMillis>) -> Self {
        let time = time_ms.and_then(DateTime::from_timestamp_millis);
        Self { kind, database: None, name, cause, load: None, time }
    }

    /// `last` is the latest of `count` warnings with its code.
    pub fn of_warnings(database: &str, table: &str, count: u64, last: Warning) -> Self {
        let file = last.file.map(|file| format!("file '{file}': ")).unwrap_or_default();
        let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
        let cause = format!("{file}{} ({}{more})", last.message, last.code.as_str());
        Self {
            database: Some(database.to_owned()),
            load: last.job.map(|job| job.to_string()),
            ..Self::new(ProblemKind::Warning, table.to_owned(), cause, Some(last.time_ms))
        }
    }
}
