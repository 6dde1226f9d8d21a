//! Casts between SQL types, with per-row error handling. A value that cannot be cast becomes NULL, and its row is reported with
//! a message. Only an impossible pair of types is an error, and [`check`] detects that without any data.
//!
//! Takes an Arrow array of any layout (dictionaries, views, large offsets, other time units), its field, and the target SQL
//! type. Returns the rejected rows and an array of exactly [`SqlType::to_arrow`], which is the input array if nothing needs to
//! change. Each pair of types has one kernel that runs over the whole array. No data can cause a panic.

pub(crate) mod binary_variant;
mod lossless;
mod matrix;
mod nested;
mod numeric;
mod print;
mod source;
pub mod temporal;
mod text;
mod variant;
mod wide_decimal;

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Field, Int64Type, TimeUnit};
use arrow::util::display::{ArrayFormatter, FormatOptions};
pub use matrix::check;
pub(crate) use matrix::{counts_time, dropped_fields, matched_by_position, missing_fields, tuple_plan};
pub use source::natural_type;
pub(crate) use source::{INTERVAL_EXTENSION, UUID_EXTENSION};
use stevedore_types::diagnostic::Remedy;
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;
pub(crate) use wide_decimal::{MAX_WIDE_DIGITS, WIDE_DECIMAL_SCALE};

use crate::errors::cut;
use crate::fault::Fault;
use crate::parse::datetime::Zone;
use crate::spec::CastOptions;

/// The target column, as named in messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CastContext {
    /// 1-based.
    pub column_number: usize,
    pub column_name: String,
}

#[derive(Debug, Clone)]
pub struct CastResult {
    /// The values in the target's Arrow type, with NULL in rejected rows.
    pub values: ArrayRef,
    /// The rejected rows, if any.
    pub rejects: Option<Rejects>,
}

/// Rows whose value could not be cast.
#[derive(Debug, Clone)]
pub struct Rejects {
    /// True for each rejected row.
    pub mask: BooleanArray,
    /// A message for each rejected row, in order.
    pub messages: Vec<(usize, String)>,
}

/// Casts an array. `from` is its field, which distinguishes VARIANT from VARCHAR.
///
/// # Errors
/// The types cannot be cast; see [`check`]. An individual value never causes an error.
pub fn cast(
    array: &ArrayRef,
    from: &Field,
    to: &SqlType,
    options: &CastOptions,
    context: &CastContext,
) -> Result<CastResult> {
    let (values, faults) = cast_with_faults(array, from, to, options, Some(context))?;
    let rejects = (!faults.is_empty()).then(|| {
        let mut mask = vec![false; array.len()];
        faults.iter().for_each(|(row, _)| mask[*row] = true);
        Rejects {
            mask: mask.into(),
            messages: faults.iter().map(|(row, fault)| (*row, fault.to_string())).collect(),
        }
    });
    Ok(CastResult { values, rejects })
}

/// Like [`cast`], with the fault of each rejected row, in order.
pub fn cast_with_faults(
    array: &ArrayRef,
    from: &Field,
    to: &SqlType,
    options: &CastOptions,
    context: Option<&CastContext>,
) -> Result<(ArrayRef, Vec<(usize, Fault)>)> {
    let mut rejects = Vec::new();
    let values = convert(array, from, to, &Env::new(options)?, &mut rejects)?;
    sort_and_dedup_rejects(&mut rejects);
    let mut last: Option<Fault> = None;
    let typed = |Reject { row, mut value, reason, hint }: Reject| {
        last.take_if(|last| last.reason != reason);
        let similar = last.get_or_insert_with(|| {
            let mut fault = Fault::invalid_value("", to, &reason);
            fault.column = context.map(|context| (context.column_number, context.column_name.clone()));
            fault.with_reason_hint(hint.as_ref())
        });
        if let Cow::Owned(shown) = cut(&value) {
            value = shown;
        }
        (row, similar.with_value(Some(value)))
    };
    Ok((values, rejects.into_iter().map(typed).collect()))
}

/// Like [`cast`], but values that cannot be cast just become NULL (`TRY_CAST`).
///
/// # Errors
/// Same as [`cast`].
pub fn try_cast(array: &ArrayRef, from: &Field, to: &SqlType, options: &CastOptions) -> Result<ArrayRef> {
    convert(array, from, to, &Env::new(options)?, &mut Vec::new())
}

