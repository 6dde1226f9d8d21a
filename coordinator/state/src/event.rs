//! Change notifications for watchers such as schedulers, waiting clients and caches. Events carry no content: the state is the
//! source of truth.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{JobId, SliceIndex, TableId};

use crate::jobs::JobPhase;
use crate::pipes::PipeId;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A job was created, changed phase, or made progress.
    JobChanged {
        job: JobId,
        /// The job's current phase.
        phase: JobPhase,
    },
    /// A slice was added, leased, released or accepted.
    SliceChanged { job: JobId, slice: SliceIndex },
    /// A table was created, dropped, renamed or committed to.
    TableChanged { table: TableId },
    /// A database, connection, stage, file format, pipe or notification integration changed.
    CatalogChanged,
    /// A scheduled task changed, or one of its runs started or ended.
    TasksChanged,
    /// A coordinator joined, was removed, or reported a new address.
    MembersChanged,
    /// The sealing key changed, or an older key was retired.
    SealingKeysChanged,
    /// The files or the progress of a pipe changed.
    PipeChanged { pipe: PipeId },
}
