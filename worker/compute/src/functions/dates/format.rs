//! Parsing and formatting with patterns: `to_date(s, '%d.%m.%Y')`, `to_timestamp(s, format)`, `to_string(d, format)`
//! and related functions. Without a format they are the casts of the same name.
//!
//! A string without an offset is local time in the session's zone. If the format has no time of day, it is midnight. A DATE or
//! TIMESTAMP is formatted as local time in that zone.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{ArrowPrimitiveType, DataType, Date32Type, FieldRef, TimestampMicrosecondType};
use chrono::FixedOffset;
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::calendar::{Moments, in_range, instants};
use super::pattern::{PatternReader, PatternWriter, Patterns, check};
use crate::functions::call::Call;
use crate::functions::definition::{Definition, Kind};

const TO_DATE: &[&str] = &["str_to_date", "date"];
const TRY_TO_DATE: &[&str] = &["try_str_to_date"];
const TO_TIMESTAMP: &[&str] = &["to_datetime", "str_to_timestamp", "to_timestamp_ntz"];
const TRY_TO_TIMESTAMP: &[&str] = &["try_to_datetime", "try_str_to_timestamp", "try_to_timestamp_ntz"];
const TO_STRING: &[&str] = &["to_varchar", "to_char", "to_text", "date_format"];
const TRY_TO_STRING: &[&str] = &["try_to_varchar"];

pub(super) fn functions(casts: &[ScalarUDF], options: &CastOptions) -> Vec<ScalarUDF> {
    let date = Definition::new(
        "to_date",
        &[Kind::Text, Kind::Text],
        |inputs| check(inputs, 1, PatternReader::of_date).map(|()| SqlType::Date),
        parse_dates,
    );
    let timestamp = Definition::new(
        "to_timestamp",
        &[Kind::Key, Kind::Key],
        |inputs| match (inputs.ty(0).is_integer(), inputs.ty(1).is_integer()) {
            (true, false) if !inputs.is_null(1) => {
                Err(Error::invalid(format!("the scale of {} must be 0, 3 or 6", inputs.name())))
            }
            (false, true) if !inputs.is_null(0) => {
                Err(Error::invalid(format!("the format of {} must be a string", inputs.name())))
            }
            _ => check(inputs, 1, PatternReader::of_date).map(|()| SqlType::Timestamp),
        },
        parse_timestamps,
    );
    let text = Definition::new(
        "to_string",
        &[Kind::Moment, Kind::Text],
        |inputs| match inputs.ty(0) {
            ty if ty.is_numeric() => {
                Err(Error::not_supported_yet("formatting a number with a format string")
                    .hint("use to_string(n) to convert it, and round(n, d) to round it"))
            }
            _ => check(inputs, 1, PatternWriter::new).map(|()| SqlType::String),
        },
        format_strings,
    );
    [
        (date.clone(), TO_DATE),
        (date.lenient("try_to_date", &[]), TRY_TO_DATE),
        (timestamp.clone(), TO_TIMESTAMP),
        (timestamp.lenient("try_to_timestamp", &[]), TRY_TO_TIMESTAMP),
        (text.clone(), TO_STRING),
        (text.lenient("try_to_string", &[]), TRY_TO_STRING),
    ]
    .into_iter()
    .flat_map(|(definition, aliases)| definition.or(aliases).functions(options))
    .filter_map(|formatted| {
        let cast = cast_of(formatted.name());
        let plain = casts.iter().find(|known| known.name() == cast)?.clone();
        Some(ScalarUDF::new_from_impl(OneOrTwo {
            plain,
            formatted,
            signature: Signature::one_of(
                vec![
                    datafusion::logical_expr::TypeSignature::Any(1),
                    datafusion::logical_expr::TypeSignature::Any(2),
                ],
                Volatility::Immutable,
            ),
        }))
    })
    .collect()
}

/// The name of the cast that a function performs without a format.
fn cast_of(name: &str) -> String {
    let (prefix, bare) = match name.strip_prefix("try_") {
        Some(bare) => ("try_", bare),
        None => ("", name),
    };
    let cast = match bare {
        "to_date" | "str_to_date" | "date" => "to_date",
        "to_timestamp" | "to_datetime" | "str_to_timestamp" | "to_timestamp_ntz" => "to_timestamp",
        _ => "to_string",
    };
    format!("{prefix}{cast}")
}

/// Returns the cast that such a function performs with one argument, or `None` for other functions.
pub(crate) fn without_format(function: &ScalarUDF) -> Option<&ScalarUDF> {
    function.inner().downcast_ref::<OneOrTwo>().map(|function| &function.plain)
}

