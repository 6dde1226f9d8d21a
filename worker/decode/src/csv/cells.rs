//! Reads the fields of one CSV or TSV column, resolving NULLs, empty fields, quotes and escapes.
//!
//! Most fields are slices of the block. Only those that contain quotes or escapes are copied.

use stevedore_types::file_format::{EmptyFieldAs, FileFormat};

use super::dialect::Dialect;
use super::tokens::{MISSING, Tokens};
use crate::Padded;
use crate::bits::copy_until;
use crate::cells::{Cell, Cells, PeekedField};

/// How fields are interpreted, according to the format options.
#[derive(Debug, Clone)]
pub(crate) struct FieldRules {
    null_display: Vec<u8>,
    null_if: Vec<Vec<u8>>,
    /// Bit n is set if a NULL_IF string has n bytes. Bit 63 also covers longer strings.
    null_if_lengths: u64,
    allow_quoted_nulls: bool,
    /// The NULL_IF of a column, which also applies in quotes. `null_if` includes it.
    column_null_if: Vec<Vec<u8>>,
    empty: EmptyFieldAs,
    quoted_empty: EmptyFieldAs,
    /// For each byte, whether a string that means NULL, or a field in brackets, starts with it.
    begins_special: [bool; 256],
}

impl FieldRules {
    pub(crate) fn new(format: &FileFormat) -> Self {
        let mut begins_special = [false; 256];
        for first in
            format.null_if.iter().chain([&format.null_display]).filter_map(|text| text.bytes().next())
        {
            begins_special[usize::from(first)] = true;
        }
        begins_special[usize::from(b'[')] |= format.bracket_quotes;
        Self {
            begins_special,
            null_display: format.null_display.as_bytes().to_vec(),
            null_if: format.null_if.iter().map(|text| text.as_bytes().to_vec()).collect(),
            null_if_lengths: format.null_if.iter().fold(0, |bits, text| bits | 1 << text.len().min(63)),
            allow_quoted_nulls: format.allow_quoted_nulls,
            column_null_if: Vec::new(),
            empty: format.empty_field_as,
            quoted_empty: format.quoted_empty_field_as,
        }
    }

    /// The rules for a column that has its own NULL_IF.
    pub(crate) fn with_markers(format: &FileFormat, markers: &[String]) -> Self {
        let format = FileFormat { null_if: [&format.null_if[..], markers].concat(), ..format.clone() };
        let column_null_if = markers.iter().map(|text| text.as_bytes().to_vec()).collect();
        Self { column_null_if, ..Self::new(&format) }
    }

    /// Whether `text` is listed in NULL_IF.
    #[inline]
    fn is_null_if(&self, text: &[u8]) -> bool {
        self.null_if_lengths >> text.len().min(63) & 1 == 1 && self.null_if.iter().any(|null| null == text)
    }

    /// Rules under which only an empty field means NULL.
    pub(crate) fn plain() -> Self {
        Self {
            null_display: Vec::new(),
            null_if: Vec::new(),
            null_if_lengths: 0,
            allow_quoted_nulls: false,
            column_null_if: Vec::new(),
            empty: EmptyFieldAs::Null,
            quoted_empty: EmptyFieldAs::Null,
            begins_special: [false; 256],
        }
    }
}

/// One column of a run of records.
pub(crate) struct CsvCells<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) tokens: &'a Tokens,
    pub(crate) dialect: &'a Dialect,
    pub(crate) rules: &'a FieldRules,
    pub(crate) position: usize,
    /// Whether '' is a value of the type.
    pub(crate) is_string: bool,
}

