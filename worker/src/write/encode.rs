//! The columns of one row group, encoded in parallel.
//!
//! A chunk of batches is given to all threads for CPU work; each
//! takes the next column that nobody has, so that one expensive column does not hold up the others. Nor does it
//! hold up the next chunk: that one waits column by column, and no thread is idle at a chunk's end.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{ArrayRef, RecordBatch};
use parking_lot::Mutex;
use stevedore_decode::parquet::{ColumnEncoder, RowGroupColumn};
use stevedore_encode::FileLayout;
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::column::TableColumn;
use super::memory::WriteMemory;
use crate::read::CpuPool;

/// Where all writers together have spilled more, the one that spills next writes its files early.
const SPILL_BYTES: u64 = 4 << 30;

/// What all writers of this process share: threads, memory and disk space. Cheap to clone; share one.
#[derive(Debug, Clone)]
pub struct Encoders {
    cpu: CpuPool,
    memory: WriteMemory,
    /// The disk space of spilled rows, counted as memory is.
    pub(super) spill_space: WriteMemory,
}

impl Encoders {
    /// Files that hold more than `memory_bytes` together end their row groups sooner.
    pub fn new(cpu: CpuPool, memory_bytes: u64) -> Self {
        Self { cpu, memory: WriteMemory::new(memory_bytes), spill_space: WriteMemory::new(SPILL_BYTES) }
    }

    /// Bytes that the files which are being written hold.
    pub(crate) fn memory_used(&self) -> u64 {
        self.memory.held()
    }

    /// The memory of the files that are being written.
    pub(super) fn memory(&self) -> &WriteMemory {
        &self.memory
    }

    /// What one writer may hold, whatever others do: with a writer for each thread, half of all.
    pub(super) fn min_share(&self) -> u64 {
        self.memory.bytes() / (2 * self.cpu.threads() as u64)
    }

    /// Runs CPU work off the core threads once a thread is free.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.cpu.run_writing(work).await
    }
}

/// A row group that is being encoded.
pub(super) struct RowGroup {
    columns: Arc<Columns>,
    pub(super) rows: usize,
}

/// What the threads that encode it share.
struct Columns {
    layout: Arc<FileLayout>,
    cpu: CpuPool,
    each: Vec<Mutex<Column>>,
}

/// A column of it, with the chunks that were not encoded yet.
#[derive(Default)]
struct Column {
    /// From its first chunk on, unless a thread has it.
    encoder: Option<Box<TableColumn>>,
    /// While a thread makes its pages, and for good once that failed.
    is_taken: bool,
    waiting: VecDeque<Arc<Chunk>>,
    /// Of the encoder.
    bytes: usize,
    held: usize,
}

type ColumnTask = (Option<Box<TableColumn>>, Arc<Chunk>);

impl Column {
    /// The next chunk to encode, unless there is none or another thread encodes.
    fn begin(&mut self) -> Option<ColumnTask> {
        if self.is_taken {
            return None;
        }
        let chunk = self.waiting.pop_front()?;
        self.is_taken = true;
        Some((self.encoder.take(), chunk))
    }

    /// Lets any thread take the next chunk.
    fn release(&mut self, encoder: Box<TableColumn>) {
        (self.bytes, self.held) = encoder.sizes();
        (self.encoder, self.is_taken) = (Some(encoder), false);
    }
}

/// Rows for all columns.
struct Chunk {
    batches: Vec<RecordBatch>,
    /// Columns that are not done with it.
    left: AtomicUsize,
    /// Taken by the last column that is done, or by the first that fails.
    answer: Mutex<Option<oneshot::Sender<Result<()>>>>,
}

impl Chunk {
    fn column_done(&self) {
        if self.left.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.answer(Ok(()));
        }
    }

    fn answer(&self, result: Result<()>) {
        if let Some(answer) = self.answer.lock().take() {
            // Nobody waits for a file that was given up.
            let _ = answer.send(result);
        }
    }
}

/// A chunk on its way through the encoders. Dropping it gives up what no thread has begun.
pub(super) struct Encoding {
    _tasks: JoinSet<()>,
    done: oneshot::Receiver<Result<()>>,
}

impl Encoding {
    /// Waits for the chunk.
    pub(super) async fn done(self) -> Result<()> {
        self.done.await.map_err(|_| Error::internal("encoding rows ended early"))?
    }
}

impl RowGroup {
    pub(super) fn new(layout: Arc<FileLayout>, encoders: &Encoders) -> Self {
        let each = layout.schema().fields().iter().map(|_| Mutex::default()).collect();
        Self { columns: Arc::new(Columns { layout, cpu: encoders.cpu.clone(), each }), rows: 0 }
    }

