//! Parses the first records of a text with a candidate format, and collects evidence on whether that format is right.

use std::borrow::Cow;

use stevedore_types::file_format::FileFormat;

use super::cells::{Class, class};
use crate::csv::dialect::{Dialect, Ending};
use crate::csv::header::comparable;
use crate::csv::report_lines::is_rule;
use crate::errors::cut;

/// If a record has more line breaks than this, its quote is assumed not to open a field.
const MAX_INNER_LINES: u64 = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cell<'a> {
    /// The raw text, including quotes but without surrounding whitespace.
    raw: &'a str,
    /// The same with that whitespace.
    pub(super) written: &'a str,
    quote: Option<char>,
    /// Whether the whole field is quoted.
    is_quoted: bool,
    has_inner_quotes: bool,
    class: Class,
}

/// Inner quotes must be doubled or escaped. Any other quote means that the field ended earlier.
fn is_enclosed(inner: &str, quote: char, escape: Option<char>) -> bool {
    let mut chars = inner.chars();
    while let Some(c) = chars.next() {
        if Some(c) == escape {
            chars.next();
        } else if c == quote && chars.next() != Some(quote) {
            return false;
        }
    }
    true
}

impl<'a> Cell<'a> {
    fn new(written: &'a str, quote: Option<char>, escape: Option<char>) -> Self {
        let raw = written.trim_ascii();
        let mut cell =
            Self { raw, written, quote, is_quoted: false, has_inner_quotes: false, class: Class::Empty };
        let mut inner = raw.chars();
        if let Some(quote) = quote.filter(|_| inner.next() == quote && inner.next_back() == quote) {
            cell.has_inner_quotes = inner.as_str().contains(quote);
            cell.is_quoted = !cell.has_inner_quotes || is_enclosed(inner.as_str(), quote, escape);
        }
        Self { class: class(&cell.text()), ..cell }
    }

    /// The text between the quotes, if the whole field is quoted.
    #[inline]
    fn inner(self) -> Option<&'a str> {
        let length = self.quote.filter(|_| self.is_quoted)?.len_utf8();
        self.raw.get(length..self.raw.len() - length)
    }

    pub(super) fn is_quoted(self) -> bool {
        self.is_quoted
    }

    pub(super) fn class(self) -> Class {
        self.class
    }

    /// Whether the field has a quote that neither opens nor closes it.
    pub(super) fn is_broken(self) -> bool {
        !self.is_quoted && self.quote.is_some() && self.raw.chars().next() == self.quote
    }

    /// The content without quotes.
    #[inline]
    pub(super) fn text(self) -> Cow<'a, str> {
        match (self.inner(), self.quote) {
            (Some(inner), Some(quote)) if self.has_inner_quotes => {
                Cow::Owned(inner.replace(&format!("{quote}{quote}"), &quote.to_string()))
            }
            (Some(inner), _) => Cow::Borrowed(inner),
            (None, _) => Cow::Borrowed(self.raw),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.raw.is_empty() || self.inner().is_some_and(str::is_empty)
    }
}

/// A non-empty record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record<'a> {
    /// The 1-based physical line on which it starts.
    pub(super) line: u64,
    /// The number of records before it, as SKIP_HEADER counts them: with empty lines and comments.
    pub(super) position: u64,
    pub(super) cells: Vec<Cell<'a>>,
    /// The record as written, without its delimiter.
    pub(super) text: &'a str,
}

impl Record<'_> {
    /// Whether SKIP_REPEATED_HEADERS would skip this record.
    pub(super) fn repeats(&self, header: &Record<'_>) -> bool {
        comparable(self.text.as_bytes()) == comparable(header.text.as_bytes())
    }

    /// Whether the fields are equal, apart from the whitespace around them.
    pub(super) fn has_cells_of(&self, other: &Record<'_>) -> bool {
        self.cells.iter().map(|cell| cell.raw).eq(other.cells.iter().map(|cell| cell.raw))
    }

    pub(super) fn class(&self, column: usize) -> Class {
        self.cells.get(column).map_or(Class::Empty, |cell| cell.class)
    }

    /// The number of fields that are not empty.
    pub(super) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// Formats the fields for a message.
    pub(super) fn shown(&self) -> String {
        let texts: Vec<_> =
            self.cells.iter().filter(|cell| !cell.is_empty()).map(|cell| cell.text()).collect();
        cut(&texts.join(", ")).into_owned()
    }

    /// The number of fields, ignoring an empty last one, because many writers end each line with a delimiter.
    pub(super) fn width(&self) -> usize {
        match self.cells.split_last() {
            Some((last, rest)) if !rest.is_empty() && last.raw.is_empty() => rest.len(),
            _ => self.cells.len(),
        }
    }
}

