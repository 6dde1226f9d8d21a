//! Reads Avro sequentially, splits it into blocks, and decodes groups of blocks concurrently.
//!
//! A part has the blocks that start in its byte range, and finds them by the file's sync marker. If a record contains that marker,
//! the part before it ends inside a block and fails.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream, StreamExt};
use stevedore_decode::avro::{
    AvroFile, AvroHeader, BlockGroup, BlockSplitter, FileColumn, HEADER_BYTES, declared_columns, read_header,
};
use stevedore_decode::spec::DecodeSpec;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{PinnedFile, ReadAhead, Store};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use super::ahead::Sequential;
use super::open::{open, part_of, version_of};
use super::pieces::{Content, Decoder, Piece, batches_of, run_pieces};
use super::resources::CpuPool;
use super::{FileJob, FileTotals, WorkerResources};

const MARKER_BYTES: u64 = 16;
/// The first and the largest request in the search for a sync marker.
const FIRST_WINDOW: u64 = 128 << 10;
const LARGEST_WINDOW: u64 = 2 << 20;

type Chunks = BoxStream<'static, Result<Bytes>>;

/// Reads the file header. Also returns the bytes that were read to find it.
async fn header(chunks: &mut Chunks, size: u64, cpu: &CpuPool) -> Result<(AvroHeader, Bytes)> {
    let mut read = BytesMut::new();
    // Each attempt parses the header from the start, so do not retry after every small chunk.
    let mut enough = HEADER_BYTES;
    loop {
        let is_all = match chunks.next().await {
            Some(chunk) => {
                read.extend_from_slice(&chunk?);
                read.len() as u64 >= size
            }
            None => true,
        };
        if read.len() < enough && !is_all {
            continue;
        }
        enough = read.len() * 2;
        let bytes = read.split().freeze();
        let look = bytes.clone();
        match cpu.run(move || read_header(&look, is_all)).await? {
            Some(header) => return Ok((header, bytes)),
            None if is_all => return Err(Error::bad_data("not an Avro file: the header is truncated")),
            None => read = BytesMut::from(bytes),
        }
    }
}

async fn header_of(file: &PinnedFile, cpu: &CpuPool) -> Result<AvroHeader> {
    let ahead = ReadAhead { chunk_bytes: HEADER_BYTES as u64, ahead: 1 };
    Ok(header(&mut file.clone().chunks(0..file.size(), ahead), file.size(), cpu).await?.0)
}

/// The offset of the first block that starts at or after `position`, or else the file's size.
async fn block_start(
    job: &FileJob,
    file: &PinnedFile,
    header: &Arc<AvroHeader>,
    position: u64,
) -> Result<u64> {
    if position <= header.length as u64 {
        return Ok(header.length as u64);
    }
    let (mut from, mut window) = (position, FIRST_WINDOW);
    while from < file.size() {
        if (from - position).saturating_sub(FIRST_WINDOW) > job.spec.max_block_bytes as u64 {
            return Err(Error::bad_data(format!("the Avro file has no sync marker after byte {position}")));
        }
        let range = from.saturating_sub(MARKER_BYTES)..file.size().min(from + window);
        let (bytes, header) = (file.read_range(range.clone()).await?, Arc::clone(header));
        if let Some(at) = job.resources.cpu.run_opening(move || Ok(header.after_marker(&bytes))).await? {
            return Ok(range.start + at as u64);
        }
        (from, window) = (range.end, LARGEST_WINDOW.min(4 * window));
    }
    Ok(file.size())
}

/// The columns of an Avro file.
pub(super) async fn columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let header = header_of(&file, &resources.cpu).await?;
    let format = format.clone();
    resources.cpu.run(move || declared_columns(&header, &format)).await
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let size = job.task.size;
    let reading = Sequential::new(&job.store, &job.resources);
    let _base = job.resources.memory.reserve_base(size.min(reading.memory_bytes()), &job.priority).await;
    if let Some((start, end)) = part_of(&job.task) {
        return read_part(job, reading, start.min(size)..end.min(size)).await;
    }
    let chunks = match job.fetched.clone() {
        Some(whole) => stream::iter([Ok(whole)]).boxed(),
        None => reading.chunks(open(job).await?, 0..size),
    };
    let (mut chunks, checksum) = job.with_checksum(chunks, 0..size);
    let (header, first) = header(&mut chunks, size, &job.resources.cpu).await?;
    let (skip, chunks) = (header.length, stream::iter([Ok(first)]).chain(chunks).boxed());
    let totals = read_blocks(job, Arc::new(header), chunks, skip).await?;
    Ok(FileTotals { checksum: checksum(), ..totals })
}

