//! Encodes the columns of one row group in parallel.
//!
//! Each chunk of batches is offered to all CPU threads. Each thread takes the next free column, so one expensive column does
//! not delay the others. It does not delay the next chunk either: chunks queue per column, so no thread idles at the end of a
//! chunk. Large pages of text are compressed as jobs of their own, so even a single column can use all threads.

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

/// Once all writers together have spilled this much, the next writer that needs to spill writes its files early instead.
const SPILL_BYTES: u64 = 4 << 30;

/// The threads, memory and disk space shared by all writers of this process. Cheap to clone; create only one.
#[derive(Debug, Clone)]
pub struct Encoders {
    cpu: CpuPool,
    memory: WriteMemory,
    /// The disk space used by spilled rows, accounted in the same way as memory.
    pub(super) spill_space: WriteMemory,
}

impl Encoders {
    /// If all files together hold more than `memory_bytes`, they end their row groups early.
    pub fn new(cpu: CpuPool, memory_bytes: u64) -> Self {
        Self { cpu, memory: WriteMemory::new(memory_bytes), spill_space: WriteMemory::new(SPILL_BYTES) }
    }

    /// The same memory and disk space, with other threads.
    pub fn on(&self, cpu: CpuPool) -> Self {
        Self { cpu, ..self.clone() }
    }

    /// Bytes held by the files being written.
    pub fn memory_used(&self) -> u64 {
        self.memory.held()
    }

    /// The memory accounting for the files being written.
    pub(super) fn memory(&self) -> &WriteMemory {
        &self.memory
    }

    /// The memory that one writer may always hold, regardless of others. With one writer per thread, these shares add up to
    /// half of the total.
    pub(super) fn min_share(&self) -> u64 {
        self.memory.bytes() / (2 * self.cpu.threads() as u64)
    }

    pub(super) fn threads(&self) -> usize {
        self.cpu.threads()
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

/// The state shared by the threads that encode a row group.
struct Columns {
    layout: Arc<FileLayout>,
    cpu: CpuPool,
    each: Vec<Mutex<Column>>,
}

/// A column of the row group, with its pending chunks.
#[derive(Default)]
struct Column {
    /// Present after the first chunk, except while a thread is using it.
    encoder: Option<Box<TableColumn>>,
    /// Set while a thread is encoding this column, and permanently after a failure.
    is_taken: bool,
    waiting: VecDeque<Arc<Chunk>>,
    /// The encoder's size.
    bytes: usize,
    held: usize,
}

type ColumnTask = (Option<Box<TableColumn>>, Arc<Chunk>);

impl Column {
    /// Takes the next chunk to encode, unless there is none or another thread has the column.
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
        (self.encoder, self.is_taken) = (Some(encoder), false);
        self.update_sizes();
    }

    fn update_sizes(&mut self) {
        if let Some(encoder) = &mut self.encoder {
            encoder.writer.collect_compressed();
            (self.bytes, self.held) = encoder.sizes();
        }
    }
}

/// Rows for all columns.
struct Chunk {
    batches: Vec<RecordBatch>,
    /// The number of columns that have not encoded this chunk yet, and of its pages that are not compressed yet.
    left: AtomicUsize,
    /// Taken by the last column to finish, or by the first to fail.
    reply: Mutex<Option<oneshot::Sender<Result<()>>>>,
}

impl Chunk {
    fn part_done(&self) {
        if self.left.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.send_result(Ok(()));
        }
    }

    fn send_result(&self, result: Result<()>) {
        if let Some(reply) = self.reply.lock().take() {
            // The receiver is gone if the file was abandoned.
            let _ = reply.send(result);
        }
    }
}

/// A chunk being encoded. Dropping it cancels the work that has not started.
pub(super) struct Encoding {
    _tasks: JoinSet<()>,
    done: oneshot::Receiver<Result<()>>,
}

impl Encoding {
    /// Waits until the chunk is encoded.
    pub(super) async fn done(self) -> Result<()> {
        self.done.await.map_err(|_| Error::internal("encoding rows ended early"))?
    }
}

