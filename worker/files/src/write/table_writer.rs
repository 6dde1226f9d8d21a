//! Opens, fills and finishes the data files that one slice writes for one table.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use arrow::array::RecordBatch;
use async_trait::async_trait;
use iceberg::spec::{PartitionSpec, Schema, Struct};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_iceberg::metrics_modes::MetricsModes;
use stevedore_iceberg::row_source::SegmentRegistry;
use stevedore_proto::v1::LaneOutput;
use stevedore_storage::buffers::BufferPool;
use stevedore_types::ids::AttemptKey;
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::delete_file::{self, DeletedRows};
use super::file_writer::FileWriter;
use super::partition::PartitionedFiles;
use super::partition_key::PartitionKey;
use super::upload::Output;
use super::{BatchSink, EncodedFile, Encoders, FileNames, TableLayout, WrittenFile};

/// Small enough that most of a file is written while the rest is still being encoded.
const ROW_GROUP_ROWS: usize = 512 << 10;
const ROW_GROUP_BYTES: usize = 128 << 20;
/// A filter on the sort key reads one row group of each sorted file, so these are small: at most this many rows, and this
/// fraction of the target file size.
const SORTED_ROW_GROUP_ROWS: usize = 64 << 10;
const SORTED_ROW_GROUPS_PER_FILE: usize = 64;
const TARGET_FILE_BYTES: usize = 256 << 20;
/// The size of a chunk in rows and in memory bytes. It is large enough that handing it to the threads is cheap compared with
/// encoding it.
const CHUNK_ROWS: usize = 16 << 10;
const CHUNK_BYTES: usize = 2 << 20;
/// With many threads, more chunks are encoded at once, so that one column has a page to compress for each thread.
const MAX_CHUNKS_ENCODED: usize = 16;
/// A file can exceed its target by the chunks that are being encoded, so they are at most 1/N of it.
const CHUNKS_PER_FILE: usize = 8;
/// The chunk size multiplier for two cases: many partitions, because only a limited number of files may be started, and wide
/// tables, whose dictionaries leave the CPU caches between chunks.
const LARGE_CHUNKS: usize = 4;
const WIDE_COLUMNS: usize = 100;
/// The divisor for the row group size when many files are open at once, one per partition.
const PARTITIONED: usize = 8;
const CONCURRENT_DELETE_FILES: usize = 8;

/// The table to write to.
#[derive(Debug, Clone)]
pub struct WriteTarget {
    pub schema: Schema,
    /// The table's default partition spec.
    pub spec: PartitionSpec,
    /// The data directory as an absolute URI, without a trailing slash.
    pub data_location: String,
    /// The store that contains the data directory.
    pub store: Arc<dyn ObjectStore>,
    /// The data directory's path within the store.
    pub folder: Path,
    /// The size at which a file is finished and the next one started; 0 means the default.
    pub target_file_bytes: u64,
    /// Use only plain and dictionary encoding, which every reader supports.
    pub compatible_encodings: bool,
    /// Re-encode copyable Parquet columns if the copy would be more than a third larger.
    pub recompress: bool,
    /// The directory for partitioned rows that do not fit in memory.
    pub spill_folder: PathBuf,
}

/// What the footers and manifest entries of data files show to other engines.
#[derive(Debug, Default)]
pub struct FileOptions {
    pub metrics: MetricsModes,
    /// See [`crate::unlisted_columns`].
    pub unlisted_columns: bool,
}

/// A file's buffered rows are encoded once they reach either limit.
#[derive(Clone, Copy)]
pub(super) struct ChunkSize {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

/// State shared by all files of a writer.
pub(super) struct WriteContext {
    pub(super) table: Arc<TableLayout>,
    pub(super) data_location: String,
    /// Set if the footers describe row sources. A lane's helper leaves that to the holder.
    pub(super) sources: Option<Arc<SegmentRegistry>>,
    /// Whether footers omit the lineage and source columns. Never set for a helper, whose holder needs them.
    pub(super) unlisted_columns: bool,
    /// For delete files. `table` has the encodings of data files.
    pub(super) compatible_encodings: bool,
    pub(super) output: Output,
    pub(super) part_buffers: BufferPool,
    pub(super) spill_folder: PathBuf,
    pub(super) encoders: Encoders,
    pub(super) target_file_bytes: usize,
    pub(super) row_group_rows: usize,
    pub(super) row_group_bytes: usize,
    /// The number of a file's chunks that are encoded concurrently.
    pub(super) chunks_encoded: usize,
    /// Set if the rows arrive sorted.
    pub(super) sort_order_id: OnceLock<i32>,
}

impl WriteContext {
    fn new(
        table: Arc<TableLayout>,
        output: Output,
        target_file_bytes: u64,
        spill_folder: PathBuf,
        encoders: Encoders,
    ) -> Self {
        let target_file_bytes = match usize::try_from(target_file_bytes) {
            Ok(0) | Err(_) => TARGET_FILE_BYTES,
            Ok(bytes) => bytes,
        };
        let partitions = table.is_partitioned();
        let most_chunks = (target_file_bytes / CHUNK_BYTES / CHUNKS_PER_FILE).clamp(2, MAX_CHUNKS_ENCODED);
        let chunks_encoded = if partitions { 1 } else { (encoders.threads() / 2).clamp(2, most_chunks) };
        let divided_by = if partitions { PARTITIONED } else { 1 };
        Self {
            table,
            data_location: String::new(),
            sources: None,
            unlisted_columns: false,
            compatible_encodings: false,
            part_buffers: output.part_buffers(),
            output,
            spill_folder,
            encoders,
            target_file_bytes,
            row_group_rows: ROW_GROUP_ROWS,
            row_group_bytes: (ROW_GROUP_BYTES / divided_by).min(target_file_bytes),
            chunks_encoded,
            sort_order_id: OnceLock::new(),
        }
    }

