//! Writes one Parquet file: takes chunks of batches, and produces a durable file with statistics.
//!
//! The stages are pipelined. A chunk is collected while earlier chunks are encoded, and a row group is encoded while the
//! previous one is written.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use iceberg::spec::Struct;
use parquet::errors::ParquetError;
use parquet::file::metadata::{FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataWriter};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use stevedore_decode::parquet::{EncodedRowGroup, RowGroupColumn};
use stevedore_encode::declare_type_defined_orders;
use stevedore_iceberg::row_source::{FOOTER_KEY, SegmentMap};
use stevedore_proto::v1::{EncodedEnd, lane_output};
use stevedore_types::{Error, Result};
use tokio_util::task::AbortOnDropHandle;

use super::encode::{Encoders, Encoding, RowGroup, encode_inline};
use super::memory::{Account, bytes_of};
use super::source_column::{UsedSegments, encode_runs};
use super::stats::{Finished, NanCounts, data_file_json};
use super::table_writer::{ChunkSize, WriteContext};
use super::upload::{self, Output, PartSink, Upload};
use super::{EncodedFile, WrittenFile};
use crate::unlisted_columns::{WRITER, unlist};

/// Batches with fewer rows are concatenated before encoding.
const FEW_ROWS: usize = 32;
/// A file with at most this many bytes of rows in memory is encoded on one thread, because distributing its columns would cost
/// more.
const SMALL_BYTES: usize = 1 << 20;
/// Under memory pressure, a row group ends once it has reached 1/N of its normal size.
const MIN_PART: usize = 16;
/// The memory for one column chunk's footer metadata. This matters if a writer has many files.
const FOOTER_BYTES: usize = 1 << 10;

/// A file being written. Dropping it abandons the file.
pub(super) struct FileWriter {
    context: Arc<WriteContext>,
    name: String,
    partition: Struct,
    chunk: Vec<RecordBatch>,
    chunk_rows: usize,
    chunk_bytes: usize,
    open: Option<OpenFile>,
    rows: u64,
    segments: UsedSegments,
    account: Account,
}

/// The state that exists once the first chunk has been submitted.
struct OpenFile {
    begun_at: Instant,
    writer: Writer,
    upload: Upload,
    /// The current row group. The next field has its chunks being encoded, each with the memory of its rows.
    group: Option<RowGroup>,
    encoding: VecDeque<(Encoding, usize)>,
    /// The number of row groups that have been or are being written.
    ended_groups: usize,
    /// Bytes of the row groups already written. The next two fields are the size and the memory of the one being written.
    written_bytes: usize,
    leaving_bytes: usize,
    leaving_held: usize,
    nans: NanCounts,
}

/// Boxed because it is large and moves between tasks.
type ParquetFile = Box<SerializedFileWriter<PartSink>>;

/// Writes a file's row groups one at a time, while the next one is encoded.
enum Writer {
    Idle(ParquetFile),
    Writing(AbortOnDropHandle<Result<(ParquetFile, NanCounts), NotWritten>>),
    /// Writing failed.
    Gone,
}

/// Why a row group was not written.
enum NotWritten {
    /// Its rows could not be encoded.
    Rows(Error),
    /// Writing failed. The upload has the more precise error.
    File(Error),
}

impl FileWriter {
    pub(super) fn new(context: Arc<WriteContext>, name: &str, partition: Struct) -> Self {
        let account = context.encoders.memory().account();
        Self {
            context,
            name: name.to_owned(),
            partition,
            chunk: Vec::new(),
            chunk_rows: 0,
            chunk_bytes: 0,
            open: None,
            rows: 0,
            segments: UsedSegments::default(),
            account,
        }
    }

    /// The memory that the file uses.
    pub(super) fn held(&self) -> u64 {
        self.account.held()
    }

    /// Buffers rows, and encodes them once there are enough for a chunk. Returns whether the file has reached its target size
    /// and should be finished.
    pub(super) async fn write(&mut self, batch: RecordBatch, chunks: ChunkSize) -> Result<bool> {
        self.rows += batch.num_rows() as u64;
        self.chunk_rows += batch.num_rows();
        self.chunk_bytes += bytes_of(&batch);
        self.chunk.push(batch);
        self.count_held();
        if self.chunk_rows < chunks.rows && self.chunk_bytes < chunks.bytes {
            return Ok(false);
        }
        self.encode_chunk().await
    }