/// The first records of a text, up to a limit.
#[derive(Debug, Default)]
pub(super) struct Records<'a> {
    pub(super) records: Vec<Record<'a>>,
    /// Whether a quoted field is not closed where expected.
    pub(super) is_unclosed: bool,
}

/// Splits the text as the decoders do. Drops the last record unless the text is the whole file.
pub(super) fn records<'a>(format: &FileFormat, text: &'a str, is_whole: bool, most: usize) -> Records<'a> {
    let dialect = Dialect::new(format);
    let (separator, quote) = (dialect.delimiter.len(), dialect.quote.map(char::from));
    let mut found = Records::default();
    let (mut at, mut line, mut position) = (0, 1, 0);
    while at < text.len() && found.records.len() < most {
        let mut cells = Vec::with_capacity(found.records.last().map_or(0, |last| last.cells.len()));
        let mut from = at;
        let record = dialect.walk(text.as_bytes(), at, |end| {
            cells.push(Cell::new(
                text.get(from..end).unwrap_or_default(),
                quote,
                dialect.escape.map(char::from),
            ));
            from = end + separator;
        });
        if record.inner_lines > MAX_INNER_LINES || matches!(record.ending, Ending::Quoted(_)) && is_whole {
            found.is_unclosed = true;
            break;
        }
        if record.ending != Ending::Delimiter && !is_whole {
            break;
        }
        let is_blank = cells.iter().all(|cell| cell.raw.is_empty()) && cells.len() == 1;
        let text = text.get(at..from.saturating_sub(separator)).unwrap_or_default();
        let is_skipped = cells.is_empty()
            || dialect.skips_rules && is_rule(text.as_bytes(), &dialect.delimiter)
            || dialect.after_header_prefix(text.as_bytes()).is_some();
        if !is_blank && !is_skipped {
            found.records.push(Record { line, position, cells, text });
        }
        line += record.inner_lines + 1;
        position += 1;
        at = record.next;
    }
    found
}

/// What precedes a text in its file. The counts differ if a quoted field has a line break.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Above {
    pub(super) records: u64,
    pub(super) lines: u64,
}

impl Above {
    /// The record's line in the file.
    pub(super) fn line_of(self, record: &Record<'_>) -> u64 {
        self.lines + record.line
    }

    /// The SKIP_HEADER that makes the record the first one.
    pub(super) fn records_before(self, record: &Record<'_>) -> u64 {
        self.records + record.position
    }
}

/// Each record that SKIP_HEADER can skip, with its delimiter.
pub(super) fn skippable<'a>(format: &FileFormat, text: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
    let (dialect, mut rest) = (Dialect::new(format), text);
    std::iter::from_fn(move || {
        let length = (!rest.is_empty()).then(|| dialect.walk(rest.as_bytes(), 0, |_| ()).next)?;
        let record;
        (record, rest) = rest.split_at_checked(length)?;
        Some(record)
    })
}

/// Skips `count` records as the reader does, and returns the rest.
pub(super) fn skip<'a>(format: &FileFormat, text: &'a str, count: u64) -> (Above, &'a str) {
    let skipped = skippable(format, text).take(usize::try_from(count).unwrap_or(usize::MAX));
    let (head, rest) = text.split_at(skipped.map(str::len).sum());
    (Above { records: count, lines: Dialect::new(format).count_lines(head.as_bytes()) }, rest)
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::FormatKind;

    use super::*;

    #[test]
    fn records_know_their_lines_and_cells_their_quotes() {
        let text = "a,\"b \"\"c\"\"\"\n\n\"x\ny\", \"z\"w\n1,2,\n3";
        let found = records(&FileFormat::defaults(FormatKind::Csv), text, false, 10);
        let shown: Vec<(u64, usize, Vec<String>)> = found
            .records
            .iter()
            .map(|r| (r.line, r.width(), r.cells.iter().map(|cell| cell.text().into_owned()).collect()))
            .collect();
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        assert_eq!(
            shown,
            [
                (1, 2, texts(&["a", "b \"c\""])),
                (3, 2, texts(&["x\ny", "\"z\"w"])),
                (5, 2, texts(&["1", "2", ""]))
            ]
        );
        assert!(found.records.get(1).is_some_and(|r| r.cells.iter().any(|cell| cell.is_broken())));
        assert!(records(&FileFormat::defaults(FormatKind::Csv), "a,\"b\nc", true, 10).is_unclosed);
    }
}
