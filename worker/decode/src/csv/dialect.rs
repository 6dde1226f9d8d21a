//! The syntax of CSV and TSV, and an exact parser that walks one record.
//!
//! The rules:
//! - A record ends at a record delimiter outside quotes. The delimiter `\n` includes a preceding `\r`.
//! - A quote opens a quoted field only at the start of a field, or after leading whitespace with TRIM_SPACE. Elsewhere it is an
//!   ordinary character. Inside quotes, a doubled quote is one quote, and ESCAPE makes the next byte literal. Only whitespace
//!   may appear between the closing quote and the delimiter, and it is dropped.
//! - Outside quotes, ESCAPE makes a following delimiter, line break, quote or ESCAPE part of the field. Before any other byte
//!   it is data, and so is every later ESCAPE in that field, because a Windows path may end with a backslash.
//! - TSV has no quotes. A backslash makes the next byte part of the field. So it does in CSV with QUOTE = NONE and ESCAPE.
//! - With BRACKET_QUOTES, a field in square brackets may contain delimiters, but no line break, quote, backslash or bracket.
//! - Without a FIELD_DELIMITER, each line is one literal field, with no quotes or escapes.
//! - In CSV, empty lines are not records. In TSV, an empty line is a record with one empty field.
//! - A line that starts with COMMENT_PREFIX, where a record could start, is not a record.
//! - A record delimiter of several bytes takes precedence over a field delimiter that starts at the same byte.
//!   If it ends with `\n`, it also accepts `\r\n`, and the last record may lack the line break.
//! - A physical line ends at every occurrence of the record delimiter, or of its line feed if it ends with one.

use std::ops::Range;

use memchr::{memchr, memchr2, memchr3, memmem};
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::fixed_width::FixedWidths;

/// What precedes the last byte of a record delimiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CarriageReturn {
    /// Nothing: the delimiter is one byte.
    None,
    /// An optional `\r`, for the delimiter `\n`.
    Optional,
    /// A required `\r`, for the delimiter `\r\n`. Without it, the `\n` is data.
    Required,
}

/// The special bytes of a format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Dialect {
    /// The field delimiter. If each line is one field, this is the record end. Empty for fixed widths.
    pub(crate) delimiter: Vec<u8>,
    /// The last byte of the record delimiter.
    pub(crate) record_end: u8,
    /// CSV only. The record delimiter if it has several bytes and is not `\r\n`, and otherwise empty. Only a walk from the start
    /// of a record finds it, because it can overlap itself.
    pub(crate) long_end: Vec<u8>,
    pub(crate) carriage_return: CarriageReturn,
    /// CSV only.
    pub(crate) quote: Option<u8>,
    /// CSV only. Never the quote.
    pub(crate) escape: Option<u8>,
    /// Whether [`Self::escape_byte`] may escape a delimiter outside quotes: TSV, and CSV with ESCAPE.
    pub(crate) backslash: bool,
    pub(crate) trim: bool,
    /// Whether one space after a delimiter belongs to the delimiter.
    pub(crate) is_padded: bool,
    /// Whether an empty line is a record.
    pub(crate) has_blank_records: bool,
    /// The comment prefix, or empty if there are no comments.
    pub(crate) comment: Vec<u8>,
    /// HEADER_PREFIX, or empty.
    pub(crate) header_prefix: Vec<u8>,
    pub(crate) brackets: bool,
    pub(crate) skips_rules: bool,
    pub(crate) skips_repeated_headers: bool,
    pub(crate) fixed: Option<FixedWidths>,
}

/// How a record ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// At a record delimiter.
    Delimiter,
    /// At the end of the bytes.
    Bytes,
    /// At the end of the bytes, inside a quoted field that began at this offset.
    Quoted(usize),
}

/// The result of walking one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    /// The offset of the next record.
    pub(crate) next: usize,
    pub(crate) ending: Ending,
    /// The number of line breaks inside the record, excluding its terminator.
    pub(crate) inner_lines: u64,
    /// The 0-based index of the first field that has text after its closing quote, or in the gap after it.
    pub(crate) malformed_field: Option<usize>,
}

