//! Counts since 1970 in a stated unit: `from_unixtime`, `to_unixtime`, `to_timestamp_millis` and related functions.
//!
//! They replace DataFusion's, which return times without a zone and read strings as UTC.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::calendar::{MICROS_PER_SECOND, Moments};
use super::format::parsed;
use super::implicit::{TextInstants, with_time_argument};
use super::pattern::PatternReader;
use super::zones::Zones;
use crate::functions::call::Call;
use crate::functions::definition::{Definition, Kind};

/// Each function with the nanoseconds of its unit.
const FUNCTIONS: [(&str, i64, SqlType); 5] = [
    ("to_timestamp_seconds", 1_000_000_000, SqlType::Timestamp),
    ("to_timestamp_millis", 1_000_000, SqlType::Timestamp),
    ("to_timestamp_micros", 1_000, SqlType::Timestamp),
    ("to_timestamp_nanos", 1, SqlType::Timestamp),
    ("to_unixtime", 1_000_000_000, SqlType::Int64),
];

pub(super) fn definitions() -> impl Iterator<Item = Definition> {
    let define = |(name, nanos, ty): (_, _, SqlType)| {
        Definition::new(
            name,
            &[Kind::Any, Kind::Text],
            move |_| Ok(ty.clone()),
            move |call| convert(call, nanos),
        )
        .optional(1)
        .repeats()
    };
    let seconds = Definition::new(
        "from_unixtime",
        &[Kind::Float, Kind::Text],
        |_| Ok(SqlType::Timestamp),
        from_seconds,
    );
    FUNCTIONS.into_iter().map(define).chain([seconds.optional(1)])
}

/// The optional zone does not change the instant.
fn from_seconds(call: &Call<'_>) -> Result<ArrayRef> {
    let seconds = call.float(0)?;
    let mut zones = (call.count() > 1).then(|| Zones::new(call, 1)).transpose()?;
    call.integers(|row| {
        zones.as_mut().map(|zones| zones.at(row)).transpose()?;
        let seconds = seconds.at(row);
        let whole = (seconds as i64).checked_mul(MICROS_PER_SECOND).filter(|_| seconds.is_finite());
        let micros = whole.and_then(|whole| whole.checked_add((seconds.fract() * 1e6).round() as i64));
        micros.map(Some).ok_or_else(|| call.wrong(seconds, "out of range"))
    })
}

/// Converts counts, strings, dates or timestamps, and rounds them down to the unit.
fn convert(call: &Call<'_>, unit_nanos: i64) -> Result<ArrayRef> {
    let step = (unit_nanos / 1000).max(1);
    let is_count = *call.returns == SqlType::Int64;
    let of_instant =
        |micros: i64| if is_count { micros.div_euclid(step) } else { micros - micros.rem_euclid(step) };
    let of_count = |count: i64| {
        let micros = (i128::from(count) * i128::from(unit_nanos)).div_euclid(1000).try_into();
        if is_count { Ok(count) } else { micros.map_err(|_| call.wrong(count, "out of range")) }
    };
    let ty = call.raw(0)?.0.data_type();
    if ty.is_numeric() {
        let counts = cast(&call.full(0)?, &DataType::Int64)?;
        let counts = counts.as_primitive::<Int64Type>();
        return call.integers(|row| match counts.is_valid(row) {
            true => of_count(counts.value(row)).map(Some),
            false => Err(Error::invalid(format!("the argument of {} is out of range", call.name))),
        });
    }
    let call = &with_time_argument(call, 0)?;
    if !ty.is_string() {
        let moments = Moments::new(call, 0)?;
        return call.integers(|row| Ok(Some(of_instant(moments.instant(row)?))));
    }
    if call.count() > 1 {
        return parsed::<Int64Type>(call, PatternReader::of_date, |pattern, text| {
            pattern.instant(text, call.zone).map(of_instant)
        });
    }
    let (texts, instants) = (call.text(0)?, TextInstants::new(call, 0, call.options)?);
    call.integers(|row| {
        let text = texts.at(row).trim();
        // The function states the unit of a number, so its magnitude must not.
        let is_number = !is_count && text.parse::<f64>().is_ok();
        let count =
            || text.trim_end_matches(".0").parse().map_err(|_| call.wrong(text, "not a valid integer"));
        Ok(Some(if is_number { of_count(count()?)? } else { of_instant(instants.at(row)?) }))
    })
}
