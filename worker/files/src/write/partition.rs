//! Writes the rows of a partitioned table, with a separate file for each partition.
//!
//! Rows are buffered per partition until there are enough to encode. Under memory pressure, the partition that holds the most
//! writes its rows as a row group and continues in the same file. If there are more partitions than files may be started, the
//! partitions without a started file go to the [`Spill`] instead, as do those whose rows arrive packed. Their files are written
//! at the end. Input in any order therefore produces few files.
//!
//! A file ends early only if its upload holds more memory than its rows, too many files have been started, or the spill is full.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_decode::parquet::EncodedRowGroup;
use stevedore_types::{Error, Result};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::file_writer::FileWriter;
use super::memory::Account;
use super::partition_key::PartitionKey;
use super::spill::{Drained, Spill};
use super::split::{FEW_BYTES, PartitionRows, Splitter};
use super::table_writer::WriteContext;
use super::{EncodedFile, FileNames, WrittenFile};

/// The maximum number of started files. Each has encoded rows, and so holds an upload or a file descriptor.
const MAX_STARTED_FILES: usize = 64;
/// This many bytes of rows are split at a time, because each resulting piece has a fixed cost. The amount is increased if a
/// partition's column would get less than `PIECE_BYTES`.
const SPLIT_BYTES: u64 = 2 << 20;
const PIECE_BYTES: u64 = 4 << 10;
/// The number of splits that may run while the writer accepts more rows.
const SPLITS_AHEAD: usize = 1;
/// The number of files finished concurrently, provided that they have at most `FINISHING_COLUMNS` columns in total.
const FINISHING_FILES: usize = 16;
const FINISHING_COLUMNS: usize = 512;

pub(super) struct PartitionedFiles {
    context: Arc<WriteContext>,
    splitter: Arc<Splitter>,
    unsplit: Vec<RecordBatch>,
    unsplit_bytes: Account,
    /// In input order.
    splitting: VecDeque<Split>,
    open: HashMap<PartitionKey, Box<FileWriter>>,
    /// Contains a partition that is in `open` only if encoded rows were appended to its file.
    spill: Spill<PartitionKey>,
    /// Files that have all their rows and are being finished.
    finishing: JoinSet<Result<Option<WrittenFile>>>,
}

/// Rows that are being split by partition.
struct Split {
    parts: AbortOnDropHandle<Result<Vec<(PartitionKey, PartitionRows)>>>,
    account: Account,
}

impl PartitionedFiles {
    pub(super) fn new(context: Arc<WriteContext>) -> Result<Self> {
        let splitter = Arc::new(Splitter::new(&context.table)?);
        Ok(Self {
            unsplit: Vec::new(),
            unsplit_bytes: context.encoders.memory().account(),
            splitting: VecDeque::new(),
            open: HashMap::new(),
            spill: Spill::new(
                context.encoders.clone(),
                context.spill_folder.clone(),
                Some(splitter.packer.clone()),
            ),
            splitter,
            finishing: JoinSet::new(),
            context,
        })
    }

    pub(super) async fn write(
        &mut self,
        batch: RecordBatch,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        self.unsplit_bytes.add(batch.get_array_memory_size());
        self.unsplit.push(batch);
        if self.unsplit_bytes.held() < self.split_bytes() {
            return Ok(());
        }
        self.begin_split();
        self.distribute_splits(SPLITS_AHEAD, names, written).await?;
        self.free_memory(names, written).await?;
        self.limit_begun(written).await
    }

    /// Appends encoded rows to the file of their partition.
    pub(super) async fn append(
        &mut self,
        encoded: EncodedFile,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        let partition = PartitionKey(encoded.partition(&self.context.table)?);
        if self.file(&partition, names).append(encoded).await? {
            self.finish_file(&partition, written).await?;
        }
        self.free_memory(names, written).await?;
        self.limit_begun(written).await
    }

    /// Like [`Self::append`], for a copied row group.
    pub(super) async fn write_stored(
        &mut self,
        partition: &PartitionKey,
        group: EncodedRowGroup,
        sources: Vec<Range<i64>>,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        if self.file(partition, names).write_stored(group, sources).await? {
            self.finish_file(partition, written).await?;
        }
        self.free_memory(names, written).await?;
        self.limit_begun(written).await
    }

