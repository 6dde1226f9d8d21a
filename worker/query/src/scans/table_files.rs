//! Reads the Parquet files of a table.
//!
//! Takes absolute locations in a table's store. Returns readers for DataFusion's Parquet scan. Their requests run on the I/O
//! runtime, whichever thread polls them, and nearby ranges are coalesced into one request. Errors name the file.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::Schema;
use bytes::Bytes;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileReaderFactory;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::io::{FileIO, FileRead};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::{AsyncFileReader, MetadataFetch};
use parquet::file::metadata::{
    FileMetaData, KeyValue, PageIndexPolicy, ParquetMetaData, ParquetMetaDataBuilder, ParquetMetaDataReader,
};
use stevedore_compute::error::{from_datafusion, from_iceberg, to_datafusion};
use stevedore_compute::execution::progress::{ScanCursor, ScanProgress};
use stevedore_files::range_cache::CachedRanges;
use stevedore_files::unlisted_columns;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::small_files::SmallFiles;

/// The number of bytes read from the end of a file, which usually gets the footer in one request.
pub(crate) const FOOTER_BYTES: usize = 64 << 10;
/// The maximum size of a footer, and of the page indexes.
const MAX_FOOTER_BYTES: u64 = 256 << 20;
/// Ranges separated by at most this many bytes are read in one request.
const GAP_BYTES: u64 = 1 << 20;

/// Opens Parquet files of a table's store for reading on the I/O runtime.
#[derive(Debug, Clone)]
pub struct ParquetFiles {
    pub(crate) file_io: FileIO,
    pub(crate) io: Handle,
    pub(crate) small: Arc<SmallFiles>,
    pub(crate) cached: Option<CachedRanges>,
}

impl ParquetFiles {
    /// Reads through a cache, except for files so small that one request returns them whole.
    #[doc(hidden)]
    pub fn with_cache(self, cached: Option<CachedRanges>) -> Self {
        Self { cached, ..self }
    }

    pub(crate) fn open(&self, location: &str, size: u64) -> Result<TableFileReader> {
        let input = self.file_io.new_input(location)?;
        Ok(TableFileReader {
            input: Arc::new(input),
            reader: None,
            content: self.small.take(location),
            cached: self.cached.clone(),
            size,
            io: self.io.clone(),
            file_index: None,
            cursor: None,
        })
    }

    /// Reads the footer of a file whose rows may be read next.
    pub(super) async fn footer(&self, location: &str, size: u64) -> Result<Arc<ParquetMetaData>> {
        let mut reader = self.open(location, size)?;
        let footer = reader.get_metadata(None).await.map_err(|e| from_datafusion(&e.into()))?;
        if let Some(content) = &reader.content {
            self.small.keep(location, content);
        }
        Ok(footer)
    }

    /// Runs a read on the I/O runtime.
    pub(crate) async fn on_io<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        match self.io.spawn(task).await {
            Ok(result) => result,
            Err(e) => Err(Error::internal(format!("a read failed: {e}"))),
        }
    }
}

/// Reads ranges of one file.
pub struct TableFileReader {
    input: Arc<iceberg::io::InputFile>,
    reader: Option<Arc<dyn FileRead>>,
    /// The whole file, if the request for its footer would cover it anyway.
    content: Option<Bytes>,
    cached: Option<CachedRanges>,
    size: u64,
    io: Handle,
    /// The file's index in its scan, if it should be recorded in the metadata.
    file_index: Option<usize>,
    cursor: Option<ScanCursor>,
}

