//! Reads the Parquet files of a table.
//!
//! Takes absolute locations in a table's store. Returns readers for DataFusion's Parquet scan. Their requests run on the I/O
//! runtime, whichever thread polls them, and nearby ranges are coalesced into one request. Errors name the file.
//!
//! The first request for a file fetches its *tail*: all of a small file, or the end of a large one, which has its footer. Tails
//! are read ahead within a statement (`read_ahead`), and cached between statements (`tail_cache`).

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
use iceberg::io::FileIO;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::{AsyncFileReader, MetadataFetch};
use parquet::errors::{ParquetError, Result as ParquetResult};
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::{
    FileMetaData, FooterTail, KeyValue, PageIndexPolicy, ParquetMetaData, ParquetMetaDataBuilder,
    ParquetMetaDataReader,
};
use stevedore_compute::error::{from_datafusion, to_datafusion};
use stevedore_compute::execution::progress::{ScanCursor, ScanProgress};
use stevedore_files::range_cache::CachedRanges;
use stevedore_files::unlisted_columns;
use stevedore_iceberg::metadata_cache;
use stevedore_storage::{ImmutableFile, Store, file_io};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::read_ahead::{Fetch, HeldTail, REQUEST_BYTES, ReadAhead};
use super::tail_cache::TailCache;

/// The number of bytes read from the end of a file, which usually gets the footer in one request.
pub(crate) const FOOTER_BYTES: usize = 64 << 10;
/// The maximum size of a footer, and of the page indexes.
const MAX_FOOTER_BYTES: u64 = 256 << 20;
/// Ranges separated by at most this many bytes are read in one request.
const GAP_BYTES: u64 = 1 << 20;

/// A remote file of up to this size is fetched whole, which takes less time than a second request.
const SMALL_FILE_BYTES: u64 = 1 << 20;
/// One statement takes half of it: 256 requests, which reach the rate that object stores allow.
const MAX_READ_AHEAD_BYTES: usize = 512 * REQUEST_BYTES;
const MAX_CACHE_BYTES: usize = 256 << 20;

/// The memory for tails, which the statements of a worker share.
#[derive(Debug, Clone)]
pub(crate) struct TailMemory {
    pub(crate) cache: TailCache,
    read_ahead: Arc<Semaphore>,
}

impl TailMemory {
    pub(crate) fn new(query_memory: usize) -> Self {
        Self {
            cache: TailCache::new(MAX_CACHE_BYTES.min(query_memory / 16)),
            read_ahead: Arc::new(Semaphore::new(MAX_READ_AHEAD_BYTES.min(query_memory / 8))),
        }
    }
}

/// What a statement shares with earlier and later ones. It does not notice if that part of a file is lost or damaged meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reuse {
    Nothing,
    /// The footers of large files.
    Footers,
    /// Also small files.
    SmallFiles,
}

/// Opens Parquet files of a table's store for reading on the I/O runtime.
#[derive(Debug, Clone)]
pub struct ParquetFiles {
    pub(crate) file_io: FileIO,
    pub(crate) io: Handle,
    store: Store,
    ahead: Arc<ReadAhead>,
    tails: TailCache,
    reuse: Reuse,
    cached: Option<CachedRanges>,
}

impl ParquetFiles {
    pub(super) fn new(store: Store, io: Handle, memory: &TailMemory) -> Self {
        Self {
            file_io: file_io(&store),
            io,
            store,
            ahead: Arc::new(ReadAhead::new(Arc::clone(&memory.read_ahead))),
            tails: memory.cache.clone(),
            reuse: Reuse::Footers,
            cached: None,
        }
    }

    /// Local files are neither read ahead nor cached: the operating system does both.
    pub fn is_remote(&self) -> bool {
        self.store.root().kind() != StoreKind::Fs
    }

    pub fn with_reuse(self, reuse: Reuse) -> Self {
        Self { reuse, ..self }
    }

    /// Reads through a cache of ranges, except for files that are no larger than a request for a footer.
    pub fn with_cache(self, cached: Option<CachedRanges>) -> Self {
        Self { cached, ..self }
    }

    pub(super) fn with_own_read_ahead(self) -> Self {
        Self { ahead: Arc::new(self.ahead.empty_sibling()), ..self }
    }

    /// Announces a file. Once any file is opened, the announced ones are read ahead in this order.
    pub fn expect(&self, location: &str, size: u64) {
        if self.is_remote() {
            self.ahead.expect(location, size);
        }
    }

    /// Frees what was read ahead of a file that will not be opened after all.
    pub(super) fn skip(&self, location: &str) {
        self.ahead.take(location);
    }

    pub(crate) fn open(&self, location: &str, size: u64) -> Result<TableFileReader> {
        let file = Arc::new(ImmutableFile::new(&self.store, location, size)?);
        let (tail, requested) = match self.ahead.take(location) {
            Some(HeldTail::Kept(tail)) => (tail, None),
            Some(HeldTail::Requested(fetch)) => (Bytes::new(), Some(fetch)),
            None => (Bytes::new(), None),
        };
        self.ahead.advance(
            |size| self.tail_bytes(size),
            |location, size| match ImmutableFile::new(&self.store, location, size) {
                Ok(file) => self.fetch_tail(Arc::new(file)),
                Err(error) => AbortOnDropHandle::new(self.io.spawn(std::future::ready(Err(error)))),
            },
        );
        Ok(TableFileReader { files: self.clone(), file, tail, requested, file_index: None, cursor: None })
    }