impl Record {
    /// The number of line breaks that the record consumes.
    pub(crate) fn lines(&self) -> u64 {
        self.inner_lines + u64::from(self.ending == Ending::Delimiter)
    }
}

impl Dialect {
    pub(crate) fn new(format: &FileFormat) -> Self {
        let csv = format.kind == FormatKind::Csv;
        let record = format.record_delimiter.as_bytes();
        let record_end = record.last().copied().unwrap_or(b'\n');
        let long_end = if format.has_long_record_delimiter() { record.to_vec() } else { Vec::new() };
        let ascii = |c: char| u8::try_from(c).ok().filter(u8::is_ascii);
        let is_fixed = format.kind == FormatKind::FixedWidth;
        let has_fields = !format.field_delimiter.is_empty() && !is_fixed;
        let has_directives = format.header_prefix.starts_with('#') && !format.is_explicit("COMMENT_PREFIX");
        Self {
            delimiter: match has_fields {
                true => format.field_delimiter.as_bytes().to_vec(),
                false if is_fixed => Vec::new(),
                false if long_end.is_empty() => vec![record_end],
                false => long_end.clone(),
            },
            record_end,
            long_end,
            carriage_return: match record {
                b"\r\n" => CarriageReturn::Required,
                b"\n" => CarriageReturn::Optional,
                _ => CarriageReturn::None,
            },
            quote: ascii(format.quote).filter(|_| csv && has_fields && !format.quoting_disabled),
            escape: format.separate_escape().and_then(ascii).filter(|_| csv && has_fields),
            backslash: has_fields && (!csv || format.separate_escape().is_some()),
            trim: format.trim_space || format.field_gap > 0,
            is_padded: false,
            has_blank_records: format.kind == FormatKind::Tsv,
            comment: if has_directives { b"#".to_vec() } else { format.comment_prefix.as_bytes().to_vec() },
            header_prefix: format.header_prefix.as_bytes().to_vec(),
            brackets: format.bracket_quotes && has_fields,
            skips_rules: format.skip_rule_lines,
            skips_repeated_headers: format.skip_repeated_headers,
            fixed: is_fixed
                .then(|| FixedWidths { widths: format.field_widths.clone(), gap: format.field_gap }),
        }
    }

    /// The dialect that divides any text format into records.
    pub(crate) fn of(format: &FileFormat) -> Self {
        if format.kind.is_delimited() { Self::new(format) } else { Self::lines() }
    }

    /// The dialect that the block splitter uses for NDJSON: each line is a record.
    pub(crate) fn lines() -> Self {
        Self {
            delimiter: b"\n".to_vec(),
            record_end: b'\n',
            long_end: Vec::new(),
            carriage_return: CarriageReturn::Optional,
            quote: None,
            escape: None,
            backslash: false,
            trim: false,
            is_padded: false,
            has_blank_records: false,
            comment: Vec::new(),
            header_prefix: Vec::new(),
            brackets: false,
            skips_rules: false,
            skips_repeated_headers: false,
            fixed: None,
        }
    }

    /// Whether every record must be walked, because bit masks cannot find its fields or decide whether it is skipped.
    pub(crate) fn needs_walking(&self) -> bool {
        self.delimiter.len() != 1
            || !self.long_end.is_empty()
            || self.brackets
            || self.skips_rules
            || self.skips_repeated_headers
            || !self.header_prefix.is_empty() && !self.is_comment(&self.header_prefix)
    }

    /// ESCAPE, or the backslash of TSV.
    #[inline(always)]
    pub(crate) fn escape_byte(&self) -> u8 {
        self.escape.unwrap_or(b'\\')
    }

    /// What ends a record, apart from a carriage return before it.
    pub(crate) fn line_end(&self) -> &[u8] {
        if self.long_end.is_empty() { std::slice::from_ref(&self.record_end) } else { &self.long_end }
    }

    /// The symbols before the line feed of a long record delimiter, which may be followed by either line break.
    fn symbols_before_line_break(&self) -> Option<&[u8]> {
        self.long_end.strip_suffix(b"\n").filter(|symbols| !symbols.ends_with(b"\r"))
    }

