//! Reads text formats. Chunks are prefetched, one thread decompresses them and splits them into blocks, and the
//! blocks are decoded on all threads and put back in order.
//!
//! The splitting thread reads a file in the page cache directly. Small files take another path ([`super::small`]).

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use stevedore_decode::blocks::TextBlock;
use stevedore_decode::decompress::StoredFile;
use stevedore_decode::limits::TextLimits;
use stevedore_decode::spec::DecodedBatch;
use stevedore_decode::text::{BlockDecoder, EachMemberBlock, MemberBlock, TextInput, text_decoder};
use stevedore_storage::PinnedFile;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::ahead::Sequential;
use super::checksum::{Checksums, RangeChecksum};
use super::open::{open, part_of};
use super::resources::{CpuPool, Reservation, WorkerResources};
use super::text_part::{PartSplitter, WINDOW_BYTES, on_demand};
use super::text_totals::{BlockInfo, TextTotals};
use super::{FileJob, FileTotals};

/// The memory needed to decode a block, as a multiple of its text size.
pub(super) const DECODED_FACTOR: u64 = 3;

/// Decoding a block pauses when its rows reach this much memory, until they are consumed. One byte of text can become a row of
/// many columns, or an error.
const DECODED_BYTES: usize = 8 << 20;

/// The pipeline that turns stored bytes into blocks.
enum TextReader {
    Whole(Box<TextInput>),
    Part(Box<PartSplitter>),
}

fn limits_of(job: &FileJob) -> TextLimits {
    let settings = &job.resources.settings;
    TextLimits { block_bytes: settings.block_bytes, max_record_bytes: settings.limits.max_record_bytes }
}

/// The pipeline for reading a whole file.
pub(super) fn whole_input(job: &FileJob) -> Result<TextInput> {
    let limits = job.resources.settings.limits.decompress();
    TextInput::for_file(&job.spec, &job.task.path, limits, limits_of(job))
}

/// How the splitting of a file ended.
struct SplitEnd {
    /// For a part, the offset at which the next part starts.
    next_start: Option<u64>,
    note: Option<String>,
}

impl TextReader {
    /// Blocks.
    fn split(
        self,
        file: &PinnedFile,
        mut chunks: impl Iterator<Item = Result<Bytes>>,
        spill_dir: &Path,
        each: &mut EachMemberBlock<'_>,
    ) -> Result<SplitEnd> {
        match self {
            Self::Whole(input) => {
                let note = input.read(stored_file(file, chunks, spill_dir), each)?;
                Ok(SplitEnd { next_start: None, note })
            }
            Self::Part(mut part) => {
                let each = &mut |block: TextBlock| each(block.into());
                while !part.is_done()
                    && let Some(chunk) = chunks.next()
                {
                    part.push(&chunk?, each)?;
                }
                part.finish(each)?;
                Ok(SplitEnd { next_start: Some(part.next_start()), note: None })
            }
        }
    }
}

/// For a blocking thread of the runtime.
pub(crate) fn stored_file<'a>(
    file: &'a PinnedFile,
    chunks: impl Iterator<Item = Result<Bytes>> + 'a,
    spill_dir: &'a Path,
) -> StoredFile<'a> {
    let stored = StoredFile::new(file.size(), chunks, spill_dir);
    if !file.can_split() {
        return stored;
    }
    stored.with_ranges(|range| Handle::current().block_on(file.read_range(range)))
}