/// Like [`check`], for the field of an array.
///
/// # Errors
/// Same as [`check`], or the field has no SQL type.
pub fn check_field(from: &Field, to: &SqlType) -> Result<()> {
    check(&natural_type(from)?, to)
}

/// A value that could not be cast.
#[derive(Debug)]
struct Reject {
    row: usize,
    value: String,
    reason: Cow<'static, str>,
    /// The end of the reason, if it suggests options.
    hint: Option<Arc<Remedy>>,
}

/// Context shared by all kernels.
struct Env<'a> {
    options: &'a CastOptions,
    zone: Zone,
}

impl<'a> Env<'a> {
    fn new(options: &'a CastOptions) -> Result<Self> {
        Ok(Self { options, zone: Zone::parse(&options.timezone)? })
    }
}

/// The recursive core of casting. Rejects may be unordered and repeat a row; [`sort_and_dedup_rejects`] sorts and deduplicates them.
fn convert(
    array: &ArrayRef,
    from: &Field,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    let wanted = to.to_arrow();
    let from_type = natural_type(from)?;
    if from_type == *to && *array.data_type() == wanted && *from.data_type() == wanted {
        match to {
            SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => {
                return Ok(temporal::within_years(array, rejects));
            }
            // Nested dates and times must be checked too.
            SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) if has_time(to) => {}
            _ => return Ok(array.clone()),
        }
    }
    check(&from_type, to)?;
    let (array, from) = source::plain(array, from, env, rejects)?;
    if env.options.lossless && to.is_integer() && counts_time(&from_type, to) {
        let nulls = arrow::array::new_null_array(&wanted, array.len());
        reject_new_nulls(&array, &nulls, lossless::TIME_AS_NUMBER, rejects);
        return Ok(nulls);
    }
    let values = convert_plain(&array, &from, &from_type, to, env, rejects)?;
    if env.options.lossless && lossless::may_change(&from_type, to) {
        return lossless::without_changed(&array, &from_type, values, to, env, rejects);
    }
    Ok(values)
}

/// Whether a type has dates or times in it.
fn has_time(ty: &SqlType) -> bool {
    match ty {
        SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => true,
        SqlType::Array(element) => has_time(element),
        SqlType::Map(key, value) => has_time(key) || has_time(value),
        SqlType::Tuple(fields) => fields.iter().any(|(_, ty)| has_time(ty)),
        _ => false,
    }
}

/// Runs the kernel for a pair of types. The array must have the plain layout.
fn convert_plain(
    array: &ArrayRef,
    from: &Field,
    from_type: &SqlType,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    match (from_type, to) {
        (SqlType::Variant, SqlType::Variant) => Ok(array.clone()),
        (SqlType::String, SqlType::Variant) => text::to_variant(array, env, rejects),
        (_, SqlType::Variant) => Ok(Arc::new(crate::variant::to_json(array, from, env.options)?)),
        (SqlType::Variant, _) => variant::from_variant(array, to, env, rejects),
        (SqlType::String, _) => text::from_text(array, to, env, rejects),
        (_, SqlType::String) => text::to_text(array, from, from_type, env, rejects),
        (SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz, _)
        | (_, SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz) => {
            temporal::convert(array, from_type, to, env, rejects)
        }
        (SqlType::Array(_) | SqlType::Vector(_) | SqlType::Map(..) | SqlType::Tuple(_), _) => {
            nested::convert_nested(array, from, to, env, rejects)
        }
        (SqlType::Binary, SqlType::Binary) => Ok(array.clone()),
        _ => numeric::convert_number(array, from_type, to, env, rejects),
    }
}

/// Converts the outermost layer of an array to the plain layout of its own type (see [`source`]). Values that the layout cannot
/// hold become NULL.
pub(crate) fn plain_or_null(
    array: &ArrayRef,
    from: &Field,
    options: &CastOptions,
) -> Result<(ArrayRef, Field)> {
    // Disable LOSSLESS: a value that it turned into NULL here would not be reported.
    let options = CastOptions { lossless: false, ..options.clone() };
    let (array, field) = source::plain(array, from, &Env::new(&options)?, &mut Vec::new())?;
    Ok((array, field.into_owned()))
}

