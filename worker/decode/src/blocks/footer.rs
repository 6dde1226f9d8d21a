//! Removes the lines below a file's records: SKIP_FOOTER lines, then those above them that match FOOTER_PATTERN.
//!
//! The end of a stream is not known in advance, so a block is held until more text than the largest footer has followed it.
//! Only the blocks that are held at the end are parsed. The skipped lines are reported, because they could be data.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use regex::bytes::Regex;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use super::{TextBlock, last_line, row_count};
use crate::csv::dialect::{Dialect, Ending};
use crate::findings::{Finding, Findings};

pub const MAX_FOOTER_BYTES: usize = 256 << 10;

/// The blocks of a file that may contain its footer.
#[derive(Debug)]
pub(super) struct Footer {
    lines: u64,
    pattern: String,
    held: VecDeque<TextBlock>,
    held_bytes: usize,
    /// The line on which the file's first record starts.
    pub(super) first_line: Option<u64>,
    pub(super) findings: Option<Arc<Findings>>,
}

/// A record, a comment or an empty line.
struct Line {
    /// Without the record delimiter.
    text: Range<usize>,
    fields: usize,
    has_open_quote: bool,
}

impl Footer {
    /// Returns `None` if the format has no footer.
    pub(super) fn of(format: &FileFormat) -> Option<Self> {
        format.has_footer().then(|| Self {
            lines: format.skip_footer,
            pattern: format.footer_pattern.clone(),
            held: VecDeque::new(),
            held_bytes: 0,
            first_line: None,
            findings: None,
        })
    }

    /// Holds a block, and emits the earlier ones that cannot contain the footer.
    pub(super) fn push(
        &mut self,
        block: TextBlock,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        self.first_line.get_or_insert(block.first_line);
        self.held_bytes += block.bytes.len();
        self.held.push_back(block);
        while let Some(first) =
            self.held.pop_front_if(|first| self.held_bytes - first.bytes.len() > MAX_FOOTER_BYTES)
        {
            self.held_bytes -= first.bytes.len();
            each(first)?;
        }
        Ok(())
    }

    /// Emits the held blocks as they are.
    pub(super) fn release(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.held_bytes = 0;
        self.held.drain(..).try_for_each(each)
    }

    /// Ends the file, and emits the held blocks without the footer.
    pub(super) fn finish(
        &mut self,
        dialect: &Dialect,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        let mut excess = self.size(dialect).inspect_err(|_| self.held.clear())?;
        let mut footer = Vec::new();
        for block in self.held.iter_mut().rev() {
            let removed = excess.min(block.bytes.len());
            excess -= removed;
            footer.splice(..0, block.bytes.split_off(block.bytes.len() - removed));
            let next_line = block.first_line + dialect.count_lines(&block.bytes);
            block.last_line = last_line(next_line, &block.bytes, dialect.record_end);
        }
        if let (Some(findings), Some(first_line)) = (&self.findings, self.first_line)
            && let Some(note) = row_count::mismatch(dialect, first_line, &self.held, &footer)
        {
            findings.add_note(note);
        }
        if let Some(findings) = &self.findings {
            findings.set_footer(footer);
        }
        self.release(each)
    }

    /// Returns the size of the footer in bytes, and reports its lines.
    fn size(&self, dialect: &Dialect) -> Result<usize> {
        let pattern = footer_regex(&self.pattern)?;
        let (mut to_skip, mut size, mut seen) = (self.lines, 0, 0);
        // The first field and the number of fields of the line that was skipped last.
        let mut trailer: Option<(&[u8], usize)> = None;
        for block in self.held.iter().rev() {
            let after_block = seen;
            for line in lines(dialect, &block.bytes).into_iter().rev() {
                let text = &block.bytes[line.text.clone()];
                let is_blank = line.fields == 1 && text.trim_ascii().is_empty();
                // Empty lines at the very end are not counted.
                let is_counted = to_skip > 0 && !(is_blank && size == 0);
                let label = &text[..memchr::memmem::find(text, &dialect.delimiter).unwrap_or(text.len())];
                // The row `T,5,17.5` only starts like the trailer `T,2` below it.
                let is_row = trailer.is_some_and(|(below, fields)| below == label && fields < line.fields)
                    && block.header.as_ref().is_some_and(|header| header.fields().len() == line.fields);
                let is_skipped =
                    is_counted || (!is_row && pattern.as_ref().is_some_and(|pattern| pattern.is_match(text)));
                // An unclosed quote may have swallowed any number of rows.
                let hides_rows = line.has_open_quote && text.trim_ascii_end().contains(&dialect.record_end);
                if hides_rows || !(is_skipped || is_blank || line.fields == 0) {
                    // Empty lines above the footer belong to it, unless they can be values of a single column.
                    return Ok(if size > 0 && line.fields > 1 { seen } else { size });
                }
                seen = after_block + block.bytes.len() - line.text.start;
                if seen > MAX_FOOTER_BYTES {
                    return Err(Error::bad_data(format!(
                        "the footer is larger than {MAX_FOOTER_BYTES} bytes"
                    ))
                    .hint("check SKIP_FOOTER and FOOTER_PATTERN"));
                }
                if is_skipped {
                    trailer = (!label.is_empty()).then_some((label, line.fields));
                    (size, to_skip) = (seen, to_skip - u64::from(is_counted));
                    if let Some(findings) = self.findings.as_ref().filter(|_| !is_blank) {
                        findings.add_line(Finding::Footer, text);
                    }
                }
            }
        }
        Ok(if size > 0 { seen } else { 0 })
    }
}

/// Compiles a FOOTER_PATTERN, unless it is empty. The last one is cached, because compiling takes longer than a small file.
pub(crate) fn footer_regex(pattern: &str) -> Result<Option<Arc<Regex>>> {
    static LAST: Mutex<Option<Arc<Regex>>> = Mutex::new(None);
    if pattern.is_empty() {
        return Ok(None);
    }
    let last = || LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(regex) = last().as_ref().filter(|regex| regex.as_str() == pattern) {
        return Ok(Some(Arc::clone(regex)));
    }
    let regex =
        Regex::new(pattern).map_err(|e| Error::invalid(format!("option FOOTER_PATTERN is invalid: {e}")))?;
    Ok(Some(Arc::clone(last().insert(Arc::new(regex)))))
}

/// The lines of a block that a footer can reach.
fn lines(dialect: &Dialect, bytes: &[u8]) -> Vec<Line> {
    let (mut lines, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        let (mut fields, mut end) = (0, at);
        let record = dialect.walk(bytes, at, |field_end| (fields, end) = (fields + 1, field_end));
        if bytes.len() - record.next <= MAX_FOOTER_BYTES {
            let text = at..if fields == 0 { record.next } else { end };
            lines.push(Line { text, fields, has_open_quote: matches!(record.ending, Ending::Quoted(_)) });
        }
        at = record.next;
    }
    lines
}
