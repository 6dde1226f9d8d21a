//! Exposes Iceberg tables as relations.
//!
//! Takes a metadata location and a snapshot. Returns a plan on the snapshot's Parquet files, pruned by partition and statistics
//! and spread over the cores. The plan matches columns by field id, converts storage types to SQL types and skips deleted rows.
//! DataFusion prunes row groups and pages.
//!
//! Without filters and other engines' deletes, `count(*)` reads no file. A plan with one partition returns rows in commit order.
//! Never decodes on the I/O threads or does I/O on the CPU threads: the readers pass their requests to the I/O runtime.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::stats::Precision;
use datafusion::common::{Column, ColumnStatistics, DFSchema, ScalarValue, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::object_store::ObjectStoreUrl;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, FileSource, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::union::UnionExec;
use iceberg::spec::{
    DataFile, NestedField, NestedFieldRef, PrimitiveType, SnapshotRef, TableMetadata, Transform, Type,
};
use stevedore_compute::canonical::canonical_array;
use stevedore_compute::error::{from_datafusion, to_datafusion};
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_iceberg::converted_fields::was_nullable;
use stevedore_iceberg::name_mapping::names_by_id;
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::table_file::TableFile;
use stevedore_iceberg::table_metadata::History;
use stevedore_iceberg::{encryption, row_lineage, row_source};
use stevedore_proto::v1::TableScan;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::converted::{self, TypeChange};
use super::deletes::{self, Applicable, EqualityDeleteExec, KeySet};
use super::field_ids::{Constants, FieldIdAdapterFactory};
use super::manifest_bounds::ManifestBounds;
use super::manifests::{MetadataReader, SnapshotFiles};
use super::positions::Positions;
use super::row_group_readers::{limit_readers, useful_readers};
use super::row_set::RowSet;
use super::scan::{PACKED, Scan, ScanResult, estimated_size, scan_of};
use super::selected_rows::{SelectedRows, SelectingSource};
use super::source_filter::SourceFilter;
use super::stored_fields::Names;
use super::table_files::{FOOTER_BYTES, ParquetFiles, ReaderFactory, Reuse, TableFileReader};
use super::{extremes, literals, lookups, pruning};
use crate::planning::optimizer::has_full_scans;
use crate::planning::spelling::planned_names;

/// The object store URL registered with DataFusion. Our readers never use that store.
pub(crate) const STORE_URL: &str = "stevedore://files";
/// A table within these limits is read in order, on one thread.
const SMALL_ROWS: u64 = 50_000;
const SMALL_BYTES: u64 = 4 << 20;

/// A snapshot of a table, or some files of it.
#[derive(Debug, Clone)]
pub struct IcebergTable {
    files: ParquetFiles,
    metadata: Arc<TableMetadata>,
    contents: Contents,
    columns: TableSchema,
    schema: SchemaRef,
    /// The table's columns, then the row lineage columns and the source column. No file has exactly this schema, so DataFusion
    /// resolves every column.
    stored: SchemaRef,
    /// The table's fields for the columns of `stored`.
    fields: Vec<NestedFieldRef>,
    names: Arc<Names>,
    type_changes: Arc<HashMap<i32, Vec<TypeChange>>>,
    cache: Arc<MetadataReader>,
    /// The share of the data files to read, and the number of shares.
    part: Option<(usize, usize)>,
    /// Whether `source$file` returns the names by which keyed tables order files.
    pub(super) uses_order_names: bool,
}

/// The files to read.
#[derive(Debug, Clone)]
enum Contents {
    Nothing,
    Snapshot(SnapshotRef),
    Files(Arc<SnapshotFiles>),
}

impl IcebergTable {
    /// Reads the metadata of a table. A `snapshot_id` of 0 means the current snapshot. Any other snapshot has the columns that
    /// the table had at the time.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read, the snapshot no longer exists, or a column has an unsupported type.
    pub(crate) async fn open(
        files: ParquetFiles,
        scan: &TableScan,
        cache: Arc<MetadataReader>,
    ) -> Result<Self> {
        let snapshot_id = scan.snapshot_id;
        let history = if snapshot_id == 0 { History::Current } else { History::Whole };
        let metadata = match scan.metadata_json.as_str() {
            "" => cache.table(&files.file_io, &scan.metadata_location, history).await?,
            json => serde_json::from_str(json)
                .map(Arc::new)
                .map_err(|e| Error::internal(format!("the metadata of a table scan is invalid: {e}")))?,
        };
        let snapshot = match snapshot_id {
            0 => metadata.current_snapshot().cloned(),
            id => Some(metadata.snapshot_by_id(id).cloned().ok_or_else(|| {
                Error::not_found(format!("snapshot {id} of the table does not exist"))
                    .hint("it may have been expired")
            })?),
        };
        let table_schema = match &snapshot {
            Some(snapshot) if snapshot_id != 0 && !scan.current_columns => snapshot
                .schema(&metadata)
                .map_err(|e| Error::internal(format!("the schema of snapshot {snapshot_id}: {e}")))?,
            _ => Arc::clone(metadata.current_schema()),
        };
        let columns = TableSchema::from_iceberg(&table_schema, metadata.properties())?;
        let planned = planned_names(columns.columns.iter().map(|column| column.name.as_str()));
        let fields: Vec<Field> = columns
            .columns
            .iter()
            .zip(&planned)
            .map(|(column, name)| {
                column.ty.to_field(name, column.nullable || was_nullable(metadata.properties(), column.id))
            })
            .collect();
        let schema = Arc::new(Schema::new(fields));
        let reserved = row_lineage::COLUMNS.into_iter().chain([(
            row_source::COLUMN,
            row_source::FIELD_ID,
            PrimitiveType::Long,
        )]);
        let extra = reserved.clone().map(|(name, _, ty)| {
            let data_type = if ty == PrimitiveType::String { DataType::Utf8 } else { DataType::Int64 };
            Arc::new(Field::new(hidden(name), data_type, true))
        });
        let stored = schema.fields().iter().cloned().chain(extra).collect::<Vec<_>>();
        let extra = reserved.map(|(name, id, ty)| NestedField::optional(id, name, Type::Primitive(ty)));
        let fields = table_schema.as_struct().fields().iter().cloned().chain(extra.map(Arc::new)).collect();
        let mut type_changes = HashMap::new();
        for column in &columns.columns {
            let changes = converted::type_changes(&metadata, column)?;
            type_changes.extend((!changes.is_empty()).then_some((column.id, changes)));
        }
        let names = match names_by_id(metadata.properties()) {
            Ok(Some(names)) => Names::Mapped(names),
            Ok(None) => Names::Own,
            Err(error) => Names::Damaged(error),
        };
        Ok(Self {
            files,
            metadata,
            contents: snapshot.map_or(Contents::Nothing, Contents::Snapshot),
            columns,
            schema,
            stored: Arc::new(Schema::new(stored)),
            fields,
            names: Arc::new(names),
            type_changes: Arc::new(type_changes),
            cache,
            part: None,
            uses_order_names: scan.order_names,
        })
    }

    /// The planned column names and their spellings in the table.
    pub(crate) fn spelling(&self) -> Vec<(String, String)> {
        let planned = self.schema.fields().iter().map(|field| field.name().clone());
        planned.zip(self.columns.columns.iter().map(|column| column.name.clone())).collect()
    }

    /// Whether the table is so small that more threads would not be faster.
    pub fn is_small(&self) -> bool {
        !matches!(self.contents, Contents::Files(_))
            && self.totals().is_some_and(|(rows, bytes)| rows <= SMALL_ROWS && bytes <= SMALL_BYTES)
    }

    /// The rows and stored bytes of the files, if they are known without reading manifests.
    fn totals(&self) -> Option<(u64, u64)> {
        match &self.contents {
            Contents::Nothing => Some((0, 0)),
            Contents::Files(files) => {
                let mut totals = FileTotals::default();
                for file in &files.data {
                    totals.count(file.entry.record_count(), file.entry.file_size_in_bytes());
                }
                Some((totals.rows, totals.bytes))
            }
            Contents::Snapshot(snapshot) => {
                let total =
                    |key: &str| snapshot.summary().additional_properties.get(key)?.parse::<u64>().ok();
                total("total-records").zip(total("total-files-size"))
            }
        }
    }

    /// The version of the table that is read.
    pub fn metadata(&self) -> Arc<TableMetadata> {
        Arc::clone(&self.metadata)
    }

    /// Makes the table read as empty.
    pub(crate) fn forget_snapshot(&mut self) {
        self.contents = Contents::Nothing;
    }

    /// Returns the table with only these files.
    pub fn with_files(&self, files: SnapshotFiles) -> Self {
        Self { contents: Contents::Files(Arc::new(files)), ..self.clone() }
    }

    /// Limits the files that have some of these rows to them. Delete files are not read.
    pub(super) async fn with_rows(&self, rows: &Positions) -> Result<Self> {
        let data = self.live_files().await?.data;
        let share = self.share(data.clone());
        let by_location = |(file, rows): (u32, RowSet)| {
            Some((share.get(file as usize)?.entry.file_path().to_owned(), Arc::new(rows)))
        };
        let only_rows = rows.by_file().filter_map(by_location).collect();
        Ok(self.with_files(SnapshotFiles { data, deletes: Vec::new(), only_rows }))
    }

    /// The indexes of the row lineage columns, for `scan_each`.
    pub(crate) fn lineage_columns(&self) -> std::ops::Range<usize> {
        self.schema.fields().len()..self.source_column()
    }

    /// The index of the source column, for `scan_each`.
    pub(crate) fn source_column(&self) -> usize {
        self.stored.fields().len() - 1
    }

    /// For one of several scans of a plan, which may run in another order than they were planned in.
    pub(super) fn with_own_read_ahead(self) -> Self {
        Self { files: self.files.with_own_read_ahead(), ..self }
    }

    pub fn with_reuse(self, reuse: Reuse) -> Self {
        Self { files: self.files.with_reuse(reuse), ..self }
    }

    pub fn parquet_files(&self) -> ParquetFiles {
        self.files.clone()
    }

    /// Restricts the scan to one share of the data files. Every file is in exactly one share, whichever worker reads it.
    pub(crate) fn take_part(&mut self, part: usize, parts: usize) {
        self.part = Some((part, parts));
    }

    /// The files of this share. The largest files are assigned first, so that the shares have similar sizes.
    fn share(&self, mut files: Vec<TableFile>) -> Vec<TableFile> {
        let Some((part, parts)) = self.part else { return files };
        files.sort_by(|a, b| {
            let (a, b) = (a.entry.data_file(), b.entry.data_file());
            b.file_size_in_bytes().cmp(&a.file_size_in_bytes()).then_with(|| a.file_path().cmp(b.file_path()))
        });
        files.into_iter().skip(part).step_by(parts.max(1)).collect()
    }

    /// The files that the filters may match.
    pub(crate) fn prune(
        &self,
        state: &dyn Session,
        filters: &[Expr],
        files: Vec<TableFile>,
    ) -> Vec<TableFile> {
        let keep = self.may_match(state, filters, &Bounds { table: self, files: &files });
        files.into_iter().zip(keep).filter_map(|(file, keep)| keep.then_some(file)).collect()
    }

    /// Whether the filters may match rows of each of these files.
    pub fn files_may_match(&self, state: &dyn Session, filters: &[Expr], files: &[TableFile]) -> Vec<bool> {
        self.may_match(state, filters, &Bounds { table: self, files })
    }

    /// Whether the filters may match rows of each file or manifest.
    fn may_match(&self, state: &dyn Session, filters: &[Expr], bounds: &dyn PruningStatistics) -> Vec<bool> {
        let all = || vec![true; bounds.num_containers()];
        let Some(condition) = self.condition(state, filters) else { return all() };
        let predicate = pruning::predicate(condition, Arc::clone(&self.schema));
        match predicate.and_then(|predicate| predicate.prune(bounds)) {
            Ok(keep) => keep,
            Err(error) => {
                tracing::debug!(%error, "cannot prune files with these filters");
                all()
            }
        }
    }

    /// The filters as one condition for pruning; `None` if there are none or they cannot be planned.
    fn condition(&self, state: &dyn Session, filters: &[Expr]) -> Option<Arc<dyn PhysicalExpr>> {
        let filter = conjunction(filters.iter().cloned())?;
        state.create_physical_expr(filter, &DFSchema::try_from(Arc::clone(&self.schema)).ok()?).ok()
    }

    /// Whether all files are read, rather than one share.
    pub(crate) fn is_whole(&self) -> bool {
        self.part.is_none()
    }

    pub(crate) fn columns(&self) -> &[stevedore_types::schema::Column] {
        &self.columns.columns
    }

    pub fn open_file(&self, file: &DataFile) -> Result<TableFileReader> {
        self.files.open(file.file_path(), file.file_size_in_bytes())
    }

    pub async fn live_files(&self) -> Result<SnapshotFiles> {
        let snapshot = match &self.contents {
            Contents::Nothing => return Ok(SnapshotFiles::default()),
            Contents::Files(files) => return Ok(files.as_ref().clone()),
            Contents::Snapshot(snapshot) => Arc::clone(snapshot),
        };
        encryption::check_snapshot(&snapshot)?;
        let (cache, files) = (Arc::clone(&self.cache), self.files.clone());
        let metadata = Arc::clone(&self.metadata);
        self.files.on_io(async move { cache.files(&files.file_io, &metadata, &snapshot).await }).await
    }

    /// Like [`Self::live_files`], without reading the manifests of partitions that the filters exclude.
    async fn candidate_files(&self, state: &dyn Session, filters: &[Expr]) -> Result<SnapshotFiles> {
        let snapshot = match &self.contents {
            // Shares are dealt from all files.
            Contents::Snapshot(snapshot) if self.is_whole() && !filters.is_empty() => Arc::clone(snapshot),
            _ => return self.live_files().await,
        };
        encryption::check_snapshot(&snapshot)?;
        let handles = || (Arc::clone(&self.cache), self.files.file_io.clone(), Arc::clone(&self.metadata));
        let (cache, file_io, metadata) = handles();
        let manifests =
            self.files.on_io(async move { cache.list(&file_io, &metadata, &snapshot).await }).await?;
        let bounds = ManifestBounds {
            metadata: &self.metadata,
            schema: &self.schema,
            fields: &self.fields,
            manifests: &manifests,
        };
        let wanted = self.may_match(state, filters, &bounds);
        let (cache, file_io, metadata) = handles();
        self.files
            .on_io(async move { cache.wanted_files(&file_io, &metadata, manifests, wanted).await })
            .await
    }

    /// The data files of this share, in the order by which `scan_each` indexes them.
    pub async fn file_list(&self) -> Result<Vec<DataFileInfo>> {
        let all = self.live_files().await?;
        let index = DeleteIndex::new(all.deletes);
        let facts = |file: TableFile| DataFileInfo {
            location: file.entry.file_path().to_owned(),
            rows: file.entry.record_count(),
            bytes: file.entry.file_size_in_bytes(),
            deletes: index.of(&file, &self.metadata).cloned().collect(),
            file,
        };
        Ok(self.share(all.data).into_iter().map(facts).collect())
    }

    /// The rows that position deletes have removed from a file.
    pub async fn deleted_positions(&self, file: &DataFileInfo) -> Result<RowSet> {
        let positional =
            file.deletes.iter().filter(|delete| deletes::is_positional(delete)).cloned().collect();
        let mut deleted = deletes::positions(&self.files, &[(file.file.clone(), positional)]).await?;
        Ok(deleted.remove(&file.location).unwrap_or_default())
    }

    /// Returns a single-partition plan for each file of this share that the filters may match. Each plan returns rows in file
    /// order. `wanted` holds column indexes, which may include row lineage columns.
    pub(crate) async fn scan_each(
        &self,
        state: &dyn Session,
        wanted: &[usize],
        Selection { filters, only, sources, skips_rows }: Selection<'_>,
    ) -> Result<(Vec<FileScan>, FileTotals)> {
        let all = self.live_files().await?;
        let files = self.share(all.data);
        let keep = self.may_match(state, filters, &Bounds { table: self, files: &files });
        let condition = if skips_rows { self.condition(state, filters) } else { None };
        let pushdown = Pushdown { condition, is_lookup: false, limit: None };
        let (mut places, mut data, mut passed) = (Vec::new(), Vec::new(), FileTotals::default());
        for ((place, file), keep) in (0u32..).zip(files).zip(keep) {
            if !only.is_empty() && only.binary_search(&place).is_err() {
                continue;
            }
            if !keep || sources.is_some_and(|sources| !sources.may_match(file.entry.data_file())) {
                let file = file.entry.data_file();
                passed.count(file.record_count(), file.file_size_in_bytes());
                continue;
            }
            deletes::check_format(&file, "data")?;
            places.push(place);
            data.push(file);
        }
        let files = deletes::applicable(&self.files, SnapshotFiles { data, ..all }, &self.metadata).await?;
        let mut scans = Vec::with_capacity(files.len());
        for (place, (file, applicable)) in places.into_iter().zip(files) {
            let (selected, group) = (applicable.selected.clone(), vec![(file.clone(), applicable)]);
            let GroupScan { plan, keys } = self.scan_group(state, wanted, pushdown.clone(), group).await?;
            let data_file = file.entry.data_file();
            scans.push(FileScan {
                place,
                location: data_file.file_path().to_owned(),
                table_location: self.metadata.location().into(),
                sequence: file.sequence,
                rows: selected.as_ref().map_or(data_file.record_count(), |rows| rows.count()),
                bytes: data_file.file_size_in_bytes(),
                plan,
                selected,
                keys: Arc::new(keys),
            });
        }
        Ok((scans, passed))
    }

    fn scan_config(
        &self,
        groups: Vec<FileGroup>,
        readers: ReaderFactory,
        projection: Option<Vec<usize>>,
        Pushdown { condition, is_lookup, limit }: Pushdown,
        statistics: Statistics,
        constants: Constants,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let mut statistics = statistics;
        statistics.column_statistics.resize_with(self.stored.fields().len(), ColumnStatistics::new_unknown);
        let mut source = ParquetSource::new(Arc::clone(&self.stored))
            .with_metadata_size_hint(FOOTER_BYTES)
            .with_parquet_file_reader_factory(Arc::new(readers));
        if let Some(condition) = condition {
            source = source.with_predicate(pruning::guarded(condition)?).with_pushdown_filters(is_lookup);
        }
        let planned = self.stored.fields().iter().map(|field| field.name().clone());
        let columns = planned.zip(self.fields.iter().cloned()).collect();
        let adapter = FieldIdAdapterFactory {
            columns,
            names: Arc::clone(&self.names),
            type_changes: Arc::clone(&self.type_changes),
            constants,
        };
        let mut source: Arc<dyn FileSource> = Arc::new(source);
        if is_lookup || groups.iter().flat_map(FileGroup::iter).any(|file| !file.extensions.is_empty()) {
            source = Arc::new(SelectingSource { source, is_lookup });
        }
        let config = FileScanConfigBuilder::new(ObjectStoreUrl::parse(STORE_URL)?, source)
            .with_file_groups(groups)
            .with_statistics(statistics)
            .with_projection_indices(projection)?
            .with_limit(limit)
            .with_expr_adapter(Some(Arc::new(adapter)))
            .build();
        Ok(DataSourceExec::from_data_source(config))
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let wanted: Vec<usize> =
            projection.map(<[_]>::to_vec).unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let all = self.candidate_files(state, filters).await?;
        let total = all.data.len();
        let mut data = self.prune(state, filters, self.share(all.data));
        if state.config().target_partitions() == 1 {
            data.sort_by_key(|file| file.sequence);
        } else {
            data.sort_by_key(|file| std::cmp::Reverse(file.entry.file_size_in_bytes()));
        }
        tracing::debug!(files = total, read = data.len(), "planned a table scan");

        let condition = self.condition(state, filters);
        let is_lookup = condition.as_ref().is_some_and(|condition| self.is_lookup(condition, &wanted, &data));
        let pushdown = Pushdown { condition, is_lookup, limit };

        // Group files by the equality deletes that apply to them. Usually there is one group, with no deletes.
        let mut groups: BTreeMap<Vec<String>, Vec<(TableFile, Applicable)>> = BTreeMap::new();
        for (file, applicable) in
            deletes::applicable(&self.files, SnapshotFiles { data, ..all }, &self.metadata).await?
        {
            deletes::check_format(&file, "data")?;
            let equality =
                applicable.equality.iter().map(|delete| delete.entry.file_path().to_owned()).collect();
            groups.entry(equality).or_default().push((file, applicable));
        }
        let mut plans = Vec::new();
        for files in groups.into_values() {
            // Under a limit, the first file may be enough.
            if limit.is_none() {
                for (file, applicable) in &files {
                    let (location, size) = (file.entry.file_path(), file.entry.file_size_in_bytes());
                    self.expect(location, size, applicable.selected.as_deref());
                }
            }
            let data_files = files.iter().map(|(file, _)| file.entry.data_file());
            let readers =
                useful_readers(data_files.map(|file| (file.file_size_in_bytes(), file.split_offsets())));
            let mut scan = self.scan_group(state, &wanted, pushdown.clone(), files).await?;
            if let Some(readers) = readers
                && !has_full_scans(state)
            {
                scan.plan = limit_readers(scan.plan, readers, state.config_options())
                    .map_err(|e| from_datafusion(&e))?;
            }
            plans.push(scan.without_deleted(wanted.len()).map_err(|e| from_datafusion(&e))?);
        }
        if plans.is_empty() {
            return Ok(Arc::new(EmptyExec::new(Arc::new(self.schema.project(&wanted)?))));
        }
        UnionExec::try_new(plans).map_err(|e| from_datafusion(&e))
    }

    /// Judges the columns by the largest file.
    fn is_lookup(&self, condition: &Arc<dyn PhysicalExpr>, wanted: &[usize], files: &[TableFile]) -> bool {
        let Some(largest) = files.iter().max_by_key(|file| file.entry.record_count()) else { return false };
        let has_many_values =
            |column: usize| lookups::has_many_values(largest.entry.data_file(), self.fields[column].id);
        wanted.len() > collect_columns(condition).len()
            && lookups::is_lookup(condition, &self.schema, has_many_values)
    }

    /// Announces that a data file will be scanned.
    pub(super) fn expect(&self, location: &str, size: u64, selected: Option<&SelectedRows>) {
        self.files.expect(location, size);
        if let Some(delete) = selected.and_then(SelectedRows::unread_delete_file) {
            self.files.expect(delete.entry.file_path(), delete.entry.file_size_in_bytes());
        }
    }

    /// Scans files that share the same equality deletes. Reads the requested columns, then the key columns.
    async fn scan_group(
        &self,
        state: &dyn Session,
        wanted: &[usize],
        pushdown: Pushdown,
        files: Vec<(TableFile, Applicable)>,
    ) -> Result<GroupScan> {
        let equality = files.first().map_or(&[][..], |(_, applicable)| &applicable.equality);
        let mut partitioned = Vec::with_capacity(files.len());
        let mut locations = Vec::with_capacity(files.len());
        let mut constants = Constants::new();
        let mut rows = 0usize;
        for (index, (file, applicable)) in files.iter().enumerate() {
            let data_file = file.entry.data_file();
            let mut part = PartitionedFile::new(index.to_string(), data_file.file_size_in_bytes());
            let mut live = data_file.record_count();
            if let Some(selected) = &applicable.selected {
                part.extensions.insert_arc(Arc::clone(selected));
                live = selected.count();
            }
            let of_partition = self.partition_constants(file)?;
            if !of_partition.is_empty() {
                constants.insert(index, of_partition);
            }
            rows = rows.saturating_add(usize::try_from(live).unwrap_or(usize::MAX));
            locations.push(data_file.file_path().to_owned());
            partitioned.push(part);
        }
        let untouched =
            files.iter().all(|(_, applicable)| applicable.selected.is_none()) && equality.is_empty();
        let statistics = Statistics {
            num_rows: if equality.is_empty() { Precision::Exact(rows) } else { Precision::Inexact(rows) },
            total_byte_size: Precision::Inexact(self.decoded_bytes(wanted, &files, rows)),
            column_statistics: self.column_statistics(state, wanted, &files, untouched),
        };
        let progress = ScanProgress::of(state);
        partitioned.iter().for_each(|file| progress.plan(file.object_meta.size));
        let readers = ReaderFactory {
            files: self.files.clone(),
            locations,
            names_files: !constants.is_empty(),
            progress,
        };
        let groups = spread(partitioned, state.config().target_partitions());
        let error = |e: DataFusionError| from_datafusion(&e);
        if equality.is_empty() {
            let plan = self
                .scan_config(groups, readers, Some(wanted.to_vec()), pushdown, statistics, constants)
                .map_err(error)?;
            return Ok(GroupScan { plan, keys: Vec::new() });
        }
        let by_id: BTreeMap<i32, (String, DataType)> = self
            .columns
            .columns
            .iter()
            .zip(self.schema.fields())
            .map(|(column, field)| (column.id, (field.name().clone(), field.data_type().clone())))
            .collect();
        let keys = deletes::key_sets(&self.files, equality, &by_id).await?;
        let mut read = wanted.to_vec();
        for name in keys.iter().flat_map(|set| &set.columns) {
            let index = self.schema.index_of(name)?;
            if !read.contains(&index) {
                read.push(index);
            }
        }
        let pushdown = Pushdown { limit: None, ..pushdown };
        let plan =
            self.scan_config(groups, readers, Some(read), pushdown, statistics, constants).map_err(error)?;
        Ok(GroupScan { plan, keys })
    }

    /// Estimates the decoded size in bytes of some columns of the files from their stored size.
    fn decoded_bytes(&self, wanted: &[usize], files: &[(TableFile, Applicable)], rows: usize) -> usize {
        // Not every engine records column sizes.
        let share = |file: &DataFile| file.file_size_in_bytes() / self.columns.columns.len().max(1) as u64;
        let stored = |ids: &[i32], file: &DataFile| -> u64 {
            let sizes = file.column_sizes();
            if sizes.is_empty() { share(file) } else { ids.iter().filter_map(|id| sizes.get(id)).sum() }
        };
        let of_column = |index: &usize| {
            let field = self.stored.field(*index);
            let fixed = rows.saturating_mul(field.data_type().primitive_width().unwrap_or(0));
            let Some(column) = self.columns.columns.get(*index).filter(|_| fixed == 0) else { return fixed };
            let mut leaves = Vec::new();
            if let Some(field) = self.metadata.current_schema().field_by_id(column.id) {
                leaf_ids(field, &mut leaves);
            }
            let stored: u64 = files.iter().map(|(file, _)| stored(&leaves, file.entry.data_file())).sum();
            usize::try_from(stored.saturating_mul(PACKED)).unwrap_or(usize::MAX)
        };
        wanted.iter().map(of_column).fold(0, usize::saturating_add)
    }

    fn column_statistics(
        &self,
        state: &dyn Session,
        wanted: &[usize],
        files: &[(TableFile, Applicable)],
        exact: bool,
    ) -> Vec<ColumnStatistics> {
        let is_wanted = exact && state.config().get_extension::<extremes::Wanted>().is_some();
        self.columns
            .columns
            .iter()
            .enumerate()
            .map(|(index, column)| {
                if !is_wanted || !wanted.contains(&index) {
                    return ColumnStatistics::new_unknown();
                }
                let nulls: Option<u64> = files
                    .iter()
                    .map(|(file, _)| file.entry.data_file().null_value_counts().get(&column.id).copied())
                    .sum();
                let null_count = nulls
                    .and_then(|nulls| usize::try_from(nulls).ok())
                    .map_or(Precision::Absent, Precision::Exact);
                let files = files.iter().map(|(file, _)| file.entry.data_file());
                let extremes = extremes::of(files, column.id, self.schema.field(index).data_type());
                let (min_value, max_value) = extremes
                    .map(|(min, max)| (Precision::Exact(min), Precision::Exact(max)))
                    .unwrap_or_default();
                ColumnStatistics { null_count, min_value, max_value, ..ColumnStatistics::new_unknown() }
            })
            .collect()
    }
}

/// Collects the ids of the Parquet leaf columns that store a field.
fn leaf_ids(field: &NestedField, ids: &mut Vec<i32>) {
    match field.field_type.as_ref() {
        Type::Primitive(_) | Type::Variant(_) => ids.push(field.id),
        Type::Struct(fields) => fields.fields().iter().for_each(|field| leaf_ids(field, ids)),
        Type::List(list) => leaf_ids(&list.element_field, ids),
        Type::Map(map) => {
            leaf_ids(&map.key_field, ids);
            leaf_ids(&map.value_field, ids);
        }
    }
}

/// A data file of a table.
#[derive(Debug, Clone)]
pub struct DataFileInfo {
    pub location: String,
    /// The row count, including rows that delete files have removed.
    pub rows: u64,
    pub bytes: u64,
    pub file: TableFile,
    /// The delete files that apply to it.
    pub deletes: Vec<TableFile>,
}

impl DataFileInfo {
    /// The number of rows that are not deleted, if the manifests prove it.
    pub fn live_rows(&self) -> Option<u64> {
        if self.deletes.is_empty() {
            return Some(self.rows);
        }
        self.rows.checked_sub(deletes::cumulative(&self.deletes)?.entry.record_count())
    }
}

/// Totals for some files of a table, for display.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FileTotals {
    files: u64,
    rows: u64,
    bytes: u64,
}

