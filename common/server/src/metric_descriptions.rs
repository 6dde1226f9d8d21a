//! The meaning of every metric, for the `# HELP` lines of `/metrics`. The manual's list is generated from this file.

#[derive(Clone, Copy)]
enum Kind {
    Counter,
    Gauge,
    Histogram,
}

struct Description {
    kind: Kind,
    /// The name, followed by the names of its labels in braces, if it has any.
    signature: &'static str,
    help: &'static str,
}

const fn counter(signature: &'static str, help: &'static str) -> Description {
    Description { kind: Kind::Counter, signature, help }
}

const fn gauge(signature: &'static str, help: &'static str) -> Description {
    Description { kind: Kind::Gauge, signature, help }
}

const fn histogram(signature: &'static str, help: &'static str) -> Description {
    Description { kind: Kind::Histogram, signature, help }
}

const METRICS: &[Description] = &[
    // All processes.
    gauge("stevedore_build_info{version, feature_level}", "Always 1. The labels identify the binary."),
    histogram(
        "stevedore_load_phase_seconds{phase}",
        "On the leader, the time that a job spends listing, waiting (for a slot) and committing. On a worker, the time that a request or thread spends reading, decoding and writing.",
    ),
    histogram(
        "stevedore_store_request_seconds{method, code}",
        "Time to the first byte of an object store's response. The code is 'none' without a response.",
    ),
    gauge("stevedore_certificate_expires_at_seconds{file}", "When a certificate expires, as Unix time."),
    gauge(
        "stevedore_certificate_refused{file}",
        "1 while the file is invalid and its previous version is in use.",
    ),
    // Coordinators.
    gauge("stevedore_raft_leader", "1 on the leader."),
    gauge("stevedore_raft_has_leader", "1 if a leader is known."),
    gauge("stevedore_raft_commit_index", "The last committed entry of the Raft log."),
    gauge(
        "stevedore_raft_applied_index",
        "The last applied entry. A coordinator's lag is the cluster's highest commit index minus this.",
    ),
    counter("stevedore_raft_proposed_bytes_total", "Bytes of commands proposed to the Raft log."),
    gauge("stevedore_raft_term", "The election term."),
    gauge("stevedore_raft_voters", "Coordinators that vote."),
    gauge("stevedore_raft_log_entries", "The length of the Raft log."),
    histogram("stevedore_raft_snapshot_seconds{operation}", "Time to 'write' or 'install' a Raft snapshot."),
    gauge(
        "stevedore_disk_free_bytes",
        "Free space on the data disk. The log warns below 10% or 10 GiB, whichever is less.",
    ),
    gauge("stevedore_disk_size_bytes", "The size of the data disk."),
    gauge("stevedore_warehouse_available", "0 during an outage of the warehouse."),
    counter("stevedore_statements_total{statement}", "Statements started."),
    gauge("stevedore_queries{warehouse}", "Queries in progress."),
    counter("stevedore_audit_records_dropped_total", "Lost audit records."),
    counter("stevedore_failed_sign_ins_total", "Rejected passwords and tokens. Absent until the first one."),
    // The leader.
    gauge(
        "stevedore_problems{object_type, code, severity}",
        "Open problems, without those that another one explains. SHOW PROBLEMS names their objects.",
    ),
    counter(
        "stevedore_notifications_total{outcome}",
        "Attempts to send to a webhook, 'delivered' or 'failed', and messages that were 'discarded'.",
    ),
    gauge(
        "stevedore_live_jobs{phase}",
        "Unfinished jobs. In the phase 'in_doubt', an external catalog has not confirmed the commit.",
    ),
    gauge("stevedore_oldest_job_seconds{phase}", "The age of the oldest unfinished job."),
    gauge(
        "stevedore_load_progress_ratio{job_id}",
        "The fraction of bytes read, for the 20 oldest loads that have run for over 5 seconds.",
    ),
    counter(
        "stevedore_jobs_ended_total{outcome}",
        "Finished jobs. Those that were 'aborted' loaded nothing.",
    ),
    counter("stevedore_task_runs_total{outcome}", "Finished runs of tasks."),
    counter("stevedore_task_ticks_total", "Times that the schedule of a task came due."),
    counter("stevedore_rows_loaded_total", "Rows loaded."),
    counter("stevedore_listed_files_total", "Files that loads have listed."),
    counter("stevedore_commit_conflicts_total", "Commits retried after a conflict."),
    gauge("stevedore_workers", "Connected workers."),
    gauge("stevedore_warehouse_workers{warehouse}", "Connected workers of each worker group."),
    gauge("stevedore_wanted_slots{warehouse}", "Waiting and running slices."),
    counter("stevedore_lost_workers_total", "Workers that were silent for `lease_ms`."),
    counter("stevedore_lost_slices_total", "The slices of those workers."),
    gauge(
        "stevedore_last_backup_timestamp_seconds",
        "The time of the newest backup, as of the last scheduled one. Absent if there is none.",
    ),
    gauge("stevedore_last_backup_bytes", "The size of that backup."),
    counter("stevedore_backup_failures_total", "Failed scheduled backups. They are retried every minute."),
    gauge("stevedore_feature_level", "The cluster's feature level."),
    counter(
        "stevedore_catalog_commits_total{outcome}",
        "Commits of other engines: 'committed', or the kind of error.",
    ),
    counter("stevedore_files_swept_total", "Leftover files of ended jobs that were deleted."),
    counter(
        "stevedore_unused_files_deleted_total",
        "Files that were deleted because no Iceberg snapshot uses them.",
    ),
    counter("stevedore_snapshots_expired_total", "Expired Iceberg snapshots."),
    counter("stevedore_compactions_total", "Automatic compactions started."),
    // Pipes, on the leader.
    gauge("stevedore_pipe_pending_files{pipe}", "Pending files."),
    gauge("stevedore_pipe_oldest_wait_seconds{pipe}", "How long the oldest pending file has waited."),
    gauge(
        "stevedore_pipe_failed_files{pipe}",
        "Held files that do not load until they change or you retry them.",
    ),
    gauge(
        "stevedore_pipe_skipped_files{pipe}",
        "Held files that changed after they were loaded, and that ON_CHANGE does not load.",
    ),
    gauge("stevedore_pipe_stalled{pipe}", "1 while the pipe cannot load."),
    gauge("stevedore_pipe_paused{pipe}", "1 while the pipe is paused."),
    gauge("stevedore_pipe_idle{pipe}", "1 if no file has arrived for IDLE_ALERT_AFTER."),
    counter("stevedore_pipe_loaded_files_total{pipe}", "Files loaded."),
    counter("stevedore_pipe_loaded_rows_total{pipe}", "Rows loaded."),
    histogram(
        "stevedore_pipe_latency_seconds{pipe}",
        "Time from receipt to commit, for the oldest file of each batch.",
    ),
    counter("stevedore_pipe_listings_total{pipe}", "Listings of the pipe's location."),
    counter(
        "stevedore_pipe_missed_files_total{pipe}",
        "Files that a listing found although no event had announced them.",
    ),
    counter(
        "stevedore_pipe_events_total{integration, outcome}",
        "Messages: 'matched', 'unmatched', 'test', 'ignored', 'unreadable' or 'unauthorized'. Each coordinator counts the webhooks that it receives.",
    ),
    gauge("stevedore_event_source_up{integration}", "0 while a queue cannot be read."),
    // Keyed tables, on the leader.
    gauge("stevedore_keyed_table_lag_seconds{table}", "The age of the oldest change that is not applied."),
    gauge("stevedore_keyed_table_max_delay_seconds{table}", "The table's MAX_DELAY."),
    gauge("stevedore_keyed_table_failing{table}", "1 while refreshes fail or have no workers."),
    counter("stevedore_keyed_table_refreshes_total{table, outcome}", "Refreshes: 'committed' or 'failed'."),
    counter("stevedore_keyed_table_rows_total{table, action}", "Rows 'inserted', 'updated' or 'deleted'."),
    // Bad data, on the leader.
    counter(
        "stevedore_rejected_rows_total{pipe}",
        "Bad rows of files that loaded. The loads of tasks and statements have no pipe label.",
    ),
    counter(
        "stevedore_skipped_files_total{pipe}",
        "Files that were bad or had changed. Retries are not counted.",
    ),
    counter("stevedore_schema_changes_total{pipe}", "Changes by schema evolution."),
    counter(
        "stevedore_load_warnings_total{pipe, code}",
        "Other warnings of loads. `system.load_warnings` names the files.",
    ),
    // Workers.
    gauge("stevedore_worker_connected", "1 while connected to the leader."),
    counter("stevedore_worker_lost_sessions_total", "Disconnections from the leader."),
    gauge("stevedore_worker_slots", "Configured slots."),
    gauge("stevedore_worker_running_slices", "Slices held, including those in extra slots."),
    gauge("stevedore_worker_memory_budget_bytes", "The memory budget."),
    gauge("stevedore_worker_memory_used_bytes", "The part of the budget that is in use."),
    gauge("stevedore_worker_disk_free_bytes", "Free space for spilling."),
    gauge("stevedore_worker_trouble", "1 while other workers are preferred. `system.workers` shows why."),
];

/// Gives the descriptions to the current recorder. A metric still appears only once it has a value.
pub(crate) fn describe_all() {
    for Description { kind, signature, help } in METRICS {
        let name = signature.split_once('{').map_or(*signature, |(name, _labels)| name);
        match kind {
            Kind::Counter => metrics::describe_counter!(name, *help),
            Kind::Gauge => metrics::describe_gauge!(name, *help),
            Kind::Histogram => metrics::describe_histogram!(name, *help),
        }
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    #[test]
    fn a_metric_with_a_value_is_served_with_its_description() {
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            super::describe_all();
            metrics::gauge!("stevedore_pipe_paused", "pipe" => "orders").set(1);
        });
        let page = recorder.handle().render();
        assert!(page.contains("# HELP stevedore_pipe_paused 1 while the pipe is paused.\n"), "{page}");
        assert!(!page.contains("stevedore_raft_term"), "{page}");
    }
}
