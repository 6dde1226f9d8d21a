//! Turns decoded rows into table rows: applies the SELECT of a COPY, casts to the target types, fills in defaults and enforces
//! NOT NULL and CHECK constraints.
//!
//! This module decides what to decode (only the columns that are used, directly in their final type if the result is the same),
//! evaluates expressions on batches, and finds the rows that fail. It takes the source of a COPY and the table. It returns
//! batches with every table column in order, and the rejected rows with their lines and messages.
//!
//! A bad row never fails a batch. A transform never aggregates, joins or sorts: both the coordinator and the compilation here
//! reject such queries.

mod aliases;
mod analyze;
mod checks;
mod compile;
mod defaults;
mod empty_file;
mod evaluate;
mod expand;
mod file_constants;
mod file_warnings;
mod input;
mod paths;
mod reads;
mod rows;
mod rules;
mod select;
mod sources;
mod star;
mod text_order;
mod typed_values;

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
pub(crate) use checks::Checks;
pub(crate) use compile::target_columns;
use datafusion::physical_expr::PhysicalExpr;
pub use defaults::DefaultValue;
pub(crate) use defaults::zero_text;
pub(crate) use expand::ExpandingRows;
pub(crate) use rows::{BadRow, RejectedRow, TableRows};
pub(crate) use rules::LoadRules;
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_decode::binding::Contract;
use stevedore_decode::parquet::{
    ColumnDefaults, EncodedRowGroup, MIN_ROWS, ParquetLayout, PassthroughTarget, RowFilter, ValuesOf,
};
use stevedore_decode::spec::{CastOptions, DecodeSpec, DecodedBatch, SharedColumn};
use stevedore_files::read::FileDefaults;
use stevedore_query::scans::file_columns::{FileColumn, wanted_files};
use stevedore_query::scans::hive_partitions::{HivePartitionColumn, HivePartitionValues, is_same_name};
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_types::file_format::FileFormat;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

/// The inputs for compiling a transform.
#[derive(Debug, Clone, Copy)]
pub struct TransformRequest<'a> {
    pub format: &'a FileFormat,
    /// COLUMN_MATCH_MODE = CASE_SENSITIVE.
    pub case_sensitive: bool,
    /// The rendered `SELECT … FROM "<relation>" [WHERE …]`. If empty, columns match by name or position.
    pub sql: &'a str,
    /// The name of the relation in `sql`.
    pub relation: &'a str,
    /// The files' columns, for formats with an embedded schema (Parquet, ORC, Avro) when `sql` is not empty. NDJSON columns are
    /// VARIANT.
    pub source_columns: &'a [(String, SqlType)],
    pub table: &'a TableSchema,
    /// The table columns that the source columns map to, in order. Empty means all.
    pub field_ids: &'a [i32],
    /// The statement's settings.
    pub settings: &'a HashMap<String, String>,
    /// DISABLE_VARIANT_CHECK.
    pub disable_variant_check: bool,
    /// LOSSLESS. It applies to the casts into table columns; an explicit cast in the SELECT may still change a value.
    pub lossless: bool,
    /// Schema evolution is enabled, and the table already includes the new columns found so far.
    pub evolves: bool,
    /// The Hive partition columns in the files' paths.
    pub folders: &'a HivePartitions,
}

/// The Hive partition columns of a set of files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct HivePartitions {
    pub names: Vec<String>,
    /// For CSV and TSV: records have a field for every target column except these.
    pub records_lack_them: bool,
}

impl HivePartitions {
    /// The key that provides a column or field, under its name or an alias.
    pub(crate) fn key_for(&self, column: &str, contract: &Contract, case_sensitive: bool) -> Option<&str> {
        contract.names_of(column).find_map(|name| {
            let mut keys = self.names.iter().map(String::as_str);
            keys.find(|key| if case_sensitive { *key == name } else { is_same_name(key, name) })
        })
    }
}

/// A decoded column whose value comes from the path if a file lacks it.
#[derive(Debug)]
struct PathFallback {
    /// Its index among the decoded columns.
    column: usize,
    folder: HivePartitionColumn,
}

/// A compiled transform. Cheap to share between the batches of a slice.
#[derive(Debug)]
pub struct Transform {
    spec: DecodeSpec,
    /// Appended to the decoded columns, in order.
    file_columns: Vec<FileColumn>,
    path_fallbacks: Vec<PathFallback>,
    /// The schema that the filter sees: the decoded columns, the per-file columns, then JSON paths.
    input: SchemaRef,
    paths: paths::PathExtraction,
    filter: Option<Arc<dyn PhysicalExpr>>,
    /// Each FLATTEN or `unnest`, which follow the filter. The outputs read the rows of the last.
    levels: Vec<expand::Level>,
    /// Set when a level finds a value without elements.
    has_empty_expansions: Arc<AtomicBool>,
    /// The part of the filter that the decoder can apply.
    row_filter: Option<Arc<dyn RowFilter>>,
    /// Whether `row_filter` is the entire filter.
    is_filtered_by_decoder: bool,
    /// Maps each table column to its decoded column, or to `None` for its default. `None` if any column is computed.
    decoded_columns: Option<Vec<Option<usize>>>,
    /// For each decoded column, the name of its table column, if it is decoded for exactly one.
    decoded_for: Vec<Option<String>>,
    /// One for each column of the table.
    outputs: Vec<Output>,
    checks: Checks,
    schema: SchemaRef,
    /// By column index, the storage type that values must also fit. Empty if there are no such constraints.
    foreign_types: Vec<Option<DataType>>,
    cast: CastOptions,
    scan_start_us: i64,
}

