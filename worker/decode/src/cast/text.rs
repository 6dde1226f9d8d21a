//! Casts to and from strings.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, BooleanArray, PrimitiveArray, StringArray,
    StringBuilder,
};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::Field;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::{BinaryFormat, DecimalSeparator};
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_error, as_strings, nulls_with, print, variant};
use crate::Padded;
use crate::errors::cut;
use crate::parse::binary::parse_binary;
use crate::parse::datetime::Zone;
use crate::parse::hints::ColumnHints;
use crate::parse::notation::Notation;
use crate::parse::parse_boolean;
use crate::parse::postgres_array::{ArrayConverter, is_array};
use crate::parse::values::{Native, TextRules, ValueText, WithParser, with_parser};
use crate::spec::CastOptions;
use crate::variant::literal::literal_to_json;
use crate::variant::{MAX_NESTING, canonical_into};

/// The number of errors per array for which an option is suggested.
const MAX_HINTS: usize = 100;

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
            let start = strings.value_offsets()[row] as usize;
            match parser.parse_padded(Padded::new(strings.value_data(), start..start + text.len())) {
                Ok(value) => *slot = value,
                Err(reason) => {
                    let reason = parser.in_words(text.as_bytes(), reason);
                    rejects.push(Reject { row, hint: None, value: cut(text).into_owned(), reason });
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
        nan: env.options.nan_display.as_deref().unwrap_or("NaN").into(),
        lossless: env.options.lossless,
        notation: env.options.notation,
        epochs: env.options.epochs.clone(),
        inferred: env.options.inferred,
        is_of_load: env.options.is_of_load,
        accepts_codes: env.options.accepts_codes,
    };
    let first = rejects.len();
    let parsed = match to {
        SqlType::Boolean => Some(booleans(strings, rejects)),
        _ => with_parser(to, &rules, Strings { strings, to, rejects }),
    };
    let is_from_file = rules.notation.source.is_some();
    let hints = if env.options.hints_all { usize::MAX } else { MAX_HINTS };
    if let Some(values) = parsed {
        let mut known = ColumnHints::default();
        for reject in rejects[first..].iter_mut().take(if is_from_file { hints } else { 0 }) {
            let text = strings.value(reject.row).as_bytes();
            if let Some(hint) = known.explain(text, to, &reject.reason, &rules.notation) {
                reject.reason = hint.text().to_owned().into();
                reject.hint = Some(Arc::clone(hint));
            }
        }
        return Ok(values);
    }
    Ok(match to {
        // Other string layouts were already converted.
        SqlType::String => array.clone(),
        SqlType::Binary => binary(strings, rules.notation.binary, rejects),
        SqlType::Variant => to_variant(array, env, rejects)?,
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_) => {
            // A quoted number can have a decimal comma: `["1,5"]`.
            let notation = Notation { separator: rules.notation.separator, ..rules.notation.nested() };
            let json = nested_json(strings, to, notation.separator, rejects);
            let options = CastOptions { notation, ..env.options.clone() };
            variant::from_variant(&json, to, &Env { options: &options, zone: env.zone }, rejects)?
        }
        other => return Err(Error::internal(format!("{other} has no parser"))),
    })
}

fn binary(strings: &StringArray, format: Option<BinaryFormat>, rejects: &mut Vec<Reject>) -> ArrayRef {
    let Some(format) = format else { return Arc::new(BinaryArray::from(strings.clone())) };
    let (mut builder, mut bytes) = (BinaryBuilder::new(), Vec::new());
    for (row, text) in strings.iter().enumerate() {
        bytes.clear();
        let decoded = text.map(|text| parse_binary(text.as_bytes(), format, &mut bytes));
        builder.append_option((decoded == Some(Ok(()))).then_some(&bytes));
        if let Some(Err(reason)) = decoded {
            rejects.push(Reject {
                row,
                hint: None,
                value: cut(strings.value(row)).into_owned(),
                reason: reason.into(),
            });
        }
    }
    Arc::new(builder.finish())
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
                rejects.push(Reject { row, hint: None, value, reason: reason.into() });
            }
        }
    }
    let nulls = nulls_with(strings.nulls(), strings.len(), &rejects[first..]);
    Arc::new(BooleanArray::new(BooleanBuffer::from(values), nulls))
}

