//! Reads Arrow IPC. For the file format, reads the footer and the dictionaries, then fetches and decodes record batches
//! concurrently and yields them in order. The stream format is read sequentially and split into record batches.
//!
//! A record batch is one piece. It is rejected if it needs more than half of the worker's memory, or a quarter in a stream.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use stevedore_decode::arrow_ipc::{
    ArrowFile, BatchHead, BatchLocation, BatchMessage, Dictionaries, FileLayout, StreamSplitter, TAIL_BYTES,
    Tail, declared_columns, read_tail,
};
use stevedore_decode::parquet::FileColumn;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{ReadAhead, Store};
use stevedore_types::{Error, Result};

use super::ahead::Sequential;
use super::columnar::Ranges;
use super::open::{open, part_of, version_of};
use super::pieces::{Content, Piece, batches_of, run_pieces};
use super::resources::CpuPool;
use super::{FileJob, FileTotals, WorkerResources};

type Chunks = BoxStream<'static, Result<Bytes>>;

/// Files up to this size are read in one piece.
const SMALL_FILE: u64 = 1 << 20;
/// The number of messages whose metadata is fetched concurrently.
const HEAD_CONCURRENCY: usize = 64;
/// The fetch size when searching for a stream's schema.
const SCHEMA_BYTES: u64 = 64 << 10;

/// Reads the footer at the end of a file of `size` bytes.
async fn layout(ranges: &Ranges, size: u64, cpu: &CpuPool) -> Result<FileLayout> {
    let mut length = TAIL_BYTES.min(size);
    // At most two fetches: the second reads the range that the first showed to be needed.
    for _ in 0..3 {
        let bytes = fetch(ranges, size - length..size).await?;
        match cpu.run(move || read_tail(size, &bytes)).await? {
            Tail::Ready(layout) => return Ok(layout),
            Tail::Need(bytes) => length = bytes.min(size),
        }
    }
    Err(Error::bad_data("not an Arrow file: cannot determine the footer size"))
}

async fn fetch(ranges: &Ranges, range: Range<u64>) -> Result<Bytes> {
    Ok(ranges.read(std::slice::from_ref(&range)).await?.pop().unwrap_or_default())
}

/// The name, type and nullability of each column of an Arrow file.
pub(super) async fn file_columns(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let layout = layout(&Ranges::of(file).await?, task.size, &resources.cpu).await?;
    Ok(declared_columns(layout.schema()))
}

pub(super) async fn read_file(job: &FileJob) -> Result<FileTotals> {
    let (cpu, memory) = (job.resources.cpu.clone(), &job.resources.memory);
    // Reading gets a quarter of the worker's budget. A single record batch may use more if it runs alone.
    let (limit, size) = (memory.bytes() * 2, job.task.size);
    let _whole;
    let pinned = open(job).await?;
    let ranges = if size <= SMALL_FILE {
        _whole = memory.reserve_base(size, &job.priority).await;
        Ranges::Memory(pinned.read_all(SMALL_FILE).await?)
    } else {
        Ranges::of(pinned).await?.hashed_for(job)
    };
    let layout = layout(&ranges, size, &cpu).await?;
    let part = part_of(&job.task).map(|(start, end)| start..end);
    let spec = Arc::clone(&job.spec);
    let file = Arc::new(ArrowFile::open(layout.schema(), &spec, limit)?);
    let plan = layout.plan(part.clone());
    let stored: u64 = layout.dictionaries().iter().map(BatchLocation::bytes).sum();
    let _base = memory.reserve_base(TAIL_BYTES.min(size) + stored.saturating_mul(2), &job.priority).await;
    let layout = Arc::new(layout);
    let dictionaries = dictionaries(&layout, &ranges, limit, &cpu).await?;
    // For a whole file, rows are counted as they are read.
    let firsts = match part {
        Some(_) => first_rows(&layout, &ranges, layout.before(&plan)).await?,
        None => Vec::new(),
    };
    let mut counted = 0u64;
    let pieces = heads(Arc::clone(&layout), ranges.clone(), plan).map(move |found| {
        let (place, head) = found?;
        if place.bytes() > limit {
            return Err(Error::exhausted(format!(
                "record batch {} of the Arrow file has {} bytes; the limit is {limit}, half of the worker's \
                 memory_budget",
                place.index() + 1,
                place.bytes()
            ))
            .hint("write the file in smaller record batches"));
        }
        let first_row = firsts.get(place.index()).copied().unwrap_or(counted);
        counted = counted.saturating_add(head.rows);
        let (file, layout, ranges) = (Arc::clone(&file), Arc::clone(&layout), ranges.clone());
        let (dictionaries, cpu) = (Arc::clone(&dictionaries), cpu.clone());
        Ok(Piece {
            memory: head.memory,
            batches: batches_of(head.rows, &spec),
            content: Box::pin(async move {
                let bytes = fetch(&ranges, place.range.clone()).await?;
                cpu.run(move || {
                    let message = layout.message(&place, &bytes, &dictionaries, first_row)?;
                    Ok(Content::Batches(Box::new(file.decode(message))))
                })
                .await
            }),
        })
    });
    run_pieces(job, pieces.boxed()).await
}

