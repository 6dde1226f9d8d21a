//! Evaluates a transform on a decoded batch, producing table rows and rejected rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{filter, filter_record_batch, interleave, not};
use arrow::datatypes::{DataType, Field};
use datafusion::physical_expr::PhysicalExpr;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions::cast::cast_column;
use stevedore_compute::row_errors::{self, Evaluated, is_fatal};
use stevedore_decode::cast::CastContext;
use stevedore_decode::fault::{Fault, FaultKind, RowFault, once_per_template};
use stevedore_decode::selected;
use stevedore_decode::source_records::SourceRecords;
use stevedore_decode::spec::{DecodedBatch, Member, OutputColumn, RowError};
use stevedore_files::write::to_storage;
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_query::scans::hive_partitions::{HivePartitionColumn, HivePartitionValues};
use stevedore_query::scans::stage_scan::{StageFile, names_elements};
use stevedore_types::file_format::{FormatKind, MissingFieldAs};

use stevedore_types::{Error, Result};

use super::rows::{BadRow, TableRows};
use super::{Output, OutputSource, Transform};

/// A row that the transform rejects.
pub(super) struct Reject<'a> {
    pub(super) column: Option<&'a str>,
    pub(super) fault: Fault,
}

/// Rejects by row index in the current batch. The first one for a row is kept.
pub(super) type Rejects<'a> = BTreeMap<usize, Reject<'a>>;

pub(super) fn apply(transform: &Transform, decoded: DecodedBatch, file: &StageFile) -> Result<TableRows> {
    let input_bytes = decoded.input_bytes;
    let (rows, mut failures) = Rows::of_records(transform, decoded, file)?;
    let valid = rows.into_table_rows(transform, &mut failures)?;
    Ok(TableRows { input_bytes, ..failures.report(transform, valid, failures.errors.len())? })
}

/// The input of expressions, and where each row comes from.
pub(super) struct Rows {
    batch: RecordBatch,
    pub(super) numbers: Vec<u64>,
    lines: Vec<u64>,
    /// For each FLATTEN or `unnest` so far, the position of each row's element.
    items: Vec<Vec<u32>>,
    defaulted: Vec<Option<BooleanArray>>,
}

impl Rows {
    /// The records that pass the filter, and those that are rejected.
    pub(super) fn of_records(
        transform: &Transform,
        mut decoded: DecodedBatch,
        file: &StageFile,
    ) -> Result<(Self, Failures)> {
        let faults = decoded.faults();
        // The row that stands for an empty file has no record.
        let has_records = transform.spec.keeps_records
            && decoded.batch.columns().last().is_some_and(|last| last.as_any_dictionary_opt().is_some());
        let records = has_records.then(|| SourceRecords::detach(&mut decoded)).transpose()?;
        let DecodedBatch { batch, row_numbers: numbers, lines, mut defaulted, member, .. } = decoded;
        let mut failures = Failures { errors: Vec::new(), records, member };
        let mut last_name = None;
        failures.add(faults.into_iter().map(|RowFault { line, row, fault }| {
            let column = table_column(transform, &fault).map(|name| shared_name(&mut last_name, name));
            BadRow { line, row, position: String::new(), is_in_archive: false, is_item: false, column, fault }
        }));
        let mut rejects = Rejects::new();
        let batch = input_batch(
            transform,
            &batch,
            &numbers,
            &mut defaulted,
            file,
            failures.member.as_ref(),
            &mut rejects,
        )?;
        let mut rows = Self { batch, numbers, lines, items: Vec::new(), defaulted };
        rows.reject(rejects, Vec::new(), &mut failures)?;
        rows.filter(transform.filter.as_ref(), &mut failures)?;
        rows.batch = transform.paths.after_filter.apply(rows.batch)?;
        Ok((rows, failures))
    }

    /// The rows for the elements at these positions in the `parents`.
    pub(super) fn expanded(&self, batch: RecordBatch, parents: &[u32], positions: Vec<u32>) -> Self {
        fn repeat<T: Copy>(values: &[T], rows: &[u32]) -> Vec<T> {
            rows.iter().map(|row| values[*row as usize]).collect()
        }
        let items = self.items.iter().map(|items| repeat(items, parents)).chain([positions]).collect();
        let marked =
            |mask: &BooleanArray| parents.iter().map(|row| Some(mask.value(*row as usize))).collect();
        Self {
            batch,
            numbers: repeat(&self.numbers, parents),
            lines: repeat(&self.lines, parents),
            items,
            defaulted: self.defaulted.iter().map(|mask| mask.as_ref().map(marked)).collect(),
        }
    }

