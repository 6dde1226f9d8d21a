//! Evaluates a transform on a decoded batch, producing table rows and rejected rows.
//!
//! One bad row fails an expression for the whole batch, so on failure the batch is bisected until the bad rows are found. A
//! cast at the top of an expression reports its bad rows directly and needs no bisection.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, UInt64Array, new_null_array,
};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat, filter, filter_record_batch, interleave, take};
use arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_decode::cast::CastContext;
use stevedore_decode::errors::{for_column, null_value, parts};
use stevedore_decode::source_records::SourceRecords;
use stevedore_decode::spec::{DecodedBatch, OutputColumn, RowError};
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::rejects::RejectCode;
use stevedore_types::{Error, ErrorKind, Result};

use super::rows::{Cause, TableRows};
use super::{Output, OutputSource, Transform};
use crate::query::from_datafusion;
use crate::query::functions::kernel;
use crate::query::scans::file_columns::FileColumn;
use crate::query::scans::hive_partitions::{HivePartitionColumn, HivePartitionValues};
use crate::query::scans::stage_scan::StageFile;
use crate::write::to_storage;

/// The memory limit for one expression's values in a batch.
const COLUMN_BYTES: usize = 512 << 20;

/// A row that the transform rejects.
struct Reject<'a> {
    code: RejectCode,
    column: Option<&'a str>,
    message: String,
}

/// Rejects by row index in the current batch. The first one for a row is kept.
type Rejects<'a> = BTreeMap<usize, Reject<'a>>;

/// The error code and column of the transform's rejects, by row number.
type Causes<'a> = BTreeMap<u64, (RejectCode, Option<&'a str>)>;

impl Output {
    fn reject(&self, code: RejectCode, message: String) -> Reject<'_> {
        Reject { code, column: Some(&self.column.name), message }
    }
}

pub(super) fn apply(transform: &Transform, mut decoded: DecodedBatch, file: &StageFile) -> Result<TableRows> {
    let records = transform.spec.keeps_records.then(|| SourceRecords::detach(&mut decoded)).transpose()?;
    let DecodedBatch { batch, mut row_numbers, mut lines, mut defaulted, mut errors, input_bytes } = decoded;
    let (mut rejects, mut causes) = (Rejects::new(), Causes::new());
    let mut input = input_batch(transform, &batch, &row_numbers, &mut defaulted, file, &mut rejects)?;

    if let Some(predicate) = &transform.filter {
        let mask = evaluate(predicate, &input, &mut rejects, None)?;
        let mask = mask
            .as_boolean_opt()
            .ok_or_else(|| Error::invalid("the WHERE clause of the COPY is not a boolean expression"))?
            .clone();
        report(&rejects, &row_numbers, &lines, &mut errors, &mut causes);
        let keep: BooleanArray = (0..mask.len())
            .map(|row| Some(mask.is_valid(row) && mask.value(row) && !rejects.contains_key(&row)))
            .collect();
        input = filter_record_batch(&input, &keep)?;
        row_numbers = keep_rows(&row_numbers, &keep);
        lines = keep_rows(&lines, &keep);
        for rows in defaulted.iter_mut().flatten() {
            *rows = filter(rows, &keep)?.as_boolean().clone();
        }
        rejects.clear();
    }

    let columns = transform
        .outputs
        .iter()
        .map(|output| column(output, &input, &defaulted, &mut rejects))
        .collect::<Result<Vec<ArrayRef>>>()?;
    for ((output, values), stored) in transform.outputs.iter().zip(&columns).zip(&transform.foreign_types) {
        if let Some(stored) = stored {
            reject_foreign(output, values, stored, &mut rejects);
        }
    }
    report(&rejects, &row_numbers, &lines, &mut errors, &mut causes);
    let columns = without_rejected(columns, input.num_rows(), &rejects)?;
    errors.sort_by_key(|error| error.row);
    let rows = input.num_rows() - rejects.len();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let batch = RecordBatch::try_new_with_options(Arc::clone(&transform.schema), columns, &options)
        .map_err(|e| Error::internal(format!("rows do not match the table schema: {e}")))?;
    if !rejects.is_empty() {
        row_numbers.retain(|row| !causes.contains_key(row));
    }
    let mut details = Vec::new();
    if let Some(records) = records {
        let causes = errors.iter().map(|error| cause_of(transform, error, &causes));
        details.extend(causes.zip(records.format(&errors, &transform.spec)?));
    }
    let has_lines = transform.spec.format.kind.is_text();
    Ok(TableRows { batch, row_numbers, errors, input_bytes, details, has_lines })
}