impl FileTotals {
    pub(crate) fn count(&mut self, rows: u64, bytes: u64) {
        self.files += 1;
        self.rows = self.rows.saturating_add(rows);
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

impl std::fmt::Display for FileTotals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} files, {} rows, {} bytes", self.files, self.rows, self.bytes)
    }
}

/// What [`IcebergTable::scan_each`] has to read.
pub(crate) struct Selection<'a> {
    pub(crate) filters: &'a [Expr],
    /// Ascending file indexes. Empty means all files.
    pub(crate) only: &'a [u32],
    pub(crate) sources: Option<&'a SourceFilter>,
    /// Whether the filters also prune row groups and pages, so that the positions of rows are unknown.
    pub(crate) skips_rows: bool,
}

/// The scan of one data file.
#[derive(Debug, Clone)]
pub(crate) struct FileScan {
    /// The file's index in the share.
    pub(crate) place: u32,
    pub(crate) location: String,
    pub(crate) table_location: Arc<str>,
    /// Its data sequence number.
    pub(crate) sequence: i64,
    /// The number of selected rows, and the size of the file in bytes.
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    /// Returns the requested columns, then the key columns, for the rows that position deletes have not removed.
    pub(crate) plan: Arc<dyn ExecutionPlan>,
    /// Those rows; `None` means all.
    pub(crate) selected: Option<Arc<SelectedRows>>,
    /// The keys of the equality deletes, which remove further rows.
    pub(crate) keys: Arc<Vec<KeySet>>,
}

