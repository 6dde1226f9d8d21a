//! Converts a batch of a file's columns to output columns. Applies casts, NULL_IF and NOT NULL, and rejects rows.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, StructArray, new_null_array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute;
use arrow::datatypes::{DataType, Field, Schema};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

use super::calendar::to_gregorian;
use super::columns::FileColumn;
use super::layout::settle;
use super::plan::{ColumnOrigin, ColumnPlan, Output, is_text};
use super::precision::{exceeds_double, rows_with_nanoseconds};
use crate::cast::{self, CastContext};
use crate::changes::columnar::FlatBatch;
use crate::fault::{Fault, RowFault};
use crate::findings::Finding;
use crate::source_records::attach_columns;
use crate::spec::DecodedBatch;
use crate::variant;

/// A rejected value: its row in the batch, its column, and the fault.
type Rejected = (usize, usize, Fault);

impl ColumnPlan {
    /// Decodes a batch that has the columns of [`ColumnPlan::read`]. `first_row` is the number of its first row within the
    /// file, and `input_bytes` is the size of its rows there.
    ///
    /// # Errors
    /// An individual value never causes an error.
    pub(crate) fn decode(
        &self,
        batch: &RecordBatch,
        first_row: u64,
        input_bytes: u64,
    ) -> Result<DecodedBatch> {
        self.decode_rows(batch, (first_row..first_row + batch.num_rows() as u64).collect(), input_bytes)
    }

    /// Like [`ColumnPlan::decode`], for rows with the given numbers within the file.
    ///
    /// # Errors
    /// Same as [`ColumnPlan::decode`].
    pub(crate) fn decode_rows(
        &self,
        batch: &RecordBatch,
        mut row_numbers: Vec<u64>,
        input_bytes: u64,
    ) -> Result<DecodedBatch> {
        let Some((changes, positions)) = &self.changes else {
            return self.convert_rows(batch, Vec::new(), row_numbers, input_bytes);
        };
        let mut readers = vec![None; self.columns.len()];
        for output in &self.outputs {
            if let ColumnOrigin::Column(index) = output.source {
                readers[index] = Some((&output.column, &output.ty));
            }
        }
        let FlatBatch { batch, faults } = changes.flatten(batch, &mut row_numbers, &readers, &self.spec)?;
        self.convert_rows(&batch.project(positions)?, faults, row_numbers, input_bytes)
    }