impl RowGroup {
    pub(super) fn new(layout: Arc<FileLayout>, encoders: &Encoders) -> Self {
        let each = layout.schema().fields().iter().map(|_| Mutex::default()).collect();
        Self { columns: Arc::new(Columns { layout, cpu: encoders.cpu.clone(), each }), rows: 0 }
    }

    /// Starts encoding a chunk without waiting for the previous one. Each column processes its chunks in order.
    pub(super) fn encode(&mut self, batches: Vec<RecordBatch>) -> Encoding {
        self.rows += batches.iter().map(RecordBatch::num_rows).sum::<usize>();
        let (reply, done) = oneshot::channel();
        let left = AtomicUsize::new(self.columns.each.len());
        let chunk = Arc::new(Chunk { batches, left, reply: Mutex::new(Some(reply)) });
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
                // Each chunk reports its own result.
                let _ = cpu.run_writing(work).await;
            });
        }
        Encoding { _tasks: tasks, done }
    }

    /// Returns the row group's encoded size so far and the memory in use, in bytes.
    pub(super) fn bytes(&self) -> (usize, usize) {
        self.columns.each.iter().fold((0, 0), |(bytes, held), column| {
            let column = column.lock();
            (bytes + column.bytes, held + column.held)
        })
    }

    /// Finishes all columns. All chunks must have been encoded.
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

/// Encodes all columns of a small row group on the current thread.
pub(super) fn encode_inline(batches: &[RecordBatch], layout: &FileLayout) -> Result<Vec<RowGroupColumn>> {
    let column = |index| {
        let arrays = column_of(batches, index);
        let mut encoder = TableColumn::begin(layout, index, &arrays)?;
        arrays.iter().try_for_each(|array| encoder.encode(array))?;
        encoder.finish()
    };
    (0..layout.schema().fields().len()).map(|index| column(index).map(RowGroupColumn::Encoded)).collect()
}

fn column_of(batches: &[RecordBatch], index: usize) -> Vec<ArrayRef> {
    batches.iter().map(|batch| batch.column(index).clone()).collect()
}

impl Columns {
    /// If the column has no encoder yet, the chunk is the first of its row group.
    fn encode(self: &Arc<Self>, index: usize, (encoder, chunk): ColumnTask) -> Result<()> {
        let arrays = column_of(&chunk.batches, index);
        let mut encoder = encoder.map_or_else(|| TableColumn::begin(&self.layout, index, &arrays), Ok)?;
        if self.cpu.shares_jobs() {
            encoder.writer.defer_compression();
        }
        for array in &arrays {
            encoder.encode(array)?;
            for page in encoder.writer.take_pending() {
                chunk.left.fetch_add(1, Ordering::AcqRel);
                let (columns, chunk) = (Arc::clone(self), Arc::clone(&chunk));
                self.cpu.start_writing(move || {
                    // The column's writer repeats a compression that fails or panics.
                    let _ = catch_unwind(AssertUnwindSafe(|| page.compress()));
                    columns.each[index].lock().update_sizes();
                    chunk.part_done();
                });
            }
        }
        self.each[index].lock().release(encoder);
        Ok(())
    }

    /// Encodes a column's pending chunks, unless another thread has the column. That thread then also handles the new chunks.
    fn encode_waiting(self: &Arc<Self>, index: usize) {
        let column = &self.each[index];
        for (encoder, chunk) in std::iter::from_fn(|| column.lock().begin()) {
            // A panic must not leave the chunk's waiters hanging.
            let encoded =
                catch_unwind(AssertUnwindSafe(|| self.encode(index, (encoder, Arc::clone(&chunk)))));
            if let Err(error) = encoded.unwrap_or_else(|_| Err(Error::internal("encoding a column panicked")))
            {
                // Discard the chunks queued after this one. A caller that awaits one of them sees this error first.
                column.lock().waiting.clear();
                return chunk.send_result(Err(error));
            }
            // Signal only now: the row group may end when its last chunk is done, and the column must be complete by then.
            chunk.part_done();
        }
    }
}
