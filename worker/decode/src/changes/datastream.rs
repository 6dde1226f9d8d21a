//! The events of Google Datastream: the row, its order and whether it is a delete.

use crate::errors::cut;
use crate::variant::scan::{Kind, content_of, elements, kind, members};

pub(super) const PAYLOAD: &str = "payload";
pub(super) const SORT_KEYS: &str = "sort_keys";
pub(super) const METADATA: &str = "source_metadata";

/// The width of the largest 64-bit number.
const NUMBER_DIGITS: usize = 20;
/// The width of each half of a PostgreSQL position.
const POSITION_DIGITS: usize = 8;

/// Appends the sequence of a JSON event. Returns its row, and whether it is a delete.
pub(crate) fn read_json<'a>(record: &'a str, sequence: &mut String) -> Result<(&'a str, bool), String> {
    let mut payload = "";
    let mut sort_keys = "";
    let mut metadata = "";
    for (name, value) in members(record) {
        match name {
            PAYLOAD => payload = value,
            SORT_KEYS => sort_keys = value,
            METADATA => metadata = value,
            _ => {}
        }
    }
    if kind(payload) != Some(Kind::Object) {
        return Err(describe_missing(PAYLOAD));
    }
    Ok((payload, read_envelope(sort_keys, metadata, sequence)?))
}

/// Takes two fields of an event as JSON. Appends its sequence, and returns whether it is a delete.
pub(super) fn read_envelope(sort_keys: &str, metadata: &str, sequence: &mut String) -> Result<bool, String> {
    if elements(sort_keys).all(|key| matches!(key, "null" | "\"\"")) {
        return Err(describe_missing(SORT_KEYS));
    }
    if kind(metadata) != Some(Kind::Object) {
        return Err(describe_missing(METADATA));
    }
    for (index, key) in elements(sort_keys).enumerate() {
        // A space sorts before any character of a key, so the empty position of a backfill comes first.
        if index > 0 {
            sequence.push(' ');
        }
        push_sort_key(key, sequence)?;
    }
    Ok(members(metadata).any(|member| {
        matches!(member, ("is_deleted", "true") | ("change_type", "\"DELETE\"" | "\"UPDATE-DELETE\""))
    }))
}

pub(super) fn describe_missing(field: &str) -> String {
    format!("not a Datastream event: it has no '{field}'")
}

fn push_sort_key(key: &str, sequence: &mut String) -> Result<(), String> {
    if key == "null" {
        return Ok(());
    }
    let string = content_of(key);
    let text = string.unwrap_or(key).trim();
    if is_number(text, 10, NUMBER_DIGITS) {
        push_padded(text, NUMBER_DIGITS, sequence);
    } else if let Some((high, low)) = text.split_once("\\/").or_else(|| text.split_once('/'))
        && is_number(high, 16, POSITION_DIGITS)
        && is_number(low, 16, POSITION_DIGITS)
    {
        push_padded(high, POSITION_DIGITS, sequence);
        push_padded(low, POSITION_DIGITS, sequence);
    } else if string.is_some() && !text.contains('\\') {
        // MySQL's file names and the positions of Oracle and SQL Server have a fixed width.
        sequence.push_str(text);
    } else {
        return Err(format!(
            "invalid element {} of {SORT_KEYS}: expected a time or a log position",
            cut(key)
        ));
    }
    Ok(())
}

fn is_number(text: &str, radix: u32, max_digits: usize) -> bool {
    (1..=max_digits).contains(&text.len()) && text.chars().all(|digit| digit.is_digit(radix))
}

fn push_padded(digits: &str, width: usize, sequence: &mut String) {
    sequence.extend(std::iter::repeat_n('0', width - digits.len()));
    sequence.push_str(digits);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn read(sort_keys: &str, metadata: &str) -> Result<(String, bool), String> {
        let event =
            format!(r#"{{"sort_keys": {sort_keys}, "source_metadata": {metadata}, "payload": {{}}}}"#);
        let mut sequence = String::new();
        let (_, is_deleted) = read_json(&event, &mut sequence)?;
        Ok((sequence, is_deleted))
    }

    #[test]
    fn sequences_sort_in_the_order_of_the_changes() {
        let postgres = [r#"[9, ""]"#, r#"[9, "F/FF"]"#, r#"[9, "10\/F"]"#, r#"[9, "10/10"]"#, "[10, null]"];
        let mysql =
            [r#"[9,"",0]"#, r#"[9,"b.01",9]"#, r#"[9,"b.01",10]"#, r#"[9,"b.02",4]"#, r#"[10,"a.01",4]"#];
        for keys in [postgres, mysql] {
            assert!(keys.map(|keys| read(keys, "{}").unwrap().0).is_sorted_by(|a, b| a < b), "{keys:?}");
        }
    }

    #[test]
    fn the_old_key_of_an_update_is_deleted() {
        assert!(read("[1]", r#"{"change_type": "UPDATE-DELETE"}"#).unwrap().1);
        assert!(!read("[1]", r#"{"change_type": "UPDATE-INSERT", "is_deleted": false}"#).unwrap().1);
    }

    #[test]
    fn incomplete_events_are_refused() {
        for keys in ["null", "[]", "[null]", "[1.5]", "[{}]", r#"["\""]"#] {
            assert!(read(keys, "{}").unwrap_err().contains(SORT_KEYS), "{keys}");
        }
        assert!(read("[1]", "null").unwrap_err().contains(METADATA));
        assert!(read_json(r#"{"id": 1}"#, &mut String::new()).unwrap_err().contains(PAYLOAD));
    }
}