    /// The faults of `malformed` rows take precedence over those of their values.
    fn convert_rows(
        &self,
        batch: &RecordBatch,
        malformed: Vec<(usize, Fault)>,
        mut row_numbers: Vec<u64>,
        input_bytes: u64,
    ) -> Result<DecodedBatch> {
        let rows = batch.num_rows();
        let mut rejected: Vec<Rejected> = Vec::new();
        let mut columns = Vec::with_capacity(self.outputs.len());
        let mut defaulted = Vec::with_capacity(self.outputs.len());
        for (index, output) in self.outputs.iter().enumerate() {
            let first = rejected.len();
            let values = self.column(batch, index, output, &mut rejected)?;
            self.report_lost_precision_of_output(batch, index)?;
            rejected[first..].sort_by_key(|(row, _, _)| *row);
            let default = matches!(output.source, ColumnOrigin::Missing) && output.column.has_default;
            if !output.column.nullable && !default && values.logical_null_count() > 0 {
                let known: Vec<usize> = rejected[first..].iter().map(|(row, _, _)| *row).collect();
                let nulls = values.logical_nulls();
                for row in (0..rows).filter(|row| nulls.as_ref().is_some_and(|nulls| nulls.is_null(*row))) {
                    if known.binary_search(&row).is_err() {
                        let fault =
                            Fault::null_value(self.spec.number(index), &output.column.name, &output.ty);
                        rejected.push((row, index, fault));
                    }
                }
            }
            columns.push(values);
            defaulted.push(default.then(|| BooleanArray::from(vec![true; rows])));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let mut decoded = RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
            .map_err(|error| Error::internal(format!("columns do not match their schema: {error}")))?;
        let mut errors = Vec::new();
        rejected.splice(..0, malformed.into_iter().map(|(row, fault)| (row, 0, fault)));
        if !rejected.is_empty() {
            rejected.sort_by_key(|(row, column, _)| (*row, *column));
            rejected.dedup_by_key(|(row, _, _)| *row);
            let mut good = vec![true; rows];
            for (row, _, fault) in rejected {
                good[row] = false;
                let number = row_numbers.get(row).copied().unwrap_or_default();
                errors.push(RowFault { line: number + 1, row: number, fault });
            }
            let mut rows = good.iter();
            row_numbers.retain(|_| rows.next().is_some_and(|good| *good));
            let good = BooleanArray::from(good);
            let filtered = |error| Error::internal(format!("rows cannot be filtered: {error}"));
            decoded = compute::filter_record_batch(&decoded, &good).map_err(filtered)?;
            for mask in defaulted.iter_mut().flatten() {
                *mask = BooleanArray::from(vec![true; decoded.num_rows()]);
            }
        }
        let lines = row_numbers.iter().map(|number| number + 1).collect();
        if self.spec.keeps_records {
            decoded = attach_columns(&decoded, self.source_columns(batch), rows)?;
        }
        Ok(DecodedBatch {
            batch: decoded,
            row_numbers,
            lines,
            defaulted,
            errors: Vec::new(),
            kept_faults: Vec::new(),
            member: None,
            input_bytes,
        }
        .with_faults(errors, &self.spec))
    }

    /// Returns the file's columns for source records. A column that cannot be converted is not loaded either, and is omitted.
    fn source_columns(&self, batch: &RecordBatch) -> impl Iterator<Item = (Field, ArrayRef)> {
        self.present.iter().zip(batch.columns()).filter_map(|(column, array)| {
            let column = &self.columns[*column];
            Some((column.source.clone().with_name(&column.name), self.normalize(array, column).ok()?))
        })
    }

    /// Returns a file column's array from a batch, as the library produced it.
    fn raw<'a>(&self, batch: &'a RecordBatch, column: usize) -> Result<&'a ArrayRef> {
        let position = self.present.binary_search(&column);
        let array = position.ok().and_then(|position| batch.columns().get(position));
        array.ok_or_else(|| Error::internal("a column was not read"))
    }

    /// Returns a file column's array from a batch, prepared for casting.
    fn source(&self, batch: &RecordBatch, column: usize) -> Result<(ArrayRef, Field)> {
        self.prepare_for_cast(self.raw(batch, column)?, column)
    }

    /// Reports the digits that the values of a file's column lose in an output without LOSSLESS.
    fn report_lost_precision(&self, array: &ArrayRef, column: usize, output: usize) {
        if self.spec.findings.is_none() || self.spec.cast_of(output).lossless {
            return;
        }
        let (column, ty) = (&self.columns[column], &self.outputs[output].ty);
        if *ty == SqlType::Float64 && exceeds_double(array) {
            self.spec.report(Finding::RoundedIntegers, &column.name);
        } else if *ty != SqlType::Date
            && !self.spec.cast_of(output).accepts_codes
            && rows_with_nanoseconds(array, column.field.data_type()).is_some()
        {
            self.spec.report(Finding::CutNanoseconds, &column.name);
        }
    }

    fn report_lost_precision_of_output(&self, batch: &RecordBatch, index: usize) -> Result<()> {
        let output = &self.outputs[index];
        let (columns, rescued) = match &output.source {
            ColumnOrigin::Column(column) => (*column..column + 1, None),
            ColumnOrigin::WholeRow => (0..self.columns.len(), None),
            ColumnOrigin::Rescued(rescued) => (0..0, Some(rescued.indexes())),
            ColumnOrigin::Missing => (0..0, None),
        };
        for column in columns.chain(rescued.into_iter().flatten()) {
            self.report_lost_precision(self.raw(batch, column)?, column, index);
        }
        Ok(())
    }

    /// Converts an array from the library's representation to the column's source type.
    fn normalize(&self, array: &ArrayRef, column: &FileColumn) -> Result<ArrayRef> {
        let gregorian = column.hybrid.as_ref().map(|hybrid| to_gregorian(array, hybrid)).transpose()?;
        let array = gregorian.as_ref().unwrap_or(array);
        Ok(match &column.physical {
            Some(physical) => compute::cast(array, physical)
                .map_err(|error| Error::bad_data(format!("column '{}': {error}", column.name)))?,
            None => match &column.raw {
                Some(raw) => settle(array, raw, &self.spec.cast)
                    .map_err(|error| error.context(format!("column '{}'", column.name)))?,
                None => array.clone(),
            },
        })
    }

    /// Prepares an array of a file's column for casting.
    fn prepare_for_cast(&self, array: &ArrayRef, column: usize) -> Result<(ArrayRef, Field)> {
        let column = &self.columns[column];
        let (mut array, mut field) = (self.normalize(array, column)?, column.source.clone());
        let null_if: Vec<String> = self.spec.null_if_of_field(&column.name).cloned().collect();
        if !null_if.is_empty() && is_text(field.data_type()) {
            array = nulls_for(&array, &null_if)?;
            field = Field::new(field.name(), DataType::Utf8, true);
        }
        Ok((array, field))
    }

    /// Whether a column's strings can be used unchanged for an output, whatever their content.
    pub(crate) fn takes_as_it_is(&self, texts: &ArrayRef, column: usize, output: usize) -> bool {
        let (column, output) = (&self.columns[column], &self.outputs[output]);
        let is_settled = column.physical.is_none()
            && column.raw.is_none()
            && self.spec.null_if_of_field(&column.name).next().is_none();
        let is_text = output.ty == SqlType::String
            && cast::natural_type(&column.source).is_ok_and(|ty| ty == output.ty);
        is_settled && is_text && (output.column.nullable || texts.null_count() == 0)
    }

    /// Converts the values of a file's column for an output. Returns `None` if any row is rejected.
    ///
    /// # Errors
    /// Same as [`ColumnPlan::decode`].
    pub(crate) fn good_values(
        &self,
        array: &ArrayRef,
        column: usize,
        output: usize,
    ) -> Result<Option<ArrayRef>> {
        self.report_lost_precision(array, column, output);
        let (options, output) = (self.spec.cast_of(output), &self.outputs[output]);
        let (array, from) = self.prepare_for_cast(array, column)?;
        let context = CastContext { column_number: 0, column_name: String::new() };
        let cast = cast::cast(&array, &from, &output.ty, options, &context)?;
        let refused = !output.column.nullable && cast.values.logical_null_count() > 0;
        Ok((cast.rejects.is_none() && !refused).then_some(cast.values))
    }

    fn column(
        &self,
        batch: &RecordBatch,
        index: usize,
        output: &Output,
        rejected: &mut Vec<Rejected>,
    ) -> Result<ArrayRef> {
        let options = self.spec.cast_of(index);
        let mut convert = |array: &ArrayRef, from: &Field, ty: &SqlType, name: &str| -> Result<ArrayRef> {
            let context =
                CastContext { column_number: self.spec.number(index), column_name: name.to_owned() };
            let (values, faults) = cast::cast_with_faults(array, from, ty, options, Some(&context))?;
            rejected.extend(faults.into_iter().map(|(row, fault)| (row, index, fault)));
            Ok(values)
        };
        match &output.source {
            ColumnOrigin::Missing => Ok(new_null_array(&output.ty.to_arrow(), batch.num_rows())),
            ColumnOrigin::Column(column) => {
                let (array, from) = self.source(batch, *column)?;
                convert(&array, &from, &output.ty, &output.column.name)
            }
            ColumnOrigin::Rescued(rescued) => {
                let writers = rescued.indexes().map(|number| {
                    let (column, (array, from)) = (&self.columns[number], self.source(batch, number)?);
                    if !cast::binary_variant::has_encoded(&from)
                        && let Some(writer) = crate::rescue::instants::writer_with_offsets(&array, options)?
                    {
                        return Ok(writer);
                    }
                    let ty = column.natural_type()?;
                    let values = convert(&array, &from, &ty, &column.name)?;
                    variant::JsonWriter::new(&values, &ty.to_field("", true), options)
                });
                rescued.objects(&writers.collect::<Result<Vec<_>>>()?, batch.num_rows(), &self.spec)
            }
            ColumnOrigin::WholeRow => {
                let mut fields = Vec::with_capacity(self.columns.len());
                let mut columns = Vec::with_capacity(self.columns.len());
                for (number, column) in self.columns.iter().enumerate() {
                    let ty = column.natural_type()?;
                    let (array, from) = self.source(batch, number)?;
                    columns.push(convert(&array, &from, &ty, &column.name)?);
                    fields.push(ty.to_field(&column.name, true));
                }
                let options_rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                let whole =
                    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options_rows)
                        .map_err(|error| {
                            Error::internal(format!("columns do not match their schema: {error}"))
                        })?;
                let values = if output.ty.to_arrow() == DataType::Struct(whole.schema().fields().clone()) {
                    Arc::new(StructArray::from(whole)) as ArrayRef
                } else {
                    let json: ArrayRef = Arc::new(variant::rows_to_json(&whole, options)?);
                    convert(&json, &SqlType::Variant.to_field("", true), &output.ty, &output.column.name)?
                };
                // Several columns of the file may have rejected the same row.
                rejected.sort_by_key(|(row, column, _)| (*column, *row));
                Ok(values)
            }
        }
    }
}

/// Applies NULL_IF: the listed strings become NULL.
fn nulls_for(array: &ArrayRef, null_if: &[String]) -> Result<ArrayRef> {
    let text = compute::cast(array, &DataType::Utf8)
        .map_err(|error| Error::bad_data(format!("values cannot be read as text: {error}")))?;
    let strings = text.as_string::<i32>();
    let listed = |text: &str| null_if.iter().any(|null| null == text);
    let kept = BooleanBuffer::collect_bool(strings.len(), |row| !listed(strings.value(row)));
    if kept.count_set_bits() == strings.len() {
        return Ok(text);
    }
    let (offsets, values, nulls) = strings.clone().into_parts();
    let nulls = NullBuffer::union(nulls.as_ref(), Some(&NullBuffer::new(kept)));
    Ok(Arc::new(arrow::array::StringArray::new(offsets, values, nulls)))
}
