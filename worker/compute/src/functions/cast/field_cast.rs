//! Casts the values of an expression in its [`FieldFormat`], so that they become what a decoder would make of them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringBuilder, make_comparator};
use arrow::compute::{SortOptions, interleave, nullif};
use arrow::datatypes::{DataType, Field, Float64Type};
use stevedore_decode::cast::{CastContext, natural_type, try_cast};
use stevedore_decode::fault::{Fault, once_per_template};
use stevedore_decode::spec::CastOptions;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::FieldFormat;
use super::value_format::ValueFormat;
use crate::functions::kernel::{self, Cast};

const AMBIGUOUS: &str = "it has different values with and without a file format option, such as DECIMAL_SEPARATOR or \
     DATE_FORMAT; with a declared FILE_FORMAT, cast the field or JSON path itself, as in qty::DOUBLE or doc:n::DOUBLE";

/// The formats of the rows of an array.
struct Choice {
    formats: Vec<ValueFormat>,
    /// For each row, an index into `formats`, or `None` if the value is ambiguous. Empty if all rows have the first format.
    rows: Vec<Option<usize>>,
}

/// Casts a column in the format of the fields that it derives from, if there are any.
///
/// # Errors
/// Fails like [`kernel::cast`].
pub fn cast_column(
    format: Option<&FieldFormat>,
    array: &ArrayRef,
    field: &Field,
    to: &SqlType,
    options: &CastOptions,
    context: &CastContext,
) -> Result<Cast> {
    let Some(format) = format else { return kernel::cast_column(array, field, to, options, context) };
    let mut cast = format.cast(array, field, to, options)?;
    let mut named = once_per_template(|mut fault| {
        fault.column = Some((context.column_number, context.column_name.clone()));
        fault
    });
    cast.rejects = cast.rejects.into_iter().map(|(row, fault)| (row, named(fault))).collect();
    Ok(cast)
}

impl FieldFormat {
    /// Like [`kernel::cast`].
    pub fn cast(&self, array: &ArrayRef, field: &Field, to: &SqlType, options: &CastOptions) -> Result<Cast> {
        // A pattern such as DDMMYYYY also describes JSON numbers.
        let has_pattern = match (to, &self.candidates[0].notation) {
            (SqlType::Date, notation) => notation.date_format.is_some(),
            (SqlType::Timestamp | SqlType::TimestampTz, notation) => notation.has_patterns(),
            _ => false,
        };
        if has_pattern && array.data_type().is_integer() && !self.must_agree {
            return self.cast(&strings(array, field)?, &SqlType::String.to_field("", true), to, options);
        }
        let mut cast = self.choose(array, field, to, options)?.cast(array, field, to, options)?;
        // An empty field is NULL in the types that have no empty value.
        if self.is_verbatim && self.candidates[0].notation.source.is_some_and(|kind| kind.is_delimited()) {
            let texts = array.as_string_opt::<i32>();
            cast.rejects.retain(|(row, _)| texts.is_none_or(|texts| !texts.value(*row).is_empty()));
        }
        Ok(cast)
    }

    /// Rewrites numbers in SQL's notation, with all their digits. Rejected values become empty, so they remain invalid.
    pub(super) fn plain_numbers(
        &self,
        array: &ArrayRef,
        field: &Field,
        options: &CastOptions,
    ) -> Result<Cast> {
        let (array, field) = (strings(array, field)?, SqlType::String.to_field("", true));
        let choice = self.choose(&array, &field, &SqlType::Float64, options)?;
        let Cast { values, mut rejects } = choice.cast(&array, &field, &SqlType::Float64, options)?;
        let texts = array.as_string::<i32>();
        rejects.retain(|(row, _)| !(self.is_verbatim && texts.value(*row).is_empty()));
        let mut plain = StringBuilder::with_capacity(texts.len(), texts.value_data().len());
        for (row, number) in values.as_primitive::<Float64Type>().iter().enumerate() {
            let notation = &choice.formats[choice.rows.get(row).copied().flatten().unwrap_or(0)].notation;
            match number {
                Some(number) if number.is_nan() => plain.append_value("NaN"),
                Some(_) => notation
                    .with_plain_number(texts.value(row), |text| plain.append_value(text))
                    .unwrap_or_else(|| plain.append_null()),
                None => {
                    plain.append_option(rejects.binary_search_by_key(&row, |(row, _)| *row).ok().map(|_| ""))
                }
            }
        }
        Ok(Cast { values: Arc::new(plain.finish()), rejects })
    }