impl CsvCells<'_> {
    /// Visits all fields of a record as written, with their positions, including those that were not tokenized.
    pub(crate) fn for_each_field(&self, row: usize, mut visit: impl FnMut(usize, &[u8])) {
        let delimiter = self.dialect.delimiter.len();
        let (mut position, mut start) = (0, self.tokens.field(row, 0, delimiter).0);
        self.dialect.walk(self.bytes, start, |end| {
            let field = self.bytes.get(start..end).unwrap_or_default();
            visit(position, self.dialect.without_padding(field, position));
            (position, start) = (position + 1, end + delimiter);
        });
    }

    /// The value of a field as written.
    #[inline(always)]
    pub(crate) fn resolve<'s>(&'s self, mut field: &'s [u8], scratch: &'s mut Vec<u8>) -> Cell<'s> {
        if self.dialect.trim {
            field = field.trim_ascii();
        }
        if let Some(quote) = self.dialect.quote
            && field.first() == Some(&quote)
        {
            return self.quoted(field, quote, scratch);
        }
        if self.dialect.bracketed(field) == Some(field.len()) {
            field = &field[1..field.len() - 1];
        }
        if self.is_null(field) {
            Cell::Null
        } else if field.is_empty() {
            self.empty(self.rules.empty)
        } else if self.dialect.backslash
            && self.tokens.some_escapes
            && field.contains(&self.dialect.escape_byte())
        {
            Cell::Text(match self.dialect.escape {
                Some(_) => self.unescape_csv(field, scratch),
                None => self.unescape(field, scratch),
            })
        } else {
            Cell::Text(field)
        }
    }

    #[inline(always)]
    fn empty(&self, meaning: EmptyFieldAs) -> Cell<'static> {
        match meaning {
            EmptyFieldAs::String if self.is_string => Cell::Text(b""),
            EmptyFieldAs::FieldDefault => Cell::Default,
            EmptyFieldAs::String | EmptyFieldAs::Null => Cell::Null,
        }
    }

    #[inline(always)]
    fn is_null(&self, text: &[u8]) -> bool {
        let rules = self.rules;
        text.len() == rules.null_display.len() && text == rules.null_display
            || rules.null_if_lengths != 0 && rules.is_null_if(text)
    }

    #[inline]
    fn quoted<'s>(&'s self, field: &'s [u8], quote: u8, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let mut content = match field {
            [_, content @ .., last] if *last == quote && self.is_plain(content, quote) => content,
            _ => {
                scratch.clear();
                self.unquote(&field[1..], quote, scratch);
                scratch
            }
        };
        if self.dialect.trim {
            content = content.trim_ascii();
        }
        if self.rules.allow_quoted_nulls && self.is_null(content)
            || self.rules.column_null_if.iter().any(|null| null == content)
        {
            Cell::Null
        } else if content.is_empty() {
            self.empty(self.rules.quoted_empty)
        } else {
            Cell::Text(content)
        }
    }

    #[inline(always)]
    fn is_plain(&self, content: &[u8], quote: u8) -> bool {
        match self.dialect.escape {
            Some(escape) => memchr::memchr2(quote, escape, content).is_none(),
            None => memchr::memchr(quote, content).is_none(),
        }
    }

    /// Resolves doubled quotes and escapes up to the closing quote. Whitespace may follow that quote; any other text makes the
    /// row an error.
    fn unquote(&self, mut rest: &[u8], quote: u8, out: &mut Vec<u8>) {
        let stops = [quote, self.dialect.escape.unwrap_or(quote)];
        loop {
            let at = copy_until(rest, stops, out);
            match rest.get(at + 1) {
                Some(next) if rest[at] != quote || *next == quote => {
                    out.push(*next);
                    rest = &rest[at + 2..];
                }
                _ => return,
            }
        }
    }

    /// Resolves the escapes of an unquoted CSV field. A backslash that escapes nothing is data. It shows that the writer did
    /// not escape the field, as in `\\host\share`, unless an escape also protects a delimiter, line break or quote.
    #[cold]
    fn unescape_csv<'s>(&self, field: &'s [u8], scratch: &'s mut Vec<u8>) -> &'s [u8] {
        scratch.clear();
        let (mut rest, mut has_stray, mut is_escaped) = (field, false, false);
        let escape = self.dialect.escape_byte();
        while let Some(at) = memchr::memchr(escape, rest) {
            scratch.extend_from_slice(&rest[..at]);
            rest = &rest[at + 1..];
            let Some(escaped) = self.dialect.escaped_bytes(rest) else {
                scratch.push(escape);
                has_stray = true;
                continue;
            };
            // A path may end before a quote: `cd "C:\logs\"`.
            let may_end_path = has_stray && rest[0] == self.dialect.quote.unwrap_or(b'"');
            is_escaped |= rest[0] != escape && !may_end_path;
            scratch.extend_from_slice(&rest[..escaped]);
            rest = &rest[escaped..];
        }
        scratch.extend_from_slice(rest);
        if has_stray && !is_escaped { field } else { scratch }
    }

    /// Resolves TSV escapes. A backslash before any other character is kept.
    #[cold]
    fn unescape<'s>(&self, mut rest: &[u8], scratch: &'s mut Vec<u8>) -> &'s [u8] {
        scratch.clear();
        while let Some(at) = memchr::memchr(b'\\', rest) {
            scratch.extend_from_slice(&rest[..at]);
            let Some(next) = rest.get(at + 1) else {
                rest = &rest[at..];
                break;
            };
            match next {
                b'b' => scratch.push(8),
                b'f' => scratch.push(12),
                b'r' => scratch.push(b'\r'),
                b'n' => scratch.push(b'\n'),
                b't' => scratch.push(b'\t'),
                b'0' => scratch.push(0),
                b'\\' | b'\'' => scratch.push(*next),
                _ if *next == self.dialect.delimiter[0] || *next == self.dialect.record_end => {
                    scratch.push(*next);
                }
                _ => scratch.extend_from_slice(&[b'\\', *next]),
            }
            rest = &rest[at + 2..];
        }
        scratch.extend_from_slice(rest);
        scratch
    }
}

