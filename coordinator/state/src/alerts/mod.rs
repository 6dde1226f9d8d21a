//! What webhooks receive, and the objects that name one in ERROR_INTEGRATION.
//!
//! Up to feature level 6, the commands of such an object also queued alerts: in groups (`outbox`, `store`), or one by one
//! (`pipes::alerts`, `tasks::alerts`). Nothing reads those queues. Their code only replays released logs, so it never changes,
//! and the migration to level 7 deletes their records.

mod keys;
mod options;
mod outbox;
mod store;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TableId;

pub(crate) use self::options::set_options;
pub use self::options::{AlertOptions, Watch, options};
pub(crate) use self::store::{
    delete_queues, end, forget, has_queues, on_failed_refresh, on_warning, prolong, raise, resolve, seal,
};
use crate::accounts::sponsors::{Reference, ReferenceKind};
use crate::pipes::AlertKind;
use crate::tasks::Run;
use crate::view::ReadView;
use crate::warnings::Warning;
use crate::{keyed, pipes, tasks};

/// By name, so that a task that is fixed with OR REPLACE announces its recovery.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sender {
    Pipe(String),
    Task(String),
    /// By id, because tables can be renamed.
    KeyedTable(TableId),
}

impl Sender {
    /// Its current ERROR_INTEGRATION.
    pub fn integration(&self, view: &dyn ReadView) -> Result<Option<String>> {
        Ok(match self {
            Self::Pipe(name) => pipes::pipe(view, name)?.and_then(|pipe| pipe.definition.error_integration),
            Self::Task(name) => tasks::task(view, name)?.and_then(|task| task.definition.error_integration),
            Self::KeyedTable(table) => match keyed::keyed_table(view, *table)? {
                Some(found) if keyed::record(view, *table)?.dropped_on_ms.is_none() => {
                    found.options.error_integration
                }
                _ => None,
            },
        })
    }

    pub fn reference(&self) -> Reference {
        match self {
            Self::Pipe(name) => ReferenceKind::PipeAlerts.of(name),
            Self::Task(name) => ReferenceKind::TaskAlerts.of(name),
            Self::KeyedTable(table) => Reference::keyed_alerts(*table),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    FailedFiles,
    Stalled,
    Idle,
    FailedRuns,
    RejectedRows,
    SkippedFiles,
    SchemaChanges,
    Warnings,
    Recoveries,
}

impl Kind {
    /// `None` if the code is only information.
    pub fn of_code(code: &Code) -> Option<Self> {
        if *code == Code::REJECTED_ROWS {
            Some(Self::RejectedRows)
        } else if [Code::SKIPPED_FILE, Code::CHANGED_FILE, Code::NOW_EMPTY].contains(code) {
            Some(Self::SkippedFiles)
        } else if *code == Code::SCHEMA_CHANGED {
            Some(Self::SchemaChanges)
        } else {
            code.is_warning().then_some(Self::Warnings)
        }
    }

    /// Whether a later load without such an alert is a recovery.
    pub(crate) fn ends_with_good_load(self) -> bool {
        matches!(self, Self::RejectedRows | Self::SkippedFiles | Self::Warnings)
    }
}

/// One occurrence in a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Detail {
    FailedFile { name: String, error: String },
    Stalled { error: String },
    Idle { since_ms: UnixMillis },
    FailedRun(Box<Run>),
    Warning(Box<Warning>),
    Recovered { from: Kind, since_ms: UnixMillis },
}

impl Detail {
    pub(crate) fn of_pipe(alert: &AlertKind) -> (Kind, Vec<Self>) {
        match alert.clone() {
            AlertKind::FilesFailed(files) => (
                Kind::FailedFiles,
                files.into_iter().map(|(name, error)| Self::FailedFile { name, error }).collect(),
            ),
            AlertKind::Stalled { error } => (Kind::Stalled, vec![Self::Stalled { error }]),
            AlertKind::Idle { since_ms } => (Kind::Idle, vec![Self::Idle { since_ms }]),
        }
    }

    /// Whether it would tell the reader of `other` nothing new.
    fn repeats(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::FailedRun(a), Self::FailedRun(b)) => a.error == b.error && a.remark == b.remark,
            (Self::Warning(a), Self::Warning(b)) => {
                (a.table, &a.file, &a.message) == (b.table, &b.file, &b.message)
            }
            _ => self == other,
        }
    }
}
