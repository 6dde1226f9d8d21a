//! DROP WAREHOUSE, and warehouses that a task names before any worker joins them.
//!
//! Never drops a group that has a live worker. This is checked here because the state does not know which workers are alive.

use stevedore_proto::v1::WorkerStatus;
use stevedore_state::command::Command;
use stevedore_state::worker_groups::require_worker_group;
use stevedore_types::clock::UnixMillis;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::cluster::worker_directory::group_of;
use crate::engine::core::{Engine, Execution};
use crate::engine::session::handle::StatementHandle;

impl Engine {
    /// Registers a warehouse that a task names before any worker joins it.
    pub(crate) async fn expect_workers(&self, group: &WorkerGroup) -> Result<()> {
        if require_worker_group(&*self.replica.read().await?, group).is_err() {
            self.replica.propose(Command::NoteWorkerGroup { group: group.clone() }).await?;
        }
        Ok(())
    }

    pub(crate) async fn drop_warehouse(
        &self,
        handle: &StatementHandle,
        name: &str,
        if_exists: bool,
    ) -> Result<Execution> {
        let group = WorkerGroup::parse(name).map_err(|error| error.about(name))?;
        let is_connected = |worker: &WorkerStatus| worker.connected && group_of(worker) == group;
        if !group.is_default()
            && let Some(worker) = self.workers.listed().await?.into_iter().find(is_connected)
        {
            return Err(Error::conflict(format!(
                "warehouse '{group}' is in use by worker '{}'",
                worker.worker_id
            ))
            .about(name)
            .hint("stop its workers, or start them in another group; then nothing is left to drop"));
        }
        if !if_exists {
            require_worker_group(&*self.replica.read().await?, &group)?;
        }
        self.command(handle, Command::ForgetWorkerGroup { group, unseen_since_ms: UnixMillis::MAX }).await
    }
}
