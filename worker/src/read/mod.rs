//! Reading the files of a slice or a query: opening, fetching, decompressing, decoding, in order.
//!
//! Comes in: file tasks, the store they are in, what to decode. Goes out: [`FileEvent`]s, in the order of
//! the tasks, each file between its start and its end or failure; a file that fails does not disturb the
//! others. Many files are opened ahead of the one that is consumed, since latency is what small files
//! cost; a large one is fetched ahead in pieces and decoded on all threads. Everything is bounded: files
//! ahead, blocks in flight, memory. Dropping the stream stops all of it.
//!
//! Must never: yield rows of two versions of a file, hold more than a block, a row group or a stripe of a
//! file per thread, decode on tokio's threads. Fails per file; what kinds of failure are the file's own fault is
//! told by [`is_fault_of_file`].

mod ahead;
mod arrow_ipc;
mod avro;
mod columnar;
mod filtered;
mod joined;
mod open;
mod orc;
mod passthrough;
mod pieces;
mod resources;
mod shared_names;
mod small;
#[cfg(test)]
mod tests;
mod text;

use std::collections::VecDeque;
use std::fmt;
use std::iter::{Enumerate, Peekable};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
pub(crate) use columnar::filters_in_memory;
pub use columnar::{parquet_columns, parquet_footer};
use futures::stream::{BoxStream, StreamExt};
pub use joined::{JoinedFiles, Joining};
pub use open::version_of;
pub(crate) use resources::Reservation;
use resources::{BatchBudget, BatchPermit, ReadPriority};
pub use resources::{CpuPool, MemoryBudget, ReadLimits, ReadSettings, WorkerResources};
use shared_names::Shares;
use stevedore_decode::parquet::{ColumnDefaults, EncodedRowGroup, PassthroughTarget, RowFilter};
use stevedore_decode::spec::{DecodeSpec, DecodedBatch};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

pub use crate::compat::in_read::*;

/// Batches of a file that may wait for the consumer, and the memory that they may take.
const BATCHES_READY: usize = 4;
const READY_BYTES: u64 = 16 << 20;

/// The columns of a file whose format says them (all but text): name, type, whether they may be NULL.
///
/// # Errors
/// The file cannot be read, or is not of the format, or has a column that SQL has no type for.
pub async fn file_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<Vec<(String, SqlType, bool)>> {
    match format.kind {
        FormatKind::Parquet => parquet_columns(task, store, format, resources).await,
        FormatKind::Orc => orc::columns(task, store, resources).await,
        FormatKind::Avro => avro::columns(task, store, format, resources).await,
        FormatKind::Arrow => arrow_ipc::file_columns(task, store, resources).await,
        FormatKind::ArrowStream => arrow_ipc::stream_columns(task, store, resources).await,
        FormatKind::Csv | FormatKind::Tsv | FormatKind::Ndjson | FormatKind::Json => {
            Err(Error::internal(format!("{} files have no embedded schema", format.kind)))
        }
    }
}

/// Something about one file.
#[derive(Debug)]
pub struct FileRead {
    /// The place of the file's task among the tasks given.
    pub index: usize,
    /// What happened.
    pub event: FileEvent,
}

/// What happens to a file, in this order: it is started, gives batches, and is finished or has failed.
#[derive(Debug)]
pub enum FileEvent {
    /// Its batches follow.
    Started,
    /// Its next rows.
    Batch(DecodedBatch),
    /// Its next rows, all of them good, as their table stores them. Only where a target was given.
    Stored(Box<EncodedRowGroup>, MemoryPermit),
    /// All rows and the end of it and of some files after it, which have no other event. Only where that was asked for.
    Joined(JoinedFiles),
    /// It was read to its end.
    Finished(FileTotals),
    /// It cannot be read on. Batches that it gave before stand as they are.
    Failed(Error),
}

/// Memory that is in use until this is dropped.
#[derive(Debug)]
pub struct MemoryPermit {
    _memory: Arc<Reservation>,
}