    /// Reads the footer of a file whose rows may be read next.
    pub async fn footer(&self, location: &str, size: u64) -> Result<Arc<ParquetMetaData>> {
        let mut reader = self.open(location, size)?;
        let footer = reader.get_metadata(None).await.map_err(|e| from_datafusion(&e.into()))?;
        self.ahead.keep(location, reader.tail_to_keep(&footer));
        Ok(footer)
    }

    fn tail_bytes(&self, size: u64) -> u64 {
        // The cache of ranges keeps the few columns that a refresh reads, for far more files than fit in memory.
        let is_whole = size <= SMALL_FILE_BYTES && self.is_remote() && self.cached.is_none();
        if is_whole { size } else { size.min(FOOTER_BYTES as u64) }
    }

    /// Returns `None` if this statement does not share the file's tail.
    fn cache_key(&self, file: &ImmutableFile) -> Option<String> {
        let needed = if file.size() <= SMALL_FILE_BYTES { Reuse::SmallFiles } else { Reuse::Footers };
        if self.reuse < needed || !self.is_remote() {
            return None;
        }
        Some(format!("{} {}", metadata_cache::key(&self.file_io, file.uri()), file.size()))
    }

    fn fetch_tail(&self, file: Arc<ImmutableFile>) -> Fetch {
        let (tails, key) = (self.tails.clone(), self.cache_key(&file));
        let range = file.size() - self.tail_bytes(file.size())..file.size();
        let read = self.read_range(file, range);
        AbortOnDropHandle::new(self.io.spawn(async move {
            if let Some(key) = key
                && let Some(tail) = tails.get(&key).await
            {
                return Ok(tail);
            }
            read.await
        }))
    }

    fn read_range(&self, file: Arc<ImmutableFile>, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        let cached = self.cached.clone().filter(|_| file.size() > FOOTER_BYTES as u64);
        Box::pin(async move {
            let read = file.read(range.clone());
            let bytes = match cached {
                Some(cached) => cached.get_or_read(file.uri(), range, read).await,
                None => read.await,
            };
            bytes.map_err(|error| read_error(file.uri(), error))
        })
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
    files: ParquetFiles,
    file: Arc<ImmutableFile>,
    /// Empty until it is fetched.
    tail: Bytes,
    /// Set if the tail is being read ahead.
    requested: Option<Fetch>,
    /// The file's index in its scan, if it should be recorded in the metadata.
    file_index: Option<usize>,
    cursor: Option<ScanCursor>,
}

impl TableFileReader {
    fn tail_start(&self) -> u64 {
        self.file.size().saturating_sub(self.tail.len() as u64)
    }

    async fn load_tail(&mut self) -> ParquetResult<()> {
        if self.tail.is_empty() {
            let fetch =
                self.requested.take().unwrap_or_else(|| self.files.fetch_tail(Arc::clone(&self.file)));
            self.tail = fetch.await.map_err(external)?.map_err(external)?;
        }
        Ok(())
    }

    /// All of a small file, and otherwise only the footer and the page indexes.
    fn tail_to_keep(&self, footer: &ParquetMetaData) -> &[u8] {
        if self.tail_start() == 0 {
            return &self.tail;
        }
        let end = self.tail.last_chunk::<FOOTER_SIZE>().and_then(|end| FooterTail::try_new(end).ok());
        let footer_bytes = end.map_or(0, |end| end.metadata_length()) + FOOTER_SIZE;
        let chunks = footer.row_groups().iter().flat_map(|group| group.columns());
        let indexes = chunks.flat_map(|chunk| [chunk.column_index_offset(), chunk.offset_index_offset()]);
        let distances =
            indexes.flatten().map(|offset| self.file.size().saturating_sub(offset.unsigned_abs()));
        let bytes = distances.fold(footer_bytes as u64, u64::max);
        &self.tail[self.tail.len().saturating_sub(bytes as usize)..]
    }

