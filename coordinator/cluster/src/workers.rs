//! The workers that have a session with this coordinator, and what each runs.
//!
//! Owns the session registry, the slices that each worker holds, and the time of its last heartbeat. Takes registrations,
//! heartbeats and session ends. Provides views for the scheduler, sends messages to workers, and reports expired leases.
//! The registry is in memory only: a new leader starts with none, and rebuilds it as workers register and report what they run.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use stevedore_proto::v1;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{AttemptKey, JobId, SliceIndex, SliceKey, WorkerId};
use stevedore_types::secret::Secret;
use stevedore_types::worker_group::WorkerGroup;
use tokio::sync::mpsc;

/// The workers that a load is planned for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkerCapacity {
    pub workers: u32,
    /// How many slices they can run concurrently.
    pub slots: u32,
}

/// A worker as the scheduler sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerView {
    pub id: WorkerId,
    pub group: WorkerGroup,
    /// The highest feature level that it supports.
    pub level: u32,
    /// How many slices it can run concurrently.
    pub slots: u32,
    /// Slices that it is running, excluding small ones.
    pub running: u32,
    /// Slices of small jobs that it holds.
    pub small: u32,
    /// It has reported a problem, so other workers are preferred.
    pub is_troubled: bool,
}

/// What a worker reported when it registered.
#[derive(Debug, Clone)]
pub struct WorkerInfo {
    pub id: WorkerId,
    /// Identifies the process.
    pub incarnation: String,
    pub flight_address: String,
    pub cores: u32,
    /// How many slices it can run concurrently.
    pub slots: u32,
    /// Its Stevedore version.
    pub version: String,
    pub group: WorkerGroup,
    /// Bytes that its slices share.
    pub memory_budget: u64,
    /// The highest feature level that it supports.
    pub level: u32,
    /// The token for its Flight service.
    pub flight_token: Secret<String>,
    /// The sealing key that the token is derived from.
    pub token_key: String,
}

#[derive(Debug)]
struct Worker {
    info: WorkerInfo,
    session: u64,
    outbox: mpsc::Sender<v1::CoordinatorMessage>,
    running: BTreeMap<AttemptKey, UnixMillis>,
    /// Slices that are being leased to it. Their slots are reserved before the state confirms the lease.
    promised: BTreeSet<SliceKey>,
    /// Whether it has reported its running attempts in this session.
    has_reported: bool,
    last_heard_ms: UnixMillis,
    condition: WorkerHealth,
}

impl Worker {
    fn slices(&self) -> impl Iterator<Item = &SliceKey> {
        self.running.keys().map(|attempt| &attempt.slice).chain(&self.promised)
    }
}

/// A worker's health, from its last heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerHealth {
    /// Bytes of its budget that are in use.
    pub memory_used: u64,
    /// Bytes of disk available for spilling; `None` if not reported.
    pub disk_free: Option<u64>,
    /// Bytes of free memory on its machine or container; `None` if not reported.
    pub memory_free: Option<u64>,
    /// Why other workers should be preferred; empty if it is healthy.
    pub trouble: String,
    /// How long its oldest query has been reading tables.
    pub oldest_read_ms: u64,
    /// It is finishing its current work, and accepts no more.
    pub is_stopping: bool,
}

/// The registry. Cheap to share behind an `Arc`.
#[derive(Debug, Default)]
pub struct Workers {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    workers: BTreeMap<WorkerId, Worker>,
    /// The workers on which each slice of a live job has failed.
    failures: BTreeMap<SliceKey, BTreeSet<WorkerId>>,
    last_session: u64,
}

