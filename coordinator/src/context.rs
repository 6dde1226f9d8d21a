//! What work on jobs and tables needs: the state, the stores, the committer and the workers.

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
    /// The state.
    pub replica: Replica,
    /// Stages and the warehouse.
    pub stores: Arc<Stores>,
    /// Who looks into files.
    pub directory: Arc<WorkerDirectory>,
    /// Tables.
    pub committer: Committer,
    /// Sizes and times.
    pub scheduling: Scheduling,
    /// Who waits to commit to which table.
    pub queues: Arc<TableQueues>,
}

impl Context {
    /// What specs are built from.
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
