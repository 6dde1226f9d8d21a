//! Casts from VARIANT. JSON `null` becomes NULL. Strings are unquoted and then parsed like VARCHAR. Arrays and objects become
//! VARIANT columns, which the other kernels cast further.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayBuilder, ArrayRef, BinaryBuilder, ListArray, MapArray, StringArray, StringBuilder,
    StructArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field, Fields};
use stevedore_types::error::Result;
use stevedore_types::file_format::{BinaryFormat, DecimalSeparator};
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_error, as_strings, nested, text};
use crate::errors::cut;
use crate::json::extended::{write_binary, write_day, write_scalar};
use crate::parse::binary::parse_binary;
use crate::variant::scan::{self, Kind};
use crate::variant::{Duplicates, MAX_NESTING, canonical_into};

const NOT_HEXADECIMAL: &str = "expected a string of hexadecimal digits";

pub(super) fn from_variant(
    array: &ArrayRef,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    let json = as_strings(array)?;
    match to {
        SqlType::Variant => Ok(array.clone()),
        SqlType::String => Ok(Arc::new(unquoted(json, to, env, rejects))),
        SqlType::Binary => Ok(binary(json, env.options.notation.binary, rejects)),
        SqlType::Array(_) | SqlType::Vector(_) => {
            let lists = lists(json, rejects)?;
            let field = Field::new("variant", lists.data_type().clone(), true);
            nested::convert_nested(&lists, &field, to, env, rejects)
        }
        SqlType::Map(..) => {
            let maps = maps(json, rejects)?;
            let field = Field::new("variant", maps.data_type().clone(), true);
            nested::convert_nested(&maps, &field, to, env, rejects)
        }
        SqlType::Tuple(fields) => {
            let structs = structs(json, fields, rejects)?;
            let field = Field::new("variant", structs.data_type().clone(), true);
            nested::convert_nested(&structs, &field, to, env, rejects)
        }
        scalar => {
            let strings: ArrayRef = Arc::new(unquoted(json, scalar, env, rejects));
            text::from_text(&strings, scalar, env, rejects)
        }
    }
}

/// Returns the content of strings, the JSON of other values, and NULL for `null`. Booleans, MongoDB's values and
/// days since 1970 are rewritten for the types that need it.
fn unquoted(json: &StringArray, to: &SqlType, env: &Env<'_>, rejects: &mut Vec<Reject>) -> StringArray {
    let (booleans_as_digits, is_string) = (to.is_numeric(), *to == SqlType::String);
    let counts_days = *to == SqlType::Date && env.options.notation.date_format.is_none();
    let needs_commas = to.is_numeric() && env.options.notation.separator == DecimalSeparator::Comma;
    if !(counts_days || needs_commas) && has_only_numbers(json) {
        return json.clone();
    }
    let offsets = json.value_offsets();
    let text = &json.value_data()[offsets[0] as usize..offsets[json.len()] as usize];
    let has_escapes = memchr::memchr(b'\\', text).is_some();
    let (mut plain, mut number, mut unescaped) = (Vec::new(), String::new(), String::new());
    let mut builder = StringBuilder::with_capacity(json.len(), text.len());
    for (row, value) in json.iter().enumerate() {
        match value.map(|value| (value, scan::kind(value))) {
            None | Some((_, Some(Kind::Null))) => builder.append_null(),
            Some((value, _)) if !has_escapes && matches!(value.as_bytes(), [b'"', .., b'"']) => {
                builder.append_value(&value[1..value.len() - 1])
            }
            Some((value, Some(Kind::String))) => {
                match scan::text_of(value, &mut unescaped) {
                    Err(reason) if is_string => {
                        rejects.push(reject(row, value, reason));
                        builder.append_null();
                    }
                    // The parser of any other type rejects the quoted value.
                    text => builder.append_value(text.unwrap_or(value)),
                }
            }
            Some((value, Some(Kind::Bool))) if booleans_as_digits => {
                builder.append_value(if value.trim() == "true" { "1" } else { "0" });
            }
            Some((value, Some(Kind::Object)))
                if !is_string && write_scalar(value.as_bytes(), &mut plain).is_some() =>
            {
                builder.append_value(String::from_utf8_lossy(&plain));
            }
            Some((value, _)) if counts_days => {
                match write_day(value.as_bytes(), env.options.day_numbers(), &mut plain) {
                    Ok(true) => builder.append_value(String::from_utf8_lossy(&plain)),
                    Ok(false) => builder.append_value(value),
                    Err(reason) => {
                        rejects.push(reject(row, value, reason));
                        builder.append_null();
                    }
                }
            }
            // The point of a JSON number is never a thousands separator.
            Some((value, Some(Kind::Number))) if needs_commas => {
                number.clear();
                number.extend(text::with_decimal_comma(value));
                builder.append_value(&number);
            }
            Some((value, _)) => builder.append_value(value),
        }
    }
    builder.finish()
}

