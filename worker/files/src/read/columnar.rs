//! Reads Parquet: the footer first, then row groups, which are prefetched, decoded concurrently and yielded in order.
//!
//! Column chunks are fetched as ranges of one pinned file version, and nearby ranges are coalesced. The thread count and the
//! memory budget bound the number of row groups in flight. A row group that alone would need half of the budget is read window
//! by window as it is decoded. In a store without etags, the whole file is read at once. Data in the page cache is not
//! prefetched; the decoding thread reads it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use parquet::file::metadata::ParquetMetaData;
use stevedore_decode::parquet::{
    BlockingRanges, FileColumn, Footer, ParquetFile, PassthroughTarget, RowGroupTask, TAIL_BYTES,
    declared_columns, read_footer,
};
use stevedore_decode::spec::DecodeSpec;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{CachedRange, PinnedFile, Store};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::fetched::RangeHasher;
use super::filtered::Filtering;
use super::open::{open, part_of, version_of};
use super::parquet_source::{ParquetFooter, ParquetSource, unknown_footer_size};
use super::passthrough::{Fetch, encoded_row_group};
use super::pieces::{Content, Decoder, Piece, batches_of, chained, run_pieces};
use super::resources::CpuPool;
use super::{FileJob, FileTotals, WorkerResources};

/// The largest file that is held in memory because its store cannot pin ranges.
const MAX_WHOLE: u64 = 1 << 30;
/// After this many row groups of a file fall back to row-by-row loading, column-by-column loading is no longer tried.
const ROW_BY_ROW: usize = 2;

/// A source of byte ranges.
#[derive(Debug, Clone)]
pub(super) enum Ranges {
    Pinned(PinnedFile),
    Hashed(PinnedFile, Arc<RangeHasher>),
    Memory(Bytes),
}

impl Ranges {
    /// Provides ranges of a file. If its store cannot pin a version, the whole file is read now.
    pub(super) async fn of(file: PinnedFile) -> Result<Self> {
        if file.can_split() {
            Ok(Self::Pinned(file))
        } else {
            Ok(Self::Memory(file.read_all(MAX_WHOLE).await?))
        }
    }

    pub(super) async fn of_job(job: &FileJob) -> Result<Self> {
        match &job.fetched {
            Some(whole) => Ok(Self::Memory(whole.clone())),
            None => Ok(Self::of(open(job).await?).await?.hashed_for(job)),
        }
    }

    pub(super) fn hashed_for(self, job: &FileJob) -> Self {
        match (self, &job.hasher) {
            (Self::Pinned(file), Some(hasher)) => Self::Hashed(file, Arc::clone(hasher)),
            (ranges, _) => ranges,
        }
    }

    pub(super) async fn read(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        match self {
            Self::Pinned(file) => file.read_ranges(ranges).await,
            Self::Hashed(file, hasher) => hasher.read(file, ranges).await,
            Self::Memory(whole) => slices(whole, ranges),
        }
    }

    pub(super) async fn read_one(&self, range: Range<u64>) -> Result<Bytes> {
        let mut bytes = self.read(std::slice::from_ref(&range)).await?;
        bytes.pop().ok_or_else(|| Error::internal("a range was not read"))
    }

    /// The bytes of a row group, if they are in the page cache.
    pub(super) fn cached(&self, task: &RowGroupTask) -> Option<CachedRange> {
        let Self::Pinned(file) = self else { return None };
        file.cached(task.byte_ranges.first()?.start..task.byte_ranges.last()?.end)
    }

    /// Reads the metadata at the end of a file of `size` bytes.
    pub(super) async fn footer(&self, size: u64, cpu: &CpuPool) -> Result<Arc<ParquetMetaData>> {
        let mut tail = TAIL_BYTES.min(size);
        // At most two fetches: the second reads the range that the first showed to be needed.
        for _ in 0..3 {
            let bytes = self.read_one(size - tail..size).await?;
            match cpu.run_opening(move || read_footer(size, &bytes)).await? {
                Footer::Ready(metadata) => return Ok(metadata),
                Footer::Need(bytes) => tail = bytes.min(size),
            }
        }
        Err(unknown_footer_size())
    }
}

