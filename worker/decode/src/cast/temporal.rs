//! Casts and formats dates and timestamps.
//!
//! A TIMESTAMP is microseconds since 1970-01-01 UTC. Conversions between an instant and a date or zoneless time use the
//! session's time zone.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Float64Type, Int32Type, Int64Type,
    TimestampMicrosecondType as Micros,
};
use chrono::{DateTime, Offset, TimeZone};
use stevedore_types::error::Result;
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_cast, numeric, wrong_layout};
use crate::parse::datetime::{DAYS, INSTANTS, OUT_OF_YEARS, Zone};
use crate::parse::decimal::power_of_ten;
use crate::parse::epoch::{NO_DAY, NO_TIME};
use crate::parse::epoch_unit::Epochs;

const INEXACT: &str =
    "TIMESTAMP cannot store it exactly: it has nanoseconds, or is a local time that does not exist";

pub const MICROS_PER_DAY: i64 = 86_400_000_000;
/// Converts a local time in a zone to an instant. Returns `None` on overflow.
pub fn local_to_utc(local: i64, zone: Zone) -> Option<i64> {
    // Offsets are less than two days, so values further than that from the limits cannot overflow.
    let margin = 2 * MICROS_PER_DAY;
    if zone == Zone::Utc || (i64::MIN + margin..=i64::MAX - margin).contains(&local) {
        Some(zone.to_utc(local))
    } else {
        None
    }
}

/// Converts an instant to local time in a zone.
pub fn utc_to_local(micros: i64, zone: Zone) -> i64 {
    let seconds = match zone {
        Zone::Utc => return micros,
        Zone::Fixed(seconds) => seconds,
        // Zone rules are unknown beyond chrono's range of years, so use UTC there.
        Zone::Named(zone) => match DateTime::from_timestamp_micros(micros) {
            Some(instant) => zone.offset_from_utc_datetime(&instant.naive_utc()).fix().local_minus_utc(),
            None => 0,
        },
    };
    micros.saturating_add(i64::from(seconds) * 1_000_000)
}

/// Appends a date as `2024-01-31`.
pub fn push_date(days: i64, out: &mut String) {
    let (year, month, day) = civil(days);
    match year {
        0..=9999 => push_digits::<4>("", year, out),
        ..0 => out.push_str(&format!("-{:04}", -year)),
        _ => out.push_str(&year.to_string()),
    }
    push_digits::<2>("-", month, out);
    push_digits::<2>("-", day, out);
}

/// Appends a separator and `N` digits, without the cost of a formatter.
#[inline(always)]
pub(crate) fn push_digits<const N: u32>(separator: &str, value: i64, out: &mut String) {
    out.push_str(separator);
    for place in (0..N).rev() {
        out.push(char::from(b'0' + (value as u32 / 10u32.pow(place) % 10) as u8));
    }
}

/// Appends a TIMESTAMP as `2024-01-31 12:34:56.000000` in a zone.
pub fn push_timestamp(micros: i64, zone: Zone, out: &mut String) {
    let local = utc_to_local(micros, zone);
    push_date(local.div_euclid(MICROS_PER_DAY), out);
    let time = local.rem_euclid(MICROS_PER_DAY);
    let (seconds, fraction) = (time / 1_000_000, time % 1_000_000);
    push_digits::<2>(" ", seconds / 3600, out);
    push_digits::<2>(":", seconds / 60 % 60, out);
    push_digits::<2>(":", seconds % 60, out);
    push_digits::<6>(".", fraction, out);
}

