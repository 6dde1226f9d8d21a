//! Resources shared by a worker's slices: a CPU thread pool and a memory budget.
//!
//! The pool has its own threads, one per core, so decoding and encoding never run on tokio's. Callers bound the length of the
//! job queue, because each awaits the jobs that it submitted. A job whose caller is gone is not started. A decoder panic fails
//! the file, never the process.
//!
//! The memory budget is a semaphore in KiB, and read-ahead waits on it. The file that a consumer is waiting for never waits
//! while it holds no memory, so slices cannot deadlock. Each slice may therefore exceed the budget by the small amount that one
//! file holds at a time.

use std::collections::VecDeque;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::spec::{DecodeSpec, DecodedBatch};
use stevedore_types::{Error, Result};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// How long a job waits for the shared threads before a standby thread may take it.
const STANDBY_AFTER: Duration = Duration::from_millis(10);

/// A pool of one thread, started on first use. `None` if that failed.
type Standby = OnceLock<Option<CpuPool>>;
type Job = Box<dyn FnOnce() + Send>;
/// Jobs, ordered by the time from which they count as waiting.
type JobQueue = VecDeque<(Instant, Job)>;

#[derive(Default)]
struct Queue {
    state: Mutex<Jobs>,
    ready: Condvar,
}

#[derive(Default)]
struct Jobs {
    /// Footers go first, so that a file's row groups are queued before the threads run out of work.
    opening: JobQueue,
    /// These run before decoding jobs: their rows are still in the CPU caches, and they free memory that decoding would
    /// otherwise allocate.
    writing: JobQueue,
    decoding: JobQueue,
    closed: bool,
}

/// Closes the queue when the last handle is dropped. The threads exit after finishing their jobs.
struct Closer(Arc<Queue>);

impl Drop for Closer {
    fn drop(&mut self) {
        self.0.state.lock().closed = true;
        self.0.ready.notify_all();
    }
}

/// Threads for CPU work. Cheap to clone.
#[derive(Clone)]
pub struct CpuPool {
    queue: Arc<Closer>,
    threads: usize,
    /// Set by [`CpuPool::waiting_since`].
    since: Option<Instant>,
    standby: Option<Arc<Standby>>,
}

impl fmt::Debug for CpuPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CpuPool({} threads)", self.threads)
    }
}

impl CpuPool {
    /// Starts the threads (at least one).
    ///
    /// # Errors
    /// Resource exhausted, if a thread cannot be spawned.
    pub fn new(threads: usize) -> Result<Self> {
        let threads = threads.max(1);
        let queue = Arc::new(Queue::default());
        let closer = Arc::new(Closer(Arc::clone(&queue)));
        for n in 0..threads {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new()
                .name(format!("decode-{n}"))
                .stack_size(crate::THREAD_STACK_BYTES)
                .spawn(move || work(&queue))
                .map_err(|e| Error::exhausted(format!("cannot start a thread for decoding: {e}")))?;
        }
        Ok(Self { queue: closer, threads, since: None, standby: None })
    }

    /// Returns a handle whose jobs run before jobs submitted after `since`. Use it for few jobs only, because other jobs wait
    /// for all of them.
    pub(super) fn waiting_since(&self, since: Instant) -> Self {
        Self { since: Some(since), ..self.clone() }
    }

    /// Returns a handle whose jobs make progress even if long jobs occupy all threads. Its own thread ends with its last clone.
    pub fn with_standby_thread(&self) -> Self {
        Self { standby: Some(Arc::default()), ..self.clone() }
    }

    /// The number of jobs that can run concurrently.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// How many jobs one stream of work should keep in flight. This keeps the threads busy while results wait to be delivered
    /// in order, or while the consumer is busy.
    pub(crate) fn jobs_ahead(&self) -> usize {
        2 * self.threads + 2
    }

