//! Parses cells of the type `d`, in which Strict Open XML has times and durations as ISO 8601 text.
//!
//! Excel converts its floating-point number with all its noise, as in `15:59:59.99999979045242400`. So times are rounded to
//! milliseconds, like serial numbers.

use chrono::NaiveDate;
use stevedore_types::clock::DAY_MS;

/// Fractions of these lengths come from programs that are more precise than Excel.
const EXACT_FRACTION_DIGITS: std::ops::RangeInclusive<usize> = 4..=9;

pub(super) enum IsoTime {
    /// Milliseconds since 1970.
    Timestamp(i64),
    /// The milliseconds of a time of day or a duration.
    Clock(i64),
}

impl IsoTime {
    /// Returns `None` for text that must stay as it is, such as a time with a zone.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if let Some(duration) = text.strip_prefix("PT") {
            return duration_ms(duration).map(Self::Clock);
        }
        if let Some(duration) = text.strip_prefix("-PT") {
            return duration_ms(duration).map(|ms| Self::Clock(-ms));
        }
        let Some((date, time)) = text.split_once('T') else { return clock_ms(text).map(Self::Clock) };
        let midnight = date.parse::<NaiveDate>().ok()?.and_hms_opt(0, 0, 0)?.and_utc().timestamp_millis();
        Some(Self::Timestamp(midnight + clock_ms(time)?))
    }
}

fn number(digits: &str) -> Option<i64> {
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse::<u32>().ok().filter(|_| is_plain).map(i64::from)
}

/// `59.9996`.
fn seconds_ms(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if EXACT_FRACTION_DIGITS.contains(&fraction.len()) || !fraction.bytes().all(|byte| byte.is_ascii_digit())
    {
        return None;
    }
    let digits = fraction.bytes().chain([b'0'; 4]).take(4);
    let tenths_of_ms = digits.fold(0, |sum, digit| 10 * sum + i64::from(digit - b'0'));
    Some(1000 * number(whole)? + (tenths_of_ms + 5) / 10)
}

/// `15:59:59.5`.
fn clock_ms(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':')?;
    let minutes = number(minutes).filter(|minutes| *minutes < 60)?;
    let ms = seconds_ms(seconds).filter(|ms| *ms <= 60_000)?;
    Some(60_000 * (60 * number(hours)? + minutes) + ms).filter(|ms| *ms <= DAY_MS)
}

/// `36H11M0.000S`, in which each part is optional.
fn duration_ms(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_once('H').unwrap_or(("0", text));
    let (minutes, rest) = rest.split_once('M').unwrap_or(("0", rest));
    let ms = if rest.is_empty() && !text.is_empty() { 0 } else { seconds_ms(rest.strip_suffix('S')?)? };
    Some(60_000 * (60 * number(hours)? + number(minutes)?) + ms)
}
