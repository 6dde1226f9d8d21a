//! The shared dependencies of work on jobs and tables: the state, the stores, the committer and the workers.

use std::sync::Arc;

use stevedore_state::jobs::{self, JobSpec};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::cluster::replica::Replica;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::config::Scheduling;
use crate::jobs::planner::plan::JobPlan;
use crate::jobs::planner::spec::SpecContext;
use crate::tables::committer::Committer;
use crate::tables::stores::Stores;
use crate::tables::table_queues::TableQueues;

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

impl Context {
    /// The context for building specs.
    pub fn spec_context(&self) -> SpecContext<'_> {
        SpecContext { stores: &self.stores, committer: &self.committer, scheduling: &self.scheduling }
    }

    pub(crate) fn spec(&self, job: JobId) -> Result<JobSpec> {
        jobs::job_spec(&*self.replica.local(), job)?
            .ok_or_else(|| Error::internal(format!("job {job} has no specification")))
    }

    pub(crate) async fn plan(&self, spec: &JobSpec) -> Result<JobPlan> {
        JobPlan::load(&spec.plan, self.stores.warehouse().store()).await
    }
}
