//! Divides records into partitions by some bits of their keys, on all CPU threads, and spills them to the worker's disk.
//!
//! Each task collects records, sorts them by partition, and stores them as one *run*. A partition is a range of every run.

use std::path::PathBuf;
use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::BytesMut;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::StreamExt;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::BoxStream;
use stevedore_files::read::{CpuPool, MemoryBudget};
use stevedore_files::spool::{Spool, Spooled};
use stevedore_types::Result;
use tokio::runtime::Handle;

/// The key and the length of the payload.
const HEADER_BYTES: usize = size_of::<u128>() + size_of::<u32>();
/// The groups of this many records take 2.4 MB, and so fit in a CPU cache.
const PARTITION_RECORDS: u64 = 25_000;
const MAX_PARTITIONS: usize = 1 << 10;
/// The least and the preferred size of a partition's range in a run, which is one read.
const MIN_PIECE_BYTES: usize = 4 << 10;
const PIECE_BYTES: usize = 32 << 10;
/// How much of a partition is read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The threads, memory and disk for partitioning.
pub(super) struct Workspace {
    pub(super) cpu: CpuPool,
    /// Runs stay in memory while this has room.
    pub(super) spool_budget: MemoryBudget,
    pub(super) folder: PathBuf,
    pub(super) tasks: usize,
    /// Half is for a task's groups, and half for the two copies of the run that it sorts.
    pub(super) task_bytes: usize,
    pub(super) _memory: MemoryReservation,
}

impl Workspace {
    fn max_run_bytes(&self) -> usize {
        self.task_bytes / 4
    }

    /// Makes at least this many partitions, unless their ranges in a run would be too small.
    pub(super) fn key_bits(&self, first: u32, partitions: u64) -> KeyBits {
        let max = (self.max_run_bytes() / MIN_PIECE_BYTES).clamp(2, MAX_PARTITIONS);
        KeyBits { first, count: partitions.next_power_of_two().ilog2().min(max.ilog2()) }
    }

    /// One writer for each task, for about this many records in all. Their keys must be hashes.
    pub(super) fn writers(&self, records: u64) -> Vec<RunWriter> {
        let bits = self.key_bits(0, records.div_ceil(PARTITION_RECORDS));
        (0..self.tasks).map(|_| self.writer(bits)).collect()
    }

    pub(super) fn writer(&self, bits: KeyBits) -> RunWriter {
        RunWriter {
            cpu: self.cpu.clone(),
            buffer: RecordBuffer::default(),
            spare: BytesMut::new(),
            run_bytes: (bits.partitions() * PIECE_BYTES).max(CHUNK_BYTES).min(self.max_run_bytes()),
            spool: Spool::new(self.spool_budget.clone(), &self.folder),
            runs: Runs { bits, runs: Vec::new() },
        }
    }
}

/// The bits of a key that are the index of its partition.
#[derive(Clone, Copy)]
pub(super) struct KeyBits {
    pub(super) first: u32,
    pub(super) count: u32,
}

impl KeyBits {
    fn partitions(self) -> usize {
        1 << self.count
    }

    #[inline]
    fn partition_of(self, key: u128) -> usize {
        (key >> self.first) as usize & (self.partitions() - 1)
    }
}

/// Records, each of which is a key and a payload.
#[derive(Default)]
pub(super) struct RecordBuffer(Vec<u8>);

impl RecordBuffer {
    /// The payload is the concatenation of `fields`.
    #[inline]
    pub(super) fn push<const N: usize>(&mut self, key: u128, fields: [&[u8]; N]) {
        let length: usize = fields.iter().map(|field| field.len()).sum();
        self.0.extend_from_slice(&key.to_le_bytes());
        self.0.extend_from_slice(&(length as u32).to_le_bytes());
        for field in fields {
            self.0.extend_from_slice(field);
        }
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    #[inline]
    pub(super) fn records(&self) -> impl Iterator<Item = (u128, &[u8])> {
        self.with_headers().map(|(key, record)| (key, &record[HEADER_BYTES..]))
    }

    #[inline]
    fn with_headers(&self) -> impl Iterator<Item = (u128, &[u8])> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || {
            let mut header = rest.get(..HEADER_BYTES)?;
            let key = u128::from_le_bytes(take_field(&mut header));
            let length = u32::from_le_bytes(take_field(&mut header));
            let (record, later) = rest.split_at(HEADER_BYTES + length as usize);
            rest = later;
            Some((key, record))
        })
    }

    /// Overwrites `sorted` with the records in the order of their partitions. Also returns the end of each partition.
    fn sort(&self, bits: KeyBits, mut sorted: BytesMut) -> (BytesMut, Vec<u32>) {
        let mut offsets = vec![0_u32; bits.partitions()];
        for (key, record) in self.with_headers() {
            offsets[bits.partition_of(key)] += record.len() as u32;
        }
        let mut start = 0;
        for offset in &mut offsets {
            start += std::mem::replace(offset, start);
        }
        sorted.resize(self.0.len(), 0);
        for (key, record) in self.with_headers() {
            let offset = &mut offsets[bits.partition_of(key)];
            sorted[*offset as usize..][..record.len()].copy_from_slice(record);
            *offset += record.len() as u32;
        }
        (sorted, offsets)
    }
}

