//! Row-level deletes of Iceberg.
//!
//! Takes the delete files of a snapshot and the data files that a scan reads. For each data file, returns its position deletes
//! as a bitmap, so that the reader skips those rows, and its equality deletes as key sets for a filter above the
//! scan. Delete files apply according to Iceberg's sequence number and partition rules. Fails on delete files in formats other
//! than Parquet and Puffin.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Int64Type, Schema, SchemaRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use iceberg::spec::{DataContentType, DataFileFormat, TableMetadata};
use parquet::arrow::{ParquetRecordBatchStreamBuilder, ProjectionMask};
use parquet::errors::ParquetError;
use roaring::RoaringTreemap;
use stevedore_compute::execution::wrapped_exec::ExpressionVisitor;
use stevedore_compute::storage_types::convert;
use stevedore_files::write::is_written_by_worker;
use stevedore_iceberg::encryption;
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

use super::deletion_vectors;
use super::manifests::SnapshotFiles;
use super::row_set::RowSet;
use super::selected_rows::{Rows, SelectedRows};
use super::source_columns::CONCURRENT_FOOTERS;
use super::table_files::ParquetFiles;

const BATCH_ROWS: usize = 8192;

/// What removes rows from the scan of a data file.
#[derive(Debug, Clone)]
pub(super) struct Applicable {
    /// `None` if no row is skipped by its position.
    pub(super) selected: Option<Arc<SelectedRows>>,
    pub(super) equality: Vec<TableFile>,
}

/// Pairs data files with their deletes. Reads the position deletes whose manifests do not prove how many rows they leave.
pub(super) async fn applicable(
    store: &ParquetFiles,
    SnapshotFiles { data, deletes, only_rows }: SnapshotFiles,
    metadata: &TableMetadata,
) -> Result<Vec<(TableFile, Applicable)>> {
    let index = DeleteIndex::new(deletes);
    let (mut files, mut to_read) = (Vec::with_capacity(data.len()), Vec::new());
    for data in data {
        let (position, equality): (Vec<_>, _) = index.of(&data, metadata).cloned().partition(is_positional);
        let unread =
            cumulative(&position).filter(|_| !only_rows.contains_key(data.entry.file_path())).cloned();
        if unread.is_none() && !position.is_empty() {
            to_read.push((data.clone(), position));
        }
        files.push((data, unread, equality));
    }
    let deleted = positions(store, &to_read).await?;
    let with_deletes = |(data, unread, equality): (TableFile, Option<TableFile>, _)| {
        let path = data.entry.file_path();
        let rows = match (only_rows.get(path), deleted.get(path)) {
            (Some(only), Some(deleted)) => Some(Rows::Only(Arc::new(RowSet::clone(only).without(deleted)))),
            (Some(only), None) => Some(Rows::Only(Arc::clone(only))),
            (None, Some(deleted)) => Some(Rows::Except(deleted.clone())),
            (None, None) => unread.map(|delete| Rows::ExceptFile(delete, Default::default())),
        };
        let selected =
            rows.map(|rows| Arc::new(SelectedRows { store: store.clone(), data: data.clone(), rows }));
        (data, Applicable { selected, equality })
    };
    Ok(files.into_iter().map(with_deletes).collect())
}

pub(super) fn is_positional(delete: &TableFile) -> bool {
    delete.entry.content_type() == DataContentType::PositionDeletes
}

/// The only delete file of a data file, if a worker wrote it. Unlike others, it certainly lists each deleted row once.
pub(super) fn cumulative(deletes: &[TableFile]) -> Option<&TableFile> {
    let [delete] = deletes else { return None };
    (delete.only_data_file().is_some() && is_written_by_worker(delete.entry.file_path())).then_some(delete)
}