/// How a table column is computed.
#[derive(Debug)]
struct Output {
    column: Column,
    /// Its one-based number in messages.
    number: usize,
    source: OutputSource,
    default: Option<DefaultValue>,
    /// In a reload, the default would make an old change the latest one.
    is_default_refused: bool,
    cast: CastOptions,
}

#[derive(Debug)]
enum OutputSource {
    /// An expression over the input. `direct` is set if it is just a decoded column, whose rows may request the default.
    /// `format` applies when the result is cast to the column's type.
    Expression {
        expr: Arc<dyn PhysicalExpr>,
        direct: Option<usize>,
        format: Option<FieldFormat>,
        /// Describes the result. For CASE and `coalesce`, deriving it can cost more than evaluating a batch.
        field: OnceLock<FieldRef>,
    },
    /// No source column maps to this column.
    Default,
}

impl Transform {
    /// The spec to pass to the decoder.
    pub fn spec(&self) -> &DecodeSpec {
        &self.spec
    }

    /// Limits decoded batches to at most `rows` rows.
    #[must_use]
    pub(crate) fn with_batch_rows(mut self, rows: usize) -> Self {
        self.spec.batch_rows = self.spec.batch_rows.min(rows.max(1));
        self
    }

    /// Sets storage types that are narrower than the columns' SQL types. Rows with values that do not fit are rejected.
    #[must_use]
    pub(crate) fn with_foreign_types(mut self, types: Vec<Option<DataType>>) -> Self {
        self.foreign_types = types;
        self
    }

    /// Makes [`TableRows::rejected`] return each row's raw record.
    #[must_use]
    pub(crate) fn with_raw_records(mut self) -> Self {
        self.spec.keeps_records = true;
        self
    }

    /// For a caller that passes decoded batches to the transform without reading their errors.
    #[must_use]
    pub(crate) fn without_decoder_messages(mut self) -> Self {
        self.spec.omits_messages = true;
        self
    }

    pub(crate) fn with_shared_column(mut self, shared: SharedColumn) -> Self {
        self.spec.shared = shared;
        self
    }

    /// For each file, whether any row could pass the WHERE, judging only by Hive partition columns. `None` if the WHERE does
    /// not constrain them.
    pub(crate) fn wanted_files(&self, files: &[Arc<StageFile>]) -> Option<Vec<bool>> {
        let columns: Vec<(usize, &FileColumn)> = (self.spec.columns.len()..)
            .zip(&self.file_columns)
            .filter(|(_, column)| matches!(column, FileColumn::Folder(_)))
            .collect();
        wanted_files(self.filter.as_ref()?, &self.input, &columns, files, &self.cast)
    }

    /// Whether the WHERE excludes the partition values in a file's path. Unlike [`Self::wanted_files`], it includes the columns
    /// for which a record can have its own value, so it only explains why a file that was read gave no rows.
    pub(crate) fn excludes_path(&self, file: &Arc<StageFile>) -> bool {
        let of_path =
            (self.spec.columns.len()..).zip(&self.file_columns).filter_map(|(index, column)| match column {
                FileColumn::Folder(folder) => Some((index, folder)),
                FileColumn::Metadata(_) => None,
            });
        let columns: Vec<(usize, FileColumn)> = of_path
            .chain(self.path_fallbacks.iter().map(|fallback| (fallback.column, &fallback.folder)))
            .filter(|(_, folder)| {
                matches!(folder.values(file, 0, &self.cast), Ok(HivePartitionValues::Present(_)))
            })
            .map(|(index, folder)| (index, FileColumn::Folder(folder.clone())))
            .collect();
        let columns: Vec<_> = columns.iter().map(|(index, column)| (*index, column)).collect();
        let wanted =
            |filter| wanted_files(filter, &self.input, &columns, std::slice::from_ref(file), &self.cast);
        self.filter.as_ref().and_then(wanted).is_some_and(|wanted| wanted == [false])
    }

    /// A filter that the decoder may use to skip rows. The WHERE is still evaluated on the remaining rows.
    pub(crate) fn row_filter(&self) -> Option<&Arc<dyn RowFilter>> {
        self.row_filter.as_ref()
    }

