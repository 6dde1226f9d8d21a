//! Parses DATE and TIMESTAMP from strings and integers.
//!
//! A date is `YYYY-MM-DD`. A timestamp is a date, optionally followed by `T` or a space, `HH:MM[:SS[.fraction]]` and an
//! optional zone (`Z`, `UTC`, `±HH`, `±HH:MM`, `±HHMM`). Fractions are truncated to microseconds. A time without a zone uses
//! the session's. [`super::epoch`] defines how numbers are interpreted. All values are within the years 1 to 9999, the range
//! that other programs can read. Dates with a month name (`super::month_names`) are accepted too.

use std::ops::Range;

use chrono::{Offset, TimeZone};
use stevedore_types::zones::{self, Tz};
use stevedore_types::{Error, Result as AnyResult};

use super::decimal::Digits;
use super::epoch::{NO_TIME, calendar_day};
use super::epoch_unit::Epochs;
use super::lossless::{CUT_NANOSECONDS, SKIPPED_TIME};
use super::number::plain_integer;
use super::short::{eight_digits, three_pairs};
use super::{Reason, month_names, trim};

pub(crate) const INVALID_DATE: Reason = "invalid date, expected YYYY-MM-DD";
pub(crate) const INVALID_TIMESTAMP: Reason = "invalid timestamp, expected YYYY-MM-DD HH:MM:SS";

/// The reason for a date or time outside the range of SQL.
pub(crate) const OUT_OF_YEARS: Reason = "out of range: the year must be between 1 and 9999 in UTC";

pub(crate) const MICROS_PER_SECOND: i64 = 1_000_000;
pub(crate) const MICROS_PER_DAY: i64 = 86_400 * MICROS_PER_SECOND;
/// The days of the years 1 to 9999.
pub(crate) const DAYS: Range<i32> = -719_162..2_932_897;
/// The instants of the years 1 to 9999.
pub(crate) const INSTANTS: Range<i64> = DAYS.start as i64 * MICROS_PER_DAY..DAYS.end as i64 * MICROS_PER_DAY;

/// The time zone for values that specify none.
#[derive(Debug, Clone, Copy)]
pub enum Zone {
    Utc,
    /// An offset in seconds east of UTC.
    Fixed(i32),
    /// A zone whose offset changes over time.
    Named(Tz),
}

impl PartialEq for Zone {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Utc, Self::Utc) => true,
            (Self::Fixed(one), Self::Fixed(other)) => one == other,
            (Self::Named(one), Self::Named(other)) => one.to_string() == other.to_string(),
            _ => false,
        }
    }
}

impl Eq for Zone {}

impl Zone {
    /// Looks up a zone by its IANA name, or parses an offset (`+08:00`).
    ///
    /// # Errors
    /// Invalid input. The error names the setting.
    pub fn parse(name: &str) -> AnyResult<Self> {
        if name.eq_ignore_ascii_case("UTC") || name.eq_ignore_ascii_case("Z") {
            return Ok(Self::Utc);
        }
        if let Some(seconds) = offset(name.as_bytes()) {
            return Ok(if seconds == 0 { Self::Utc } else { Self::Fixed(seconds) });
        }
        zones::named(name).map(Self::Named).ok_or_else(|| {
            Error::invalid(format!("setting timezone is '{name}', which is not a valid time zone"))
                .hint("use an IANA name such as 'Europe/Berlin' or an offset such as '+08:00'")
        })
    }

    /// Converts a local time to an instant, in microseconds. A skipped time uses the offset before the transition. A repeated
    /// time resolves to its first occurrence.
    #[inline]
    pub fn to_utc(self, local: i64) -> i64 {
        match self {
            Self::Utc => local,
            Self::Fixed(seconds) => local - i64::from(seconds) * MICROS_PER_SECOND,
            Self::Named(zone) => local - i64::from(named_offset(zone, local)) * MICROS_PER_SECOND,
        }
    }

    /// Whether a local time, in microseconds, exists in this zone.
    #[inline]
    pub(crate) fn has_local_time(self, local: i64) -> bool {
        let Self::Named(zone) = self else { return true };
        chrono::DateTime::from_timestamp_micros(local)
            .is_none_or(|at| zone.offset_from_local_datetime(&at.naive_utc()).earliest().is_some())
    }
}

