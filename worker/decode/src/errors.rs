//! Builds the messages of row errors.
//!
//! Takes a value, its target column and a reason, and returns one line that names all three. The value is truncated, so that a
//! huge field cannot flood a report. Never fails.

use std::borrow::Cow;

use stevedore_types::sql_type::SqlType;

use crate::fault::Fault;
pub use crate::released_messages::{Parts, code_of, hint_for, parts, without_position};

/// The maximum number of characters of a value that a message shows.
pub(crate) const VALUE_CHARS: usize = 100;

/// Formats a value for a message. Truncates it to [`VALUE_CHARS`] characters followed by `…`, and escapes control characters so
/// that the message stays on one line.
pub fn cut(value: &str) -> Cow<'_, str> {
    let plain = |text: &str| !text.bytes().any(|b| b < 0x20 || b == 0x7f);
    if value.len() <= VALUE_CHARS && plain(value) {
        return Cow::Borrowed(value);
    }
    let mut shown = String::with_capacity(VALUE_CHARS + 8);
    for (i, c) in value.chars().enumerate() {
        if i == VALUE_CHARS {
            shown.push('…');
            break;
        }
        if c.is_control() {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

/// Lists the first few names, followed by the total count if there are more.
pub fn some_names<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    const SHOWN: usize = 10;
    let all = names.len();
    let shown: Vec<Cow<'_, str>> = names.take(SHOWN).map(cut).collect();
    let shown = shown.join(", ");
    if all > SHOWN { format!("{shown}, … {all} in total") } else { shown }
}

/// `member 'dir/a.csv'`, for a file in an archive. A long path keeps its end.
pub fn member(path: &str) -> String {
    let (dropped, end) = path.split_at(path.ceil_char_boundary(path.len().saturating_sub(VALUE_CHARS)));
    format!("member '{}{}'", if dropped.is_empty() { "" } else { "…" }, cut(end))
}

/// `column 2 (b INT)`. The number is 1-based.
pub fn column(number: usize, name: &str, ty: &SqlType) -> String {
    format!("column {number} ({name} {ty})")
}

/// `invalid value 'b' for column 2 (b INT): invalid digit`.
pub fn invalid_value(value: &str, number: usize, name: &str, ty: &SqlType, reason: &str) -> String {
    Fault::invalid_value(value, ty, reason).in_column(number, name, ty).to_string()
}

/// `NULL is not allowed for column 2 (b INT NOT NULL)`.
pub fn null_value(number: usize, name: &str, ty: &SqlType) -> String {
    Fault::null_value(number, name, ty).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_names_value_column_and_reason_in_one_line() {
        assert_eq!(
            invalid_value("b", 2, "b", &SqlType::Int32, "invalid digit"),
            "invalid value 'b' for column 2 (b INT): invalid digit"
        );
        assert_eq!(cut("a\nb"), "a\\nb");
        let long = "é".repeat(300);
        assert_eq!(cut(&long), format!("{}…", "é".repeat(100)));
        assert_eq!(cut(&"x".repeat(100)), "x".repeat(100));
    }

    #[test]
    fn a_message_is_taken_apart_into_what_it_was_made_of() {
        let ty = SqlType::Decimal(10, 2);
        for value in ["b", "it's for column 3", "x' for y: z", ""] {
            let message = invalid_value(value, 2, "a b", &ty, "invalid digit: no");
            let expected =
                Parts { value: Some(value), column: Some("a b DECIMAL(10, 2)"), reason: "invalid digit: no" };
            assert_eq!(parts(&message), expected);
            assert_eq!(parts(&format!("element 17: {message}")), expected);
        }
        let expected = Parts { value: None, column: Some("b INT"), reason: "NULL is not allowed" };
        assert_eq!(parts(&null_value(2, "b", &SqlType::Int32)), expected);
        let expected = Parts { value: Some("b"), column: None, reason: "invalid digit" };
        assert_eq!(parts("invalid value 'b' for INT: invalid digit"), expected);

        let message = Fault::missing_field("it's for b").in_column(2, "b", &SqlType::Int32).to_string();
        assert_eq!(message, "missing field 'it's for b' for column 2 (b INT)");
        let expected = Parts { value: None, column: Some("b INT"), reason: "missing field 'it's for b'" };
        assert_eq!(parts(&message), expected);
        let other = "expected 2 fields, found 3";
        assert_eq!(parts(other), Parts { value: None, column: None, reason: other });
    }
}