    /// When its first rows were encoded and its upload began.
    pub(super) fn begun_at(&self) -> Option<Instant> {
        self.open.as_ref().map(|open| open.begun_at)
    }

    /// Abandons a file whose encoding has not begun, and returns its rows.
    pub(super) fn into_rows(self) -> Vec<RecordBatch> {
        debug_assert!(self.open.is_none(), "some rows of the file were encoded");
        self.chunk
    }

    /// Whether [`FileWriter::flush`] would free most of its memory.
    pub(super) fn holds_mostly_rows(&self) -> bool {
        self.open.as_ref().is_none_or(|open| 2 * open.idle_memory(&self.context) as u64 <= self.held())
    }

    /// Writes all rows so far as a row group. Returns whether the file has reached its target size.
    pub(super) async fn flush(&mut self) -> Result<bool> {
        self.encode_chunk().await?;
        let Some(open) = &mut self.open else { return Ok(false) };
        open.end_row_group().await?;
        open.writer = Writer::Idle(open.idle_writer().await?);
        let full = open.bytes() >= self.context.target_file_bytes;
        self.count_held();
        Ok(full)
    }

    /// Updates the file's memory account.
    fn count_held(&mut self) {
        self.account.set(self.chunk_bytes + self.open.as_ref().map_or(0, |open| open.held(&self.context)));
    }

    /// Takes the buffered rows for encoding.
    fn take_chunk(&mut self) -> Result<Vec<RecordBatch>> {
        if self.context.table.has_sources {
            self.chunk.iter().try_for_each(|rows| self.segments.add_rows(rows))?;
        }
        Ok(std::mem::take(&mut self.chunk))
    }

    /// Submits the chunk to the encoders, which may still be busy with the previous one. A full file still accepts it, which is
    /// better than a final row group of one chunk.
    async fn encode_chunk(&mut self) -> Result<bool> {
        let chunk = self.take_chunk()?;
        if chunk.is_empty() {
            return Ok(false);
        }
        let chunk_bytes = self.chunk_bytes;
        (self.chunk_rows, self.chunk_bytes) = (0, 0);
        let context = self.context.clone();
        let chunk = coalesced(chunk, &context.encoders).await?;
        if self.open.is_none() {
            self.open = Some(self.start()?);
        }
        let open = self.open.as_mut().ok_or_else(closed)?;
        open.encoded(context.chunks_encoded - 1).await?;
        let rows = open.group.as_ref().map_or(0, |group| group.rows);
        let (encoded, _) = open.group.as_ref().map_or((0, 0), RowGroup::bytes);
        let file_full = open.bytes() + encoded >= context.target_file_bytes;
        let too_much =
            context.encoders.memory().is_exceeded() && encoded >= context.row_group_bytes / MIN_PART;
        if !file_full && (context.is_row_group_full(rows, encoded) || too_much) {
            open.end_row_group().await?;
        }
        let group = open
            .group
            .get_or_insert_with(|| RowGroup::new(context.table.file_layout.clone(), &context.encoders));
        open.encoding.push_back((group.encode(chunk), chunk_bytes));
        self.count_held();
        Ok(file_full)
    }

    /// Appends an encoded row group. Any earlier rows become a separate row group. Returns whether the file has reached its
    /// target size.
    pub(super) async fn write_stored(
        &mut self,
        group: EncodedRowGroup,
        sources: Vec<Range<i64>>,
    ) -> Result<bool> {
        let (rows, mut columns, table) = (group.rows, group.columns, self.context.table.clone());
        let (bytes, nans) = (columns.iter().map(RowGroupColumn::bytes).sum(), nans_of(&columns));
        sources.iter().for_each(|run| self.segments.add_source(run.start));
        let write = move |parquet: &mut ParquetFile| {
            if table.has_sources {
                columns.push(encode_runs(sources, rows, &table.file_layout)?);
            }
            append_row_group(parquet, columns, rows)
        };
        self.append_with(rows, bytes, |writer| write_blocking(writer, nans, write)).await
    }

