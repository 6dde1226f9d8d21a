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

    /// An outage that a job waits for, or workers that are all too old for it.
    pub fn obstacle(&self, id: JobId) -> Result<Option<Error>> {
        let Some(job) = jobs::job(&*self.context.replica.local(), id)? else { return Ok(None) };
        let needed = self.levels.lock().get(&id).copied().unwrap_or_default();
        let of_group = self.workers.views(|_| false).into_iter().filter(|worker| worker.group == job.group);
        if of_group.map(|worker| worker.level).max().is_some_and(|level| level < needed) {
            let error =
                format!("job {id} has options that the workers of warehouse '{}' are too old for", job.group);
            return Ok(Some(Error::unavailable(error).hint("upgrade the workers")));
        }
        Ok(self.outages.cause_of_wait(&job))
    }
}
