//! Warehouses as rows: the worker groups in the state, and the workers that the leader lists.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stevedore_bind::columns::statements::WAREHOUSES;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::worker_directory::group_of;
use stevedore_proto::v1::WorkerStatus;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::view::ReadView;
use stevedore_state::worker_groups::worker_groups;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::worker_group::WorkerGroup;

use super::Listings;
use super::like::Like;

/// How long a request for a job waits to learn whether the job has workers.
const WORKER_LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// The totals over the workers of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Sums {
    workers: i64,
    cores: i64,
    slots: i64,
    running: i64,
}

/// Every known group, by name, with the totals over its connected workers.
fn sums(
    known: impl IntoIterator<Item = WorkerGroup>,
    listed: &[WorkerStatus],
) -> BTreeMap<WorkerGroup, Sums> {
    let mut all: BTreeMap<WorkerGroup, Sums> =
        known.into_iter().map(|group| (group, Sums::default())).collect();
    for worker in listed.iter().filter(|worker| worker.connected) {
        let sums = all.entry(group_of(worker)).or_default();
        sums.workers += 1;
        sums.cores += i64::from(worker.cores);
        sums.slots += i64::from(worker.slots);
        sums.running += i64::from(worker.running);
    }
    all
}

fn row(group: &WorkerGroup, sums: Sums, created_on_ms: Option<UnixMillis>) -> Vec<Value> {
    vec![
        group.as_str().into(),
        if sums.workers > 0 { "Running" } else { "No workers" }.into(),
        sums.workers.into(),
        sums.cores.into(),
        sums.slots.into(),
        sums.running.into(),
        created_on_ms.into(),
    ]
}

/// The remark about a task's warehouse that has no workers yet.
pub(crate) fn awaits(group: &WorkerGroup) -> String {
    format!("no worker of warehouse '{group}' has joined yet")
}

/// Warehouses that only tasks have named so far.
#[derive(Debug, Default)]
pub(crate) struct Awaited(BTreeSet<WorkerGroup>);

impl Awaited {
    /// The remark about a warehouse, if it is one of these.
    pub(crate) fn remark(&self, group: &WorkerGroup) -> Option<String> {
        self.0.contains(group).then(|| awaits(group))
    }
}

impl Listings {
    /// The warehouses that no worker has joined yet. The state records only when a group became known and when one of its
    /// workers was seen; only the leader knows which workers are alive.
    pub(crate) async fn awaited(&self, view: &dyn ReadView) -> Result<Awaited> {
        let mut groups: BTreeSet<WorkerGroup> = worker_groups(view)?
            .into_iter()
            .filter(|known| known.seen_ms == known.created_on_ms)
            .map(|known| known.group)
            .collect();
        if !groups.is_empty() {
            for worker in self.context.directory.listed().await?.iter().filter(|worker| worker.connected) {
                groups.remove(&group_of(worker));
            }
        }
        Ok(Awaited(groups))
    }

    /// Whether a task's warehouse is one that no worker has joined yet.
    pub async fn awaits_workers(&self, group: &WorkerGroup) -> Result<bool> {
        Ok(self.awaited(&*self.context.replica.local()).await?.remark(group).is_some())
    }

    /// Describes what a job is waiting for while its group has no worker. Empty if the group has one, or if that is unknown.
    pub async fn lacking(&self, group: &WorkerGroup) -> String {
        match self.warehouses_with_workers().await {
            Some(groups) if !groups.contains(group) => format!("a worker of warehouse '{group}'"),
            _ => String::new(),
        }
    }

    /// `None` if the leader does not respond promptly.
    pub(crate) async fn warehouses_with_workers(&self) -> Option<BTreeSet<WorkerGroup>> {
        let listed =
            tokio::time::timeout(WORKER_LOOKUP_TIMEOUT, self.context.directory.listed()).await.ok()?.ok()?;
        Some(listed.iter().filter(|worker| worker.connected && !worker.stopping).map(group_of).collect())
    }

    pub(crate) async fn show_warehouses(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let all = self.warehouse_rows(&rights).await?;
        let rows: Vec<_> =
            all.into_iter().filter(|(name, _)| like.matches(name)).map(|(_, row)| row).collect();
        Execution::rows(WAREHOUSES, &rows)
    }

    /// The warehouses that a user may use, by name.
    pub(crate) async fn warehouse_rows(&self, rights: &Rights) -> Result<Vec<(String, Vec<Value>)>> {
        let mut created: BTreeMap<WorkerGroup, Option<UnixMillis>> =
            BTreeMap::from([(WorkerGroup::default(), None)]);
        for known in worker_groups(&**rights.view())? {
            created.insert(known.group, Some(known.created_on_ms));
        }
        let sums = sums(created.keys().cloned(), &self.context.directory.listed().await?);
        let row = |(group, sums): (WorkerGroup, Sums)| {
            let created_on_ms = created.get(&group).copied().flatten();
            (group.to_string(), row(&group, sums, created_on_ms))
        };
        let mut rows = Vec::with_capacity(sums.len());
        for (group, sums) in sums {
            if rights.sees(&Object::Warehouse(group.clone()))? {
                rows.push(row((group, sums)));
            }
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn worker(group: &str, connected: bool) -> WorkerStatus {
        WorkerStatus {
            group: group.to_owned(),
            connected,
            cores: 4,
            slots: 2,
            running: 1,
            ..WorkerStatus::default()
        }
    }

    #[test]
    fn a_group_is_shown_without_workers_and_counts_those_that_are_connected() {
        let group = |name: &str| WorkerGroup::parse(name).unwrap();
        let listed = [worker("default", true), worker("", true), worker("etl", true), worker("etl", false)];
        let sums = sums([WorkerGroup::default(), group("idle")], &listed);
        let names: Vec<&str> = sums.keys().map(WorkerGroup::as_str).collect();
        assert_eq!(names, ["default", "etl", "idle"]);
        let of = |name: &str| sums[&group(name)];
        assert_eq!(of("default"), Sums { workers: 2, cores: 8, slots: 4, running: 2 });
        assert_eq!(of("etl"), Sums { workers: 1, cores: 4, slots: 2, running: 1 });
        assert_eq!(of("idle"), Sums::default());
    }
}
