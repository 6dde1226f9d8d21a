//! Consumes the lines above a file's records: skipped lines and the header.
//!
//! Takes a growing buffer that starts with the unconsumed part of these lines. Returns the number of bytes consumed, and keeps
//! the header. This happens before the first block is emitted, so every block of the file can carry the header.

use std::sync::Arc;

use bytes::Bytes;
use regex::bytes::Regex;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use crate::csv::dialect::{Dialect, Ending};
use crate::csv::first_lines::{HeaderLine, Judge, Line};
use crate::csv::header::{Header, comparable};
use crate::csv::report_lines::is_rule;
use crate::spec::DecodeSpec;

/// The number of skipped lines, counted from the last, whose repetitions are recognized.
const MAX_REPEATED_LINES: u64 = 16;
/// The first record is not judged if more empty lines and comments precede it, because they must be buffered until then.
const MAX_IGNORED_BYTES: usize = 64 << 10;

/// The state of skipped lines and the header for one file.
#[derive(Debug)]
pub(super) struct Head {
    skip: u64,
    wants_header: bool,
    /// HEADER_PATTERN, and whether it has skipped any text.
    pattern: Option<Regex>,
    has_preamble: bool,
    pub(super) header: Option<Arc<Header>>,
    /// An incomplete record is scanned again when the text reaches this length.
    again_at: usize,
    /// The lines so far that may be repeated.
    texts: Vec<Vec<u8>>,
    /// For a load by position, until its first lines have been judged.
    load: Option<Arc<DecodeSpec>>,
    /// For such a load, the last skipped line.
    last_skipped: Option<Line>,
}

impl Head {
    pub(super) fn new(format: &FileFormat) -> Self {
        let is_delimited = format.kind.is_delimited();
        Self {
            skip: if is_delimited { format.skip_header } else { 0 },
            wants_header: is_delimited && format.parse_header,
            // The pattern was validated when the format was created.
            pattern: Some(&format.header_pattern)
                .filter(|text| !text.is_empty())
                .and_then(|text| Regex::new(text).ok()),
            has_preamble: false,
            header: None,
            again_at: 0,
            texts: Vec::new(),
            load: None,
            last_skipped: None,
        }
    }

    /// The state for text that starts after the skipped lines and the header.
    pub(super) fn passed(header: Option<Arc<Header>>) -> Self {
        Self {
            skip: 0,
            wants_header: false,
            pattern: None,
            has_preamble: false,
            header,
            again_at: 0,
            texts: Vec::new(),
            load: None,
            last_skipped: None,
        }
    }

    /// Has the first lines judged, if this is the spec of a load by position.
    pub(super) fn judge_for(&mut self, spec: &DecodeSpec) {
        self.load = spec.by_position.is_some().then(|| Arc::new(spec.clone()));
    }

    /// Whether all skipped lines and the header have been consumed.
    pub(super) fn is_passed(&self) -> bool {
        !self.has_lines_to_consume() && self.load.is_none()
    }

    fn has_lines_to_consume(&self) -> bool {
        self.skip > 0 || self.wants_header
    }

    /// Consumes the complete lines at the start of `text` and returns their size in bytes. `line` is the physical line of the
    /// first byte, and is advanced to that of the first remaining byte.
    ///
    /// # Errors
    /// Bad data if the header cannot be parsed.
    pub(super) fn take(
        &mut self,
        dialect: &Dialect,
        text: &[u8],
        at_end: bool,
        line: &mut u64,
    ) -> Result<usize> {
        if text.len() < self.again_at && !at_end {
            return Ok(0);
        }
        let mut at = 0;
        while self.has_lines_to_consume() && at < text.len() {
            let (mut fields, mut last) = (0, at);
            let record = dialect.walk(text, at, |end| {
                fields += 1;
                last = end;
            });
            if record.ending != Ending::Delimiter && !at_end {
                break;
            }
            let next_line = *line + record.lines();
            let is_blank = fields == 1 && text[at..last].trim_ascii().is_empty();
            let whole = &text[at..record.next];
            let content = dialect.without_line_end(whole);
            let is_ignored = is_blank || dialect.skips_rules && is_rule(content, &dialect.delimiter);
            if self.skip > 0 {
                // Users count the lines that an editor shows, including empty ones.
                self.skip -= 1;
                if self.skip == 0 && self.load.is_some() {
                    self.last_skipped = parse_line(dialect, whole);
                }
                if dialect.skips_repeated_headers {
                    self.remember_skipped(content);
                }
            } else if self.is_preamble(content) {
                self.has_preamble |= !is_blank;
            } else if let Some(names) = dialect.after_header_prefix(content) {
                self.set_header(Header::parse_directive(dialect, names, *line, next_line)?, content);
            } else if fields > 0 && !is_ignored {
                if !dialect.header_prefix.is_empty() {
                    return Err(Error::bad_data(format!(
                        "line {line}: no line above the first record starts with '{}'",
                        String::from_utf8_lossy(&dialect.header_prefix)
                    ))
                    .hint("check HEADER_PREFIX, or load this file without it"));
                }
                self.set_header(Header::parse(dialect, whole, *line, next_line)?, content);
            }
            *line = next_line;
            at = record.next;
        }
        if let Some(pattern) =
            self.pattern.as_ref().filter(|_| at_end && self.wants_header && self.has_preamble)
        {
            return Err(Error::bad_data(format!("no line matches HEADER_PATTERN '{pattern}'")));
        }
        if at_end || !self.has_lines_to_consume() {
            at += self.judge(dialect, &text[at..], at_end, line)?;
        }
        self.again_at = 2 * (text.len() - at);
        Ok(at)
    }