/// Year, month and day of a day number (days since 1970-01-01, proleptic Gregorian).
#[inline]
pub(super) fn civil(days: i64) -> (i64, i64, i64) {
    // Eras of 400 years that start on 1 March of the year 0.
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let day_of_era = shifted.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let march_month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * march_month + 2) / 5 + 1;
    let month = if march_month < 10 { march_month + 3 } else { march_month - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// Rejects dates and times outside the years 1 to 9999. Returns the same array if there are none.
pub(super) fn within_years(array: &ArrayRef, rejects: &mut Vec<Reject>) -> ArrayRef {
    if let Some(dates) = array.as_primitive_opt::<Date32Type>() {
        checked(array, dates, DAYS, rejects)
    } else if let Some(instants) = array.as_primitive_opt::<Micros>() {
        checked(array, instants, INSTANTS, rejects)
    } else {
        array.clone()
    }
}

fn checked<T: ArrowPrimitiveType<Native: PartialOrd>>(
    array: &ArrayRef,
    values: &PrimitiveArray<T>,
    range: Range<T::Native>,
    rejects: &mut Vec<Reject>,
) -> ArrayRef {
    let outside = |value: &T::Native| (*value < range.start) | (*value >= range.end);
    // Branch-free, so that the comparison is vectorized.
    if !values.values().iter().fold(false, |found, value| found | outside(value)) {
        return array.clone();
    }
    let same = |value| if outside(&value) { Err(OUT_OF_YEARS) } else { Ok(value) };
    Arc::new(numeric::map::<T, T>(values, rejects, same).with_data_type(array.data_type().clone()))
}

/// Checks that an instant is within the range of TIMESTAMP.
pub(super) fn instant(micros: Option<i64>) -> Result<i64, &'static str> {
    micros.filter(|micros| INSTANTS.contains(micros)).ok_or(OUT_OF_YEARS)
}

/// Handles casts with DATE or TIMESTAMP on one side, except those to or from strings.
pub(super) fn convert(
    array: &ArrayRef,
    from: &SqlType,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    use SqlType::{Date, Decimal, Float64, Timestamp, TimestampTz};
    let (zone, epochs) = (env.zone, &env.options.epochs);
    let day_numbers = env.options.day_numbers();
    let check_exact = |millionths: i128| match env.options.lossless
        && !env.options.is_of_load
        && !epochs.is_exact(millionths, zone)
    {
        true => Err(INEXACT),
        false => Ok(()),
    };
    let instants =
        |values: PrimitiveArray<Micros>| -> Result<ArrayRef> { Ok(Arc::new(values.with_timezone("UTC"))) };
    match (from, to) {
        (Timestamp | TimestampTz, Timestamp | TimestampTz) | (Date, Date) => Ok(within_years(array, rejects)),
        (Date, Timestamp | TimestampTz) => {
            let dates = array.as_primitive::<Date32Type>();
            instants(numeric::map::<Date32Type, Micros>(dates, rejects, |days| {
                instant(
                    i64::from(days).checked_mul(MICROS_PER_DAY).and_then(|local| local_to_utc(local, zone)),
                )
            }))
        }
        (Timestamp | TimestampTz, Date) => {
            let instants = array.as_primitive::<Micros>();
            Ok(Arc::new(numeric::map::<Micros, Date32Type>(instants, rejects, |micros| {
                let days = i32::try_from(utc_to_local(micros, zone).div_euclid(MICROS_PER_DAY));
                days.ok().filter(|days| DAYS.contains(days)).ok_or(OUT_OF_YEARS)
            })))
        }
        (Date, to) if to.is_integer() => {
            let days: ArrayRef = Arc::new(array.as_primitive::<Date32Type>().reinterpret_cast::<Int32Type>());
            arrow_cast(&days, &to.to_arrow(), "out of range", rejects)
        }
        (Timestamp | TimestampTz, to) if to.is_integer() => {
            let micros: ArrayRef = Arc::new(array.as_primitive::<Micros>().reinterpret_cast::<Int64Type>());
            arrow_cast(&micros, &to.to_arrow(), "out of range", rejects)
        }
        (from, Date) if from.is_integer() => {
            let days = arrow_cast(array, &DataType::Int64, NO_DAY, rejects)?;
            Ok(Arc::new(numeric::map::<Int64Type, Date32Type>(days.as_primitive(), rejects, |value| {
                day_numbers.date(value)
            })))
        }
        (from, Timestamp | TimestampTz) if from.is_integer() => {
            let integers = arrow_cast(array, &DataType::Int64, NO_TIME, rejects)?;
            instants(numeric::map::<Int64Type, Micros>(&countable(&integers, epochs), rejects, |value| {
                let micros = epochs.of_integer(value, zone)?;
                check_exact(i128::from(value) * 1_000_000).map(|()| micros)
            }))
        }
        (Float64, Date) => {
            let day = |value| day_numbers.date(whole(millionths(value).ok_or(NO_DAY)?).ok_or(NO_DAY)?);
            Ok(Arc::new(numeric::map::<Float64Type, Date32Type>(array.as_primitive(), rejects, day)))
        }
        (Float64, Timestamp | TimestampTz) => {
            instants(numeric::map::<Float64Type, Micros>(&countable(array, epochs), rejects, |value| {
                epochs.of_millionths(millionths(value).ok_or(NO_TIME)?, zone)
            }))
        }
        (Decimal(_, scale), Date) => {
            let day = |value| {
                let millionths = numeric::rescale(value, *scale, 6, i128::MAX).map_err(|_| NO_DAY)?;
                day_numbers.date(whole(millionths).ok_or(NO_DAY)?)
            };
            Ok(Arc::new(numeric::map::<Decimal128Type, Date32Type>(array.as_primitive(), rejects, day)))
        }
        (Decimal(_, scale), Timestamp | TimestampTz) => {
            instants(numeric::map::<Decimal128Type, Micros>(&countable(array, epochs), rejects, |value| {
                if env.options.lossless
                    && !env.options.is_of_load
                    && value % power_of_ten(scale.saturating_sub(6).into()) != 0
                {
                    return Err(INEXACT);
                }
                let millionths = numeric::rescale(value, *scale, 6, i128::MAX).map_err(|_| NO_TIME)?;
                let micros = epochs.of_millionths(millionths, zone)?;
                check_exact(millionths).map(|()| micros)
            }))
        }
        _ => Err(wrong_layout(array, "a date, a timestamp or an integer")),
    }
}