    /// Returns the file of a partition, and creates one if there is none.
    fn file(&mut self, partition: &PartitionKey, names: &mut FileNames) -> &mut FileWriter {
        self.open.entry(partition.clone()).or_insert_with(|| {
            Box::new(FileWriter::new(self.context.clone(), &names.next_name(), partition.0.clone()))
        })
    }

    /// How many bytes of rows to split at a time.
    fn split_bytes(&self) -> u64 {
        let (leaves, max) = (self.context.leaves(), self.context.encoders.min_share());
        // If no split can be large enough for all partitions, most partitions get their rows packed.
        let are_packed = (self.partitions() * leaves * FEW_BYTES) as u64 > max;
        let partitions =
            if are_packed { self.partitions().min(MAX_STARTED_FILES) } else { self.partitions() };
        SPLIT_BYTES.max((partitions * leaves) as u64 * PIECE_BYTES).min(max)
    }

    fn partitions(&self) -> usize {
        self.open.len() + self.spill.partitions()
    }

    fn may_all_begin(&self) -> bool {
        self.partitions() <= MAX_STARTED_FILES
    }

    /// Starts splitting the buffered rows.
    fn begin_split(&mut self) {
        let splitter = self.splitter.clone();
        let (batches, encoders) = (std::mem::take(&mut self.unsplit), self.context.encoders.clone());
        let account = std::mem::replace(&mut self.unsplit_bytes, encoders.memory().account());
        let split = move || splitter.split(&batches, MAX_STARTED_FILES);
        let parts = AbortOnDropHandle::new(tokio::spawn(async move { encoders.run(split).await }));
        self.splitting.push_back(Split { parts, account });
    }

    /// Passes split rows to their partitions until at most `rest` splits are in flight.
    async fn distribute_splits(
        &mut self,
        rest: usize,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        while self.splitting.len() > rest
            && let Some(Split { parts, account }) = self.splitting.pop_front()
        {
            let parts =
                parts.await.map_err(|e| Error::internal(format!("partitioning rows failed: {e}")))??;
            drop(account);
            for (partition, rows) in parts {
                let has_begun = self.open.get(&partition).is_some_and(|file| file.begun_at().is_some());
                let rows = match rows {
                    PartitionRows::Batch(rows) if has_begun || !self.spill.has(&partition) => rows,
                    PartitionRows::Packed(rows) if has_begun => {
                        let packer = self.splitter.packer.clone();
                        self.context.encoders.run(move || packer.unpack(&rows)).await?
                    }
                    rows => {
                        self.move_to_spill(&partition);
                        self.spill.push(partition, rows);
                        continue;
                    }
                };
                self.write_to_file(&partition, rows, names, written).await?;
            }
        }
        Ok(())
    }

    /// Moves a partition to the spill and discards its file, if it has one. The file must not have been started.
    fn move_to_spill(&mut self, partition: &PartitionKey) {
        for rows in self.open.remove(partition).into_iter().flat_map(|file| file.into_rows()) {
            self.spill.push(partition.clone(), PartitionRows::Batch(rows));
        }
    }

    async fn write_to_file(
        &mut self,
        partition: &PartitionKey,
        rows: RecordBatch,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        let chunks = self.context.chunk_size(!self.may_all_begin());
        if self.file(partition, names).write(rows, chunks).await? {
            self.finish_file(partition, written).await?;
        }
        Ok(())
    }

    /// Frees the memory of the largest files while the process as a whole is over its limit. This writer keeps its minimum
    /// share; otherwise other writers would force its files to become ever smaller.
    async fn free_memory(&mut self, names: &mut FileNames, written: &mut Vec<WrittenFile>) -> Result<()> {
        let encoders = self.context.encoders.clone();
        if !encoders.memory().is_exceeded() {
            return Ok(());
        }
        let (mut holders, mut to_spill) = (Vec::new(), self.spill.memory_bytes());
        for (partition, file) in &self.open {
            if self.may_all_begin() || file.begun_at().is_some() {
                holders.push((file.held(), Some(partition.clone())));
            } else {
                to_spill += file.held();
            }
        }
        // All spillable rows count as one holder, without a partition.
        holders.push((to_spill, None));
        holders.sort_unstable_by_key(|(held, _)| *held);
        let mut held: u64 = holders.iter().map(|(held, _)| held).sum();
        while held > encoders.min_share()
            && encoders.memory().is_exceeded()
            && let Some((largest, holder)) = holders.pop()
        {
            held -= largest;
            match holder {
                Some(partition) => self.flush(&partition, written).await?,
                None => self.spill_unbegun(names, written).await?,
            }
        }
        Ok(())
    }

