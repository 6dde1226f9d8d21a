//! Reads CSV, TSV, NDJSON and JSON. Chunks are prefetched, one thread decompresses them and splits them into blocks, and the
//! blocks are decoded on all threads and put back in order.
//!
//! The splitting thread reads a file in the page cache directly. Small files take another path ([`super::small`]).

use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use stevedore_decode::blocks::{BlockSplitter, TextBlock};
use stevedore_decode::decompress::tar;
use stevedore_decode::errors::some_names;
use stevedore_decode::header::Header;
use stevedore_decode::limits::TextLimits;
use stevedore_decode::spec::DecodedBatch;
use stevedore_decode::text::{BlockDecoder, RowNumbering, TextInput, text_decoder};
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;

use super::ahead::Sequential;
use super::open::{open, part_of};
use super::resources::{CpuPool, Reservation, WorkerResources};
use super::{FileJob, FileTotals};

/// The memory needed to decode a block, as a multiple of its text size.
pub(super) const DECODED_FACTOR: u64 = 3;

/// Decoding a block pauses when its rows reach this much memory, until they are consumed. One byte of text can become a row of
/// many columns, or an error.
const DECODED_BYTES: usize = 8 << 20;

const BOM: &[u8] = b"\xef\xbb\xbf";

/// The pipeline that turns stored bytes into blocks.
pub(super) enum TextReader {
    Whole(Box<TextInput>),
    /// A part of an uncompressed UTF-8 file.
    Part {
        cutter: Box<BlockSplitter>,
        at_start: bool,
    },
}

fn limits_of(job: &FileJob) -> TextLimits {
    let settings = &job.resources.settings;
    TextLimits { block_bytes: settings.block_bytes, max_record_bytes: settings.limits.max_record_bytes }
}

/// The pipeline for reading a whole file.
pub(super) fn whole_input(job: &FileJob) -> Result<TextInput> {
    let (format, limits) = (&job.spec.format, &job.resources.settings.limits);
    let codec = format.compression.resolve(&job.task.path);
    let input = TextInput::new(format, codec, limits.decompress(), limits_of(job))?;
    Ok(input.checking_utf8(&job.spec, &job.task.name))
}

impl TextReader {
    pub(super) fn new(job: &FileJob) -> Result<Self> {
        let format = &job.spec.format;
        Ok(match part_of(&job.task) {
            None => Self::Whole(Box::new(whole_input(job)?)),
            Some(_) if format.compression.resolve(&job.task.path) != Compression::None => {
                return Err(Error::internal(format!("'{}' is compressed and was split", job.task.name)));
            }
            Some((start, end)) => Self::Part {
                cutter: Box::new(BlockSplitter::for_range(format, limits_of(job), start, end)?),
                at_start: start == 0,
            },
        })
    }

    fn read_from(&self) -> u64 {
        match self {
            Self::Whole(_) => 0,
            Self::Part { cutter, .. } => cutter.read_from(),
        }
    }

    fn is_done(&self) -> bool {
        matches!(self, Self::Part { cutter, .. } if cutter.is_done())
    }

    fn push(&mut self, bytes: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Whole(input) => input.push(bytes, each),
            Self::Part { cutter, at_start } => {
                cutter.count_input(bytes.len() as u64);
                cutter.push_shared(bytes, &mut |block| each(without_mark(block, at_start)))
            }
        }
    }

    /// Feeds the last bytes and ends the file.
    pub(super) fn finish_with(
        &mut self,
        bytes: &Bytes,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        match self {
            Self::Whole(input) => input.finish_with(bytes, each),
            Self::Part { .. } => self.push(bytes, each).and_then(|()| self.finish(each)),
        }
    }

    fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Whole(input) => input.finish(each),
            Self::Part { cutter, at_start } => {
                cutter.finish(&mut |block| each(without_mark(block, at_start)))
            }
        }
    }
}

/// Strips the byte order mark from a file's first block. It cannot be stripped earlier, because parts depend on byte offsets.
fn without_mark(mut block: TextBlock, at_start: &mut bool) -> TextBlock {
    if std::mem::take(at_start) && block.bytes.starts_with(BOM) {
        block.bytes.advance(BOM.len());
    }
    block
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let settings = &job.resources.settings;
    // Create the decoder first, so that an unsupported spec fails without opening the file.
    let decoder: Arc<dyn BlockDecoder> = Arc::from(text_decoder(Arc::clone(&job.spec))?);
    let front = TextReader::new(job)?;
    // A part's last record may extend an unknown distance past its end, so the splitter decides when to stop.
    let end = job.task.size;
    let start = front.read_from().min(end);
    let reading = Sequential::new(&job.store, &job.resources);
    let base = (end - start).min(reading.memory_bytes()) + (end - start).min(2 * settings.block_bytes as u64);
    let _base = job.resources.memory.reserve_base(base, &job.turn).await;
    let file = open(job).await?;
    // Each part of an archive must fail, not only the one with its header.
    if matches!(front, TextReader::Part { .. }) && end.is_multiple_of(tar::BLOCK_BYTES as u64) {
        tar::refuse(&file.read_range(0..tar::BLOCK_BYTES as u64).await?)?;
    }
    let wanted_end = part_of(&job.task).map_or(end, |(_, end)| end);
    let mut totals = match file.cached(start..end) {
        Some(cached) => {
            let step = settings.chunk_bytes.max(1);
            let starts = (start..end).step_by(step as usize);
            cut_and_decode(job, front, decoder, starts.map(move |at| cached.read(at..end.min(at + step))))
                .await?
        }
        None => fetched_ahead(job, front, decoder, reading.chunks(file, start..end, wanted_end)).await?,
    };
    totals.bytes = match part_of(&job.task) {
        Some((start, end)) => end.min(job.task.size).saturating_sub(start),
        None => job.task.size,
    };
    Ok(totals)
}

