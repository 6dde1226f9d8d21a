//! Per-table commit queues and locks.
//!
//! Each table has a queue of append-only jobs, and a lock that one commit holds at a time.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_state::jobs::JobSpec;
use stevedore_types::Result;
use stevedore_types::ids::{JobId, TableId};
use tokio::sync::oneshot;

use crate::committer::Append;

/// The maximum number of jobs that commit together.
pub const MAX_GROUP_SIZE: usize = 128;
/// A version costs the same for one job as for a hundred. After a group commit, the next group waits for more jobs for this
/// multiple of the commit's duration, up to a limit that clients do not notice.
const GATHER_TIMES: u32 = 2;
const MAX_GATHER_TIME: Duration = Duration::from_millis(50);
/// The maximum number of tables whose idle queues are kept.
const MAX_IDLE: usize = 1024;

/// The commit queues, by table.
#[derive(Default)]
pub struct TableQueues(Mutex<HashMap<TableId, Arc<TableQueue>>>);

/// The jobs and statements that are waiting to commit to a table.
#[derive(Default)]
pub struct TableQueue {
    /// The commit lock, granted in request order.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    /// The lock for statements that change rows, which they take before reading them.
    pub(crate) row_change_lock: Arc<tokio::sync::Mutex<()>>,
    /// The time until which the next group may wait for more jobs.
    gathers_until: Mutex<Option<Instant>>,
    appends: Mutex<Vec<QueuedAppend>>,
}

/// A job with rows to add.
pub struct QueuedAppend {
    pub job: JobId,
    pub spec: JobSpec,
    pub append: Append,
    /// Notified once the job has ended, or with the reason why it cannot commit.
    pub done: oneshot::Sender<Result<()>>,
}

impl TableQueues {
    pub fn of(&self, table: TableId) -> Arc<TableQueue> {
        let mut queues = self.0.lock();
        if queues.len() > MAX_IDLE {
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        queues.entry(table).or_default().clone()
    }
}

impl TableQueue {
    pub fn add(&self, waiting: QueuedAppend) {
        self.appends.lock().push(waiting);
    }

    /// Records a commit of `jobs` jobs.
    pub fn committed(&self, jobs: usize, began: Instant, now: Instant) {
        *self.gathers_until.lock() =
            (jobs > 1).then(|| now + ((now - began) * GATHER_TIMES).min(MAX_GATHER_TIME));
    }

    /// Whether the next group should wait for more of the table's `live` jobs. A single writer never waits.
    pub fn gathers(&self, live: usize, now: Instant) -> bool {
        self.gathers_until.lock().is_some_and(|until| now < until)
            && self.appends.lock().len() < live.min(MAX_GROUP_SIZE) * 3 / 4
    }

    /// The next jobs that can commit together. Of the jobs that consume the same stream, only one is included. Jobs that no
    /// longer
    /// have a waiter are skipped: when a leader's term ends, its commits are abandoned at any point, and the next term queues
    /// the
    /// same jobs again.
    pub fn next_group(&self) -> Vec<QueuedAppend> {
        let mut consumed = BTreeSet::new();
        let mut group = Vec::new();
        let mut appends = self.appends.lock();
        let mut rest = Vec::new();
        for waiting in appends.drain(..).filter(|waiting| !waiting.done.is_closed()) {
            let streams = || waiting.spec.consumes.iter().map(|consumed| consumed.stream);
            if group.len() < MAX_GROUP_SIZE && streams().all(|stream| !consumed.contains(&stream)) {
                consumed.extend(streams());
                group.push(waiting);
            } else {
                rest.push(waiting);
            }
        }
        *appends = rest;
        group
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::jobs::JobKind;
    use stevedore_types::worker_group::WorkerGroup;

    use super::*;

    #[test]
    fn commit_batching_waits_only_after_a_group_with_more_jobs_pending() {
        let (queue, start) = (TableQueue::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        queue.committed(1, at(0), at(10));
        assert!(!queue.gathers(50, at(10)));
        queue.committed(2, at(0), at(10));
        assert!(queue.gathers(50, at(29)) && !queue.gathers(50, at(30)));
        assert!(!queue.gathers(1, at(10)));
        queue.committed(2, at(0), at(1_000));
        assert!(!queue.gathers(50, at(1_000) + MAX_GATHER_TIME));
    }

    #[test]
    fn retried_commit_joins_exactly_one_group() {
        let queue = TableQueue::default();
        let job = JobId::generate();
        let add = || {
            let (done, outcome) = oneshot::channel();
            let group = WorkerGroup::default();
            let spec = JobSpec::without_files(JobKind::Insert, String::new(), String::new(), group);
            let append = Append {
                data_files: Vec::new(),
                schema_id: 0,
                spec_id: 0,
                job_id: job.to_string(),
                commit_id: String::new(),
                now_ms: 0,
                summary: Default::default(),
                evolution: None,
                loads: Default::default(),
            };
            queue.add(QueuedAppend { job, spec, append, done });
            outcome
        };
        drop(add());
        let waits = add();
        assert_eq!(queue.next_group().iter().map(|waiting| waiting.job).collect::<Vec<_>>(), [job]);
        drop(waits);
        assert!(queue.next_group().is_empty());
    }
}
