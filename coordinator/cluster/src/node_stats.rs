//! A coordinator's local status, which is not replicated and which it reports to the others on request: its queries on
//! workers, its disk, the warehouse and the scheduled backups.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_server::timer::Timer;
use stevedore_storage::Store;
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::worker_group::WorkerGroup;

use crate::warehouse_health::WarehouseHealth;

/// A query that found no worker counts as demand for this long, because whatever starts workers polls only occasionally.
const UNSERVED_QUERY_WINDOW: Duration = Duration::from_secs(120);
/// An autoscaler polls any one of the coordinators, so each hears from it only occasionally.
const AUTOSCALER_WINDOW: Duration = Duration::from_secs(1_800);
/// How often the disk is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// A disk is nearly full below this many free bytes, or below a tenth of its size if that is less.
const LOW_DISK_BYTES: u64 = 10 << 30;

/// Clones share the same data.
#[derive(Debug, Clone)]
pub struct NodeStats {
    pub queries: Arc<Queries>,
    pub disk: Arc<Disk>,
    pub warehouse: Arc<WarehouseHealth>,
    pub backups: Arc<Mutex<BackupStatus>>,
}

/// The scheduled backups, as the leader knows them.
#[derive(Debug, Clone, Default)]
pub struct BackupStatus {
    /// The time and size in bytes of the newest backup.
    pub newest: Option<(UnixMillis, u64)>,
    /// Why the last attempt failed.
    pub failure: Option<Error>,
}

impl NodeStats {
    pub fn new(warehouse: Store, timer: Timer) -> Self {
        let warehouse = Arc::new(WarehouseHealth::new(warehouse, timer));
        Self { queries: Arc::default(), disk: Arc::default(), warehouse, backups: Arc::default() }
    }

    /// The problems that need an operator, separated by semicolons; empty if there are none.
    pub fn health_problem(&self) -> String {
        let disk = Some(self.disk.health_problem()).filter(|trouble| !trouble.is_empty());
        let warehouse = self.warehouse.outage().map(|outage| {
            let seconds = self.warehouse.timer().elapsed(outage.since).as_secs();
            format!(
                "the warehouse has been unavailable for {seconds} s: {}",
                outage.error.message_with_context()
            )
        });
        let failure = self.backups.lock().failure.clone();
        let backup =
            failure.map(|error| format!("the scheduled backup failed: {}", error.message_with_context()));
        [disk, warehouse, backup].into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}

#[derive(Debug, Default)]
struct Demand {
    in_flight: u32,
    missed: Option<Instant>,
    /// When an autoscaler last asked how many slots the group needs.
    polled: Option<Instant>,
}

/// How many queries this coordinator has for each group of workers.
#[derive(Debug, Default)]
pub struct Queries(Mutex<BTreeMap<WorkerGroup, Demand>>);

/// Counts a query as running until it is dropped.
#[derive(Debug)]
pub struct QueryGuard {
    queries: Arc<Queries>,
    group: WorkerGroup,
}

impl Drop for QueryGuard {
    fn drop(&mut self) {
        if let Some(demand) = self.queries.0.lock().get_mut(&self.group) {
            demand.in_flight = demand.in_flight.saturating_sub(1);
        }
    }
}

impl Queries {
    /// Starts counting a query, including the time that it waits for a worker.
    pub fn begin(self: &Arc<Self>, group: &WorkerGroup) -> QueryGuard {
        self.0.lock().entry(group.clone()).or_default().in_flight += 1;
        QueryGuard { queries: self.clone(), group: group.clone() }
    }

    /// Records that a query failed because its group has no worker.
    pub(crate) fn miss(&self, group: &WorkerGroup) {
        self.0.lock().entry(group.clone()).or_default().missed = Some(Instant::now());
    }

    /// Records that an autoscaler has asked about a group.
    pub fn note_autoscaler(&self, group: &WorkerGroup) {
        self.0.lock().entry(group.clone()).or_default().polled = Some(Instant::now());
    }

