//! One evaluation of a function: typed access to its argument columns, and row-by-row construction of its result.
//!
//! A constant argument is a single value and is not repeated. A row with a NULL argument yields NULL, unless the function
//! handles NULLs itself. A bad row is [reported](report), except in a `try_` function.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayAccessor, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, BooleanBuilder, PrimitiveArray,
    PrimitiveBuilder, StringArray, StringBuilder,
};
use arrow::buffer::NullBuffer;
use arrow::compute;
use arrow::datatypes::{DataType, Date32Type, FieldRef, Float64Type, Int64Type, TimestampMicrosecondType};
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::dates::in_range;
use super::kernel;
use crate::normalize::natural_field;
use crate::row_errors::{report, report_casts};

/// One evaluation of a function on a batch.
pub(super) struct Call<'a> {
    pub(super) name: &'a str,
    pub(super) zone: Zone,
    pub(super) options: &'a CastOptions,
    pub(super) returns: &'a SqlType,
    pub(super) rows: usize,
    pub(super) arguments: Vec<Argument>,
    pub(super) receives_nulls: bool,
    pub(super) lenient: bool,
}

#[derive(Clone)]
pub(super) struct Argument {
    pub(super) array: ArrayRef,
    /// The field of `array`.
    pub(super) field: FieldRef,
    /// Whether one value applies to every row.
    pub(super) constant: bool,
}

impl Argument {
    pub(super) fn cast(
        &self,
        name: &str,
        to: &SqlType,
        options: &CastOptions,
        lenient: bool,
    ) -> Result<Self> {
        let cast = kernel::cast(&self.array, &self.field, to, options).map_err(|e| e.context(name))?;
        for (row, reason) in cast.rejects.iter().filter(|_| !lenient) {
            report(*row, self.array.len(), || Error::invalid(format!("{name}: {reason}")))?;
        }
        Ok(Self { array: cast.values, field: Arc::new(to.to_field("value", true)), constant: self.constant })
    }

    /// The argument as a numeric column.
    pub(super) fn column<P: ArrowPrimitiveType>(&self) -> Result<Column<'_, PrimitiveArray<P>>> {
        let array = self.array.as_primitive_opt::<P>();
        let array = array.ok_or_else(|| Error::internal("an argument was cast to an unexpected type"))?;
        Ok(Column { array, constant: self.constant })
    }
}

/// An argument with a known array type.
#[derive(Clone, Copy)]
pub(super) struct Column<'a, A> {
    array: &'a A,
    constant: bool,
}

impl<'a, A: Array> Column<'a, A>
where
    &'a A: ArrayAccessor,
{
    /// The value of a non-NULL row.
    pub(super) fn at(&self, row: usize) -> <&'a A as ArrayAccessor>::Item {
        self.array.value(if self.constant { 0 } else { row })
    }

    pub(super) fn get(&self, row: usize) -> Option<<&'a A as ArrayAccessor>::Item> {
        let index = if self.constant { 0 } else { row };
        self.array.is_valid(index).then(|| self.array.value(index))
    }
}

/// An argument of [`super::definition::Kind::Bytes`].
pub(super) enum BytesColumn<'a> {
    Text(Column<'a, StringArray>),
    Binary(Column<'a, BinaryArray>),
}

impl<'a> BytesColumn<'a> {
    pub(super) fn at(&self, row: usize) -> &'a [u8] {
        match self {
            Self::Text(column) => column.at(row).as_bytes(),
            Self::Binary(column) => column.at(row),
        }
    }
}