/// The pushed-down hints that let a scan read less.
#[derive(Debug, Clone)]
struct Pushdown {
    /// Prunes row groups and pages. Rows that do not match may still be returned.
    condition: Option<Arc<dyn PhysicalExpr>>,
    /// Whether the scan evaluates the condition before it decodes other columns.
    is_lookup: bool,
    limit: Option<usize>,
}

/// A scan of some files, to which equality deletes have not been applied yet.
struct GroupScan {
    plan: Arc<dyn ExecutionPlan>,
    keys: Vec<KeySet>,
}

impl GroupScan {
    /// Returns the live rows. `width` is the number of requested columns.
    fn without_deleted(self, width: usize) -> DfResult<Arc<dyn ExecutionPlan>> {
        if self.keys.is_empty() {
            return Ok(self.plan);
        }
        Ok(Arc::new(EqualityDeleteExec::try_new(self.plan, Arc::new(self.keys), width)?))
    }
}

/// A column name that users cannot write.
fn hidden(name: &str) -> String {
    format!("\u{0}{name}")
}

/// Spreads files over at most `partitions` groups, which have similar sizes if the largest files come first. DataFusion splits
/// large files further at row group boundaries.
fn spread(files: Vec<PartitionedFile>, partitions: usize) -> Vec<FileGroup> {
    if partitions <= 1 {
        return vec![FileGroup::new(files)];
    }
    let count = partitions.clamp(1, files.len().max(1));
    let mut groups: Vec<(u64, Vec<PartitionedFile>)> = vec![(0, Vec::new()); count];
    for file in files {
        if let Some(smallest) = groups.iter_mut().min_by_key(|(size, _)| *size) {
            smallest.0 += file.object_meta.size;
            smallest.1.push(file);
        }
    }
    groups.into_iter().map(|(_, files)| FileGroup::new(files)).collect()
}