fn named_offset(zone: Tz, local: i64) -> i32 {
    // No transition has ever skipped more than a day.
    for back in [0, 3 * 3600, 25 * 3600] {
        let at = local - back * MICROS_PER_SECOND;
        if let Some(at) = chrono::DateTime::from_timestamp_micros(at)
            && let Some(offset) = zone.offset_from_local_datetime(&at.naive_utc()).earliest()
        {
            return offset.fix().local_minus_utc();
        }
    }
    0
}

/// Returns the days since 1970-01-01 for a Gregorian date, or `None` if the date is invalid.
#[inline(always)]
pub fn days_from_date(year: u32, month: u32, day: u32) -> Option<i32> {
    const LENGTHS: [u8; 13] = [0, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let length = u32::from(*LENGTHS.get(month as usize)?);
    let is_leap = || year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    if day == 0 || (day > length && !((month, day) == (2, 29) && is_leap())) || year == 0 || year > 9999 {
        return None;
    }
    // Years begin in March here, so that the leap day is the last one.
    let early = u32::from(month <= 2);
    let (y, m) = (year + 400 - early, month + 12 * early - 3);
    let days = y * 365 + y / 4 - y / 100 + y / 400 + (m * 153 + 2) / 5 + day - 1;
    // 719468 days from 0000-03-01 to 1970-01-01, and the 400 years added above.
    Some(days as i32 - 719_468 - 146_097)
}

#[inline(always)]
fn two(a: u8, b: u8) -> Option<u32> {
    let (a, b) = (a.wrapping_sub(b'0'), b.wrapping_sub(b'0'));
    if a <= 9 && b <= 9 { Some(u32::from(a) * 10 + u32::from(b)) } else { None }
}

#[inline(always)]
fn fixed_date(text: &[u8; 10]) -> Option<i32> {
    let (century, rest) = text.split_last_chunk()?;
    let [year, month, day] = three_pairs(rest, b'-')?;
    days_from_date(two(century[0], century[1])? * 100 + year, month, day)
}

/// Parses a date as days since 1970-01-01. The time part of a timestamp is dropped.
///
/// # Errors
/// The reason names the expected format.
#[inline(always)]
pub(crate) fn parse_date(text: &[u8]) -> Result<i32, Reason> {
    iso_date(text).map_or_else(|| date_slowly(text), Ok)
}

/// Reads only `YYYY-MM-DD`.
#[inline(always)]
pub(super) fn iso_date(text: &[u8]) -> Option<i32> {
    fixed_date(text.try_into().ok()?)
}

/// Reads only `YYYY-MM-DD hh:mm:ss`, with an optional fraction and zone.
#[inline(always)]
pub(super) fn iso_timestamp(text: &[u8], zone: Zone) -> Option<i64> {
    let (local, offset) = fixed_timestamp(text)?;
    instant(local, offset, zone).ok()
}

#[cold]
fn date_slowly(text: &[u8]) -> Result<i32, Reason> {
    let text = trim(text);
    DateParts::parse(text).map(|parts| parts.days).or_else(|| compact_date(text)).ok_or(INVALID_DATE)
}

/// A date and an optional time, before a time zone is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DateParts {
    pub(super) days: i32,
    /// Microseconds since midnight.
    pub(super) time: Option<i64>,
    /// Seconds east of UTC.
    pub(super) offset: Option<i32>,
    pub(super) has_nanoseconds: bool,
}

impl DateParts {
    /// Parses the spellings that need no option, except numbers.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        match loose_date(text) {
            Some((days, rest)) => Self::with_time(days, rest),
            None => month_names::parse(text),
        }
    }

    /// Parses the text after a date, which is empty or a separator and a time.
    pub(super) fn with_time(days: i32, text: &[u8]) -> Option<Self> {
        match text {
            [] => Some(Self { days, time: None, offset: None, has_nanoseconds: false }),
            [b'T' | b't' | b' ', time @ ..] | [b',', b' ', time @ ..] => Self::at(days, time),
            _ => None,
        }
    }

    /// Parses a time of day with an optional zone.
    pub(super) fn at(days: i32, text: &[u8]) -> Option<Self> {
        let (hour, rest) = digits(text, 1, 2)?;
        let (minute, rest) = digits(rest.strip_prefix(b":")?, 2, 2)?;
        let (second, rest) = match rest {
            [b':', rest @ ..] => digits(rest, 2, 2)?,
            _ => (0, rest),
        };
        let ((micros, rest), has_nanoseconds) = match rest {
            [b'.' | b',', rest @ ..] => (fraction(rest)?, exceeds_micros(rest)),
            _ => ((0, rest), false),
        };
        let (hour, rest) = half_of_day(hour, rest)?;
        let time = Some(micros_of(hour, minute, second, micros)?);
        Some(Self { days, time, offset: zone_suffix(rest)?, has_nanoseconds })
    }

    pub(crate) fn has_time(self) -> bool {
        self.time.is_some()
    }

    /// Whether a DATE loses nothing.
    pub(super) fn is_midnight(self) -> bool {
        self.time.unwrap_or(0) == 0 && !self.has_nanoseconds
    }

    fn local(self) -> i64 {
        i64::from(self.days) * MICROS_PER_DAY + self.time.unwrap_or(0)
    }

    pub(super) fn instant(self, zone: Zone) -> Result<i64, Reason> {
        instant(self.local(), self.offset, zone)
    }

    /// Describes what a TIMESTAMP loses.
    pub(super) fn loss(self, zone: Zone) -> Option<Reason> {
        if self.has_nanoseconds {
            return Some(CUT_NANOSECONDS);
        }
        (self.has_time() && self.offset.is_none() && !zone.has_local_time(self.local()))
            .then_some(SKIPPED_TIME)
    }
}