/// An argument of [`super::definition::Kind::Moment`].
pub(super) enum MomentColumn<'a> {
    Date(Column<'a, PrimitiveArray<Date32Type>>),
    Timestamp(Column<'a, PrimitiveArray<TimestampMicrosecondType>>),
}

impl Call<'_> {
    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    pub(super) fn count(&self) -> usize {
        self.arguments.len()
    }

    /// Whether an argument is the same in every row, or omitted.
    pub(super) fn is_constant(&self, index: usize) -> bool {
        self.arguments.get(index).is_none_or(|argument| argument.constant)
    }

    /// Returns an argument's array, its field and whether it is a constant. A constant's array has one value.
    pub(super) fn raw(&self, index: usize) -> Result<(&ArrayRef, &FieldRef, bool)> {
        let argument = self.argument(index)?;
        Ok((&argument.array, &argument.field, argument.constant))
    }

    /// Returns an argument's array, expanded to one value per row.
    pub(super) fn full(&self, index: usize) -> Result<ArrayRef> {
        let (array, _, constant) = self.raw(index)?;
        if !constant || self.rows == 1 {
            return Ok(Arc::clone(array));
        }
        let indexes = arrow::array::UInt32Array::from(vec![0; self.rows]);
        Ok(compute::take(array, &indexes, None)?)
    }

    /// Returns the call with one [`super::definition::Kind::Any`] argument cast to the type that `to` derives from its current
    /// type.
    pub(super) fn read_as(&self, index: usize, to: impl Fn(&SqlType) -> SqlType) -> Result<Self> {
        let mut arguments = self.arguments.clone();
        if let Some(argument) = arguments.get_mut(index) {
            let from = SqlType::from_arrow_field(&natural_field(&argument.field))?;
            *argument = argument.cast(self.name, &to(&from), self.options, self.lenient)?;
        }
        Ok(Self { arguments, ..*self })
    }

    /// Casts an argument to a type other than the one that its kind requires. Error messages do not name the function.
    pub(super) fn argument_as(&self, index: usize, to: &SqlType) -> Result<Argument> {
        let Argument { array, field, constant } = self.argument(index)?;
        let cast = kernel::cast(array, field, to, self.options)?;
        if !self.lenient {
            report_casts(cast.rejects, array.len())?;
        }
        Ok(Argument { array: cast.values, field: Arc::new(to.to_field("value", true)), constant: *constant })
    }

    fn argument(&self, index: usize) -> Result<&Argument> {
        self.arguments
            .get(index)
            .ok_or_else(|| Error::internal(format!("{} has no argument {}", self.name, index + 1)))
    }

    fn column<A>(&self, index: usize, find: fn(&ArrayRef) -> Option<&A>) -> Result<Column<'_, A>> {
        let argument = self.argument(index)?;
        let array = find(&argument.array).ok_or_else(|| {
            let found = argument.array.data_type();
            Error::internal(format!("argument {} of {} has unexpected type {found}", index + 1, self.name))
        })?;
        Ok(Column { array, constant: argument.constant })
    }

    pub(super) fn text(&self, index: usize) -> Result<Column<'_, StringArray>> {
        self.column(index, |array| array.as_string_opt::<i32>())
    }

    pub(super) fn int(&self, index: usize) -> Result<Column<'_, PrimitiveArray<Int64Type>>> {
        self.column(index, |array| array.as_primitive_opt())
    }

    pub(super) fn float(&self, index: usize) -> Result<Column<'_, PrimitiveArray<Float64Type>>> {
        self.column(index, |array| array.as_primitive_opt())
    }

    /// Returns an optional integer argument.
    pub(super) fn optional_int(&self, index: usize) -> Result<Option<Column<'_, PrimitiveArray<Int64Type>>>> {
        (index < self.count()).then(|| self.int(index)).transpose()
    }

    pub(super) fn optional_text(&self, index: usize) -> Result<Option<Column<'_, StringArray>>> {
        (index < self.count()).then(|| self.text(index)).transpose()
    }

    pub(super) fn bytes(&self, index: usize) -> Result<BytesColumn<'_>> {
        match self.argument(index)?.array.data_type() {
            DataType::Binary => {
                Ok(BytesColumn::Binary(self.column(index, |array| array.as_binary_opt::<i32>())?))
            }
            _ => Ok(BytesColumn::Text(self.text(index)?)),
        }
    }

    pub(super) fn moment(&self, index: usize) -> Result<MomentColumn<'_>> {
        match self.argument(index)?.array.data_type() {
            DataType::Date32 => Ok(MomentColumn::Date(self.column(index, |array| array.as_primitive_opt())?)),
            _ => Ok(MomentColumn::Timestamp(self.column(index, |array| array.as_primitive_opt())?)),
        }
    }

    /// Builds an error of the form `md5 of 'x': reason`.
    pub(super) fn wrong(&self, value: impl std::fmt::Display, reason: impl std::fmt::Display) -> Error {
        let value: String = value.to_string().chars().take(100).collect();
        Error::invalid(format!("{} of '{value}': {reason}", self.name))
    }

    /// Handles the error of a row. Unless this fails, the function continues with NULL for the row.
    pub(super) fn fail(&self, row: usize, error: Error) -> Result<()> {
        if self.lenient { Ok(()) } else { report(row, self.rows, || error) }
    }

    /// Tests whether a row is NULL because of a NULL argument.
    pub(super) fn null_test(&self) -> impl Fn(usize) -> bool {
        let columns = self.arguments.iter().filter(|argument| !argument.constant && !self.receives_nulls);
        let nulls = columns.fold(None, |all, column| NullBuffer::union(all.as_ref(), column.array.nulls()));
        move |row| nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    fn each<T>(
        &self,
        mut body: impl FnMut(usize) -> Result<Option<T>>,
        mut push: impl FnMut(Option<T>),
    ) -> Result<()> {
        let is_null = self.null_test();
        for row in 0..self.rows {
            if is_null(row) {
                push(None);
                continue;
            }
            match body(row) {
                Ok(value) => push(value),
                Err(error) => {
                    self.fail(row, error)?;
                    push(None);
                }
            }
        }
        Ok(())
    }

    /// Builds a string column. For each row, `body` appends to an empty buffer, or returns `false` for NULL.
    pub(super) fn texts(&self, mut body: impl FnMut(usize, &mut String) -> Result<bool>) -> Result<ArrayRef> {
        let mut builder = StringBuilder::with_capacity(self.rows, self.rows * 16);
        let mut buffer = String::new();
        let is_null = self.null_test();
        for row in 0..self.rows {
            buffer.clear();
            let filled = if is_null(row) { Ok(false) } else { body(row, &mut buffer) };
            match filled {
                Ok(true) => builder.append_value(&buffer),
                Ok(false) => builder.append_null(),
                Err(error) => {
                    self.fail(row, error)?;
                    builder.append_null();
                }
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    pub(super) fn values<P: ArrowPrimitiveType>(
        &self,
        body: impl FnMut(usize) -> Result<Option<P::Native>>,
    ) -> Result<ArrayRef> {
        let mut builder = PrimitiveBuilder::<P>::with_capacity(self.rows);
        self.each(body, |value| builder.append_option(value))?;
        let array: ArrayRef = Arc::new(builder.finish());
        let wanted = self.returns.to_arrow();
        if *array.data_type() == wanted {
            return Ok(array);
        }
        // Only the zone is missing, which is UTC. A cast would convert each value to a date and back.
        if let Some(instants) = array.as_primitive_opt::<TimestampMicrosecondType>()
            && matches!(self.returns, SqlType::Timestamp | SqlType::TimestampTz)
            && instants.values().iter().all(|micros| in_range(*micros))
        {
            return Ok(Arc::new(instants.clone().with_data_type(wanted)));
        }
        Ok(compute::cast_with_options(
            &array,
            &wanted,
            &compute::CastOptions { safe: false, ..compute::CastOptions::default() },
        )?)
    }

    /// Builds an integer column, cast to the result type.
    pub(super) fn integers(&self, body: impl FnMut(usize) -> Result<Option<i64>>) -> Result<ArrayRef> {
        self.values::<Int64Type>(body)
    }

    pub(super) fn booleans(&self, body: impl FnMut(usize) -> Result<Option<bool>>) -> Result<ArrayRef> {
        let mut builder = BooleanBuilder::with_capacity(self.rows);
        self.each(body, |value| builder.append_option(value))?;
        Ok(Arc::new(builder.finish()))
    }

    pub(super) fn binaries(
        &self,
        mut body: impl FnMut(usize) -> Result<Option<Vec<u8>>>,
    ) -> Result<ArrayRef> {
        let mut builder = arrow::array::BinaryBuilder::with_capacity(self.rows, self.rows * 16);
        self.each(&mut body, |value| builder.append_option(value))?;
        Ok(Arc::new(builder.finish()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::TimestampMicrosecondArray;

    use super::*;

    #[test]
    fn timestamp_results_equal_those_of_a_cast() {
        let (year_0, year_10_000) = (-62_167_219_200_000_000, 253_402_300_800_000_000);
        let checked = compute::CastOptions { safe: false, ..compute::CastOptions::default() };
        for returns in [SqlType::Timestamp, SqlType::TimestampTz] {
            for micros in [i64::MIN, year_0 - 1, year_0, -1, 0, year_10_000 - 1, year_10_000, i64::MAX] {
                let instants = vec![Some(1), None, Some(micros)];
                let call = Call {
                    name: "to_timestamp",
                    zone: Zone::Utc,
                    options: &CastOptions::default(),
                    returns: &returns,
                    rows: instants.len(),
                    arguments: Vec::new(),
                    receives_nulls: false,
                    lenient: false,
                };
                let actual = call.values::<TimestampMicrosecondType>(|row| Ok(instants[row]));
                let without_zone = TimestampMicrosecondArray::from(instants);
                let expected = compute::cast_with_options(&without_zone, &returns.to_arrow(), &checked);
                assert_eq!(actual.ok(), expected.ok(), "{micros} as {returns}");
            }
        }
    }
}