impl Workers {
    /// Registers a session, replacing any earlier registration of the worker (its old session is dead or will be rejected).
    /// Returns the session number, and the attempts that died with the worker's previous process.
    pub fn register(
        &self,
        info: WorkerInfo,
        outbox: mpsc::Sender<v1::CoordinatorMessage>,
        now_ms: UnixMillis,
    ) -> (u64, Vec<AttemptKey>) {
        let mut inner = self.inner.lock();
        inner.last_session += 1;
        let session = inner.last_session;
        let old = inner.workers.remove(&info.id);
        let same_process = old.as_ref().is_some_and(|old| old.info.incarnation == info.incarnation);
        let held = old.map(|old| old.running).unwrap_or_default();
        let (running, lost) =
            if same_process { (held, Vec::new()) } else { (BTreeMap::new(), held.into_keys().collect()) };
        let worker = Worker {
            session,
            outbox,
            running,
            promised: BTreeSet::new(),
            has_reported: false,
            last_heard_ms: now_ms,
            condition: WorkerHealth::default(),
            info,
        };
        inner.workers.insert(worker.info.id.clone(), worker);
        (session, lost)
    }

    /// Records a heartbeat. Returns false if the session gets no more work and must end, so that the worker registers again.
    #[must_use]
    pub fn heard(&self, info: &WorkerInfo, session: u64, now_ms: UnixMillis) -> bool {
        match self.inner.lock().workers.get_mut(&info.id) {
            Some(worker) if worker.session == session => {
                worker.last_heard_ms = now_ms;
                true
            }
            // If two processes share an id, the older one waits until the newer one is gone. Otherwise they would keep
            // displacing each other.
            Some(worker) => worker.info.incarnation != info.incarnation,
            None => false,
        }
    }

    /// Removes a stopping worker that has ended its session. Slices that it still held may run elsewhere immediately.
    pub fn left(&self, id: &WorkerId, session: u64) {
        let mut inner = self.inner.lock();
        if inner
            .workers
            .get(id)
            .is_some_and(|worker| worker.session == session && worker.condition.is_stopping)
        {
            inner.workers.remove(id);
        }
    }

    /// Closes a session, so that its worker registers again immediately. The worker keeps its slices in the meantime.
    pub fn disconnect(&self, id: &WorkerId, session: u64) {
        if let Some(worker) = self.inner.lock().workers.get_mut(id).filter(|w| w.session == session) {
            // The stream to the worker ends when its last sender is dropped.
            worker.outbox = mpsc::channel(1).0;
        }
    }

    /// Records a worker's health.
    pub fn found(&self, id: &WorkerId, session: u64, condition: WorkerHealth) {
        if let Some(worker) = self.inner.lock().workers.get_mut(id).filter(|w| w.session == session) {
            if worker.condition.trouble.is_empty() && !condition.trouble.is_empty() {
                tracing::warn!(worker = %id, trouble = condition.trouble, "a worker is degraded: other workers are preferred");
            }
            worker.condition = condition;
        }
    }

    /// Records the attempts that a worker reports as running. Returns those that it has lost: they were assigned more than
    /// `patience_ms` ago, and are missing from the report.
    pub fn reconcile(
        &self,
        id: &WorkerId,
        session: u64,
        running: &BTreeSet<AttemptKey>,
        now_ms: UnixMillis,
        patience_ms: i64,
    ) -> Vec<AttemptKey> {
        let mut inner = self.inner.lock();
        let Some(worker) = inner.workers.get_mut(id).filter(|w| w.session == session) else {
            return Vec::new();
        };
        // Only the first report can contain attempts that this leader did not assign. A later heartbeat may have been overtaken
        // by the report that ended an attempt.
        if !std::mem::replace(&mut worker.has_reported, true) {
            for attempt in running {
                worker.running.entry(*attempt).or_insert(now_ms);
            }
        }
        let lost: Vec<AttemptKey> = worker
            .running
            .iter()
            .filter(|(attempt, since)| !running.contains(attempt) && now_ms - **since > patience_ms)
            .map(|(attempt, _)| *attempt)
            .collect();
        for attempt in &lost {
            worker.running.remove(attempt);
        }
        lost
    }