impl Scan for IcebergTable {
    async fn plan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> ScanResult {
        self.plan_scan(state, projection, filters, limit).await.map_err(to_datafusion)
    }
}

impl TableProvider for IcebergTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_of!();

    fn statistics(&self) -> Option<Statistics> {
        let (rows, bytes) = self.totals()?;
        Some(estimated_size(&self.schema, rows, bytes.saturating_mul(PACKED)))
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}

/// File statistics from the manifests, for pruning. Iceberg's bounds are valid but need not be tight.
struct Bounds<'a> {
    table: &'a IcebergTable,
    files: &'a [TableFile],
}

impl Bounds<'_> {
    fn column(&self, column: &Column) -> Option<(i32, &DataType)> {
        let index = self.table.schema.index_of(column.name()).ok()?;
        Some((self.table.columns.columns.get(index)?.id, self.table.schema.field(index).data_type()))
    }

    fn bounds(&self, column: &Column, upper: bool) -> Option<ArrayRef> {
        let (id, data_type) = self.column(column)?;
        let null = ScalarValue::try_from(data_type).ok()?;
        let values = self.files.iter().map(|file| {
            let data_file = file.entry.data_file();
            let bounds = if upper { data_file.upper_bounds() } else { data_file.lower_bounds() };
            // Bounds exclude NaN, and NaN is greater than every number.
            let may_hold_nan = data_type.is_floating()
                && data_file.nan_value_counts().get(&id).is_none_or(|count| *count > 0);
            bounds
                .get(&id)
                .filter(|_| !may_hold_nan)
                .and_then(literals::bound)
                .or_else(|| self.table.partition_value(file, id).ok().flatten())
                .and_then(|value| value.cast_to(data_type).ok())
                .unwrap_or_else(|| null.clone())
        });
        let bounds = ScalarValue::iter_to_array(values).ok()?;
        Some(canonical_array(&bounds).ok()?.unwrap_or(bounds))
    }
}