/// Parses YYYYMMDD, optionally with an all-zero fraction.
fn compact_date(text: &[u8]) -> Option<i32> {
    let (day, rest) = text.split_first_chunk::<8>()?;
    let is_whole = match rest {
        [] => true,
        [b'.', zeros @ ..] => zeros.iter().all(|digit| *digit == b'0'),
        _ => false,
    };
    if is_whole { calendar_day(i64::try_from(eight_digits(day)?).ok()?) } else { None }
}

/// Whether a valid date string includes a time of day that a DATE would lose.
pub(crate) fn has_time(text: &[u8]) -> bool {
    text.len() > "YYYY-MM-DD".len() && DateParts::parse(trim(text)).is_some_and(|parts| !parts.is_midnight())
}

/// Parses `Y-M-D` or `Y/M/D`, with one or two digits for month and day. Also returns the remaining text.
fn loose_date(text: &[u8]) -> Option<(i32, &[u8])> {
    let (year, rest) = digits(text, 4, 4)?;
    let (separator, rest) = rest.split_first().filter(|(separator, _)| matches!(separator, b'-' | b'/'))?;
    let (month, rest) = digits(rest, 1, 2)?;
    let (day, rest) = digits(rest.strip_prefix(&[*separator])?, 1, 2)?;
    Some((days_from_date(year, month, day)?, rest))
}

#[inline]
pub(super) fn digits(text: &[u8], least: usize, most: usize) -> Option<(u32, &[u8])> {
    let (mut value, mut n) = (0, 0);
    while n < most
        && let Some(digit @ b'0'..=b'9') = text.get(n)
    {
        (value, n) = (value * 10 + u32::from(digit - b'0'), n + 1);
    }
    (n >= least).then(|| (value, &text[n..]))
}

/// Maps a two-digit year to 1970 to 2069.
pub(super) fn full_year(year: u32) -> u32 {
    if year < 70 { 2000 + year } else { 1900 + year }
}

/// Converts the hour to 24-hour form if AM or PM follows the time.
pub(super) fn half_of_day(hour: u32, text: &[u8]) -> Option<(u32, &[u8])> {
    // Current Java and browsers write a narrow no-break space here.
    let word = text.strip_prefix("\u{202f}".as_bytes()).unwrap_or(text).trim_ascii_start();
    let (afternoon, rest) = match word {
        [b'A' | b'a', b'M' | b'm', rest @ ..] => (0, rest),
        [b'P' | b'p', b'M' | b'm', rest @ ..] => (12, rest),
        _ => return Some((hour, text)),
    };
    if (1..=12).contains(&hour) { Some((hour % 12 + afternoon, rest)) } else { None }
}

#[inline(always)]
pub(super) fn micros_of(hour: u32, minute: u32, second: u32, micros: u32) -> Option<i64> {
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    Some(i64::from(hour * 3600 + minute * 60 + second) * MICROS_PER_SECOND + i64::from(micros))
}