    /// Reserves a slot for a slice that is about to be leased, until it is assigned or [`Workers::withdraw`] is called.
    /// Scheduling passes in the meantime see the slot as taken.
    pub fn promise(&self, id: &WorkerId, slice: SliceKey) {
        if let Some(worker) = self.inner.lock().workers.get_mut(id) {
            worker.promised.insert(slice);
        }
    }

    /// Releases the slot of a slice that was not leased after all.
    pub fn withdraw(&self, id: &WorkerId, slice: SliceKey) {
        if let Some(worker) = self.inner.lock().workers.get_mut(id) {
            worker.promised.remove(&slice);
        }
    }

    /// Records an assignment.
    pub fn assigned(&self, id: &WorkerId, attempt: AttemptKey, now_ms: UnixMillis) {
        if let Some(worker) = self.inner.lock().workers.get_mut(id) {
            worker.promised.remove(&attempt.slice);
            worker.running.insert(attempt, now_ms);
        }
    }

    /// The incarnation of a worker's process, if the worker is still in this group. A worker may reconnect in another group.
    pub fn incarnation(&self, id: &WorkerId, group: &WorkerGroup) -> Option<String> {
        let inner = self.inner.lock();
        let worker = inner.workers.get(id).filter(|worker| worker.info.group == *group)?;
        Some(worker.info.incarnation.clone())
    }

    /// The number of workers and slots in a group.
    pub fn fleet(&self, group: &WorkerGroup) -> WorkerCapacity {
        let inner = self.inner.lock();
        let of_group = inner
            .workers
            .values()
            .filter(|worker| worker.info.group == *group && !worker.condition.is_stopping);
        of_group.fold(WorkerCapacity::default(), |fleet, worker| WorkerCapacity {
            workers: fleet.workers + 1,
            slots: fleet.slots.saturating_add(worker.info.slots),
        })
    }

    /// The groups that have a connected worker.
    pub fn groups(&self) -> BTreeSet<WorkerGroup> {
        let inner = self.inner.lock();
        let connected = inner.workers.values().filter(|worker| !worker.outbox.is_closed());
        connected.map(|worker| worker.info.group.clone()).collect()
    }

    /// How other workers reach each of these, unless it has left.
    pub fn peers(&self, ids: &[WorkerId]) -> Vec<v1::WorkerPeer> {
        let inner = self.inner.lock();
        let peer = |Worker { info, .. }: &Worker| v1::WorkerPeer {
            address: info.flight_address.clone(),
            token: info.flight_token.expose().clone(),
            cores: info.cores,
        };
        ids.iter().filter_map(|id| inner.workers.get(id)).map(peer).collect()
    }

    /// The attempts of a job that are running.
    pub fn attempts_of(&self, job: JobId) -> Vec<AttemptKey> {
        let inner = self.inner.lock();
        let all = inner.workers.values().flat_map(|worker| worker.running.keys());
        all.filter(|attempt| attempt.slice.job == job).copied().collect()
    }

    /// The slices that a worker runs, or that are being leased to it.
    pub fn slices_of(&self, id: &WorkerId) -> Vec<SliceKey> {
        self.inner.lock().workers.get(id).into_iter().flat_map(Worker::slices).copied().collect()
    }

    /// Records that an attempt has ended, on any worker.
    pub fn ended(&self, attempt: AttemptKey) {
        for worker in self.inner.lock().workers.values_mut() {
            worker.running.remove(&attempt);
        }
    }

    /// Records that an attempt has failed. Returns the worker that ran it.
    pub fn failed(&self, attempt: AttemptKey) -> Option<WorkerId> {
        let mut inner = self.inner.lock();
        let holder = inner
            .workers
            .iter_mut()
            .find_map(|(id, worker)| worker.running.remove(&attempt).map(|_| id.clone()))?;
        inner.failures.entry(attempt.slice).or_default().insert(holder.clone());
        Some(holder)
    }

