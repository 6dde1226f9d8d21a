//! Rewrites Debezium's encoded values as the JSON that the value parsers read.

use std::fmt::Write as _;
use std::iter::repeat_n;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::DateTime;

use super::find_members;
use super::schema::Encoding;
use crate::changes::DECIMAL_WITHOUT_SCHEMA;
use crate::changes::times::write_time;
use crate::json::scan::validate;
use crate::parse::Reason;
use crate::variant::scan::{content_of, elements, try_unescape};

/// PostgreSQL's largest declared precision. It bounds the time and the output for one value.
const MAX_DECIMAL_DIGITS: usize = 1_000;
const MAX_DECIMAL_BYTES: usize = 416;
const OUT_OF_RANGE: Reason = "it is out of range";
const INFINITY: &str = "\"infinity\"";
const NEGATIVE_INFINITY: &str = "\"-infinity\"";

/// Has the buffers that values share.
#[derive(Default)]
pub(super) struct ValueWriter {
    max_nesting: usize,
    text: String,
    bytes: Vec<u8>,
}

impl ValueWriter {
    pub(super) fn new(max_nesting: usize) -> Self {
        Self { max_nesting, ..Self::default() }
    }

    /// A value of another JSON type than its encoding implies is copied, such as a decimal under `decimal.format=NUMERIC`.
    pub(super) fn write(&mut self, encoding: &Encoding, value: &str, out: &mut String) -> Result<(), Reason> {
        let integer = || value.parse::<i64>().map_err(|_| "expected a 64-bit integer");
        match (encoding, value.as_bytes().first().copied().unwrap_or_default()) {
            (Encoding::Base64, b'"') => self.write_binary(value, out)?,
            (Encoding::Decimal { scale }, b'"') => self.write_decimal(value, *scale, out)?,
            (Encoding::Bits { length }, b'"') => self.write_bits(value, *length, out)?,
            (Encoding::VariableDecimal | Encoding::Decimal { .. }, b'{') => {
                let [scale, unscaled] = find_members(value, ["scale", "value"]);
                self.write_decimal(unscaled, scale.parse().map_err(|_| "it has no valid scale")?, out)?;
            }
            (Encoding::VariableDecimal, b'"') if value.ends_with("=\"") => {
                return Err(DECIMAL_WITHOUT_SCHEMA);
            }
            (Encoding::Date, b'-' | b'0'..=b'9') => write_date(integer()?, out).ok_or(OUT_OF_RANGE)?,
            (Encoding::Time { units_per_second }, b'-' | b'0'..=b'9') => {
                let units = integer()?;
                out.push('"');
                write_time(units, *units_per_second, out);
                out.push('"');
            }
            (Encoding::Timestamp { units_per_second }, b'-' | b'0'..=b'9') => {
                write_timestamp(integer()?, *units_per_second, out).ok_or(OUT_OF_RANGE)?;
            }
            (Encoding::Json, b'"') => {
                let json = try_unescape(content_of(value).unwrap_or_default(), &mut self.text)?;
                // The made-up value of a NOT NULL column in a delete is an empty string.
                out.push_str(if json.is_empty() { "null" } else { json });
                if !json.is_empty() {
                    validate(json.as_bytes(), self.max_nesting).map_err(|error| error.reason)?;
                }
            }
            (Encoding::Array(encoding), b'[') => {
                out.push('[');
                for (index, element) in elements(value).enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    self.write(encoding, element, out)?;
                }
                out.push(']');
            }
            _ => out.push_str(value),
        }
        Ok(())
    }

    fn decode_base64(&mut self, value: &str) -> Result<(), Reason> {
        let text = try_unescape(content_of(value).ok_or("expected a string")?, &mut self.text)?;
        self.bytes.clear();
        BASE64_STANDARD.decode_vec(text, &mut self.bytes).map_err(|_| "invalid Base64")
    }

    /// Writes PostgreSQL's notation, which every BINARY_FORMAT accepts.
    fn write_binary(&mut self, value: &str, out: &mut String) -> Result<(), Reason> {
        self.decode_base64(value)?;
        out.push_str(r#""\\x"#);
        let nibbles = self.bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        out.extend(nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)));
        out.push('"');
        Ok(())
    }

    /// The bytes are little-endian. Writes at least `length` digits, from the most significant.
    fn write_bits(&mut self, value: &str, length: usize, out: &mut String) -> Result<(), Reason> {
        self.decode_base64(value)?;
        let is_set = |bit: &usize| self.bytes.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1);
        let needed = (0..8 * self.bytes.len()).rfind(is_set).map_or(1, |highest| highest + 1);
        out.push('"');
        out.extend((0..needed.max(length)).rev().map(|bit| if is_set(&bit) { '1' } else { '0' }));
        out.push('"');
        Ok(())
    }

    fn write_decimal(&mut self, value: &str, scale: i16, out: &mut String) -> Result<(), Reason> {
        self.decode_base64(value)?;
        if self.bytes.len() > MAX_DECIMAL_BYTES || usize::from(scale.unsigned_abs()) > MAX_DECIMAL_DIGITS {
            return Err(OUT_OF_RANGE);
        }
        if *self.bytes.first().ok_or("a decimal cannot be empty")? >= 0x80 {
            out.push('-');
            negate(&mut self.bytes);
        }
        let is_zero = |number: &[u8]| number.iter().all(|byte| *byte == 0);
        let reversed = &mut self.text;
        reversed.clear();
        if scale < 0 && !is_zero(&self.bytes) {
            reversed.extend(repeat_n('0', scale.unsigned_abs().into()));
        }
        for place in 1_i16.. {
            reversed.push(char::from(b'0' + divide_by_ten(&mut self.bytes)));
            if place == scale {
                reversed.push('.');
            } else if place > scale && is_zero(&self.bytes) {
                break;
            }
        }
        out.extend(reversed.chars().rev());
        Ok(())
    }
}