/// Parses one or more digits, truncated to microseconds.
#[inline(always)]
pub(super) fn fraction(text: &[u8]) -> Option<(u32, &[u8])> {
    if let Some(([a, b, c, d, e, f], rest)) = text.split_first_chunk()
        && !rest.first().is_some_and(u8::is_ascii_digit)
        && let Some(micros) = eight_digits(&[b'0', b'0', *a, *b, *c, *d, *e, *f])
    {
        return Some((micros as u32, rest));
    }
    let mut micros = 0;
    let mut n = 0;
    while n < text.len() && text[n].is_ascii_digit() {
        if n < 6 {
            micros = micros * 10 + u32::from(text[n] - b'0');
        }
        n += 1;
    }
    if n == 0 {
        return None;
    }
    for _ in n..6 {
        micros *= 10;
    }
    Some((micros, &text[n..]))
}

/// Returns `None` if the zone is invalid, and `Some(None)` if no zone is given.
#[inline(always)]
fn zone_suffix(text: &[u8]) -> Option<Option<i32>> {
    match text {
        [] => Some(None),
        [b'Z' | b'z'] => Some(Some(0)),
        _ => {
            let text = text.trim_ascii();
            if text.is_empty() {
                Some(None)
            } else if text.eq_ignore_ascii_case(b"UTC") || text.eq_ignore_ascii_case(b"Z") {
                Some(Some(0))
            } else {
                offset(text)
                    .or_else(|| leading_zone(text).filter(|(_, rest)| rest.is_empty()).map(|zone| zone.0))
                    .map(Some)
            }
        }
    }
}

/// Parses a zone into seconds, and also returns the remaining text. Besides the usual forms, it accepts `GMT`, PostgreSQL's
/// `+00:53:28`, and a name after an offset, as in Go's `+0200 CEST` and JavaScript's `GMT+0200 (Central European Time)`.
#[cold]
pub(super) fn leading_zone(text: &[u8]) -> Option<(i32, &[u8])> {
    let rest = match text {
        [b'Z' | b'z', rest @ ..] => return Some((0, rest)),
        [b'U', b'T', b'C', rest @ ..] | [b'G', b'M', b'T', rest @ ..] => match rest {
            [b'+' | b'-', ..] => rest,
            _ => return Some((0, rest)),
        },
        _ => text,
    };
    let length = 1 + rest.iter().skip(1).take_while(|byte| matches!(byte, b'0'..=b'9' | b':')).count();
    let (number, rest) = rest.split_at_checked(length)?;
    let seconds = match *number {
        [sign, _, _, b':', _, _, b':', tens @ b'0'..=b'5', ones] => {
            offset(&number[..6])? + two(tens, ones)? as i32 * if sign == b'-' { -1 } else { 1 }
        }
        _ => offset(number)?,
    };
    let is_name = match rest {
        [b' ', b'(', .., b')'] => true,
        // Two letters may be PostgreSQL's BC.
        [b' ', name @ ..] => (3..=5).contains(&name.len()) && name.iter().all(u8::is_ascii_uppercase),
        _ => false,
    };
    Some((seconds, if is_name { &[] } else { rest }))
}

/// Parses `±HH`, `±HH:MM` or `±HHMM` into seconds.
fn offset(text: &[u8]) -> Option<i32> {
    let (sign, rest) = match text {
        [b'+', rest @ ..] => (1, rest),
        [b'-', rest @ ..] => (-1, rest),
        _ => return None,
    };
    let (hours, minutes) = match *rest {
        [h1, h2] => (two(h1, h2)?, 0),
        [h1, h2, m1, m2] | [h1, h2, b':', m1, m2] => (two(h1, h2)?, two(m1, m2)?),
        _ => return None,
    };
    if hours > 18 || minutes > 59 {
        return None;
    }
    Some(sign * (hours * 3600 + minutes * 60) as i32)
}

/// Like [`parse_timestamp`], with a rule for interpreting numbers.
#[inline]
pub(crate) fn parse_timestamp_with(text: &[u8], zone: Zone, epochs: &Epochs) -> Result<i64, Reason> {
    if let Some((local, offset)) = fixed_timestamp(text) {
        return instant(local, offset, zone);
    }
    timestamp_slowly(text, zone, epochs)
}

/// Whether a time has non-zero digits beyond microseconds.
#[inline]
pub(crate) fn has_nanoseconds(text: &[u8]) -> bool {
    // The shortest such timestamp is `1/1/24 0:00:00.0000001`.
    if text.len() < 22 {
        return false;
    }
    match text.iter().position(|byte| *byte == b':').map(|colon| &text[colon..]) {
        Some(
            [b':', _, _, b':', _, _, b'.' | b',', fraction @ ..]
            // In Apache's format, a colon also precedes the hour.
            | [b':', _, _, b':', _, _, b':', _, _, b'.' | b',', fraction @ ..],
        ) => exceeds_micros(fraction),
        _ => false,
    }
}

