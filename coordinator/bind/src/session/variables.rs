//! The values of a session's variables, as literals that each of its statements carries.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use stevedore_parser::variables::{Variables, text_literal};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::results::Value;

/// Encloses the digits of a FLOAT. Workers recognize this form, and use the digits wherever the value meets a wider number. For
/// those of version 0.5, it is an ordinary FLOAT.
const FLOAT_PREFIX: &str = "to_float32(to_string(";
const FLOAT_SUFFIX: &str = "))";

fn float_literal(digits: &str) -> String {
    format!("{FLOAT_PREFIX}{digits}{FLOAT_SUFFIX}")
}

fn digits_of_float(literal: &str) -> Option<&str> {
    literal.strip_circumfix(FLOAT_PREFIX, FLOAT_SUFFIX)
}

/// Renders the only value of an array as a constant expression.
pub fn literal(name: &str, field: &Field, array: &ArrayRef) -> Result<String> {
    if array.logical_null_count() > 0 {
        // In a result, a NULL without a type is a VARCHAR. It must still fit every type.
        let ty = SqlType::from_arrow_field(field).ok().filter(|ty| *ty != SqlType::String);
        return Ok(null_literal(ty.as_ref()));
    }
    let shown = || {
        let options = FormatOptions::default().with_display_error(false);
        let text = ArrayFormatter::try_new(array, &options).map(|formatter| formatter.value(0).to_string());
        text.map_err(|error| Error::internal(format!("the value of variable '{name}': {error}")))
    };
    let ty = SqlType::from_arrow_field(field)?;
    Ok(match (&ty, field.data_type()) {
        (SqlType::Variant, _) => format!("parse_json({})", text_literal(array.as_string::<i32>().value(0))),
        (_, DataType::Utf8) => text_literal(array.as_string::<i32>().value(0)),
        (_, DataType::Boolean) => shown()?.to_uppercase(),
        (_, ty) if ty.is_integer() => shown()?,
        (_, DataType::Float32) => float_literal(&text_literal(&shown()?)),
        (_, ty) if ty.is_floating() => {
            let text = shown()?;
            let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
            if is_plain { text } else { format!("to_float64({})", text_literal(&text)) }
        }
        (SqlType::Decimal(precision, scale), _) => {
            format!("to_decimal({precision}, {scale})({})", text_literal(&shown()?))
        }
        (SqlType::Date, _) => format!("to_date({})", text_literal(&shown()?)),
        (SqlType::Timestamp, _) => format!("to_timestamp({})", text_literal(&shown()?)),
        _ => {
            return Err(Error::not_supported(format!("a value of type {ty} in variable '{name}'")).hint(
                "variables can hold numbers, strings, booleans, dates, timestamps and VARIANT values",
            ));
        }
    })
}

/// A NULL with the type that other values of `ty` have in a variable.
pub fn null_literal(ty: Option<&SqlType>) -> String {
    // The parser reads the type of a CAST from the statement's text, which does not contain the value.
    let function = match ty {
        Some(ty) if ty.is_integer() => "to_int64",
        Some(SqlType::Float32) => return float_literal("NULL"),
        Some(SqlType::Float64) => "to_float64",
        Some(SqlType::Decimal(precision, scale)) => return format!("to_decimal({precision}, {scale})(NULL)"),
        Some(SqlType::Boolean) => "to_boolean",
        Some(SqlType::String) => "to_string",
        Some(SqlType::Date) => "to_date",
        Some(SqlType::Timestamp) => "to_timestamp",
        Some(SqlType::Variant) => "parse_json",
        _ => return "NULL".to_owned(),
    };
    format!("{function}(NULL)")
}

pub fn is_null_literal(literal: &str) -> bool {
    literal == "NULL" || literal.ends_with("(NULL)") || digits_of_float(literal) == Some("NULL")
}

/// Infers the type of a literal from the form in which [`literal`] wrote it.
fn type_of(literal: &str) -> String {
    let name = match literal.split('(').next().unwrap_or_default() {
        _ if is_null_literal(literal) => "NULL",
        "to_date" => "DATE",
        "to_timestamp" => "TIMESTAMP",
        "parse_json" => "VARIANT",
        "to_float32" => "FLOAT",
        "to_float64" => "DOUBLE",
        "to_decimal" => {
            let digits = literal.split(['(', ')']).nth(1).unwrap_or_default();
            return format!("DECIMAL({digits})");
        }
        "TRUE" | "FALSE" => "BOOLEAN",
        text if text.starts_with('\'') => "VARCHAR",
        number if number.contains(['.', 'e', 'E']) => "DOUBLE",
        _ => "BIGINT",
    };
    name.to_owned()
}

/// The rows of SHOW VARIABLES.
pub fn rows(variables: &Variables) -> impl Iterator<Item = Vec<Value>> {
    variables.iter().map(|(name, value)| {
        let shown = match digits_of_float(value) {
            _ if is_null_literal(value) => "NULL".to_owned(),
            Some(digits) => format!("to_float32({digits})"),
            None => value.clone(),
        };
        vec![name.as_str().into(), shown.into(), type_of(value).into()]
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::{Decimal128Array, Float64Array, Int64Array, StringArray, TimestampMicrosecondArray};

    use super::*;

    #[test]
    fn literals_preserve_values_and_types() {
        let decimal = Decimal128Array::from(vec![1230]).with_precision_and_scale(6, 2).unwrap();
        let time = TimestampMicrosecondArray::from(vec![1_500_000]).with_timezone("UTC");
        for (ty, array, expected, shown) in [
            ("BIGINT", Arc::new(Int64Array::from(vec![-7])) as ArrayRef, "-7", "BIGINT"),
            ("DOUBLE", Arc::new(Float64Array::from(vec![2.0])), "2.0", "DOUBLE"),
            ("DOUBLE", Arc::new(Float64Array::from(vec![f64::NAN])), "to_float64('NaN')", "DOUBLE"),
            ("VARCHAR", Arc::new(StringArray::from(vec![r"it's \d"])), r"'it''s \\d'", "VARCHAR"),
            ("VARIANT", Arc::new(StringArray::from(vec!["[1]"])), "parse_json('[1]')", "VARIANT"),
            ("DECIMAL(6, 2)", Arc::new(decimal), "to_decimal(6, 2)('12.30')", "DECIMAL(6, 2)"),
            ("TIMESTAMP", Arc::new(time), "to_timestamp('1970-01-01T00:00:01.500Z')", "TIMESTAMP"),
            ("INT", Arc::new(arrow::array::Int32Array::from(vec![None::<i32>])), "to_int64(NULL)", "NULL"),
            ("VARCHAR", Arc::new(StringArray::from(vec![None::<&str>])), "NULL", "NULL"),
            (
                "FLOAT",
                Arc::new(arrow::array::Float32Array::from(vec![0.1])),
                "to_float32(to_string('0.1'))",
                "FLOAT",
            ),
            (
                "FLOAT",
                Arc::new(arrow::array::Float32Array::from(vec![None])),
                "to_float32(to_string(NULL))",
                "NULL",
            ),
        ] {
            let field = SqlType::parse(ty).unwrap().to_field("x", true);
            let literal = literal("x", &field, &array).unwrap();
            assert_eq!(literal, expected);
            assert_eq!(type_of(&literal), shown);
        }
    }
}