    /// Like [`FileWriter::write_stored`], for all row groups of a file.
    pub(super) async fn append(&mut self, file: EncodedFile) -> Result<bool> {
        let (rows, bytes, nans) = (file.rows(), file.bytes(), file.nans());
        file.segments().iter().for_each(|segment| self.segments.insert(*segment));
        let append = |writer| write_blocking(writer, nans, move |parquet| file.append_to(parquet));
        self.append_with(rows, bytes, append).await
    }

    /// Starts writing encoded rows, after everything before them has been written. Their memory is accounted to their source
    /// until they are dropped.
    async fn append_with<F>(
        &mut self,
        rows: u64,
        bytes: u64,
        write: impl FnOnce(ParquetFile) -> F,
    ) -> Result<bool>
    where
        F: Future<Output = Result<(ParquetFile, NanCounts), NotWritten>> + Send + 'static,
    {
        self.encode_chunk().await?;
        self.rows += rows;
        if self.open.is_none() {
            self.open = Some(self.start()?);
        }
        let open = self.open.as_mut().ok_or_else(closed)?;
        open.end_row_group().await?;
        let writer = open.idle_writer().await?;
        open.ended_groups += 1;
        open.leaving_bytes = bytes as usize;
        open.writer = Writer::Writing(AbortOnDropHandle::new(tokio::spawn(write(writer))));
        let full = open.bytes() >= self.context.target_file_bytes;
        self.count_held();
        Ok(full)
    }

    fn start(&self) -> Result<OpenFile> {
        let context = &self.context;
        let created_by = [WRITER, env!("CARGO_PKG_VERSION")].concat();
        let properties = Arc::new(WriterProperties::builder().set_created_by(created_by).build());
        let (sink, upload) = upload::start(&context.output, &self.name, &context.part_buffers);
        // The files carry Iceberg's field ids. An embedded Arrow schema would only be one more thing for readers to disagree on.
        let schema = context.table.file_layout.parquet_schema().root_schema_ptr();
        let parquet = SerializedFileWriter::new(sink, schema, properties).map_err(|e| parquet_failed(&e))?;
        Ok(OpenFile {
            begun_at: Instant::now(),
            writer: Writer::Idle(Box::new(parquet)),
            upload,
            group: None,
            encoding: VecDeque::new(),
            ended_groups: 0,
            written_bytes: 0,
            leaving_bytes: 0,
            leaving_held: 0,
            nans: NanCounts::default(),
        })
    }

    /// Finishes the file and waits until it is durable. Returns `None`, and creates no file, if there were no rows.
    pub(super) async fn finish(mut self) -> Result<Option<WrittenFile>> {
        let context = self.context.clone();
        let mut only_group = None;
        if self.open.is_none() && !self.chunk.is_empty() && self.chunk_bytes <= SMALL_BYTES {
            let (chunk, layout) = (self.take_chunk()?, context.table.file_layout.clone());
            only_group = Some(context.encoders.run(move || encode_inline(&chunk, &layout)).await?);
            self.open = Some(self.start()?);
        }
        self.encode_chunk().await?;
        let Some(mut open) = self.open.take() else {
            return Ok(None);
        };
        open.end_row_group().await?;
        let mut parquet = open.idle_writer().await?;
        let (OpenFile { upload, mut nans, .. }, rows) = (open, self.rows);
        nans.add(&nans_of(only_group.as_deref().unwrap_or_default()));
        let segments = self.segments.numbers();
        let registry = context.sources.as_ref().filter(|_| !segments.is_empty());
        let sources = registry.map(|registry| registry.select(&segments)).transpose()?;
        let unlisted_columns = context.unlisted_columns;
        let finish = move || {
            only_group.map_or(Ok(()), |columns| append_row_group(&mut parquet, columns, rows))?;
            finish_parquet(parquet, sources.as_ref(), unlisted_columns)
                .map(|(metadata, bytes)| (metadata, bytes, sources))
        };
        // This waits for the upload, so it must not run on an encoder thread.
        let finished = tokio::task::spawn_blocking(finish)
            .await
            .map_err(|e| Error::internal(format!("writing a footer failed: {e}")))?;
        let (metadata, bytes, sources) = match finished {
            Ok(finished) => finished,
            // The upload has the more precise reason why its end of the pipe is closed.
            Err(error) => return Err(upload.finished().await.err().unwrap_or(error)),
        };
        upload.finished().await?;
        let location = format!("{}/{}", context.data_location, self.name);
        let file = Finished {
            location: &location,
            bytes,
            metadata: &metadata,
            nans: &nans,
            sources: sources.as_ref(),
            partition: self.partition,
            sort_order_id: context.sort_order_id.get().copied(),
        };
        let json = data_file_json(&file, &context.table)?;
        if let Output::Lane(out) = &context.output {
            let end = EncodedEnd {
                file: self.name,
                data_file: json.clone(),
                rows,
                nans: nans.into_counts(),
                segments: segments.into_iter().collect(),
            };
            upload::send_to_holder(out, lane_output::Output::File(end)).await?;
        }
        Ok(Some(WrittenFile { json, rows, bytes, location }))
    }
}

