//! Updates the locations in the state after a local warehouse has moved. Feature level 5.
//!
//! Many kinds of records hold a location, so the command edits their JSON and does not know their types.

use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

const PAGE: usize = 1000;
/// The tag of the ledger, which is by far the largest part of the state and names only source files.
const LEDGER: u8 = b'L';
/// The ways in which engines begin a local location.
const SCHEMES: [&str; 3] = ["file://", "file:", ""];

pub(crate) fn relocate(writes: &mut WriteSet<'_>, from: &str, to: &str) -> Outcome<CommandResult> {
    for tag in (0..=u8::MAX).filter(|tag| *tag != LEDGER) {
        let mut after = None;
        loop {
            let page = writes.view().scan(&[tag], after.as_deref(), PAGE)?;
            for (key, value) in &page {
                if let Some(record) = relocated(value, from, to) {
                    writes.overlay.put(key.clone(), record);
                }
            }
            if page.len() < PAGE {
                break;
            }
            after = page.last().map(|(key, _)| key.clone());
        }
    }
    Ok(CommandResult::Done)
}

/// `None` unless the value is a JSON record with a string that begins with the former root.
fn relocated(value: &[u8], from: &str, to: &str) -> Option<String> {
    let record = str::from_utf8(value).ok().filter(|text| text.starts_with(['{', '[', '"']))?;
    let edited = SCHEMES.iter().fold(record.to_owned(), |record, scheme| {
        record.replace(&string_start(scheme, from), &string_start(scheme, to))
    });
    (edited != record).then_some(edited)
}

/// How a JSON string begins that has this scheme and root.
fn string_start(scheme: &str, root: &str) -> String {
    let mut json = serde_json::Value::from(format!("{scheme}{root}")).to_string();
    json.pop();
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_strings_that_begin_with_the_root_change() {
        let record = r#"{"a":"file:///o\"d/t/1","b":["file:/o\"d/2","/o\"d/3"],"c":"file:///o\"d2/4","d":"see /o\"d/5"}"#;
        let expected =
            r#"{"a":"file:///new/t/1","b":["file:/new/2","/new/3"],"c":"file:///o\"d2/4","d":"see /o\"d/5"}"#;
        assert_eq!(relocated(record.as_bytes(), "/o\"d/", "/new/").as_deref(), Some(expected));
        assert_eq!(relocated(expected.as_bytes(), "/o\"d/", "/new/"), None);
    }
}
