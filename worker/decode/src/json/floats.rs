//! Handles unquoted `NaN`, `Infinity` and `-Infinity`.
//!
//! They are not valid JSON, but Python and other tools write them. Records that contain them are accepted, and the values load
//! into FLOAT and DOUBLE. Any other type rejects the row, including VARIANT, which must be valid JSON.

use crate::parse::Reason;

/// The reason for such a value in a column of another type.
pub(crate) const FLOATS_ONLY: Reason =
    "NaN and Infinity are valid only for FLOAT and DOUBLE; use NULL_IF = ('NaN') to read it as NULL";

/// What [`with_numbers_for_floats`] writes for NaN. No program writes a number like this.
pub const NAN_PLACEHOLDER: &str = "0.5e-0";

/// Returns the length of the NaN or Infinity literal at the start of `text`, if there is one.
#[cold]
pub(crate) fn float_word(text: &[u8]) -> Option<usize> {
    let words: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];
    words.iter().find(|word| text.starts_with(word)).map(|word| word.len())
}

/// Whether a value of a scanned record is a NaN or Infinity literal.
#[inline(always)]
pub(crate) fn is_float_word(value: &[u8]) -> bool {
    matches!(value, [b'N' | b'I', ..] | [b'-', b'I', ..])
}

/// Replaces each NaN or Infinity literal with a fractional number, for callers that only need the field types. Returns `None`
/// if the record has no such literal.
pub fn with_numbers_for_floats(record: &str) -> Option<String> {
    let mut changed = String::with_capacity(record.len());
    let mut rest = record;
    let mut found = false;
    while let Some(at) = rest.find(['"', 'N', 'I', '-']) {
        let (before, from) = rest.split_at(at);
        changed.push_str(before);
        let length = if from.starts_with('"') {
            crate::variant::scan::skip_string(from.as_bytes(), 0)
        } else if let Some(length) = float_word(from.as_bytes()) {
            changed.push_str(if from.starts_with('N') { NAN_PLACEHOLDER } else { "0.5" });
            found = true;
            rest = from.get(length..)?;
            continue;
        } else {
            1
        };
        let (token, after) = from.split_at_checked(length)?;
        changed.push_str(token);
        rest = after;
    }
    changed.push_str(rest);
    found.then_some(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_become_numbers_outside_of_strings() {
        let record = r#"{"NaN": NaN, "a": ["\"Infinity", -Infinity, -1, Infinity], "b": "é"}"#;
        let expected = r#"{"NaN": 0.5e-0, "a": ["\"Infinity", 0.5, -1, 0.5], "b": "é"}"#;
        assert_eq!(with_numbers_for_floats(record).as_deref(), Some(expected));
        for record in ["{\"NaN\": 1}", "", "\"", "{\"a\": Nan}", "-"] {
            assert_eq!(with_numbers_for_floats(record), None, "{record}");
        }
    }
}