fn cause_of(transform: &Transform, error: &RowError, causes: &Causes<'_>) -> Cause {
    if let Some((code, column)) = causes.get(&error.row) {
        return Cause { code: *code, column: column.map(str::to_owned) };
    }
    // If the decoder applies a cast such as `$1::INT`, its message names the field instead of the table's column.
    let Cause { code, column } = Cause::of_message(&error.message);
    let spec = &transform.spec;
    let is_named = |(index, decoded): (usize, &OutputColumn)| {
        column.as_ref() == Some(&decoded.name)
            && error.message.contains(&format!("column {} (", spec.number(index)))
    };
    let decoded = spec.columns.iter().enumerate().position(is_named);
    Cause { code, column: decoded.and_then(|index| transform.decoded_for.get(index)?.clone()).or(column) }
}

fn input_batch<'a>(
    transform: &'a Transform,
    batch: &RecordBatch,
    row_numbers: &[u64],
    defaulted: &mut [Option<BooleanArray>],
    file: &StageFile,
    rejects: &mut Rejects<'a>,
) -> Result<RecordBatch> {
    let expected = transform.input.fields().len();
    let mut columns = batch.columns().to_vec();
    for stand_in in &transform.stand_ins {
        let marked = defaulted.get_mut(stand_in.column);
        if let (Some(values), Some(marked)) = (columns.get_mut(stand_in.column), marked) {
            fill_from_folder(transform, &stand_in.folder, values, marked, file, rejects)?;
        }
    }
    for column in &transform.file_columns {
        let values = column.values(file, row_numbers, transform.scan_start_us, &transform.cast)?;
        columns.push(match values {
            HivePartitionValues::Said(values) => values,
            other => {
                let all = 0..row_numbers.len();
                match (other, column) {
                    (HivePartitionValues::Unfit(why), FileColumn::Folder(folder)) => {
                        reject_all(all, folder, RejectCode::InvalidValue, &why, rejects)
                    }
                    (_, FileColumn::Folder(folder)) if is_required(transform) => {
                        reject_all(all, folder, RejectCode::MissingField, &not_there(folder), rejects)
                    }
                    _ => {}
                }
                new_null_array(&column.sql_type().to_arrow(), row_numbers.len())
            }
        });
    }
    if columns.len() != expected {
        return Err(Error::internal(format!(
            "a decoder returned {} columns, expected {expected}",
            columns.len()
        )));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(row_numbers.len()));
    RecordBatch::try_new_with_options(Arc::clone(&transform.input), columns, &options)
        .map_err(|e| Error::internal(format!("a decoded batch does not match the requested schema: {e}")))
}

/// Fills in the Hive partition value for rows that lack a column. If no directory in the path provides it, MISSING_FIELD_AS
/// applies.
fn fill_from_folder<'a>(
    transform: &Transform,
    folder: &'a HivePartitionColumn,
    values: &mut ArrayRef,
    marked: &mut Option<BooleanArray>,
    file: &StageFile,
    rejects: &mut Rejects<'a>,
) -> Result<()> {
    let Some(mask) = marked.take_if(|mask| mask.true_count() > 0) else { return Ok(()) };
    let lacking = || (0..mask.len()).filter(|row| mask.is_valid(*row) && mask.value(*row));
    match folder.values(file, mask.len(), &transform.cast)? {
        HivePartitionValues::Said(said) if mask.true_count() == mask.len() => *values = said,
        HivePartitionValues::Said(said) => *values = zip(&mask, &said, &*values)?,
        HivePartitionValues::Unfit(why) => {
            reject_all(lacking(), folder, RejectCode::InvalidValue, &why, rejects)
        }
        HivePartitionValues::Absent if is_required(transform) => {
            reject_all(lacking(), folder, RejectCode::MissingField, &not_there(folder), rejects)
        }
        // The value is already NULL.
        HivePartitionValues::Absent if transform.spec.format.missing_field_as == MissingFieldAs::Null => {}
        HivePartitionValues::Absent => *marked = Some(mask),
    }
    Ok(())
}

