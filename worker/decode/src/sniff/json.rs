//! Detects the kind of JSON text, its keys, and any reason why it cannot be read.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{ChangeFormat, FileFormat, FormatKind};

use super::non_tabular::NonTabular;
use super::{Confidence, Detection, certain, keyed_records, set, wrapper};
use crate::blocks::TextBlock;
use crate::blocks::elements::ElementSplitter;
use crate::json::scan::{skip_space, skip_value_of};
use crate::limits::TextLimits;
use crate::variant::scan::replace_surrogates;

/// The number of objects whose keys are collected.
const MAX_OBJECTS: usize = 100;
/// The number of leading non-JSON lines that are searched for the start of JSON.
const MAX_LINES_BEFORE: usize = 100;
const NO_SCHEMAS: &str = "the events have no schemas, so dates and timestamps look like integers, and decimals and binary values like strings; declare their types, or write Avro or Parquet";

/// Detects the format of text that starts with JSON objects.
pub(super) fn detect(text: &str, asked: Option<&FileFormat>) -> Option<Detection> {
    let (kind, reason) = match kind(text)? {
        FormatKind::Ndjson if text.lines().any(has_several_objects) => {
            (FormatKind::Json, "JSON objects follow each other without line breaks")
        }
        FormatKind::Ndjson => (FormatKind::Ndjson, "each line is a JSON object"),
        kind => (kind, "it contains multi-line JSON objects or an array of objects"),
    };
    // Both types have the same options.
    let asked = asked.map(|asked| FileFormat { kind, ..asked.clone() });
    let mut notes = Vec::new();
    let mut look = certain(kind, asked.as_ref(), reason.to_owned(), 1);
    if let Some(producer) = look.format.change_format.filter(|_| look.format.record_path.is_empty()) {
        let keys = keys(text);
        if producer == ChangeFormat::Debezium && keys.iter().any(|key| key == "op") {
            notes.push(Note::new(Code::FORMAT_GUESS, NO_SCHEMAS));
        }
        return Some(Detection::new(look, notes, keys, None));
    }
    if !look.format.is_explicit("RECORD_PATH")
        && let Some(wrapper) = wrapper::find(text)
    {
        notes.push(wrapper.note());
        if wrapper.is_certain {
            look.reasons = vec!["the records are inside a JSON object".to_owned()];
            (look.format.kind, look.format.record_path) = (FormatKind::Json, wrapper.path);
            look.confidence = Confidence::Likely;
            set(&mut look.format, "RECORD_PATH");
        }
    }
    if look.format.record_path.is_empty() {
        notes.extend(keyed_records::note(text).filter(|_| !look.format.is_explicit("RECORD_PATH")));
        return Some(Detection::new(look, notes, keys(text), None));
    }
    let (records, is_valid) = records_at(text, &look.format.record_path);
    look.records = usize::from(!records.is_empty());
    Some(Detection::new(
        look,
        notes,
        keys(if records.is_empty() && !is_valid { text } else { &records }),
        None,
    ))
}

fn has_several_objects(line: &str) -> bool {
    let bytes = line.trim_start().as_bytes();
    let is_followed = |end: usize| bytes.get(skip_space(bytes, end)) == Some(&b'{');
    memchr::memchr_iter(b'}', bytes).any(|at| is_followed(at + 1))
        && skip_value_of::<true>(bytes, 0, usize::MAX).is_ok_and(|(end, _)| is_followed(end))
}

/// Returns the complete records at a path, concatenated, and whether the text has that path.
fn records_at(text: &str, path: &str) -> (String, bool) {
    let limits = TextLimits { block_bytes: text.len(), ..TextLimits::default() };
    let (mut splitter, mut records) = (ElementSplitter::new(limits).with_record_path(path), String::new());
    let mut each = |block: TextBlock| {
        let bounds = block.elements.iter().flatten();
        records.extend(
            bounds.map(|(start, end)| String::from_utf8_lossy(&block.bytes[*start as usize..*end as usize])),
        );
        Ok(())
    };
    let is_valid =
        splitter.push(text.as_bytes(), &mut each).and_then(|()| splitter.rescue(&mut each)).is_ok();
    (records, is_valid)
}

/// Skips whitespace and `null` records, which SKIP_NULL_RECORDS allows before the first object too.
fn after_nulls<'a>(text: &'a str, separators: &[char]) -> &'a str {
    let mut text = text.trim_start();
    while let Some(rest) = text.strip_prefix("null").and_then(|rest| rest.strip_prefix(separators)) {
        text = rest.trim_start();
    }
    text
}