/// Rejects a file that is encrypted or not Parquet. `content` is `data` or `delete`, for the message.
pub(super) fn check_format(file: &TableFile, content: &str) -> Result<()> {
    let file = file.entry.data_file();
    encryption::check_file(file)?;
    match file.file_format() {
        DataFileFormat::Parquet => Ok(()),
        format => {
            Err(Error::not_supported(format!("the {content} file '{}' in format {format}", file.file_path())))
        }
    }
}

/// Takes data files with their position delete files, and reads each of those once. Returns the deleted rows by location.
pub(super) async fn positions(
    store: &ParquetFiles,
    files: &[(TableFile, Vec<TableFile>)],
) -> Result<HashMap<String, RowSet>> {
    let mut users: HashMap<_, (&TableFile, Vec<&TableFile>)> = HashMap::new();
    for (data, deletes) in files {
        for delete in deletes {
            // A Puffin file holds several deletion vectors.
            let key = (delete.entry.file_path(), delete.entry.data_file().content_offset());
            users.entry(key).or_insert((delete, Vec::new())).1.push(data);
        }
    }
    for (delete, _) in users.values() {
        if delete.entry.file_format() == DataFileFormat::Parquet {
            store.expect(delete.entry.file_path(), delete.entry.file_size_in_bytes());
        }
    }
    let reads: Vec<_> = users.values().map(|(delete, data)| read_positions(store, delete, data)).collect();
    let mut reads = futures::stream::iter(reads).buffer_unordered(CONCURRENT_FOOTERS);
    let mut all: HashMap<String, RowSet> = HashMap::new();
    while let Some(read) = reads.try_next().await? {
        for (path, rows) in read.into_iter().filter(|(_, rows)| rows.count() > 0) {
            let known = all.entry(path).or_default();
            *known = rows.union(known);
        }
    }
    Ok(all)
}

/// The rows that one delete file removes from some data files.
async fn read_positions(
    store: &ParquetFiles,
    delete: &TableFile,
    data: &[&TableFile],
) -> Result<Vec<(String, RowSet)>> {
    if let (Some(delete), [data]) = (cumulative(std::slice::from_ref(delete)), data) {
        return Ok(vec![(data.entry.file_path().to_owned(), read_cumulative(store, delete, data).await?)]);
    }
    let mut found = if delete.entry.file_format() == DataFileFormat::Puffin {
        encryption::check_file(delete.entry.data_file())?;
        HashMap::from([deletion_vectors::read(store, delete.entry.data_file()).await?])
    } else {
        read_by_path(store, delete).await?
    };
    let of_file = |data: &&TableFile| {
        let (path, mut rows) = found.remove_entry(data.entry.file_path())?;
        rows.remove_range(data.entry.record_count()..);
        Some((path, rows.into()))
    };
    Ok(data.iter().filter_map(of_file).collect())
}

async fn read_by_path(store: &ParquetFiles, delete: &TableFile) -> Result<HashMap<String, RoaringTreemap>> {
    let columns =
        |schema: &Schema| ["file_path", "pos"].iter().map(|name| schema.index_of(name).ok()).collect();
    let mut batches = read_columns(store, delete, columns).await?;
    let mut found: HashMap<String, RoaringTreemap> = HashMap::new();
    while let Some(batch) = batches.try_next().await? {
        let column = |name, ty| convert(batch.column_by_name(name).ok_or_else(|| damaged(delete))?, &ty);
        let (names, rows) = (column("file_path", DataType::Utf8)?, column("pos", DataType::Int64)?);
        for row in names.as_string::<i32>().iter().zip(rows.as_primitive::<Int64Type>()) {
            let (Some(name), Some(row)) = row else { continue };
            let row = u64::try_from(row).map_err(|_| damaged(delete))?;
            match found.get_mut(name) {
                Some(rows) => rows.insert(row),
                None => found.entry(name.to_owned()).or_default().insert(row),
            };
        }
    }
    Ok(found)
}

