//! Builds the messages of row errors, and recovers their parts and error codes.
//!
//! Takes a value, its target column and a reason, and returns one line that names all three. The value is truncated, so that a
//! huge field cannot flood a report. Never fails.

use std::borrow::Cow;
use std::fmt::Write as _;

use encoding_rs::Encoding;
use stevedore_types::rejects::RejectCode;
use stevedore_types::sql_type::SqlType;

/// The maximum number of characters of a value that a message shows.
pub const VALUE_CHARS: usize = 100;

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

fn without_member(message: &str) -> Option<&str> {
    Some(message.strip_prefix("member '").or_else(|| message.strip_prefix("sheet '"))?.split_once("': ")?.1)
}

/// Removes the prefixes that locate a row: its member, its JSON element, and its item of a flattened array.
pub fn without_position(message: &str) -> &str {
    let message = without_member(message).unwrap_or(message);
    ["element ", "item "].into_iter().fold(message, |message, unit| {
        match message.strip_prefix(unit).and_then(|rest| rest.split_once(": ")) {
            Some((number, rest)) if number.bytes().all(|b| b.is_ascii_digit() || b == b'.') => rest,
            _ => message,
        }
    })
}

/// The reason in a row error, or the whole message if it names a member, without which the row cannot be found.
pub fn reason_of(message: &str) -> &str {
    if message.starts_with("member '") { message } else { parts(message).reason }
}

/// `column 2 (b INT)`. The number is 1-based.
pub fn column(number: usize, name: &str, ty: &SqlType) -> String {
    format!("column {number} ({name} {ty})")
}

/// `invalid value 'b' for column 2 (b INT): invalid digit`.
pub fn invalid_value(value: &str, number: usize, name: &str, ty: &SqlType, reason: &str) -> String {
    let mut message = format!("invalid value '{}' for ", cut(value));
    let _ = write!(message, "column {number} ({name} {ty}): {reason}");
    message
}

/// `NULL is not allowed for column 2 (b INT NOT NULL)`.
pub fn null_value(number: usize, name: &str, ty: &SqlType) -> String {
    format!("NULL is not allowed for column {number} ({name} {ty} NOT NULL)")
}

/// Adds the column to the error of an expression that computes its value. If the message has a value and a type, the result
/// looks like [`invalid_value`]. Otherwise the column precedes the reason: `column 2 (b INT): division by zero`.
pub fn for_column(message: &str, number: usize, name: &str, ty: &SqlType) -> String {
    match parts(message) {
        Parts { column: Some(_), .. } => message.to_owned(),
        // The text between the value and the reason is the type.
        Parts { value: Some(value), column: None, reason } => {
            let start = "invalid value '".len() + value.len() + "' for ".len();
            let end = message.len() - reason.len() - ": ".len();
            let asked = message.get(start..end).unwrap_or_default();
            format!("invalid value '{value}' for column {number} ({name} {asked}): {reason}")
        }
        Parts { value: None, column: None, reason } => format!("{}: {reason}", column(number, name, ty)),
    }
}

/// The message for a CSV or TSV record with the wrong number of fields.
pub(crate) fn column_count(expected: usize, found: impl std::fmt::Display) -> String {
    format!("expected {expected} column{}, found {found}", if expected == 1 { "" } else { "s" })
}

/// What to do about a row error that fails a load, if the message has no advice of its own.
pub fn hint_for(message: &str) -> Option<&'static str> {
    let message = without_position(message);
    if message.starts_with("missing field '") && !message.contains("; ") {
        return Some("to load records that lack fields, set MISSING_FIELD_AS = FIELD_DEFAULT");
    }
    let (expected, found) = message.strip_prefix("expected ")?.split_once(", found ")?;
    let expected: usize = expected.split_once(" column")?.0.parse().ok()?;
    Some(match found.parse::<usize>().ok()? < expected {
        true => {
            "to load rows with missing or extra fields, set ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE, or skip a footer with \
             SKIP_FOOTER"
        }
        false => "to load rows with missing or extra fields, set ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE",
    })
}

/// `missing field 'b' for column 2 (b INT)`.
pub fn missing_field(field: &str, number: usize, name: &str, ty: &SqlType) -> String {
    format!("missing field '{}' for {}", cut(field), column(number, name, ty))
}

/// The message for a field that ERROR_ON_UNKNOWN_FIELD rejects.
pub(crate) fn unknown_field(field: &str) -> String {
    format!("field '{}' matches no column of the table", cut(field))
}

/// The parts of a row error message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'a> {
    /// The value as displayed.
    pub value: Option<&'a str>,
    /// The name and type of the column, as in `b INT`.
    pub column: Option<&'a str>,
    pub reason: &'a str,
}

