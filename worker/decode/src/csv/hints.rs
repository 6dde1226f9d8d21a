//! Adds a remedy to the error of a row that is probably not data, or whose quotes are. Marks records that absorbed other rows.

use std::borrow::Cow;

use stevedore_types::file_format::{FileFormat, FormatKind, quoted};
use stevedore_types::remedy;

use super::dialect::{Dialect, Ending};
use super::report_lines::{footer_pattern, is_rule, starts_like_footer};
use crate::blocks::TextBlock;
use crate::fault::{Fault, FaultKind, RowFault};

/// The number of bytes of a line that are searched for a footer's label.
const LABEL_BYTES: usize = 128;

/// A rejected record with this many lines that look like rows is the result of a stray quote.
const MIN_JOINED_ROWS: usize = 3;

const COUNTED_BYTES: usize = 2048;

pub(crate) struct RecordHints<'a> {
    pub(crate) block: &'a TextBlock,
    pub(crate) dialect: &'a Dialect,
    pub(crate) format: &'a FileFormat,
    /// The number of fields that a record must have.
    pub(crate) fields: Option<usize>,
    /// The number of the last line that was located, and where it starts in the block.
    pub(crate) located: (u64, usize),
}

impl RecordHints<'_> {
    /// `errors` belong to the block and are in line order, also from one call to the next.
    pub(crate) fn add_to(&mut self, errors: &mut [RowFault]) {
        let bytes = &self.block.bytes[..];
        for error in errors {
            let Some(start) = self.locate(error.line) else { return };
            let text = &bytes[start..];
            let line = self.dialect.first_line(text);
            self.advise(&mut error.fault, line.strip_suffix(b"\r").unwrap_or(line), error.line);
            if self.dialect.quote.is_some()
                && self.dialect.plain_record(text).is_none()
                && self.swallows_rows(text)
            {
                error.fault.swallows_rows = true;
            }
        }
    }

    /// Where a line starts.
    fn locate(&mut self, line: u64) -> Option<usize> {
        let (bytes, record_end) = (&self.block.bytes[..], self.dialect.record_end);
        let (mut ahead, mut start) = (line.checked_sub(self.located.0)? as usize, self.located.1);
        if !self.dialect.long_end.is_empty() && record_end != b'\n' {
            for _ in 0..std::mem::take(&mut ahead) {
                start += self.dialect.find_line_end(&bytes[start..])?.end;
            }
        }
        // Counting line ends is much faster than finding each.
        while ahead > 8
            && let Some(chunk) = bytes.get(start..start + COUNTED_BYTES)
            && let ends = memchr::memchr_iter(record_end, chunk).count()
            && ends < ahead
        {
            (ahead, start) = (ahead - ends, start + COUNTED_BYTES);
        }
        if ahead > 0 {
            start += memchr::memchr_iter(record_end, &bytes[start..]).nth(ahead - 1)? + 1;
        }
        self.located = (line, start);
        Some(start)
    }

    /// Whether the record that starts `text` never ends, or consists mostly of lines that look like rows.
    fn swallows_rows(&self, text: &[u8]) -> bool {
        let dialect = self.dialect;
        let record = dialect.walk(text, 0, |_| ());
        if matches!(record.ending, Ending::Quoted(_)) {
            return true;
        }
        let lines = record.inner_lines as usize + 1;
        if lines < MIN_JOINED_ROWS {
            return false;
        }
        let width = |line: &[u8]| memchr::memmem::find_iter(line, &dialect.delimiter).count() + 1;
        let mut widths = text.split(|byte| *byte == dialect.record_end).take(lines).map(width).peekable();
        let fields = self.fields.or(widths.peek().copied()).unwrap_or(1);
        let rows = widths.filter(|width| *width == fields).count();
        // Any line looks like a row of one field.
        (fields > 1 || record.malformed_field.is_some()) && rows >= MIN_JOINED_ROWS && 2 * rows > lines
    }

    fn advise(&self, fault: &mut Fault, line: &[u8], number: u64) {
        let Self { block, dialect, format, .. } = self;
        let start = &line[..line.len().min(LABEL_BYTES)];
        // Strict validation is several times faster.
        let start = std::str::from_utf8(start).map_or_else(|_| String::from_utf8_lossy(start), Cow::Borrowed);
        if block.header.as_ref().is_some_and(|header| header.is_repeated_by(line)) {
            looks_like(fault, "the header", "SKIP_REPEATED_HEADERS = TRUE", "");
        } else if format.kind != FormatKind::Xlsx && is_rule(line, &dialect.delimiter) {
            looks_like(fault, "a rule", "SKIP_RULE_LINES = TRUE", "");
        } else if fault.kind == FaultKind::Quotes && format.field_delimiter != "," {
            fault.advise(
                remedy!("if quotes are ordinary characters in this file, use `QUOTE = NONE`"),
                Some("QUOTE = NONE"),
            );
        } else if number > 1
            && (fault.value.is_none() || fault.option.is_none())
            && starts_like_footer(&start)
            && let Some(pattern) = footer_pattern(&start)
        {
            if format.footer_pattern.contains(&pattern) || format.skip_footer > 0 {
                fault.advise("if the footer starts here, set SKIP_FOOTER to its number of lines", None);
            } else {
                let option = format!("FOOTER_PATTERN = {}", quoted(&pattern));
                looks_like(fault, "a footer", &option, ", or set SKIP_FOOTER to the number of footer lines");
            }
        }
    }
}

fn looks_like(fault: &mut Fault, what: &str, option: &str, alternative: &str) {
    fault.advise(remedy!("the line looks like {}: use `{}`{}", what, option, alternative), Some(option));
    fault.has_line_advice = true;
}
