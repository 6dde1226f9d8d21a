//! Exposes stage files as relations, for previews and for INSERT … SELECT from a stage.
//!
//! Takes a stage scan and the names that the statement mentions. Returns a plan that reads one group of files per core and
//! decodes only the columns that the query uses.
//!
//! CSV and TSV have the columns `$1` … `$n` (as many as are mentioned) and, under PARSE_HEADER, the columns in the header.
//! Other formats have the columns of their files, and `$1` for the whole row. `metadata$…` columns exist only if they are
//! mentioned. Hive partition columns exist if they are mentioned, and are also included in `*`.
//!
//! Parquet, ORC, Avro and Arrow use the columns of the first file, and a file whose values would change under those types fails
//! the query. If MISSING_FIELD_AS is set, they use the merged columns of all files instead. A value that does not fit a type
//! inferred from a sample also fails the query.
//!
//! A LIMIT stops reading by dropping the stream. A WHERE on per-file values prunes files before they are read, and any WHERE on
//! Parquet files is pushed down to the decoder. The first bad row fails the query with its file and line.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Statistics};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use stevedore_compute::error::{MAX_POSITION, to_datafusion};
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_compute::execution::wrapped_exec::ExpressionVisitor;
use stevedore_compute::functions::cast::{Edit, FieldFormat};
use stevedore_decode::json::paths::{Form, Path, PathSet};
use stevedore_decode::parquet::RowFilter;
use stevedore_decode::sniff::keep_log_fields;
use stevedore_decode::spec::{
    CastOptions, ColumnSource, DecodeSpec, DecodedBatch, ExpectedColumns, OutputColumn,
};
use stevedore_decode::variant::PathStep;
use stevedore_files::infer::{FileDetection, FormatDetection, InferredColumn, ParquetInfo};
use stevedore_proto::v1::{FileTask, StageScan};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_format::{Compression, FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::location::hive_partitions::HivePartitionValue;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::file_columns::{FileColumn, Metadata, wanted_files};
use super::hive_partitions::{HivePartitionColumn, HivePartitionValues, is_same_name};
use super::relations::Mentions;
use super::row_filter::row_filter;
use super::scan::{PACKED, Scan, ScanResult, estimated_size, scan_of};
use super::stage_notes::StageNotes;
use super::{header_guesses, hive_partitions, titles};
use crate::planning::coercion::text::of_text_file;
use crate::planning::fields::{CellType, Origin};
use crate::planning::names::RelationColumns;
use crate::planning::spelling::planned_names;

/// The maximum number of columns that `*` expands to. Planning time is quadratic in this number.
const MAX_DISPLAYED: usize = 10_000;
/// The number of rows that show which columns of a file hold numbers or times.
const SAMPLED_ROWS: usize = 1000;
/// The assumed size of a decoded row. It is small, so that row counts are rarely underestimated.
const ROW_BYTES: u64 = 16;
/// The whole-row column of formats that have named columns.
pub const WHOLE_ROW: &str = "$1";

/// The source file of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageFile {
    /// The path relative to the stage, as users see it.
    pub name: String,
    /// Milliseconds since 1970.
    pub last_modified_ms: i64,
    /// The Hive partition values in its path.
    pub folders: Vec<HivePartitionValue>,
}

impl StageFile {
    pub fn new(scan: &StageScan, task: &FileTask) -> Self {
        Self {
            name: task.name.clone(),
            last_modified_ms: task.last_modified_ms,
            folders: hive_partitions::path_values(scan, task),
        }
    }
}

/// Some rows of a stage file.
#[derive(Debug, Clone)]
pub struct StageBatch {
    pub file: Arc<StageFile>,
    /// The decoded rows and the rejects.
    pub rows: DecodedBatch,
}

/// The rows of stage files, in file order.
pub type Batches = BoxStream<'static, Result<StageBatch>>;

