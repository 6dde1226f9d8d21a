//! Reads messages that released interfaces pass on without their fields: the `message` column of a rejects table, and the
//! arguments of public functions. Loads use [`Fault`] instead.

use encoding_rs::Encoding;
use stevedore_types::diagnostic::Remedy;
use stevedore_types::rejects::RejectCode;
use stevedore_types::sql_type::SqlType;

use crate::fault::Fault;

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
    if let Some(end) = end_of_column(message) {
        let (target, reason) = (&message[..end], &message[end + ": ".len()..]);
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
        let Some(at) = end_of_column(target).or_else(|| target.find(": ")) else { continue };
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

/// What to do about a row error that fails a load, if the message has no advice of its own.
pub fn hint_for(message: &str) -> Option<&'static str> {
    let message = without_position(message);
    if message.starts_with("missing field '") && !message.contains("; ") {
        return Fault::missing_field("").hint().map(Remedy::text);
    }
    let (expected, found) = message.strip_prefix("expected ")?.split_once(", found ")?;
    Fault::column_count(expected.split_once(" column")?.0.parse().ok()?, found.parse().ok()?)
        .hint()
        .map(Remedy::text)
}

/// The offset after `column 2 (b INT)` at the start of `text`. A name may contain `): ` too, but no type precedes that.
fn end_of_column(text: &str) -> Option<usize> {
    let has_type = |end: &usize| {
        text[..*end].match_indices(' ').any(|(at, _)| SqlType::parse(&text[at + 1..*end]).is_ok())
    };
    let mut ends = text.match_indices("): ").map(|(at, _)| at).filter(|_| text.starts_with("column "));
    ends.clone().find(has_type).or_else(|| ends.next()).map(|end| end + 1)
}

pub(crate) fn record_path_note(notes: &[String]) -> Option<&String> {
    notes.iter().find(|note| note.contains("RECORD_PATH"))
}