    /// Runs a job on one of the threads.
    ///
    /// # Errors
    /// The job's error, or bad data if it panics.
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_in(|jobs| &mut jobs.decoding, job, not_decoded).await
    }

    /// Runs a job that opens or examines a file, with the highest priority.
    pub(crate) async fn run_opening<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_in(|jobs| &mut jobs.opening, job, not_decoded).await
    }

    /// Runs a job that writes rows, with priority over decoding jobs.
    pub async fn run_writing<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_in(
            |jobs| &mut jobs.writing,
            job,
            |reason| Error::internal(format!("encoding rows failed: {reason}")),
        )
        .await
    }

    /// Whether [`Self::start_writing`] is useful: there are other threads, and no job needs a standby thread.
    pub(crate) fn shares_jobs(&self) -> bool {
        self.threads > 1 && self.standby.is_none()
    }

    /// Like [`Self::run_writing`], for a job that reports its own result and does not panic.
    pub(crate) fn start_writing(&self, job: impl FnOnce() + Send + 'static) {
        self.submit(|jobs| &mut jobs.writing, Box::new(job));
    }

    async fn run_in<T: Send + 'static>(
        &self,
        job_queue: fn(&mut Jobs) -> &mut JobQueue,
        job: impl FnOnce() -> Result<T> + Send + 'static,
        panicked: fn(&str) -> Error,
    ) -> Result<T> {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(move || {
            if reply.is_closed() {
                return;
            }
            let outcome = std::panic::catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|panic| {
                let reason = panic
                    .downcast_ref::<&str>()
                    .map(ToString::to_string)
                    .or_else(|| panic.downcast_ref::<String>().cloned())
                    .unwrap_or_default();
                tracing::error!(reason, "a decoder or an encoder panicked");
                Err(panicked(&reason))
            });
            let _ = reply.send(outcome);
        });
        let outcome = match &self.standby {
            Some(standby) => self.run_or_hand_over(standby, job_queue, job, result).await,
            None => {
                self.submit(job_queue, job);
                result.await.ok()
            }
        };
        outcome.unwrap_or_else(|| Err(Error::cancelled("the worker is shutting down")))
    }

    /// Offers a job to the standby thread too, unless it starts soon. The first thread to reach it runs it.
    async fn run_or_hand_over<T>(
        &self,
        standby: &Standby,
        job_queue: fn(&mut Jobs) -> &mut JobQueue,
        job: Job,
        mut result: oneshot::Receiver<T>,
    ) -> Option<T> {
        let job = Arc::new(Mutex::new(Some(job)));
        self.submit(job_queue, offer(&job));
        if let Ok(outcome) = tokio::time::timeout(STANDBY_AFTER, &mut result).await {
            return outcome.ok();
        }
        let is_waiting = job.lock().is_some();
        if is_waiting && let Some(pool) = standby.get_or_init(|| Self::new(1).ok()) {
            pool.submit(job_queue, offer(&job));
        }
        result.await.ok()
    }

    fn submit(&self, job_queue: fn(&mut Jobs) -> &mut JobQueue, job: Job) {
        let queue = &self.queue.0;
        {
            let mut jobs = queue.state.lock();
            let (job_queue, since) = (job_queue(&mut jobs), self.since.unwrap_or_else(Instant::now));
            job_queue.insert(job_queue.partition_point(|(other, _)| *other <= since), (since, job));
        }
        queue.ready.notify_one();
    }
}

/// A job that runs `job`, unless another thread has taken it or its caller is gone.
fn offer(job: &Arc<Mutex<Option<Job>>>) -> Job {
    let job = Arc::downgrade(job);
    Box::new(move || {
        if let Some(job) = job.upgrade().and_then(|job| job.lock().take()) {
            job();
        }
    })
}

fn not_decoded(reason: &str) -> Error {
    Error::bad_data(format!("the decoder cannot read this file: {reason}"))
}

fn work(queue: &Queue) {
    let decoding = metrics::histogram!("stevedore_load_phase_seconds", "phase" => "decoding");
    let writing = metrics::histogram!("stevedore_load_phase_seconds", "phase" => "writing");
    loop {
        let (job, phase) = {
            let mut state = queue.state.lock();
            loop {
                if let Some((_, job)) = state.opening.pop_front() {
                    break (job, &decoding);
                }
                if let Some((_, job)) = state.writing.pop_front() {
                    break (job, &writing);
                }
                if let Some((_, job)) = state.decoding.pop_front() {
                    break (job, &decoding);
                }
                if state.closed {
                    return;
                }
                queue.ready.wait(&mut state);
            }
        };
        let started = Instant::now();
        job();
        phase.record(started.elapsed());
    }
}

/// A memory budget. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    permits: Arc<Semaphore>,
    kib: u32,
    /// Notified on every reservation.
    reserved: Arc<Notify>,
}

