//! Reads the files of a slice or a query in order: opens, fetches, decompresses and decodes them.
//!
//! Takes file tasks, their store and a decode spec. Returns [`FileEvent`]s in task order; each file's batches come between its
//! start and its end or failure. A failed file does not affect the others. Small files are dominated by latency, so many are
//! opened ahead of the one being consumed. A large file is prefetched in pieces and decoded on all threads. The files opened
//! ahead, the blocks in flight and memory are all bounded. Dropping the stream stops all work.
//!
//! Never yields rows from two versions of a file, holds more than one block, row group or stripe of a file per thread, or
//! decodes on tokio's threads. Errors are per file, and [`is_fault_of_file`] determines whether the file itself is at fault.

mod ahead;
mod arrow_ipc;
mod avro;
mod checksum;
mod columnar;
mod fetched;
mod filtered;
mod joined;
mod open;
mod orc;
mod parquet_source;
mod passthrough;
mod pieces;
mod resources;
mod shared_names;
mod small;
#[cfg(test)]
mod tests;
mod text;
mod text_part;
mod text_totals;
mod whole_records;
pub(crate) mod xlsx;

use std::collections::VecDeque;
use std::fmt;
use std::iter::{Enumerate, Peekable};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
pub use checksum::Checksums;
pub use checksum::file_checksum;
pub use columnar::filters_in_memory;
pub(crate) use columnar::parquet_footer;
pub use fetched::FetchedRanges;
use fetched::RangeHasher;
use futures::stream::{BoxStream, StreamExt};
pub use joined::{JoinedFiles, Joining};
pub use open::version_of;
pub use resources::Reservation;
use resources::{BatchBudget, BatchPermit, ReadPriority};
pub use resources::{CpuPool, MemoryBudget, ReadLimits, ReadSettings, WorkerResources};
use shared_names::Shares;
use stevedore_decode::changes::examine_full_load;
use stevedore_decode::columns_in_sql;
use stevedore_decode::findings::FileKey;
use stevedore_decode::parquet::FileColumn;
use stevedore_decode::parquet::{ColumnDefaults, EncodedRowGroup, PassthroughTarget, RowFilter};
use stevedore_decode::spec::{DecodeSpec, DecodedBatch, ExpectedColumns};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::{ChangeFormat, FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};
pub(crate) use text::{spawn_unpacking, stored_file};
pub use text_part::count_lines;
pub use text_part::guess_start;
pub(crate) use text_part::on_demand;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
pub use xlsx::sheet_names;

/// Limits on the number and the memory of a file's batches that wait for the consumer.
const BATCHES_READY: usize = 4;
const READY_BYTES: u64 = 16 << 20;

/// The name, type and nullability of each column, for formats with an embedded schema (all but text).
///
/// # Errors
/// The file cannot be read, is not in the given format, or has a column with no SQL type.
pub async fn file_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<Vec<(String, SqlType, bool)>> {
    columns_in_sql(&declared_columns(task, store, format, resources).await?)
}

pub(crate) async fn declared_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let columns = match format.kind {
        FormatKind::Parquet => columnar::columns(task, store, format, resources).await,
        FormatKind::Orc => orc::columns(task, store, resources).await,
        FormatKind::Avro => avro::columns(task, store, format, resources).await,
        FormatKind::Arrow => arrow_ipc::file_columns(task, store, resources).await,
        FormatKind::ArrowStream => arrow_ipc::stream_columns(task, store, resources).await,
        kind => Err(Error::internal(format!("{kind} files have no embedded schema"))),
    };
    open::explain_container(columns, task, store, format.kind).await
}

/// An event for one file.
#[derive(Debug)]
pub struct FileRead {
    /// The index of the file's task in the input.
    pub index: usize,
    pub event: FileEvent,
}

/// The events of a file, in order: it starts, yields batches, and then finishes or fails.
#[derive(Debug)]
pub enum FileEvent {
    /// The file's batches follow.
    Started,
    /// The file's next rows.
    Batch(DecodedBatch),
    /// The file's next rows, all valid and encoded as their table stores them. Sent only if a target was given.
    Stored(Box<EncodedRowGroup>, StoredRows),
    /// All rows of this file and of some following files, which get no other event. Also ends those files. Sent only on request.
    Joined(JoinedFiles),
    /// The file was read completely.
    Finished(FileTotals),
    /// The rest of the file cannot be read. Batches that were already yielded remain valid.
    Failed(Error),
}

