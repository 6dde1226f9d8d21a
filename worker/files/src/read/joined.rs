//! Decodes a group of small files as one run of rows, for consumers that treat the rows of all files alike.
//!
//! Takes the jobs of a group, with their bytes already fetched. Returns the rows, if all are valid, and the totals of each
//! file. Any other case, such as a finding that may hold for only some of the files,
//! falls back to [`super::small`], which decodes the files one by one.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::RecordBatch;
use bytes::Bytes;
use stevedore_decode::blocks::TextBlock;
use stevedore_decode::decompress::StoredFile;
use stevedore_decode::findings::FileKey;
use stevedore_decode::parquet;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch, JoinedRows};
use stevedore_decode::text::{self, BlockDecoder, TextInput};
use stevedore_types::file_format::{ChangeFormat, FormatKind};

use super::text::{DECODED_FACTOR, whole_input};
use super::{FileJob, FileTotals, findings_key};

/// In smaller groups, each file is large enough to fill batches alone.
const MIN_FILES: usize = 8;
/// After this many groups fail to decode together, no more are tried.
const MAX_FAILED: usize = 2;

type AsRows = dyn Fn(&DecodedBatch) -> Option<RecordBatch> + Send + Sync;

/// A consumer's request to have small files decoded together.
pub struct Joining {
    as_rows: Box<AsRows>,
    failed: AtomicUsize,
}

impl Joining {
    /// `as_rows` converts a batch to the consumer's rows, or returns `None` if that requires knowing their file.
    pub fn new(as_rows: impl Fn(&DecodedBatch) -> Option<RecordBatch> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { as_rows: Box::new(as_rows), failed: AtomicUsize::new(0) })
    }
}

impl fmt::Debug for Joining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Joining").field("failed", &self.failed).finish_non_exhaustive()
    }
}

/// Consecutive files that were read completely.
#[derive(Debug)]
pub struct JoinedFiles {
    /// Every record of every file, in order.
    pub batches: Vec<RecordBatch>,
    /// The totals of each file.
    pub totals: Vec<FileTotals>,
}

/// The batches, and the totals of each file.
type Decoded = (Vec<DecodedBatch>, Vec<FileTotals>);

/// Decodes all files of a group, using at most `room` bytes for text and rows. `text` is the decoder for text formats.
pub(super) async fn decode(
    jobs: &[FileJob],
    text: Option<&Arc<dyn BlockDecoder>>,
    room: usize,
) -> Option<JoinedFiles> {
    let first = jobs.first().filter(|_| jobs.len() >= MIN_FILES)?;
    let joining =
        first.joining.clone().filter(|joining| joining.failed.load(Ordering::Relaxed) < MAX_FAILED)?;
    let files: Vec<Bytes> = jobs.iter().map(|job| job.fetched.clone()).collect::<Option<_>>()?;
    let (spec, checksums, stored) = (Arc::clone(&first.spec), first.checksums, files.clone());
    let decode: Box<dyn FnOnce() -> Option<Decoded> + Send> = match spec.format.kind {
        // `_resync` depends on the name of the file.
        _ if spec.format.change_format == Some(ChangeFormat::Dms) => return None,
        FormatKind::Parquet => Box::new(move || decode_parquet(&files, &spec, room)),
        FormatKind::Csv | FormatKind::Tsv | FormatKind::FixedWidth | FormatKind::Ndjson => {
            let inputs = jobs
                .iter()
                .map(|job| Some((whole_input(job).ok()?, findings_key(&job.task))))
                .collect::<Option<_>>()?;
            let decoder = Arc::clone(text?);
            let spill_dir = Arc::clone(&jobs.first()?.resources.spill_dir);
            Box::new(move || decode_text(inputs, &files, &spill_dir, decoder.as_ref(), &spec, room))
        }
        _ => return None,
    };
    let consumer = Arc::clone(&joining);
    let join = move || {
        let (batches, mut totals) = decode()?;
        for (totals, file) in totals.iter_mut().zip(&stored) {
            totals.checksum = checksums.of(file);
        }
        Some(JoinedFiles { batches: batches.iter().map(&consumer.as_rows).collect::<Option<_>>()?, totals })
    };
    let joined = first.resources.cpu.run(move || Ok(join())).await.ok().flatten();
    let ended = jobs.iter().filter(|_| joined.is_some()).map(|job| findings_key(&job.task));
    first.spec.end_files(&ended.collect::<Vec<_>>());
    if joined.is_none() {
        joining.failed.fetch_add(1, Ordering::Relaxed);
    }
    joined
}

fn decode_parquet(files: &[Bytes], spec: &DecodeSpec, room: usize) -> Option<Decoded> {
    let JoinedRows { batches, rows } =
        parquet::decode_joined(files, spec, room).filter(|_| spec.has_only_findings_of_columns())?;
    Some((batches, files.iter().zip(rows).map(|(file, rows)| FileTotals::of_binary(file, rows)).collect()))
}

fn decode_text(
    inputs: Vec<(TextInput, FileKey)>,
    files: &[Bytes],
    spill_dir: &Path,
    decoder: &dyn BlockDecoder,
    spec: &DecodeSpec,
    room: usize,
) -> Option<Decoded> {
    let (mut blocks, mut text_room) = (Vec::with_capacity(files.len()), room / (1 + DECODED_FACTOR as usize));
    for ((input, key), file) in inputs.into_iter().zip(files) {
        let block =
            input.only_block(StoredFile::from_bytes(file, spill_dir)).filter(|_| !spec.may_hold_file())?;
        spec.end_files(&[key]);
        text_room = text_room.checked_sub(block.bytes.len())?;
        blocks.push(block);
    }
    let JoinedRows { batches, rows } = text::decode_joined(decoder, &spec.format, &blocks, room / 2)
        .filter(|rows| spec.has_only_findings_of_columns() && !rows.may_lack_columns(spec))?;
    let totals = |(block, rows): (&TextBlock, u64)| FileTotals {
        lines: block.last_line,
        rows,
        bytes: block.input_bytes,
        note: String::new(),
        checksum: None,
    };
    Some((batches, blocks.iter().zip(rows).map(totals).collect()))
}
