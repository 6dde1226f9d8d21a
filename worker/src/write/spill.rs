//! Rows of partitions that have no data file yet, on the worker's disk while memory is short.
//!
//! Where input jumps between many partitions, memory holds few rows of each. Written then, they would make tiny files.
//! Here they wait until the writer ends. Comes in: rows by partition. Goes out: the same rows, one partition after the other,
//! each in the order in which they came. The spill file has no name, so it does not outlive the process.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use iceberg::spec::Struct;
use parking_lot::Mutex;
use stevedore_common::{Error, Result};
use tokio::runtime::Handle;

use super::memory::{Account, bytes_of};
use super::table_writer::WriteContext;
use crate::condition::on_disk;
use crate::messages::owned;

/// Pieces that are written or read at a time.
const PIECES_AT_ONCE: usize = 4;

pub(super) struct Spill {
    context: Arc<WriteContext>,
    file: Option<Arc<SpillFile>>,
    partitions: HashMap<Struct, Partition>,
}

/// Its first rows are on disk, the later ones in memory.
struct Partition {
    pieces: Vec<Range<u64>>,
    rows: Vec<RecordBatch>,
    account: Account,
}

/// What comes out of a spill.
pub(super) enum Drained {
    /// The next rows of a partition.
    Rows(Struct, RecordBatch),
    /// Its last ones, of which there may be none.
    Last(Struct, Vec<RecordBatch>),
}

impl Spill {
    pub(super) fn new(context: Arc<WriteContext>) -> Self {
        Self { context, file: None, partitions: HashMap::new() }
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn has(&self, partition: &Struct) -> bool {
        self.partitions.contains_key(partition)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.partitions.values().map(|partition| partition.account.held()).sum()
    }

    /// Takes the next rows of a partition. They stay in memory until [`Spill::write_out`].
    pub(super) fn push(&mut self, partition: Struct, rows: impl IntoIterator<Item = RecordBatch>) {
        let partition = self.partitions.entry(partition).or_insert_with(|| Partition {
            pieces: Vec::new(),
            rows: Vec::new(),
            account: self.context.encoders.memory().account(),
        });
        for batch in rows {
            partition.account.add(bytes_of(&batch));
            partition.rows.push(batch);
        }
    }

    /// Moves all rows from memory to disk.
    ///
    /// # Errors
    /// The folder cannot be written. No row is lost then: what is not on disk is still in memory.
    pub(super) async fn write_out(&mut self) -> Result<()> {
        let folder = &self.context.spill_folder;
        let file = match &self.file {
            Some(file) => file,
            None => {
                let size = self.context.encoders.spill_space.account();
                self.file.insert(Arc::new(on_disk(folder, |folder| SpillFile::create(folder, size)).await?))
            }
        };
        let waiting = self.partitions.values_mut().filter(|partition| !partition.rows.is_empty());
        let writes: Vec<_> = waiting.map(|partition| partition.write_out(file.clone(), folder)).collect();
        stream::iter(writes).buffer_unordered(PIECES_AT_ONCE).try_collect().await
    }

    /// Gives all rows back and is empty afterwards. The file goes when the stream is dropped.
    pub(super) fn drain(&mut self) -> BoxStream<'static, Result<Drained>> {
        let (file, context) = (self.file.take(), self.context.clone());
        let steps = std::mem::take(&mut self.partitions).into_iter().flat_map(move |(key, partition)| {
            let read = |piece| {
                let (file, context, key) = (file.clone(), context.clone(), key.clone());
                async move {
                    let file = file.ok_or_else(|| Error::internal("rows were spilled to no file"))?;
                    let rows = on_disk(&context.spill_folder, move |_| file.read(piece)).await?;
                    Ok(Drained::Rows(key, rows))
                }
                .boxed()
            };
            let mut steps: Vec<_> = partition.pieces.into_iter().map(read).collect();
            steps.push(std::future::ready(Ok(Drained::Last(key, partition.rows))).boxed());
            steps
        });
        stream::iter(steps).buffered(2 * PIECES_AT_ONCE).boxed()
    }
}

impl Partition {
    async fn write_out(&mut self, file: Arc<SpillFile>, folder: &Path) -> Result<()> {
        let rows = self.rows.clone();
        self.pieces.extend(on_disk(folder, move |_| file.append(&rows)).await?);
        self.rows.clear();
        self.account.set(0);
        Ok(())
    }
}

/// Pieces of rows, each an Arrow IPC stream of one batch. All of it blocks.
struct SpillFile {
    /// Until it is dropped.
    file: Option<File>,
    size: Mutex<Account>,
}

impl SpillFile {
    /// A piece ends with the batch that reaches this, so that reading it back takes little memory.
    const PIECE_BYTES: usize = 1 << 20;

    fn create(folder: &Path, size: Account) -> Result<Self, ArrowError> {
        std::fs::create_dir_all(folder)?;
        Ok(Self { file: Some(tempfile::tempfile_in(folder)?), size: Mutex::new(size) })
    }

    fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Says where the pieces are.
    fn append(&self, rows: &[RecordBatch]) -> Result<Vec<Range<u64>>, ArrowError> {
        let mut bytes = 0;
        let is_last_of_piece = |batch: &RecordBatch| {
            bytes = if bytes >= Self::PIECE_BYTES { 0 } else { bytes } + bytes_of(batch);
            bytes >= Self::PIECE_BYTES
        };
        rows.split_inclusive(is_last_of_piece).map(|batches| self.append_piece(batches)).collect()
    }

    fn append_piece(&self, batches: &[RecordBatch]) -> Result<Range<u64>, ArrowError> {
        let rows = concat_batches(batches[0].schema_ref(), batches)?;
        let mut writer = StreamWriter::try_new(Vec::with_capacity(bytes_of(&rows)), rows.schema_ref())?;
        writer.write(&rows)?;
        let piece = writer.into_inner()?;
        let start = self.size.lock().add(piece.len());
        self.file()?.write_all_at(&piece, start)?;
        Ok(start..start + piece.len() as u64)
    }

    fn read(&self, piece: Range<u64>) -> Result<RecordBatch, ArrowError> {
        let mut bytes = vec![0; (piece.end - piece.start) as usize];
        self.file()?.read_exact_at(&mut bytes, piece.start)?;
        let rows = StreamReader::try_new(bytes.as_slice(), None)?.next();
        let rows = rows.ok_or_else(|| ArrowError::IpcError("a piece has no rows".to_owned()))??;
        owned(&rows).map_err(|error| ArrowError::ExternalError(error.into()))
    }
}

impl Drop for SpillFile {
    /// Closing it frees its space, which takes a while.
    fn drop(&mut self) {
        if let (Some(file), Ok(runtime)) = (self.file.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}