/// Reads stage files. This is the interface through which queries use the `read` module.
#[async_trait]
pub trait StageReader: Send + Sync + 'static {
    /// Returns the named columns of the files. CSV and TSV use their headers, and JSON uses a sample. Other formats use the
    /// first file, or all files if MISSING_FIELD_AS is not ERROR.
    ///
    /// # Errors
    /// Fails if no file can be read, or if the schemas are incompatible.
    async fn infer(&self, scan: &StageScan) -> Result<Vec<(String, SqlType)>>;

    /// Returns the merged columns of the files. For text files, uses the first `max_records` records of each.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    async fn describe(&self, scan: &StageScan, max_records: usize) -> Result<Vec<InferredColumn>>;

    /// Like [`StageReader::describe`], with all that the values show.
    async fn profile(&self, _: &StageScan, _max_records: usize) -> Result<SampleProfile> {
        Err(Error::not_supported("profiling files with this reader"))
    }

    /// Detects the format from the first bytes of the first `files` files, as far as the scan's format leaves it unspecified.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is not tabular.
    async fn look(&self, scan: &StageScan, files: usize) -> Result<Vec<FormatDetection>>;

    /// Like [`StageReader::look`], but also returns the first record of each file if the reader reports it.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is not tabular.
    async fn detect(&self, scan: &StageScan, files: usize) -> Result<Vec<FileDetection>> {
        let detection =
            |file: FormatDetection| FileDetection { name: file.name, detection: file.look.into() };
        Ok(self.look(scan, files).await?.into_iter().map(detection).collect())
    }

    /// Returns information from the footers of Parquet files.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is not a Parquet file.
    async fn inspect_parquet(&self, scan: &StageScan) -> Result<Vec<ParquetInfo>>;

    /// Streams the rows of the files in order. For Parquet files, the filter is applied where possible. Dropping the stream
    /// stops the reads.
    fn read(&self, scan: StageScan, spec: DecodeSpec, filter: Option<Arc<dyn RowFilter>>) -> Batches;
}

/// The format of a stage scan.
///
/// # Errors
/// Returns an internal error if the message has no valid format.
pub(crate) fn file_format(scan: &StageScan) -> Result<FileFormat> {
    serde_json::from_str(&scan.file_format)
        .map_err(|e| Error::internal(format!("the file format of a stage cannot be read: {e}")))
}

/// Returns the scan with a format. If it has none, the format is detected from the first file, and that result is returned too.
///
/// # Errors
/// Fails like [`StageReader::look`].
pub(crate) async fn with_format(
    scan: &StageScan,
    reader: &dyn StageReader,
) -> Result<(StageScan, Option<FileDetection>)> {
    let mut scan = scan.clone();
    let mut detected = None;
    if scan.file_format.is_empty() {
        // Self-describing formats are recognized by file name, which saves a request.
        let first = scan.files.iter().find(|file| file.size > 0);
        let by_name =
            first.and_then(|file| FormatKind::of_path(&file.path)).filter(|kind| kind.says_columns());
        let format = match by_name {
            Some(kind) => Some(FileFormat::defaults(kind)),
            None => {
                detected = reader.detect(&scan, 1).await?.pop();
                detected.as_ref().map(|file| file.detection.look.format.clone())
            }
        };
        // If there are no files, any format works.
        let mut format = format.unwrap_or_else(|| FileFormat::defaults(FormatKind::Parquet));
        // A query is written for the top-level objects and the plain fields, unless its format says otherwise.
        format.record_path.clear();
        keep_log_fields(&mut format);
        scan.file_format = serde_json::to_string(&format)
            .map_err(|e| Error::internal(format!("a file format cannot be encoded: {e}")))?;
    }
    Ok((scan, detected))
}

/// The columns of the first file that a load would infer as numbers or times, by position and by name.
async fn typed_cells(
    scan: &StageScan,
    format: &FileFormat,
    mentions: &Mentions,
    reader: &dyn StageReader,
) -> Vec<(ColumnSource, CellType)> {
    if !mentions.may_compare || !format.kind.is_delimited() && format.kind != FormatKind::Xlsx {
        return Vec::new();
    }
    let files = scan.files.iter().filter(|file| file.size > 0).take(1).cloned().collect();
    // The query reports what is wrong with the file.
    let fields =
        reader.profile(&StageScan { files, ..scan.clone() }, SAMPLED_ROWS).await.unwrap_or_default().fields;
    let policy = TypePolicy::new(&fields);
    let mut cells = Vec::new();
    for (index, field) in fields.into_iter().enumerate() {
        if let Some(ty) = CellType::of(&policy.new_column(&field).ty) {
            cells.extend([(ColumnSource::Position(index), ty), (ColumnSource::Name(field.name), ty)]);
        }
    }
    cells
}