/// What a file (or part) held.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FileTotals {
    /// Physical lines (text formats), else rows.
    pub lines: u64,
    /// Rows, rejected ones too.
    pub rows: u64,
    /// Bytes as stored.
    pub bytes: u64,
    /// What users should know of it; mostly nothing.
    pub note: String,
}

impl FileTotals {
    /// Of a whole file that has no lines.
    fn of_binary(file: &[u8], rows: u64) -> Self {
        Self { lines: rows, rows, bytes: file.len() as u64, note: String::new() }
    }
}

/// Whether a failure lies in the file itself (its bytes, its absence, its change), so that ON_ERROR
/// decides about it; anything else fails the attempt, and another one may succeed.
pub fn is_fault_of_file(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::BadData
            | ErrorKind::NotFound
            | ErrorKind::Conflict
            | ErrorKind::ResourceExhausted
            | ErrorKind::Unsupported
    ) && !error.is_retryable()
}

/// All that reading one file needs.
#[derive(Debug, Clone)]
struct FileJob {
    task: FileTask,
    store: Store,
    /// All bytes of a small file that its group has read but not decoded. Binary formats do not fetch them again.
    fetched: Option<Bytes>,
    spec: Arc<DecodeSpec>,
    stored: Option<PassthroughTarget>,
    joining: Option<Arc<Joining>>,
    filter: Option<Arc<dyn RowFilter>>,
    resources: WorkerResources,
    /// When it was started, which orders it among other files.
    begun: Instant,
    turn: Arc<ReadPriority>,
    out: mpsc::Sender<Item>,
    room: BatchBudget,
    shares: Shares,
}

/// What a file's task sends. The memory of a batch is given back when the consumer takes it.
#[derive(Debug)]
enum Item {
    Batch(DecodedBatch, Arc<Reservation>, BatchPermit),
    Stored(Box<EncodedRowGroup>, Arc<Reservation>),
    Joined(JoinedFiles, Reservation),
    Finished(FileTotals),
    Failed(Error),
}

impl FileJob {
    async fn run(self) {
        let last = match self.read().await {
            Ok(totals) => Item::Finished(totals),
            Err(e) => Item::Failed(e),
        };
        // A consumer that has gone wants no end.
        let _ = self.out.send(last).await;
    }

    async fn read(&self) -> Result<FileTotals> {
        if self.task.size == 0 {
            return Ok(FileTotals::default());
        }
        match self.spec.format.kind {
            FormatKind::Csv | FormatKind::Tsv | FormatKind::Ndjson | FormatKind::Json => {
                text::read(self).await
            }
            FormatKind::Parquet => columnar::read(self).await,
            FormatKind::Orc => orc::read(self).await,
            FormatKind::Avro => avro::read(self).await,
            FormatKind::Arrow => arrow_ipc::read_file(self).await,
            FormatKind::ArrowStream => arrow_ipc::read_stream(self).await,
        }
    }

    async fn emit(&self, batch: DecodedBatch, held: &Arc<Reservation>) -> Result<()> {
        let waiting = self.room.take(&batch).await;
        self.send(Item::Batch(batch, Arc::clone(held), waiting)).await
    }

    async fn send(&self, item: Item) -> Result<()> {
        self.out.send(item).await.map_err(|_| Error::cancelled("the consumer stopped reading this file"))
    }
}

/// Files that are being read ahead or consumed: one, or a group of small ones that follow each other.
struct InFlight {
    /// The places of those that have not ended.
    files: Range<usize>,
    /// What the files give, one after the other.
    items: mpsc::Receiver<Item>,
    turn: Arc<ReadPriority>,
    /// Whether the consumer was told of the first of them.
    started: bool,
    /// See [`ahead::estimate_size`].
    weight: u64,
    _task: AbortOnDropHandle<()>,
}

struct Reader {
    waiting: Peekable<Enumerate<std::vec::IntoIter<FileTask>>>,
    in_flight: VecDeque<InFlight>,
    /// Most files of the next group: few at first, since the consumer may want few rows only.
    group_files: usize,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
    consumer: ReadOptions,
}

/// Lets the consumer of [`read_files_for`] give up the file that it is at: what was read of it ahead is
/// thrown away, and the next file follows. Batches that are on their way may still come, or the file's end.
#[derive(Debug, Clone, Default)]
pub struct SkipSignal(Arc<AtomicUsize>);