/// Concatenates many small batches, such as small files produce. Encoders and sampling have a cost per batch.
async fn coalesced(chunk: Vec<RecordBatch>, encoders: &Encoders) -> Result<Vec<RecordBatch>> {
    let rows: usize = chunk.iter().map(RecordBatch::num_rows).sum();
    match chunk.first().map(RecordBatch::schema) {
        Some(schema) if chunk.len() > 1 && rows / chunk.len() < FEW_ROWS => {
            encoders.run(move || Ok(vec![concat_batches(&schema, &chunk)?])).await
        }
        _ => Ok(chunk),
    }
}

impl OpenFile {
    /// The file size, excluding the current row group.
    fn bytes(&self) -> usize {
        self.written_bytes + self.leaving_bytes
    }

    /// The memory used by rows, row groups and the upload.
    fn held(&self, context: &WriteContext) -> usize {
        let chunks: usize = self.encoding.iter().map(|(_, bytes)| bytes).sum();
        let group = self.group.as_ref().map_or(0, |group| group.bytes().1);
        let rows = chunks + group + self.leaving_held;
        if !context.table.is_partitioned() {
            return rows + upload::held_by(self.bytes(), context.part_buffers.buffer_bytes());
        }
        rows + self.idle_memory(context)
    }

    /// The memory used between row groups: the upload part being filled, and the footer.
    fn idle_memory(&self, context: &WriteContext) -> usize {
        self.bytes().min(context.part_buffers.buffer_bytes())
            + self.ended_groups * context.leaves() * FOOTER_BYTES
    }

    /// Waits until no more than `rest` chunks are being encoded.
    async fn encoded(&mut self, rest: usize) -> Result<()> {
        while self.encoding.len() > rest {
            let Some((encoding, _)) = self.encoding.pop_front() else { break };
            encoding.done().await?;
        }
        Ok(())
    }

    /// Waits until the previous row group has been written.
    async fn idle_writer(&mut self) -> Result<ParquetFile> {
        let left = match std::mem::replace(&mut self.writer, Writer::Gone) {
            Writer::Idle(writer) => return Ok(writer),
            Writer::Writing(task) => {
                task.await.map_err(|e| Error::internal(format!("writing a row group failed: {e}")))?
            }
            Writer::Gone => return Err(closed()),
        };
        match left {
            Ok((writer, nans)) => {
                self.nans.add(&nans);
                self.written_bytes = writer.bytes_written();
                (self.leaving_bytes, self.leaving_held) = (0, 0);
                Ok(writer)
            }
            Err(NotWritten::Rows(error)) => Err(error),
            Err(NotWritten::File(error)) => Err(self.upload.failure().await.unwrap_or(error)),
        }
    }

