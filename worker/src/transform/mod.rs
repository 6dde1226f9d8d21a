//! From decoded rows to rows of the table: the SELECT of a COPY, casts into the target's types, defaults,
//! NOT NULL.
//!
//! Owns: what to ask of the decoder (only the columns that are used, straight in their final type where
//! that is the same), the evaluation of expressions on batches, the finding of the rows that fail.
//! Comes in: the source of a COPY and the table. Goes out: batches with every column of the table, in
//! order, and the rejected rows with line and message. Must never fail a batch because of a row, nor
//! aggregate, join or sort: the coordinator refuses those, and so does compilation here.

mod compile;
mod defaults;
mod evaluate;
mod rules;

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, SchemaRef};
pub(crate) use compile::target_columns;
use datafusion::physical_expr::PhysicalExpr;
pub use defaults::DefaultValue;
pub(crate) use defaults::zero_text;
pub(crate) use rules::LoadRules;
use stevedore_decode::parquet::{ColumnDefaults, MIN_ROWS, ParquetLayout, PassthroughTarget, RowFilter};
use stevedore_decode::spec::{CastOptions, DecodeSpec, DecodedBatch, RowError};
use stevedore_types::file_format::FileFormat;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

pub use crate::compat::in_transform::*;
use crate::query::scans::file_columns::{FileColumn, wanted_files};
use crate::query::scans::hive_partitions::{HivePartitionColumn, HivePartitionValues, is_same_name};
use crate::query::scans::stage_scan::StageFile;
use crate::read::FileDefaults;

/// What a transform is compiled from.
#[derive(Debug, Clone, Copy)]
pub struct TransformRequest<'a> {
    /// The format of the files.
    pub format: &'a FileFormat,
    /// COLUMN_MATCH_MODE = CASE_SENSITIVE.
    pub case_sensitive: bool,
    /// Rendered `SELECT … FROM "<relation>" [WHERE …]`; empty: columns match by name or position.
    pub sql: &'a str,
    /// The name of the relation in it.
    pub relation: &'a str,
    /// The columns of the files, for formats whose files say them (Parquet, ORC, Avro) and where `sql` is
    /// not empty. Columns of NDJSON are VARIANT there.
    pub source_columns: &'a [(String, SqlType)],
    pub table: &'a TableSchema,
    /// The table's columns that the source's columns go to, in order; empty: all.
    pub field_ids: &'a [i32],
    /// Settings of the statement.
    pub settings: &'a HashMap<String, String>,
    /// DISABLE_VARIANT_CHECK.
    pub disable_variant_check: bool,
    /// LOSSLESS: of what goes into the columns of the table. A cast that the SELECT asks for may change a value.
    pub lossless: bool,
    /// The table takes new columns, and has those that are known of.
    pub evolves: bool,
    /// Columns that the folders of the files' paths say.
    pub folders: &'a HivePartitions,
}

/// The folder columns of some files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HivePartitions {
    pub names: Vec<String>,
    /// CSV and TSV: records have a field for each column of the target but these.
    pub records_lack_them: bool,
}

impl HivePartitions {
    /// The folder that says a column of the table.
    pub(crate) fn of_column(&self, column: &Column, case_sensitive: bool) -> Option<&str> {
        let same = |name: &&String| match case_sensitive {
            true => **name == column.name,
            false => is_same_name(name, &column.name),
        };
        self.names.iter().find(same).map(String::as_str)
    }
}

/// A decoded column for which a folder stands in where a file lacks it.
#[derive(Debug)]
struct PathFallback {
    /// Its place among the decoded columns.
    column: usize,
    folder: HivePartitionColumn,
}

/// A compiled transform. Cheap to share between the batches of a slice.
#[derive(Debug)]
pub struct Transform {
    spec: DecodeSpec,
    /// Appended to the decoded columns, in order.
    file_columns: Vec<FileColumn>,
    stand_ins: Vec<PathFallback>,
    /// The schema of the decoded columns and those of the file, as expressions see it.
    input: SchemaRef,
    filter: Option<Arc<dyn PhysicalExpr>>,
    /// What the decoder can do of the filter.
    row_filter: Option<Arc<dyn RowFilter>>,
    /// Whether that is all of it.
    is_filtered_by_decoder: bool,
    /// For each column of the table the decoded one that it is, or none for its default; unless something is computed.
    decoded_columns: Option<Vec<Option<usize>>>,
    /// One for each column of the table.
    outputs: Vec<Output>,
    schema: SchemaRef,
    /// What the values of columns have to be as well, by place; empty: nothing.
    foreign_types: Vec<Option<DataType>>,
    cast: CastOptions,
    scan_start_us: i64,
}

/// How a column of the table is made.
#[derive(Debug)]
struct Output {
    column: Column,
    /// Its number in messages, from 1.
    number: usize,
    source: OutputSource,
    default: Option<DefaultValue>,
    cast: CastOptions,
}

#[derive(Debug)]
enum OutputSource {
    /// An expression over the input; `direct` where it is a column as decoded, which may ask for the default.
    Expression { expr: Arc<dyn PhysicalExpr>, direct: Option<usize> },
    /// No source column goes there.
    Default,
}

/// Rows ready for the writer.
#[derive(Debug, Clone)]
pub struct LoadedBatch {
    /// The good rows: every column of the table, in order.
    pub batch: RecordBatch,
    /// The rejected rows of the decoder and of the transform, by row.
    pub errors: Vec<RowError>,
    /// As [`DecodedBatch::input_bytes`].
    pub input_bytes: u64,
}

