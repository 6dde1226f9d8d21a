//! Buffers the rows of partitions that have no data file yet, in memory or, under memory pressure, on the worker's disk.
//!
//! If the input alternates between many partitions, memory holds only a few rows of each, and writing them immediately would
//! produce tiny files. Instead they wait here until the writer finishes. Takes rows by partition, and returns them one
//! partition at a time, each in arrival order. The spill file has no name, so it does not outlive the process.

use std::collections::HashMap;
use std::fs::File;
use std::hash::Hash;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use stevedore_encode::Packer;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::Encoders;
use super::memory::{Account, bytes_of};
use super::split::PartitionRows;
use crate::health::on_disk;
use crate::messages::owned;

/// Rows are written and read in runs of about this size, so that reading them back needs little memory.
const RUN_BYTES: usize = 1 << 20;
const MAX_MERGED_RUNS: usize = 4;

pub(super) struct Spill<K> {
    encoders: Encoders,
    folder: Arc<Path>,
    /// Needed only for packed rows.
    packer: Option<Arc<Packer>>,
    file: Option<Arc<SpillFile>>,
    partitions: HashMap<K, Partition>,
}

/// A partition's earlier rows are on disk, and its later rows in memory.
struct Partition {
    pieces: Vec<Piece>,
    account: Account,
}

#[derive(Clone)]
enum Piece {
    /// Packed rows are stored verbatim, and a batch as an Arrow IPC stream.
    OnDisk {
        file: Arc<SpillFile>,
        range: Range<u64>,
        is_packed: bool,
    },
    InMemory(PartitionRows),
}

/// The next rows of a partition.
pub struct Drained<K> {
    pub partition: K,
    pub batches: Vec<RecordBatch>,
    pub is_last: bool,
}

impl<K: Clone + Eq + Hash + Send + Sync + 'static> Spill<K> {
    pub(super) fn new(encoders: Encoders, folder: PathBuf, packer: Option<Arc<Packer>>) -> Self {
        Self { encoders, folder: folder.into(), packer, file: None, partitions: HashMap::new() }
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn has(&self, partition: &K) -> bool {
        self.partitions.contains_key(partition)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.partitions.values().map(|partition| partition.account.held()).sum()
    }

    /// Appends rows to a partition. They stay in memory until [`Spill::make_room`].
    pub(super) fn push(&mut self, partition: K, rows: PartitionRows) {
        let new = || Partition { pieces: Vec::new(), account: self.encoders.memory().account() };
        let partition = self.partitions.entry(partition).or_insert_with(new);
        partition.account.add(rows.memory_bytes());
        partition.pieces.push(Piece::InMemory(rows));
    }

    /// Moves all rows from memory to disk. Returns false if the disk can take no more, so that the spill must be drained.
    pub(super) async fn make_room(&mut self) -> bool {
        if let Err(error) = self.write_out().await {
            tracing::warn!(%error, "cannot spill partitioned rows: closing their files early");
            return false;
        }
        !self.encoders.spill_space.is_exceeded()
    }

    /// # Errors
    /// The directory cannot be written. No rows are lost: those that are not on disk remain in memory.
    async fn write_out(&mut self) -> Result<()> {
        let folder = &*self.folder;
        let file = match &self.file {
            Some(file) => file,
            None => {
                let size = self.encoders.spill_space.account();
                self.file.insert(Arc::new(on_disk(folder, |folder| SpillFile::create(folder, size)).await?))
            }
        };
        let waiting = self.partitions.values_mut().filter(|partition| partition.account.held() > 0);
        let writes: Vec<_> = waiting.map(|partition| partition.write_out(file.clone(), folder)).collect();
        stream::iter(writes).buffer_unordered(MAX_MERGED_RUNS).try_collect().await
    }

    /// Returns all rows and leaves the spill empty. The file is deleted when the stream is dropped.
    pub(super) fn drain(&mut self) -> BoxStream<'static, Result<Drained<K>>> {
        let (folder, packer) = (self.folder.clone(), self.packer.clone());
        let partitions = std::mem::take(&mut self.partitions);
        self.file = None;
        let reads = partitions.into_iter().flat_map(move |(key, Partition { pieces, .. })| {
            let runs: Vec<Vec<Piece>> = runs(&pieces).map(<[Piece]>::to_vec).collect();
            let (count, folder, packer) = (runs.len(), folder.clone(), packer.clone());
            runs.into_iter().zip(1..).map(move |(run, number)| {
                let (partition, folder, packer) = (key.clone(), folder.clone(), packer.clone());
                async move {
                    let batches = on_disk(&folder, move |_| read(&run, packer.as_deref())).await?;
                    Ok(Drained { partition, batches, is_last: number == count })
                }
            })
        });
        stream::iter(reads).buffered(MAX_MERGED_RUNS).boxed()
    }

    /// Drops all rows.
    pub(super) fn clear(&mut self) {
        self.partitions.clear();
        self.file = None;
    }
}