/// Whether this is a generated name for an unnamed column, such as `c1`.
fn is_made_up(name: &str) -> bool {
    let digits = name.strip_prefix(['c', 'C']);
    digits.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The n of `$n`.
pub fn position(name: &str) -> Option<usize> {
    let digits = name.strip_prefix('$')?;
    digits.parse().ok().filter(|n| (1..=MAX_POSITION).contains(n))
}

/// The source of a column's values.
#[derive(Debug, Clone)]
enum StageColumnSource {
    Decoded(Box<OutputColumn>),
    File(FileColumn),
    /// A path of the whole row, which is this column.
    RowPath(Box<OutputColumn>, Vec<PathStep>),
}

/// A stage, or some files of it.
#[derive(Clone)]
pub struct StageTable {
    scan: StageScan,
    format: FileFormat,
    field_format: Option<FieldFormat>,
    typed_cells: Vec<(ColumnSource, CellType)>,
    header_notes: Vec<Note>,
    cast: CastOptions,
    /// The expected columns that each file is checked against.
    expected: Option<Arc<ExpectedColumns>>,
    /// The number of fields that `*` selects from records without a header.
    star_fields: Option<usize>,
    schema: SchemaRef,
    sources: Vec<StageColumnSource>,
    reader: Arc<dyn StageReader>,
    scan_start_us: i64,
    io: Handle,
}

impl fmt::Debug for StageTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StageTable({} files, {})", self.scan.files.len(), self.format.kind)
    }
}

