//! The open problems that the leader has recorded, their announcements, and the acknowledgements of users. Feature level 4.
//!
//! Whether a problem exists is never decided here: it follows from the rest of the state, and from the processes that are
//! running. These records add what must survive a change of leader: since when it has been open, and which webhooks have received it.

mod announcements;
mod command;
mod keys;
mod renames;
mod stage_surveys;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{StageId, StreamId, TableId};

pub use self::announcements::{
    Announcement, DeliveryFailure, Notice, Phase, announcement, delivery_failure, unsent_announcements,
};
pub(crate) use self::announcements::{forget_delivery_failure, forget_integration};
pub use self::command::ProblemCommand;
pub(crate) use self::command::run;
pub use self::renames::{FormerName, Takeover, change_table_takeover, former_name, takeover};
pub(crate) use self::renames::{before_rename, before_swap};
pub use self::stage_surveys::{StageSurvey, stage_survey, stage_surveys};
use crate::catalog::views::ViewId;
use crate::keys::{read, read_all};
use crate::pipes::PipeId;
use crate::view::ReadView;

/// The feature level from which problems are recorded.
pub const LEVEL: u32 = 4;

/// The object that has a problem.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Coordinator(u64),
    Worker(String),
    Warehouse(String),
    Integration(String),
    Pipe(PipeId),
    /// By name, because OR REPLACE changes its id.
    Task(String),
    Stream(StreamId),
    Table(TableId),
    /// Feature level 5.
    Stage(StageId),
    /// Feature level 7.
    View(ViewId),
}

/// An object has at most one open problem with each code.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProblemKey {
    pub subject: Subject,
    pub code: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenProblem {
    pub key: ProblemKey,
    /// A problem that opens again has a new number.
    pub number: u64,
    pub since_ms: UnixMillis,
}

/// Hides a problem until it occurs again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    pub key: ProblemKey,
    /// The last occurrence that is hidden, such as the number of a warning or of a run.
    pub occurrence: u64,
}

pub fn open_problems(view: &dyn ReadView) -> Result<Vec<OpenProblem>> {
    read_all(view, &keys::problems())
}

pub fn acknowledgements(view: &dyn ReadView) -> Result<Vec<Acknowledgement>> {
    read_all(view, &keys::acknowledgements())
}

pub(crate) fn is_acknowledged(view: &dyn ReadView, key: &ProblemKey, occurrence: u64) -> Result<bool> {
    let last: Option<Acknowledgement> = read(view, &keys::acknowledgement(key))?;
    Ok(last.is_some_and(|last| occurrence <= last.occurrence))
}
