//! Parses single values: numbers, decimals, times, booleans and binary.
//!
//! Takes the bytes of a field. Returns the native value for an Arrow array of the type, or a short reason that ends the row's
//! error message. No function here panics, allocates on the hot path, or guesses: text that is only partly valid is an error.
//! `values` has the parser for each type, configured by a statement's options.

pub(crate) mod amount;
pub mod binary;
pub mod datetime;
pub mod decimal;
pub mod epoch;
pub mod epoch_unit;
pub(crate) mod hints;
pub mod inference;
pub mod lossless;
pub(crate) mod month_names;
pub mod notation;
pub(crate) mod null_markers;
pub mod number;
pub mod pattern;
pub mod postgres_array;
pub(crate) mod short;
pub(crate) mod values;

/// Why a string is not a valid value of a type.
pub type Reason = &'static str;

/// The reason for a VECTOR with the wrong number of elements.
pub(crate) const WRONG_SIZE: Reason = "the number of elements does not match the dimension of the vector";

/// The reason for a number that its type cannot hold.
pub(crate) const OUT_OF_RANGE: Reason = "out of range";
/// The reason for a string that is not a number.
pub(crate) const INVALID_DIGIT: Reason = "invalid digit";

/// The reason for a string that is not a floating-point number.
pub(crate) const INVALID_NUMBER: Reason = "invalid number";

/// Trims ASCII whitespace from both ends.
#[inline]
pub fn trim(text: &[u8]) -> &[u8] {
    text.trim_ascii()
}

/// Parses TRUE, FALSE, T, F, 1 or 0, ignoring case.
///
/// # Errors
/// `invalid boolean`.
pub(crate) fn parse_boolean(text: &[u8]) -> Result<bool, Reason> {
    match text {
        b"true" | b"1" | b"t" | b"T" | b"TRUE" | b"True" => Ok(true),
        b"false" | b"0" | b"f" | b"F" | b"FALSE" | b"False" => Ok(false),
        _ => {
            let text = trim(text);
            if text.eq_ignore_ascii_case(b"true") || text == b"1" || text.eq_ignore_ascii_case(b"t") {
                Ok(true)
            } else if text.eq_ignore_ascii_case(b"false") || text == b"0" || text.eq_ignore_ascii_case(b"f") {
                Ok(false)
            } else if ["yes", "no", "y", "n", "on", "off"]
                .iter()
                .any(|word| text.eq_ignore_ascii_case(word.as_bytes()))
            {
                Err("invalid boolean; convert it in a SELECT, as in lower(x) IN ('yes', 'y', 'on')")
            } else {
                Err("invalid boolean")
            }
        }
    }
}

/// Returns the start of a value as a string for an error message. It is long enough for the message's own truncation.
pub(crate) fn lossy_head(value: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&value[..value.len().min(4 * crate::errors::VALUE_CHARS + 4)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_have_six_spellings_in_any_case() {
        for text in ["true", "T", "1", "tRUE", " true "] {
            assert_eq!(parse_boolean(text.as_bytes()), Ok(true), "{text}");
        }
        for text in ["false", "f", "0", "FALSE", "fAlse"] {
            assert_eq!(parse_boolean(text.as_bytes()), Ok(false), "{text}");
        }
        for text in ["", "yes", "2", "truee", "10"] {
            assert!(parse_boolean(text.as_bytes()).is_err(), "{text}");
        }
    }
}