impl StageTable {
    /// Finds the columns of the files.
    pub(crate) async fn open(
        scan: StageScan,
        cast: CastOptions,
        mentions: &Mentions,
        reader: Arc<dyn StageReader>,
        io: Handle,
    ) -> Result<(Self, RelationColumns)> {
        let is_detected = scan.file_format.is_empty();
        let (scan, detected) = with_format(&scan, reader.as_ref()).await?;
        let format = file_format(&scan)?;
        if is_detected {
            titles::check(&scan, &format, reader.as_ref()).await?;
        }
        let header_notes = match &detected {
            Some(first) => header_guesses::notes(&scan, first, mentions, reader.as_ref()).await?,
            None => Vec::new(),
        };
        let mut columns =
            RelationColumns { is_of_files: !scan.files.is_empty(), ..RelationColumns::default() };
        let mut fields = Vec::new();
        let mut sources = Vec::new();
        let (mut expected, mut star_fields) = (None, None);
        let inferred = match mentions.needs_field_types && format.kind.is_delimited() && format.parse_header {
            true => reader.profile(&scan, usize::MAX).await?.fields,
            false => Vec::new(),
        };
        let policy = TypePolicy::new(&inferred);
        let mut add = |name: String, ty: SqlType, source: StageColumnSource, hidden: bool| {
            if hidden {
                columns.hidden.insert(name.clone());
            }
            columns.columns.push(name.clone());
            let field = ty.to_field(&name, true);
            fields.push(match &source {
                StageColumnSource::Decoded(column) if format.kind.is_delimited() => {
                    let profile = inferred.iter().find(|profile| profile.name == column.name);
                    of_text_file(field, profile.map(|profile| policy.new_column(profile).ty).as_ref())
                }
                _ => field,
            });
            sources.push(source);
        };
        let decoded = |name: &str, ty: Option<SqlType>, source: ColumnSource| {
            StageColumnSource::Decoded(Box::new(OutputColumn {
                name: name.to_owned(),
                ty,
                source,
                nullable: true,
                has_default: false,
            }))
        };
        if format.kind.is_delimited() {
            let last = mentions.names.iter().filter_map(|name| position(name)).max().unwrap_or(0);
            for n in 1..=last {
                let name = format!("${n}");
                let source = decoded(&name, Some(SqlType::String), ColumnSource::Position(n - 1));
                add(name, SqlType::String, source, format.parse_header || mentions.star);
            }
        }
        let needs_all = mentions.star || mentions.joins_by_name;
        if format.is_positional() {
            // `c1`, `c2`, …, as `infer_schema` names them.
            if needs_all || mentions.names.iter().any(|name| is_made_up(name)) {
                for (index, (name, ty)) in reader.infer(&scan).await?.into_iter().enumerate() {
                    let source = decoded(&name, Some(ty.clone()), ColumnSource::Position(index));
                    star_fields = mentions.star.then_some(index + 1);
                    add(name, ty, source, false);
                }
            }
        } else {
            let is_named = |name: &String| match format.kind.is_delimited() {
                true => position(name).is_none() && Metadata::of_name(name).is_none(),
                false => name != WHOLE_ROW && Metadata::of_name(name).is_none(),
            };
            let named = needs_all || mentions.names.iter().any(is_named);
            if named && !scan.files.is_empty() {
                let found = reader.infer(&scan).await?;
                if mentions.star && found.len() > MAX_DISPLAYED {
                    let files: Vec<&str> = scan.files.iter().take(1).map(|file| file.name.as_str()).collect();
                    return Err(Error::exhausted(format!(
                        "file '{}' has {} columns; * can expand to at most {MAX_DISPLAYED}",
                        files.concat(),
                        found.len()
                    ))
                    .hint("list the columns, or select $1 for the whole row"));
                }
                // If columns are not merged, those of the first file apply to all files.
                let first = scan.files.iter().find(|file| file.size > 0);
                if let Some(first) = first
                    && (format.kind.is_json() || format.missing_field_as == MissingFieldAs::Error)
                {
                    let names = || found.iter().map(|(name, _)| name.clone()).collect();
                    let all = mentions.star.then(names);
                    expected = Some(Arc::new(ExpectedColumns::Shared { of: first.name.clone(), all }));
                }
                let planned = planned_names(found.iter().map(|(name, _)| name.as_str()));
                for ((name, ty), planned) in found.into_iter().zip(planned) {
                    let source = decoded(&name, Some(ty.clone()), ColumnSource::Name(name.clone()));
                    add(planned, ty, source, false);
                }
            }
            if mentions.names.contains(WHOLE_ROW) && !format.kind.is_delimited() {
                let source = decoded(WHOLE_ROW, Some(SqlType::Variant), ColumnSource::WholeRow);
                add(WHOLE_ROW.to_owned(), SqlType::Variant, source, true);
            }
        }
        for (name, metadata) in Metadata::ALL {
            if mentions.names.iter().any(|mentioned| mentioned.eq_ignore_ascii_case(name)) {
                let source = StageColumnSource::File(FileColumn::Metadata(metadata));
                add(name.to_owned(), metadata.sql_type(), source, true);
            }
        }
        let is_mentioned =
            |name: &str| needs_all || mentions.names.iter().any(|other| is_same_name(other, name));
        for (name, ty) in hive_partitions::columns_of(&scan) {
            let planned = name.to_lowercase();
            // Columns in the files take precedence.
            if is_mentioned(&name) && !columns.columns.contains(&planned) {
                fields.push(ty.to_field(&planned, true));
                columns.columns.push(planned);
                sources
                    .push(StageColumnSource::File(FileColumn::Folder(HivePartitionColumn::new(&name, ty))));
            }
        }
        // A preview shows rows that lack a field, unless the format declares them to be errors.
        let mut format = format;
        let says = |option: &str| format.explicit.iter().any(|set| set == option);
        if format.kind.is_json() && !says("MISSING_FIELD_AS") {
            format.missing_field_as = MissingFieldAs::Null;
        }
        let table = Self {
            field_format: if is_detected {
                FieldFormat::detected(&format)
            } else {
                FieldFormat::declared(&format)
            },
            typed_cells: typed_cells(&scan, &format, mentions, reader.as_ref()).await,
            header_notes,
            scan,
            format,
            cast,
            expected,
            star_fields,
            schema: Arc::new(Schema::new(fields)),
            sources,
            reader,
            scan_start_us: chrono::Utc::now().timestamp_micros(),
            io,
        };
        Ok((table, columns))
    }

    pub(crate) fn origin(&self, column: &str) -> Origin {
        let Some(format) = self.field_format.clone() else { return Origin::Other };
        match self.schema.index_of(column).map(|index| &self.sources[index]) {
            Ok(StageColumnSource::Decoded(column)) => {
                match self.typed_cells.iter().find(|(source, _)| *source == column.source) {
                    Some((_, ty)) => Origin::Cell(format, *ty),
                    None => Origin::Field(format),
                }
            }
            Ok(StageColumnSource::File(FileColumn::Folder(_))) => {
                Origin::Field(format.after(Edit::Normalize))
            }
            _ => Origin::Other,
        }
    }