    /// Evaluates the expressions of a clause, and removes the rows for which one fails.
    pub(super) fn evaluate(
        &mut self,
        exprs: &[Arc<dyn PhysicalExpr>],
        clause: &str,
        failures: &mut Failures,
    ) -> Result<Vec<ArrayRef>> {
        let mut rejects = Rejects::new();
        let values = exprs
            .iter()
            .map(|expr| evaluate(expr, &self.batch, &mut rejects, Purpose::Clause(clause)))
            .collect::<Result<_>>()?;
        self.reject(rejects, values, failures)
    }

    pub(super) fn filter(
        &mut self,
        predicate: Option<&Arc<dyn PhysicalExpr>>,
        failures: &mut Failures,
    ) -> Result<()> {
        let Some(predicate) = predicate else { return Ok(()) };
        let values = self.evaluate(std::slice::from_ref(predicate), "the WHERE clause", failures)?;
        let mask = values[0]
            .as_boolean_opt()
            .ok_or_else(|| Error::invalid("the WHERE clause of the COPY is not a boolean expression"))?;
        let passes =
            mask.nulls().map_or_else(|| mask.values().clone(), |nulls| mask.values() & nulls.inner());
        self.retain(&passes.into())
    }

    /// The valid table rows and their numbers.
    pub(super) fn into_table_rows(
        mut self,
        transform: &Transform,
        failures: &mut Failures,
    ) -> Result<(RecordBatch, Vec<u64>)> {
        let mut rejects = Rejects::new();
        let columns = transform
            .outputs
            .iter()
            .map(|output| column(output, &self.batch, &self.defaulted, &mut rejects))
            .collect::<Result<Vec<ArrayRef>>>()?;
        for ((output, values), stored) in transform.outputs.iter().zip(&columns).zip(&transform.foreign_types)
        {
            if let Some(stored) = stored {
                reject_foreign(output, values, stored, &mut rejects);
            }
        }
        // The input is no longer needed, so it is not filtered.
        self.batch = self.batch.project(&[])?;
        let columns = self.reject(rejects, columns, failures)?;
        let columns = self.reject(transform.checks.violations(&columns)?, columns, failures)?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.numbers.len()));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&transform.schema), columns, &options)
            .map_err(|e| Error::internal(format!("rows do not match the table schema: {e}")))?;
        Ok((batch, self.numbers))
    }

    /// Moves rows to the failures, and removes them from the `columns` that were computed for them.
    pub(super) fn reject(
        &mut self,
        rejects: Rejects<'_>,
        columns: Vec<ArrayRef>,
        failures: &mut Failures,
    ) -> Result<Vec<ArrayRef>> {
        if rejects.is_empty() {
            return Ok(columns);
        }
        let keep = not(&row_errors::mask(self.numbers.len(), rejects.keys().copied()))?;
        let mut last_name = None;
        failures.add(rejects.into_iter().map(|(index, Reject { column, fault })| {
            let items = self.items.iter().map(|items| items[index]).filter(|item| *item > 0);
            let items: Vec<_> = items.map(|item| item.to_string()).collect();
            let position =
                if items.is_empty() { String::new() } else { format!("item {}: ", items.join(".")) };
            let [line, row] =
                [&self.lines, &self.numbers].map(|numbers| numbers.get(index).copied().unwrap_or(0));
            let column = column.map(|name| shared_name(&mut last_name, name));
            BadRow { line, row, position, is_in_archive: false, is_item: !items.is_empty(), column, fault }
        }));
        self.retain(&keep)?;
        columns.iter().map(|column| Ok(filter(column, &keep)?)).collect()
    }

    fn retain(&mut self, keep: &BooleanArray) -> Result<()> {
        self.batch = filter_record_batch(&self.batch, keep)?;
        (self.numbers, self.lines) = (selected(&self.numbers, keep), selected(&self.lines, keep));
        self.items.iter_mut().for_each(|items| *items = selected(items, keep));
        for rows in self.defaulted.iter_mut().flatten() {
            *rows = filter(rows, keep)?.as_boolean().clone();
        }
        Ok(())
    }
}

