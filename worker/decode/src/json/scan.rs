//! Finds the end of a JSON value and validates its grammar (RFC 8259).
//!
//! The input may continue after the value. UTF-8 is not validated here. Nesting is tracked in a bit stack, so there is no
//! recursion.

use super::floats::float_word;
use crate::bits::{chunk_at, escaped, json_string_stop, prefix_xor};
use crate::parse::Reason;
use crate::parse::short::leading_digits;

/// A syntax error and its byte offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JsonError {
    pub(crate) at: usize,
    pub(crate) reason: Reason,
}

/// A hard limit on nesting, regardless of the settings.
pub(super) const DEEPEST: usize = 1024;
const UNEXPECTED_END: Reason = "unexpected end of JSON";

#[inline(always)]
pub(super) fn error<T>(at: usize, reason: Reason) -> Result<T, JsonError> {
    Err(JsonError { at, reason })
}

/// Returns the offset of the first byte that is not JSON whitespace.
#[inline(always)]
pub(crate) fn skip_space(bytes: &[u8], mut at: usize) -> usize {
    while at < bytes.len() && matches!(bytes[at], b' ' | b'\t' | b'\n' | b'\r') {
        at += 1;
    }
    at
}

/// Returns the end of the value that starts exactly at `at`, and whether it is a string with escapes.
#[inline(always)]
pub(crate) fn skip_value(bytes: &[u8], at: usize, max_nesting: usize) -> Result<(usize, bool), JsonError> {
    skip_value_of::<false>(bytes, at, max_nesting)
}

/// Like [`skip_value`]. With `FLOATS`, it also accepts unquoted NaN and Infinity (see [`super::floats`]).
#[inline(always)]
pub(crate) fn skip_value_of<const FLOATS: bool>(
    bytes: &[u8],
    at: usize,
    max_nesting: usize,
) -> Result<(usize, bool), JsonError> {
    match bytes.get(at) {
        Some(b'"') => skip_string(bytes, at + 1),
        Some(b'-' | b'0'..=b'9') => Ok((skip_number::<FLOATS>(bytes, at)?, false)),
        Some(b'{' | b'[') => Ok((skip_nested::<FLOATS>(bytes, at, max_nesting)?, false)),
        _ => Ok((skip_word::<FLOATS>(bytes, at)?, false)),
    }
}

/// Returns the offset after the closing quote of a string whose content starts at `at`, and whether it has escapes.
#[inline(always)]
pub(crate) fn skip_string(bytes: &[u8], at: usize) -> Result<(usize, bool), JsonError> {
    let stop = json_string_stop(bytes, at);
    if bytes.get(stop) == Some(&b'"') {
        Ok((stop + 1, false))
    } else {
        Ok((skip_escapes(bytes, stop)?, true))
    }
}

fn skip_escapes(bytes: &[u8], mut at: usize) -> Result<usize, JsonError> {
    loop {
        match bytes.get(at) {
            None => return error(at, "unclosed string"),
            Some(b'"') => return Ok(at + 1),
            Some(b'\\') => match bytes.get(at + 1) {
                Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => at += 2,
                Some(b'u') => {
                    match bytes.get(at + 2..at + 6) {
                        Some(digits) if digits.iter().all(u8::is_ascii_hexdigit) => {}
                        _ => return error(at, "invalid \\u escape"),
                    }
                    at += 6;
                }
                None => return error(at, "unclosed string"),
                Some(_) => return error(at, "invalid escape"),
            },
            Some(b'\n') => return error(at, "unclosed string"),
            Some(_) => return error(at, "control character in a string"),
        }
        at = json_string_stop(bytes, at);
    }
}

#[inline(always)]
fn skip_digits(bytes: &[u8], mut at: usize) -> usize {
    while let Some(word) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
        match leading_digits(word) {
            8 => at += 8,
            digits => return at + digits,
        }
    }
    while at < bytes.len() && bytes[at].wrapping_sub(b'0') <= 9 {
        at += 1;
    }
    at
}

#[inline(always)]
fn skip_number<const FLOATS: bool>(bytes: &[u8], at: usize) -> Result<usize, JsonError> {
    let start = at + usize::from(bytes[at] == b'-');
    let mut end = skip_digits(bytes, start);
    if end == start || (end > start + 1 && bytes[start] == b'0') {
        return match float_word(&bytes[at..]) {
            Some(length) if FLOATS => Ok(at + length),
            _ => error(at, "invalid number"),
        };
    }
    if bytes.get(end) == Some(&b'.') {
        let fraction = end + 1;
        end = skip_digits(bytes, fraction);
        if end == fraction {
            return error(at, "invalid number");
        }
    }
    if let Some(b'e' | b'E') = bytes.get(end) {
        let mut exponent = end + 1;
        exponent += usize::from(matches!(bytes.get(exponent), Some(b'+' | b'-')));
        end = skip_digits(bytes, exponent);
        if end == exponent {
            return error(at, "invalid number");
        }
    }
    Ok(end)
}