    /// Adds a column for each named path, if `column` is a whole row whose paths the decoder can extract.
    pub(crate) fn with_paths(&self, column: &str, paths: &[(String, Vec<PathStep>)]) -> Option<Self> {
        let StageColumnSource::Decoded(row) = &self.sources[self.schema.index_of(column).ok()?] else {
            return None;
        };
        (row.source == ColumnSource::WholeRow && DecodeSpec::has_row_paths(self.format.kind)).then(|| {
            let (mut fields, mut sources) = (self.schema.fields().to_vec(), self.sources.clone());
            for (name, steps) in paths {
                fields.push(Arc::new(SqlType::Variant.to_field(name, true)));
                sources.push(StageColumnSource::RowPath(row.clone(), steps.clone()));
            }
            Self { schema: Arc::new(Schema::new(fields)), sources, ..self.clone() }
        })
    }

    /// Whether these columns include all that the files name.
    fn are_all_named(&self, sources: &[StageColumnSource]) -> bool {
        let is_named = |source: &&StageColumnSource| matches!(source, StageColumnSource::Decoded(column) if matches!(column.source, ColumnSource::Name(_)));
        sources.iter().filter(is_named).count() == self.sources.iter().filter(is_named).count()
    }

    /// The planned column names and their spellings in the files.
    pub(crate) fn spelling(&self) -> Vec<(String, String)> {
        let spelt = self.sources.iter().zip(self.schema.fields()).map(|(source, field)| match source {
            StageColumnSource::Decoded(column) => column.name.clone(),
            StageColumnSource::File(FileColumn::Metadata(_)) | StageColumnSource::RowPath(..) => {
                field.name().clone()
            }
            StageColumnSource::File(FileColumn::Folder(column)) => column.folder.clone(),
        });
        self.schema.fields().iter().map(|field| field.name().clone()).zip(spelt).collect()
    }
}

impl Scan for StageTable {
    async fn plan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> ScanResult {
        let wanted: Vec<usize> =
            projection.map(<[_]>::to_vec).unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let schema = Arc::new(self.schema.project(&wanted)?);
        let files = self.wanted_files(state, filters);
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let sources: Vec<StageColumnSource> =
            wanted.iter().filter_map(|index| self.sources.get(*index)).cloned().collect();
        let filter = self.filter(state, filters, &sources, &schema);
        let columns = sources
            .iter()
            .filter_map(|source| match source {
                StageColumnSource::Decoded(column) => Some(column.as_ref().clone()),
                StageColumnSource::File(_) | StageColumnSource::RowPath(..) => None,
            })
            .collect();
        let mut spec = DecodeSpec::new(self.format.clone(), columns);
        let paths = RowPaths::request(&sources, &mut spec);
        spec.case_sensitive = self.scan.case_sensitive;
        spec.cast = self.cast.clone();
        // A JSON field beyond the sample matters only if the columns of the * are used.
        spec.expected =
            self.expected.clone().filter(|_| !self.format.kind.is_json() || self.are_all_named(&sources));
        if self.star_fields.is_some_and(|fields| fields <= spec.columns.len()) {
            // Longer records are accepted, with a warning.
            (spec.record_fields, spec.format.error_on_column_count_mismatch) = (self.star_fields, false);
        }
        spec.sampled = self.format.kind.is_json();
        if let Some(limit) = limit {
            spec.batch_rows = spec.batch_rows.min(limit.max(1));
        }
        // For a small LIMIT, one reader is better than one per core.
        let partitions = if limit.is_some() { 1 } else { state.config().target_partitions() };
        let groups = spread(&self.scan, &files, partitions);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(groups.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let progress = ScanProgress::of(state);
        progress.add_notes(self.header_notes.iter().cloned());
        files.iter().for_each(|file| progress.plan(file.size));
        Ok(Arc::new(StageExec {
            groups,
            progress,
            begun: Mutex::default(),
            spec,
            filter,
            sources,
            paths,
            cast: self.cast.clone(),
            schema,
            reader: Arc::clone(&self.reader),
            scan_start_us: self.scan_start_us,
            io: self.io.clone(),
            properties: Arc::new(properties),
        }))
    }
}

impl TableProvider for StageTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_of!();