/// Removes the first field of a payload.
#[inline]
pub(super) fn take_field<const N: usize>(payload: &mut &[u8]) -> [u8; N] {
    let (first, rest) = payload.split_at(N);
    *payload = rest;
    let mut field = [0; N];
    field.copy_from_slice(first);
    field
}

struct Run {
    records: Spooled,
    /// By partition.
    ends: Vec<u32>,
}

struct Runs {
    bits: KeyBits,
    runs: Vec<Run>,
}

impl Drop for Runs {
    /// Closing a file frees its space, which can be slow.
    fn drop(&mut self) {
        let runs = std::mem::take(&mut self.runs);
        if runs.iter().any(|run| matches!(run.records, Spooled::Disk { .. }))
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(runs));
        }
    }
}

pub(super) struct RunWriter {
    cpu: CpuPool,
    buffer: RecordBuffer,
    /// The memory of the last run, if that went to disk. The operating system would have to clear new memory.
    spare: BytesMut,
    run_bytes: usize,
    spool: Spool,
    runs: Runs,
}

impl RunWriter {
    /// Runs `add` on a CPU thread.
    pub(super) async fn write(
        &mut self,
        add: impl FnOnce(&mut RecordBuffer) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        self.buffer = self.cpu.run(move || add(&mut buffer).map(|()| buffer)).await?;
        if self.buffer.0.len() >= self.run_bytes {
            self.end_run().await?;
        }
        Ok(())
    }

    async fn end_run(&mut self) -> Result<()> {
        if self.buffer.0.is_empty() {
            return Ok(());
        }
        let buffer = std::mem::take(&mut self.buffer);
        let spare = std::mem::take(&mut self.spare);
        let bits = self.runs.bits;
        let ((sorted, ends), buffer) = self.cpu.run(move || Ok((buffer.sort(bits, spare), buffer))).await?;
        self.buffer = buffer;
        self.buffer.0.clear();
        let sorted = sorted.freeze();
        let records = self.spool.push(sorted.clone()).await?;
        self.spare = sorted.try_into_mut().unwrap_or_default();
        self.runs.runs.push(Run { records, ends });
        Ok(())
    }
}

/// Converts batches to records, as many at a time as there are writers.
pub(super) fn write_batches<'a>(
    writers: &'a mut [RunWriter],
    batches: BoxStream<'a, Result<RecordBatch>>,
    convert: impl Fn(&RecordBatch, &mut RecordBuffer) -> Result<()> + Send + Sync + 'static,
) -> BoxFuture<'a, Result<()>> {
    let batches = Arc::new(tokio::sync::Mutex::new(batches.fuse()));
    let convert = Arc::new(convert);
    let mut tasks: Vec<BoxFuture<'a, Result<()>>> = Vec::new();
    for writer in writers {
        let batches = Arc::clone(&batches);
        let convert = Arc::clone(&convert);
        tasks.push(Box::pin(async move {
            loop {
                let next = batches.lock().await.next().await;
                let Some(batch) = next.transpose()? else { return Ok(()) };
                let convert = Arc::clone(&convert);
                writer.write(move |records| convert(&batch, records)).await?;
            }
        }));
    }
    Box::pin(futures::TryFutureExt::map_ok(try_join_all(tasks), drop))
}

/// Returns the partitions in the order of their indexes. The writers must have the same [`KeyBits`].
pub(super) async fn into_partitions(writers: Vec<RunWriter>) -> Result<Vec<Partition>> {
    let Some(bits) = writers.first().map(|writer| writer.runs.bits) else { return Ok(Vec::new()) };
    let mut all = Runs { bits, runs: Vec::new() };
    for mut writer in writers {
        writer.end_run().await?;
        all.runs.append(&mut writer.runs.runs);
    }
    let all = Arc::new(all);
    Ok((0..bits.partitions()).map(|index| Partition { runs: Arc::clone(&all), index, next_run: 0 }).collect())
}

/// The unread records of a partition. A clone reads them again.
#[derive(Clone)]
pub(super) struct Partition {
    runs: Arc<Runs>,
    index: usize,
    next_run: usize,
}

impl Partition {
    fn range_in(&self, run: &Run) -> std::ops::Range<usize> {
        let start = self.index.checked_sub(1).map_or(0, |previous| run.ends[previous]);
        start as usize..run.ends[self.index] as usize
    }

    pub(super) fn bytes(&self) -> usize {
        self.runs.runs[self.next_run..].iter().map(|run| self.range_in(run).len()).sum()
    }

    /// The lowest bit in which the partition's keys can differ.
    pub(super) fn first_free_bit(&self) -> u32 {
        self.runs.bits.first + self.runs.bits.count
    }

    pub(super) async fn next_chunk(&mut self, workspace: &Workspace) -> Result<Option<RecordBuffer>> {
        let mut pieces = Vec::new();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES.min(workspace.max_run_bytes())
            && let Some(run) = self.runs.runs.get(self.next_run)
        {
            let range = self.range_in(run);
            bytes += range.len();
            pieces.push((run.records.clone(), range));
            self.next_run += 1;
        }
        if bytes == 0 {
            return Ok(None);
        }
        Ok(Some(RecordBuffer(Spooled::read_ranges(pieces, &workspace.folder).await?)))
    }
}