    /// Starts encoding a chunk, which need not wait for the one before: each column takes its chunks in turn.
    pub(super) fn encode(&mut self, batches: Vec<RecordBatch>) -> Encoding {
        self.rows += batches.iter().map(RecordBatch::num_rows).sum::<usize>();
        let (answer, done) = oneshot::channel();
        let left = AtomicUsize::new(self.columns.each.len());
        let chunk = Arc::new(Chunk { batches, left, answer: Mutex::new(Some(answer)) });
        for column in &self.columns.each {
            column.lock().waiting.push_back(chunk.clone());
        }
        drop(chunk);
        let next = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::new();
        for _ in 0..self.columns.cpu.threads().min(self.columns.each.len()) {
            let (columns, next, cpu) = (self.columns.clone(), next.clone(), self.columns.cpu.clone());
            tasks.spawn(async move {
                let work = move || {
                    loop {
                        let index = next.fetch_add(1, Ordering::Relaxed);
                        if index >= columns.each.len() {
                            return Ok(());
                        }
                        columns.encode_waiting(index);
                    }
                };
                // A chunk answers for itself.
                let _ = cpu.run_writing(work).await;
            });
        }
        Encoding { _tasks: tasks, done }
    }

    /// Bytes of the row group as encoded so far, and those of the memory that it takes.
    pub(super) fn bytes(&self) -> (usize, usize) {
        self.columns.each.iter().fold((0, 0), |(bytes, held), column| {
            let column = column.lock();
            (bytes + column.bytes, held + column.held)
        })
    }

    /// Ends all columns, whose chunks are all encoded.
    pub(super) async fn close(self) -> Result<Vec<RowGroupColumn>> {
        let Columns { cpu, each, .. } = &*self.columns;
        let columns: Option<Vec<_>> = each.iter().map(|column| column.lock().encoder.take()).collect();
        let columns = columns.ok_or_else(|| Error::internal("a column was closed before its last rows"))?;
        let threads = cpu.threads().min(columns.len());
        let open = Arc::new(Mutex::new(columns.into_iter().enumerate()));
        let closing = (0..threads).map(|_| {
            let open = open.clone();
            cpu.run_writing(move || {
                let taken = std::iter::from_fn(|| open.lock().next());
                let closed = taken.map(|(index, column)| Ok((index, column.finish()?)));
                closed.collect::<Result<Vec<_>>>()
            })
        });
        let mut closed: Vec<_> =
            futures::future::try_join_all(closing).await?.into_iter().flatten().collect();
        closed.sort_unstable_by_key(|(index, _)| *index);
        Ok(closed.into_iter().map(|(_, column)| RowGroupColumn::Encoded(column)).collect())
    }
}

/// All columns of a small row group, on this thread.
pub(super) fn encode_inline(batches: &[RecordBatch], layout: &FileLayout) -> Result<Vec<RowGroupColumn>> {
    let column = |index| encode_column(None, batches, index, layout)?.finish();
    (0..layout.schema().fields().len()).map(|index| column(index).map(RowGroupColumn::Encoded)).collect()
}

/// Encodes a column of some batches; these are the first of their row group if it has no encoder yet.
fn encode_column(
    encoder: Option<Box<TableColumn>>,
    batches: &[RecordBatch],
    index: usize,
    layout: &FileLayout,
) -> Result<Box<TableColumn>> {
    let arrays: Vec<ArrayRef> = batches.iter().map(|batch| batch.column(index).clone()).collect();
    let mut encoder = encoder.map_or_else(|| TableColumn::begin(layout, index, &arrays), Ok)?;
    arrays.iter().try_for_each(|array| encoder.encode(array)).map(|()| encoder)
}

impl Columns {
    /// Encodes what waits for a column, unless another thread has it: that one sees to what came meanwhile too.
    fn encode_waiting(&self, index: usize) {
        let column = &self.each[index];
        for (encoder, chunk) in std::iter::from_fn(|| column.lock().begin()) {
            // A panic must not leave those waiting who wait for the chunk.
            let encode = || {
                let encoder = encode_column(encoder, &chunk.batches, index, &self.layout)?;
                column.lock().release(encoder);
                Ok(())
            };
            let encoded = catch_unwind(AssertUnwindSafe(encode));
            if let Err(error) = encoded.unwrap_or_else(|_| Err(Error::internal("encoding a column panicked")))
            {
                // The chunks that wait behind it are given up; whoever waits for one learns of this one first.
                column.lock().waiting.clear();
                return chunk.answer(Err(error));
            }
            // Only now: the row group may end when its last chunk is done, and then the column must be whole.
            chunk.column_done();
        }
    }
}