    /// The length of the [`Self::line_end`] at the start of `bytes`.
    fn line_end_at(&self, bytes: &[u8]) -> Option<usize> {
        if bytes.starts_with(self.line_end()) {
            return Some(self.line_end().len());
        }
        let symbols = self.symbols_before_line_break()?;
        bytes.strip_prefix(symbols)?.starts_with(b"\r\n").then_some(symbols.len() + 2)
    }

    /// Whether the rest of a text is a long record delimiter without its line break.
    fn is_unbroken_end(&self, rest: &[u8]) -> bool {
        self.symbols_before_line_break() == Some(rest)
    }

    /// The first [`Self::line_end`], whether or not it is quoted.
    pub(crate) fn find_line_end(&self, bytes: &[u8]) -> Option<Range<usize>> {
        let mut starts = memchr::memchr_iter(self.line_end()[0], bytes);
        starts.find_map(|start| Some(start..start + self.line_end_at(&bytes[start..])?))
    }

    /// The text before the first [`Self::line_end`].
    pub(crate) fn first_line<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[..self.find_line_end(bytes).map_or(bytes.len(), |end| end.start)]
    }

    pub(crate) fn without_line_end<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        let without_symbols =
            || record.strip_suffix(b"\r\n").unwrap_or(record).strip_suffix(self.symbols_before_line_break()?);
        record.strip_suffix(self.line_end()).or_else(without_symbols).unwrap_or(record)
    }

    /// Returns the text after HEADER_PREFIX, if the line starts with it.
    pub(crate) fn after_header_prefix<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        line.strip_prefix(self.header_prefix.as_slice()).filter(|_| !self.header_prefix.is_empty())
    }

    /// If `text` starts with a value in brackets, returns its length including them.
    #[inline]
    pub(crate) fn bracketed(&self, text: &[u8]) -> Option<usize> {
        if !self.brackets {
            return None;
        }
        let inner = text.strip_prefix(b"[")?;
        let stops =
            |byte: &u8| b"[]\\".contains(byte) || *byte == self.record_end || Some(*byte) == self.quote;
        inner
            .iter()
            .position(stops)
            .filter(|at| inner[*at] == b']' && self.record_end != b']')
            .map(|at| at + 2)
    }

    fn skips_space_before_quotes(&self) -> bool {
        self.trim || self.is_padded
    }

    /// Removes the space that the delimiter before a field has left.
    #[inline(always)]
    pub(crate) fn without_padding<'a>(&self, field: &'a [u8], position: usize) -> &'a [u8] {
        if !self.is_padded {
            return field;
        }
        let trimmed = field.trim_ascii_start();
        if self.quote.is_some() && trimmed.first() == self.quote.as_ref() {
            trimmed
        } else if position > 0 {
            field.strip_prefix(b" ").unwrap_or(field)
        } else {
            field
        }
    }

    /// Whether the byte is whitespace that TRIM_SPACE removes and is not a delimiter.
    fn is_space_at(&self, bytes: &[u8], at: usize) -> bool {
        bytes[at].is_ascii_whitespace()
            && self.line_end_at(&bytes[at..]).is_none()
            && !bytes[at..].starts_with(&self.delimiter)
    }

    /// Returns the end of a record's last field. `record_end` is the offset of the record delimiter's last byte.
    #[inline(always)]
    pub(crate) fn field_end(&self, bytes: &[u8], field_start: usize, record_end: usize) -> usize {
        match self.carriage_return {
            CarriageReturn::None => record_end,
            CarriageReturn::Required => record_end - 1,
            CarriageReturn::Optional => {
                record_end - usize::from(record_end > field_start && bytes[record_end - 1] == b'\r')
            }
        }
    }

    /// Counts the line breaks in `bytes`.
    pub(crate) fn count_lines(&self, bytes: &[u8]) -> u64 {
        if !self.long_end.is_empty() && self.record_end != b'\n' {
            return memmem::find_iter(bytes, &self.long_end).count() as u64;
        }
        memchr::memchr_iter(self.record_end, bytes).count() as u64
    }

    /// Whether `line` starts with the comment prefix.
    #[inline(always)]
    pub(crate) fn is_comment(&self, line: &[u8]) -> bool {
        !self.comment.is_empty() && line.starts_with(&self.comment)
    }

    /// For CSV outside quotes, returns how many bytes at the start of `rest` a preceding ESCAPE makes literal, if any.
    pub(crate) fn escaped_bytes(&self, rest: &[u8]) -> Option<usize> {
        if let Some(length) = self.line_end_at(rest) {
            return Some(length);
        }
        if rest.starts_with(&self.delimiter) {
            return Some(self.delimiter.len());
        }
        let literals = [self.escape_byte(), b'\r', b'\n', self.quote.unwrap_or(b'"')];
        literals.contains(rest.first()?).then_some(1)
    }

    /// Whether the rest of the field from `at` is only whitespace.
    fn ends_after_space(&self, bytes: &[u8], mut at: usize) -> bool {
        while at < bytes.len() && self.is_space_at(bytes, at) {
            at += 1;
        }
        match bytes.get(at) {
            Some(_) if self.line_end_at(&bytes[at..]).is_some() => {
                self.carriage_return != CarriageReturn::Required || bytes[at - 1] == b'\r'
            }
            Some(_) => bytes[at..].starts_with(&self.delimiter) || self.is_unbroken_end(&bytes[at..]),
            None => true,
        }
    }

    /// Whether the record at `start` has a field with a quote after whitespace, which TRIM_SPACE would treat as an opening
    /// quote.
    pub(crate) fn has_quote_after_space(&self, bytes: &[u8], start: usize) -> bool {
        let Some(quote) = self.quote.filter(|_| !self.skips_space_before_quotes()) else { return false };
        let (mut found, mut field_start) = (false, start);
        self.walk(bytes, start, |end| {
            let field = &bytes[field_start..end];
            found |= field.first() != Some(&quote) && field.trim_ascii_start().first() == Some(&quote);
            field_start = end + self.delimiter.len();
        });
        found
    }

    /// Returns the first line of the record that starts `text`, if it has several lines that each have all of its delimiters.
    pub(crate) fn first_of_joined_rows<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
        let mut fields = 0;
        let inner_lines = self.walk(text, 0, |_| fields += 1).inner_lines as usize;
        let mut lines = text.split(|byte| *byte == self.record_end).take(inner_lines + 1);
        let is_row = |line: &[u8]| memmem::find_iter(line, &self.delimiter).count() + 1 == fields;
        lines.next().filter(|first| inner_lines > 0 && fields > 1 && is_row(first) && lines.all(is_row))
    }

    /// Walks the record at `start` and calls `field` with the end offset of each field. The next field starts one delimiter
    /// length later. A comment has no fields.
    pub(crate) fn walk(&self, bytes: &[u8], start: usize, field: impl FnMut(usize)) -> Record {
        let mut record = self.walk_fields(bytes, start, field);
        if !self.long_end.is_empty() {
            let lines = self.count_lines(&bytes[start..record.next]);
            record.inner_lines = lines.saturating_sub(u64::from(record.ending == Ending::Delimiter));
        }
        record
    }

    #[inline(always)]
    fn walk_fields(&self, bytes: &[u8], start: usize, mut field: impl FnMut(usize)) -> Record {
        let (mut inner_lines, mut fields, mut malformed_field) = (0, 0, None);
        if self.is_comment(&bytes[start..]) {
            let (next, ending) = match self.find_line_end(&bytes[start..]) {
                Some(end) => (start + end.end, Ending::Delimiter),
                None => (bytes.len(), Ending::Bytes),
            };
            return Record { next, ending, inner_lines, malformed_field };
        }
        if let Some(fixed) = &self.fixed {
            return fixed.walk(self, bytes, start, &mut field);
        }
        let mut field_start = start;
        let (delimiter, line_end, escape) = (self.delimiter[0], self.line_end()[0], self.escape_byte());
        loop {
            let mut from = field_start + self.bracketed(&bytes[field_start..]).unwrap_or(0);
            if let Some(quote) = self.quote {
                let mut open = field_start;
                while self.skips_space_before_quotes() && open < bytes.len() && self.is_space_at(bytes, open)
                {
                    open += 1;
                }
                if bytes.get(open) == Some(&quote) {
                    let Some(close) = self.closing_quote(bytes, open + 1, quote) else {
                        field(bytes.len());
                        inner_lines += self.count_lines(&bytes[open..]);
                        let ending = Ending::Quoted(open);
                        return Record { next: bytes.len(), ending, inner_lines, malformed_field };
                    };
                    inner_lines += self.count_lines(&bytes[open..close]);
                    from = close;
                    if malformed_field.is_none() && !self.ends_after_space(bytes, close) {
                        malformed_field = Some(fields);
                    }
                }
            }
            let mut has_escapes = self.backslash;
            loop {
                let rest = &bytes[from..];
                let found = if has_escapes {
                    memchr3(delimiter, line_end, escape, rest)
                } else {
                    memchr2(delimiter, line_end, rest)
                };
                let Some(at) = found.map(|at| from + at) else {
                    field(bytes.len());
                    let ending = Ending::Bytes;
                    return Record { next: bytes.len(), ending, inner_lines, malformed_field };
                };
                if !self.long_end.is_empty() {
                    if let Some(length) = self.line_end_at(&bytes[at..]) {
                        field(at);
                        let (next, ending) = (at + length, Ending::Delimiter);
                        return Record { next, ending, inner_lines, malformed_field };
                    }
                    if self.is_unbroken_end(&bytes[at..]) {
                        field(at);
                        return Record {
                            next: bytes.len(),
                            ending: Ending::Bytes,
                            inner_lines,
                            malformed_field,
                        };
                    }
                } else if bytes[at] == line_end {
                    if self.carriage_return == CarriageReturn::Required
                        && (at == field_start || bytes[at - 1] != b'\r')
                    {
                        inner_lines += 1;
                        from = at + 1;
                        continue;
                    }
                    field(self.field_end(bytes, field_start, at));
                    let ending = Ending::Delimiter;
                    return Record { next: at + 1, ending, inner_lines, malformed_field };
                }
                if has_escapes && bytes[at] == escape {
                    let escaped =
                        if self.quote.is_some() { self.escaped_bytes(&bytes[at + 1..]) } else { Some(1) };
                    has_escapes = escaped.is_some();
                    inner_lines += u64::from(bytes.get(at + 1) == Some(&self.record_end));
                    from = (at + 1 + escaped.unwrap_or(0)).min(bytes.len());
                } else if bytes[at..].starts_with(&self.delimiter) {
                    field(at);
                    field_start = at + self.delimiter.len();
                    fields += 1;
                    break;
                } else {
                    from = at + 1;
                }
            }
        }
    }

    /// The first record without its delimiter, if it is one line that needs no [walk](Self::walk) over its fields.
    pub(crate) fn plain_record<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let escape = self.escape_byte();
        let end = memchr3(self.record_end, self.quote.unwrap_or(escape), escape, bytes)?;
        let is_plain = bytes[end] == self.record_end
            && self.long_end.is_empty()
            && matches!(self.delimiter[..], [delimiter] if delimiter != b'\r')
            && self.carriage_return != CarriageReturn::Required
            && !(self.brackets || self.fixed.is_some() || self.is_comment(bytes));
        is_plain.then(|| &bytes[..self.field_end(bytes, 0, end)])
    }

    /// The offset after the closing quote of a field whose content begins at `at`.
    fn closing_quote(&self, bytes: &[u8], mut at: usize, quote: u8) -> Option<usize> {
        loop {
            let rest = bytes.get(at..)?;
            let found = match self.escape {
                Some(escape) => memchr2(quote, escape, rest),
                None => memchr(quote, rest),
            };
            at += found?;
            if bytes[at] == quote && bytes.get(at + 1) != Some(&quote) {
                return Some(at + 1);
            }
            // Skip a doubled quote, or an escape and the escaped byte.
            at += 2;
        }
    }
}