    pub(super) fn is_row_group_full(&self, rows: usize, bytes: usize) -> bool {
        if rows >= self.row_group_rows || bytes >= self.row_group_bytes {
            return true;
        }
        let sorted_bytes = self.target_file_bytes / SORTED_ROW_GROUPS_PER_FILE;
        self.sort_order_id.get().is_some() && (rows >= SORTED_ROW_GROUP_ROWS || bytes >= sorted_bytes)
    }

    pub(super) fn chunk_size(&self, has_many_partitions: bool) -> ChunkSize {
        let times = if has_many_partitions || self.leaves() >= WIDE_COLUMNS { LARGE_CHUNKS } else { 1 };
        ChunkSize { rows: times * CHUNK_ROWS, bytes: (times * CHUNK_BYTES).min(self.target_file_bytes) }
    }

    /// The number of column chunks in a row group.
    pub(super) fn leaves(&self) -> usize {
        self.table.leaves()
    }
}

/// A [`BatchSink`] that writes data files.
pub struct TableWriter {
    context: Arc<WriteContext>,
    names: FileNames,
    files: Files,
    delete_files: JoinSet<Result<WrittenFile>>,
    written: Vec<WrittenFile>,
}

enum Files {
    One(OneFile),
    Partitioned(Box<PartitionedFiles>),
}

/// Writes one file at a time. A full file is made durable while the next one is filled.
#[derive(Default)]
struct OneFile {
    open: Option<Box<FileWriter>>,
    finishing: Option<AbortOnDropHandle<Result<Option<WrittenFile>>>>,
}

impl OneFile {
    /// Returns the current file, and starts one if there is none.
    fn open(&mut self, context: &Arc<WriteContext>, names: &mut FileNames) -> &mut FileWriter {
        self.open.get_or_insert_with(|| {
            Box::new(FileWriter::new(context.clone(), &names.next_name(), Struct::empty()))
        })
    }

    /// Starts finishing the current file, after the previous one has finished.
    async fn finish_open(&mut self, written: &mut Vec<WrittenFile>) -> Result<()> {
        self.finished(written).await?;
        if let Some(file) = self.open.take() {
            self.finishing = Some(AbortOnDropHandle::new(tokio::spawn(file.finish())));
        }
        Ok(())
    }

    /// Waits for the file that is being finished.
    async fn finished(&mut self, written: &mut Vec<WrittenFile>) -> Result<()> {
        if let Some(finishing) = self.finishing.take() {
            let file =
                finishing.await.map_err(|e| Error::internal(format!("finishing a file failed: {e}")))?;
            written.extend(file?);
        }
        Ok(())
    }
}

impl TableWriter {
    /// A writer for one attempt at a slice.
    ///
    /// # Errors
    /// Unsupported for a table that cannot be written.
    pub fn new(
        target: WriteTarget,
        options: FileOptions,
        attempt: AttemptKey,
        encoders: Encoders,
    ) -> Result<Self> {
        let table = TableLayout::new(
            target.schema,
            target.spec,
            target.compatible_encodings,
            target.recompress,
            options.metrics,
        )?;
        let output = match target.data_location.starts_with("file:") {
            true => Output::Local(target.store, target.folder),
            false => Output::Store(target.store, target.folder),
        };
        let context = WriteContext {
            data_location: target.data_location.trim_end_matches('/').to_owned(),
            sources: table.has_sources.then(Arc::default),
            unlisted_columns: options.unlisted_columns,
            compatible_encodings: target.compatible_encodings,
            ..WriteContext::new(
                Arc::new(table),
                output,
                target.target_file_bytes,
                target.spill_folder,
                encoders,
            )
        };
        Self::with_context(context, attempt)
    }

    /// A writer that sends its files to the holder of a lane, who passes them to [`TableWriter::append`].
    pub fn sending(
        table: Arc<TableLayout>,
        out: mpsc::Sender<LaneOutput>,
        attempt: AttemptKey,
        spill_folder: PathBuf,
        encoders: Encoders,
    ) -> Result<Self> {
        Self::with_context(WriteContext::new(table, Output::Lane(out), 0, spill_folder, encoders), attempt)
    }

    fn with_context(context: WriteContext, attempt: AttemptKey) -> Result<Self> {
        let context = Arc::new(context);
        let files = if context.table.is_partitioned() {
            Files::Partitioned(Box::new(PartitionedFiles::new(context.clone())?))
        } else {
            Files::One(OneFile::default())
        };
        Ok(Self {
            context,
            names: FileNames::new(attempt),
            files,
            delete_files: JoinSet::new(),
            written: Vec::new(),
        })
    }