#[inline(always)]
fn skip_word<const FLOATS: bool>(bytes: &[u8], at: usize) -> Result<usize, JsonError> {
    let rest = bytes.get(at..).unwrap_or_default();
    // `true` and `false` share one branch, because the CPU cannot predict which comes next.
    let is_false = usize::from(rest.first() == Some(&b'f'));
    if rest[is_false..].starts_with([b"true", b"alse"][is_false]) {
        Ok(at + 4 + is_false)
    } else if rest.starts_with(b"null") {
        Ok(at + 4)
    } else if FLOATS && let Some(length) = float_word(rest) {
        Ok(at + length)
    } else {
        error(at, if rest.is_empty() { UNEXPECTED_END } else { "expected a value" })
    }
}

#[inline(always)]
fn skip_key(bytes: &[u8], at: usize) -> Result<usize, JsonError> {
    if bytes.get(at) != Some(&b'"') {
        return error(at, if at >= bytes.len() { UNEXPECTED_END } else { "expected a field name in quotes" });
    }
    let (end, _) = skip_string(bytes, at + 1)?;
    let colon = skip_space(bytes, end);
    if bytes.get(colon) != Some(&b':') {
        return error(colon, if colon >= bytes.len() { UNEXPECTED_END } else { "expected ':'" });
    }
    Ok(skip_space(bytes, colon + 1))
}

fn skip_nested<const FLOATS: bool>(
    bytes: &[u8],
    start: usize,
    max_nesting: usize,
) -> Result<usize, JsonError> {
    let max = max_nesting.min(DEEPEST);
    let mut objects = [0u64; DEEPEST / 64];
    let mut depth = 0usize;
    let mut at = start;
    loop {
        let open = bytes.get(at).copied();
        if let Some(open @ (b'{' | b'[')) = open {
            if depth == max {
                return error(at, "nested too deeply");
            }
            let object = open == b'{';
            let (word, bit) = (depth / 64, 1u64 << (depth % 64));
            if object {
                objects[word] |= bit;
            } else {
                objects[word] &= !bit;
            }
            depth += 1;
            at = skip_space(bytes, at + 1);
            let close = if object { b'}' } else { b']' };
            if bytes.get(at) != Some(&close) {
                if object {
                    at = skip_key(bytes, at)?;
                }
                continue;
            }
            at += 1;
            depth -= 1;
        } else {
            at = match open {
                Some(b'"') => skip_string(bytes, at + 1)?.0,
                Some(b'-' | b'0'..=b'9') => skip_number::<FLOATS>(bytes, at)?,
                _ => skip_word::<FLOATS>(bytes, at)?,
            };
        }
        loop {
            if depth == 0 {
                return Ok(at);
            }
            at = skip_space(bytes, at);
            let object = objects[(depth - 1) / 64] >> ((depth - 1) % 64) & 1 == 1;
            match (object, bytes.get(at)) {
                (_, Some(b',')) => {
                    at = skip_space(bytes, at + 1);
                    if object {
                        at = skip_key(bytes, at)?;
                    }
                    break;
                }
                (true, Some(b'}')) | (false, Some(b']')) => {
                    at += 1;
                    depth -= 1;
                }
                (_, None) => return error(at, UNEXPECTED_END),
                (true, _) => return error(at, "expected ',' or '}'"),
                (false, _) => return error(at, "expected ',' or ']'"),
            }
        }
    }
}

/// Returns the end of the innermost array or object that is open at `start`, which must be outside a string. It only counts
/// brackets, so it is for text that was validated before.
pub(crate) fn find_container_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut depth = 1usize;
    let mut is_escaped = false;
    let mut in_string = 0u64;
    let mut at = start;
    while at < bytes.len() {
        let (chunk, _) = chunk_at(bytes, at);
        let quotes = chunk.eq(b'"') & !escaped(chunk.eq(b'\\'), &mut is_escaped);
        in_string = prefix_xor(quotes) ^ (in_string >> 63).wrapping_neg();
        // Brackets and braces differ in one bit.
        let braces = chunk.with_bit(0x20);
        let opening = braces.eq(b'{');
        let mut brackets = (opening | braces.eq(b'}')) & !in_string;
        while brackets != 0 {
            let index = brackets.trailing_zeros() as usize;
            depth = if opening >> index & 1 == 1 { depth + 1 } else { depth - 1 };
            if depth == 0 {
                return Some(at + index + 1);
            }
            brackets &= brackets - 1;
        }
        at += 64;
    }
    None
}

