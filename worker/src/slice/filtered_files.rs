//! A fast path for INSERT … SELECT and CREATE TABLE AS with unchanged columns and a WHERE. The source's data files are read the
//! way COPY reads Parquet.
//!
//! Each row group is skipped, copied, or filtered and encoded column by column, depending on how many of its rows pass. This
//! applies only to files whose chunks could be copied ([`super::pass_through`]). The query reads all other files.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::SchemaRef;
use futures::{StreamExt, TryStreamExt};
use iceberg::spec::DataFile;
use parquet::file::metadata::ParquetMetaData;
use stevedore_compute::normalize::natural_batch;
use stevedore_decode::parquet::{
    ColumnDefaults, MIN_ROWS, ParquetFile, ParquetLayout, PassthroughTarget, RowFilter,
};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, DecodedBatch, OutputColumn};
use stevedore_files::read::{
    FileEvent, FileRead, ReadOptions, WorkerResources, filters_in_memory, read_files_for, unrequested_rows,
};
use stevedore_files::write::BatchSink;
use stevedore_iceberg::table_file::TableFile;
use stevedore_proto::v1::FileTask;
use stevedore_query::scans::plain_scan::{PlainScan, ScanFilter};
use stevedore_storage::Store;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::pass_through::copyable;
use super::{SliceCounters, SliceRunner};

/// A plan for reading one table's data files into another table.
pub(super) struct FilteredRead {
    scan: PlainScan,
    store: Store,
    filter: Arc<dyn RowFilter>,
    /// The source columns to decode: one per target column, followed by any others that the filter needs.
    columns: Vec<Column>,
    spec: Arc<DecodeSpec>,
    layout: Arc<ParquetLayout>,
    /// The target's schema.
    schema: SchemaRef,
}

impl FilteredRead {
    pub(super) fn new(
        scan: PlainScan,
        filter: ScanFilter,
        store: Store,
        layout: Arc<ParquetLayout>,
        target: &TableSchema,
    ) -> Self {
        let ScanFilter { rows: filter, columns, .. } = filter;
        let output = |(place, column): (usize, &Column)| OutputColumn {
            name: column.name.clone(),
            // The other columns keep their stored type, so no value can fail a cast.
            ty: filter.columns().contains(&place).then(|| column.ty.clone()),
            source: ColumnSource::Name(column.name.clone()),
            nullable: true,
            has_default: false,
        };
        let outputs = columns.iter().enumerate().map(output).collect();
        let spec = DecodeSpec::new(FileFormat::defaults(FormatKind::Parquet), outputs);
        let spec = Arc::new(DecodeSpec { case_sensitive: true, ..spec });
        Self { scan, store, filter, columns, spec, layout, schema: target.to_arrow() }
    }

    /// The task for a file, or `None` if the query must read it.
    async fn task(&self, file: &DataFile, resources: &WorkerResources) -> Result<Option<FileTask>> {
        let Ok(path) = self.store.path_of_uri(file.file_path()) else { return Ok(None) };
        let written = &self.columns[..self.schema.fields().len()];
        let copyable = copyable(&self.scan.table, file, written, &self.layout).await?;
        if !copyable.is_some_and(|file| self.can_read(file.footer, resources)) {
            return Ok(None);
        }
        let version = self.store.head(&path).await?.version;
        Ok(version.has_validator().then(|| FileTask {
            path,
            name: file.file_path().to_owned(),
            size: version.size,
            etag: version.etag.unwrap_or_default(),
            version: version.version.unwrap_or_default(),
            last_modified_ms: version.last_modified_ms,
            ..FileTask::default()
        }))
    }

    /// Whether the file suits the filter and has the columns under their current names, which the decoder uses to find them.
    fn can_read(&self, footer: Arc<ParquetMetaData>, resources: &WorkerResources) -> bool {
        let fields = footer.file_metadata().schema().get_fields();
        let has_name = |column: &Column| {
            let mut fields = fields.iter().map(|field| field.get_basic_info());
            fields.any(|field| field.has_id() && field.id() == column.id && field.name() == column.name)
        };
        self.columns.iter().all(has_name)
            && ParquetFile::open(footer, &self.spec).is_ok_and(|file| filters_in_memory(&file, resources))
    }