/// Runs a library's decompressor on a thread that may wait for the store.
pub(crate) fn spawn_unpacking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    tokio::task::spawn_blocking(work).map(|ended| match ended {
        Ok(result) => result,
        Err(error) if error.is_panic() => {
            Err(Error::bad_data("the file cannot be decompressed: the decompressor failed"))
        }
        Err(_) => Err(gone()),
    })
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let (task, settings) = (&job.task, &job.resources.settings);
    // Create the decoder first, so that an unsupported spec fails without opening the file.
    let decoder: Arc<dyn BlockDecoder> = Arc::from(text_decoder(Arc::clone(&job.spec))?);
    let mut front = TextReader::Whole(Box::new(whole_input(job)?));
    let reading = Sequential::new(&job.store, &job.resources);
    let bytes = part_of(task).map_or(task.size, |(start, end)| end.saturating_sub(start));
    let base = bytes.min(reading.memory_bytes()) + bytes.min(2 * settings.block_bytes as u64);
    let _base = job.resources.memory.reserve_base(base, &job.priority).await;
    let file = open(job).await?;
    let mut range = 0..task.size;
    if let Some((start, end)) = part_of(task) {
        let format = Arc::new(job.spec.format.clone());
        if format.compression.resolve(&task.path) != Compression::None {
            return Err(Error::internal(format!("'{}' is compressed and was split", task.name)));
        }
        match PartSplitter::open(&file, job, &format, limits_of(job)).await? {
            Some(part) if !part.is_done() => {
                let first = part.offset().min(task.size);
                range = first..(end.max(first) + WINDOW_BYTES).min(task.size);
                front = TextReader::Part(Box::new(part));
            }
            None if start == 0 => {}
            _ => return Ok(FileTotals::default()),
        }
    }
    let checksum = start_checksum(job, &front, &file, range.start).await?;
    // A part's last record may extend any distance past its end.
    let rest = on_demand(file.clone(), range.end);
    let mut totals = match file.cached(range.clone()) {
        Some(cached) => {
            let (step, end) = (settings.chunk_bytes.max(1), range.end);
            let chunks = range.step_by(step as usize).map(move |at| cached.read(at..end.min(at + step)));
            cut_and_decode(job, file, front, checksum, decoder, chunks.chain(rest)).await?
        }
        None => {
            let chunks = reading.chunks(file.clone(), range);
            fetched_ahead(job, file, front, checksum, decoder, chunks, rest).await?
        }
    };
    totals.lines = totals.lines.saturating_sub(task.lines_before);
    Ok(totals)
}

/// Starts the checksum of a file or part that is read from `offset`, if it is wanted.
async fn start_checksum(
    job: &FileJob,
    front: &TextReader,
    file: &PinnedFile,
    offset: u64,
) -> Result<Option<RangeChecksum>> {
    if job.checksums == Checksums::Never {
        return Ok(None);
    }
    let end = match front {
        TextReader::Whole(_) => job.task.size,
        TextReader::Part(_) => job.task.range_end.min(job.task.size),
    };
    let start = job.task.range_start.min(end);
    let mut checksum = RangeChecksum::new(start..end, start.min(offset));
    if offset <= start {
        return Ok(Some(checksum));
    }
    // The splitter of a part skips the file's header.
    let head = file.read_range(start..offset).await?;
    let push = move || {
        checksum.push(&head);
        Ok(Some(checksum))
    };
    job.resources.cpu.run_opening(push).await
}

/// Input for the splitting thread.
enum Feed {
    Chunk(Bytes),
    End,
}

async fn fetched_ahead(
    job: &FileJob,
    file: PinnedFile,
    front: TextReader,
    checksum: Option<RangeChecksum>,
    decoder: Arc<dyn BlockDecoder>,
    mut chunks: BoxStream<'static, Result<Bytes>>,
    rest: impl Iterator<Item = Result<Bytes>> + Send + 'static,
) -> Result<FileTotals> {
    let (feed, mut fed) = mpsc::channel::<Feed>(2);
    let fed = std::iter::from_fn(move || match fed.blocking_recv() {
        Some(Feed::Chunk(bytes)) => Some(Ok(bytes)),
        Some(Feed::End) => None,
        // The feeder failed, and its error is the one to report.
        None => Some(Err(gone())),
    });
    let feeding = async move {
        while let Some(chunk) = chunks.try_next().await? {
            if feed.send(Feed::Chunk(chunk)).await.is_err() {
                // The splitting thread has finished or failed, and reports which.
                return Ok(());
            }
        }
        let _ = feed.send(Feed::End).await;
        Ok::<(), Error>(())
    };
    let ((), totals) =
        tokio::try_join!(feeding, cut_and_decode(job, file, front, checksum, decoder, fed.chain(rest)))?;
    Ok(totals)
}

