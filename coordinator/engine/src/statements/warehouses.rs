//! DROP WAREHOUSE, and warehouses that a task or pipe names before any worker joins them.
//!
//! Never drops a group that has a live worker. This is checked here because the state does not know which workers are alive.

use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::worker_directory::group_of;
use stevedore_proto::v1::WorkerStatus;
use stevedore_state::command::Command;
use stevedore_state::worker_groups::require_worker_group;
use stevedore_types::clock::UnixMillis;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::listing::warehouses::awaits;

impl Engine {
    /// Registers a warehouse that a task or pipe names before any worker joins it.
    pub(crate) async fn expect_workers(&self, name: Option<&str>) -> Result<()> {
        let Some(name) = name else { return Ok(()) };
        let group = WorkerGroup::parse(name).map_err(|error| error.about(name))?;
        if require_worker_group(&*self.replica.read().await?, &group).is_err() {
            self.replica.propose(Command::NoteWorkerGroup { group }).await?;
        }
        Ok(())
    }

    /// A note for the client that `subject` will wait, if no worker has joined the warehouse yet.
    pub(crate) async fn note_of_warehouse(
        &self,
        name: Option<&str>,
        subject: &str,
    ) -> Result<Option<String>> {
        let group = name.map(WorkerGroup::parse).transpose()?;
        let Some(group) = group.filter(|group| !group.is_default()) else { return Ok(None) };
        let view = self.replica.read().await?;
        let is_new = require_worker_group(&*view, &group).is_err();
        let waits = is_new || self.listings.awaited(&*view).await?.remark(&group).is_some();
        Ok(waits.then(|| format!("{}: {subject} will wait for one", awaits(&group))))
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
        self.proposer
            .command(handle, Command::ForgetWorkerGroup { group, unseen_since_ms: UnixMillis::MAX })
            .await
    }
}