    /// The workers on which each slice of a job has failed.
    pub fn failures_of(&self, job: JobId) -> BTreeMap<SliceIndex, BTreeSet<WorkerId>> {
        let inner = self.inner.lock();
        let of_job = inner.failures.iter().filter(|(slice, _)| slice.job == job);
        of_job.map(|(slice, workers)| (slice.slice, workers.clone())).collect()
    }

    /// Forgets the failures of a job that has ended.
    pub fn forget(&self, job: JobId) {
        self.inner.lock().failures.retain(|slice, _| slice.job != job);
    }

    /// Whether the live session of this worker holds the attempt.
    pub fn is_held_by(&self, attempt: AttemptKey, id: &WorkerId) -> bool {
        self.inner.lock().workers.get(id).is_some_and(|worker| worker.running.contains_key(&attempt))
    }

    /// Whether the process that leased a slice is known to have stopped running it: its report omits the attempt, or another
    /// process has replaced it.
    pub fn has_dropped(&self, attempt: AttemptKey, id: &WorkerId, incarnation: &str) -> bool {
        let inner = self.inner.lock();
        inner.workers.get(id).is_some_and(|worker| {
            worker.info.incarnation != incarnation
                || (worker.has_reported && !worker.running.contains_key(&attempt))
        })
    }

    /// Removes workers that have sent no heartbeat for `lease_ms`. Returns the attempts that they held.
    pub fn expire(&self, now_ms: UnixMillis, lease_ms: i64) -> Vec<AttemptKey> {
        let mut inner = self.inner.lock();
        let dead: Vec<WorkerId> = inner
            .workers
            .iter()
            .filter(|(_, worker)| now_ms.saturating_sub(worker.last_heard_ms) > lease_ms)
            .map(|(id, _)| id.clone())
            .collect();
        for id in &dead {
            tracing::warn!(worker = %id, lease_ms, "a worker sent no heartbeat for longer than the lease");
        }
        let lost: Vec<AttemptKey> = dead
            .iter()
            .filter_map(|id| inner.workers.remove(id))
            .flat_map(|worker| worker.running.into_keys())
            .collect();
        if !dead.is_empty() {
            metrics::counter!("stevedore_lost_workers_total").increment(dead.len() as u64);
            metrics::counter!("stevedore_lost_slices_total").increment(lost.len() as u64);
        }
        lost
    }

    /// Removes all workers, after leadership is lost.
    pub fn clear(&self) {
        let mut inner = self.inner.lock();
        inner.workers.clear();
        inner.failures.clear();
    }

    /// Sends a message to a worker. Returns false if it has no session, or its outbox is full or closed.
    pub fn send(&self, id: &WorkerId, message: v1::coordinator_message::Message) -> bool {
        let outbox = self.inner.lock().workers.get(id).map(|worker| worker.outbox.clone());
        outbox
            .is_some_and(|outbox| outbox.try_send(v1::CoordinatorMessage { message: Some(message) }).is_ok())
    }

    /// Sends a message to the worker that holds the attempt.
    pub fn send_to_holder(&self, attempt: AttemptKey, message: v1::coordinator_message::Message) -> bool {
        let holder = {
            let inner = self.inner.lock();
            inner.workers.iter().find(|(_, w)| w.running.contains_key(&attempt)).map(|(id, _)| id.clone())
        };
        holder.is_some_and(|id| self.send(&id, message))
    }

    /// The scheduler's view of the workers.
    pub fn views(&self, is_small: impl Fn(JobId) -> bool) -> Vec<WorkerView> {
        let count = |worker: &Worker, small: bool| {
            worker.slices().filter(|slice| is_small(slice.job) == small).count() as u32
        };
        self.inner
            .lock()
            .workers
            .values()
            .filter(|worker| !worker.outbox.is_closed() && !worker.condition.is_stopping)
            .map(|worker| WorkerView {
                id: worker.info.id.clone(),
                group: worker.info.group.clone(),
                level: worker.info.level,
                slots: worker.info.slots,
                running: count(worker, false),
                small: count(worker, true),
                is_troubled: !worker.condition.trouble.is_empty(),
            })
            .collect()
    }

