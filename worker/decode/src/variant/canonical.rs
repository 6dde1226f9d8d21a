//! Converts text to canonical JSON.

use std::cell::RefCell;
use std::fmt;

use arrow::array::{Array, StringArray, StringBuilder};

use crate::bits::json_string_stop;
use crate::json::sorted::{KEPT_BYTES, write_canonical};
use crate::json::unescape::required_escape;

/// The default limit on the nesting of arrays and objects.
pub const MAX_NESTING: usize = 128;

/// A JSON syntax error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JsonError {
    pub reason: &'static str,
    /// The 0-based byte offset of the error.
    pub offset: usize,
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid JSON: {} at byte {}", self.reason, self.offset + 1)
    }
}

/// Appends the canonical form of `text` to `out`. On an error, `out` is unchanged.
///
/// # Errors
/// `text` is not exactly one JSON value (RFC 8259), or nests deeper than `max_nesting`.
pub fn canonical_into(text: &str, max_nesting: usize, out: &mut String) -> Result<(), JsonError> {
    thread_local! {
        static BYTES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    BYTES.with_borrow_mut(|bytes| {
        let written = write_canonical(text.as_bytes(), max_nesting, bytes);
        if written.is_ok() {
            // It is always UTF-8, so this neither copies nor replaces anything.
            out.push_str(&encoding_rs::UTF_8.decode_without_bom_handling(bytes).0);
        }
        bytes.clear();
        bytes.shrink_to(KEPT_BYTES);
        written.map_err(|error| JsonError { reason: error.reason, offset: error.at })
    })
}

/// Converts strings to VARIANT (canonical JSON). NULL and invalid JSON become NULL. Also returns the rejected rows in order,
/// with their reasons.
pub fn parse_json(array: &StringArray) -> (StringArray, Vec<(usize, JsonError)>) {
    let mut builder = StringBuilder::with_capacity(array.len(), array.value_data().len());
    let mut rejected = Vec::new();
    let mut buffer = String::new();
    for row in 0..array.len() {
        if array.is_null(row) {
            builder.append_null();
            continue;
        }
        buffer.clear();
        match canonical_into(array.value(row), MAX_NESTING, &mut buffer) {
            Ok(()) => builder.append_value(&buffer),
            Err(error) => {
                builder.append_null();
                rejected.push((row, error));
            }
        }
    }
    (builder.finish(), rejected)
}

/// Appends `text` as a JSON string, quotes included.
pub fn push_escaped(text: &str, out: &mut String) {
    out.push('"');
    let mut done = 0;
    loop {
        let stop = json_string_stop(text.as_bytes(), done);
        out.push_str(&text[done..stop]);
        let Some(escape) = text.as_bytes().get(stop).copied().and_then(required_escape) else { break };
        out.push_str(escape);
        done = stop + 1;
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]

    use super::*;

    fn canonical(text: &str) -> Result<String, String> {
        let mut out = String::new();
        canonical_into(text, 4, &mut out).map(|()| out).map_err(|e| e.to_string())
    }

    #[test]
    fn canonical_json_is_compact_sorted_and_minimally_escaped() {
        for (text, expected) in [
            (" 1 ", "1"),
            ("-0.50e+3", "-0.50e+3"),
            ("12345678901234567890123", "12345678901234567890123"),
            (r#" { "b" : 1 , "a" : [ 1 , 2 ] } "#, r#"{"a":[1,2],"b":1}"#),
            (r#"{"a":1,"c":{"z":1,"y":2},"b":2,"a":3}"#, r#"{"a":3,"b":2,"c":{"y":2,"z":1}}"#),
            (
                r#"{"b":{"d":1,"c":[{"f":1,"e":2}]},"a":null}"#,
                r#"{"a":null,"b":{"c":[{"e":2,"f":1}],"d":1}}"#,
            ),
            (r#""\u0041\/\u00e9\u001f""#, r#""A/é\u001f""#),
            (r#""\uDE00\ud83d\ude00\u0022\uD83D""#, r#""\ude00😀\"\ud83d""#),
            ("[ ]", "[]"),
            ("{\n}", "{}"),
            ("[true,false,null]", "[true,false,null]"),
        ] {
            assert_eq!(canonical(text).as_deref(), Ok(expected), "{text}");
            assert_eq!(canonical(expected).as_deref(), Ok(expected), "canonical text stays");
        }
    }

    #[test]
    fn what_is_not_json_is_refused_with_its_place() {
        for (text, expected) in [
            ("", "the input is empty at byte 1"),
            ("nul", "expected a value at byte 1"),
            ("truex", "expected a value"),
            ("01", "leading zero"),
            ("1.", "expected a digit at byte 3"),
            ("-", "expected a digit"),
            ("[-01]", "leading zero in a number at byte 4"),
            ("[1.5e+x]", "expected a digit at byte 7"),
            ("1e", "expected a digit"),
            ("[1,]", "expected a value at byte 4"),
            ("[1", "unclosed array"),
            ("{\"a\":1", "unclosed object"),
            ("{a:1}", "expected a key in quotes"),
            ("{\"a\" 1}", "expected ':'"),
            ("\"abc", "unclosed string at byte 1"),
            ("\"a\\x\"", "invalid escape"),
            ("\"\\ud80\"", "invalid escape"),
            ("\"a\nb\"", "control character"),
            ("1 2", "unexpected text after the value at byte 3"),
            ("[[[[[1]]]]]", "nested too deeply"),
            ("NaN", "expected a value"),
        ] {
            let error = canonical(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(canonical("[[[[1]]]]").is_ok());
    }

    #[test]
    fn a_failed_value_leaves_no_trace() {
        let mut out = String::from("kept");
        assert!(canonical_into("[1,", 9, &mut out).is_err());
        assert_eq!(out, "kept");
    }

    #[test]
    fn rejected_rows_are_null_and_named() {
        let (values, rejected) =
            parse_json(&StringArray::from(vec![Some("[1]"), None, Some("x"), Some("{}")]));
        assert_eq!(values, StringArray::from(vec![Some("[1]"), None, None, Some("{}")]));
        assert_eq!(rejected.iter().map(|(row, _)| *row).collect::<Vec<_>>(), [2]);
    }
}