impl Partition {
    async fn write_out(&mut self, file: Arc<SpillFile>, folder: &Path) -> Result<()> {
        let first = self.pieces.partition_point(|piece| matches!(piece, Piece::OnDisk { .. }));
        let in_memory = self.pieces[first..].to_vec();
        let write =
            move |_: &Path| runs(&in_memory).map(|run| write(run, &file)).collect::<Result<Vec<_>, _>>();
        let on_disk = on_disk(folder, write).await?;
        self.pieces.splice(first.., on_disk);
        self.account.set(0);
        Ok(())
    }
}

impl Piece {
    fn bytes(&self) -> usize {
        match self {
            Self::OnDisk { range, .. } => (range.end - range.start) as usize,
            Self::InMemory(rows) => rows.memory_bytes(),
        }
    }

    fn is_packed(&self) -> bool {
        matches!(self, Self::OnDisk { is_packed: true, .. } | Self::InMemory(PartitionRows::Packed(_)))
    }
}

/// Groups pieces into runs that are either all packed or all batches. A run ends with the piece that reaches [`RUN_BYTES`].
fn runs(pieces: &[Piece]) -> impl Iterator<Item = &[Piece]> {
    pieces.chunk_by(|one, next| one.is_packed() == next.is_packed()).flat_map(|alike| {
        let mut bytes = 0;
        alike.split_inclusive(move |piece| {
            bytes = if bytes >= RUN_BYTES { 0 } else { bytes } + piece.bytes();
            bytes >= RUN_BYTES
        })
    })
}

/// Returns a run's packed rows, concatenated, and its batches. Blocking.
fn gather(run: &[Piece]) -> Result<(Vec<u8>, Vec<RecordBatch>), ArrowError> {
    let (mut packed, mut batches) = (Vec::new(), Vec::new());
    for piece in run {
        match piece {
            Piece::InMemory(PartitionRows::Packed(rows)) => packed.extend_from_slice(rows),
            Piece::InMemory(PartitionRows::Batch(batch)) => batches.push(batch.clone()),
            Piece::OnDisk { file, range, is_packed: true } => packed.append(&mut file.read(range)?),
            Piece::OnDisk { file, range, is_packed: false } => {
                for batch in StreamReader::try_new(file.read(range)?.as_slice(), None)? {
                    batches.push(owned(&batch?).map_err(external)?);
                }
            }
        }
    }
    Ok((packed, batches))
}

/// Writes a run to disk as one piece. Blocking.
fn write(run: &[Piece], file: &Arc<SpillFile>) -> Result<Piece, ArrowError> {
    let (mut bytes, batches) = gather(run)?;
    if let Some(first) = batches.first() {
        let rows = concat_batches(first.schema_ref(), &batches)?;
        let mut writer = StreamWriter::try_new(Vec::with_capacity(bytes_of(&rows)), rows.schema_ref())?;
        writer.write(&rows)?;
        bytes = writer.into_inner()?;
    }
    Ok(Piece::OnDisk { file: file.clone(), range: file.append(&bytes)?, is_packed: batches.is_empty() })
}

/// Reads the batches of a run. Blocking.
fn read(run: &[Piece], packer: Option<&Packer>) -> Result<Vec<RecordBatch>, ArrowError> {
    let (packed, batches) = gather(run)?;
    if packed.is_empty() {
        return Ok(batches);
    }
    let packer = packer.ok_or_else(|| external(Error::internal("spilled rows cannot be unpacked")))?;
    Ok(vec![packer.unpack(&packed).map_err(external)?])
}

fn external(error: Error) -> ArrowError {
    ArrowError::ExternalError(error.into())
}

/// All methods block.
struct SpillFile {
    /// Present until drop.
    file: Option<File>,
    size: Mutex<Account>,
}

impl SpillFile {
    fn create(folder: &Path, size: Account) -> Result<Self, ArrowError> {
        std::fs::create_dir_all(folder)?;
        Ok(Self { file: Some(tempfile::tempfile_in(folder)?), size: Mutex::new(size) })
    }

    fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Returns the range at which the bytes were written.
    fn append(&self, bytes: &[u8]) -> io::Result<Range<u64>> {
        let start = self.size.lock().add(bytes.len());
        self.file()?.write_all_at(bytes, start)?;
        Ok(start..start + bytes.len() as u64)
    }

    fn read(&self, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.file()?.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes)
    }
}

impl Drop for SpillFile {
    /// Closing the file frees its space, which can be slow.
    fn drop(&mut self) {
        if let (Some(file), Ok(runtime)) = (self.file.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}