fn is_required(transform: &Transform) -> bool {
    !transform.spec.evolves && transform.spec.format.missing_field_as == MissingFieldAs::Error
}

fn not_there(column: &HivePartitionColumn) -> String {
    format!(
        "column '{}' is neither in the file nor in a directory '{}=…' of its path",
        column.context.column_name, column.folder
    )
}

fn reject_all<'a>(
    rows: impl Iterator<Item = usize>,
    folder: &'a HivePartitionColumn,
    code: RejectCode,
    why: &str,
    rejects: &mut Rejects<'a>,
) {
    let column = Some(folder.context.column_name.as_str());
    for row in rows {
        rejects.entry(row).or_insert_with(|| Reject { code, column, message: why.to_owned() });
    }
}

/// Computes one table column in its type. Rows in `rejects` have arbitrary values.
fn column<'a>(
    output: &'a Output,
    input: &RecordBatch,
    defaulted: &[Option<BooleanArray>],
    rejects: &mut Rejects<'a>,
) -> Result<ArrayRef> {
    let rows = input.num_rows();
    let values = match &output.source {
        OutputSource::Default => default_values(output, rows)?,
        OutputSource::Expression { expr, direct } => {
            let values = evaluate(expr, input, rejects, Some(output))?;
            let field = expr.return_field(&input.schema()).map_err(|e| from_datafusion(&e))?;
            let field = Field::new(field.name(), values.data_type().clone(), true)
                .with_metadata(field.metadata().clone());
            let context =
                CastContext { column_number: output.number, column_name: output.column.name.clone() };
            let cast = kernel::cast_column(&values, &field, &output.column.ty, &output.cast, &context)?;
            for (row, message) in cast.rejects {
                rejects.entry(row).or_insert(output.reject(RejectCode::InvalidValue, message));
            }
            match direct.and_then(|index| defaulted.get(index)).and_then(Option::as_ref) {
                Some(mask) if mask.true_count() > 0 => fill(&cast.values, mask, output)?,
                _ => cast.values,
            }
        }
    };
    if !output.column.nullable && values.null_count() > 0 {
        for row in (0..rows).filter(|row| values.is_null(*row)) {
            let message = || null_value(output.number, &output.column.name, &output.column.ty);
            rejects.entry(row).or_insert_with(|| output.reject(RejectCode::NullValue, message()));
        }
    }
    Ok(values)
}

/// Rejects rows whose values the table cannot store. Rows that are already rejected have arbitrary values.
fn reject_foreign<'a>(output: &'a Output, values: &ArrayRef, stored: &DataType, rejects: &mut Rejects<'a>) {
    if to_storage(values, stored).is_ok() {
        return;
    }
    for row in 0..values.len() {
        if let Err(error) = to_storage(&values.slice(row, 1), stored) {
            let (number, name) = (output.number, &output.column.name);
            let message = for_column(&error.message_with_context(), number, name, &output.column.ty);
            rejects.entry(row).or_insert(output.reject(RejectCode::InvalidValue, message));
        }
    }
}

pub(super) fn default_values(output: &Output, rows: usize) -> Result<ArrayRef> {
    match &output.default {
        Some(default) => default.values(rows),
        None => Ok(new_null_array(&output.column.ty.to_arrow(), rows)),
    }
}

/// Fills in defaults for the masked rows, evaluated separately for each row.
fn fill(values: &ArrayRef, mask: &BooleanArray, output: &Output) -> Result<ArrayRef> {
    let defaults = default_values(output, mask.true_count())?;
    let mut next = 0;
    let places: Vec<(usize, usize)> = (0..values.len())
        .map(|row| {
            if mask.is_valid(row) && mask.value(row) {
                next += 1;
                (1, next - 1)
            } else {
                (0, row)
            }
        })
        .collect();
    Ok(interleave(&[values.as_ref(), defaults.as_ref()], &places)?)
}