    /// Converts the matching rows of a batch to rows of the target. CPU-bound.
    fn passing(&self, decoded: &DecodedBatch) -> Result<RecordBatch> {
        if let Some(error) = decoded.errors.first() {
            return Err(Error::bad_data(error.message.clone()));
        }
        let passes = self.filter.passes(&decoded.batch.project(self.filter.columns())?)?;
        natural_batch(&filter_record_batch(&decoded.batch, &passes)?, &self.schema)
    }
}

impl SliceRunner {
    /// Writes the matching rows of the files to the sink. Returns the files that the query must read.
    pub(super) async fn insert_filtered(
        &self,
        read: FilteredRead,
        files: Vec<TableFile>,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<Vec<TableFile>> {
        let tasks: Vec<_> =
            files.iter().map(|file| read.task(file.entry.data_file(), &self.resources)).collect();
        let tasks: Vec<Option<FileTask>> = futures::stream::iter(tasks)
            .buffered(self.resources.settings.files_ahead.max(1))
            .try_collect()
            .await?;
        let left: Vec<_> =
            files.into_iter().zip(&tasks).filter(|(_, task)| task.is_none()).map(|(file, _)| file).collect();
        let tasks: Vec<FileTask> = tasks.into_iter().flatten().collect();
        let left_bytes = left.iter().map(|file| file.entry.file_size_in_bytes()).sum();
        counters.scanned.plan(left_bytes + tasks.iter().map(|task| task.size).sum::<u64>());

        let stored = PassthroughTarget {
            layout: read.layout.clone(),
            columns: (0..read.schema.fields().len()).map(Some).collect(),
            defaults: Arc::new(NoDefaults),
            least_rows: MIN_ROWS,
        };
        let consumer =
            ReadOptions { stored: Some(stored), filter: Some(read.filter.clone()), ..ReadOptions::default() };
        let reads = read_files_for(
            tasks.clone(),
            read.store.clone(),
            read.spec.clone(),
            self.resources.clone(),
            consumer,
        );
        let (read, cpu) = (Arc::new(read), &self.resources.cpu);
        let filtered = reads.map(|FileRead { index, event }| {
            let read = read.clone();
            async move {
                let FileEvent::Batch(decoded) = event else { return (index, event) };
                let passing = cpu.run(move || Ok(DecodedBatch { batch: read.passing(&decoded)?, ..decoded }));
                (index, passing.await.map_or_else(FileEvent::Failed, FileEvent::Batch))
            }
        });
        let (mut events, mut cursor) = (filtered.buffered(cpu.threads() + 1), counters.scanned.begin(0..0));
        while let Some((index, event)) = events.next().await {
            match event {
                FileEvent::Started => cursor = counters.scanned.begin(0..tasks[index].size),
                FileEvent::Batch(rows) => {
                    cursor.advance_by(rows.input_bytes);
                    self.take(rows.batch, sink, counters).await?;
                }
                FileEvent::Stored(group, _held) => {
                    cursor.advance_by(group.input_bytes);
                    SliceCounters::add(&counters.rows, group.rows);
                    sink.write_stored(*group).await?;
                }
                FileEvent::Joined(_) => return Err(unrequested_rows()),
                FileEvent::Finished(_) => {}
                FileEvent::Failed(error) => {
                    return Err(error.context(format!("reading '{}'", tasks[index].name)));
                }
            }
        }
        counters.scanned.unplan(left_bytes);
        Ok(left)
    }
}

/// No defaults are needed, because the query provides every column.
struct NoDefaults;

impl ColumnDefaults for NoDefaults {
    fn values(&self, column: usize, _: usize) -> Result<ArrayRef> {
        Err(Error::internal(format!("unexpected request for the default of column {column}")))
    }
}