impl<'a> Parts<'a> {
    /// The column's name without its type.
    pub fn column_name(&self) -> Option<&'a str> {
        let column = self.column?;
        // The last word of a name is never part of a type.
        let mut splits = column.match_indices(' ').map(|(at, _)| column.split_at(at));
        Some(splits.find(|(_, ty)| SqlType::parse(ty.trim_start()).is_ok()).map_or(column, |(name, _)| name))
    }
}

/// The error code for the message of a decoder or a cast.
pub fn code_of(message: &str) -> RejectCode {
    let message = without_position(message);
    let is_encoding = |name: &str| Encoding::for_label(name.as_bytes()).is_some();
    if message.starts_with("invalid value '") {
        match parts(message).reason.strip_prefix("invalid ").is_some_and(is_encoding) {
            true => RejectCode::InvalidEncoding,
            false => RejectCode::InvalidValue,
        }
    } else if message.starts_with("NULL is not allowed") {
        RejectCode::NullValue
    } else if message.starts_with("missing field '") {
        RejectCode::MissingField
    } else if message.starts_with("field '") {
        RejectCode::UnknownField
    } else if message.starts_with("expected ") && message.contains(", found ") {
        RejectCode::ColumnCount
    } else {
        RejectCode::MalformedRecord
    }
}

/// Splits a message built by this module into its parts. Any other message is returned whole as the reason.
pub fn parts(message: &str) -> Parts<'_> {
    let message = without_position(message);
    let column_of = |target: &'_ str| -> Option<(usize, usize)> {
        let open = target.strip_prefix("column ")?.find(" (")? + "column ".len() + 2;
        target.ends_with(')').then(|| (open, target.len() - 1))
    };
    if let Some(target) = message.strip_prefix("NULL is not allowed for ") {
        let column = column_of(target).and_then(|(from, to)| target.get(from..to));
        let column = column.map(|column| column.strip_suffix(" NOT NULL").unwrap_or(column));
        return Parts { value: None, column, reason: "NULL is not allowed" };
    }
    if let Some((target, reason)) = message.split_once("): ").filter(|_| message.starts_with("column ")) {
        let target = message.get(..target.len() + 1).unwrap_or_default();
        if let Some((from, to)) = column_of(target) {
            return Parts { value: None, column: target.get(from..to), reason };
        }
    }
    if message.starts_with("missing field '")
        && let Some((reason, target)) = message.rsplit_once("' for ")
        && let Some((from, to)) = column_of(target)
    {
        let reason = message.get(..reason.len() + 1).unwrap_or(message);
        return Parts { value: None, column: target.get(from..to), reason };
    }
    let Some(rest) = message.strip_prefix("invalid value '") else {
        return Parts { value: None, column: None, reason: message };
    };
    // The value may contain anything, so split at the first separator that is followed by a column or a type.
    for (end, border) in rest.match_indices("' for ") {
        let (value, target) = (rest.get(..end), rest.get(end + border.len()..).unwrap_or_default());
        // A column's name may contain a colon.
        let after_column = target.find("): ").filter(|_| target.starts_with("column ")).map(|at| at + 1);
        let Some(at) = after_column.or_else(|| target.find(": ")) else { continue };
        let (target, reason) = target.split_at(at);
        let reason = reason.strip_prefix(": ").unwrap_or(reason);
        if let Some((from, to)) = column_of(target) {
            return Parts { value, column: target.get(from..to), reason };
        }
        if SqlType::parse(target).is_ok() {
            return Parts { value, column: None, reason };
        }
    }
    Parts { value: None, column: None, reason: message }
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
        let computed = for_column("invalid value 'b' for INT: invalid digit", 2, "c", &SqlType::String);
        assert_eq!(computed, "invalid value 'b' for column 2 (c INT): invalid digit");
        assert_eq!(for_column(&computed, 3, "d", &SqlType::String), computed);
        let computed = for_column("division by zero", 2, "c", &SqlType::Decimal(10, 2));
        assert_eq!(computed, "column 2 (c DECIMAL(10, 2)): division by zero");
        let expected = Parts { value: None, column: Some("c DECIMAL(10, 2)"), reason: "division by zero" };
        assert_eq!(parts(&computed), expected);
        let message = missing_field("it's for b", 2, "b", &SqlType::Int32);
        assert_eq!(message, "missing field 'it's for b' for column 2 (b INT)");
        let expected = Parts { value: None, column: Some("b INT"), reason: "missing field 'it's for b'" };
        assert_eq!(parts(&message), expected);
        let other = "expected 2 fields, found 3";
        assert_eq!(parts(other), Parts { value: None, column: None, reason: other });
    }
}