/// Reads a [`cumulative`] delete file, without decoding the path that it repeats for each row.
pub(super) async fn read_cumulative(
    store: &ParquetFiles,
    delete: &TableFile,
    data: &TableFile,
) -> Result<RowSet> {
    let mut batches = read_columns(store, delete, |schema| Some(vec![schema.index_of("pos").ok()?])).await?;
    let mut deleted = RoaringTreemap::new();
    while let Some(batch) = batches.try_next().await? {
        let rows = batch.column(0).as_primitive_opt::<Int64Type>().filter(|rows| rows.null_count() == 0);
        let rows = rows.ok_or_else(|| damaged(delete))?.values().iter().map(|row| row.cast_unsigned());
        if deleted.append(rows).is_err() || deleted.max() >= Some(data.entry.record_count()) {
            return Err(damaged(delete));
        }
    }
    if deleted.len() == delete.entry.record_count() { Ok(deleted.into()) } else { Err(damaged(delete)) }
}

fn damaged(delete: &TableFile) -> Error {
    Error::bad_data(format!("the delete file '{}' has invalid positions", delete.entry.file_path()))
}

async fn read_columns<'a>(
    files: &ParquetFiles,
    delete: &'a TableFile,
    columns: impl FnOnce(&Schema) -> Option<Vec<usize>>,
) -> Result<BoxStream<'a, Result<RecordBatch>>> {
    check_format(delete, "delete")?;
    let path = delete.entry.file_path();
    let reading = move || format!("reading the delete file '{path}'");
    // A storage error must stay retryable.
    let failed = move |error: ParquetError| {
        let own = std::error::Error::source(&error).and_then(|source| source.downcast_ref::<Error>());
        own.cloned().unwrap_or_else(|| Error::bad_data(error.to_string())).context(reading())
    };
    let reader = files.open(path, delete.entry.file_size_in_bytes()).context(reading)?;
    let builder = ParquetRecordBatchStreamBuilder::new(reader).await.map_err(failed)?;
    let Some(columns) = columns(builder.schema()) else {
        return Err(Error::bad_data("required columns are missing").context(reading()));
    };
    let mask = ProjectionMask::roots(builder.parquet_schema(), columns);
    let batches = builder.with_projection(mask).with_batch_size(BATCH_ROWS).build().map_err(failed)?;
    // Streams and slices call this on I/O threads, which a large file must not occupy.
    Ok(batches.map_err(failed).then(|batch| tokio::task::yield_now().map(|()| batch)).boxed())
}

/// The keys of equality deletes on some columns of the table.
#[derive(Debug)]
pub(crate) struct KeySet {
    /// The names of the key columns.
    pub(crate) columns: Vec<String>,
    types: Vec<DataType>,
    keys: HashSet<Box<[u8]>>,
}

impl KeySet {
    fn converter(types: &[DataType]) -> Result<RowConverter> {
        Ok(RowConverter::new(types.iter().map(|ty| SortField::new(ty.clone())).collect())?)
    }
}

/// Reads equality delete files. `columns` maps a field id of the table to its name and type.
pub(crate) async fn key_sets(
    files: &ParquetFiles,
    deletes: &[TableFile],
    columns: &BTreeMap<i32, (String, DataType)>,
) -> Result<Vec<KeySet>> {
    let mut sets: BTreeMap<Vec<i32>, KeySet> = BTreeMap::new();
    for delete in deletes {
        files.expect(delete.entry.file_path(), delete.entry.file_size_in_bytes());
    }
    for delete in deletes {
        let path = delete.entry.data_file().file_path().to_owned();
        let ids = delete.entry.data_file().equality_ids().unwrap_or_default();
        if ids.is_empty() {
            return Err(Error::bad_data(format!("the delete file '{path}' lists no equality columns")));
        }
        let mut names = Vec::new();
        let mut types = Vec::new();
        for id in &ids {
            let (name, ty) = columns.get(id).ok_or_else(|| {
                Error::not_supported(format!("the delete file '{path}': its column with id {id} was dropped"))
            })?;
            names.push(name.clone());
            types.push(ty.clone());
        }
        let mut batches = read_columns(files, delete, |schema| {
            ids.iter().map(|id| super::field_ids::field_of_id(schema, *id)).collect()
        })
        .await?;
        let converter = KeySet::converter(&types)?;
        let set = sets.entry(ids.clone()).or_insert_with(|| KeySet {
            columns: names,
            types: types.clone(),
            keys: HashSet::new(),
        });
        while let Some(batch) = batches.try_next().await? {
            let keys = ids
                .iter()
                .zip(&types)
                .map(|(id, ty)| {
                    let index = super::field_ids::field_of_id(&batch.schema(), *id).ok_or_else(|| {
                        Error::bad_data(format!("the delete file '{path}' lacks the column with id {id}"))
                    })?;
                    convert(batch.column(index), ty)
                })
                .collect::<Result<Vec<ArrayRef>>>()?;
            let rows = converter.convert_columns(&keys)?;
            set.keys.extend(rows.iter().map(|row| Box::from(row.as_ref())));
        }
    }
    Ok(sets.into_values().collect())
}

