//! Why a job makes no progress, as far as only the leader knows.

use stevedore_state::jobs;
use stevedore_types::ids::JobId;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::Driver;

impl Driver {
    pub fn has_workers(&self, group: &WorkerGroup) -> bool {
        self.workers.fleet(group).workers > 0
    }

    /// An outage that a job waits for.
    pub fn obstacle(&self, id: JobId) -> Result<Option<Error>> {
        let Some(job) = jobs::job(&*self.context.replica.local(), id)? else { return Ok(None) };
        Ok(self.outages.cause_of_wait(&job))
    }
}