/// Orders rejects by row and keeps the first of each row.
fn sort_and_dedup_rejects(rejects: &mut Vec<Reject>) {
    rejects.sort_by_key(|reject| reject.row);
    rejects.dedup_by_key(|reject| reject.row);
}

fn mask_of(rows: usize, rejects: &[Reject]) -> BooleanBuffer {
    let mut mask = vec![false; rows];
    for reject in rejects {
        if let Some(slot) = mask.get_mut(reject.row) {
            *slot = true;
        }
    }
    BooleanBuffer::from(mask)
}

/// Returns the null buffer of an array with the rejected rows added.
fn nulls_with(nulls: Option<&NullBuffer>, rows: usize, rejects: &[Reject]) -> Option<NullBuffer> {
    if rejects.is_empty() {
        return nulls.cloned();
    }
    NullBuffer::union(nulls, Some(&NullBuffer::new(!&mask_of(rows, rejects))))
}

/// Formats a value for a message: timestamps in UTC (as integers if TIMESTAMP cannot hold them), and nested values as JSON.
/// Scalars are never cast here, so a reject cannot recurse into this function.
pub(crate) fn show(array: &dyn Array, row: usize) -> String {
    let one = array.slice(row, 1);
    let text = match one.data_type() {
        DataType::Timestamp(unit, _) => {
            let number = arrow::compute::cast(&one, &DataType::Int64);
            let Some(value) = number.ok().and_then(|n| n.as_primitive_opt::<Int64Type>().map(|n| n.value(0)))
            else {
                return String::new();
            };
            let micros = match unit {
                TimeUnit::Second => value.checked_mul(1_000_000),
                TimeUnit::Millisecond => value.checked_mul(1_000),
                TimeUnit::Microsecond => Some(value),
                TimeUnit::Nanosecond => Some(value.div_euclid(1_000)),
            };
            let mut text = String::new();
            match micros {
                Some(micros) => temporal::push_timestamp(micros, Zone::Utc, &mut text),
                None => text = value.to_string(),
            }
            Some(text)
        }
        nested if nested.is_nested() => {
            let field = Field::new("", nested.clone(), true);
            let mut text = String::new();
            crate::variant::JsonWriter::new(&one, &field, &CastOptions::default()).ok().map(|writer| {
                writer.write(0, &mut text);
                text
            })
        }
        DataType::Date64 => arrow::compute::cast(&one, &DataType::Int64).ok().map(|one| plain_text(&one)),
        _ => Some(plain_text(&one)),
    };
    text.unwrap_or_default()
}

/// Formats the first value of an array with Arrow's formatter.
fn plain_text(array: &dyn Array) -> String {
    match ArrayFormatter::try_new(array, &FormatOptions::default()) {
        Ok(formatter) => formatter.value(0).try_to_string().unwrap_or_default(),
        Err(_) => String::new(),
    }
}

/// Reports each row that is NULL in `after` and was not in `before`.
fn reject_new_nulls(before: &dyn Array, after: &dyn Array, reason: &'static str, rejects: &mut Vec<Reject>) {
    if after.null_count() == before.null_count() {
        return;
    }
    for row in 0..before.len() {
        if after.is_null(row) && before.is_valid(row) {
            rejects.push(Reject { row, hint: None, value: show(before, row), reason: reason.into() });
        }
    }
}

/// Casts with an Arrow kernel that returns NULL for values that do not fit.
fn arrow_cast(
    array: &ArrayRef,
    to: &DataType,
    reason: &'static str,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    let options = arrow::compute::CastOptions { safe: true, ..Default::default() };
    let values = arrow::compute::cast_with_options(array, to, &options).map_err(arrow_error)?;
    reject_new_nulls(array, &values, reason, rejects);
    Ok(values)
}

fn arrow_error(error: arrow::error::ArrowError) -> Error {
    Error::bad_data(format!("values cannot be converted: {error}"))
}

fn as_strings(array: &ArrayRef) -> Result<&StringArray> {
    array.as_any().downcast_ref().ok_or_else(|| wrong_layout(array, "Utf8"))
}

fn wrong_layout(array: &ArrayRef, expected: &str) -> Error {
    Error::internal(format!("found an array of {}, expected {expected}", array.data_type()))
}

#[cfg(test)]
mod tests;
