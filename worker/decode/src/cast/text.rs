//! Casts to and from strings.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, BooleanArray, PrimitiveArray, StringArray,
    StringBuilder,
};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Date32Type, Field, TimestampMicrosecondType};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_error, as_strings, nulls_with, temporal, variant};
use crate::errors::cut;
use crate::parse::parse_boolean;
use crate::parse::values::{Native, TextRules, ValueText, WithParser, with_parser};
use crate::variant::literal::literal_to_json;
use crate::variant::{MAX_NESTING, canonical_into};

/// Parses each non-NULL string.
struct Strings<'a> {
    strings: &'a StringArray,
    to: &'a SqlType,
    rejects: &'a mut Vec<Reject>,
}

impl WithParser for Strings<'_> {
    type Output = ArrayRef;

    fn with<P: ValueText + 'static>(self, parser: P) -> ArrayRef {
        let Self { strings, to, rejects } = self;
        let first = rejects.len();
        let mut values = vec![Native::<P>::default(); strings.len()];
        for (row, slot) in values.iter_mut().enumerate() {
            if strings.is_null(row) {
                continue;
            }
            let text = strings.value(row);
            match parser.parse(text.as_bytes()) {
                Ok(value) => *slot = value,
                Err(reason) => {
                    let reason = parser.in_words(text.as_bytes(), reason);
                    rejects.push(Reject { row, value: cut(text).into_owned(), reason });
                }
            }
        }
        let nulls = nulls_with(strings.nulls(), strings.len(), &rejects[first..]);
        Arc::new(PrimitiveArray::<P::Arrow>::new(values.into(), nulls).with_data_type(to.to_arrow()))
    }
}

pub(super) fn from_text(
    array: &ArrayRef,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    let strings = as_strings(array)?;
    let rules = TextRules {
        zone: env.zone,
        truncate: env.options.truncate,
        nan: b"NaN".to_vec(),
        lossless: env.options.lossless,
        notation: env.options.notation,
        epochs: env.options.epochs.clone(),
        inferred: env.options.inferred,
    };
    if let Some(values) = with_parser(to, &rules, Strings { strings, to, rejects }) {
        return Ok(values);
    }
    Ok(match to {
        SqlType::Boolean => booleans(strings, rejects),
        // Other string layouts were already converted.
        SqlType::String => array.clone(),
        SqlType::Binary => {
            let (offsets, values, nulls) = strings.clone().into_parts();
            Arc::new(BinaryArray::new(offsets, values, nulls))
        }
        SqlType::Variant => to_variant(array, env, rejects)?,
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_) => {
            let json = nested_json(strings, to, rejects);
            variant::from_variant(&json, to, env, rejects)?
        }
        other => return Err(Error::internal(format!("{other} has no parser"))),
    })
}

fn booleans(strings: &StringArray, rejects: &mut Vec<Reject>) -> ArrayRef {
    let first = rejects.len();
    let mut values = vec![false; strings.len()];
    for (row, slot) in values.iter_mut().enumerate() {
        if strings.is_null(row) {
            continue;
        }
        match parse_boolean(strings.value(row).as_bytes()) {
            Ok(value) => *slot = value,
            Err(reason) => {
                let value = cut(strings.value(row)).into_owned();
                rejects.push(Reject { row, value, reason: reason.into() });
            }
        }
    }
    let nulls = nulls_with(strings.nulls(), strings.len(), &rejects[first..]);
    Arc::new(BooleanArray::new(BooleanBuffer::from(values), nulls))
}

/// Parses strings as JSON into a VARIANT.
pub(super) fn to_variant(array: &ArrayRef, env: &Env<'_>, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    Ok(json_or_reject(as_strings(array)?, env.options.invalid_json_as_null, rejects))
}