/// Where the rows of an encoded row group are in their file. Also holds the group's memory reservation until it is dropped.
#[derive(Debug)]
pub struct StoredRows {
    row_numbers: Vec<Range<u64>>,
    _memory: Arc<Reservation>,
}

impl StoredRows {
    /// The 0-based numbers of the rows within the file. There is one range unless the rows were filtered.
    pub fn row_numbers(&self) -> &[Range<u64>] {
        &self.row_numbers
    }
}

/// The totals of a file or part.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FileTotals {
    /// Physical lines for text formats, otherwise rows.
    pub lines: u64,
    /// Rows, including rejected ones.
    pub rows: u64,
    /// Bytes as stored. A part of a CSV file extends to the end of its last record.
    pub bytes: u64,
    /// A note for the user; usually empty. The spec's findings have more, with codes.
    pub note: String,
    /// The [checksum](stevedore_types::checksum) of those `bytes`, if [`ReadOptions::checksums`] asks for it.
    pub checksum: Option<u64>,
}

impl FileTotals {
    /// The totals of a whole file in a binary format.
    fn of_binary(file: &[u8], rows: u64) -> Self {
        Self { lines: rows, rows, bytes: file.len() as u64, ..Self::default() }
    }
}

/// Whether the file itself caused a failure: it is corrupt, missing or changed. ON_ERROR applies to these failures. Any other
/// failure ends the attempt, and a retry may succeed.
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

/// Where the findings of a statement keep those of a task.
pub fn findings_key(task: &FileTask) -> FileKey {
    (task.file, task.range_start)
}

/// Everything needed to read one file.
#[derive(Debug, Clone)]
struct FileJob {
    task: FileTask,
    store: Store,
    /// The bytes of a small file that its group fetched but did not decode. Binary formats reuse them.
    fetched: Option<Bytes>,
    spec: Arc<DecodeSpec>,
    stored: Option<PassthroughTarget>,
    joining: Option<Arc<Joining>>,
    filter: Option<Arc<dyn RowFilter>>,
    checksums: Checksums,
    /// Set if the consumer takes the checksums of some ranges for that of the file.
    hasher: Option<Arc<RangeHasher>>,
    resources: WorkerResources,
    /// The start time, which determines its order among other files.
    begun: Instant,
    priority: Arc<ReadPriority>,
    out: mpsc::Sender<Item>,
    room: BatchBudget,
    shares: Shares,
}

/// A message from a file's task. A batch's memory is released when the consumer takes it.
#[derive(Debug)]
enum Item {
    Batch(DecodedBatch, Arc<Reservation>, BatchPermit),
    Stored(Box<EncodedRowGroup>, StoredRows),
    Joined(JoinedFiles, Reservation),
    Finished(FileTotals),
    Failed(Error),
}

impl FileJob {
    async fn run(mut self) {
        self.spec = self.spec.for_reader();
        let last = match self.read().await {
            Ok(totals) => Item::Finished(totals),
            Err(e) => Item::Failed(self.explained(e).await),
        };
        self.spec.end_files(&[findings_key(&self.task)]);
        // Ignore the error if the consumer is gone.
        let _ = self.out.send(last).await;
    }

    async fn read(&self) -> Result<FileTotals> {
        if self.task.size == 0 {
            return Ok(FileTotals::default());
        }
        let totals = match self.spec.format.kind {
            FormatKind::Csv
            | FormatKind::Tsv
            | FormatKind::FixedWidth
            | FormatKind::Ndjson
            | FormatKind::Json
            | FormatKind::Xml => text::read(self).await,
            FormatKind::Xlsx => xlsx::read(self).await,
            FormatKind::Parquet => columnar::read(self).await,
            FormatKind::Orc => orc::read(self).await,
            FormatKind::Avro => avro::read(self).await,
            FormatKind::Arrow => arrow_ipc::read_file(self).await,
            FormatKind::ArrowStream => arrow_ipc::read_stream(self).await,
        };
        let totals = match self.spec.expected.as_deref() {
            // Files with other columns fail routinely, and the consumer then calls `file_columns`.
            Some(ExpectedColumns::Same(_)) => totals?,
            _ => open::explain_container(totals, &self.task, &self.store, self.spec.format.kind).await?,
        };
        self.complete_checksum(totals).await
    }