/// Drops the rows whose key is deleted, and the columns that were read only for the keys.
#[derive(Debug)]
pub(crate) struct EqualityDeleteExec {
    input: Arc<dyn ExecutionPlan>,
    sets: Arc<Vec<KeySet>>,
    /// The number of leading input columns that are output.
    width: usize,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl EqualityDeleteExec {
    pub(crate) fn try_new(
        input: Arc<dyn ExecutionPlan>,
        sets: Arc<Vec<KeySet>>,
        width: usize,
    ) -> DfResult<Self> {
        let indices: Vec<usize> = (0..width).collect();
        let schema = Arc::new(input.schema().project(&indices)?);
        let properties = Arc::new(PlanProperties::new(
            datafusion::physical_expr::EquivalenceProperties::new(Arc::clone(&schema)),
            input.properties().partitioning.clone(),
            input.properties().emission_type,
            input.properties().boundedness,
        ));
        Ok(Self { input, sets, width, schema, properties })
    }
}

impl DisplayAs for EqualityDeleteExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let keys: usize = self.sets.iter().map(|set| set.keys.len()).sum();
        write!(f, "EqualityDeleteExec: keys={keys}")
    }
}

impl ExecutionPlan for EqualityDeleteExec {
    fn name(&self) -> &str {
        "EqualityDeleteExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        match (children.pop(), children.is_empty()) {
            (Some(input), true) => Ok(Arc::new(Self::try_new(input, Arc::clone(&self.sets), self.width)?)),
            _ => Err(DataFusionError::Internal("EqualityDeleteExec takes one input".into())),
        }
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context)?;
        let (sets, width) = (Arc::clone(&self.sets), self.width);
        let stream = input.map(move |batch| {
            let batch = batch?;
            let keep = remaining(&batch, &sets).map_err(stevedore_compute::error::to_datafusion)?;
            let indices: Vec<usize> = (0..width).collect();
            Ok(filter_record_batch(&batch.project(&indices)?, &keep)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), stream)))
    }
}

/// Returns a mask of the live rows in a batch. The key columns are looked up by name.
pub(crate) fn remaining(batch: &RecordBatch, sets: &[KeySet]) -> Result<BooleanArray> {
    let mut keep = vec![true; batch.num_rows()];
    for set in sets {
        let columns = set
            .columns
            .iter()
            .map(|name| {
                batch
                    .column_by_name(name)
                    .cloned()
                    .ok_or_else(|| Error::internal(format!("the key column '{name}' was not read")))
            })
            .collect::<Result<Vec<ArrayRef>>>()?;
        let rows = KeySet::converter(&set.types)?.convert_columns(&columns)?;
        for (row, keep) in rows.iter().zip(&mut keep) {
            *keep &= !set.keys.contains(row.as_ref());
        }
    }
    Ok(BooleanArray::from(keep))
}
