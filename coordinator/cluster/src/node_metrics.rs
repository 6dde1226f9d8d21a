//! Node metrics that are sampled periodically: the log position, disk space and queries.
//!
//! Counters are initialized to zero at startup, so that their first increment is visible.

use std::path::PathBuf;
use std::time::Duration;

use metrics::{counter, gauge, histogram};
use stevedore_types::ErrorKind;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::worker_group::WorkerGroup;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::node_stats::NodeStats;
use crate::replica::Replica;

const EVERY: Duration = Duration::from_secs(1);
/// Counters without labels. Those with labels are initialized separately.
const COUNTERS: [&str; 11] = [
    "stevedore_backup_failures_total",
    "stevedore_commit_conflicts_total",
    "stevedore_compactions_total",
    "stevedore_files_swept_total",
    "stevedore_listed_files_total",
    "stevedore_lost_slices_total",
    "stevedore_lost_workers_total",
    "stevedore_rows_loaded_total",
    "stevedore_snapshots_expired_total",
    "stevedore_task_ticks_total",
    "stevedore_unused_files_deleted_total",
];

/// Updates the metrics until shutdown.
pub async fn keep(replica: Replica, node_stats: NodeStats, data_dir: PathBuf, shutdown: CancellationToken) {
    let _disk = AbortOnDropHandle::new(tokio::spawn(node_stats.disk.clone().watch(data_dir)));
    let warehouse = node_stats.warehouse.clone();
    let _warehouse = AbortOnDropHandle::new(tokio::spawn(async move { warehouse.watch().await }));
    for name in COUNTERS {
        counter!(name).increment(0);
    }
    for phase in ["listing", "waiting", "committing"] {
        let _ = histogram!("stevedore_load_phase_seconds", "phase" => phase);
    }
    for operation in ["write", "install"] {
        let _ = histogram!("stevedore_raft_snapshot_seconds", "operation" => operation);
    }
    for outcome in ["committed", ErrorKind::Conflict.as_str(), ErrorKind::OutcomeUnknown.as_str()] {
        counter!("stevedore_catalog_commits_total", "outcome" => outcome).increment(0);
    }
    for outcome in ["succeeded", "failed", "cancelled", "skipped"] {
        counter!("stevedore_task_runs_total", "outcome" => outcome).increment(0);
    }
    for outcome in ["committed", "aborted", "cancelled"] {
        counter!("stevedore_jobs_ended_total", "outcome" => outcome).increment(0);
    }
    let mut rounds = tokio::time::interval(EVERY);
    rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = rounds.tick() => set(&replica, &node_stats),
        }
    }
}

fn set(replica: &Replica, node_stats: &NodeStats) {
    let status = replica.status().borrow().clone();
    let is = |fact: bool| f64::from(u8::from(fact));
    let level = KNOWN_LEVEL.to_string();
    gauge!("stevedore_build_info", "version" => env!("CARGO_PKG_VERSION"), "feature_level" => level).set(1.0);
    gauge!("stevedore_raft_leader").set(is(status.leads_with_current_state));
    gauge!("stevedore_raft_has_leader").set(is(status.leader.is_some()));
    gauge!("stevedore_raft_voters").set(status.membership.voters.len() as f64);
    gauge!("stevedore_raft_term").set(status.term as f64);
    gauge!("stevedore_raft_commit_index").set(status.commit as f64);
    gauge!("stevedore_raft_applied_index").set(status.applied as f64);
    gauge!("stevedore_raft_log_entries").set(status.last_index.saturating_sub(status.first_index) as f64);
    if let Some(space) = node_stats.disk.space() {
        gauge!("stevedore_disk_free_bytes").set(space.free as f64);
        gauge!("stevedore_disk_size_bytes").set(space.size as f64);
    }
    gauge!("stevedore_warehouse_available").set(is(node_stats.warehouse.outage().is_none()));
    if let Some((created_on_ms, size)) = node_stats.backups.lock().newest {
        gauge!("stevedore_last_backup_timestamp_seconds").set(created_on_ms as f64 / 1000.0);
        gauge!("stevedore_last_backup_bytes").set(size as f64);
    }
    let mut queries = node_stats.queries.wanted();
    queries.entry(WorkerGroup::default()).or_default();
    for (group, wanted) in queries {
        gauge!("stevedore_queries", "warehouse" => group.to_string()).set(f64::from(wanted));
    }
}