    fn statistics(&self) -> Option<Statistics> {
        let bytes = decoded_bytes(&self.scan.files, &self.format);
        Some(estimated_size(&self.schema, bytes / ROW_BYTES, bytes))
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        let is_of_file = |name: &str| {
            let source = self.schema.index_of(name).ok().and_then(|index| self.sources.get(index));
            matches!(source, Some(StageColumnSource::File(_)))
        };
        let pushdown = |filter: &&Expr| match self.format.kind {
            FormatKind::Parquet => TableProviderFilterPushDown::Inexact,
            _ if filter.column_refs().iter().all(|column| is_of_file(&column.name)) => {
                TableProviderFilterPushDown::Inexact
            }
            _ => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(pushdown).collect())
    }
}

impl StageTable {
    /// The files that may have rows that match all filters.
    fn wanted_files(&self, state: &dyn Session, filters: &[Expr]) -> Vec<FileTask> {
        let columns: Vec<(usize, &FileColumn)> = (0..)
            .zip(&self.sources)
            .filter_map(|(index, source)| match source {
                StageColumnSource::File(column) => Some((index, column)),
                StageColumnSource::Decoded(_) | StageColumnSource::RowPath(..) => None,
            })
            .collect();
        let judged = || {
            let condition = conjunction(filters.iter().cloned()).filter(|_| !columns.is_empty())?;
            let schema = DFSchema::try_from(Arc::clone(&self.schema)).ok()?;
            let condition = state.create_physical_expr(condition, &schema).ok()?;
            let tasks = self.scan.files.iter();
            let files: Vec<Arc<StageFile>> =
                tasks.map(|task| Arc::new(StageFile::new(&self.scan, task))).collect();
            wanted_files(&condition, &self.schema, &columns, &files, &self.cast)
        };
        let files = self.scan.files.iter();
        match judged() {
            Some(wanted) => {
                files.zip(wanted).filter(|(_, wanted)| *wanted).map(|(file, _)| file.clone()).collect()
            }
            None => files.cloned().collect(),
        }
    }

    /// The part of the filters that the decoder can apply. All filters are evaluated again above the scan.
    fn filter(
        &self,
        state: &dyn Session,
        filters: &[Expr],
        sources: &[StageColumnSource],
        schema: &SchemaRef,
    ) -> Option<Arc<dyn RowFilter>> {
        let condition =
            conjunction(filters.iter().cloned()).filter(|_| self.format.kind == FormatKind::Parquet)?;
        let columns = DFSchema::try_from(Arc::clone(schema)).ok()?;
        let condition = state.create_physical_expr(condition, &columns).ok()?;
        let mut decoded = 0..;
        let decoded: Vec<Option<usize>> = sources
            .iter()
            .map(|source| match source {
                StageColumnSource::Decoded(_) => decoded.next(),
                StageColumnSource::File(_) | StageColumnSource::RowPath(..) => None,
            })
            .collect();
        row_filter(&condition, schema, &decoded)
    }
}

/// The paths that a scan returns, and the decoded column that has them.
#[derive(Clone)]
struct RowPaths {
    paths: Arc<PathSet>,
    column: usize,
}

impl RowPaths {
    /// Leaves the extraction to the decoder, unless the scan also returns the whole row.
    fn request(sources: &[StageColumnSource], spec: &mut DecodeSpec) -> Option<Self> {
        let wanted = sources.iter().filter_map(|source| match source {
            StageColumnSource::RowPath(row, steps) => Some((row.as_ref(), steps)),
            _ => None,
        });
        let (row, _) = wanted.clone().next()?;
        let whole = spec.columns.iter().position(|column| column == row);
        let form = if whole.is_some() { Form::AsWritten } else { Form::Sorted };
        let paths = PathSet::new(wanted.map(|(_, steps)| Path { steps: steps.clone(), form }));
        if whole.is_none() {
            spec.columns.push(row.clone());
            spec.row_paths = Some(Arc::clone(&paths));
        }
        Some(Self { paths, column: whole.unwrap_or(spec.columns.len() - 1) })
    }
}

