//! Finds the part of a rejected record that its error message is about.
//!
//! The column in the message and the load's layout determine which fields can be meant, and the value in the message must
//! confirm exactly one of them. In doubt, nothing is found.
//!
//! It has to read the message, because the released columns of a rejects table have neither the value nor its position.

use std::ops::Range;

use serde_json::Value;
use stevedore_decode::errors::{code_of, cut, parts, without_position};
use stevedore_decode::record_fields::{self, Field};
use stevedore_decode::source_records::TRUNCATED;
use stevedore_engine::monitor::rejects::RecordLayout;
use stevedore_types::file_format::{FormatKind, MissingFieldAs};
use stevedore_types::location::hive_partitions::folder_values;
use stevedore_types::rejects::RejectCode;

use super::RejectedRow;
use super::transform::{Input, Transform};

/// Replaces a `\xNN` while a record is parsed. It has the same length, but no backslash.
const INVALID_BYTE: &str = "\u{10fffd}";

/// The invalid value or the unknown field that a message quotes.
pub(super) fn value_in_message(message: &str) -> Option<Range<usize>> {
    let rest = without_position(message);
    let value = parts(message).value.or_else(|| unknown_field(rest))?;
    let start = message.len() - rest.len() + rest.find('\'')? + 1;
    Some(start..start + value.len())
}

/// For a first error that an older release reported.
pub(super) fn code_and_column(message: &str) -> (Option<String>, Option<String>) {
    // That code is the fallback for all other messages, which here include those of expressions and whole files.
    let code = Some(code_of(message)).filter(|code| *code != RejectCode::MalformedRecord);
    (code.map(|code| code.name().to_owned()), parts(message).column_name().map(str::to_owned))
}

fn unknown_field(message: &str) -> Option<&str> {
    Some(message.strip_prefix("field '")?.rsplit_once("' matches no column")?.0)
}

/// An error about the value of one column.
struct ValueError<'a> {
    /// The column's position in the target, from 0.
    index: usize,
    column: &'a str,
    /// As the message shows it. `None` is NULL.
    value: Option<&'a str>,
    reason: &'a str,
}

impl<'a> ValueError<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let number = match value_in_message(message) {
            Some(value) => number_after(&message[value.end..], "' for column "),
            None => number_after(message, "NULL is not allowed for column "),
        };
        let (index, parts) = (number?.checked_sub(1)?, parts(message));
        Some(Self { index, column: parts.column_name()?, value: parts.value, reason: parts.reason })
    }

    fn shows(&self, field: &Field) -> bool {
        let comparable = |text: &str| text.trim().replace(INVALID_BYTE, "\u{fffd}");
        let shown = field.text.as_deref().map(|text| comparable(&cut(text)));
        // One U+FFFD can replace several bytes.
        let collapsed = |text: String| {
            let mut chars: Vec<char> = text.chars().collect();
            chars.dedup_by(|a, b| a == b && *a == char::REPLACEMENT_CHARACTER);
            chars
        };
        shown.map(collapsed) == self.value.map(comparable).map(collapsed)
    }
}

/// Where the value of a column comes from.
enum Origin {
    /// A field of a delimited record, from 0.
    Position(usize),
    /// Keys and indexes in a JSON record.
    Path(Vec<Value>),
    /// One of the record's fields, such as by a header, which is not stored.
    AnyField,
}

pub(super) struct Locator<'a> {
    layout: &'a RecordLayout,
    transform: Option<Transform>,
}

impl<'a> Locator<'a> {
    pub(super) fn new(layout: &'a RecordLayout) -> Self {
        Self { layout, transform: layout.transform.as_deref().map(Transform::parse) }
    }