    /// The candidates for one cast, and whether they must agree.
    fn candidates_for(&self, field: &Field, to: &SqlType) -> (Vec<ValueFormat>, bool) {
        let mut formats = self.candidates.clone();
        formats[0].notation.binary = formats[0].notation.binary.or(self.load_binary);
        let parses_nested = to.to_arrow().is_nested() && natural_type(field) == Ok(SqlType::String);
        if !parses_nested || !formats[0].notation.has_amounts() {
            return (formats, self.must_agree);
        }
        // Nested numbers are plain in a field. In the result of an expression, quoted ones may have a decimal comma.
        let mut nested = formats[0].clone();
        nested.notation = nested.notation.nested();
        formats.splice(..usize::from(self.is_verbatim), [nested]);
        (formats, true)
    }

    fn choose(&self, array: &ArrayRef, field: &Field, to: &SqlType, options: &CastOptions) -> Result<Choice> {
        let (mut formats, must_agree) = self.candidates_for(field, to);
        let own = formats.len();
        let texts = array.as_string_opt::<i32>().filter(|_| !self.literals.is_empty());
        formats.extend(texts.map(|_| formats[0].plain()));
        if formats.len() == 1 || !self.affects(to) || *array.data_type() == DataType::Null {
            return Ok(Choice { formats, rows: Vec::new() });
        }
        // A number that is valid in a format, but too large or too precise for the type, must not be read in the next one.
        let widest = if to.is_numeric() { &SqlType::Float64 } else { to };
        let lossy = CastOptions { timezone: options.timezone.clone(), ..CastOptions::default() };
        let read = |format: &ValueFormat| try_cast(array, field, widest, &format.options(&lossy));
        let values = formats.iter().map(read).collect::<Result<Vec<_>>>()?;
        let pairs = values
            .iter()
            .flat_map(|a| values.iter().map(move |b| make_comparator(a, b, SortOptions::default())));
        let compare = pairs.collect::<std::result::Result<Vec<_>, _>>()?;
        let choose = |row| {
            let is_literal = texts.is_some_and(|texts| self.literals.contains(texts.value(row)));
            let mut valid =
                (0..if is_literal { values.len() } else { own }).filter(|n| values[*n].is_valid(row));
            let first = valid.next().unwrap_or(0);
            let agrees = |other: usize| compare[first * values.len() + other](row, row).is_eq();
            (!(must_agree || is_literal) || valid.all(agrees)).then_some(first)
        };
        Ok(Choice { rows: (0..array.len()).map(choose).collect(), formats })
    }
}

impl Choice {
    fn cast(&self, array: &ArrayRef, field: &Field, to: &SqlType, options: &CastOptions) -> Result<Cast> {
        if self.rows.iter().all(|format| *format == Some(0)) {
            return kernel::cast(array, field, to, &self.formats[0].options(options));
        }
        let (mut parts, mut rejects) = (Vec::new(), Vec::new());
        for (index, format) in self.formats.iter().enumerate() {
            let others: BooleanArray = self.rows.iter().map(|chosen| Some(*chosen != Some(index))).collect();
            let cast = kernel::cast(&nullif(array, &others)?, field, to, &format.options(options))?;
            parts.push(cast.values);
            rejects.extend(cast.rejects);
        }
        for row in (0..array.len()).filter(|row| self.rows[*row].is_none()) {
            let text = strings(&array.slice(row, 1), field)?;
            rejects.push((row, Fault::invalid_value(text.as_string::<i32>().value(0), to, AMBIGUOUS)));
        }
        rejects.sort_by_key(|(row, _)| *row);
        let parts: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
        let places: Vec<_> = self.rows.iter().map(|format| format.unwrap_or(0)).zip(0..).collect();
        Ok(Cast { values: interleave(&parts, &places)?, rejects })
    }
}

/// Whether a value was rejected although it is valid. TRY_CAST must not turn it into NULL.
pub(super) fn is_ambiguous(fault: &Fault) -> bool {
    fault.reason == AMBIGUOUS
}

fn strings(array: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    Ok(kernel::cast(array, field, &SqlType::String, &CastOptions::default())?.values)
}