/// The checksum is that of `range`, not that of its blocks.
async fn read_part(job: &FileJob, reading: Sequential, range: Range<u64>) -> Result<FileTotals> {
    let file = open(job).await?;
    let header = Arc::new(header_of(&file, &job.resources.cpu).await?);
    let block_at = |position| block_start(job, &file, &header, position);
    let (first, end) = tokio::try_join!(block_at(range.start), block_at(range.end))?;
    let (first, end) = if first < end { (first, end) } else { (range.end, range.end) };
    let skip = (first - range.start) as usize;
    let (chunks, checksum) = job.with_checksum(reading.chunks(file, range.start..end), range);
    let totals = read_blocks(job, header, chunks, skip).await?;
    Ok(FileTotals { checksum: checksum(), ..totals })
}

/// Decodes the blocks that follow the first `skip` bytes.
async fn read_blocks(
    job: &FileJob,
    header: Arc<AvroHeader>,
    chunks: Chunks,
    skip: usize,
) -> Result<FileTotals> {
    let (cpu, spec) = (&job.resources.cpu, Arc::clone(&job.spec));
    let splitter = BlockSplitter::new(&header, &spec).starting_after(skip);
    let file = Arc::new(cpu.run(move || AvroFile::open(&header, &spec)).await?);
    let spec = Arc::clone(&job.spec);
    let pieces = groups(splitter, chunks, cpu.clone()).map(move |group| {
        let group = group?;
        let file = Arc::clone(&file);
        Ok(Piece {
            memory: group.input_bytes.saturating_mul(file.growth()),
            batches: batches_of(group.rows, &spec),
            content: Box::pin(std::future::ready(Ok(Content::Batches(Box::new(file.decode(group)))))),
        })
    });
    run_pieces(job, pieces.boxed()).await
}

/// Decodes an in-memory file. Returns `None` if it cannot be opened or split. CPU-bound.
pub(super) fn decode_whole(whole: &Bytes, spec: &DecodeSpec) -> Option<Decoder> {
    let header = read_header(whole, true).ok()??;
    let file = Arc::new(AvroFile::open(&header, spec).ok()?);
    let (mut splitter, mut groups) = (BlockSplitter::new(&header, spec), Vec::new());
    splitter.push(whole, &mut groups).and_then(|()| splitter.finish(&mut groups)).ok()?;
    Some(Box::new(groups.into_iter().flat_map(move |group| file.decode(group))))
}

/// The progress of splitting a file into blocks.
struct SplitState {
    /// `None` once the file has ended or failed.
    splitter: Option<BlockSplitter>,
    chunks: Chunks,
    cpu: CpuPool,
}

/// Streams the block groups of a file. An error follows the groups that were found before it.
fn groups(
    splitter: BlockSplitter,
    chunks: Chunks,
    cpu: CpuPool,
) -> impl futures::Stream<Item = Result<BlockGroup>> + Send {
    let split_state = SplitState { splitter: Some(splitter), chunks, cpu };
    stream::unfold(split_state, |mut split_state| async move {
        let mut splitter = split_state.splitter.take()?;
        let chunk = split_state.chunks.next().await.transpose();
        let cut = match chunk {
            Err(error) => Err(error),
            Ok(chunk) => {
                split_state
                    .cpu
                    .run(move || {
                        let mut groups = Vec::new();
                        let result = match &chunk {
                            Some(bytes) => splitter.push(bytes, &mut groups),
                            None => splitter.finish(&mut groups),
                        };
                        let has_more = chunk.is_some() && result.is_ok();
                        Ok((has_more.then_some(splitter), groups, result))
                    })
                    .await
            }
        };
        let found: Vec<Result<BlockGroup>> = match cut {
            Err(error) => vec![Err(error)],
            Ok((splitter, groups, result)) => {
                split_state.splitter = splitter;
                groups.into_iter().map(Ok).chain(result.err().map(Err)).collect()
            }
        };
        Some((stream::iter(found), split_state))
    })
    .flatten()
}
