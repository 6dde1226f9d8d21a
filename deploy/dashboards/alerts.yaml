# Alert rules for Prometheus. Each says what users notice and what to do first.
# The labels `namespace` and `job` identify a cluster: give each cluster in one Prometheus its own pair.
groups:
  - name: stevedore
    rules:
      - alert: StevedoreNoLeader
        expr: max by (namespace, job) (stevedore_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No coordinator leads, so nothing is loaded or changed
          description: Start coordinators until more than half of them run, and look into the log of one.
      - alert: StevedoreCoordinatorAway
        expr: max by (namespace, job) (stevedore_raft_voters) > count by (namespace, job) (stevedore_raft_term)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A coordinator is away
          description: The others go on. `stevedore status` names it; with one more away nothing can be written.
      - alert: StevedoreCoordinatorBehind
        expr: max by (namespace, job) (stevedore_raft_commit_index) - on (namespace, job) group_right () stevedore_raft_applied_index > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Coordinator {{ $labels.instance }} is {{ $value }} entries behind
          description: Its disk or its network is slower than those of the others.
      - alert: StevedoreDiskNearlyFull
        expr: stevedore_disk_free_bytes / stevedore_disk_size_bytes < 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of coordinator {{ $labels.instance }} has {{ $value | humanizePercentage }} left
          description: A full disk ends the coordinator. Enlarge the volume, or lower job_history_days.
      - alert: StevedoreNoBackup
        expr: >-
          time() - max by (namespace, job) (stevedore_last_backup_timestamp_seconds) > 2 * 86400
          or sum by (namespace, job) (increase(stevedore_backup_failures_total[10m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The newest backup is older than two days, or scheduled backups keep failing
          description: "`stevedore status` and the leader's log show the error. `stevedore backup` makes a backup."
      - alert: StevedoreWarehouseUnavailable
        expr: stevedore_warehouse_available == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Coordinator {{ $labels.instance }} cannot use the warehouse, so jobs wait and then fail
          description: "`stevedore status` shows the error. Check the object store, the network and the keys in warehouse_options."
      - alert: StevedoreNoWorkers
        expr: >-
          max by (namespace, job, warehouse) (stevedore_wanted_slots) > 0
          and max by (namespace, job, warehouse) (stevedore_warehouse_workers) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Jobs wait, and warehouse {{ $labels.warehouse }} has no worker
          description: Start a worker of this group.
      - alert: StevedoreWorkerWithoutCoordinator
        expr: stevedore_worker_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Worker {{ $labels.instance }} has no session with a coordinator
          description: Check the addresses in its `coordinators`, and the network between them.
      - alert: StevedoreWorkerInTrouble
        expr: stevedore_worker_trouble == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Worker {{ $labels.instance }} has little disk or memory left
          description: "`trouble` in system.workers says what to do."
      - alert: StevedoreJobStuck
        expr: max by (namespace, job, phase) (stevedore_oldest_job_seconds) > 6 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A job has been {{ $labels.phase }} since {{ $value | humanizeDuration }}
          description: "`stevedore status` lists the jobs with their progress."
      - alert: StevedoreJobsFail
        expr: sum by (namespace, job) (increase(stevedore_jobs_ended_total{outcome="aborted"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} jobs were aborted in the last 15 minutes"
          description: Nothing of them was loaded. The error is in the job, and in the log of the leader.
      - alert: StevedoreTasksFail
        expr: sum by (namespace, job) (increase(stevedore_task_runs_total{outcome="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} runs of scheduled tasks failed in the last 15 minutes"
          description: SHOW TASKS and the history of the task say why.
      - alert: StevedoreStoreRefuses
        expr: sum by (namespace, job, code) (rate(stevedore_store_request_seconds_count{code=~"4(01|03|29)|5..|none"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Object stores answer {{ $value | humanize }} requests a second with {{ $labels.code }}
          description: 401 and 403 are about keys, 429 and 503 about load; `none` is no answer at all.
      - alert: StevedoreCertificateExpires
        expr: stevedore_certificate_expires_at_seconds - time() < 7 * 24 * 3600 or stevedore_certificate_refused == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within a week, or its new one cannot be used
          description: Put a new pair into {{ $labels.file }} and its key. The log says what is wrong with one.
      - alert: StevedoreAway
        # A cluster that was deleted on purpose stops firing after a day, unless it was the only one.
        expr: >-
          absent(stevedore_raft_term)
          or count by (namespace, job) (max_over_time(stevedore_raft_term[1d]))
          unless count by (namespace, job) (stevedore_raft_term)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No coordinator answers Prometheus
          description: Either none runs, or Prometheus does not reach their HTTP port.