/// Evaluates the expression of an output, or else of the WHERE. Rows that fail become NULL and are added to `rejects`.
fn evaluate<'a>(
    expr: &'a Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    rejects: &mut Rejects<'a>,
    output: Option<&'a Output>,
) -> Result<ArrayRef> {
    let ty = expr.data_type(&batch.schema()).map_err(|e| from_datafusion(&e))?;
    FallibleExpr { expr, ty, output }.evaluate(batch, 0, rejects)
}

/// An expression that may fail for individual rows.
struct FallibleExpr<'a> {
    expr: &'a Arc<dyn PhysicalExpr>,
    ty: DataType,
    output: Option<&'a Output>,
}

impl<'a> FallibleExpr<'a> {
    fn reject(&self, message: &str) -> Reject<'a> {
        let code = if parts(message).value.is_some() {
            RejectCode::InvalidValue
        } else {
            RejectCode::ExpressionError
        };
        match self.output {
            Some(output) => output
                .reject(code, for_column(message, output.number, &output.column.name, &output.column.ty)),
            None => Reject { code, column: None, message: format!("{message}, in the WHERE clause") },
        }
    }

    fn evaluate(&self, batch: &RecordBatch, first: usize, rejects: &mut Rejects<'a>) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let error = match self.values(batch) {
            Ok(values) => return Ok(values),
            Err(error) => error,
        };
        if matches!(error.kind(), ErrorKind::Internal | ErrorKind::ResourceExhausted | ErrorKind::Cancelled) {
            return Err(error);
        }
        if rows <= 1 {
            // A constant expression fails even without rows.
            if rows == 1 {
                rejects.entry(first).or_insert_with(|| self.reject(&error.message_with_context()));
            }
            return Ok(new_null_array(&self.ty, rows));
        }
        let half = rows / 2;
        let left = self.evaluate(&batch.slice(0, half), first, rejects)?;
        let right = self.evaluate(&batch.slice(half, rows - half), first + half, rejects)?;
        let bytes = left.to_data().get_slice_memory_size()? + right.to_data().get_slice_memory_size()?;
        if bytes > COLUMN_BYTES {
            return Err(too_large());
        }
        Ok(concat(&[left.as_ref(), right.as_ref()])?)
    }

    fn values(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        match self.expr.evaluate(batch).map_err(|e| from_datafusion(&e))? {
            ColumnarValue::Array(values) => Ok(values),
            ColumnarValue::Scalar(value) => {
                if rows > 1 && value.size().saturating_mul(rows) > COLUMN_BYTES {
                    return Err(too_large());
                }
                value.to_array_of_size(rows).map_err(|e| from_datafusion(&e))
            }
        }
    }
}

fn too_large() -> Error {
    let error =
        format!("the values of an expression take more than {} MiB for a batch of rows", COLUMN_BYTES >> 20);
    Error::exhausted(error).hint("load fewer or shorter values")
}

fn report<'a>(
    rejects: &Rejects<'a>,
    row_numbers: &[u64],
    lines: &[u64],
    errors: &mut Vec<RowError>,
    causes: &mut Causes<'a>,
) {
    for (index, reject) in rejects {
        let [line, row] = [lines, row_numbers].map(|numbers| numbers.get(*index).copied().unwrap_or(0));
        errors.push(RowError { line, row, message: reject.message.clone() });
        causes.insert(row, (reject.code, reject.column));
    }
}

fn keep_rows(values: &[u64], keep: &BooleanArray) -> Vec<u64> {
    values.iter().zip(keep.values().iter()).filter_map(|(value, keep)| keep.then_some(*value)).collect()
}

fn without_rejected(columns: Vec<ArrayRef>, rows: usize, rejects: &Rejects<'_>) -> Result<Vec<ArrayRef>> {
    if rejects.is_empty() {
        return Ok(columns);
    }
    let good: UInt64Array =
        (0..rows).filter(|row| !rejects.contains_key(row)).map(|row| row as u64).collect();
    columns.iter().map(|column| Ok(take(column, &good, None)?)).collect()
}
