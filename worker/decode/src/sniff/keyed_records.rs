//! Recognizes a JSON object whose keys are IDs and whose values are the records: `{"701": {…}, "702": {…}}`.

use stevedore_types::diagnostic::{Code, Note};

use super::wrapper::{first_value, members};
use crate::errors::cut;

const MIN_RECORDS: usize = 3;
const MAX_RECORDS: usize = 20;

/// The note for a file that is one such object, or has one as a member.
pub(super) fn note(text: &str) -> Option<Note> {
    let object = Some(text.trim()).filter(|text| first_value(text).len() == text.len())?;
    let (input, id) = match first_id(object) {
        Some(id) => ("$1".to_owned(), id),
        None => members(object)
            .find_map(|(key, value)| Some((format!("$1:\"{}\"", cut(key)), first_id(value)?)))?,
    };
    Some(Note::new(
        Code::RECORD_PATH,
        format!(
            "the file is read as one record, but keys such as '{}' may each hold one; for a row per key, select key \
         and value from LATERAL FLATTEN(INPUT => {input})",
            cut(id)
        ),
    ))
}

/// The first key, if the values are objects that have a field in common.
fn first_id(object: &str) -> Option<&str> {
    let records: Vec<_> = members(object).take(MAX_RECORDS).collect();
    let (id, first) = records.first().filter(|_| records.len() >= MIN_RECORDS)?;
    let is_common =
        |field: &str| records.iter().all(|(_, record)| members(record).any(|(own, _)| own == field));
    members(first).take(MAX_RECORDS).any(|(field, _)| is_common(field)).then_some(id)
}
