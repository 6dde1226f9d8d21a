//! Interprets numbers as DATE or TIMESTAMP values.
//!
//! | number | as DATE | as TIMESTAMP |
//! |---|---|---|
//! | 19000101 to 21991231, a valid YYYYMMDD (`20240501`) | that date | its midnight in the session's time zone |
//! | other numbers from 19000000 to 21999999 (`20241301`) | error | error |
//! | -25,567 to 84,005 | days since 1970 | seconds |
//! | up to 7,258,118,399, down to -2,208,988,800 | error | seconds since 1970 |
//! | from ±31,536,000,000, as milliseconds | error | milliseconds |
//! | from ±31,536,000,000,000, as microseconds | error | microseconds |
//! | from ±31,536,000,000,000,000, as nanoseconds | error | nanoseconds |
//! | a valid YYYYMMDDHHMMSS (`20240501235900`) | error | that time in the session's time zone |
//! | all others | error | error |
//!
//! Counts since 1970 are accepted only within the years 1900 to 2199. Outside that range a number is more likely to be in
//! another unit, and these bounds make every number unambiguous. The cost is that seconds from 1970-08-08 to 1970-09-12 are
//! treated as YYYYMMDD, and milliseconds or finer units in 1969 and 1970 are read as seconds or rejected. A number may have a
//! fraction, such as fractional seconds, unless it is written as a date. Loads read all numbers of a column in one unit; see
//! [`super::epoch_unit`].

use super::Reason;
use super::datetime::{MICROS_PER_DAY, MICROS_PER_SECOND, Zone, days_from_date};
use super::epoch_unit::Epochs;

/// The reason for a number that is not a valid date.
pub(crate) const NO_DAY: Reason = "neither YYYYMMDD nor a number of days since 1970 within the years 1900 to 2199; load it into a \
     TIMESTAMP if it is a time, otherwise into a BIGINT";
/// The reason for a number that is not a valid timestamp.
pub(crate) const NO_TIME: Reason = "neither YYYYMMDD nor seconds, milliseconds, microseconds or nanoseconds since 1970 within the years \
     1900 to 2199; load it into a BIGINT and then convert it";

pub(crate) const DOUBTFUL_DAY: Reason = "as days since 1970, this number is a date from 2050 onward, so it may be a spreadsheet's day number; \
     if so, select DATE '1899-12-30' + <field>::INT in the COPY; or set EPOCH_UNIT in the file format if the numbers count from 1970";

/// A spreadsheet's number for 1980-01-01. As days since 1970, it is in 2050.
const FIRST_DOUBTFUL_DAY: i64 = 29_221;
/// From 1900-01-01 to the end of 2199.
pub(super) const DAYS: std::ops::Range<i64> = -25_567..84_006;
const SECONDS_PER_DAY: i64 = 86_400;
/// Seconds per year. A number is read in the finest unit that puts it at least a year away from 1970.
const YEAR: u64 = 365 * 86_400;

/// Converts an integer to a date.
///
/// # Errors
/// [`NO_DAY`].
#[inline]
pub(crate) fn date_from_integer(value: i64) -> Result<i32, Reason> {
    if DAYS.contains(&value) {
        return Ok(value as i32);
    }
    calendar_day(value).ok_or(NO_DAY)
}

/// Which counts of days since 1970 a DATE accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DayNumbers {
    All,
    /// None that a spreadsheet writes for a recent date, counting from 1900.
    Plausible,
}

impl DayNumbers {
    pub(crate) fn new(is_of_load: bool, epochs: &Epochs) -> Self {
        if is_of_load && !matches!(epochs, Epochs::Stated { .. }) { Self::Plausible } else { Self::All }
    }

    /// Like [`date_from_integer`].
    #[inline]
    pub(crate) fn date(self, value: i64) -> Result<i32, Reason> {
        if self == Self::Plausible && (FIRST_DOUBTFUL_DAY..DAYS.end).contains(&value) {
            return Err(DOUBTFUL_DAY);
        }
        date_from_integer(value)
    }
}

/// Converts a YYYYMMDD number to a date.
#[inline]
pub(crate) fn calendar_day(value: i64) -> Option<i32> {
    if !(19_000_101..=21_991_231).contains(&value) {
        return None;
    }
    let value = value as u32;
    days_from_date(value / 10_000, value / 100 % 100, value % 100)
}

/// Converts an integer to a timestamp.
///
/// # Errors
/// [`NO_TIME`].
#[inline]
pub(crate) fn timestamp_from_integer(value: i64, zone: Zone) -> Result<i64, Reason> {
    match moment(value) {
        Some(Moment::Local(micros)) => Ok(zone.to_utc(micros)),
        Some(Moment::Since1970 { per_second }) if per_second <= MICROS_PER_SECOND => {
            Ok(value * (MICROS_PER_SECOND / per_second))
        }
        Some(Moment::Since1970 { per_second }) => Ok(value.div_euclid(per_second / MICROS_PER_SECOND)),
        None => Err(NO_TIME),
    }
}

/// Converts a fractional number, given in millionths, to a timestamp.
///
/// # Errors
/// [`NO_TIME`].
pub(crate) fn timestamp_from_millionths(value: i128, zone: Zone) -> Result<i64, Reason> {
    let whole = i64::try_from(value / 1_000_000).map_err(|_| NO_TIME)?;
    match moment(whole) {
        Some(Moment::Since1970 { per_second }) => {
            i64::try_from(value.div_euclid(i128::from(per_second))).map_err(|_| NO_TIME)
        }
        Some(Moment::Local(_)) if value % 1_000_000 == 0 => timestamp_from_integer(whole, zone),
        _ => Err(NO_TIME),
    }
}