/// Returns NDJSON or JSON if the text starts with objects.
pub(super) fn kind(text: &str) -> Option<FormatKind> {
    let text = after_nulls(text, &['\r', '\n']);
    let after = |first: char| text.strip_prefix(first).map(str::trim_start);
    if after('[').is_some_and(|rest| after_nulls(rest, &[',']).starts_with(['{', ']'])) {
        return Some(FormatKind::Json);
    }
    let rest = after('{')?;
    if !rest.is_empty() && !rest.starts_with(['"', '}']) {
        return None;
    }
    // Check for an object that ends on its own line. The last line of a sample may be truncated.
    let line = text.lines().next().unwrap_or_default().trim_end();
    let is_line = line.ends_with('}') || text.lines().nth(1).is_none() && !line.ends_with('{');
    Some(if is_line { FormatKind::Ndjson } else { FormatKind::Json })
}

/// The keys of the first objects, sorted.
pub(super) fn keys(text: &str) -> Vec<String> {
    let text = replace_surrogates(text);
    let (mut rest, mut keys) = (&*text, BTreeSet::new());
    for _ in 0..MAX_OBJECTS {
        rest = after_nulls(
            rest.trim_start_matches(|c: char| c.is_whitespace() || matches!(c, '[' | ',')),
            &[',', '\r', '\n'],
        );
        let mut objects = Deserializer::from_str(rest).into_iter::<BTreeMap<String, &RawValue>>();
        let Some(Ok(object)) = objects.next() else { break };
        keys.extend(object.into_keys());
        rest = &rest[objects.byte_offset()..];
    }
    keys.into_iter().collect()
}

/// Whether the text starts with an object or array that ends at a line end, or is truncated by the sample.
fn starts_with_document(text: &str) -> bool {
    if !text.starts_with(['{', '[']) {
        return false;
    }
    let text = replace_surrogates(text);
    let mut values = Deserializer::from_str(&text).into_iter::<Value>();
    match values.next() {
        Some(Ok(_)) => {
            let rest = text[values.byte_offset()..].lines().next();
            matches!(rest.unwrap_or_default().trim(), "" | ";" | "```")
        }
        Some(Err(error)) => error.is_eof(),
        None => false,
    }
}

fn is_comment(text: &str) -> bool {
    text.starts_with("//") || text.starts_with("/*") || text.starts_with('#')
}

/// Identifies text that looks like JSON but is not read as JSON.
pub(super) fn unfit(text: &str) -> Option<NonTabular> {
    const COMMENTED: NonTabular =
        NonTabular::new("JSON with comments", "remove the comments, which JSON does not allow");
    let text = text.trim_start();
    if kind(text).is_some() && starts_with_document(text) {
        return Some(NonTabular::new("JSON", "load it with the format JSON or NDJSON"));
    }
    let inner = text.trim_start_matches(|c: char| c.is_whitespace() || matches!(c, '[' | '{'));
    let brackets = &text[..text.len() - inner.len()];
    if !brackets.is_empty() && !inner.starts_with('#') && is_comment(inner) {
        return Some(COMMENTED);
    }
    let after_key = inner.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    let has_bare_key = inner.starts_with(char::is_alphabetic) && after_key.starts_with(':');
    if brackets.contains('{') && (inner.starts_with('\'') || has_bare_key) {
        return Some(NonTabular::new(
            "Python or JavaScript objects",
            "write them as JSON, with keys and strings in double quotes",
        ));
    }
    if text.starts_with('[') && starts_with_document(text) {
        return Some(NonTabular::lines("JSON arrays of values", "write each row as a JSON object"));
    }
    let mut rest = text;
    for line in text.split_inclusive('\n').take(MAX_LINES_BEFORE) {
        rest = &rest[line.len()..];
        let next = rest.trim_start();
        if line.starts_with("```") && next.starts_with(['{', '[']) {
            return Some(NonTabular::new("JSON in a Markdown code fence", "remove the text around the JSON"));
        }
        if kind(next).is_some() {
            return match starts_with_document(next) {
                _ if is_comment(text) && (is_comment(line) || line.trim_end().ends_with("*/")) => {
                    Some(COMMENTED)
                }
                // Indented lines may be the inside of a quoted CSV field.
                true if rest.trim_start_matches(['\r', '\n']) == next && !keys(next).is_empty() => {
                    Some(NonTabular::lines("JSON preceded by other text", "remove the lines above the JSON"))
                }
                _ => None,
            };
        }
    }
    None
}