impl SkipSignal {
    /// Gives up the file at this place. Those before it have come already.
    pub fn give_up(&self, index: usize) {
        self.0.fetch_max(index + 1, Ordering::SeqCst);
    }

    fn has(&self, index: usize) -> bool {
        index < self.0.load(Ordering::SeqCst)
    }
}

impl Reader {
    /// Starts files until as many are ahead as may be.
    fn fill(&mut self) {
        let most_weight = ahead::max_size(&self.store, &self.resources);
        while self.in_flight.len() < self.most_in_flight()
            && self.in_flight.iter().map(|files| files.weight).sum::<u64>() < most_weight
        {
            let Some((index, task)) = self.waiting.next() else { return };
            let mut tasks = vec![task];
            self.gather_small(&mut tasks);
            let files = index..index + tasks.len();
            let weight = tasks.iter().map(|task| ahead::estimate_size(task, &self.spec.format)).sum();
            let (out, items) = mpsc::channel(if tasks.len() > 1 { 3 * tasks.len() } else { BATCHES_READY });
            let (turn, room) = (Arc::new(ReadPriority::default()), BatchBudget::new(READY_BYTES));
            let job = |(place, task)| FileJob {
                task,
                store: self.store.clone(),
                fetched: None,
                spec: Arc::clone(&self.spec),
                stored: self.consumer.stored_of(place),
                joining: self.consumer.joining.clone(),
                filter: self.consumer.filter.clone(),
                resources: self.resources.clone(),
                begun: Instant::now(),
                turn: Arc::clone(&turn),
                out: out.clone(),
                room: room.clone(),
                shares: Shares::default(),
            };
            let jobs = files.clone().zip(tasks).map(job).collect();
            let task = AbortOnDropHandle::new(tokio::spawn(read_jobs(jobs)));
            self.in_flight.push_back(InFlight { files, items, turn, started: false, weight, _task: task });
        }
    }

    /// Groups keep a thread busy for a while each, so that fewer are needed ahead.
    fn most_in_flight(&self) -> usize {
        let ahead = self.resources.settings.files_ahead.max(1);
        match self.in_flight.back() {
            Some(last) if last.files.len() > 1 => ahead.min(2 * self.resources.cpu.threads() + 2),
            _ => ahead,
        }
    }

    /// Adds the small files that follow a small one.
    fn gather_small(&mut self, tasks: &mut Vec<FileTask>) {
        let is_small = |task: &FileTask| small::is_small(task, &self.spec, self.consumer.filter.is_some());
        let Some(first) = tasks.first().filter(|task| is_small(task)) else { return };
        let mut bytes = first.size;
        while tasks.len() < self.group_files
            && bytes < small::GROUP_BYTES
            && let Some((_, task)) = self.waiting.next_if(|(_, task)| is_small(task))
        {
            bytes += task.size;
            tasks.push(task);
        }
        self.group_files = (2 * self.group_files).min(small::GROUP_FILES);
    }

    async fn next(&mut self) -> Option<FileRead> {
        loop {
            self.fill();
            let front = self.in_flight.front_mut()?;
            let index = front.files.start;
            let is_given_up = self.consumer.given_up.has(index);
            if is_given_up && front.files.len() == 1 {
                self.in_flight.pop_front();
                continue;
            }
            if !front.started {
                front.started = true;
                front.turn.come();
                if !is_given_up {
                    return Some(FileRead { index, event: FileEvent::Started });
                }
            }
            let event = match front.items.recv().await {
                Some(Item::Batch(batch, _held, _waiting)) => FileEvent::Batch(batch),
                Some(Item::Stored(group, held)) => FileEvent::Stored(group, MemoryPermit { _memory: held }),
                Some(Item::Joined(files, _held)) => FileEvent::Joined(files),
                Some(Item::Finished(totals)) => FileEvent::Finished(totals),
                Some(Item::Failed(e)) => FileEvent::Failed(e),
                None => FileEvent::Failed(Error::internal("the task that reads a file ended early")),
            };
            let ended = match &event {
                FileEvent::Joined(files) => files.totals.len(),
                FileEvent::Finished(_) | FileEvent::Failed(_) => 1,
                FileEvent::Started | FileEvent::Batch(_) | FileEvent::Stored(..) => 0,
            };
            if ended > 0 {
                (front.files.start, front.started) = (index + ended, false);
                if front.files.is_empty() {
                    self.in_flight.pop_front();
                }
            }
            if !is_given_up {
                return Some(FileRead { index, event });
            }
        }
    }
}