/// The rejected rows of a decoded batch that are not reported yet.
pub(super) struct Failures {
    /// Ordered by record.
    errors: Vec<BadRow>,
    records: Option<SourceRecords>,
    member: Option<Member>,
}

impl Failures {
    fn add(&mut self, errors: impl Iterator<Item = BadRow>) {
        self.errors.extend(errors);
        self.errors.sort_by_key(|error| error.row);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    pub(super) fn count_up_to(&self, record: Option<u64>) -> usize {
        self.errors.partition_point(|error| record.is_none_or(|record| error.row <= record))
    }

    /// Combines valid rows with the first `count` errors.
    pub(super) fn report(
        &mut self,
        transform: &Transform,
        (batch, row_numbers): (RecordBatch, Vec<u64>),
        count: usize,
    ) -> Result<TableRows> {
        let mut errors: Vec<BadRow> = self.errors.drain(..count).collect();
        let format = &transform.spec.format;
        let rows: Vec<u64> = errors.iter().map(|error| error.row).collect();
        let records = self
            .records
            .as_ref()
            .map(|records| records.format_rows(&rows, &transform.spec).map(Box::new))
            .transpose()?;
        let names_element = names_elements(format);
        if names_element || self.member.is_some() {
            for error in &mut errors {
                let mut position = RowError {
                    line: error.line,
                    row: error.row,
                    message: std::mem::take(&mut error.position),
                };
                position.locate(self.member.as_ref(), names_element);
                error.position = position.message;
                error.is_in_archive = self.member.is_some() && format.kind != FormatKind::Xlsx;
            }
        }
        Ok(TableRows {
            batch,
            row_numbers,
            errors,
            input_bytes: 0,
            records,
            has_lines: format.kind.is_text(),
        })
    }
}

/// If the decoder applies a cast such as `$1::INT`, its fault names the field instead of the table's column.
fn table_column<'a>(transform: &'a Transform, fault: &'a Fault) -> Option<&'a str> {
    let ((number, name), spec) = (fault.column.as_ref()?, &transform.spec);
    let is_named =
        |(index, decoded): (usize, &OutputColumn)| spec.number(index) == *number && decoded.name == *name;
    let decoded = spec.columns.iter().enumerate().position(is_named);
    decoded.and_then(|index| transform.decoded_for.get(index)?.as_deref()).or(Some(name.as_str()))
}

/// Copies a name only if it differs from the last.
fn shared_name(last: &mut Option<Arc<str>>, name: &str) -> Arc<str> {
    last.take_if(|last| **last != *name);
    Arc::clone(last.get_or_insert_with(|| name.into()))
}

fn input_batch<'a>(
    transform: &'a Transform,
    batch: &RecordBatch,
    row_numbers: &[u64],
    defaulted: &mut [Option<BooleanArray>],
    file: &StageFile,
    member: Option<&Member>,
    rejects: &mut Rejects<'a>,
) -> Result<RecordBatch> {
    let expected = transform.input.fields().len();
    let mut columns = batch.columns().to_vec();
    for fallback in &transform.path_fallbacks {
        let marked = defaulted.get_mut(fallback.column);
        if let (Some(values), Some(marked)) = (columns.get_mut(fallback.column), marked) {
            fill_from_folder(transform, &fallback.folder, values, marked, file, rejects)?;
        }
    }
    for column in &transform.file_columns {
        let values = column.values(file, member, row_numbers, transform.scan_start_us, &transform.cast)?;
        columns.push(match values {
            HivePartitionValues::Present(values) => values,
            other => {
                let all = 0..row_numbers.len();
                match (other, column) {
                    (HivePartitionValues::Invalid(why), FileColumn::Folder(folder)) => {
                        reject_all(all, folder, &why, rejects)
                    }
                    (_, FileColumn::Folder(folder)) if is_required(transform) => {
                        reject_all(all, folder, &not_there(folder), rejects)
                    }
                    _ => {}
                }
                new_null_array(&column.sql_type().to_arrow(), row_numbers.len())
            }
        });
    }
    transform.paths.before_filter.append_to(&mut columns)?;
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
        HivePartitionValues::Present(from_path) if mask.true_count() == mask.len() => *values = from_path,
        HivePartitionValues::Present(from_path) => *values = zip(&mask, &from_path, &*values)?,
        HivePartitionValues::Invalid(why) => reject_all(lacking(), folder, &why, rejects),
        HivePartitionValues::Absent if is_required(transform) => {
            reject_all(lacking(), folder, &not_there(folder), rejects)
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

fn not_there(column: &HivePartitionColumn) -> Fault {
    let reason = format!(
        "column '{}' is neither in the file nor in a directory '{}=…' of its path",
        column.context.column_name, column.folder
    );
    Fault::new(FaultKind::MissingPartition, reason)
}

fn reject_all<'a>(
    rows: impl Iterator<Item = usize>,
    folder: &'a HivePartitionColumn,
    why: &Fault,
    rejects: &mut Rejects<'a>,
) {
    let column = Some(folder.context.column_name.as_str());
    for row in rows {
        rejects.entry(row).or_insert_with(|| Reject { column, fault: why.clone() });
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
        OutputSource::Expression { expr, direct, format, field } => {
            let values = evaluate(expr, input, rejects, Purpose::Output(output))?;
            let field = match field.get() {
                Some(known) => known,
                None => {
                    let derived = expr.return_field(input.schema_ref()).map_err(|e| from_datafusion(&e))?;
                    field.get_or_init(|| derived)
                }
            };
            let field = Field::new(field.name(), values.data_type().clone(), true)
                .with_metadata(field.metadata().clone());
            let context =
                CastContext { column_number: output.number, column_name: output.column.name.clone() };
            let cast =
                cast_column(format.as_ref(), &values, &field, &output.column.ty, &output.cast, &context)?;
            Purpose::Output(output).reject(cast.rejects, rejects);
            match direct.and_then(|index| defaulted.get(index)).and_then(Option::as_ref) {
                Some(mask) if mask.true_count() > 0 => fill(&cast.values, mask, output)?,
                _ => cast.values,
            }
        }
    };
    if !output.column.nullable && values.null_count() > 0 {
        let fault = Fault::null_value(output.number, &output.column.name, &output.column.ty);
        let nulls = (0..rows).filter(|row| values.is_null(*row));
        Purpose::Output(output).reject(nulls.map(|row| (row, fault.clone())), rejects);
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
            let mut fault = Fault::of_expression(&error);
            fault.kind = FaultKind::InvalidValue;
            Purpose::Output(output).reject([(row, fault)], rejects);
        }
    }
}