/// Replaces the arbitrary values under NULLs with 0, so that they do not affect the column's inferred unit.
fn countable<T: ArrowPrimitiveType>(array: &ArrayRef, epochs: &Epochs) -> PrimitiveArray<T> {
    let numbers = array.as_primitive::<T>();
    match epochs {
        Epochs::Inferred(_) if numbers.null_count() > 0 => {
            numbers.iter().collect::<PrimitiveArray<T>>().with_data_type(array.data_type().clone())
        }
        _ => numbers.clone(),
    }
}

/// Converts a number to millionths. FLOAT never gets here: it has too few digits for a date, let alone a time.
fn millionths(value: f64) -> Option<i128> {
    let scaled = (value * 1e6).round();
    (scaled.abs() < 1e25).then_some(scaled as i128)
}

fn whole(millionths: i128) -> Option<i64> {
    (millionths % 1_000_000 == 0).then(|| i64::try_from(millionths / 1_000_000).ok())?
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]

    use super::*;

    fn text(micros: i64, zone: &str) -> String {
        let mut out = String::new();
        push_timestamp(micros, Zone::parse(zone).unwrap(), &mut out);
        out
    }

    #[test]
    fn timestamps_print_in_a_zone() {
        for (micros, zone, expected) in [
            (0, "UTC", "1970-01-01 00:00:00.000000"),
            (-1, "UTC", "1969-12-31 23:59:59.999999"),
            (1_704_067_200_123_456, "Asia/Tokyo", "2024-01-01 09:00:00.123456"),
            (1_709_164_800_000_000, "UTC", "2024-02-29 00:00:00.000000"),
            (-62_135_596_800_000_000, "UTC", "0001-01-01 00:00:00.000000"),
            (253_402_300_799_999_999, "+00:00", "9999-12-31 23:59:59.999999"),
            (0, "-03:30", "1969-12-31 20:30:00.000000"),
            (i64::MAX, "Asia/Tokyo", "294247-01-10 04:00:54.775807"),
            (i64::MIN, "UTC", "-290308-12-21 19:59:05.224192"),
        ] {
            assert_eq!(text(micros, zone), expected);
        }
    }

    #[test]
    fn local_times_become_instants_across_clock_changes() {
        let berlin = Zone::parse("Europe/Berlin").unwrap();
        let hour = 3_600_000_000i64;
        // In that zone, 2024-03-31 02:30 does not exist and 2024-10-27 02:30 occurs twice.
        let spring = 1_711_852_200_000_000i64;
        assert_eq!(local_to_utc(spring, berlin), Some(spring - hour));
        let autumn = 1_729_996_200_000_000i64;
        assert_eq!(local_to_utc(autumn, berlin), Some(autumn - 2 * hour));
        assert_eq!(utc_to_local(autumn - 2 * hour, berlin), autumn);
    }
}