impl Cells for CsvCells<'_> {
    const JSON_IS_VALID: bool = false;

    #[inline(always)]
    fn peek<'s>(&'s self) -> impl Fn(usize) -> PeekedField<'s> {
        let Self { bytes, dialect, tokens, rules, .. } = *self;
        let is_rewritten = dialect.trim || dialect.is_padded || dialect.backslash && tokens.some_escapes;
        let is_special = if is_rewritten { &[true; 256] } else { &rules.begins_special };
        let empty_is_null = self.is_null(b"") || matches!(self.empty(rules.empty), Cell::Null);
        let (field, quote) =
            (tokens.column(self.position, dialect.delimiter.len()), dialect.quote.unwrap_or(0));
        let has_plain_quotes = dialect.quote.is_some() && !tokens.some_escapes;
        #[inline(always)]
        move |row| {
            let (start, end) = field(row);
            match bytes.get(start..end as usize) {
                Some([]) if empty_is_null => PeekedField::Null,
                Some([first, ..]) if *first != quote && !is_special[usize::from(*first)] => {
                    PeekedField::Text(Padded::new(bytes, start..end as usize))
                }
                Some(&[open, first, .., close])
                    if has_plain_quotes
                        && open == quote
                        && close == quote
                        && !is_special[usize::from(first)] =>
                {
                    PeekedField::Text(Padded::new(bytes, start + 1..end as usize - 1))
                }
                _ => PeekedField::Other,
            }
        }
    }

    #[inline(always)]
    fn rows(&self) -> usize {
        self.tokens.rows()
    }

    #[inline(always)]
    fn text<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        let (start, end) = self.tokens.field(row, self.position, self.dialect.delimiter.len());
        if end == MISSING {
            // The options may allow a record to have fewer fields than the table.
            return Cell::Default;
        }
        self.resolve(self.dialect.without_padding(&self.bytes[start..end as usize], self.position), scratch)
    }

    #[inline(always)]
    fn json<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s> {
        self.text(row, scratch)
    }
}