/// The note for the user about a file with this header.
pub(super) fn note_of(decoder: &dyn BlockDecoder, header: Option<&Arc<Header>>) -> String {
    let left_out = header.map_or(Vec::new(), |header| decoder.left_out(header));
    match left_out.is_empty() {
        true => String::new(),
        false => {
            format!(
                "columns that are not in the table were skipped: {}",
                some_names(left_out.iter().map(String::as_str))
            )
        }
    }
}

/// Input for the splitting thread.
enum Feed {
    Chunk(Bytes),
    End,
}

async fn fetched_ahead(
    job: &FileJob,
    front: TextReader,
    decoder: Arc<dyn BlockDecoder>,
    mut chunks: BoxStream<'static, Result<Bytes>>,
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
    let ((), totals) = tokio::try_join!(feeding, cut_and_decode(job, front, decoder, fed))?;
    Ok(totals)
}

/// `chunks` may block, because the splitting thread consumes it.
async fn cut_and_decode(
    job: &FileJob,
    front: TextReader,
    decoder: Arc<dyn BlockDecoder>,
    chunks: impl Iterator<Item = Result<Bytes>> + Send + 'static,
) -> Result<FileTotals> {
    let (cut, blocks) = mpsc::channel::<TextBlock>(1);
    let cutting = tokio::task::spawn_blocking(move || cut_blocks(front, chunks, &cut));
    let totals = decode_blocks(job, decoder, blocks).await?;
    cutting.await.map_err(|e| Error::internal(format!("splitting the file into blocks failed: {e}")))??;
    Ok(totals)
}

fn gone() -> Error {
    Error::cancelled("the consumer stopped reading this file")
}

fn cut_blocks(
    mut front: TextReader,
    mut chunks: impl Iterator<Item = Result<Bytes>>,
    cut: &mpsc::Sender<TextBlock>,
) -> Result<()> {
    let mut each = |block: TextBlock| cut.blocking_send(block).map_err(|_| gone());
    let guarded = std::panic::AssertUnwindSafe(|| {
        while !front.is_done()
            && let Some(chunk) = chunks.next()
        {
            if cut.is_closed() {
                return Err(gone());
            }
            front.push(&chunk?, &mut each)?;
        }
        front.finish(&mut each)
    });
    std::panic::catch_unwind(guarded)
        .unwrap_or_else(|_| Err(Error::bad_data("the file cannot be decompressed: the decompressor failed")))
}

/// The decoded rows of a block.
struct Decoded {
    batches: Vec<DecodedBatch>,
    /// The block's records that have not been decoded yet.
    rest: Option<TextBlock>,
    /// The block's last line number.
    lines: u64,
    header: Option<Arc<Header>>,
}

/// Decodes as much of a block as the memory limit allows.
fn decode_some(
    cpu: &CpuPool,
    decoder: &Arc<dyn BlockDecoder>,
    block: TextBlock,
) -> impl Future<Output = Result<Decoded>> + use<> {
    let (cpu, decoder) = (cpu.clone(), Arc::clone(decoder));
    let work = move || {
        let (lines, header) = (block.last_line, block.header.clone());
        let most = DECODED_BYTES.max(block.bytes.len().saturating_mul(DECODED_FACTOR as usize));
        let (batches, rest) = decoder.decode_some(block, most)?;
        Ok(Decoded { batches, rest, lines, header })
    };
    async move { cpu.run(work).await }
}

async fn decode_blocks(
    job: &FileJob,
    decoder: Arc<dyn BlockDecoder>,
    blocks: mpsc::Receiver<TextBlock>,
) -> Result<FileTotals> {
    let WorkerResources { cpu, memory, .. } = job.resources.clone();
    let again = Arc::clone(&decoder);
    let (cpu_jobs, turn) = (cpu.jobs_ahead(), Arc::clone(&job.turn));
    let reserved = futures::stream::unfold((blocks, memory, turn), |(mut blocks, memory, turn)| async move {
        let block: TextBlock = blocks.recv().await?;
        // Reserve in order, so that a block never waits for memory that a later block holds.
        let held = memory.reserve(block.bytes.len() as u64 * DECODED_FACTOR, &turn).await;
        Some(((block, held), (blocks, memory, turn)))
    });
    let decoded = reserved
        .map(move |(block, held)| {
            let decoding = decode_some(&cpu, &decoder, block);
            async move { Ok::<(Decoded, Reservation), Error>((decoding.await?, held)) }
        })
        .buffered(cpu_jobs);
    let mut decoded = std::pin::pin!(decoded);
    let mut numbering = RowNumbering::default();
    let mut totals = FileTotals::default();
    let mut header = None;
    while let Some((mut decoded, held)) = decoded.try_next().await? {
        let held = Arc::new(held);
        header = decoded.header.take();
        loop {
            numbering.number_block(&mut decoded.batches);
            totals.lines = decoded.lines;
            for batch in decoded.batches {
                job.check_names(&batch).await?;
                job.emit(batch, &held).await?;
            }
            let Some(rest) = decoded.rest else { break };
            decoded = decode_some(&job.resources.cpu, &again, rest).await?;
        }
    }
    totals.rows = numbering.rows();
    totals.note = note_of(&*again, header.as_ref());
    Ok(totals)
}