fn has_only_numbers(json: &StringArray) -> bool {
    let is_number = |start: i32| matches!(json.value_data()[start as usize], b'-' | b'0'..=b'9');
    json.value_offsets().windows(2).all(|bounds| bounds[0] == bounds[1] || is_number(bounds[0]))
}

/// JSON represents BINARY as hexadecimal digits, unless it comes from a file with another `format`.
fn binary(json: &StringArray, format: Option<BinaryFormat>, rejects: &mut Vec<Reject>) -> ArrayRef {
    let (mut builder, mut bytes, mut unwrapped) = (BinaryBuilder::new(), Vec::new(), Vec::new());
    let mut unescaped = String::new();
    for (row, value) in json.iter().enumerate() {
        let Some(value) = value.filter(|value| scan::kind(value) != Some(Kind::Null)) else {
            builder.append_null();
            continue;
        };
        bytes.clear();
        let text = scan::content_of(value).map(|raw| scan::try_unescape(raw, &mut unescaped));
        let decoded = match (text, format) {
            (Some(Err(reason)), _) => Err(reason),
            (Some(Ok(text)), Some(format)) => parse_binary(text.as_bytes(), format, &mut bytes),
            (Some(Ok(text)), None) => {
                parse_binary(text.as_bytes(), BinaryFormat::Hex, &mut bytes).map_err(|_| NOT_HEXADECIMAL)
            }
            (None, Some(format)) => {
                let text = write_binary(value.as_bytes(), format, &mut unwrapped).map(|()| &unwrapped[..]);
                parse_binary(text.unwrap_or(value.as_bytes()), format, &mut bytes)
            }
            (None, None) => Err(NOT_HEXADECIMAL),
        };
        builder.append_option(decoded.is_ok().then_some(&bytes));
        rejects.extend(decoded.err().map(|reason| reject(row, value, reason)));
    }
    Arc::new(builder.finish())
}

fn reject(row: usize, value: &str, reason: &'static str) -> Reject {
    Reject { row, hint: None, value: cut(value).into_owned(), reason: reason.into() }
}

/// Calls `take` with the JSON of each row of an accepted kind, including such JSON inside a string. Other rows become NULL or
/// are rejected.
fn rows_of(
    json: &StringArray,
    accepts: impl Fn(Kind) -> bool,
    reason: &'static str,
    rejects: &mut Vec<Reject>,
    mut take: impl FnMut(Option<&str>) -> std::result::Result<(), &'static str>,
) -> NullBuffer {
    let mut valid = Vec::with_capacity(json.len());
    let (mut buffer, mut unescaped) = (String::new(), String::new());
    for (row, value) in json.iter().enumerate() {
        let mut found = None;
        if let Some(value) = value {
            match scan::kind(value) {
                Some(Kind::Null) => {}
                Some(kind) if accepts(kind) => found = Some(value),
                Some(Kind::String) => {
                    buffer.clear();
                    match scan::text_of(value, &mut unescaped)
                        .map(|inner| canonical_into(inner, MAX_NESTING, &mut buffer))
                    {
                        Ok(Ok(())) if scan::kind(&buffer).is_some_and(&accepts) => {
                            found = Some(buffer.as_str())
                        }
                        other => rejects.push(reject(row, value, other.err().unwrap_or(reason))),
                    }
                }
                _ => rejects.push(reject(row, value, reason)),
            }
        }
        let mut is_valid = found.is_some();
        if let (Err(reason), Some(value)) = (take(found), value) {
            rejects.push(reject(row, value, reason));
            is_valid = false;
        }
        valid.push(is_valid);
    }
    NullBuffer::from(valid)
}