/// Whether the fraction that starts the text has non-zero digits after the sixth.
#[inline]
pub(super) fn exceeds_micros(fraction: &[u8]) -> bool {
    fraction.iter().take_while(|byte| byte.is_ascii_digit()).skip(6).any(|digit| *digit != b'0')
}

#[inline(always)]
fn instant(local: i64, offset: Option<i32>, zone: Zone) -> Result<i64, Reason> {
    let instant = match offset {
        Some(seconds) => local - i64::from(seconds) * MICROS_PER_SECOND,
        None => zone.to_utc(local),
    };
    if INSTANTS.contains(&instant) { Ok(instant) } else { Err(OUT_OF_YEARS) }
}

#[inline(always)]
fn fixed_timestamp(text: &[u8]) -> Option<(i64, Option<i32>)> {
    let (date, rest) = text.split_first_chunk::<10>()?;
    let (time, rest) = rest.split_first_chunk::<9>()?;
    let [b'T' | b' ', time @ ..] = time else { return None };
    let [hour, minute, second] = three_pairs(time, b':')?;
    let (micros, rest) = match rest {
        [b'.', rest @ ..] => fraction(rest)?,
        _ => (0, rest),
    };
    let micros = micros_of(hour, minute, second, micros)?;
    Some((i64::from(fixed_date(date)?) * MICROS_PER_DAY + micros, zone_suffix(rest)?))
}