pub(super) fn default_values(output: &Output, rows: usize) -> Result<ArrayRef> {
    if output.is_default_refused && rows > 0 {
        let message = format!(
            "a reload would change the order of changes: a keyed table orders them by '{}', and a row without a value \
             would get the time of the load as its DEFAULT",
            output.column.name
        );
        return Err(Error::invalid(message)
            .hint("select a value of the file for that column, such as metadata$file_last_modified"));
    }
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

/// What an expression computes, for its error messages.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    Output(&'a Output),
    Clause(&'a str),
}

impl<'a> Purpose<'a> {
    fn reject(self, faults: impl IntoIterator<Item = (usize, Fault)>, rejects: &mut Rejects<'a>) {
        let column = match self {
            Self::Output(output) => Some(output.column.name.as_str()),
            Self::Clause(_) => None,
        };
        let mut located = once_per_template(|mut fault| match self {
            Self::Output(output) => fault.in_column(output.number, &output.column.name, &output.column.ty),
            Self::Clause(clause) => {
                fault.reason.extend([", in ", clause]);
                fault
            }
        });
        for (row, fault) in faults {
            rejects.entry(row).or_insert_with(|| Reject { column, fault: located(fault) });
        }
    }
}

/// Evaluates an expression. Rows that fail become NULL and are added to `rejects`.
fn evaluate<'a>(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    rejects: &mut Rejects<'a>,
    purpose: Purpose<'a>,
) -> Result<ArrayRef> {
    let Evaluated { values, errors } = row_errors::evaluate(expr, batch, is_fatal)?;
    purpose.reject(row_errors::into_faults(errors), rejects);
    Ok(values)
}
