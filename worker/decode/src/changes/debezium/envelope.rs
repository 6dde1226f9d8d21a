//! Validates an event and locates its parts in one pass.
//!
//! The schema is most of an event and rarely changes, so it is only compared with that of the last event.

use std::ops::Range;
use std::sync::Arc;

use super::find_members;
use super::position::{SOURCE_FIELDS, Source};
use crate::json::paths::{Form, Location, Path, PathScanner, PathSet};
use crate::json::scan::{JsonError, skip_space, validate};
use crate::variant::PathStep;

const WRAPPER_FIELDS: [&str; 2] = ["schema", "payload"];
const CHANGE_FIELDS: [&str; 4] = ["op", "before", "after", "source"];
const PATH_COUNT: usize = WRAPPER_FIELDS.len() + CHANGE_FIELDS.len() + SOURCE_FIELDS.len();

/// The parts of an event as JSON. One that is missing or `null` is empty.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Envelope<'a> {
    pub(super) schema: &'a str,
    pub(super) op: &'a str,
    pub(super) before: &'a str,
    pub(super) after: &'a str,
    pub(super) source: Source<'a>,
}

impl<'a> Envelope<'a> {
    /// Takes any text, which it reads several times.
    fn parse(event: &'a str, max_nesting: usize) -> Result<Self, JsonError> {
        validate(event.as_bytes(), max_nesting)?;
        let [schema, payload] = find_members(event, WRAPPER_FIELDS);
        let [op, before, after, source] =
            find_members(if payload.is_empty() { event } else { payload }, CHANGE_FIELDS);
        Ok(Self { schema, op, before, after, source: find_members(source, SOURCE_FIELDS) })
    }
}

pub(super) struct EnvelopeReader {
    paths: Arc<PathSet>,
    scanner: PathScanner,
    locations: Vec<Location>,
    max_nesting: usize,
    /// The text of an earlier, valid event up to its payload, and where its schema is in that text.
    head: Option<(String, Range<usize>)>,
}

impl EnvelopeReader {
    pub(super) fn new(max_nesting: usize) -> Self {
        let step = |name: &str| PathStep::Field(name.to_owned());
        let outer = WRAPPER_FIELDS.into_iter().chain(CHANGE_FIELDS).map(|name| vec![step(name)]);
        let all = outer.chain(SOURCE_FIELDS.map(|name| vec![step("source"), step(name)]));
        let paths = PathSet::new(all.map(|steps| Path { steps, form: Form::AsWritten }));
        // A payload is scanned without the object around it.
        let scanner = PathScanner::new(&paths, max_nesting.saturating_sub(1));
        Self {
            locations: vec![Location::default(); scanner.width()],
            paths,
            scanner,
            max_nesting,
            head: None,
        }
    }

    /// `buffer` starts with the event.
    pub(super) fn read<'a>(&mut self, event: &'a str, buffer: &[u8]) -> Result<Envelope<'a>, JsonError> {
        let Some(schema) = self.scan_after_head(event, buffer).or_else(|| self.scan_event(event, buffer))
        else {
            return Envelope::parse(event, self.max_nesting);
        };
        let value =
            |range: Range<usize>| event.get(range).filter(|value| *value != "null").unwrap_or_default();
        let values: [&str; PATH_COUNT] = std::array::from_fn(|path| self.range_of(path).map_or("", value));
        let [_, _, op, before, after, _, source @ ..] = values;
        Ok(Envelope { schema: value(schema), op, before, after, source })
    }

    fn range_of(&self, path: usize) -> Option<Range<usize>> {
        self.paths.location(path, &self.locations).range()
    }

    /// Scans the payload of an event that starts like an earlier one, and returns the range of its schema.
    fn scan_after_head(&mut self, event: &str, buffer: &[u8]) -> Option<Range<usize>> {
        let (head, schema) = self.head.as_ref().filter(|(head, _)| event.starts_with(head.as_str()))?;
        let schema = schema.clone();
        let end = event.trim_end_matches([' ', '\r']).strip_suffix('}')?.len();
        self.scan_object(buffer, head.len()..end)?;
        Some(schema)
    }

    /// Scans an event and then its payload, if it has one. Returns the range of its schema.
    fn scan_event(&mut self, event: &str, buffer: &[u8]) -> Option<Range<usize>> {
        self.scan_object(buffer, 0..event.len())?;
        let schema = self.range_of(0).unwrap_or_default();
        if let Some(payload) = self.range_of(1) {
            if schema.end <= payload.start {
                let (head, head_schema) = self.head.get_or_insert_default();
                event[..payload.start].clone_into(head);
                *head_schema = schema.clone();
            }
            self.scan_object(buffer, payload)?;
        }
        Some(schema)
    }

    /// Fails unless the range holds exactly one object.
    fn scan_object(&mut self, buffer: &[u8], within: Range<usize>) -> Option<()> {
        let text = &buffer[..within.end];
        let start = skip_space(text, within.start);
        text.get(start).filter(|first| **first == b'{')?;
        self.locations.fill(Location::default());
        let end = self.scanner.scan(buffer, start..within.end, &mut self.locations)?;
        (skip_space(text, end) == within.end).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_read_the_same_after_any_other() {
        let payloads = [
            r#"{"before":null,"after":{"id":1},"source":{"lsn":5,"row":null},"op":"c"}"#,
            r#" {"op":"d","before":{"id":[2]},"payload":{"op":"u"}} "#,
            r#"{"op":"c","op":null}"#,
            r#"{"after":{"id":01}}"#,
            "null",
            "",
        ];
        let wrappers = [
            "@",
            r#"{"schema":{"a":1},"payload":@}"#,
            r#"{"schema":{"a":2},"payload":@}"#,
            r#"{"schema":{"a":1},"payload":@"#,
            r#"{"schema":{"a":1},"payload":@}}"#,
            r#"{"schema":{"a":1},"payload":@,"schema":{}}"#,
            r#"{"op":"r","schema":null,"payload":@}"#,
            r#"{"payload":@,"schema":{}}"#,
            r#"{"payload":@}"#,
        ];
        let events = wrappers.map(|wrapper| payloads.map(|payload| wrapper.replace('@', payload))).concat();
        for max_nesting in [3, 8] {
            let mut reader = EnvelopeReader::new(max_nesting);
            for event in events.iter().flat_map(|first| events.iter().flat_map(move |second| [first, second]))
            {
                let buffer = format!("{event}{}", "}".repeat(64));
                assert_eq!(
                    reader.read(event, buffer.as_bytes()),
                    Envelope::parse(event, max_nesting),
                    "{event}"
                );
            }
            assert!(reader.head.is_some() || max_nesting == 3);
        }
    }
}
