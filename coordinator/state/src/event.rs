//! What changed, for those who watch: schedulers, waiting clients, caches. Events carry no content;
//! the state is the truth.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{JobId, SliceIndex, TableId};

use crate::jobs::JobPhase;

/// Something changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A job began, moved on, or made progress.
    JobChanged {
        job: JobId,
        /// Its phase now.
        phase: JobPhase,
    },
    /// A slice was added, leased, released or accepted.
    SliceChanged { job: JobId, slice: SliceIndex },
    /// A table was created, dropped, renamed or committed to.
    TableChanged { table: TableId },
    /// A database, connection, stage, file format or notification integration changed.
    CatalogChanged,
    /// A scheduled task changed, or a run of one began or ended.
    TasksChanged,
    /// A coordinator joined, was removed, or said where it answers now.
    MembersChanged,
    /// Secrets are sealed with another key, or an older one is not needed any more.
    SealingKeysChanged,
}
