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
use stevedore_decode::errors::{for_column, null_value};
use stevedore_decode::spec::{DecodedBatch, RowError};
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::{Error, ErrorKind, Result};

use super::{LoadedBatch, Output, OutputSource, Transform};
use crate::query::from_datafusion;
use crate::query::functions::kernel;
use crate::query::scans::file_columns::FileColumn;
use crate::query::scans::hive_partitions::{HivePartitionColumn, HivePartitionValues};
use crate::query::scans::stage_scan::StageFile;
use crate::write::to_storage;

/// The memory limit for one expression's values in a batch.
const COLUMN_BYTES: usize = 512 << 20;

/// Error messages by row index in the current batch. The first message for a row is kept.
type Rejects = BTreeMap<usize, String>;

pub(super) fn apply(transform: &Transform, decoded: DecodedBatch, file: &StageFile) -> Result<LoadedBatch> {
    let DecodedBatch { batch, mut row_numbers, mut lines, mut defaulted, mut errors, input_bytes } = decoded;
    let mut rejects = Rejects::new();
    let mut input = input_batch(transform, &batch, &row_numbers, &mut defaulted, file, &mut rejects)?;

    if let Some(predicate) = &transform.filter {
        let mask =
            evaluate(predicate, &input, &mut rejects, &|message| format!("{message}, in the WHERE clause"))?;
        let mask = mask
            .as_boolean_opt()
            .ok_or_else(|| Error::invalid("the WHERE clause of the COPY is not a boolean expression"))?
            .clone();
        report(&rejects, &row_numbers, &lines, &mut errors);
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
    report(&rejects, &row_numbers, &lines, &mut errors);
    let columns = without_rejected(columns, input.num_rows(), &rejects)?;
    errors.sort_by_key(|error| error.row);
    let rows = input.num_rows() - rejects.len();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let batch = RecordBatch::try_new_with_options(Arc::clone(&transform.schema), columns, &options)
        .map_err(|e| Error::internal(format!("rows do not match the table schema: {e}")))?;
    Ok(LoadedBatch { batch, errors, input_bytes })
}

fn input_batch(
    transform: &Transform,
    batch: &RecordBatch,
    row_numbers: &[u64],
    defaulted: &mut [Option<BooleanArray>],
    file: &StageFile,
    rejects: &mut Rejects,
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
                let why = match (other, column) {
                    (HivePartitionValues::Unfit(why), _) => Some(why),
                    (_, FileColumn::Folder(column)) if is_required(transform) => Some(not_there(column)),
                    _ => None,
                };
                if let Some(why) = why {
                    reject_all(0..row_numbers.len(), &why, rejects);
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
fn fill_from_folder(
    transform: &Transform,
    folder: &HivePartitionColumn,
    values: &mut ArrayRef,
    marked: &mut Option<BooleanArray>,
    file: &StageFile,
    rejects: &mut Rejects,
) -> Result<()> {
    let Some(mask) = marked.take_if(|mask| mask.true_count() > 0) else { return Ok(()) };
    let lacking = || (0..mask.len()).filter(|row| mask.is_valid(*row) && mask.value(*row));
    match folder.values(file, mask.len(), &transform.cast)? {
        HivePartitionValues::Said(said) if mask.true_count() == mask.len() => *values = said,
        HivePartitionValues::Said(said) => *values = zip(&mask, &said, &*values)?,
        HivePartitionValues::Unfit(why) => reject_all(lacking(), &why, rejects),
        HivePartitionValues::Absent if is_required(transform) => {
            reject_all(lacking(), &not_there(folder), rejects)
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

fn reject_all(rows: impl Iterator<Item = usize>, why: &str, rejects: &mut Rejects) {
    for row in rows {
        rejects.entry(row).or_insert_with(|| why.to_owned());
    }
}

/// Computes one table column in its type. Rows in `rejects` have arbitrary values.
fn column(
    output: &Output,
    input: &RecordBatch,
    defaulted: &[Option<BooleanArray>],
    rejects: &mut Rejects,
) -> Result<ArrayRef> {
    let rows = input.num_rows();
    let values = match &output.source {
        OutputSource::Default => default_values(output, rows)?,
        OutputSource::Expression { expr, direct } => {
            let (number, name) = (output.number, &output.column.name);
            let of_column = |message: &str| for_column(message, number, name, &output.column.ty);
            let values = evaluate(expr, input, rejects, &of_column)?;
            let field = expr.return_field(&input.schema()).map_err(|e| from_datafusion(&e))?;
            let field = Field::new(field.name(), values.data_type().clone(), true)
                .with_metadata(field.metadata().clone());
            let context =
                CastContext { column_number: output.number, column_name: output.column.name.clone() };
            let cast = kernel::cast_column(&values, &field, &output.column.ty, &output.cast, &context)?;
            for (row, message) in cast.rejects {
                rejects.entry(row).or_insert(message);
            }
            match direct.and_then(|index| defaulted.get(index)).and_then(Option::as_ref) {
                Some(mask) if mask.true_count() > 0 => fill(&cast.values, mask, output)?,
                _ => cast.values,
            }
        }
    };
    if !output.column.nullable && values.null_count() > 0 {
        for row in (0..rows).filter(|row| values.is_null(*row)) {
            rejects
                .entry(row)
                .or_insert_with(|| null_value(output.number, &output.column.name, &output.column.ty));
        }
    }
    Ok(values)
}

/// Rejects rows whose values the table cannot store. Rows that are already rejected have arbitrary values.
fn reject_foreign(output: &Output, values: &ArrayRef, stored: &DataType, rejects: &mut Rejects) {
    if to_storage(values, stored).is_ok() {
        return;
    }
    for row in 0..values.len() {
        if let Err(error) = to_storage(&values.slice(row, 1), stored) {
            let (number, name) = (output.number, &output.column.name);
            rejects.entry(row).or_insert_with(|| {
                for_column(&error.message_with_context(), number, name, &output.column.ty)
            });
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

/// Evaluates an expression. Rows that fail become NULL and are added to `rejects`, with messages formatted by `place`.
fn evaluate(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    rejects: &mut Rejects,
    place: &dyn Fn(&str) -> String,
) -> Result<ArrayRef> {
    let ty = expr.data_type(&batch.schema()).map_err(|e| from_datafusion(&e))?;
    FallibleExpr { expr, ty, place }.evaluate(batch, 0, rejects)
}

/// An expression that may fail for individual rows.
struct FallibleExpr<'a> {
    expr: &'a Arc<dyn PhysicalExpr>,
    ty: DataType,
    place: &'a dyn Fn(&str) -> String,
}

impl FallibleExpr<'_> {
    fn evaluate(&self, batch: &RecordBatch, first: usize, rejects: &mut Rejects) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let error = match self.values(batch) {
            Ok(values) => return Ok(values),
            Err(error) => error,
        };
        if matches!(error.kind(), ErrorKind::Internal | ErrorKind::ResourceExhausted | ErrorKind::Cancelled) {
            return Err(error);
        }
        if rows <= 1 {
            rejects.entry(first).or_insert_with(|| (self.place)(&error.message_with_context()));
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

fn report(rejects: &Rejects, row_numbers: &[u64], lines: &[u64], errors: &mut Vec<RowError>) {
    for (row, message) in rejects {
        errors.push(RowError {
            line: lines.get(*row).copied().unwrap_or(0),
            row: row_numbers.get(*row).copied().unwrap_or(0),
            message: message.clone(),
        });
    }
}

fn keep_rows(values: &[u64], keep: &BooleanArray) -> Vec<u64> {
    values.iter().zip(keep.values().iter()).filter_map(|(value, keep)| keep.then_some(*value)).collect()
}

fn without_rejected(columns: Vec<ArrayRef>, rows: usize, rejects: &Rejects) -> Result<Vec<ArrayRef>> {
    if rejects.is_empty() {
        return Ok(columns);
    }
    let good: UInt64Array =
        (0..rows).filter(|row| !rejects.contains_key(row)).map(|row| row as u64).collect();
    columns.iter().map(|column| Ok(take(column, &good, None)?)).collect()
}