impl TableFileReader {
    async fn read(&mut self, ranges: Vec<Range<u64>>) -> parquet::errors::Result<Vec<Bytes>> {
        if self.size <= FOOTER_BYTES as u64 && self.content.is_none() && self.reader.is_none() {
            let input = Arc::clone(&self.input);
            let content = self.on_io(async move { input.read().await }).await?;
            self.content = Some(content).filter(|content| content.len() as u64 == self.size);
        }
        // Ranged reads report a file that is shorter than its manifest or footer states.
        if let Some(content) = &self.content
            && ranges.iter().all(|range| range.start <= range.end && range.end <= content.len() as u64)
        {
            return Ok(ranges
                .iter()
                .map(|range| content.slice(range.start as usize..range.end as usize))
                .collect());
        }
        let (input, reader) = (Arc::clone(&self.input), self.reader.clone());
        let cached = self.cached.clone();
        let task = self.on_io(async move {
            let reader = match reader {
                Some(reader) => reader,
                None => Arc::from(input.reader().await?),
            };
            let reads = ranges.into_iter().map(|range| {
                let reader = Arc::clone(&reader);
                let cached = cached.clone();
                let input = Arc::clone(&input);
                async move {
                    let read = reader.read(range.clone());
                    match cached {
                        Some(cached) => cached.get_or_read(input.location(), range, read).await,
                        None => read.await,
                    }
                }
            });
            let bytes = futures::future::try_join_all(reads).await?;
            Ok::<_, iceberg::Error>((reader, bytes))
        });
        let (reader, bytes) = task.await?;
        self.reader = Some(reader);
        Ok(bytes)
    }

    async fn on_io<T: Send + 'static>(
        &self,
        read: impl Future<Output = iceberg::Result<T>> + Send + 'static,
    ) -> parquet::errors::Result<T> {
        let result =
            self.io.spawn(read).await.map_err(|e| parquet::errors::ParquetError::External(Box::new(e)))?;
        result.map_err(|e| parquet::errors::ParquetError::External(Box::new(read_error(&self.input, e))))
    }
}

fn read_error(input: &iceberg::io::InputFile, error: iceberg::Error) -> Error {
    let error = from_iceberg(error).context(format!("reading '{}'", input.location()));
    match error.kind() {
        stevedore_types::ErrorKind::NotFound => error.hint(
            "another program may have deleted it: restore it or, for a data file in the built-in catalog, \
             give up its rows with ALTER TABLE … DROP MISSING FILES and recreate any stream that still needs them",
        ),
        _ => error,
    }
}

impl AsyncFileReader for TableFileReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, parquet::errors::Result<Bytes>> {
        async move { Ok(self.read(vec![range]).await?.pop().unwrap_or_default()) }.boxed()
    }

    fn get_byte_ranges(
        &mut self,
        ranges: Vec<Range<u64>>,
    ) -> BoxFuture<'_, parquet::errors::Result<Vec<Bytes>>> {
        async move {
            if self.cached.is_some() {
                // Separate column chunks also serve the scans that select other columns with them.
                return self.read(ranges).await;
            }
            // Coalesce nearby ranges into one request.
            let merged = merge_ranges(&ranges, GAP_BYTES);
            if let Some((cursor, first)) = self.cursor.as_mut().zip(merged.first()) {
                cursor.advance_to(first.start);
            }
            let bytes = self.read(merged.clone()).await?;
            Ok(ranges
                .iter()
                .map(|range| {
                    let at = merged.partition_point(|whole| whole.start <= range.start).saturating_sub(1);
                    match (merged.get(at), bytes.get(at)) {
                        (Some(whole), Some(bytes)) => {
                            let start = ((range.start - whole.start) as usize).min(bytes.len());
                            let end = ((range.end - whole.start) as usize).min(bytes.len());
                            bytes.slice(start..end)
                        }
                        _ => Bytes::new(),
                    }
                })
                .collect())
        }
        .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, parquet::errors::Result<Arc<ParquetMetaData>>> {
        async move {
            let column = options.map_or(PageIndexPolicy::Skip, ArrowReaderOptions::column_index_policy);
            let offset = options.map_or(PageIndexPolicy::Skip, ArrowReaderOptions::offset_index_policy);
            let (size, file_index) = (self.size, self.file_index);
            let metadata = ParquetMetaDataReader::new()
                .with_column_index_policy(column)
                .with_offset_index_policy(offset)
                .with_prefetch_hint(Some(FOOTER_BYTES))
                .load_and_finish(FooterReader(self), size)
                .await?;
            let metadata = unlisted_columns::restore(metadata)?;
            Ok(Arc::new(match file_index {
                Some(file_index) => with_file_index(metadata, file_index),
                None => metadata,
            }))
        }
        .boxed()
    }
}