impl PruningStatistics for Bounds<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, false)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, true)
    }

    fn num_containers(&self) -> usize {
        self.files.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        let (id, _) = self.column(column)?;
        let counts =
            self.files.iter().map(|file| file.entry.data_file().null_value_counts().get(&id).copied());
        Some(Arc::new(counts.collect::<UInt64Array>()))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        let counts = self.files.iter().map(|file| Some(file.entry.data_file().record_count()));
        Some(Arc::new(counts.collect::<UInt64Array>()))
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

impl IcebergTable {
    /// The value of a column in a file of an identity partition. Returns `None` if the column is not an identity partition or
    /// the value is NULL.
    fn partition_value(&self, file: &TableFile, field_id: i32) -> Result<Option<ScalarValue>> {
        let value = || {
            let spec = self.metadata.partition_spec_by_id(file.spec_id)?;
            let index = spec
                .fields()
                .iter()
                .position(|field| field.source_id == field_id && field.transform == Transform::Identity)?;
            let place = self.columns.columns.iter().position(|column| column.id == field_id)?;
            let ty = self.fields.get(place)?.field_type.as_primitive_type()?;
            let value = file.entry.data_file().partition().fields().get(index)?.as_ref()?;
            Some((ty, value.as_primitive_literal()?, self.schema.field(place).data_type()))
        };
        match value() {
            Some((ty, value, to)) => literals::column_value(ty, &value, to),
            None => Ok(None),
        }
    }

    /// Returns, by field id, the values of columns that a file may omit because its partition determines them. Hive table
    /// files, which other engines add, omit them. Columns that appear in the file's metrics are excluded.
    fn partition_constants(&self, file: &TableFile) -> Result<HashMap<i32, ScalarValue>> {
        let mut constants = HashMap::new();
        let Some(spec) = self.metadata.partition_spec_by_id(file.spec_id) else { return Ok(constants) };
        let data_file = file.entry.data_file();
        for partition in spec.fields().iter().filter(|field| field.transform == Transform::Identity) {
            let id = partition.source_id;
            let is_there = data_file.value_counts().contains_key(&id)
                || data_file.column_sizes().contains_key(&id)
                || data_file.null_value_counts().contains_key(&id);
            if !is_there && let Some(value) = self.partition_value(file, id)? {
                constants.insert(id, value);
            }
        }
        Ok(constants)
    }
}

#[cfg(test)]
mod tests;