/// Streams the record batches of a plan with their parsed metadata, which is fetched for several batches at a time.
fn heads(
    layout: Arc<FileLayout>,
    ranges: Ranges,
    plan: Vec<BatchLocation>,
) -> BoxStream<'static, Result<(BatchLocation, BatchHead)>> {
    let some: Vec<Vec<BatchLocation>> =
        plan.chunks(HEAD_CONCURRENCY).map(<[BatchLocation]>::to_vec).collect();
    stream::iter(some)
        .then(move |places| {
            let (layout, ranges) = (Arc::clone(&layout), ranges.clone());
            async move {
                let wanted: Vec<Range<u64>> = places.iter().map(BatchLocation::metadata_range).collect();
                let read = match ranges.read(&wanted).await {
                    Ok(read) => read,
                    Err(error) => return stream::iter(vec![Err(error)]),
                };
                let found = places.into_iter().zip(read);
                stream::iter(
                    found
                        .map(|(place, bytes)| {
                            let head = layout.head(&place, &bytes)?;
                            Ok((place, head))
                        })
                        .collect::<Vec<_>>(),
                )
            }
        })
        .flatten()
        .boxed()
}

/// Reads all dictionaries of a file, because any batch may refer to any of them.
async fn dictionaries(
    layout: &Arc<FileLayout>,
    ranges: &Ranges,
    limit: u64,
    cpu: &CpuPool,
) -> Result<Arc<Dictionaries>> {
    let mut dictionaries = Dictionaries::default();
    for place in layout.dictionaries() {
        if place.bytes() > limit {
            return Err(Error::exhausted(format!(
                "a dictionary of the Arrow file has {} bytes; the limit is {limit}, half of the worker's \
                 memory_budget",
                place.bytes()
            )));
        }
        let bytes = fetch(ranges, place.range.clone()).await?;
        let (layout, place) = (Arc::clone(layout), place.clone());
        dictionaries = cpu
            .run(move || {
                layout.add_dictionary(&place, &bytes, &mut dictionaries, limit)?;
                Ok(dictionaries)
            })
            .await?;
    }
    Ok(Arc::new(dictionaries))
}

/// Returns the first row number of each batch, followed by the number after the last row. `places` must start at the file's
/// first batch.
async fn first_rows(layout: &FileLayout, ranges: &Ranges, places: &[BatchLocation]) -> Result<Vec<u64>> {
    let mut firsts = Vec::with_capacity(places.len() + 1);
    let mut rows = 0u64;
    firsts.push(rows);
    for some in places.chunks(HEAD_CONCURRENCY) {
        let heads: Vec<Range<u64>> = some.iter().map(BatchLocation::metadata_range).collect();
        for (place, head) in some.iter().zip(ranges.read(&heads).await?) {
            rows = rows.saturating_add(layout.head(place, &head)?.rows);
            firsts.push(rows);
        }
    }
    Ok(firsts)
}