    /// Frees the memory of a partition's file: by writing a row group if that helps, otherwise by finishing the file.
    async fn flush(&mut self, partition: &PartitionKey, written: &mut Vec<WrittenFile>) -> Result<()> {
        let Some(file) = self.open.get_mut(partition) else { return Ok(()) };
        if !file.holds_mostly_rows() || file.flush().await? {
            self.finish_file(partition, written).await?;
        }
        Ok(())
    }

    /// Spills the rows of all partitions without a started file to disk. If there is no disk space, the load continues with
    /// smaller files.
    async fn spill_unbegun(&mut self, names: &mut FileNames, written: &mut Vec<WrittenFile>) -> Result<()> {
        let unbegun = self.open.iter().filter(|(_, file)| file.begun_at().is_none());
        for partition in unbegun.map(|(partition, _)| partition.clone()).collect::<Vec<_>>() {
            self.move_to_spill(&partition);
        }
        if self.spill.make_room().await {
            return Ok(());
        }
        self.finish_spilled(names, written).await
    }

    /// Writes and finishes the files of the spilled partitions, one at a time.
    async fn finish_spilled(&mut self, names: &mut FileNames, written: &mut Vec<WrittenFile>) -> Result<()> {
        let mut spilled = self.spill.drain();
        while let Some(Drained { partition, batches, is_last }) = spilled.try_next().await? {
            for rows in batches {
                self.write_to_file(&partition, rows, names, written).await?;
            }
            if is_last {
                self.finish_file(&partition, written).await?;
            }
            // Do not read spilled rows faster than files release their memory.
            while self.context.encoders.memory().is_exceeded() && self.finishing.len() > 1 {
                self.finished(self.finishing.len() - 1, written).await?;
            }
        }
        Ok(())
    }

    /// Finishes the files that were started first. With sorted input, their partitions are complete.
    async fn limit_begun(&mut self, written: &mut Vec<WrittenFile>) -> Result<()> {
        let mut begun: Vec<_> =
            self.open.iter().filter_map(|(key, file)| Some((file.begun_at()?, key.clone()))).collect();
        begun.sort_unstable_by_key(|(at, _)| std::cmp::Reverse(*at));
        for (_, partition) in begun.iter().skip(MAX_STARTED_FILES) {
            self.finish_file(partition, written).await?;
        }
        Ok(())
    }

    /// Finishes a partition's file while others are filled.
    async fn finish_file(&mut self, partition: &PartitionKey, written: &mut Vec<WrittenFile>) -> Result<()> {
        let at_a_time = (FINISHING_COLUMNS / self.context.leaves().max(1)).clamp(1, FINISHING_FILES);
        self.finished(at_a_time - 1, written).await?;
        if let Some(file) = self.open.remove(partition) {
            self.finishing.spawn(file.finish());
        }
        Ok(())
    }

    /// Waits until no more than `rest` files are being finished.
    async fn finished(&mut self, rest: usize, written: &mut Vec<WrittenFile>) -> Result<()> {
        while self.finishing.len() > rest
            && let Some(file) = self.finishing.join_next().await
        {
            written.extend(file.map_err(|e| Error::internal(format!("finishing a file failed: {e}")))??);
        }
        Ok(())
    }

    pub(super) async fn finish(
        &mut self,
        names: &mut FileNames,
        written: &mut Vec<WrittenFile>,
    ) -> Result<()> {
        self.begin_split();
        self.distribute_splits(0, names, written).await?;
        for partition in self.open.keys().cloned().collect::<Vec<_>>() {
            self.finish_file(&partition, written).await?;
        }
        self.finish_spilled(names, written).await?;
        self.finished(0, written).await
    }

    /// Abandons the open files. Files that were being finished are added to `written`, so that they can be deleted.
    pub(super) async fn abandon(&mut self, written: &mut Vec<WrittenFile>) {
        self.open.clear();
        self.spill.clear();
        self.splitting.clear();
        self.unsplit.clear();
        self.unsplit_bytes.set(0);
        while let Err(error) = self.finished(0, written).await {
            tracing::debug!(%error, "a data file of an ended attempt was not finished");
        }
    }
}