fn lists(json: &StringArray, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let mut elements = StringBuilder::with_capacity(json.len() * 4, json.value_data().len());
    let mut lengths = Vec::with_capacity(json.len());
    let nulls = rows_of(
        json,
        |kind| kind == Kind::Array,
        "expected an array",
        rejects,
        |row| {
            let before = elements.len();
            if let Some(row) = row {
                scan::elements(row).for_each(|element| append_json(&mut elements, element));
            }
            lengths.push(elements.len() - before);
            Ok(())
        },
    );
    let item = Arc::new(SqlType::Variant.to_field("element", true));
    let offsets = OffsetBuffer::from_lengths(lengths);
    let list = ListArray::try_new(item, offsets, Arc::new(elements.finish()), Some(nulls));
    Ok(Arc::new(list.map_err(arrow_error)?))
}

/// Appends a nested value. JSON `null` becomes NULL.
fn append_json(builder: &mut StringBuilder, value: &str) {
    if value == "null" { builder.append_null() } else { builder.append_value(value) }
}

fn maps(json: &StringArray, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let mut keys = StringBuilder::new();
    let mut values = StringBuilder::new();
    let (mut duplicates, mut unescaped) = (Duplicates::default(), String::new());
    let mut lengths = Vec::with_capacity(json.len());
    let nulls = rows_of(
        json,
        |kind| kind == Kind::Object,
        "expected an object",
        rejects,
        |row| {
            let before = keys.len();
            let mut result = Ok(());
            for (key, value) in duplicates.distinct(row.unwrap_or_default()) {
                let text = scan::try_unescape(key, &mut unescaped);
                result = result.and(text.map(drop));
                keys.append_value(text.unwrap_or(key));
                append_json(&mut values, value);
            }
            lengths.push(keys.len() - before);
            result
        },
    );
    let fields = Fields::from(vec![
        Field::new("key", DataType::Utf8, false),
        SqlType::Variant.to_field("value", true),
    ]);
    let entries = StructArray::new(fields, vec![Arc::new(keys.finish()), Arc::new(values.finish())], None);
    let field = Arc::new(Field::new("key_value", entries.data_type().clone(), false));
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(MapArray::try_new(field, offsets, entries, Some(nulls), false).map_err(arrow_error)?))
}

/// Matches objects by field name, ignoring case but preferring an exact match. Matches arrays by position.
fn structs(json: &StringArray, fields: &[(String, SqlType)], rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let mut columns: Vec<StringBuilder> = fields.iter().map(|_| StringBuilder::new()).collect();
    let accepts = |kind| matches!(kind, Kind::Object | Kind::Array);
    let nulls = rows_of(json, accepts, "expected an object or an array", rejects, |row| {
        let mut found: Vec<Option<&str>> = vec![None; fields.len()];
        let mut result = Ok(());
        match row.map(|row| (row, scan::kind(row))) {
            Some((row, Some(Kind::Array))) => {
                if scan::elements(row).count() == fields.len() {
                    found = scan::elements(row).map(Some).collect();
                } else {
                    result = Err("the number of array elements does not match the number of tuple fields");
                }
            }
            Some((row, _)) => {
                let mut exact = vec![false; fields.len()];
                for (key, value) in scan::members(row) {
                    let key = scan::unescape(key);
                    for (i, (name, _)) in fields.iter().enumerate() {
                        if *name == *key {
                            (found[i], exact[i]) = (Some(value), true);
                        } else if !exact[i] && name.to_lowercase() == key.to_lowercase() {
                            found[i] = Some(value);
                        }
                    }
                }
            }
            None => {}
        }
        for (column, value) in columns.iter_mut().zip(found) {
            column.append_option(value.filter(|value| *value != "null"));
        }
        result
    });
    if fields.is_empty() {
        return Ok(Arc::new(StructArray::new_empty_fields(json.len(), Some(nulls))));
    }
    let names = fields.iter().map(|(name, _)| SqlType::Variant.to_field(name, true)).collect::<Fields>();
    let columns = columns.iter_mut().map(|column| Arc::new(column.finish()) as ArrayRef).collect();
    Ok(Arc::new(StructArray::try_new(names, columns, Some(nulls)).map_err(arrow_error)?))
}