    async fn emit(&self, batch: DecodedBatch, held: &Arc<Reservation>) -> Result<()> {
        let waiting = self.room.take(&batch).await;
        self.send(Item::Batch(batch, Arc::clone(held), waiting)).await
    }

    async fn send(&self, mut item: Item) -> Result<()> {
        if let Item::Batch(batch, ..) = &mut item
            && self.spec.format.change_format == Some(ChangeFormat::Dms)
        {
            let name = (self.task.range_start == 0).then_some(self.task.name.as_str());
            examine_full_load(batch, &self.spec, name)?;
        }
        self.out.send(item).await.map_err(|_| Error::cancelled("the consumer stopped reading this file"))
    }
}

/// Files being prefetched or consumed: a single file, or a group of consecutive small files.
struct InFlight {
    /// The indexes of the files that have not ended.
    files: Range<usize>,
    /// The files' output, in order.
    items: mpsc::Receiver<Item>,
    priority: Arc<ReadPriority>,
    /// Whether the consumer has received the start event of the first of these files.
    started: bool,
    /// The size from [`ahead::estimate_size`].
    weight: u64,
    _task: AbortOnDropHandle<()>,
}

struct Reader {
    waiting: Peekable<Enumerate<std::vec::IntoIter<FileTask>>>,
    in_flight: VecDeque<InFlight>,
    /// The file limit for the next group. It starts small, because the consumer may need only a few rows.
    group_files: usize,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
    consumer: ReadOptions,
    fetched: Option<FetchedRanges>,
}

/// Lets the consumer of [`read_files_for`] skip the rest of the current file. Prefetched data is discarded and the next file
/// follows. Batches already in flight, or the file's end event, may still arrive.
#[derive(Debug, Clone, Default)]
pub struct SkipSignal(Arc<AtomicUsize>);

impl SkipSignal {
    /// Skips the file at `index`. All earlier files have already been delivered.
    pub fn give_up(&self, index: usize) {
        self.0.fetch_max(index + 1, Ordering::SeqCst);
    }

    fn has(&self, index: usize) -> bool {
        index < self.0.load(Ordering::SeqCst)
    }
}

impl Reader {
    /// Starts files until the read-ahead limit is reached.
    fn fill(&mut self) {
        let most_weight = ahead::max_size(&self.store, &self.resources);
        while self.in_flight.len() < self.max_in_flight()
            && self.in_flight.iter().map(|files| files.weight).sum::<u64>() < most_weight
        {
            let Some((index, task)) = self.waiting.next() else { return };
            let mut tasks = vec![task];
            self.gather_small(&mut tasks);
            let files = index..index + tasks.len();
            let weight = tasks.iter().map(|task| ahead::estimate_size(task, &self.spec.format)).sum();
            let (out, items) = mpsc::channel(if tasks.len() > 1 { 3 * tasks.len() } else { BATCHES_READY });
            let (priority, room) = (Arc::new(ReadPriority::default()), BatchBudget::new(READY_BYTES));
            let job = |(position, task)| FileJob {
                task,
                store: self.store.clone(),
                fetched: None,
                spec: Arc::clone(&self.spec),
                stored: self.consumer.stored_of(position),
                joining: self.consumer.joining.clone(),
                filter: self.consumer.filter.clone(),
                checksums: self.consumer.checksums,
                hasher: self.fetched.clone().map(|results| Arc::new(RangeHasher::new(results))),
                resources: self.resources.clone(),
                begun: Instant::now(),
                priority: Arc::clone(&priority),
                out: out.clone(),
                room: room.clone(),
                shares: Shares::default(),
            };
            let jobs = files.clone().zip(tasks).map(job).collect();
            let task = AbortOnDropHandle::new(tokio::spawn(whole_records::read(jobs)));
            self.in_flight.push_back(InFlight {
                files,
                items,
                priority,
                started: false,
                weight,
                _task: task,
            });
        }
    }