struct FooterReader<'a>(&'a mut TableFileReader);

impl MetadataFetch for FooterReader<'_> {
    fn fetch(&mut self, range: Range<u64>) -> BoxFuture<'_, parquet::errors::Result<Bytes>> {
        if range.end.saturating_sub(range.start) <= MAX_FOOTER_BYTES {
            return self.0.get_bytes(range);
        }
        let (file, limit) = (self.0.input.location(), MAX_FOOTER_BYTES >> 20);
        let error = Error::bad_data(format!("the footer of '{file}' exceeds {limit} MiB"));
        std::future::ready(Err(parquet::errors::ParquetError::External(Box::new(error)))).boxed()
    }
}

/// The metadata key for a file's index in its scan. Metadata is the only information about a file that DataFusion passes on
/// when it resolves the file's columns.
const FILE_INDEX_KEY: &str = "stevedore.file-place";

fn with_file_index(metadata: ParquetMetaData, file_index: usize) -> ParquetMetaData {
    let file = metadata.file_metadata();
    let mut pairs = file.key_value_metadata().cloned().unwrap_or_default();
    pairs.retain(|pair| pair.key != FILE_INDEX_KEY);
    pairs.push(KeyValue::new(FILE_INDEX_KEY.to_owned(), file_index.to_string()));
    let file = FileMetaData::new(
        file.version(),
        file.num_rows(),
        file.created_by().map(str::to_owned),
        Some(pairs),
        file.schema_descr_ptr(),
        file.column_orders().cloned(),
    );
    let mut rest = metadata.into_builder();
    ParquetMetaDataBuilder::new(file)
        .set_row_groups(rest.take_row_groups())
        .set_column_index(rest.take_column_index())
        .set_offset_index(rest.take_offset_index())
        .build()
}

/// Returns the file's index in its scan, if its schema records one.
pub(crate) fn file_column_index(schema: &Schema) -> Option<usize> {
    schema.metadata().get(FILE_INDEX_KEY)?.parse().ok()
}

/// Coalesces ranges with gaps of at most `gap` bytes.
fn merge_ranges(ranges: &[Range<u64>], gap: u64) -> Vec<Range<u64>> {
    let mut sorted = ranges.to_vec();
    sorted.sort_unstable_by_key(|range| range.start);
    let mut merged: Vec<Range<u64>> = Vec::with_capacity(sorted.len());
    for range in sorted {
        match merged.last_mut() {
            Some(last) if range.start <= last.end.saturating_add(gap) => last.end = last.end.max(range.end),
            _ => merged.push(range),
        }
    }
    merged
}

/// Creates the reader for a planned file, whose path is its index in `locations`.
#[derive(Debug)]
pub(crate) struct ReaderFactory {
    pub(crate) files: ParquetFiles,
    pub(crate) locations: Vec<String>,
    /// Whether files record their indexes for [`file_column_index`].
    pub(crate) names_files: bool,
    pub(crate) progress: Arc<ScanProgress>,
}

impl ParquetFileReaderFactory for ReaderFactory {
    fn create_reader(
        &self,
        _: usize,
        file: PartitionedFile,
        _: Option<usize>,
        _: &ExecutionPlanMetricsSet,
    ) -> DfResult<Box<dyn AsyncFileReader + Send>> {
        let file_index = file.path().as_ref().parse::<usize>().ok();
        let location = file_index
            .and_then(|file_index| self.locations.get(file_index))
            .ok_or_else(|| DataFusionError::Internal(format!("no file '{}' in this scan", file.path())))?;
        let mut reader = self.files.open(location, file.object_meta.size).map_err(to_datafusion)?;
        reader.file_index = file_index.filter(|_| self.names_files);
        let part = file.range.map(|part| part.start.unsigned_abs()..part.end.unsigned_abs());
        reader.cursor = Some(self.progress.begin(part.unwrap_or(0..reader.size)));
        Ok(Box::new(reader))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_almost_touch_are_one_request() {
        assert_eq!(merge_ranges(&[30..40, 0..10, 12..20, 35..50], 5), [0..20, 30..50]);
        assert!(merge_ranges(&[], 5).is_empty());
    }
}