/// The interpretation of an integer as a TIMESTAMP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    /// A calendar time, in microseconds as if it were UTC.
    Local(i64),
    /// A count since 1970, with `per_second` units per second.
    Since1970 { per_second: i64 },
}

#[inline(always)]
pub(super) fn moment(value: i64) -> Option<Moment> {
    if (19_000_000..22_000_000).contains(&value) {
        return calendar_day(value).map(|days| Moment::Local(i64::from(days) * MICROS_PER_DAY));
    }
    let per_second = match value.unsigned_abs() {
        size if size < YEAR * 1_000 => 1,
        size if size < YEAR * 1_000_000 => 1_000,
        size if size < YEAR * 1_000_000_000 => 1_000_000,
        _ => 1_000_000_000,
    };
    let (first, after_last) = (DAYS.start * SECONDS_PER_DAY, DAYS.end * SECONDS_PER_DAY);
    if (first * per_second..after_last * per_second).contains(&value) {
        return Some(Moment::Since1970 { per_second });
    }
    calendar_time(value).map(Moment::Local)
}

/// Converts a YYYYMMDDHHMMSS number to a time.
#[cold]
fn calendar_time(value: i64) -> Option<i64> {
    let days = calendar_day(value / 1_000_000)?;
    let (hour, minute, second) = (value / 10_000 % 100, value / 100 % 100, value % 100);
    (hour < 24 && minute < 60 && second < 60)
        .then(|| i64::from(days) * MICROS_PER_DAY + (hour * 3_600 + minute * 60 + second) * MICROS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;
    use crate::cast::temporal::{push_date, push_timestamp};

    fn date(value: i64) -> String {
        date_from_integer(value).map_or("-".to_owned(), |days| {
            let mut out = String::new();
            push_date(days.into(), &mut out);
            out
        })
    }

    fn time(value: i64) -> String {
        timestamp_from_integer(value, Zone::Utc).map_or("-".to_owned(), |micros| {
            let mut out = String::new();
            push_timestamp(micros, Zone::Utc, &mut out);
            out.trim_end_matches('0').trim_end_matches('.').to_owned()
        })
    }

    #[test]
    fn numbers_are_days_in_one_way() {
        for (value, expected) in [
            (20_240_501, "2024-05-01"),
            (19_000_101, "1900-01-01"),
            (21_991_231, "2199-12-31"),
            (20_241_301, "-"),
            (20_230_229, "-"),
            (18_991_231, "-"),
            (99_991_231, "-"),
            (0, "1970-01-01"),
            (19_782, "2024-02-29"),
            (-25_567, "1900-01-01"),
            (-25_568, "-"),
            (84_005, "2199-12-31"),
            (84_006, "-"),
            (1_714_550_400, "-"),
        ] {
            assert_eq!(date(value), expected, "{value}");
        }
    }

    #[test]
    fn a_load_doubts_the_day_numbers_of_spreadsheets() {
        let of_load = DayNumbers::new(true, &Epochs::ByMagnitude);
        for value in [-25_567, 0, 20_515, 29_220, 20_960_304] {
            assert_eq!(of_load.date(value), date_from_integer(value), "{value}");
        }
        for value in [29_221, 46_084, 84_005] {
            assert_eq!(of_load.date(value), Err(DOUBTFUL_DAY), "{value}");
        }
        assert_eq!(DayNumbers::new(true, &Epochs::Stated { per_second: 1 }).date(46_084), Ok(46_084));
        assert_eq!(DayNumbers::new(false, &Epochs::ByMagnitude).date(46_084), Ok(46_084));
    }

    #[test]
    fn numbers_are_times_in_one_way() {
        for (value, expected) in [
            (20_240_501, "2024-05-01 00:00:00"),
            (20_241_301, "-"),
            (18_999_999, "1970-08-08 21:46:39"),
            (-1, "1969-12-31 23:59:59"),
            (-2_208_988_800, "1900-01-01 00:00:00"),
            (-2_208_988_801, "-"),
            (7_258_118_399, "2199-12-31 23:59:59"),
            (7_258_118_400, "-"),
            (31_535_999_999, "-"),
            (31_536_000_000, "1971-01-01 00:00:00"),
            (1_714_550_400_123, "2024-05-01 08:00:00.123"),
            (1_714_550_400_123_456, "2024-05-01 08:00:00.123456"),
            (1_714_550_400_123_456_789, "2024-05-01 08:00:00.123456"),
            (-1_000_000_000_000_000_001, "1938-04-24 22:13:19.999999"),
            (20_240_501_235_901, "2024-05-01 23:59:01"),
            (20_240_501_240_000, "-"),
            (i64::MAX, "-"),
            (i64::MIN, "-"),
        ] {
            let time = time(value);
            assert_eq!(time.trim_end_matches(":00"), expected.trim_end_matches(":00"), "{value}");
        }
        let tokyo = Zone::parse("Asia/Tokyo").unwrap();
        let midnight = timestamp_from_integer(20_240_501, tokyo).unwrap();
        assert_eq!(
            midnight,
            timestamp_from_integer(20_240_501, Zone::Utc).unwrap() - 9 * 3_600 * MICROS_PER_SECOND
        );
    }

    proptest! {
        #[test]
        fn fractions_change_nothing_but_the_time_within_the_unit(value in any::<i64>(), shift in 0u32..63) {
            let value = value >> shift;
            let whole = timestamp_from_integer(value, Zone::Utc);
            prop_assert_eq!(timestamp_from_millionths(i128::from(value) * 1_000_000, Zone::Utc), whole);
            let half = timestamp_from_millionths(i128::from(value) * 1_000_000 + 500_000, Zone::Utc);
            if let (Ok(whole), Ok(half)) = (whole, half) {
                prop_assert!(half - whole <= MICROS_PER_SECOND / 2 && half >= whole);
            }
        }
    }
}