    fn max_in_flight(&self) -> usize {
        let ahead = self.resources.settings.files_ahead.max(1);
        match self.in_flight.front().zip(self.in_flight.back()) {
            Some((first, last)) if last.files.len() > 1 => {
                // Only a load joins files, and it reads all of them.
                let may_stop_early = first.files.start == 0 && self.consumer.joining.is_none();
                ahead.min(ahead::max_groups(&self.store, &self.resources, may_stop_early))
            }
            _ => ahead,
        }
    }

    /// Adds the small files that follow a small file to its group.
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
                front.priority.prioritize();
                if !is_given_up {
                    return Some(FileRead { index, event: FileEvent::Started });
                }
            }
            let event = match front.items.recv().await {
                Some(Item::Batch(batch, _held, _waiting)) => FileEvent::Batch(batch),
                Some(Item::Stored(group, rows)) => FileEvent::Stored(group, rows),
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

/// Only small files are grouped.
async fn read_jobs(jobs: Vec<FileJob>) {
    if jobs.first().is_some_and(|job| small::is_small(&job.task, &job.spec, job.filter.is_some())) {
        small::read_group(jobs).await;
        return;
    }
    for job in jobs {
        job.run().await;
    }
}

/// Reads files in task order, with read-ahead. The stream must be polled within a tokio runtime. Dropping it stops all reads.
pub fn read_files(
    tasks: Vec<FileTask>,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
) -> BoxStream<'static, FileRead> {
    read_files_for(tasks, store, spec, resources, ReadOptions::default())
}

/// The consumer's options for reading files.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// The layout of the target table. If set, some rows may arrive as [`FileEvent::Stored`]. Those rows have passed `filter`,
    /// which must be the consumer's only condition on them.
    pub stored: Option<PassthroughTarget>,
    /// If set, small files may arrive as [`FileEvent::Joined`] if all their rows are valid.
    pub joining: Option<Arc<Joining>>,
    /// Values for columns that a file lacks, if they differ per file.
    pub defaults: Option<FileDefaults>,
    /// The rows that the consumer wants. For Parquet, other rows are skipped if that saves work.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// Signals files that the consumer wants to skip.
    pub given_up: SkipSignal,
    pub checksums: Checksums,
}

impl ReadOptions {
    /// The passthrough target for the file at index `index`.
    fn stored_of(&self, index: usize) -> Option<PassthroughTarget> {
        let mut stored = self.stored.clone()?;
        if let Some(defaults) = self.defaults.as_ref().and_then(|files| files.0.get(index)) {
            stored.defaults = Arc::clone(defaults);
        }
        Some(stored)
    }
}

/// Column defaults by file index.
#[derive(Clone)]
pub struct FileDefaults(pub Arc<[Arc<dyn ColumnDefaults>]>);

impl fmt::Debug for FileDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileDefaults({} files)", self.0.len())
    }
}

/// Like [`read_files`], with options.
pub fn read_files_for(
    tasks: Vec<FileTask>,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
    consumer: ReadOptions,
) -> BoxStream<'static, FileRead> {
    read_files_hashing(tasks, store, spec, resources, consumer, None)
}

/// Like [`read_files_for`]. With `fetched`, a file that is read in ranges gets its checksums there, and is not read again.
pub fn read_files_hashing(
    tasks: Vec<FileTask>,
    store: Store,
    spec: Arc<DecodeSpec>,
    resources: WorkerResources,
    consumer: ReadOptions,
    fetched: Option<FetchedRanges>,
) -> BoxStream<'static, FileRead> {
    let mut spec = spec;
    // The worker's limit applies, whatever the caller specified.
    Arc::make_mut(&mut spec).max_block_bytes = resources.settings.limits.max_block_bytes;
    let waiting = tasks.into_iter().enumerate().peekable();
    let in_flight = VecDeque::new();
    let reader = Reader { waiting, in_flight, group_files: 1, store, spec, resources, consumer, fetched };
    futures::stream::unfold(reader, |mut reader| async move {
        let read = reader.next().await?;
        Some((read, reader))
    })
    .boxed()
}

/// The error for [`FileEvent::Stored`] or [`FileEvent::Joined`] if the consumer did not ask for it. Both carry rows, so
/// ignoring one would lose them.
pub fn unrequested_rows() -> Error {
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