/// Estimates the size of all columns of the files.
fn decoded_bytes<'a>(files: impl IntoIterator<Item = &'a FileTask>, format: &FileFormat) -> u64 {
    let is_packed = format.kind.says_columns()
        || format.kind == FormatKind::Xlsx
        || !matches!(format.compression, Compression::Auto | Compression::None);
    let of_file = |file: &FileTask| match is_packed || Compression::of_path(&file.path) != Compression::None {
        true => file.size.saturating_mul(PACKED),
        false => file.size,
    };
    files.into_iter().map(of_file).fold(0, u64::saturating_add)
}

/// Splits the files into consecutive groups of similar size, so that a single partition preserves file order.
fn spread(scan: &StageScan, files: &[FileTask], partitions: usize) -> Vec<StageScan> {
    let total: u64 = files.iter().map(|file| file.size + 1).sum();
    let share = total.div_ceil(partitions.max(1) as u64).max(1);
    let mut groups: Vec<StageScan> = Vec::new();
    let mut used = share;
    for file in files {
        if used >= share {
            groups.push(StageScan {
                files: Vec::new(),
                storage: scan.storage.clone(),
                file_format: scan.file_format.clone(),
                ..*scan
            });
            used = 0;
        }
        if let Some(group) = groups.last_mut() {
            group.files.push(file.clone());
        }
        used += file.size + 1;
    }
    groups
}

pub(crate) struct StageExec {
    groups: Vec<StageScan>,
    progress: Arc<ScanProgress>,
    /// The stream of the first partition, if its first rows have already been read.
    begun: Mutex<Option<Batches>>,
    spec: DecodeSpec,
    filter: Option<Arc<dyn RowFilter>>,
    sources: Vec<StageColumnSource>,
    paths: Option<RowPaths>,
    cast: CastOptions,
    schema: SchemaRef,
    reader: Arc<dyn StageReader>,
    scan_start_us: i64,
    io: Handle,
    properties: Arc<PlanProperties>,
}

impl StageExec {
    /// Estimates the size of the result without reading.
    pub(crate) fn decoded_bytes(&self) -> usize {
        let files = self.groups.iter().flat_map(|group| &group.files);
        usize::try_from(decoded_bytes(files, &self.spec.format)).unwrap_or(usize::MAX)
    }

    /// Estimates the bytes per row from the first rows. They are kept for [`ExecutionPlan::execute`].
    pub(crate) async fn row_bytes(&self) -> usize {
        let Some(scan) = self.groups.first() else { return 0 };
        let mut batches = self.read(scan.clone()).fuse();
        let first = batches.next().await;
        let taken = first.as_ref().and_then(|batch| batch.as_ref().ok()).map_or(0, |batch| {
            // Do not count buffer space beyond the batch's values.
            let columns = batch.rows.batch.columns().iter();
            let bytes =
                columns.filter_map(|column| column.to_data().get_slice_memory_size().ok()).sum::<usize>();
            bytes / batch.rows.batch.num_rows().max(1)
        });
        *self.begun.lock() = Some(stream::iter(first).chain(batches).boxed());
        taken
    }

    /// Reads start on the I/O runtime, which owns their stores.
    fn read(&self, scan: StageScan) -> Batches {
        let _entered = self.io.enter();
        let cursor = |file: &FileTask| (file.name.clone(), self.progress.begin(0..file.size));
        let mut cursors = scan.files.iter().map(cursor).collect::<Vec<_>>().into_iter().peekable();
        let count = move |batch: &StageBatch| {
            // The preceding files are done.
            while cursors.next_if(|(name, _)| *name != batch.file.name).is_some() {}
            if let Some((_, cursor)) = cursors.peek_mut() {
                cursor.advance_by(batch.rows.input_bytes);
            }
        };
        let notes = StageNotes::new(&scan.files, Arc::clone(&self.progress));
        let spec = DecodeSpec { findings: Some(Arc::clone(&notes.findings)), ..self.spec.clone() };
        notes.after(self.reader.read(scan, spec, self.filter.clone()).inspect_ok(count).boxed())
    }
}

impl fmt::Debug for StageExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StageExec({} groups of files)", self.groups.len())
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let files: usize = self.groups.iter().map(|group| group.files.len()).sum();
        let columns: Vec<&str> = self.schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(
            f,
            "StageExec: format={}, files={files}, columns=[{}]{}",
            self.spec.format.kind,
            columns.join(", "),
            if self.filter.is_some() { ", filtered" } else { "" }
        )
    }
}