    /// The groups whose workers an autoscaler starts.
    pub fn autoscaled(&self) -> BTreeSet<WorkerGroup> {
        let is_recent =
            |demand: &Demand| demand.polled.is_some_and(|polled| polled.elapsed() < AUTOSCALER_WINDOW);
        self.0.lock().iter().filter(|(_, demand)| is_recent(demand)).map(|(group, _)| group.clone()).collect()
    }

    /// Like [`Queries::wanted`], but keyed by group name, for use in messages.
    pub fn by_name(&self) -> HashMap<String, u32> {
        self.wanted().into_iter().map(|(group, wanted)| (group.to_string(), wanted)).collect()
    }

    /// The number of worker slots that the queries need, by group.
    pub fn wanted(&self) -> BTreeMap<WorkerGroup, u32> {
        let wanted = |demand: &Demand| {
            let is_missed = demand.missed.is_some_and(|missed| missed.elapsed() < UNSERVED_QUERY_WINDOW);
            demand.in_flight.max(u32::from(is_missed))
        };
        self.0.lock().iter().map(|(group, demand)| (group.clone(), wanted(demand))).collect()
    }
}

/// Disk space, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub size: u64,
}

impl Space {
    fn is_scarce(self) -> bool {
        self.free < (self.size / 10).min(LOW_DISK_BYTES)
    }
}

/// The last measured space on the disk of the data directory.
#[derive(Debug, Default)]
pub struct Disk(Mutex<Option<Space>>);

impl Disk {
    /// The latest measurement.
    pub fn space(&self) -> Option<Space> {
        *self.0.lock()
    }

    /// The problem that needs an operator; empty if there is none.
    pub fn health_problem(&self) -> String {
        match self.space().filter(|space| space.is_scarce()) {
            Some(space) => {
                format!("the disk of the data directory is nearly full, {} MiB are left", space.free >> 20)
            }
            None => String::new(),
        }
    }

    /// Polls the disk until the future is dropped. A full disk terminates the process, so this warns well in advance.
    pub async fn watch(self: Arc<Self>, folder: PathBuf) {
        let mut was_scarce = false;
        loop {
            let path = folder.clone();
            // A hanging disk must not block other tasks.
            let found = tokio::task::spawn_blocking(move || measure_space(&path)).await.ok().flatten();
            *self.0.lock() = found;
            let is_scarce = found.is_some_and(Space::is_scarce);
            if let Some(space) = found.filter(|_| is_scarce && !was_scarce) {
                let (folder, free_mib) = (folder.display(), space.free >> 20);
                tracing::warn!(%folder, free_mib, "the disk is nearly full: the coordinator exits if it runs out of space");
            }
            was_scarce = is_scarce;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn measure_space(folder: &Path) -> Option<Space> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Some(Space { free: bytes(disk.f_bavail), size: bytes(disk.f_blocks) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn demand_counts_running_and_recently_unserved_queries() {
        let queries = Arc::new(Queries::default());
        let etl = WorkerGroup::parse("etl").unwrap();
        let wanted = |group: &WorkerGroup| queries.wanted().get(group).copied().unwrap_or_default();
        assert_eq!(wanted(&etl), 0);
        let (first, second) = (queries.begin(&etl), queries.begin(&etl));
        assert_eq!((wanted(&etl), wanted(&WorkerGroup::default())), (2, 0));
        drop(first);
        queries.miss(&etl);
        assert_eq!(wanted(&etl), 1);
        drop(second);
        assert_eq!(wanted(&etl), 1);
    }

    #[test]
    fn low_disk_threshold_is_a_tenth_capped_at_ten_gib() {
        let is_scarce = |free, size| Space { free, size }.is_scarce();
        assert!(is_scarce(99, 1_000) && !is_scarce(100, 1_000));
        assert!(is_scarce(LOW_DISK_BYTES - 1, 1 << 50) && !is_scarce(LOW_DISK_BYTES, 1 << 50));
    }

    #[test]
    fn disk_reports_its_space() {
        let space = measure_space(&std::env::temp_dir()).unwrap();
        assert!(space.size > 0 && space.free <= space.size);
        assert_eq!(measure_space(Path::new("/no/such/folder")), None);
    }
}
