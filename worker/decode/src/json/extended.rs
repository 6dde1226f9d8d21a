//! Converts the JSON forms that databases use for typed values into the plain text that the value parsers read: MongoDB's
//! Extended JSON (canonical, relaxed and version 1), and days since 1970.

use std::io::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::DateTime;
use stevedore_types::file_format::BinaryFormat;

use super::scan::{for_each_entry, skip_space};
use super::unescape::unescape;
use crate::parse::Reason;
use crate::parse::epoch::DayNumbers;

/// The type of an Extended JSON scalar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extended {
    Integer,
    Double,
    Decimal,
    Timestamp,
}

/// If `raw` is an object such as `{"$numberLong": "5"}`, replaces the content of `out` with its plain text. Times are written
/// in ISO 8601, so that the unit of a number is never guessed.
pub fn write_scalar(raw: &[u8], out: &mut Vec<u8>) -> Option<Extended> {
    if !is_extended(raw) {
        return None;
    }
    let (key, value) = only_entry(raw)?;
    out.clear();
    let ty = match key {
        b"$numberInt" | b"$numberLong" => Extended::Integer,
        b"$numberDouble" => Extended::Double,
        b"$numberDecimal" => Extended::Decimal,
        b"$date" if value.starts_with(b"\"") => Extended::Timestamp,
        b"$date" => {
            let millis = match only_entry(value) {
                Some((b"$numberLong", digits)) => content(digits)?,
                _ => value,
            };
            write!(out, "{:?}", DateTime::from_timestamp_millis(integer(millis)?)?).ok()?;
            return Some(Extended::Timestamp);
        }
        _ => return None,
    };
    unescape(content(value)?, out).ok().map(|()| ty)
}

/// Whether `raw` is a `$binary` object without a subtype, so that BINARY loses nothing of it.
pub fn is_binary(raw: &[u8]) -> bool {
    is_extended(raw) && matches!(only_entry(raw), Some((b"$binary", [b'"', ..])))
}

/// If `raw` is a `$binary` object, replaces the content of `out` with its bytes in the given format.
pub(crate) fn write_binary(raw: &[u8], format: BinaryFormat, out: &mut Vec<u8>) -> Option<()> {
    let value = entry(raw, b"$binary")?;
    out.clear();
    unescape(content(entry(value, b"base64").unwrap_or(value))?, out).ok()?;
    if format == BinaryFormat::Hex {
        *out = hex::encode(BASE64_STANDARD.decode(&*out).ok()?).into_bytes();
    }
    Some(())
}

/// If `raw` is an integer that can be cast to DATE, replaces the content of `out` with that date.
///
/// # Errors
/// The integer is a day number that is not `accepted`.
pub(crate) fn write_day(raw: &[u8], accepted: DayNumbers, out: &mut Vec<u8>) -> Result<bool, Reason> {
    out.clear();
    let Some(number) = integer(raw).filter(|number| DayNumbers::All.date(*number).is_ok()) else {
        return Ok(false);
    };
    let midnight = DateTime::from_timestamp(i64::from(accepted.date(number)?) * 86_400, 0);
    Ok(midnight.is_some_and(|midnight| write!(out, "{}", midnight.date_naive()).is_ok()))
}

fn is_extended(raw: &[u8]) -> bool {
    raw.starts_with(b"{") && raw[skip_space(raw, 1)..].starts_with(b"\"$")
}

/// Returns the key and the value of an object that has exactly one member.
pub(crate) fn only_entry(raw: &[u8]) -> Option<(&[u8], &[u8])> {
    raw.strip_prefix(b"{")?;
    let (mut last, mut count) = (None, 0);
    for_each_entry(raw, |key, value| (last, count) = (Some((key, value)), count + 1)).ok()?;
    last.filter(|_| count == 1)
}

fn entry<'a>(raw: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    raw.strip_prefix(b"{")?;
    let mut found = None;
    for_each_entry(raw, |key, value| found = (key == name).then_some(value).or(found)).ok()?;
    found
}

/// The content of a string, or a number as written.
fn content(raw: &[u8]) -> Option<&[u8]> {
    match raw {
        [b'"', text @ .., b'"'] => Some(text),
        [b'-' | b'0'..=b'9', ..] => Some(raw),
        _ => None,
    }
}

fn integer(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_wrappers_are_unwrapped() {
        for (raw, expected) in [
            (r#"{ "$date" : 1714557601500 }"#, Some("2024-05-01T10:00:01.500Z")),
            (r#"{"$date":{"$numberLong":"-1000"}}"#, Some("1969-12-31T23:59:59Z")),
            (r#"{"$numberLong":"-5"}"#, Some("-5")),
            (r#"{"$date":{"$numberLong":"9223372036854775807"}}"#, None),
            (r#"{"$numberInt":"1","more":1}"#, None),
            (r#"{"$numberInt":null}"#, None),
            (r#"{"$ref":"a"}"#, None),
            ("{}", None),
        ] {
            let mut out = Vec::new();
            let found = write_scalar(raw.as_bytes(), &mut out).map(|_| &out[..]);
            assert_eq!(found, expected.map(str::as_bytes), "{raw}");
        }
    }
}