/// `chunks` may block, because the splitting thread consumes it.
async fn cut_and_decode(
    job: &FileJob,
    file: PinnedFile,
    front: TextReader,
    mut checksum: Option<RangeChecksum>,
    decoder: Arc<dyn BlockDecoder>,
    chunks: impl Iterator<Item = Result<Bytes>> + Send + 'static,
) -> Result<FileTotals> {
    let (cut, blocks) = mpsc::channel::<MemberBlock>(1);
    let size = job.task.size;
    let spill_dir = Arc::clone(&job.resources.spill_dir);
    let cutting = spawn_unpacking(move || {
        let chunks = chunks.fuse().map(|chunk| {
            if cut.is_closed() {
                return Err(gone());
            }
            if let (Some(checksum), Ok(bytes)) = (&mut checksum, &chunk) {
                checksum.push(bytes);
            }
            chunk
        });
        let mut each = |block| cut.blocking_send(block).map_err(|_| gone());
        let SplitEnd { next_start, note } = front.split(&file, chunks, &spill_dir, &mut each)?;
        let end = next_start.unwrap_or(size);
        Ok((end, note, checksum.and_then(|checksum| checksum.value(end))))
    });
    let totals = decode_blocks(job, decoder, blocks).await?;
    let (end, note, checksum) = cutting.await?;
    Ok(FileTotals { bytes: end.saturating_sub(job.task.range_start), checksum, ..totals.with_note(note) })
}

pub(super) fn gone() -> Error {
    Error::cancelled("the consumer stopped reading this file")
}

/// The decoded rows of a block.
struct Decoded {
    batches: Vec<DecodedBatch>,
    /// The block's records that have not been decoded yet.
    rest: Option<TextBlock>,
    info: BlockInfo,
}

/// Decodes as much of a block as the memory limit allows.
fn decode_some(
    cpu: &CpuPool,
    decoder: &Arc<dyn BlockDecoder>,
    block: MemberBlock,
) -> impl Future<Output = Result<Decoded>> + use<> {
    let (cpu, decoder) = (cpu.clone(), Arc::clone(decoder));
    let work = move || {
        let (info, block) = (BlockInfo::of(&block), block.block);
        let max = DECODED_BYTES.max(block.bytes.len().saturating_mul(DECODED_FACTOR as usize));
        let in_member = |error| info.member.as_deref().into_iter().fold(error, Error::context);
        let (batches, rest) = decoder.decode_some(block, max).map_err(in_member)?;
        Ok(Decoded { batches, rest, info })
    };
    async move { cpu.run(work).await }
}

pub(super) async fn decode_blocks(
    job: &FileJob,
    decoder: Arc<dyn BlockDecoder>,
    blocks: mpsc::Receiver<impl Into<MemberBlock>>,
) -> Result<FileTotals> {
    let WorkerResources { cpu, memory, .. } = job.resources.clone();
    let again = Arc::clone(&decoder);
    let (cpu_jobs, priority) = (cpu.jobs_ahead(), Arc::clone(&job.priority));
    let reserved =
        futures::stream::unfold((blocks, memory, priority), |(mut blocks, memory, priority)| async move {
            let block: MemberBlock = blocks.recv().await?.into();
            // Reserve in order, so that a block never waits for memory that a later block holds.
            let held = memory.reserve(block.block.bytes.len() as u64 * DECODED_FACTOR, &priority).await;
            Some(((block, held), (blocks, memory, priority)))
        });
    let decoded = reserved
        .map(move |(block, held)| {
            let decoding = decode_some(&cpu, &decoder, block);
            async move { Ok::<(Decoded, Reservation), Error>((decoding.await?, held)) }
        })
        .buffered(cpu_jobs);
    let mut decoded = std::pin::pin!(decoded);
    let mut totals = TextTotals::default();
    while let Some((mut decoded, held)) = decoded.try_next().await? {
        let held = Arc::new(held);
        loop {
            totals.add(&decoded.info, &mut decoded.batches);
            for batch in decoded.batches {
                job.check_names(&batch).await?;
                job.emit(batch, &held).await?;
            }
            let Some(block) = decoded.rest else { break };
            let rest = MemberBlock { block, member: decoded.info.member };
            decoded = decode_some(&job.resources.cpu, &again, rest).await?;
        }
    }
    Ok(totals.finish())
}
