//! Consumes the lines above a file's records: skipped lines and the header.
//!
//! Takes a growing buffer that starts with the unconsumed part of these lines. Returns the number of bytes consumed, and keeps
//! the header. This happens before the first block is emitted, so every block of the file can carry the header.

use std::sync::Arc;

use regex::bytes::Regex;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use crate::binding::Selection;
use crate::csv::dialect::{Dialect, Ending};
use crate::csv::header::{Header, comparable};
use crate::csv::report_lines::is_rule;
use crate::findings::Findings;

/// The number of skipped lines, counted from the last, whose repetitions are recognized.
const MAX_REPEATED_LINES: u64 = 16;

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
    /// For a load by position, which reports if the last skipped line names its columns in another order.
    pub(super) load: Option<(Arc<Findings>, Arc<Selection>)>,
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
        }
    }

    fn report_misplaced(&self, dialect: &Dialect, skipped: &[u8]) {
        if let Some((findings, selection)) = self.load.as_ref().filter(|_| self.is_passed())
            && let Ok(header) = Header::parse(dialect, skipped, 1, 2)
            && let Some(note) =
                selection.misplaced_field(&Vec::from_iter(header.fields().iter().map(String::as_str)))
        {
            findings.add_note(note);
        }
    }

    /// Whether all skipped lines and the header have been consumed.
    pub(super) fn is_passed(&self) -> bool {
        self.skip == 0 && !self.wants_header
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
        while !self.is_passed() && at < text.len() {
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
                self.report_misplaced(dialect, whole);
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
        self.again_at = 2 * (text.len() - at);
        Ok(at)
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
        if self.is_passed() {
            self.header = Some(Arc::new(Header::unnamed(std::mem::take(&mut self.texts))));
        }
    }

    fn set_header(&mut self, mut header: Header, line: &[u8]) {
        header.texts = std::mem::take(&mut self.texts);
        header.texts.push(comparable(line).to_vec());
        (self.header, self.wants_header) = (Some(Arc::new(header)), false);
    }
}