impl ExecutionPlan for StageExec {
    fn name(&self) -> &str {
        "StageExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let scan =
            self.groups.get(partition).cloned().ok_or_else(|| {
                DataFusionError::Internal(format!("a stage scan has no partition {partition}"))
            })?;
        let (sources, schema, cast) = (self.sources.clone(), Arc::clone(&self.schema), self.cast.clone());
        let (start, format, paths) = (self.scan_start_us, self.spec.format.clone(), self.paths.clone());
        let begun = if partition == 0 { self.begun.lock().take() } else { None };
        let stream = begun.unwrap_or_else(|| self.read(scan));
        let finds_new_fields = format.kind.is_json() && self.spec.expected.is_some();
        let stream = stream.flat_map(move |batch| {
            let before = batch.as_ref().ok().filter(|_| finds_new_fields).and_then(rows_before_error);
            stream::iter(before.map(Ok).into_iter().chain([batch]))
        });
        let stream = stream.map(move |batch| {
            batch
                .and_then(|batch| assemble(&batch, &sources, paths.as_ref(), &schema, start, &cast, &format))
                .map_err(to_datafusion)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), stream)))
    }
}

/// Whether errors give the number of their record, because many records may share a line.
pub fn names_elements(format: &FileFormat) -> bool {
    matches!(format.kind, FormatKind::Json | FormatKind::Xml) || !format.record_path.is_empty()
}

/// The rows before a batch's first error, which may be all that a LIMIT needs.
fn rows_before_error(batch: &StageBatch) -> Option<StageBatch> {
    let first = batch.rows.errors.first()?.row;
    let count = batch.rows.row_numbers.partition_point(|row| *row < first);
    let mut before = batch.clone();
    before.rows.batch = batch.rows.batch.slice(0, count);
    before.rows.row_numbers.truncate(count);
    before.rows.errors.clear();
    (count > 0).then_some(before)
}

fn assemble(
    batch: &StageBatch,
    sources: &[StageColumnSource],
    paths: Option<&RowPaths>,
    schema: &SchemaRef,
    scan_start_us: i64,
    cast: &CastOptions,
    format: &FileFormat,
) -> Result<RecordBatch> {
    if let Some(error) = batch.rows.errors.first() {
        let mut error = error.clone();
        error.locate(batch.rows.member.as_ref(), names_elements(format));
        return Err(Error::bad_data(format!(
            "file '{}', {} {}: {}",
            batch.file.name,
            format.kind.unit(),
            error.line,
            error.message
        ))
        .diagnosed(Diagnostic::from(Code::FILE_ERROR).with_file(&batch.file.name).with_line(error.line)));
    }
    let mut decoded = batch.rows.batch.columns().iter();
    let extracted =
        paths.and_then(|row| Some(row.paths.extract(batch.rows.batch.columns().get(row.column)?)));
    let mut extracted = extracted.transpose()?.into_iter().flatten();
    let columns = sources
        .iter()
        .zip(schema.fields())
        .map(|(source, field)| match source {
            StageColumnSource::File(column) => {
                let rows = &batch.rows.row_numbers;
                match column.values(&batch.file, batch.rows.member.as_ref(), rows, scan_start_us, cast)? {
                    HivePartitionValues::Present(values) => Ok(values),
                    HivePartitionValues::Absent => Ok(new_null_array(field.data_type(), rows.len())),
                    HivePartitionValues::Invalid(why) => Err(Error::bad_data(why.to_string())
                        .diagnosed(why.diagnostic())
                        .in_file(&batch.file.name)),
                }
            }
            StageColumnSource::RowPath(..) => {
                extracted.next().ok_or_else(|| Error::internal("a decoder omitted a path"))
            }
            StageColumnSource::Decoded(_) => {
                let column = decoded.next().ok_or_else(|| Error::internal("a decoder omitted a column"))?;
                if column.data_type() == field.data_type() || *field.data_type() == DataType::Null {
                    return Ok(Arc::clone(column));
                }
                stevedore_compute::storage_types::convert(column, field.data_type())
            }
        })
        .collect::<Result<Vec<ArrayRef>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.rows.row_numbers.len()));
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
        .map_err(|e| Error::internal(format!("a stage file's batch does not match its schema: {e}")))
}

#[cfg(test)]
mod tests;