/// Only small files come in groups.
async fn read_jobs(jobs: Vec<FileJob>) {
    if jobs.first().is_some_and(|job| small::is_small(&job.task, &job.spec, job.filter.is_some())) {
        small::read_group(jobs).await;
        return;
    }
    for job in jobs {
        job.run().await;
    }
}

/// Reads files, in the order of their tasks, several ahead. Must be polled within a tokio runtime;
/// dropping the stream stops all reads.
pub fn read_files(
    tasks: Vec<FileTask>,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
) -> BoxStream<'static, FileRead> {
    read_files_for(tasks, store, spec, resources, ReadOptions::default())
}

/// What the consumer of files has to say of them.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// How its table stores rows: some may come as [`FileEvent::Stored`] then. These have passed `filter`, which must be
    /// all that it asks of them.
    pub stored: Option<PassthroughTarget>,
    /// Small files may come as [`FileEvent::Joined`]; it must give up none then.
    pub joining: Option<Arc<Joining>>,
    /// What rows have for the columns that their file lacks, where that differs from file to file.
    pub defaults: Option<FileDefaults>,
    /// Which rows it wants; of Parquet files others are left out where that saves work.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// Files that it wants no more of.
    pub given_up: SkipSignal,
}

impl ReadOptions {
    /// How its table stores the rows of the file at this place.
    fn stored_of(&self, place: usize) -> Option<PassthroughTarget> {
        let mut stored = self.stored.clone()?;
        if let Some(defaults) = self.defaults.as_ref().and_then(|files| files.0.get(place)) {
            stored.defaults = Arc::clone(defaults);
        }
        Some(stored)
    }
}

/// Defaults by the places of files.
#[derive(Clone)]
pub struct FileDefaults(pub Arc<[Arc<dyn ColumnDefaults>]>);

impl fmt::Debug for FileDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileDefaults({} files)", self.0.len())
    }
}

/// As [`read_files`], for a consumer with wishes of its own.
pub fn read_files_for(
    tasks: Vec<FileTask>,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
    consumer: ReadOptions,
) -> BoxStream<'static, FileRead> {
    let mut spec = spec;
    // Whoever asks, the limit is the worker's.
    Arc::make_mut(&mut spec).max_block_bytes = resources.settings.limits.max_block_bytes;
    let waiting = tasks.into_iter().enumerate().peekable();
    let in_flight = VecDeque::new();
    let reader = Reader { waiting, in_flight, group_files: 1, store, spec, resources, consumer };
    futures::stream::unfold(reader, |mut reader| async move {
        let read = reader.next().await?;
        Some((read, reader))
    })
    .boxed()
}

/// The error for [`FileEvent::Stored`] or [`FileEvent::Joined`] if the consumer did not ask for it. Both carry rows, so
/// ignoring one would lose them.
pub(crate) fn unrequested_rows() -> Error {
    Error::internal("rows were read in a form that their consumer did not request")
}

/// Reads one file (or part). The stream ends after its first error.
pub fn read_file(
    task: FileTask,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
) -> BoxStream<'static, Result<DecodedBatch>> {
    read_files(vec![task], store, spec, resources)
        .filter_map(|read| {
            std::future::ready(match read.event {
                FileEvent::Batch(batch) => Some(Ok(batch)),
                FileEvent::Failed(e) => Some(Err(e)),
                FileEvent::Stored(..) | FileEvent::Joined(_) => Some(Err(unrequested_rows())),
                FileEvent::Started | FileEvent::Finished(_) => None,
            })
        })
        .boxed()
}
