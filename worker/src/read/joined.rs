//! A group of small text files as one run of rows, for a consumer that need not know which file a row is of.
//!
//! Comes in: the jobs of a group, their bytes fetched. Goes out: rows that are all good, and what each file held. Anything else
//! is left to [`super::small`], which decodes the files one by one.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::RecordBatch;
use bytes::Bytes;
use stevedore_common::Error;
use stevedore_decode::blocks::TextBlock;
use stevedore_decode::spec::DecodedBatch;
use stevedore_decode::text::{BlockDecoder, JoinedRows, decode_joined};

use super::text::{DECODED_FACTOR, Front, note_of};
use super::{FileJob, FileTotals};

/// Groups of fewer have files that fill batches by themselves.
const LEAST_FILES: usize = 8;
/// Groups that may be decoded in vain before no other is tried.
const MOST_FAILED: usize = 2;

type AsRows = dyn Fn(&DecodedBatch) -> Option<RecordBatch> + Send + Sync;

/// A consumer's wish for files together.
pub struct Joining {
    as_rows: Box<AsRows>,
    failed: AtomicUsize,
}

impl Joining {
    /// `as_rows` makes the consumer's rows of a batch, unless it has to know their file for that.
    pub fn new(as_rows: impl Fn(&DecodedBatch) -> Option<RecordBatch> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { as_rows: Box::new(as_rows), failed: AtomicUsize::new(0) })
    }
}

impl fmt::Debug for Joining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Joining").field("failed", &self.failed).finish_non_exhaustive()
    }
}

/// Files that follow each other, read to their ends.
#[derive(Debug)]
pub struct JoinedFiles {
    /// The rows of all.
    pub batches: Vec<RecordBatch>,
    /// What each held.
    pub totals: Vec<FileTotals>,
}

/// All files of a group, whose text and rows may take `room` bytes.
pub(super) async fn decode(
    jobs: &[FileJob],
    decoder: &Arc<dyn BlockDecoder>,
    room: usize,
) -> Option<JoinedFiles> {
    let first = jobs.first().filter(|_| jobs.len() >= LEAST_FILES)?;
    let joining =
        first.joining.clone().filter(|joining| joining.failed.load(Ordering::Relaxed) < MOST_FAILED)?;
    let input = |job: &FileJob| Some((Front::new(job).ok()?, job.fetched.clone()?));
    let inputs: Vec<_> = jobs.iter().map(input).collect::<Option<_>>()?;
    let (decoder, spec, as_rows) = (Arc::clone(decoder), Arc::clone(&first.spec), Arc::clone(&joining));
    let decode = move || {
        let mut text_room = room / (1 + DECODED_FACTOR as usize);
        let block = |(front, bytes)| only_block(front, &bytes, &mut text_room);
        let blocks: Vec<_> = inputs.into_iter().map(block).collect::<Option<_>>()?;
        let JoinedRows { batches, rows } = decode_joined(decoder.as_ref(), &spec.format, &blocks, room / 2)?;
        let note = note_of(decoder.as_ref(), blocks.first()?.header.as_ref());
        let totals = |(block, rows): (&TextBlock, u64)| FileTotals {
            lines: block.last_line,
            rows,
            bytes: block.input_bytes,
            note: note.clone(),
        };
        Some(JoinedFiles {
            batches: batches.iter().map(&as_rows.as_rows).collect::<Option<_>>()?,
            totals: blocks.iter().zip(rows).map(totals).collect(),
        })
    };
    let joined = first.resources.cpu.run(move || Ok(decode())).await.ok().flatten();
    if joined.is_none() {
        joining.failed.fetch_add(1, Ordering::Relaxed);
    }
    joined
}

/// The records of a file, if they are one block and fit what is left of `room`.
fn only_block(mut front: Front, bytes: &Bytes, room: &mut usize) -> Option<TextBlock> {
    let mut only = None;
    let mut take = |block| match only.replace(block) {
        None => Ok(()),
        Some(_) => Err(Error::cancelled("the file is larger than it looked")),
    };
    front.finish_with(bytes, &mut take).ok()?;
    *room = room.checked_sub(only.as_ref()?.bytes.len())?;
    only
}