    /// Judges the first lines of a load by position once `text` has its first record. Returns the number of bytes consumed, which
    /// is 0 unless that record is a header.
    fn judge(&mut self, dialect: &Dialect, text: &[u8], at_end: bool, line: &mut u64) -> Result<usize> {
        let Some(spec) = self.load.clone() else { return Ok(0) };
        let Some(judge) = Judge::of(&spec) else { return Ok(0) };
        let mut first = None;
        let mut end = 0;
        let mut first_line = *line;
        let mut next_line = *line;
        while first.is_none() && end < MAX_IGNORED_BYTES {
            if end == text.len() {
                if at_end {
                    break;
                }
                return Ok(0);
            }
            let mut fields = 0;
            let record = dialect.walk(text, end, |_| fields += 1);
            if record.ending != Ending::Delimiter && !at_end {
                return Ok(0);
            }
            let whole = &text[end..record.next];
            first_line = next_line;
            next_line += record.lines();
            end = record.next;
            let content = dialect.without_line_end(whole);
            if fields == 0
                || content.trim_ascii().is_empty()
                || dialect.skips_rules && is_rule(content, &dialect.delimiter)
            {
                continue;
            }
            let Some(parsed) = parse_line(dialect, whole) else { break };
            first = parsed.fields.iter().any(|field| !field.is_empty()).then_some(parsed);
        }
        self.load = None;
        let skipped = self.last_skipped.take();
        let verdict = judge.verdict(skipped.as_ref(), first.as_ref());
        let is_first_consumed = verdict.header == Some(HeaderLine::First);
        let (names, names_line, records_line) = if is_first_consumed {
            (first, first_line, next_line)
        } else {
            (skipped, line.saturating_sub(1), *line)
        };
        let mut header = match names.as_ref().filter(|_| verdict.is_by_name) {
            Some(names) => Header::parse(dialect, &names.text, names_line, records_line)?,
            None => Header::unnamed(Vec::new()),
        };
        header.texts = self.header.take().map_or_default(|skipped| skipped.texts.clone());
        if let Some(names) = names.filter(|_| verdict.is_by_name || is_first_consumed) {
            let text = comparable(dialect.without_line_end(&names.text)).to_vec();
            if header.texts.last() != Some(&text) {
                header.texts.push(text);
            }
        }
        header.record_fields = verdict.record_fields;
        header.note = verdict.note;
        self.header = Some(Arc::new(header));
        *line = records_line;
        Ok(if is_first_consumed { end } else { 0 })
    }

    fn is_preamble(&self, line: &[u8]) -> bool {
        self.pattern
            .as_ref()
            .is_some_and(|pattern| !pattern.is_match(line.strip_suffix(b"\r").unwrap_or(line)))
    }

    fn remember_skipped(&mut self, line: &[u8]) {
        if self.skip < MAX_REPEATED_LINES && !comparable(line).is_empty() {
            self.texts.push(comparable(line).to_vec());
        }
        if !self.has_lines_to_consume() {
            self.header = Some(Arc::new(Header::unnamed(std::mem::take(&mut self.texts))));
        }
    }

    fn set_header(&mut self, mut header: Header, line: &[u8]) {
        header.texts = std::mem::take(&mut self.texts);
        header.texts.push(comparable(line).to_vec());
        (self.header, self.wants_header) = (Some(Arc::new(header)), false);
    }
}

/// `None` if the record is malformed.
fn parse_line(dialect: &Dialect, record: &[u8]) -> Option<Line> {
    let Ok(parsed) = Header::parse(dialect, record, 1, 2) else { return None };
    Some(Line { fields: parsed.fields().to_vec(), text: Bytes::copy_from_slice(record) })
}
