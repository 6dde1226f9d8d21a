//! A problem as users see it. The comments are the reference of the JSON API.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

pub const DEFAULT_WARNING_HOURS: u32 = 24;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProblemFilter {
    /// Includes the load warnings of this many hours. The default is 24.
    pub warning_hours: Option<u32>,
    /// Also lists the problems of streams, views, stages, warehouses, notification integrations and processes, and the warnings of pipes.
    #[serde(default)]
    pub all_objects: bool,
}

/// The most urgent is first. `failing` is about a task or view, `refresh_failing` and `behind` about a keyed table, and `warning` about any
/// table. `cluster` and `stream` are listed only with `all_objects`. The others are about a pipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    Cluster,
    Stalled,
    Failing,
    RefreshFailing,
    FailedFiles,
    Behind,
    Stream,
    Idle,
    Warning,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ObjectType {
    Coordinator,
    Worker,
    Warehouse,
    Integration,
    Pipe,
    Task,
    Stream,
    #[default]
    Table,
    Stage,
    View,
}

impl ObjectType {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// After an `error`, rows have stopped or soon will. After a `warning`, they may be incomplete or wrong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Severity {
    #[default]
    Error,
    Warning,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

// The defaults let the CLI read the list of a coordinator of version 0.4.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub kind: ProblemKind,
    #[serde(default)]
    pub object_type: ObjectType,
    /// Only for tables and streams.
    pub database: Option<String>,
    pub name: String,
    /// A stable name, such as `files_failed`, or the code of a load warning.
    #[serde(default)]
    pub code: String,
    #[serde(default)]
    pub severity: Severity,
    /// When the problem began.
    pub since: Option<DateTime<Utc>>,
    pub cause: String,
    /// The SQL that resolves the problem, once whatever `cause` names is fixed. For held files, it is the likeliest answer to the
    /// question in `cause`, and may have several statements.
    pub remedy: Option<String>,
    /// `system.fixes` has the other answers to the question in `cause`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_fix: bool,
    /// The statement that hides the problem until it occurs again.
    pub acknowledge: Option<String>,
    /// The id of the load that has the warning.
    pub load: Option<String>,
    /// When the problem last occurred.
    pub time: Option<DateTime<Utc>>,
}