impl MemoryBudget {
    /// Creates a budget of `bytes` (at least 1 MiB).
    pub fn new(bytes: u64) -> Self {
        let max = u64::from(u32::MAX).min(Semaphore::MAX_PERMITS as u64);
        let kib = u32::try_from((bytes >> 10).clamp(1024, max)).unwrap_or(u32::MAX);
        Self { permits: Arc::new(Semaphore::new(kib as usize)), kib, reserved: Arc::default() }
    }

    /// Waits for a reservation. Returns immediately if there has been one since the last call.
    pub(crate) async fn reserved(&self) {
        self.reserved.notified().await;
    }

    /// The total size of the budget.
    pub fn bytes(&self) -> u64 {
        u64::from(self.kib) << 10
    }

    /// Bytes in use.
    pub fn used(&self) -> u64 {
        (u64::from(self.kib) - (self.permits.available_permits() as u64).min(u64::from(self.kib))) << 10
    }

    /// Reserves `bytes` if they are free now. For callers that already hold memory and must not wait for more.
    pub fn try_reserve(&self, bytes: u64) -> Option<Reservation> {
        let kib = u32::try_from(bytes.div_ceil(1024)).ok()?;
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(kib).ok()?;
        Some(Reservation { _permit: Some(permit), priority: None })
    }

    /// Waits for `bytes` that a file keeps until it ends. They do not count as held, because the file being consumed must not
    /// wait for memory that it cannot release without making progress.
    pub(crate) async fn reserve_base(&self, bytes: u64, priority: &Arc<ReadPriority>) -> Reservation {
        let mut reservation = self.reserve(bytes, priority).await;
        if let Some(priority) = reservation.priority.take() {
            priority.release_reservation();
        }
        reservation
    }

    /// Waits for `bytes` on behalf of a file. A request larger than the budget takes the whole budget. A file must reserve
    /// memory in the order in which it yields its rows.
    pub(crate) async fn reserve(&self, bytes: u64, priority: &Arc<ReadPriority>) -> Reservation {
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).clamp(1, self.kib);
        let permit = loop {
            let changed = priority.changed.notified();
            tokio::pin!(changed);
            // From here on, no notification is missed.
            changed.as_mut().enable();
            if priority.must_progress() {
                break Arc::clone(&self.permits).try_acquire_many_owned(kib).ok();
            }
            tokio::select! {
                permit = Arc::clone(&self.permits).acquire_many_owned(kib) => break permit.ok(),
                () = &mut changed => {}
            }
        };
        priority.held.fetch_add(1, Ordering::SeqCst);
        self.reserved.notify_one();
        Reservation { _permit: permit, priority: Some(Arc::clone(priority)) }
    }
}

/// Tracks whether the consumer is waiting for a file, and how much memory the file holds.
#[derive(Debug, Default)]
pub(crate) struct ReadPriority {
    is_first: AtomicBool,
    held: AtomicUsize,
    changed: Notify,
}

impl ReadPriority {
    /// Marks this file as the one that the consumer is waiting for.
    pub(crate) fn prioritize(&self) {
        self.is_first.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    fn release_reservation(&self) {
        self.held.fetch_sub(1, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    fn must_progress(&self) -> bool {
        self.is_first.load(Ordering::SeqCst) && self.held.load(Ordering::SeqCst) == 0
    }
}

/// Bounds the memory of decoded batches that wait for the consumer, regardless of what was reserved for them: a few input bytes
/// can decode to rows of any size. A batch larger than the limit waits alone.
#[derive(Debug, Clone)]
pub(super) struct BatchBudget {
    free: Arc<Semaphore>,
    kib: u32,
}

/// A batch's share of a [`BatchBudget`], released on drop.
#[derive(Debug)]
pub(super) struct BatchPermit {
    _permit: Option<OwnedSemaphorePermit>,
}

impl BatchBudget {
    pub(super) fn new(bytes: u64) -> Self {
        let kib = u32::try_from((bytes >> 10).max(1)).unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(kib as usize)), kib }
    }

    /// Waits until the budget has capacity for a batch. Requests are served in order.
    pub(super) async fn take(&self, batch: &DecodedBatch) -> BatchPermit {
        let kib = u32::try_from(batch.memory_bytes() >> 10).unwrap_or(u32::MAX).min(self.kib);
        BatchPermit { _permit: Arc::clone(&self.free).acquire_many_owned(kib).await.ok() }
    }
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub struct Reservation {
    _permit: Option<OwnedSemaphorePermit>,
    priority: Option<Arc<ReadPriority>>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(priority) = &self.priority {
            priority.release_reservation();
        }
    }
}

/// The resources shared by a worker's slices. Cheap to clone.
#[derive(Debug, Clone)]
pub struct WorkerResources {
    pub cpu: CpuPool,
    pub memory: MemoryBudget,
    /// Limits and read-ahead.
    pub settings: ReadSettings,
    /// For the zip archives that must be copied before they can be read.
    pub spill_dir: Arc<Path>,
}

/// Operator-configured limits on what one file may require.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimits {
    /// The maximum size of a record (a line or an array element).
    pub max_record_bytes: usize,
    /// The maximum decompressed size of a Parquet page or an Avro block.
    pub max_block_bytes: usize,
    /// The maximum decompressed size of a compressed file.
    pub max_decompressed_bytes: u64,
    /// The maximum ratio of decompressed to compressed size, enforced once the output is large.
    pub max_decompression_ratio: u64,
}