/// Slices ranges out of an in-memory file.
fn slices(whole: &Bytes, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
    let slice = |range: &Range<u64>| {
        let at = |n: u64| usize::try_from(n).unwrap_or(usize::MAX).min(whole.len());
        if range.end > whole.len() as u64 {
            return Err(Error::bad_data(format!("the file ends before byte {}", range.end)));
        }
        Ok(whole.slice(at(range.start)..at(range.end)))
    };
    ranges.iter().map(slice).collect()
}

pub(super) async fn columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let metadata = open_footer(task, store, resources).await?.metadata;
    let format = format.clone();
    resources.cpu.run(move || declared_columns(&metadata, &format)).await
}

/// The metadata of a Parquet file, and its size in the file in bytes.
///
/// # Errors
/// The file cannot be read, or is not a Parquet file.
pub(crate) async fn parquet_footer(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<(Arc<ParquetMetaData>, u64)> {
    let footer = open_footer(task, store, resources).await?;
    let length = footer.read_length().await?;
    Ok((footer.metadata, length))
}

async fn open_footer(task: &FileTask, store: &Store, resources: &WorkerResources) -> Result<ParquetFooter> {
    let file = store.open(&task.path, &version_of(task)).await?;
    ParquetFooter::open(Ranges::of(file).await?, task.size, resources).await
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let cpu = job.resources.cpu.clone();
    let _base = job.resources.memory.reserve_base(2 * TAIL_BYTES.min(job.task.size), &job.priority).await;
    let ranges = Ranges::of_job(job).await?;
    let ParquetSource { ranges, size, metadata, content_memory: _held } =
        ParquetSource::open(ranges, job.task.size, &job.resources, &job.priority).await?;
    let spec = Arc::clone(&job.spec);
    let file = cpu.run_opening(move || ParquetFile::open(metadata, &spec).map(Arc::new)).await?;
    // Parts divide the stored bytes, so each takes the same share of the content.
    let in_content = |offset: u64| (u128::from(offset) * u128::from(size) / u128::from(job.task.size)) as u64;
    let plan = file.plan(part_of(&job.task).map(|(start, end)| in_content(start)..in_content(end)));
    let filter = job.filter.clone().filter(|_| file.can_filter());
    let all_rows = filter.is_some().then(|| plan.iter().map(|task| task.rows).sum::<u64>());
    let plan = match filter.clone() {
        Some(filter) => {
            let file = Arc::clone(&file);
            cpu.run(move || Ok(file.without_hopeless(plan, filter.as_ref()))).await?
        }
        None => plan,
    };
    let target = job.stored.clone().map(Arc::new);
    let filtering = filter.map(|filter| Arc::new(Filtering::new(filter, target.clone(), size)));
    // With a filter, only rows that passed it may be stored.
    let target = target.filter(|_| job.filter.is_none());
    let row_by_row = Arc::new(AtomicUsize::new(0));
    let max = max_held_bytes(&job.resources);
    let (spec, begun) = (Arc::clone(&job.spec), job.begun);
    let pieces = (0..).zip(plan).map(move |(index, task)| {
        // The first row groups of several files start together. They are written in order, so prefer to process them in order.
        let cpu = match index <= cpu.threads() as u64 {
            true => cpu.waiting_since(begun + Duration::from_nanos(index)),
            false => cpu.clone(),
        };
        let (file, ranges) = (Arc::clone(&file), ranges.clone());
        let all = memory_of(&file, &task);
        if let Some(filtering) = filtering.clone().filter(|filtering| all <= max && filtering.helps()) {
            return Ok(Piece {
                memory: all,
                batches: batches_of(task.rows, &spec),
                content: Box::pin(async move { filtering.read(&file, &task, &ranges, &cpu).await }),
            });
        }
        let row_by_row = Arc::clone(&row_by_row);
        let target = target.clone().filter(|_| row_by_row.load(Ordering::Relaxed) < ROW_BY_ROW);
        let stored = target.and_then(|target| {
            let plan = file.stored_plan(task.row_group, &target)?;
            Some((plan, target))
        });
        let usual = match &stored {
            // Decoded data is held for only one page or batch at a time.
            Some((plan, _)) => task.input_bytes().saturating_add(plan.encoded_bytes()),
            None => all,
        };
        let held = usual <= max;
        // Re-encoded columns are held until the whole row group is encoded.
        let stored = stored.filter(|(plan, _)| held || plan.encoded_bytes() <= max);
        let stored =
            stored.map(|(plan, target)| (if held { plan } else { plan.without_recompressing() }, target));
        // Copied columns are held a second time while they are uploaded to the table's store.
        let copies = if stored.is_some() { 2 } else { 1 };
        Ok(Piece {
            memory: if held { usual.saturating_mul(copies) } else { max },
            batches: if held { batches_of(task.rows, &spec) } else { 1 },
            content: Box::pin(async move {
                let bytes = if !held {
                    Fetch::Together(
                        file.in_store(&task, Arc::new(InStore { ranges, runtime: Handle::current() })),
                    )
                } else if let Some(cached) = ranges.cached(&task) {
                    Fetch::WhenNeeded(cached)
                } else {
                    Fetch::Together(task.fetched(ranges.read(&task.byte_ranges).await?)?)
                };
                let (file, task) = (file, Arc::new(task));
                if let Some((plan, target)) = stored {
                    if let Some(group) =
                        encoded_row_group(&file, &task, bytes.clone(), plan, target, &cpu).await?
                    {
                        return Ok(group);
                    }
                    row_by_row.fetch_add(1, Ordering::Relaxed);
                }
                cpu.run(move || Ok(Content::Batches(Box::new(file.decode_group(&task, bytes.of(&task)?)?))))
                    .await
            }),
        })
    });
    let mut totals = run_pieces(job, stream::iter(pieces).boxed()).await?;
    if let Some(rows) = all_rows {
        // The totals include rows that were filtered out.
        (totals.rows, totals.lines) = (rows, rows);
    }
    Ok(totals)
}

/// Decodes an in-memory file. Returns `None` if it cannot be opened or if a row group could be copied instead. CPU-bound.
pub(super) fn decode_whole(
    whole: &Bytes,
    spec: &DecodeSpec,
    stored: Option<&PassthroughTarget>,
) -> Option<Decoder> {
    let Footer::Ready(metadata) = read_footer(whole.len() as u64, whole).ok()? else { return None };
    let (file, whole) = (Arc::new(ParquetFile::open(metadata, spec).ok()?), whole.clone());
    let plan = file.plan(None);
    if plan.iter().any(|task| stored.is_some_and(|target| file.stored_plan(task.row_group, target).is_some()))
    {
        return None;
    }
    let decode = move |task: RowGroupTask| file.decode_row_group(&task, slices(&whole, &task.byte_ranges)?);
    Some(chained(plan.into_iter().map(decode)))
}

/// Blocking access to a file's ranges, for CPU pool threads and writer threads.
struct InStore {
    ranges: Ranges,
    runtime: Handle,
}

impl BlockingRanges for InStore {
    fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.runtime.block_on(self.ranges.read_one(range))
    }
}

/// A row group that needs more memory than this is read incrementally as it is decoded.
pub(super) fn max_held_bytes(resources: &WorkerResources) -> u64 {
    resources.memory.bytes() / 2
}

/// Whether every row group of a file fits in memory and can be filtered, with no row or page rejected.
pub fn filters_in_memory(file: &ParquetFile, resources: &WorkerResources) -> bool {
    let largest_page = resources.settings.limits.max_block_bytes as u64;
    let mut chunks = file.metadata().row_groups().iter().flat_map(|group| group.columns());
    file.can_filter()
        && chunks.all(|chunk| chunk.uncompressed_size().unsigned_abs() <= largest_page)
        && file.plan(None).iter().all(|task| memory_of(file, task) <= max_held_bytes(resources))
}

/// The memory that a row group needs while in flight: its stored bytes plus the decoded data.
fn memory_of(file: &ParquetFile, task: &RowGroupTask) -> u64 {
    let Some(group) = file.metadata().row_groups().get(task.row_group) else { return task.input_bytes() };
    let stored = group.compressed_size().unsigned_abs().max(1);
    let grows = group.total_byte_size().unsigned_abs().div_ceil(stored).clamp(1, 20);
    task.input_bytes().saturating_mul(grows + 1)
}