    /// Waits until at most `pending` delete files are not durable yet.
    async fn await_delete_files(&mut self, pending: usize) -> Result<()> {
        while self.delete_files.len() > pending
            && let Some(file) = self.delete_files.join_next().await
        {
            self.written
                .push(file.map_err(|e| Error::internal(format!("writing a delete file failed: {e}")))??);
        }
        Ok(())
    }

    pub fn layout(&self) -> &Arc<TableLayout> {
        &self.context.table
    }

    /// Like [`BatchSink::write_stored`]. If the table has a source column, `sources` has its values, or is empty if no row has one.
    pub async fn write_group(&mut self, group: EncodedRowGroup, sources: Vec<Range<i64>>) -> Result<()> {
        if self.context.table.is_partitioned() {
            return Err(Error::internal("a partitioned table does not accept encoded row groups"));
        }
        self.write_group_of(Struct::empty(), group, sources).await
    }

    /// Like [`Self::write_group`], for rows that all belong to one partition.
    pub async fn write_group_of(
        &mut self,
        partition: Struct,
        group: EncodedRowGroup,
        sources: Vec<Range<i64>>,
    ) -> Result<()> {
        match &mut self.files {
            Files::One(file) => {
                if file.open(&self.context, &mut self.names).write_stored(group, sources).await? {
                    file.finish_open(&mut self.written).await?;
                }
                Ok(())
            }
            Files::Partitioned(files) => {
                let partition = PartitionKey(partition);
                files.write_stored(&partition, group, sources, &mut self.names, &mut self.written).await
            }
        }
    }

    /// Appends the row groups of a file that was encoded for this table, without decoding them.
    ///
    /// # Errors
    /// As [`BatchSink::write`].
    pub async fn append(&mut self, encoded: EncodedFile) -> Result<()> {
        match &mut self.files {
            Files::One(file) => {
                if file.open(&self.context, &mut self.names).append(encoded).await? {
                    file.finish_open(&mut self.written).await?;
                }
                Ok(())
            }
            Files::Partitioned(files) => files.append(encoded, &mut self.names, &mut self.written).await,
        }
    }
}

#[async_trait]
impl BatchSink for TableWriter {
    async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        if batch.num_columns() != self.context.table.file_layout.schema().fields().len() {
            return Err(Error::internal(format!(
                "a batch has {} columns, but the table has {}",
                batch.num_columns(),
                self.context.table.file_layout.schema().fields().len()
            )));
        }
        match &mut self.files {
            Files::One(file) => {
                if file
                    .open(&self.context, &mut self.names)
                    .write(batch, self.context.chunk_size(false))
                    .await?
                {
                    file.finish_open(&mut self.written).await?;
                }
                Ok(())
            }
            Files::Partitioned(files) => files.write(batch, &mut self.names, &mut self.written).await,
        }
    }

    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        self.context.table.passthrough.clone()
    }

    fn sources(&self) -> Option<&Arc<SegmentRegistry>> {
        self.context.sources.as_ref()
    }

    async fn write_stored(&mut self, group: EncodedRowGroup) -> Result<()> {
        self.write_group(group, Vec::new()).await
    }

    async fn write_deletes(&mut self, rows: DeletedRows) -> Result<()> {
        self.delete_files.spawn(delete_file::write(self.context.clone(), self.names.next_name(), rows));
        self.await_delete_files(CONCURRENT_DELETE_FILES - 1).await
    }

    fn declare_sorted(&mut self, order_id: i32) {
        self.context.sort_order_id.get_or_init(|| order_id);
    }

    async fn finish(&mut self) -> Result<Vec<WrittenFile>> {
        match &mut self.files {
            Files::One(file) => {
                file.finish_open(&mut self.written).await?;
                file.finished(&mut self.written).await?;
            }
            Files::Partitioned(files) => files.finish(&mut self.names, &mut self.written).await?,
        }
        self.await_delete_files(0).await?;
        Ok(std::mem::take(&mut self.written))
    }

    async fn abort(&mut self) {
        match &mut self.files {
            Files::One(file) => {
                // Dropping an unfinished file aborts its upload.
                drop(file.open.take());
                if let Err(error) = file.finished(&mut self.written).await {
                    tracing::debug!(%error, "a data file of an ended attempt was not finished");
                }
            }
            Files::Partitioned(files) => files.abandon(&mut self.written).await,
        }
        while let Err(error) = self.await_delete_files(0).await {
            tracing::debug!(%error, "a delete file of an ended attempt was not finished");
        }
        let (Output::Store(store, folder) | Output::Local(store, folder)) = &self.context.output else {
            return;
        };
        for file in std::mem::take(&mut self.written) {
            let Some(name) = file.location.rsplit('/').next() else { continue };
            let path = folder.clone().join(name);
            if let Err(error) = store.delete(&path).await {
                tracing::debug!(%path, %error, "a data file of an ended attempt was left behind");
            }
        }
    }
}