impl Default for ReadLimits {
    fn default() -> Self {
        let DecompressLimits { max_output_bytes, max_ratio } = DecompressLimits::default();
        Self {
            max_record_bytes: TextLimits::default().max_record_bytes,
            max_block_bytes: DecodeSpec::MAX_BLOCK_BYTES,
            max_decompressed_bytes: max_output_bytes,
            max_decompression_ratio: max_ratio,
        }
    }
}

impl ReadLimits {
    pub(crate) fn decompress(&self) -> DecompressLimits {
        DecompressLimits {
            max_output_bytes: self.max_decompressed_bytes,
            max_ratio: self.max_decompression_ratio,
        }
    }
}

/// How files are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSettings {
    /// The number of files opened ahead of the one being consumed.
    pub files_ahead: usize,
    /// Bytes per request in a sequential read.
    pub chunk_bytes: u64,
    /// Requests in flight in a sequential read.
    pub chunks_ahead: usize,
    /// Per-file limits.
    pub limits: ReadLimits,
    /// The approximate size of a text block.
    pub block_bytes: usize,
    /// The decoded bytes of a file that may be buffered until the file is known to be valid (ON_ERROR = skip_file). A larger
    /// file is written before that.
    pub held_bytes: u64,
}

impl Default for ReadSettings {
    fn default() -> Self {
        Self {
            files_ahead: 16,
            chunk_bytes: 1 << 20,
            chunks_ahead: 4,
            limits: ReadLimits::default(),
            block_bytes: 1 << 20,
            held_bytes: 64 << 20,
        }
    }
}