/// Whether a JSON value is padded Base64 that is short enough for a DECIMAL.
pub(super) fn looks_like_decimal(value: &str) -> bool {
    let mut bytes = [0; 18];
    value.ends_with("=\"")
        && content_of(value).is_some_and(|text| BASE64_STANDARD.decode_slice(text, &mut bytes).is_ok())
}

fn negate(big_endian: &mut [u8]) {
    let mut carry = true;
    for byte in big_endian.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// Returns the remainder.
fn divide_by_ten(big_endian: &mut [u8]) -> u8 {
    let mut remainder = 0;
    for byte in big_endian {
        let dividend = u16::from_be_bytes([remainder, *byte]);
        *byte = (dividend / 10) as u8;
        remainder = (dividend % 10) as u8;
    }
    remainder
}

fn write_date(days: i64, out: &mut String) -> Option<()> {
    match days {
        // PostgreSQL's infinite dates overflow in the connector, differently in snapshots and in changes.
        -622_191_234 | -2_147_472_692 => out.push_str(INFINITY),
        622_191_232 | -2_147_472_691 => out.push_str(NEGATIVE_INFINITY),
        _ => write!(out, "\"{}\"", DateTime::from_timestamp(days.checked_mul(86_400)?, 0)?.date_naive())
            .ok()?,
    }
    Some(())
}

fn write_timestamp(units: i64, units_per_second: i64, out: &mut String) -> Option<()> {
    match units {
        9_223_372_036_825_200_000 => out.push_str(INFINITY),
        -9_223_372_036_832_400_000 => out.push_str(NEGATIVE_INFINITY),
        _ => {
            let nanos = units.rem_euclid(units_per_second) * (1_000_000_000 / units_per_second);
            let instant = DateTime::from_timestamp(units.div_euclid(units_per_second), nanos as u32)?;
            write!(out, "\"{instant:?}\"").ok()?;
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Encoding::{Array, Base64, Bits, Date, Decimal, Json, Time, Timestamp, VariableDecimal};
    use super::*;

    fn rewrite(encoding: &Encoding, value: &str) -> Result<String, Reason> {
        let mut out = String::new();
        ValueWriter::new(8).write(encoding, value, &mut out).map(|()| out)
    }

    #[test]
    fn encoded_values_become_plain_json() {
        for (encoding, value, expected) in [
            (Decimal { scale: 2 }, r#""+y4=""#, "-12.34"),
            (Decimal { scale: 4 }, r#""gA==""#, "-0.0128"),
            (Decimal { scale: -2 }, r#""Dw==""#, "1500"),
            (Decimal { scale: -2 }, r#""AA==""#, "0"),
            (Decimal { scale: 0 }, r#""\/w==""#, "-1"),
            (Decimal { scale: 2 }, "12.34", "12.34"),
            (VariableDecimal, r#"{"scale":5,"value":"AeJA"}"#, "1.23456"),
            (Array(Box::new(Date)), "[2932896, null, -719162]", r#"["9999-12-31",null,"0001-01-01"]"#),
            (Date, "-622191234", INFINITY),
            (Time { units_per_second: 1_000_000 }, "86400000000", r#""24:00:00""#),
            (Time { units_per_second: 1_000 }, "-3723050", r#""-01:02:03.05""#),
            (Timestamp { units_per_second: 1_000 }, "-1", r#""1969-12-31T23:59:59.999Z""#),
            (Base64, r#""AP8=""#, r#""\\x00ff""#),
            (Json, r#""{\"a\": 1}""#, r#"{"a": 1}"#),
            (Json, r#""""#, "null"),
            (Bits { length: 12 }, r#""BQE=""#, r#""000100000101""#),
            (Bits { length: 0 }, r#""AAA=""#, r#""0""#),
        ] {
            assert_eq!(rewrite(&encoding, value).as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn invalid_values_are_refused() {
        for (encoding, value) in [
            (Decimal { scale: 2 }, r#""""#),
            (Decimal { scale: 2 }, r#""12.34""#),
            (VariableDecimal, r#"{"scale":-32768,"value":"AQ=="}"#),
            (VariableDecimal, r#""BNI=""#),
            (Date, "9223372036854775807"),
            (Timestamp { units_per_second: 1_000 }, "-9223372036854775808"),
            (Json, r#""1,\"id\":2""#),
        ] {
            assert!(rewrite(&encoding, value).is_err(), "{value}");
        }
    }

    proptest! {
        #[test]
        fn decimals_keep_every_digit(number: i128) {
            let value = format!("\"{}\"", BASE64_STANDARD.encode(number.to_be_bytes()));
            prop_assert_eq!(rewrite(&Decimal { scale: 0 }, &value), Ok(number.to_string()));
        }
    }
}
