//! The shared dependencies of work on jobs and tables: the state, the stores, the committer and the workers.

use std::sync::Arc;

use stevedore_cluster::config::Scheduling;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_state::jobs::{self, JobSpec};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::committer::Committer;
use crate::stores::Stores;
use crate::table_queues::TableQueues;

/// What the leader and the engine need for their work on jobs and tables.
#[derive(Clone)]
pub struct Context {
    /// The replicated state.
    pub replica: Replica,
    /// Stages and the warehouse.
    pub stores: Arc<Stores>,
    /// The workers, which inspect files.
    pub directory: Arc<WorkerDirectory>,
    pub committer: Committer,
    /// Size and time limits for scheduling.
    pub scheduling: Scheduling,
    /// The queue of pending commits for each table.
    pub queues: Arc<TableQueues>,
}

/// What slices are built from.
#[derive(Debug, Clone, Copy)]
pub struct SpecContext<'a> {
    pub stores: &'a Stores,
    /// Provides table metadata.
    pub committer: &'a Committer,
    /// Size and time limits.
    pub scheduling: &'a Scheduling,
}

impl Context {
    /// The context for building specs.
    pub fn spec_context(&self) -> SpecContext<'_> {
        SpecContext { stores: &self.stores, committer: &self.committer, scheduling: &self.scheduling }
    }

    pub fn spec(&self, job: JobId) -> Result<JobSpec> {
        jobs::job_spec(&*self.replica.local(), job)?
            .ok_or_else(|| Error::internal(format!("job {job} has no specification")))
    }
}