    pub(super) fn locate(&self, row: &RejectedRow) -> Option<Range<usize>> {
        let (format, message) = (&self.layout.format, without_position(&row.message));
        let mut record = row.raw_record.clone()?;
        if code_of(message) == RejectCode::InvalidEncoding {
            for at in invalid_bytes(&record) {
                record.replace_range(at..at + INVALID_BYTE.len(), INVALID_BYTE);
            }
        }
        let fields = match format.kind {
            FormatKind::Xml if self.transform.is_some() => return None,
            FormatKind::Xml => return xml_value(&record, &ValueError::parse(message)?),
            kind if kind.is_delimited() => record_fields::delimited(&record, format),
            _ => record_fields::json(&record, 0),
        };
        let Some(error) = ValueError::parse(message) else {
            return malformed_part(&record, &fields, message);
        };
        // The columns of FLATTEN are not fields, but may have the same names.
        if row.message.strip_suffix(message)?.split(": ").any(|prefix| prefix.starts_with("item ")) {
            return None;
        }
        let is_whole = !record.ends_with(TRUNCATED);
        let partitions = folder_values(&row.file);
        // Records may omit the columns of Hive partitions, which shifts the later fields.
        let has_all_columns = match format.error_on_column_count_mismatch && is_whole {
            true => fields.len() == self.layout.columns,
            false => partitions.is_empty(),
        };
        match self.origin(&error, has_all_columns)? {
            Origin::Position(at) => fields.into_iter().nth(at).filter(|field| error.shows(field)),
            Origin::Path(path) => self.json_value(&record, &path, &error),
            Origin::AnyField => {
                let is_required =
                    format.missing_field_as == MissingFieldAs::Error && format.error_on_column_count_mismatch;
                let is_in_record = is_whole
                    && (error.value.is_some() || is_required)
                    && !partitions.iter().any(|partition| partition.name.eq_ignore_ascii_case(error.column));
                only(fields.into_iter().filter(|field| is_in_record && error.shows(field)))
            }
        }
        .map(|field| field.range)
    }

    fn origin(&self, error: &ValueError<'_>, has_all_columns: bool) -> Option<Origin> {
        let format = &self.layout.format;
        let is_delimited = format.kind.is_delimited();
        let Some(transform) = &self.transform else {
            return Some(match is_delimited {
                true if format.is_positional() && has_all_columns => Origin::Position(error.index),
                true => Origin::AnyField,
                false => Origin::Path(vec![error.column.into()]),
            });
        };
        // A field that is not decoded for one target column appears under its own name.
        if let Some(at) = position(error.column) {
            return is_delimited.then_some(Origin::Position(at));
        }
        let Some(input) = transform.inputs.get(error.index) else {
            return (transform.ends_with_star && is_delimited).then_some(Origin::AnyField);
        };
        let Input { name, path, is_computed } = input.as_ref()?;
        match (is_delimited, position(name)) {
            (true, Some(at)) => Some(Origin::Position(at)),
            (true, None) => (format.parse_header && !is_computed && !name.starts_with("metadata$"))
                .then_some(Origin::AnyField),
            (false, Some(_)) => Some(Origin::Path(path.clone())),
            (false, None) => Some(Origin::Path([&[Value::from(name.as_str())], &path[..]].concat())),
        }
    }

    fn json_value(&self, record: &str, path: &[Value], error: &ValueError<'_>) -> Option<Field> {
        let descend = |from: Field, steps: &[Value]| {
            steps.iter().try_fold(from, |parent, step| self.child(record, parent.range.start, step))
        };
        let (first, rest) = path.split_first()?;
        let field = descend(self.child(record, 0, first)?, rest)?;
        let nested = descend(field.clone(), &nested_path(error.reason)).filter(|nested| error.shows(nested));
        // Binary values are formatted differently in messages, but without a transform the name is proof enough.
        let is_certain = self.transform.is_none() && error.value.is_some();
        nested.or_else(|| (is_certain || error.shows(&field)).then_some(field))
    }