impl Transform {
    /// What to ask of the decoder.
    pub fn spec(&self) -> &DecodeSpec {
        &self.spec
    }

    /// The same with batches of so many decoded rows, if they were larger.
    #[must_use]
    pub fn with_batch_rows(mut self, rows: usize) -> Self {
        self.spec.batch_rows = self.spec.batch_rows.min(rows.max(1));
        self
    }

    /// The same for a table whose columns take less than their SQL types: rows with other values are rejected.
    #[must_use]
    pub(crate) fn with_foreign_types(mut self, types: Vec<Option<DataType>>) -> Self {
        self.foreign_types = types;
        self
    }

    /// The schema of the batches: every column of the table, with field ids.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// Whether each file may have rows that pass the WHERE, by what it says of folder columns alone; `None`: nothing.
    pub(crate) fn wanted_files(&self, files: &[Arc<StageFile>]) -> Option<Vec<bool>> {
        let columns: Vec<(usize, &FileColumn)> = (self.spec.columns.len()..)
            .zip(&self.file_columns)
            .filter(|(_, column)| matches!(column, FileColumn::Folder(_)))
            .collect();
        wanted_files(self.filter.as_ref()?, &self.input, &columns, files, &self.cast)
    }

    /// Which rows the decoder may leave out. The filter is evaluated on the others all the same.
    pub fn row_filter(&self) -> Option<&Arc<dyn RowFilter>> {
        self.row_filter.as_ref()
    }

    /// Where each column of the table is a decoded column of its type or a default, and only the decoder drops rows:
    /// which is which, so that row groups may be taken column by column.
    pub fn stored_target(transform: &Arc<Self>, layout: Arc<ParquetLayout>) -> Option<PassthroughTarget> {
        if transform.filter.is_some() && !transform.is_filtered_by_decoder {
            return None;
        }
        let columns = transform.decoded_columns.clone()?;
        let defaults = Arc::clone(transform) as Arc<dyn ColumnDefaults>;
        Some(PassthroughTarget { layout, columns, defaults, least_rows: MIN_ROWS })
    }

    /// Whether [`Transform::as_decoded`] takes good rows.
    pub(crate) fn takes_decoded(&self) -> bool {
        self.filter.is_none()
            && self.foreign_types.iter().all(Option::is_none)
            && self.decoded_columns.as_ref().is_some_and(|columns| columns.iter().all(Option::is_some))
    }

    /// The same as [`Transform::apply`] for rows that are good as they were decoded. Looks at no value.
    pub(crate) fn as_decoded(&self, decoded: &DecodedBatch) -> Option<LoadedBatch> {
        let is_good = decoded.errors.is_empty() && decoded.defaulted.iter().all(Option::is_none);
        if !is_good || !self.takes_decoded() {
            return None;
        }
        let columns = self
            .decoded_columns
            .as_ref()?
            .iter()
            .map(|column| decoded.batch.columns().get((*column)?).cloned());
        // This refuses NULL in a column that is NOT NULL.
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Option<_>>()?).ok()?;
        Some(LoadedBatch { batch, errors: Vec::new(), input_bytes: decoded.input_bytes })
    }

    /// Makes table rows of decoded ones. CPU work.
    ///
    /// # Errors
    /// Only where the batch is not what [`Transform::spec`] asks for, or memory runs out; bad rows are in
    /// the answer.
    pub fn apply(&self, decoded: DecodedBatch, file: &StageFile) -> Result<LoadedBatch> {
        evaluate::apply(self, decoded, file)
    }
}

impl Transform {
    /// The defaults of each file's rows, where folders stand in for columns.
    pub(crate) fn defaults_of_files(transform: &Arc<Self>, files: &[Arc<StageFile>]) -> Option<FileDefaults> {
        let of_file = |file: &Arc<StageFile>| -> Arc<dyn ColumnDefaults> {
            Arc::new(OfFile { transform: Arc::clone(transform), file: Arc::clone(file) })
        };
        (!transform.stand_ins.is_empty()).then(|| FileDefaults(files.iter().map(of_file).collect()))
    }

    fn output(&self, column: usize) -> Result<&Output> {
        let output = self.outputs.get(column);
        output.ok_or_else(|| Error::internal(format!("the table has no column {column}")))
    }

    fn stand_in(&self, output: &Output) -> Option<&HivePartitionColumn> {
        let OutputSource::Expression { direct: Some(column), .. } = output.source else { return None };
        self.stand_ins.iter().find(|stand_in| stand_in.column == column).map(|stand_in| &stand_in.folder)
    }
}

impl ColumnDefaults for Transform {
    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef> {
        let output = self.output(column)?;
        match self.stand_in(output) {
            Some(_) => Err(Error::internal("the value of a Hive partition column depends on the file")),
            None => evaluate::default_values(output, rows),
        }
    }
}

/// What the rows of one file have where it lacks a column.
struct OfFile {
    transform: Arc<Transform>,
    file: Arc<StageFile>,
}

impl ColumnDefaults for OfFile {
    /// Fails where rows are to be rejected, which is done row by row.
    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef> {
        let output = self.transform.output(column)?;
        let Some(folder) = self.transform.stand_in(output) else {
            return evaluate::default_values(output, rows);
        };
        match folder.values(&self.file, rows, &self.transform.cast)? {
            HivePartitionValues::Said(values) if output.column.nullable || values.null_count() == 0 => {
                Ok(values)
            }
            _ => Err(Error::bad_data(format!("no directory in the path provides column '{}'", output.column.name))),
        }
    }
}

#[cfg(test)]
mod tests;