    /// Lists all workers for operators, each with its number of running slices and its last heartbeat.
    pub fn statuses(&self) -> Vec<v1::WorkerStatus> {
        let status = |worker: &Worker| v1::WorkerStatus {
            worker_id: worker.info.id.to_string(),
            flight_address: worker.info.flight_address.clone(),
            cores: worker.info.cores,
            slots: worker.info.slots,
            running: worker.running.len() as u32,
            last_heartbeat_ms: worker.last_heard_ms,
            version: worker.info.version.clone(),
            group: worker.info.group.to_string(),
            memory_budget: worker.info.memory_budget,
            memory_used: worker.condition.memory_used,
            connected: !worker.outbox.is_closed(),
            disk_free: worker.condition.disk_free,
            memory_free: worker.condition.memory_free,
            trouble: worker.condition.trouble.clone(),
            oldest_read_ms: worker.condition.oldest_read_ms,
            feature_level: worker.info.level,
            stopping: worker.condition.is_stopping,
            incarnation: worker.info.incarnation.clone(),
            token_key: worker.info.token_key.clone(),
        };
        self.inner.lock().workers.values().map(status).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ids::Attempt;

    use super::*;

    fn info(id: &str, incarnation: &str) -> WorkerInfo {
        WorkerInfo {
            id: WorkerId(id.into()),
            incarnation: incarnation.into(),
            flight_address: String::new(),
            cores: 2,
            slots: 2,
            version: String::new(),
            group: WorkerGroup::default(),
            memory_budget: 1 << 30,
            level: 0,
            flight_token: Secret::new(String::new()),
            token_key: String::new(),
        }
    }

    fn is_held(workers: &Workers, attempt: AttemptKey) -> bool {
        workers.inner.lock().workers.values().any(|worker| worker.running.contains_key(&attempt))
    }

    fn attempt(n: u32) -> AttemptKey {
        let job = JobId(uuid::Uuid::nil());
        AttemptKey { slice: SliceKey { job, slice: SliceIndex(n) }, attempt: Attempt(1) }
    }

    #[test]
    fn unresponsive_worker_loses_its_slices() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        workers.register(info("a", "x"), outbox, 0);
        workers.assigned(&WorkerId("a".into()), attempt(0), 0);
        assert!(workers.expire(10, 10).is_empty());
        assert_eq!(workers.expire(11, 10), [attempt(0)]);
        assert!(workers.views(|_| false).is_empty());
    }