    /// Starts writing the current row group, after the previous one has been written.
    async fn end_row_group(&mut self) -> Result<()> {
        let Some(group) = self.group.take() else {
            return Ok(());
        };
        let writer = self.idle_writer().await?;
        let chunks = std::mem::take(&mut self.encoding);
        self.ended_groups += 1;
        (self.leaving_bytes, self.leaving_held) = group.bytes();
        let rows = group.rows as u64;
        let task = async move {
            let closed = async {
                for (chunk, _) in chunks {
                    chunk.done().await?;
                }
                group.close().await
            };
            write_row_group(writer, closed.await.map_err(NotWritten::Rows)?, rows).await
        };
        self.writer = Writer::Writing(AbortOnDropHandle::new(tokio::spawn(task)));
        Ok(())
    }
}

async fn write_row_group(
    writer: ParquetFile,
    columns: Vec<RowGroupColumn>,
    rows: u64,
) -> Result<(ParquetFile, NanCounts), NotWritten> {
    write_blocking(writer, nans_of(&columns), move |parquet| append_row_group(parquet, columns, rows)).await
}

/// Writing mostly waits for the upload, so it does not run on an encoder thread.
async fn write_blocking(
    mut writer: ParquetFile,
    nans: NanCounts,
    write: impl FnOnce(&mut ParquetFile) -> Result<()> + Send + 'static,
) -> Result<(ParquetFile, NanCounts), NotWritten> {
    tokio::task::spawn_blocking(move || write(&mut writer).map(|()| (writer, nans)))
        .await
        .map_err(|e| NotWritten::File(Error::internal(format!("writing a row group failed: {e}"))))?
        .map_err(NotWritten::File)
}

fn nans_of(columns: &[RowGroupColumn]) -> NanCounts {
    let mut nans = NanCounts::default();
    for column in columns {
        match column {
            RowGroupColumn::Copied(chunks) => {
                chunks.iter().for_each(|chunk| nans.add_chunk(chunk.metadata.column_descr(), chunk.nans));
            }
            RowGroupColumn::Encoded(column) => nans.add_counts(&column.nans),
        }
    }
    nans
}

fn append_row_group(parquet: &mut ParquetFile, columns: Vec<RowGroupColumn>, rows: u64) -> Result<()> {
    let appended = parquet.next_row_group().and_then(|mut group| {
        columns.into_iter().try_for_each(|column| column.append_to(&mut group, rows))?;
        group.close()
    });
    appended.map(drop).map_err(|e| parquet_failed(&e))
}

fn finish_parquet(
    mut parquet: ParquetFile,
    sources: Option<&SegmentMap>,
    unlisted_columns: bool,
) -> Result<(ParquetMetaData, u64)> {
    let sources = sources.map(SegmentMap::encode).transpose()?;
    let entries = sources.map(|sources| vec![KeyValue::new(FOOTER_KEY.to_owned(), sources)]);
    let metadata = write_footer(&mut parquet, entries, unlisted_columns).map_err(|e| parquet_failed(&e))?;
    let bytes = parquet.bytes_written() as u64;
    parquet.inner_mut().complete()?;
    Ok((metadata, bytes))
}

/// Replaces the library's `finish`, which would list every column.
fn write_footer(
    parquet: &mut ParquetFile,
    entries: Option<Vec<KeyValue>>,
    unlisted_columns: bool,
) -> Result<ParquetMetaData, ParquetError> {
    let (groups, properties) = (parquet.flushed_row_groups().to_vec(), parquet.properties());
    let file = FileMetaData::new(
        properties.writer_version().as_num(),
        groups.iter().map(|group| group.num_rows()).sum(),
        Some(properties.created_by().to_owned()),
        entries,
        Arc::new(parquet.schema_descr().clone()),
        None,
    );
    let footer = ParquetMetaData::new(file, groups);
    let footer = if unlisted_columns { unlist(footer)? } else { footer };
    let mut bytes = Vec::new();
    ParquetMetaDataWriter::new(&mut bytes, &footer).finish()?;
    declare_type_defined_orders(&mut bytes, footer.file_metadata().schema_descr().num_columns())?;
    parquet.write_all(&bytes)?;
    parquet.flush()?;
    Ok(footer)
}

fn closed() -> Error {
    Error::internal("a data file was written to after it was closed")
}

pub(super) fn parquet_failed(error: &ParquetError) -> Error {
    Error::internal(format!("writing Parquet: {error}"))
}