fn json_or_reject(strings: &StringArray, invalid_as_null: bool, rejects: &mut Vec<Reject>) -> ArrayRef {
    let mut builder = StringBuilder::with_capacity(strings.len(), strings.value_data().len());
    let mut buffer = String::new();
    for row in 0..strings.len() {
        if strings.is_null(row) {
            builder.append_null();
            continue;
        }
        buffer.clear();
        let text = strings.value(row);
        match canonical_into(text, MAX_NESTING, &mut buffer) {
            Ok(()) => builder.append_value(&buffer),
            Err(error) => {
                builder.append_null();
                if !invalid_as_null {
                    let (value, reason) = (cut(text).into_owned(), error.to_string().into());
                    rejects.push(Reject { row, value, reason });
                }
            }
        }
    }
    Arc::new(builder.finish())
}

/// Converts strings to JSON for a nested type. Each string is either JSON or a Databend-style literal.
fn nested_json(strings: &StringArray, to: &SqlType, rejects: &mut Vec<Reject>) -> ArrayRef {
    let first = rejects.len();
    let json = json_or_reject(strings, false, rejects);
    if rejects.len() == first {
        return json;
    }
    let refused = rejects.split_off(first);
    let mut read: HashMap<usize, String> = HashMap::new();
    for reject in refused {
        let (mut written, mut json) = (String::new(), String::new());
        let text = strings.value(reject.row);
        if literal_to_json(text, to, MAX_NESTING, &mut written).is_ok()
            && canonical_into(&written, MAX_NESTING, &mut json).is_ok()
        {
            read.insert(reject.row, json);
        } else {
            rejects.push(reject);
        }
    }
    let json = json.as_string::<i32>();
    let values = (0..json.len()).map(|row| match read.get(&row) {
        Some(json) => Some(json.as_str()),
        None => json.is_valid(row).then(|| json.value(row)),
    });
    Arc::new(values.collect::<StringArray>())
}

/// Casts any type except VARIANT to strings. Numbers and dates use their display form, timestamps use the session's time zone,
/// and nested values become JSON. BINARY must be valid UTF-8.
pub(super) fn to_text(
    array: &ArrayRef,
    field: &Field,
    from: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    match from {
        SqlType::String => Ok(array.clone()),
        SqlType::Timestamp | SqlType::TimestampTz => {
            let instants = array.as_primitive::<TimestampMicrosecondType>();
            Ok(print(instants, 26, |micros, out| temporal::push_timestamp(micros, env.zone, out)))
        }
        SqlType::Date => {
            let dates = array.as_primitive::<Date32Type>();
            Ok(print(dates, 10, |days, out| temporal::push_date(days.into(), out)))
        }
        SqlType::Binary => binary_to_text(array.as_binary::<i32>(), rejects),
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_) => {
            Ok(Arc::new(crate::variant::to_json(array, field, env.options)?))
        }
        // Arrow formats numbers and booleans the same way as our SQL dialect.
        _ => arrow::compute::cast(array, &DataType::Utf8).map_err(arrow_error),
    }
}

fn print<S: ArrowPrimitiveType>(
    array: &PrimitiveArray<S>,
    width: usize,
    push: impl Fn(S::Native, &mut String),
) -> ArrayRef {
    let mut builder = StringBuilder::with_capacity(array.len(), array.len() * width);
    let mut buffer = String::new();
    for row in 0..array.len() {
        if array.is_null(row) {
            builder.append_null();
        } else {
            buffer.clear();
            push(array.value(row), &mut buffer);
            builder.append_value(&buffer);
        }
    }
    Arc::new(builder.finish())
}

fn binary_to_text(array: &BinaryArray, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    // Fast path for the usual case: convert the whole array at once if it is all valid UTF-8.
    let (offsets, values, nulls) = array.clone().into_parts();
    if let Ok(strings) = StringArray::try_new(offsets, values, nulls) {
        return Ok(Arc::new(strings));
    }
    let mut builder = StringBuilder::with_capacity(array.len(), array.value_data().len());
    for row in 0..array.len() {
        if array.is_null(row) {
            builder.append_null();
            continue;
        }
        match std::str::from_utf8(array.value(row)) {
            Ok(text) => builder.append_value(text),
            Err(_) => {
                builder.append_null();
                let bytes = array.value(row);
                let value = hex::encode(&bytes[..bytes.len().min(64)]);
                rejects.push(Reject { row, value, reason: "the bytes are not UTF-8".into() });
            }
        }
    }
    Ok(Arc::new(builder.finish()))
}