    /// Returns the column mapping for loading row groups column by column. This requires that every table column is a default
    /// or a decoded column of the same type, and that only the decoder filters rows.
    pub(crate) fn stored_target(
        transform: &Arc<Self>,
        layout: Arc<ParquetLayout>,
    ) -> Option<PassthroughTarget> {
        if transform.filter.is_some() && !transform.is_filtered_by_decoder {
            return None;
        }
        let columns = transform.decoded_columns.clone()?;
        let defaults = Arc::clone(transform) as Arc<dyn ColumnDefaults>;
        Some(PassthroughTarget { layout, columns, defaults, least_rows: MIN_ROWS })
    }

    /// Whether [`Transform::as_decoded`] can handle valid rows.
    pub(crate) fn takes_decoded(&self) -> bool {
        self.filter.is_none()
            && self.foreign_types.iter().all(Option::is_none)
            && self.decoded_columns.as_ref().is_some_and(|columns| columns.iter().all(Option::is_some))
    }

    /// Equivalent to [`Transform::table_rows`] for rows that are valid as decoded. Inspects no values.
    pub(crate) fn as_decoded(&self, decoded: &DecodedBatch) -> Option<TableRows> {
        self.checks.is_empty().then(|| self.as_checked(decoded))?
    }

    /// Like [`Transform::as_decoded`], but also for a table with constraints, which makes it CPU-bound.
    pub(crate) fn as_checked(&self, decoded: &DecodedBatch) -> Option<TableRows> {
        let is_good = decoded.errors.is_empty() && decoded.defaulted.iter().all(Option::is_none);
        if !is_good || !self.takes_decoded() {
            return None;
        }
        let columns = self
            .decoded_columns
            .as_ref()?
            .iter()
            .map(|column| decoded.batch.columns().get((*column)?).cloned());
        // This rejects NULL in a NOT NULL column.
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Option<_>>()?).ok()?;
        self.checks.hold(batch.columns()).then(|| TableRows {
            batch,
            row_numbers: decoded.row_numbers.clone(),
            errors: Vec::new(),
            input_bytes: decoded.input_bytes,
            records: None,
            has_lines: self.spec.format.kind.is_text(),
        })
    }

    /// Whether a record can yield several rows, which requires [`ExpandingRows`].
    pub(crate) fn expands(&self) -> bool {
        !self.levels.is_empty()
    }

    /// Like [`Transform::apply`], but also returns the number of each row and the details of rejected rows.
    pub(crate) fn table_rows(&self, decoded: DecodedBatch, file: &StageFile) -> Result<TableRows> {
        if self.expands() {
            return Err(Error::not_supported("FLATTEN or unnest into a single batch"));
        }
        self.as_checked(&decoded).map_or_else(|| evaluate::apply(self, decoded, file), Ok)
    }
}

impl Transform {
    /// The per-file defaults, if any columns take their values from the path.
    pub(crate) fn defaults_of_files(transform: &Arc<Self>, files: &[Arc<StageFile>]) -> Option<FileDefaults> {
        let of_file = |file: &Arc<StageFile>| -> Arc<dyn ColumnDefaults> {
            Arc::new(OfFile { transform: Arc::clone(transform), file: Arc::clone(file) })
        };
        (!transform.path_fallbacks.is_empty()).then(|| FileDefaults(files.iter().map(of_file).collect()))
    }

    fn output(&self, column: usize) -> Result<&Output> {
        let output = self.outputs.get(column);
        output.ok_or_else(|| Error::internal(format!("the table has no column {column}")))
    }

    fn path_fallback(&self, output: &Output) -> Option<&HivePartitionColumn> {
        let OutputSource::Expression { direct: Some(column), .. } = output.source else { return None };
        self.path_fallbacks.iter().find(|fallback| fallback.column == column).map(|fallback| &fallback.folder)
    }
}

impl ColumnDefaults for Transform {
    fn has_checks(&self) -> bool {
        !self.checks.is_empty()
    }

    fn accepts(&self, group: &EncodedRowGroup, values: &ValuesOf<'_>) -> bool {
        self.checks.hold_in_group(group, values)
    }

    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef> {
        let output = self.output(column)?;
        match self.path_fallback(output) {
            Some(_) => Err(Error::internal("the value of a Hive partition column depends on the file")),
            None => evaluate::default_values(output, rows),
        }
    }
}

/// The values for columns that one file lacks.
struct OfFile {
    transform: Arc<Transform>,
    file: Arc<StageFile>,
}

impl ColumnDefaults for OfFile {
    fn has_checks(&self) -> bool {
        self.transform.has_checks()
    }

    fn accepts(&self, group: &EncodedRowGroup, values: &ValuesOf<'_>) -> bool {
        self.transform.accepts(group, values)
    }

    /// Fails if rows would be rejected, because that requires row-by-row loading.
    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef> {
        let output = self.transform.output(column)?;
        let Some(folder) = self.transform.path_fallback(output) else {
            return evaluate::default_values(output, rows);
        };
        match folder.values(&self.file, rows, &self.transform.cast)? {
            HivePartitionValues::Present(values) if output.column.nullable || values.null_count() == 0 => {
                Ok(values)
            }
            _ => Err(Error::bad_data(format!(
                "no directory in the path provides column '{}'",
                output.column.name
            ))),
        }
    }
}

#[cfg(test)]
mod tests;