impl WorkerResources {
    /// Creates the thread pool and the memory budget, with default settings.
    ///
    /// # Errors
    /// As [`CpuPool::new`].
    pub fn new(threads: usize, memory_bytes: u64) -> Result<Self> {
        Ok(Self {
            cpu: CpuPool::new(threads)?,
            memory: MemoryBudget::new(memory_bytes),
            settings: ReadSettings::default(),
            spill_dir: std::env::temp_dir().into(),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_error_and_the_pool_lives_on() {
        let pool = CpuPool::new(1).unwrap();
        let error = pool.run(|| -> Result<()> { panic!("bad page") }).await.unwrap_err();
        assert_eq!(error.kind(), stevedore_types::ErrorKind::BadData);
        assert!(error.to_string().contains("bad page"));
        assert_eq!(pool.run(|| Ok(7)).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn cancelled_job_is_not_started() {
        let pool = CpuPool::new(1).unwrap();
        let (release, gate) = std::sync::mpsc::channel::<()>();
        let (begin, begun) = tokio::sync::oneshot::channel();
        let first = tokio::spawn({
            let pool = pool.clone();
            let job = move || {
                let _ = begin.send(());
                Ok(gate.recv().is_ok())
            };
            async move { pool.run(job).await }
        });
        begun.await.unwrap();
        let ran = Arc::new(AtomicBool::new(false));
        let mark = Arc::clone(&ran);
        let abandoned = pool.run(move || {
            mark.store(true, Ordering::SeqCst);
            Ok(())
        });
        // One poll submits the job, and then its caller is dropped.
        tokio::select! {
            biased;
            _ = abandoned => panic!("the only thread is busy"),
            () = tokio::task::yield_now() => {}
        }
        release.send(()).unwrap();
        assert!(first.await.unwrap().unwrap());
        assert_eq!(pool.run(|| Ok(1)).await.unwrap(), 1);
        assert!(!ran.load(Ordering::SeqCst));
    }

    #[tokio::test]
    async fn standby_thread_runs_a_job_while_all_other_threads_are_blocked() {
        let pool = CpuPool::new(1).unwrap();
        let (slow, fast) = (pool.with_standby_thread(), pool.with_standby_thread());
        let [(release_large, large), (release_small, small)] = [(); 2].map(|()| std::sync::mpsc::channel());
        let released = tokio::try_join!(
            biased;
            pool.run(move || Ok(large.recv_timeout(Duration::from_secs(60)).is_ok())),
            slow.run(move || Ok(small.recv_timeout(Duration::from_secs(60)).is_ok())),
            fast.run(move || Ok(release_large.send(()).and(release_small.send(())).is_ok())),
        );
        assert_eq!(released.unwrap(), (true, true, true));
    }

    #[tokio::test]
    async fn longest_waiting_jobs_run_first() {
        let (pool, early) = (CpuPool::new(1).unwrap(), Instant::now());
        let (release, gate) = std::sync::mpsc::channel::<()>();
        let order = Arc::new(Mutex::new(Vec::new()));
        let run = |pool: CpuPool, name: &'static str| {
            let order = Arc::clone(&order);
            let job = move || {
                order.lock().push(name);
                Ok(())
            };
            async move { pool.run(job).await }
        };
        let ended = tokio::try_join!(
            biased;
            pool.run_opening(move || Ok(gate.recv().is_ok())),
            run(pool.waiting_since(early + Duration::from_secs(3600)), "later"),
            run(pool.clone(), "now"),
            run(pool.waiting_since(early - Duration::from_millis(1)), "earlier"),
            async { Ok(release.send(()).is_ok()) },
        );
        ended.unwrap();
        assert_eq!(*order.lock(), ["earlier", "now", "later"]);
    }

    #[tokio::test]
    async fn prioritized_file_may_exceed_the_budget_while_others_wait() {
        let budget = MemoryBudget::new(1 << 20);
        let (front, behind) = (Arc::new(ReadPriority::default()), Arc::new(ReadPriority::default()));
        let all = budget.reserve(u64::MAX, &behind).await;
        assert_eq!(budget.used(), 1 << 20);
        front.prioritize();
        let overdrawn = budget.reserve(1 << 20, &front).await;
        let waiting = tokio::spawn({
            let (budget, front) = (budget.clone(), Arc::clone(&front));
            async move { drop(budget.reserve(1 << 10, &front).await) }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(overdrawn);
        waiting.await.unwrap();
        drop(all);
        assert_eq!(budget.used(), 0);
    }

    fn batch_of(bytes: usize) -> DecodedBatch {
        let values = Int64Array::from(vec![7; bytes / size_of::<i64>()]);
        let batch = RecordBatch::try_from_iter([("a", Arc::new(values) as ArrayRef)]).unwrap();
        let (row_numbers, lines, errors) = (Vec::new(), Vec::new(), Vec::new());
        DecodedBatch {
            batch,
            row_numbers,
            lines,
            defaulted: vec![None],
            errors,
            kept_faults: Vec::new(),
            member: None,
            input_bytes: 0,
        }
    }

    #[test]
    fn batches_queue_within_budget_and_an_oversized_one_queues_alone() {
        let room = BatchBudget::new(1 << 20);
        let first = room.take(&batch_of(400 << 10)).now_or_never().unwrap();
        let second = room.take(&batch_of(400 << 10)).now_or_never().unwrap();
        assert!(room.take(&batch_of(400 << 10)).now_or_never().is_none());
        drop(first);
        let third = room.take(&batch_of(400 << 10)).now_or_never().unwrap();
        assert!(room.take(&batch_of(3 << 20)).now_or_never().is_none());
        drop((second, third));
        let large = room.take(&batch_of(3 << 20)).now_or_never().unwrap();
        assert!(room.take(&batch_of(1 << 10)).now_or_never().is_none());
        drop(large);
        assert!(room.take(&batch_of(1 << 10)).now_or_never().is_some());
    }

    #[test]
    fn nonblocking_reservation_takes_only_free_memory() {
        let budget = MemoryBudget::new(2 << 20);
        assert!(budget.try_reserve(3 << 20).is_none());
        let held = budget.try_reserve(1 << 20).unwrap();
        assert!(budget.try_reserve((1 << 20) + 1).is_none());
        assert_eq!(budget.used(), 1 << 20);
        drop(held);
        assert_eq!(budget.used(), 0);
    }
}