/// Like [`without_format`], for two arguments.
pub(crate) fn with_format(function: &ScalarUDF) -> Option<&ScalarUDF> {
    function.inner().downcast_ref::<OneOrTwo>().map(|function| &function.formatted)
}

/// Dispatches to one of two functions by the number of arguments.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OneOrTwo {
    plain: ScalarUDF,
    formatted: ScalarUDF,
    signature: Signature,
}

impl OneOrTwo {
    fn chosen(&self, arguments: usize) -> &Arc<dyn ScalarUDFImpl> {
        if arguments == 1 { self.plain.inner() } else { self.formatted.inner() }
    }
}

impl ScalarUDFImpl for OneOrTwo {
    fn name(&self) -> &str {
        self.formatted.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the return type of {} depends on its arguments", self.name())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        self.chosen(args.arg_fields.len()).return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.chosen(args.args.len()).invoke_with_args(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        self.chosen(args.len()).simplify(args, info)
    }
}

/// Builds a column from strings, each read by the first of the other arguments whose pattern it matches.
pub(super) fn parsed<P: ArrowPrimitiveType>(
    call: &Call<'_>,
    compile: fn(&str) -> Result<PatternReader, String>,
    read: impl Fn(&PatternReader, &str) -> Option<P::Native>,
) -> Result<ArrayRef> {
    let texts = call.text(0)?;
    let patterns = (1..call.count()).map(|index| Patterns::new(call, index, compile));
    let mut patterns = patterns.collect::<Result<Vec<_>>>()?;
    call.values::<P>(|row| {
        for pattern in &mut patterns {
            if let Some(value) = read(pattern.at(row)?, texts.at(row)) {
                return Ok(Some(value));
            }
        }
        if call.lenient {
            return Ok(None);
        }
        let format = patterns.last().map_or("", |pattern| pattern.text(row));
        Err(call.wrong(texts.at(row), format_args!("does not match the format '{format}'")))
    })
}

fn parse_dates(call: &Call<'_>) -> Result<ArrayRef> {
    parsed::<Date32Type>(call, PatternReader::of_date, |pattern, text| {
        pattern.date(text, call.zone)?.try_into().ok()
    })
}

/// Reads a time of day by patterns, as a time on 1970-01-01 UTC.
pub const PARSE_TIME: &str = "__parse_time";

pub(super) fn parse_time() -> Definition {
    let body = |call: &Call<'_>| {
        let call = Call { name: "to_time", arguments: call.arguments.clone(), ..*call };
        parsed::<TimestampMicrosecondType>(&call, PatternReader::of_time, PatternReader::time)
    };
    Definition::new(PARSE_TIME, &[Kind::Text, Kind::Text], |_| Ok(SqlType::Timestamp), body).repeats()
}

/// Parses strings with a format, or converts integers with a scale (the number of fractional second digits).
fn parse_timestamps(call: &Call<'_>) -> Result<ArrayRef> {
    if *call.raw(0)?.0.data_type() == DataType::Int64 {
        let (numbers, scales) = (call.int(0)?, call.int(1)?);
        return instants(call, |row| {
            let (number, scale) = (numbers.at(row), scales.at(row));
            let micros = match scale {
                0 => number.checked_mul(1_000_000),
                3 => number.checked_mul(1_000),
                6 => Some(number),
                _ => return Err(call.wrong(number, format_args!("the scale {scale} is not 0, 3 or 6"))),
            };
            micros
                .filter(|micros| in_range(*micros))
                .map(Some)
                .ok_or_else(|| call.wrong(number, "out of range"))
        });
    }
    parsed::<TimestampMicrosecondType>(call, PatternReader::of_date, |pattern, text| {
        pattern.instant(text, call.zone).filter(|micros| in_range(*micros))
    })
}

fn format_strings(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, mut patterns) = (Moments::new(call, 0)?, Patterns::new(call, 1, PatternWriter::new)?);
    call.texts(|row, out| {
        let local = source.local(row)?;
        let offset = (source.local_micros(row) - source.instant(row)?) / 1_000_000;
        let offset = i32::try_from(offset).ok().and_then(FixedOffset::east_opt);
        let offset = offset.ok_or_else(|| source.out_of_range(row))?;
        patterns.at(row)?.write(local, offset, out).map_err(|_| {
            call.wrong(source.text(row), format_args!("cannot be formatted as '{}'", patterns.text(row)))
        })?;
        Ok(true)
    })
}