    /// As in the decoder, an exact name wins over other spellings, and the last of duplicate keys wins.
    fn child(&self, record: &str, parent: usize, step: &Value) -> Option<Field> {
        let children = record_fields::json(record, parent);
        let Some(name) = step.as_str() else {
            let index = usize::try_from(step.as_u64()?).ok()?;
            return children.into_iter().nth(index).filter(|child| child.key.is_none());
        };
        let is_similar = |key: &str| !self.layout.case_sensitive && key.eq_ignore_ascii_case(name);
        let exact = children.iter().rfind(|child| key(child) == Some(name));
        exact.or_else(|| only(children.iter().filter(|child| key(child).is_some_and(is_similar)))).cloned()
    }
}

/// The path in a reason such as `element 2: field x: invalid digit`.
fn nested_path(reason: &str) -> Vec<Value> {
    let step = |part: &str| match part.strip_prefix("field ") {
        Some(name) => Some(Value::from(name)),
        None => number_after(part, "element ")?.checked_sub(1).map(Value::from),
    };
    reason.split(": ").map_while(step).collect()
}

/// For an error in the structure of a record.
fn malformed_part(record: &str, fields: &[Field], message: &str) -> Option<Range<usize>> {
    if let Some(name) = unknown_field(message) {
        let field = only(fields.iter().filter(|field| key(field).is_some_and(|key| cut(key) == name)))?;
        return Some(field.key.as_ref()?.range.clone());
    }
    if let Some(byte) = number_after(message, "invalid JSON at byte ") {
        let at = byte.checked_sub(1)?;
        let is_lost = record.strip_suffix(TRUNCATED).is_some_and(|kept| at >= kept.len());
        let is_shifted = invalid_bytes(record).first().is_some_and(|first| *first <= at);
        let length = record.get(at..)?.chars().next().map_or(0, char::len_utf8);
        return (!is_lost && !is_shifted).then_some(at..at + length);
    }
    if record.ends_with(TRUNCATED) {
        return None;
    }
    if let Some(expected) = number_after(message, "expected ") {
        let found = number_after(message.split_once(", ")?.1, "found ")?;
        let start = fields.get(expected).map_or(record.len(), |surplus| surplus.range.start);
        return (found == fields.len()).then_some(start..record.len());
    }
    let number = number_after(message, "text after the closing quote of column ")
        .or_else(|| number_after(message, "a value crosses the end of column "))
        .or_else(|| message.starts_with("unclosed quote").then_some(fields.len()))?;
    Some(fields.get(number.checked_sub(1)?)?.range.clone())
}

/// The text of the element or attribute with the column's name, if no other has the same text.
fn xml_value(record: &str, error: &ValueError<'_>) -> Option<Range<usize>> {
    let (value, name) = (error.value?, error.column.to_ascii_lowercase());
    let is_whole = |at: &usize| {
        record[..*at].trim_end().ends_with(['>', '"', '\'', '['])
            && record[at + value.len()..].trim_start().starts_with(['<', '"', '\'', ']'])
    };
    let at = only(record.match_indices(value).map(|(at, _)| at).filter(is_whole))?;
    let before = record[..at].trim_end().to_ascii_lowercase();
    let openings = [format!("<{name}>"), format!(" {name}=\""), format!(" {name}='")];
    openings.iter().any(|opening| before.ends_with(opening)).then(|| at..at + value.len())
}

/// The offsets of the `\xNN` sequences that replace bytes that are not UTF-8.
fn invalid_bytes(record: &str) -> Vec<usize> {
    let is_escape = |at: &usize| {
        matches!(record.as_bytes()[at + 2..], [b'8' | b'9' | b'A'..=b'F', b'0'..=b'9' | b'A'..=b'F', ..])
    };
    record.match_indices("\\x").map(|(at, _)| at).filter(is_escape).collect()
}

fn key(field: &Field) -> Option<&str> {
    field.key.as_ref()?.text.as_deref()
}

/// The 0-based position of `$n`.
fn position(name: &str) -> Option<usize> {
    name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

fn number_after(text: &str, prefix: &str) -> Option<usize> {
    text.strip_prefix(prefix)?.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}