/// Checks that the text is one JSON value, with optional surrounding whitespace.
pub(crate) fn validate(text: &[u8], max_nesting: usize) -> Result<(), JsonError> {
    let (end, _) = skip_value(text, skip_space(text, 0), max_nesting)?;
    let end = skip_space(text, end);
    if end == text.len() { Ok(()) } else { error(end, "unexpected text after the JSON value") }
}

/// Calls `element` with the text of each element of a validated array.
pub(crate) fn for_each_element<'a, E>(
    raw: &'a [u8],
    mut element: impl FnMut(&'a [u8]) -> Result<(), E>,
) -> Result<Result<(), E>, JsonError> {
    let mut at = skip_space(raw, 1);
    if raw.get(at) == Some(&b']') {
        return Ok(Ok(()));
    }
    loop {
        let (end, _) = skip_value_of::<true>(raw, at, DEEPEST)?;
        if let Err(e) = element(&raw[at..end]) {
            return Ok(Err(e));
        }
        at = skip_space(raw, end);
        if raw.get(at) != Some(&b',') {
            return Ok(Ok(()));
        }
        at = skip_space(raw, at + 1);
    }
}

/// Calls `entry` with each key and value of a validated object. Keys are unquoted but still escaped.
pub(crate) fn for_each_entry<'a>(
    raw: &'a [u8],
    mut entry: impl FnMut(&'a [u8], &'a [u8]),
) -> Result<(), JsonError> {
    let mut at = skip_space(raw, 1);
    if raw.get(at) == Some(&b'}') {
        return Ok(());
    }
    loop {
        let (key_end, _) = skip_string(raw, at + 1)?;
        let value = skip_key(raw, at)?;
        let (end, _) = skip_value_of::<true>(raw, value, DEEPEST)?;
        entry(&raw[at + 1..key_end - 1], &raw[value..end]);
        at = skip_space(raw, end);
        if raw.get(at) != Some(&b',') {
            return Ok(());
        }
        at = skip_space(raw, at + 1);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn valid_and_invalid_texts() {
        for text in [
            "null",
            " true ",
            "false",
            "0",
            "-0.5e+10",
            "1E2",
            "\"\"",
            "\"a\\u00e9\\n\\/\"",
            "[]",
            "{}",
            "[ ]",
            "{ }",
            "[1,[2,{\"a\":[]}],\"x\"]",
            "{\"a\" : {\"b\":1} , \"c\":null}",
            "\"größer\"",
        ] {
            assert_eq!(validate(text.as_bytes(), 8), Ok(()), "{text}");
        }
        for text in [
            "",
            " ",
            "nul",
            "True",
            "01",
            "-",
            "1.",
            ".5",
            "+1",
            "1e",
            "\"",
            "\"\\x\"",
            "\"\\u12g4\"",
            "\"a\nb\"",
            "[1,]",
            "[1 2]",
            "{\"a\"}",
            "{\"a\":}",
            "{a:1}",
            "{\"a\":1,}",
            "[",
            "{",
            "[}",
            "{]",
            "1 2",
            "NaN",
            "\"\\",
            "[1]]",
        ] {
            assert!(validate(text.as_bytes(), 8).is_err(), "{text}");
            assert!(serde_json::from_str::<&serde_json::value::RawValue>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn nesting_is_limited_without_recursion() {
        let nested = |n: usize| format!("{}{}", "[".repeat(n), "]".repeat(n));
        assert_eq!(validate(nested(128).as_bytes(), 128), Ok(()));
        let error = validate(nested(129).as_bytes(), 128).unwrap_err();
        assert_eq!((error.at, error.reason), (128, "nested too deeply"));
        assert!(validate("[".repeat(10_000_000).as_bytes(), usize::MAX).is_err());
    }

    proptest! {
        #[test]
        fn it_agrees_with_serde_json(text in r#"([\[\]{},:" \\u0aeE.+-]|"a"|true|null|1|\{"k":){0,12}"#) {
            let theirs = serde_json::from_str::<serde_json::Value>(&text).is_ok();
            // serde_json also rejects lone surrogates and numbers beyond f64, such as 1e999.
            if theirs || !text.contains(['e', 'E', 'u']) {
                prop_assert_eq!(validate(text.as_bytes(), 128).is_ok(), theirs, "{}", text);
            }
        }

        #[test]
        fn any_bytes_are_an_answer(text in proptest::collection::vec(any::<u8>(), 0..60)) {
            let _ = validate(&text, 128);
        }
    }
}
