//! Reads columnar files in pieces (row groups, stripes or groups of blocks), which are prefetched, decoded concurrently and
//! yielded in order.
//!
//! The thread count and the memory budget bound the number of pieces in flight, and memory is reserved in piece order. A
//! channel per piece bounds the number of waiting batches.

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use stevedore_decode::parquet::EncodedRowGroup;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch};
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::open::part_of;
use super::resources::{BatchBudget, CpuPool, Reservation};
use super::{FileJob, FileTotals, Item, READY_BYTES, StoredRows};

/// The number of batches decoded per CPU job. A job stops earlier if its batches reach the memory limit.
const BATCHES_PER_TASK: usize = 4;
const BYTES_PER_TASK: usize = 8 << 20;
/// The maximum number of decoded batches that may wait per piece.
const BATCHES_AHEAD: u64 = 256;

/// Iterates over the batches of a piece. CPU-bound.
pub(super) type Decoder = Box<dyn Iterator<Item = Result<DecodedBatch>> + Send>;

/// Chains the batches of several pieces. A piece that cannot be started yields its error.
pub(super) fn chained<D>(pieces: impl Iterator<Item = Result<D>> + Send + 'static) -> Decoder
where
    D: Iterator<Item = Result<DecodedBatch>> + Send + 'static,
{
    Box::new(pieces.flat_map(|piece| -> Decoder {
        match piece {
            Ok(batches) => Box::new(batches),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    }))
}

/// A part of a file that can be decoded independently.
pub(super) struct Piece {
    /// The memory that it needs while in flight.
    pub(super) memory: u64,
    /// The estimated number of batches.
    pub(super) batches: u64,
    /// Fetches its data.
    pub(super) content: BoxFuture<'static, Result<Content>>,
}

pub(super) enum Content {
    /// Rows to decode.
    Batches(Decoder),
    /// Valid rows, encoded as their table stores them, and their numbers within the file.
    Stored(Box<EncodedRowGroup>, Vec<Range<u64>>),
}

/// Estimates the number of batches for `rows` rows.
pub(super) fn batches_of(rows: u64, spec: &DecodeSpec) -> u64 {
    rows / spec.batch_rows.max(1) as u64 + 2
}

/// A piece in flight.
struct PendingPiece {
    items: mpsc::Receiver<Result<Item>>,
    _task: AbortOnDropHandle<()>,
}

/// Reads the pieces of a file. A failed piece ends the file, after the earlier pieces have been delivered.
pub(super) async fn run_pieces(
    job: &FileJob,
    pieces: BoxStream<'static, Result<Piece>>,
) -> Result<FileTotals> {
    let (sender, mut under_way) = mpsc::channel::<PendingPiece>(job.resources.cpu.threads().max(1));
    let starting = AbortOnDropHandle::new(tokio::spawn(start_pieces(job.clone(), pieces, sender)));
    let mut totals = FileTotals::default();
    while let Some(mut piece) = under_way.recv().await {
        while let Some(item) = piece.items.recv().await {
            let item = item?;
            totals.rows += match &item {
                Item::Batch(batch, ..) => (batch.batch.num_rows() + batch.errors.len()) as u64,
                Item::Stored(group, _) => group.rows,
                Item::Joined(..) | Item::Finished(_) | Item::Failed(_) => 0,
            };
            job.send(item).await?;
        }
    }
    starting.await.map_err(|e| Error::internal(format!("reading a file in pieces failed: {e}")))??;
    totals.lines = totals.rows;
    totals.bytes = match part_of(&job.task) {
        Some((start, end)) => end.min(job.task.size).saturating_sub(start),
        None => job.task.size,
    };
    Ok(totals)
}

/// Starts pieces in order, as far ahead as threads and memory allow.
async fn start_pieces(
    job: FileJob,
    mut pieces: BoxStream<'static, Result<Piece>>,
    sender: mpsc::Sender<PendingPiece>,
) -> Result<()> {
    while let Some(piece) = pieces.next().await {
        let Piece { memory, batches, content } = piece?;
        let held = job.resources.memory.reserve(memory, &job.priority).await;
        let (out, items) = mpsc::channel(usize::try_from(batches.min(BATCHES_AHEAD)).unwrap_or(1));
        let cpu = job.resources.cpu.clone();
        // The piece's batches may use its entire reservation.
        let room = BatchBudget::new(memory.clamp(READY_BYTES, job.resources.memory.bytes().max(READY_BYTES)));
        let run = async move {
            if let Err(e) = run_piece(content, &cpu, Arc::new(held), &room, &out).await {
                let _ = out.send(Err(e)).await;
            }
        };
        let task = AbortOnDropHandle::new(tokio::spawn(run));
        if sender.send(PendingPiece { items, _task: task }).await.is_err() {
            break;
        }
    }
    Ok(())
}

async fn run_piece(
    content: BoxFuture<'static, Result<Content>>,
    cpu: &CpuPool,
    held: Arc<Reservation>,
    room: &BatchBudget,
    out: &mpsc::Sender<Result<Item>>,
) -> Result<()> {
    let mut decoder = match content.await? {
        Content::Batches(decoder) => decoder,
        Content::Stored(group, row_numbers) => {
            // Ignore the error if the reader is gone.
            let _ = out.send(Ok(Item::Stored(group, StoredRows { row_numbers, _memory: held }))).await;
            return Ok(());
        }
    };
    loop {
        let (back, batches, ended) = cpu
            .run(move || {
                let mut batches = Vec::with_capacity(BATCHES_PER_TASK);
                let (mut bytes, mut ended) = (0, false);
                while batches.len() < BATCHES_PER_TASK && bytes < BYTES_PER_TASK && !ended {
                    match decoder.next() {
                        Some(batch) => {
                            bytes += batch.as_ref().map_or(0, DecodedBatch::memory_bytes);
                            batches.push(batch);
                        }
                        None => ended = true,
                    }
                }
                Ok((decoder, batches, ended))
            })
            .await?;
        decoder = back;
        for batch in batches {
            let batch = batch?;
            let waiting = room.take(&batch).await;
            if out.send(Ok(Item::Batch(batch, Arc::clone(&held), waiting))).await.is_err() {
                return Ok(());
            }
        }
        if ended {
            return Ok(());
        }
    }
}