/// Parses strings as JSON into a VARIANT.
pub(super) fn to_variant(array: &ArrayRef, env: &Env<'_>, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let convert = |text: &str, json: &mut String| {
        canonical_into(text, MAX_NESTING, json).map_err(|error| error.to_string())
    };
    let rejects = (!env.options.invalid_json_as_null).then_some(rejects);
    Ok(map_to_json(as_strings(array)?, rejects, convert))
}

/// Builds an array of the JSON that `convert` writes for each string. Failures become NULL.
fn map_to_json(
    strings: &StringArray,
    mut rejects: Option<&mut Vec<Reject>>,
    mut convert: impl FnMut(&str, &mut String) -> std::result::Result<(), String>,
) -> ArrayRef {
    let mut builder = StringBuilder::with_capacity(strings.len(), strings.value_data().len());
    let mut buffer = String::new();
    for (row, text) in strings.iter().enumerate() {
        let Some(text) = text else {
            builder.append_null();
            continue;
        };
        buffer.clear();
        match convert(text, &mut buffer) {
            Ok(()) => builder.append_value(&buffer),
            Err(reason) => {
                builder.append_null();
                if let Some(rejects) = &mut rejects {
                    rejects.push(Reject {
                        row,
                        hint: None,
                        value: cut(text).into_owned(),
                        reason: reason.into(),
                    });
                }
            }
        }
    }
    Arc::new(builder.finish())
}

pub(super) fn with_decimal_comma(text: &str) -> impl Iterator<Item = char> {
    text.chars().map(|c| if c == '.' { ',' } else { c })
}

/// Converts strings to JSON for a nested type. Each string is JSON, a Databend-style literal or a PostgreSQL array.
fn nested_json(
    strings: &StringArray,
    to: &SqlType,
    separator: DecimalSeparator,
    rejects: &mut Vec<Reject>,
) -> ArrayRef {
    let mut element = to;
    while let SqlType::Array(inner) = element {
        element = inner;
    }
    let needs_commas = separator == DecimalSeparator::Comma && element.is_numeric();
    let (mut arrays, mut literal) = (ArrayConverter::default(), String::new());
    map_to_json(strings, Some(rejects), |text, json| {
        if is_array(text.trim_ascii().as_bytes(), to) {
            // The elements become strings, but PostgreSQL always writes a decimal point.
            let array = arrays.convert(text.trim_ascii(), to, MAX_NESTING)?;
            if needs_commas {
                json.extend(with_decimal_comma(array))
            } else {
                json.push_str(array)
            }
            return Ok(());
        }
        let Err(error) = canonical_into(text, MAX_NESTING, json) else { return Ok(()) };
        literal.clear();
        let is_literal = literal_to_json(text, to, MAX_NESTING, &mut literal).is_ok()
            && canonical_into(&literal, MAX_NESTING, json).is_ok();
        if is_literal { Ok(()) } else { Err(error.to_string()) }
    })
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
        SqlType::Timestamp | SqlType::TimestampTz
            if env.options.prints_offsets && !matches!(env.zone, Zone::Utc) =>
        {
            print::timestamps_with_offsets(array, env.zone).map_err(arrow_error)
        }
        SqlType::Timestamp | SqlType::TimestampTz => print::timestamps(array, env.zone).map_err(arrow_error),
        SqlType::Date => print::dates(array).map_err(arrow_error),
        SqlType::Binary => binary_to_text(array.as_binary::<i32>(), rejects),
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_) => {
            Ok(Arc::new(crate::variant::to_json(array, field, env.options)?))
        }
        _ => print::numbers(array).map_err(arrow_error),
    }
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
                rejects.push(Reject { row, hint: None, value, reason: "the bytes are not UTF-8".into() });
            }
        }
    }
    Ok(Arc::new(builder.finish()))
}