#[cold]
fn timestamp_slowly(text: &[u8], zone: Zone, epochs: &Epochs) -> Result<i64, Reason> {
    let text = trim(text);
    if let Some(value) = plain_integer(text) {
        return epochs.of_integer(value, zone);
    }
    if let Some(parts) = DateParts::parse(text) {
        return parts.instant(zone);
    }
    let number = Digits::parse(text).map_err(|_| INVALID_TIMESTAMP)?;
    epochs.of_millionths(number.scaled(6, true).map_err(|_| NO_TIME)?, zone)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use chrono::{Datelike, NaiveDate};
    use proptest::prelude::*;

    use super::*;

    fn micros(text: &str) -> i64 {
        chrono::NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S%.f")
            .unwrap()
            .and_utc()
            .timestamp_micros()
    }

    fn parse_timestamp(text: &[u8], zone: Zone) -> Result<i64, Reason> {
        parse_timestamp_with(text, zone, &Epochs::ByMagnitude)
    }

    #[test]
    fn timestamps_have_zones_fractions_and_a_default_zone() {
        let utc = |text: &str| parse_timestamp(text.as_bytes(), Zone::Utc);
        for (text, instant) in [
            ("2024-02-29 12:34:56", "2024-02-29 12:34:56"),
            ("2024-02-29T12:34:56Z", "2024-02-29 12:34:56"),
            ("2024-02-29T12:34:56.5z", "2024-02-29 12:34:56.5"),
            ("2024-02-29 12:34:56.123456789", "2024-02-29 12:34:56.123456"),
            ("2024-02-29 12:34:56+02:30", "2024-02-29 10:04:56"),
            ("2024-02-29 12:34:56 -0800", "2024-02-29 20:34:56"),
            ("2024-02-29 12:34:56.1-08", "2024-02-29 20:34:56.1"),
            ("2024-02-29 12:34:56 UTC", "2024-02-29 12:34:56"),
            ("2024-02-29 12:34", "2024-02-29 12:34:00"),
            ("1880-01-01 00:53:28+00:53:28", "1880-01-01 00:00:00"),
            ("1880-01-01 00:00:00-00:25:21", "1880-01-01 00:25:21"),
            ("2024-05-01 12:00:00.5 +0200 CEST", "2024-05-01 10:00:00.5"),
            ("2024-2-9", "2024-02-09 00:00:00"),
            (" 2024-02-09 ", "2024-02-09 00:00:00"),
            ("0001-01-01 00:00:00", "0001-01-01 00:00:00"),
            ("9999-12-31 23:59:59.999999", "9999-12-31 23:59:59.999999"),
            ("1700000000", "2023-11-14 22:13:20"),
            ("1700000000123", "2023-11-14 22:13:20.123"),
            ("1700000000123456", "2023-11-14 22:13:20.123456"),
            ("-1", "1969-12-31 23:59:59"),
            ("1714550400.5", "2024-05-01 08:00:00.5"),
            ("1714550400.1234567", "2024-05-01 08:00:00.123456"),
            ("1714550400123.25", "2024-05-01 08:00:00.12325"),
            ("1.7145504e9", "2024-05-01 08:00:00"),
            ("-0.5", "1969-12-31 23:59:59.5"),
            ("20240501", "2024-05-01 00:00:00"),
            ("2024-05-01 11:59 PM", "2024-05-01 23:59:00"),
            ("2024/5/01 23:59", "2024-05-01 23:59:00"),
            ("20240501.0", "2024-05-01 00:00:00"),
            ("20240501235900", "2024-05-01 23:59:00"),
        ] {
            assert_eq!(utc(text), Ok(micros(instant)), "{text}");
        }
        for text in [
            "",
            "x",
            "2023-02-29 00:00:00",
            "2024-13-01",
            "2024-00-01",
            "2024-01-00",
            "2024-01-01 24:00:00",
            "2024-01-01 00:60:00",
            "2024-01-01 00:00:00.",
            "2024-01-01 00:00:00+25",
            "2024-01-01x",
            "2024/01-01",
            "2024.01.01",
            "2024-01-01 00:00:00 Mars",
            "0044-03-15 12:00:00+00 BC",
            "2024-01-01 00:00:00 CST",
            "99999999999999999999",
            "20240-01-01",
            "0000-01-01 00:00:00",
            "20241301",
            "20240501.5",
        ] {
            assert!(utc(text).is_err(), "{text}");
        }
        assert_eq!(utc("9999999999"), Err(NO_TIME));
        assert_eq!(utc("0001-01-01 00:00:00+01"), Err(OUT_OF_YEARS));
        assert_eq!(utc("9999-12-31 23:59:59-01:00"), Err(OUT_OF_YEARS));
    }

    #[test]
    fn text_without_a_zone_is_local() {
        let berlin = Zone::parse("Europe/Berlin").unwrap();
        let local = |text: &str| parse_timestamp(text.as_bytes(), berlin).unwrap();
        assert_eq!(local("2024-07-01 12:00:00"), micros("2024-07-01 10:00:00"));
        assert_eq!(local("2024-07-01 12:00:00Z"), micros("2024-07-01 12:00:00"));
        assert_eq!(local("2024-01-01"), micros("2023-12-31 23:00:00"));
        // The clocks skip from 02:00 to 03:00, and go back from 03:00 to 02:00.
        assert_eq!(local("2024-03-31 02:30:00"), micros("2024-03-31 01:30:00"));
        assert_eq!(local("2024-10-27 02:30:00"), micros("2024-10-27 00:30:00"));
        let fixed = Zone::parse("+08:00").unwrap();
        assert_eq!(parse_timestamp(b"2024-01-01 08:00:00", fixed), Ok(micros("2024-01-01 00:00:00")));
        assert!(Zone::parse("Mars/Olympus").is_err());
    }

    #[test]
    fn dates_may_carry_a_time_that_is_cut() {
        assert_eq!(parse_date(b"1970-01-02"), Ok(1));
        assert_eq!(parse_date(b"1969-12-31 23:59:59"), Ok(-1));
        assert_eq!(parse_date(b"2000-2-29"), Ok(11_016));
        assert_eq!(parse_date(b" 20000229 "), Ok(11_016));
        assert_eq!(parse_date(b"20000229.0"), Ok(11_016));
        for text in [
            "",
            "1900-02-29",
            "2024-01-32",
            "01-02-2024",
            "2024-01-01 noon",
            "20240132",
            "20240101.5",
            "18240101",
            "0000-01-01",
            "19782",
        ] {
            assert_eq!(parse_date(text.as_bytes()), Err(INVALID_DATE), "{text}");
        }
    }

    proptest! {
        #[test]
        fn the_calendar_is_the_gregorian_one(days in DAYS) {
            let date = NaiveDate::from_ymd_opt(1970, 1, 1).unwrap() + chrono::Duration::days(days.into());
            prop_assert_eq!(days_from_date(date.year() as u32, date.month(), date.day()), Some(days));
            prop_assert_eq!(parse_date(date.format("%Y-%m-%d").to_string().as_bytes()), Ok(days));
        }

        #[test]
        fn any_bytes_are_an_answer(text in "[0-9:TZ +.-]{0,32}") {
            let _ = parse_timestamp(text.as_bytes(), Zone::Utc);
            let _ = parse_date(text.as_bytes());
        }
    }
}