    #[test]
    fn a_reconnected_process_keeps_its_slices_and_a_restarted_one_does_not() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        workers.register(info("a", "x"), outbox.clone(), 0);
        workers.assigned(&WorkerId("a".into()), attempt(0), 0);
        workers.register(info("a", "x"), outbox.clone(), 1);
        assert!(is_held(&workers, attempt(0)));
        let (_, lost) = workers.register(info("a", "y"), outbox, 2);
        assert_eq!(lost, [attempt(0)]);
        assert!(!is_held(&workers, attempt(0)));
    }

    #[test]
    fn reregistered_worker_is_trusted_after_reporting_its_slices() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let id = WorkerId("a".into());
        let dropped = |n, incarnation| workers.has_dropped(attempt(n), &id, incarnation);
        assert!(!dropped(0, "x"));
        let (session, _) = workers.register(info("a", "x"), outbox, 0);
        assert!(!dropped(0, "x"));
        assert!(dropped(0, "the process before"));
        workers.reconcile(&id, session, &BTreeSet::from([attempt(1)]), 0, 10);
        assert!(dropped(0, "x"));
        assert!(!dropped(1, "x"));
        // A heartbeat that was overtaken by the attempt's report does not take the slot again.
        workers.ended(attempt(1));
        workers.reconcile(&id, session, &BTreeSet::from([attempt(1)]), 0, 10);
        assert!(!is_held(&workers, attempt(1)));
    }

    #[test]
    fn a_slot_is_taken_from_the_decision_to_the_end_of_the_slice() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let (id, running) = (WorkerId("a".into()), || workers.views(|_| false)[0].running);
        workers.register(info("a", "x"), outbox, 0);
        workers.promise(&id, attempt(0).slice);
        workers.promise(&id, attempt(1).slice);
        assert_eq!(running(), 2);
        workers.assigned(&id, attempt(0), 0);
        assert_eq!(running(), 2);
        workers.withdraw(&id, attempt(0).slice);
        workers.withdraw(&id, attempt(1).slice);
        assert_eq!(running(), 1);
        workers.ended(attempt(0));
        assert_eq!(running(), 0);
    }

    #[test]
    fn a_worker_counts_and_helps_in_its_own_group_only() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let etl = WorkerGroup::parse("etl").unwrap();
        let in_group = |id: &str, process: &str, group: &WorkerGroup| {
            let address = format!("http://{id}");
            WorkerInfo { group: group.clone(), flight_address: address, ..info(id, process) }
        };
        for (id, group) in [("a", WorkerGroup::default()), ("b", etl.clone()), ("c", etl.clone())] {
            workers.register(in_group(id, "x", &group), outbox.clone(), 0);
        }
        assert_eq!(workers.fleet(&etl), WorkerCapacity { workers: 2, slots: 4 });
        assert_eq!(workers.fleet(&WorkerGroup::default()), WorkerCapacity { workers: 1, slots: 2 });
        assert_eq!(workers.fleet(&WorkerGroup::parse("ml").unwrap()), WorkerCapacity::default());
        let b = WorkerId("b".into());
        assert_eq!(workers.incarnation(&b, &etl).as_deref(), Some("x"));
        workers.register(in_group("b", "y", &WorkerGroup::default()), outbox, 0);
        assert_eq!(workers.incarnation(&b, &etl), None);
        assert_eq!(workers.fleet(&etl).workers, 1);
    }

    #[test]
    fn draining_worker_gets_no_slices_and_releases_all_on_exit() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let id = WorkerId("a".into());
        let (session, _) = workers.register(info("a", "x"), outbox, 0);
        workers.assigned(&id, attempt(0), 0);
        workers.left(&id, session);
        assert!(is_held(&workers, attempt(0)));
        workers.found(&id, session, WorkerHealth { is_stopping: true, ..WorkerHealth::default() });
        assert!(workers.views(|_| false).is_empty());
        assert_eq!(workers.fleet(&WorkerGroup::default()), WorkerCapacity::default());
        assert!(is_held(&workers, attempt(0)));
        workers.left(&id, session);
        assert!(!is_held(&workers, attempt(0)));
    }

    #[test]
    fn a_displaced_process_registers_again_only_when_the_newer_one_is_gone() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let (older, _) = workers.register(info("a", "x"), outbox.clone(), 0);
        let (newer, _) = workers.register(info("a", "y"), outbox, 0);
        assert!(workers.heard(&info("a", "y"), newer, 5));
        assert!(workers.heard(&info("a", "x"), older, 16));
        workers.expire(16, 10);
        assert!(!workers.heard(&info("a", "x"), older, 17));
    }

    #[test]
    fn stale_session_is_ignored() {
        let workers = Workers::default();
        let (outbox, _inbox) = mpsc::channel(1);
        let (old, _) = workers.register(info("a", "x"), outbox.clone(), 0);
        workers.register(info("a", "x"), outbox, 0);
        assert!(workers.statuses()[0].connected);
        assert!(!workers.heard(&info("a", "x"), old, 100));
        let condition = WorkerHealth { memory_used: 100, ..WorkerHealth::default() };
        workers.found(&WorkerId("a".into()), old, condition);
        let statuses = workers.statuses();
        assert_eq!((statuses[0].last_heartbeat_ms, statuses[0].memory_used), (0, 0));
    }
}
