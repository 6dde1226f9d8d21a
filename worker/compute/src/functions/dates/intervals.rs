//! Arithmetic with intervals, for single values. Months and days follow the local calendar, and the rest is elapsed time.
//! Every function returns `None` on overflow.

use arrow::datatypes::{IntervalMonthDayNano as Interval, i256};
use chrono::{DateTime, Datelike};
use stevedore_decode::cast::temporal::{MICROS_PER_DAY, local_to_utc, utc_to_local};
use stevedore_decode::parse::datetime::Zone;

use super::calendar::add_months;

pub const NANOS_PER_DAY: i64 = MICROS_PER_DAY * 1000;
/// For comparisons and fractions of months.
const DAYS_PER_MONTH: i64 = 30;

pub(super) fn add_to_local(mut local: i64, months: i64, days: i64) -> Option<i64> {
    if months != 0 {
        local = add_months(DateTime::from_timestamp_micros(local)?.naive_utc(), months)?
            .and_utc()
            .timestamp_micros();
    }
    local.checked_add(days.checked_mul(MICROS_PER_DAY)?)
}

pub(super) fn add_to_instant(mut instant: i64, interval: Interval, zone: Zone) -> Option<i64> {
    if (interval.months, interval.days) != (0, 0) {
        let local = add_to_local(utc_to_local(instant, zone), interval.months.into(), interval.days.into())?;
        instant = local_to_utc(local, zone)?;
    }
    instant.checked_add(interval.nanoseconds.div_euclid(1000))
}

/// The interval must have whole days.
pub(super) fn add_to_date(date: i32, interval: Interval) -> Option<i32> {
    let days = i64::from(interval.days) + interval.nanoseconds / NANOS_PER_DAY;
    let local = add_to_local(i64::from(date).checked_mul(MICROS_PER_DAY)?, interval.months.into(), days)?;
    (local / MICROS_PER_DAY).try_into().ok()
}

/// Multiplies by `factor / divisor`. Fractions of months become days, and fractions of days become time.
pub(super) fn scaled(interval: Interval, factor: f64, divisor: f64) -> Option<Interval> {
    let scale = |count: f64| count * factor / divisor;
    // A product such as 30 × (1 / 3) must count as whole days.
    let snap = |count: f64| if (count - count.round()).abs() < 1e-12 { count.round() } else { count };
    let months = snap(scale(interval.months.into()));
    let days = snap(scale(interval.days.into()) + months.fract() * DAYS_PER_MONTH as f64);
    let micros = scale((interval.nanoseconds / 1000) as f64) + days.fract() * MICROS_PER_DAY as f64;
    let nanos = (micros.round() as i64).checked_mul(1000).filter(|_| micros.is_finite())?;
    Some(Interval::new((months as i64).try_into().ok()?, (days as i64).try_into().ok()?, nanos))
}

/// The length in nanoseconds.
pub(super) fn length(interval: Interval) -> i128 {
    let days = i64::from(interval.months) * DAYS_PER_MONTH + i64::from(interval.days);
    i128::from(days) * i128::from(NANOS_PER_DAY) + i128::from(interval.nanoseconds)
}

/// The interval of a length in nanoseconds. Arrow compares intervals field by field, which orders these correctly.
pub(super) fn of_length(nanos: i128) -> Option<Interval> {
    let day = i128::from(NANOS_PER_DAY);
    Some(Interval::new(0, (nanos / day).try_into().ok()?, (nanos % day) as i64))
}

/// The length, followed by the bits of the fields.
pub(super) fn key(interval: Interval) -> i256 {
    let calendar = u128::from(interval.months as u32) << 32 | u128::from(interval.days as u32);
    i256::from_parts(calendar << 64 | u128::from(interval.nanoseconds as u64), length(interval))
}

pub(super) fn of_key(key: i256) -> Interval {
    let (fields, _) = key.to_parts();
    Interval::new((fields >> 96) as i32, (fields >> 64) as i32, fields as i64)
}

/// The start of the bin that contains an instant. The stride has either months, or days and time.
///
/// Bins follow the local clock from 1970-01-01, or from the origin. With an origin, hours and smaller units are elapsed time.
pub(super) fn bin(stride: Interval, instant: i64, origin: Option<i64>, zone: Zone) -> Option<i64> {
    let zone = if origin.is_some() && (stride.months, stride.days) == (0, 0) { Zone::Utc } else { zone };
    let (local, origin) =
        (utc_to_local(instant, zone), origin.map_or(0, |origin| utc_to_local(origin, zone)));
    if stride.months != 0 {
        return local_to_utc(month_bin(stride.months.into(), local, origin)?, zone);
    }
    let nanos = length(stride);
    let past =
        i64::try_from((i128::from(local.checked_sub(origin)?) * 1000).checked_rem_euclid(nanos)? / 1000)
            .ok()?;
    let (start, local_start) = (instant.checked_sub(past)?, local.checked_sub(past)?);
    // The two occurrences of a repeated hour have their own bins.
    if stride.days == 0 && utc_to_local(start, zone) == local_start {
        Some(start)
    } else {
        local_to_utc(local_start, zone)
    }
}

fn month_bin(stride: i64, local: i64, origin: i64) -> Option<i64> {
    let month = |micros| {
        DateTime::from_timestamp_micros(micros)
            .map(|time| i64::from(time.year()) * 12 + i64::from(time.month()))
    };
    let months = (month(local)? - month(origin)?).div_euclid(stride) * stride;
    add_to_local(origin, months, 0)
        .filter(|start| *start <= local)
        .or_else(|| add_to_local(origin, months - stride.abs(), 0))
}