/// The name, type and nullability of each column of an Arrow stream.
pub(super) async fn stream_columns(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let mut chunks = file.chunks(0..task.size, ReadAhead { chunk_bytes: SCHEMA_BYTES, ahead: 1 });
    let splitter = StreamSplitter::new(task.size, resources.memory.bytes());
    let (splitter, _) = begin(splitter, &mut chunks, &resources.cpu).await?;
    let schema = splitter.schema().ok_or_else(no_schema)?;
    Ok(declared_columns(schema))
}

fn no_schema() -> Error {
    Error::internal("the schema of an Arrow stream is missing after it was read")
}

/// Reads a stream until its schema is known. Also returns the batches read along the way.
async fn begin(
    mut splitter: StreamSplitter,
    chunks: &mut Chunks,
    cpu: &CpuPool,
) -> Result<(StreamSplitter, Vec<Result<BatchMessage>>)> {
    loop {
        let chunk = chunks.next().await.transpose()?;
        let (back, found, has_more) = cut(splitter, chunk, cpu).await?;
        splitter = back;
        let failed = found.iter().any(Result::is_err);
        if splitter.schema().is_some() {
            return Ok((splitter, found));
        }
        if failed || !has_more {
            let error = found.into_iter().find_map(Result::err);
            return Err(error.unwrap_or_else(no_schema));
        }
    }
}

/// Feeds the splitter the next chunk, or the end of input. Returns the batches found, followed by any error, and whether to
/// continue.
async fn cut(
    mut splitter: StreamSplitter,
    chunk: Option<Bytes>,
    cpu: &CpuPool,
) -> Result<(StreamSplitter, Vec<Result<BatchMessage>>, bool)> {
    cpu.run(move || {
        let mut found = Vec::new();
        let result = match &chunk {
            Some(bytes) => splitter.push(bytes, &mut found),
            None => splitter.finish(),
        };
        let has_more = chunk.is_some() && result.is_ok();
        let found = found.into_iter().map(Ok).chain(result.err().map(Err)).collect();
        Ok((splitter, found, has_more))
    })
    .await
}

pub(super) async fn read_stream(job: &FileJob) -> Result<FileTotals> {
    if part_of(&job.task).is_some() {
        return Err(Error::internal(format!("'{}' is an Arrow stream and was split", job.task.name)));
    }
    let size = job.task.size;
    // The next message is assembled while others are decoded.
    let limit = job.resources.memory.bytes();
    let reading = Sequential::new(&job.store, &job.resources);
    let _base = job.resources.memory.reserve_base(size.min(reading.memory_bytes()), &job.priority).await;
    let (mut chunks, checksum) = job.with_checksum(reading.chunks(open(job).await?, 0..size), 0..size);
    let cpu = job.resources.cpu.clone();
    let (splitter, first) = begin(StreamSplitter::new(size, limit), &mut chunks, &cpu).await?;
    let spec = Arc::clone(&job.spec);
    let file = Arc::new(ArrowFile::open(splitter.schema().ok_or_else(no_schema)?, &spec, limit)?);
    let has_more = first.iter().all(Result::is_ok);
    let rest = stream::unfold(has_more.then_some((splitter, chunks, cpu)), |state| async move {
        let (splitter, mut chunks, cpu) = state?;
        let cut = match chunks.next().await.transpose() {
            Ok(chunk) => cut(splitter, chunk, &cpu).await,
            Err(error) => Err(error),
        };
        Some(match cut {
            Ok((splitter, found, has_more)) => (found, has_more.then_some((splitter, chunks, cpu))),
            Err(error) => (vec![Err(error)], None),
        })
    });
    let found = stream::iter([first]).chain(rest).flat_map(stream::iter);
    let pieces = found.map(move |message| {
        let message = message?;
        Ok(Piece {
            memory: message.memory(),
            batches: batches_of(message.rows, &spec),
            content: Box::pin(std::future::ready(Ok(Content::Batches(Box::new(file.decode(message)))))),
        })
    });
    let totals = run_pieces(job, pieces.boxed()).await?;
    Ok(FileTotals { checksum: checksum(), ..totals })
}