    async fn read(&mut self, ranges: Vec<Range<u64>>) -> ParquetResult<Vec<Bytes>> {
        if self.file.size() <= FOOTER_BYTES as u64 {
            self.load_tail().await?;
        }
        let start = self.tail_start();
        // Ranged reads report a range that ends after the file.
        let is_in_tail = |range: &Range<u64>| {
            start <= range.start && range.start <= range.end && range.end <= self.file.size()
        };
        if ranges.iter().all(is_in_tail) {
            let slice = |range: Range<u64>| {
                self.tail.slice((range.start - start) as usize..(range.end - start) as usize)
            };
            return Ok(ranges.into_iter().map(slice).collect());
        }
        let reads = ranges.into_iter().map(|range| self.files.read_range(Arc::clone(&self.file), range));
        let reads = futures::future::try_join_all(reads);
        self.files.on_io(reads).await.map_err(external)
    }
}

fn external(error: impl std::error::Error + Send + Sync + 'static) -> ParquetError {
    ParquetError::External(Box::new(error))
}

fn read_error(location: &str, error: Error) -> Error {
    let error = error.context(format!("reading '{location}'"));
    match error.kind() {
        ErrorKind::NotFound => error.hint(
            "another program may have deleted it: restore it or, for a data file in the built-in catalog, \
             give up its rows with ALTER TABLE … DROP MISSING FILES and recreate any stream that still needs them",
        ),
        _ => error,
    }
}

impl AsyncFileReader for TableFileReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, ParquetResult<Bytes>> {
        async move { Ok(self.read(vec![range]).await?.pop().unwrap_or_default()) }.boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, ParquetResult<Vec<Bytes>>> {
        async move {
            if self.files.cached.is_some() {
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
    ) -> BoxFuture<'a, ParquetResult<Arc<ParquetMetaData>>> {
        async move {
            let column = options.map_or(PageIndexPolicy::Skip, ArrowReaderOptions::column_index_policy);
            let offset = options.map_or(PageIndexPolicy::Skip, ArrowReaderOptions::offset_index_policy);
            self.load_tail().await?;
            let (size, file_index) = (self.file.size(), self.file_index);
            let metadata = ParquetMetaDataReader::new()
                .with_column_index_policy(column)
                .with_offset_index_policy(offset)
                .with_prefetch_hint(Some(self.tail.len()))
                .load_and_finish(FooterReader(&mut *self), size)
                .await?;
            let metadata = unlisted_columns::restore(metadata)?;
            // Only now, so that a damaged footer is never cached.
            if let Some(key) = self.files.cache_key(&self.file) {
                self.files.tails.insert(key, self.tail_to_keep(&metadata)).await;
            }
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
    fn fetch(&mut self, range: Range<u64>) -> BoxFuture<'_, ParquetResult<Bytes>> {
        let reader = &mut *self.0;
        async move {
            if range.end.saturating_sub(range.start) > MAX_FOOTER_BYTES {
                let (file, limit) = (reader.file.uri(), MAX_FOOTER_BYTES >> 20);
                return Err(external(Error::bad_data(format!("the footer of '{file}' exceeds {limit} MiB"))));
            }
            let start = reader.tail_start();
            if range.start < start && start <= range.end {
                // The tail grows to the whole footer, so that it can be cached.
                let missing = reader.get_bytes(range.start..start).await?;
                reader.tail = [&missing[..], &reader.tail[..]].concat().into();
            }
            reader.get_bytes(range).await
        }
        .boxed()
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
        .set_page_index(rest.take_page_index())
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
        reader.cursor = Some(self.progress.begin(part.unwrap_or(0..file.object_meta.size)));
        Ok(Box::new(reader))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use parquet::arrow::ArrowWriter;
    use parquet::file::properties::WriterProperties;
    use stevedore_storage::table_scope::TableScope;

    use super::*;

    /// Eight bytes for each row.
    fn parquet(rows: i64, group_rows: usize) -> Bytes {
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(0..rows));
        let batch = RecordBatch::try_from_iter([("n", values)]).unwrap();
        let properties = WriterProperties::builder().set_dictionary_enabled(false);
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
        for start in (0..batch.num_rows()).step_by(group_rows) {
            writer.write(&batch.slice(start, group_rows)).unwrap();
            writer.flush().unwrap();
        }
        writer.into_inner().unwrap().into()
    }

    #[tokio::test]
    async fn a_later_statement_reuses_only_what_it_may() {
        for (rows, group_rows, needed) in [
            (100, 100, Reuse::SmallFiles),
            (100_000, 100_000, Reuse::SmallFiles),
            (200_000, 200_000, Reuse::Footers),
            // The footer exceeds the first request.
            (200_000, 100, Reuse::Footers),
        ] {
            let (store, memory) = (Store::in_memory(), TailMemory::new(256 << 20));
            let content = parquet(rows, group_rows);
            let (location, size) = (store.uri("a"), content.len() as u64);
            let statement =
                |store: Store, reuse| ParquetFiles::new(store, Handle::current(), &memory).with_reuse(reuse);
            store.put("a", content).await.unwrap();
            statement(store.clone(), Reuse::SmallFiles).footer(&location, size).await.unwrap();
            store.delete("a").await.unwrap();
            for reuse in [Reuse::Nothing, Reuse::Footers, Reuse::SmallFiles] {
                let footer = statement(store.clone(), reuse).footer(&location, size).await;
                let found = footer.ok().map(|footer| footer.file_metadata().num_rows());
                assert_eq!(found, (reuse >= needed).then_some(rows), "{rows} rows, {reuse:?}");
            }
            let other_table = statement(store.confined(TableScope::default()), Reuse::SmallFiles);
            assert!(other_table.footer(&location, size).await.is_err());
        }
    }

    #[test]
    fn ranges_that_almost_touch_are_one_request() {
        assert_eq!(merge_ranges(&[30..40, 0..10, 12..20, 35..50], 5), [0..20, 30..50]);
        assert!(merge_ranges(&[], 5).is_empty());
    }
}
