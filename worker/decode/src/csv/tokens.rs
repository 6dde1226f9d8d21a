//! Finds the field boundaries of many records at once.
//!
//! Works on 64 bytes at a time, using the masks from [`super::separators`]. Falls back to [`Dialect::walk`] for records with
//! unusual quoting, and for all records if the dialect needs it. Offsets are stored in one array with a row per
//! record, so a column is read with a stride.

use std::ops::Range;

use stevedore_types::{Error, Result};

use super::dialect::{Dialect, Ending};
use super::header::Header;
use super::report_lines::is_rule;
use super::separators::{Masks, Separators};

/// After a run of records that was not even (see [`Tokeniser::even`]), the fast path is skipped for this many runs.
const UNEVEN_RUNS: u8 = 8;

/// The end offset of a field that the record lacks.
pub(crate) const MISSING: u32 = u32::MAX;

/// An error that affects a whole record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The record has this unexpected number of fields.
    FieldCount(usize),
    /// A quoted field that started on this line is not closed.
    UnclosedQuote(u64),
    /// The field with this 0-based index has text after its closing quote.
    TextAfterQuote(usize),
    /// The fixed-width field with this 0-based index has text in the gap after it.
    TextInGap(usize),
}

impl Problem {
    /// Returns the row's error message. For a wrong field count, it omits the expected count.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::FieldCount(found) => format!("found {found} columns"),
            Self::UnclosedQuote(line) => format!(
                "unclosed quote: the quoted field that starts on line {line} is still open at the end of the file"
            ),
            Self::TextAfterQuote(field) => format!(
                "text after the closing quote of column {}; a quote inside a quoted field must be doubled",
                field + 1
            ),
            Self::TextInGap(field) => {
                format!("a value crosses the end of column {}; check FIELD_WIDTHS and FIELD_GAP", field + 1)
            }
        }
    }
}

/// How many fields a record must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FieldCount {
    /// The count shown in messages.
    pub(crate) fields: usize,
    /// Whether one extra field is accepted if it is empty, as with a trailing delimiter.
    open_end: bool,
    /// Whether one field fewer is accepted.
    one_less: bool,
}

impl FieldCount {
    pub(crate) fn exactly(fields: usize) -> Self {
        Self { fields, open_end: false, one_less: false }
    }

    /// Also accepts a trailing delimiter.
    pub(crate) fn or_open_end(fields: usize) -> Self {
        Self { open_end: true, ..Self::exactly(fields) }
    }

    /// Also accepts a record without the last field.
    pub(crate) fn or_one_less(fields: usize) -> Self {
        Self { one_less: true, ..Self::exactly(fields) }
    }

    /// Whether a different number of fields is accepted too.
    fn takes(self, fields: usize, last_is_empty: bool) -> bool {
        self.open_end && last_is_empty && fields == self.fields + 1
            || self.one_less && fields + 1 == self.fields
    }
}

/// The field offsets of a run of records.
#[derive(Debug)]
pub(crate) struct Tokens {
    /// For each record: its start minus the delimiter's length, then the end of each field.
    offsets: Vec<u32>,
    /// The distance between records in `offsets`. In an even run they overlap, because a line end also starts the next record.
    stride: usize,
    /// In an even run, 1 if there is a carriage return between each last field and its end offset.
    returns: u32,
    width: usize,
    expected: Option<FieldCount>,
    /// The physical line of each record.
    pub(crate) lines: Vec<u64>,
    /// Records with an error that affects the whole record.
    pub(crate) problems: Vec<(usize, Problem)>,
    /// Whether any field may contain a backslash escape or a doubled quote.
    pub(crate) some_escapes: bool,
    /// The range of the first comment that has as many fields as a record.
    pub(crate) comment_like_row: Option<Range<usize>>,
    /// The range of the last rule or repeated header.
    pub(crate) skipped: Option<Range<usize>>,
    /// A line of only delimiters that was skipped.
    pub(crate) empty_row: Option<Range<usize>>,
    /// Whether a record had more fields than were read.
    pub(crate) has_unread_fields: bool,
    /// Whether a record has fewer fields than are read.
    pub(crate) has_short_rows: bool,
}

impl Tokens {
    /// Allocates space for the first `width` fields of `rows` records.
    pub(crate) fn new(width: usize, expected: Option<FieldCount>, rows: usize) -> Self {
        Self {
            offsets: vec![0; (width + 1) * (rows + 1) + 64],
            stride: width + 1,
            returns: 0,
            width,
            expected,
            lines: Vec::with_capacity(rows),
            problems: Vec::new(),
            some_escapes: false,
            comment_like_row: None,
            skipped: None,
            empty_row: None,
            has_unread_fields: false,
            has_short_rows: false,
        }
    }

    pub(crate) fn rows(&self) -> usize {
        self.lines.len()
    }

    /// Returns the bounds of a field. The end is [`MISSING`] if the record lacks the field.
    #[inline(always)]
    pub(crate) fn field(&self, row: usize, position: usize, delimiter: usize) -> (usize, u32) {
        self.column(position, delimiter)(row)
    }

    /// Returns a function from a row to the bounds of its field at `position`.
    #[inline(always)]
    pub(crate) fn column(&self, position: usize, delimiter: usize) -> impl Fn(usize) -> (usize, u32) {
        let (offsets, stride) = (&self.offsets[position..], self.stride);
        let before_end = if position + 1 == self.width { self.returns } else { 0 };
        move |row| {
            (
                offsets[row * stride].wrapping_add(delimiter as u32) as usize,
                offsets[row * stride + 1] - before_end,
            )
        }
    }

    /// Writes the offsets of the set bits of the chunk at `base`, starting at index `at`, and returns their count. Always
    /// writes eight at a time, because the CPU cannot predict the count. The extra entries are overwritten later.
    #[inline(always)]
    fn write_ends(&mut self, at: usize, base: usize, mut bits: u64) -> usize {
        let count = bits.count_ones() as usize;
        for eight in self.offsets[at..at + 64].as_chunks_mut::<8>().0 {
            for end in eight {
                *end = base as u32 + bits.trailing_zeros();
                bits &= bits.wrapping_sub(1);
            }
            if bits == 0 {
                break;
            }
        }
        count
    }

    fn clear(&mut self) {
        self.lines.clear();
        self.problems.clear();
        self.has_unread_fields = false;
        self.has_short_rows = false;
        (self.some_escapes, self.stride, self.returns) = (false, self.width + 1, 0);
    }

    #[inline(always)]
    fn begin(&mut self, start: usize, delimiter: usize) -> usize {
        let at = self.lines.len() * (self.width + 1);
        self.offsets[at] = (start as u32).wrapping_sub(delimiter as u32);
        at + 1
    }

    #[inline(always)]
    fn end(&mut self, at: usize, fields: usize, last_is_empty: bool, line: u64) {
        if fields < self.width {
            self.offsets[at + fields..at + self.width].fill(MISSING);
            self.has_short_rows = true;
        }
        self.has_unread_fields |= fields > self.width + usize::from(last_is_empty);
        if let Some(expected) = self.expected
            && expected.fields != fields
            && !expected.takes(fields, last_is_empty)
        {
            self.problems.push((self.lines.len(), Problem::FieldCount(fields)));
        }
        self.lines.push(line);
    }
}

/// Walks the records of a block.
#[derive(Debug)]
pub(crate) struct Tokeniser<'a> {
    dialect: &'a Dialect,
    bytes: &'a [u8],
    at: usize,
    line: u64,
    has_several_fields: bool,
    /// Whether a line of only delimiters counts as blank.
    skips_empty_rows: bool,
    /// The number of runs until [`Tokeniser::even`] is tried again.
    uneven_runs: u8,
    header: Option<&'a Header>,
    /// The first line that has HEADER_PREFIX and differs from the header. Tokenizing ends there.
    changed_header: Option<u64>,
}

impl<'a> Tokeniser<'a> {
    /// Starts at the beginning of `bytes`, which must be a record start on physical line `line`. If records have several
    /// fields, a whitespace-only line counts as blank.
    pub(crate) fn new(dialect: &'a Dialect, bytes: &'a [u8], line: u64, has_several_fields: bool) -> Self {
        Self {
            dialect,
            bytes,
            at: 0,
            line,
            has_several_fields,
            skips_empty_rows: false,
            uneven_runs: 0,
            header: None,
            changed_header: None,
        }
    }

    /// Sets the header that later lines may repeat.
    pub(crate) fn below(self, header: Option<&'a Header>) -> Self {
        Self { header, ..self }
    }

    /// Treats lines of only delimiters as blank, if the dialect skips blank lines.
    pub(crate) fn skipping_empty_rows(self, is_wanted: bool) -> Self {
        let has_delimiters = self.has_several_fields && !self.dialect.delimiter.is_empty();
        Self { skips_empty_rows: is_wanted && has_delimiters && !self.dialect.has_blank_records, ..self }
    }

    /// Whether a line, without its last byte, has only delimiters and is skipped for that.
    fn is_empty_row(&self, line: &[u8]) -> bool {
        let delimiter = self.dialect.delimiter.as_slice();
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        self.skips_empty_rows
            && !line.is_empty()
            && line.chunks(delimiter.len()).all(|part| part == delimiter)
    }

    fn has_empty_row(&self, tokens: &Tokens) -> bool {
        let Dialect { delimiter, record_end, .. } = self.dialect;
        (0..tokens.rows()).any(|row| {
            let (start, _) = tokens.field(row, 0, delimiter.len());
            let rest = &self.bytes[start..];
            rest.first() == delimiter.first()
                && self.is_empty_row(&rest[..memchr::memchr(*record_end, rest).unwrap_or(rest.len())])
        })
    }

    /// Whether a record with only this field is a blank line to skip.
    #[inline(always)]
    fn is_blank(&self, start: usize, end: usize) -> bool {
        let is_white = || self.bytes[start..end].trim_ascii().is_empty();
        !self.dialect.has_blank_records && (start == end || self.has_several_fields && is_white())
    }

    /// The current offset.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// The physical line at the current offset.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// Checks that the whole block was read.
    ///
    /// # Errors
    /// Bad data if the file declares other fields halfway, as IIS does after a configuration change.
    pub(crate) fn finish(&self) -> Result<()> {
        let Some(line) = self.changed_header else { return Ok(()) };
        Err(Error::bad_data(format!("line {line} declares other fields than the first header"))
            .hint("split the file before that line, and load both parts"))
    }

    /// Replaces `tokens` with up to `rows` next records. Leaves it empty at the end of the block.
    pub(crate) fn fill(&mut self, tokens: &mut Tokens, rows: usize) {
        let start = (self.at, self.line, self.changed_header);
        self.fill_run(tokens, rows, self.dialect.needs_walking());
        // Only walking skips empty rows, so that the fast paths need not look for them.
        if self.skips_empty_rows && self.has_empty_row(tokens) {
            (self.at, self.line, self.changed_header) = start;
            self.fill_run(tokens, rows, true);
        }
    }

    fn fill_run(&mut self, tokens: &mut Tokens, rows: usize, needs_walking: bool) {
        tokens.clear();
        if !needs_walking && self.fill_even(tokens, rows) {
            return;
        }
        while tokens.rows() < rows && self.at < self.bytes.len() && self.changed_header.is_none() {
            let unusual = match self.dialect.quote {
                _ if needs_walking => true,
                Some(_) if self.dialect.backslash => self.many::<true, true>(tokens, rows),
                Some(_) => self.many::<true, false>(tokens, rows),
                None if self.dialect.backslash => self.many::<false, true>(tokens, rows),
                None => self.many::<false, false>(tokens, rows),
            };
            if unusual {
                self.one(tokens);
            }
        }
    }

    /// Returns whether the next records were an even run and were consumed.
    fn fill_even(&mut self, tokens: &mut Tokens, rows: usize) -> bool {
        let dialect = self.dialect;
        let takes_all =
            tokens.width > 1 && tokens.expected.is_none_or(|expected| expected.fields == tokens.width);
        if self.uneven_runs > 0 || !takes_all || !dialect.comment.is_empty() {
            self.uneven_runs = self.uneven_runs.saturating_sub(1);
            return false;
        }
        let is_even = match dialect.quote {
            Some(_) if dialect.backslash => self.even::<true, true>(tokens, rows),
            Some(_) => self.even::<true, false>(tokens, rows),
            None if dialect.backslash => self.even::<false, true>(tokens, rows),
            None => self.even::<false, false>(tokens, rows),
        };
        self.uneven_runs = if is_even { 0 } else { UNEVEN_RUNS };
        is_even
    }

    /// The fast path for an even run: each record is one line with exactly the expected fields, and all lines have the same
    /// ending. Consumes `rows` records or the rest of the block if they are even, and otherwise nothing. Separators are
    /// recorded first and checked afterwards, so no branch depends on where lines end.
    #[inline(never)]
    fn even<const QUOTES: bool, const BACKSLASH: bool>(&mut self, tokens: &mut Tokens, rows: usize) -> bool {
        let (dialect, bytes, width) = (self.dialect, self.bytes, tokens.width);
        let mut separators = Separators::<QUOTES, BACKSLASH>::new(dialect);
        let (mut base, mut fields, mut lines) = (self.at, 0, 0);
        let first = tokens.begin(base, 1);
        while fields < rows * width && base < bytes.len() {
            let masks = separators.next(dialect, bytes, base, &mut tokens.some_escapes);
            if masks.is_unusual || masks.ends != masks.line_ends {
                return false;
            }
            fields += tokens.write_ends(first + fields, base, masks.delimiters | masks.ends);
            lines += masks.ends.count_ones() as usize;
            base += 64;
        }
        if lines == 0 || lines != fields / width {
            return false;
        }
        // If the last separator of each record is a line end, then no other separator is.
        let mut endings = tokens.offsets[first..first + fields].chunks_exact(width).map(|ends| {
            let (start, end) = (ends[width - 2] as usize + 1, ends[width - 1] as usize);
            (bytes[end] == dialect.record_end).then(|| end - dialect.field_end(bytes, start, end))
        });
        let Some(Some(returns)) = endings.next() else { return false };
        let taken = lines.min(rows);
        let next = tokens.offsets[taken * width].wrapping_add(1) as usize;
        if !endings.all(|ending| ending == Some(returns)) || taken < rows && next < bytes.len() {
            return false;
        }
        (tokens.stride, tokens.returns) = (width, returns as u32);
        tokens.lines.extend(self.line..self.line + taken as u64);
        (self.at, self.line) = (next, self.line + taken as u64);
        true
    }

    /// Consumes records until there are `rows` or the block ends. Returns true if it stopped at a record that needs
    /// [`Tokeniser::one`].
    #[inline(always)]
    fn many<const QUOTES: bool, const BACKSLASH: bool>(&mut self, tokens: &mut Tokens, rows: usize) -> bool {
        let dialect = self.dialect;
        let bytes = self.bytes;
        let width = tokens.width;
        if dialect.is_comment(&bytes[self.at..]) {
            return true;
        }

        let mut record_start = self.at;
        let mut record_line = self.line;
        let mut slot = tokens.begin(record_start, 1);
        let mut field_start = record_start;
        let mut fields = 0;
        let mut line = self.line;

        let mut separators = Separators::<QUOTES, BACKSLASH>::new(dialect);
        let mut base = self.at;
        while base < bytes.len() {
            let Masks { mut delimiters, mut line_ends, ends, is_unusual } =
                separators.next(dialect, bytes, base, &mut tokens.some_escapes);
            while delimiters | line_ends != 0 {
                // Find the next line end and the delimiters before it, or all delimiters if there is no line end.
                let bit = line_ends.isolate_lowest_one();
                let before = delimiters & bit.wrapping_sub(1);
                let first = slot + fields.min(width);
                let count = tokens.write_ends(first, base, before);
                let behind_last = tokens.offsets[first + count - 1].wrapping_add(1) as usize;
                field_start = std::hint::select_unpredictable(count > 0, behind_last, field_start);
                fields += count;
                if bit == 0 {
                    break;
                }
                (delimiters, line_ends) = (delimiters ^ before, line_ends ^ bit);
                let at = base + bit.trailing_zeros() as usize;
                line += 1;
                if ends & bit == 0 {
                    continue;
                }
                let end = dialect.field_end(bytes, field_start, at);
                if fields != 0 || !self.is_blank(record_start, end) {
                    if fields < width {
                        tokens.offsets[slot + fields] = end as u32;
                    }
                    tokens.end(slot, fields + 1, end == field_start, record_line);
                    if tokens.rows() == rows {
                        self.at = at + 1;
                        self.line = line;
                        return false;
                    }
                }
                record_start = at + 1;
                record_line = line;
                field_start = record_start;
                fields = 0;
                if dialect.is_comment(&bytes[record_start..]) {
                    self.at = record_start;
                    self.line = record_line;
                    return true;
                }
                slot = tokens.begin(record_start, 1);
            }
            if is_unusual {
                self.at = record_start;
                self.line = record_line;
                return true;
            }
            base += 64;
        }
        self.at = record_start;
        self.line = record_line;
        // The last record has no terminator. If it also has an unclosed quote, `one` reports that.
        record_start < bytes.len()
    }

    /// Whether a record is an empty row, a rule or a repeated header that is skipped.
    fn skips(&mut self, record: Range<usize>, tokens: &mut Tokens) -> bool {
        let (dialect, text) = (self.dialect, &self.bytes[record.clone()]);
        let text = dialect.without_line_end(text);
        if self.is_empty_row(text) {
            tokens.empty_row = Some(record);
            return true;
        }
        let repeats = || self.header.is_some_and(|header| header.is_repeated_by(text));
        if self.header.is_some() && dialect.after_header_prefix(text).is_some() {
            self.changed_header = (!repeats()).then_some(self.line);
            return true;
        }
        let is_skipped = dialect.skips_rules && is_rule(text, &dialect.delimiter)
            || dialect.skips_repeated_headers && repeats();
        if is_skipped {
            tokens.skipped = Some(record);
        }
        is_skipped
    }

    /// Consumes one record by walking it.
    fn one(&mut self, tokens: &mut Tokens) {
        let start = self.at;
        let slot = tokens.begin(start, self.dialect.delimiter.len());
        // Track the start and end of the last field, and where the next one would start.
        let (mut fields, mut last, mut next) = (0, (start, start), start);
        let record = self.dialect.walk(self.bytes, start, |end| {
            if fields < tokens.width {
                tokens.offsets[slot + fields] = end as u32;
            }
            fields += 1;
            last = (next, end);
            next = end + self.dialect.delimiter.len();
        });
        tokens.some_escapes = true;
        if self.skips(start..record.next, tokens) {
            if self.changed_header.is_none() {
                (self.at, self.line) = (record.next, self.line + record.lines());
            }
            return;
        }
        self.at = record.next;
        if let Ending::Quoted(open) = record.ending {
            let line = self.line + self.dialect.count_lines(&self.bytes[start..open]);
            tokens.problems.push((tokens.rows(), Problem::UnclosedQuote(line)));
        }
        if let Some(field) = record.malformed_field {
            let problem =
                if self.dialect.fixed.is_some() { Problem::TextInGap } else { Problem::TextAfterQuote };
            tokens.problems.push((tokens.rows(), problem(field)));
        }
        if fields > 1 || fields == 1 && !self.is_blank(start, last.1) {
            tokens.end(slot, fields, last.0 == last.1, self.line);
        } else if fields == 0
            && tokens.comment_like_row.is_none()
            && self.dialect.header_prefix.is_empty()
            && let Some(expected) = tokens.expected.filter(|expected| expected.fields > 1)
        {
            let delimiters =
                memchr::memmem::find_iter(&self.bytes[start..record.next], &self.dialect.delimiter);
            tokens.comment_like_row =
                (delimiters.count() + 1 == expected.fields).then_some(start..record.next);
        }
        self.line += record.lines();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use stevedore_types::file_format::{FileFormat, FormatKind};

    use super::*;
    use crate::cells::{Cell, Cells, PeekedField};
    use crate::csv::cells::{CsvCells, FieldRules};
    use crate::csv::dialect::CarriageReturn;

    type Rows = Vec<(u64, Vec<(usize, u32)>)>;

    fn tokens(
        dialect: &Dialect,
        bytes: &[u8],
        rows: usize,
        several: bool,
        walk: bool,
    ) -> (Rows, Vec<(usize, Problem)>) {
        tokens_of(Tokens::new(4, Some(FieldCount::exactly(2)), rows), dialect, bytes, rows, several, walk)
    }

    fn tokens_of(
        mut tokens: Tokens,
        dialect: &Dialect,
        bytes: &[u8],
        rows: usize,
        several: bool,
        walk: bool,
    ) -> (Rows, Vec<(usize, Problem)>) {
        let width = tokens.width;
        let mut tokeniser = Tokeniser::new(dialect, bytes, 1, several);
        let (mut all, mut problems) = (Vec::new(), Vec::new());
        loop {
            if walk {
                tokens.clear();
                while tokens.rows() < rows && tokeniser.at < bytes.len() {
                    tokeniser.one(&mut tokens);
                }
            } else {
                tokeniser.fill(&mut tokens, rows);
            }
            if tokens.rows() == 0 {
                return (all, problems);
            }
            assert!(tokens.rows() == rows || tokeniser.at == bytes.len());
            problems.extend(tokens.problems.iter().map(|(row, problem)| (row + all.len(), *problem)));
            for row in 0..tokens.rows() {
                // The start of a field after a missing one is meaningless.
                let mut fields: Vec<_> =
                    (0..width).map(|f| tokens.field(row, f, dialect.delimiter.len())).collect();
                fields.iter_mut().filter(|f| f.1 == MISSING).for_each(|f| f.0 = 0);
                all.push((tokens.lines[row], fields));
            }
        }
    }

    fn csv(change: impl FnOnce(&mut FileFormat)) -> Dialect {
        let mut format = FileFormat::defaults(FormatKind::Csv);
        change(&mut format);
        Dialect::new(&format)
    }

    #[test]
    fn fields_lines_and_problems() {
        let text = b"a,b\n \t\n\"x\ny\",\"q\"\"r\"\r\n1\n5\" pipe,\"a\"b,c\n,\nu,\"open\n";
        let (rows, problems) = tokens(&csv(|_| ()), text, 100, true, false);
        let fields: Vec<Vec<&str>> = rows
            .iter()
            .map(|(_, f)| {
                f.iter()
                    .filter(|f| f.1 != MISSING)
                    .map(|f| std::str::from_utf8(&text[f.0..f.1 as usize]).unwrap())
                    .collect()
            })
            .collect();
        assert_eq!(
            fields,
            [
                vec!["a", "b"],
                vec!["\"x\ny\"", "\"q\"\"r\""],
                vec!["1"],
                vec!["5\" pipe", "\"a\"b", "c"],
                vec!["", ""],
                vec!["u", "\"open\n"],
            ]
        );
        assert_eq!(rows.iter().map(|r| r.0).collect::<Vec<_>>(), [1, 3, 5, 6, 7, 8]);
        assert_eq!(
            problems,
            [
                (2, Problem::FieldCount(1)),
                (3, Problem::TextAfterQuote(1)),
                (3, Problem::FieldCount(3)),
                (5, Problem::UnclosedQuote(8))
            ]
        );
    }

    #[test]
    fn only_lines_that_are_alike_are_an_even_run() {
        let is_even = |text: &str| {
            Tokeniser::new(&csv(|_| ()), text.as_bytes(), 1, true).fill_even(&mut Tokens::new(2, None, 9), 9)
        };
        assert_eq!(["a,b\n,\n", "a,\"b,\"\"\"\r\n,\r\n"].map(is_even), [true; 2]);
        let uneven = ["a,b\r\nc,d\n", "a\nb,c,d\n", "a\nb\n", "a,\"\n\"\n", "a,b\nc,d", "a,5\"\n", "a,b\n\n"];
        assert_eq!(uneven.map(is_even), [false; 7]);
    }

    proptest! {
        #[test]
        fn peeking_and_resolving_a_field_agree(
            fields in proptest::collection::vec((
                proptest::sample::select(vec![
                    "", "a", "\"a\"", "\"\"", "\" a,\nb \"", "\"NA\"", "\"longer text without any\"", "\"q\"\"r\"", "\"\\\\\"",
                    "\"a\" ", "\"a\"b\"", "\0a\0",
                ]),
                proptest::sample::select(vec![",", "\n", "\r\n"]),
            ), 0..8),
            offset in 0usize..64, escape: bool, unquoted: bool, trim: bool, quoted_nulls: bool,
        ) {
            let mut text = "x".repeat(offset) + ",";
            text.extend(fields.into_iter().flat_map(<[&str; 2]>::from));
            let mut format = FileFormat::defaults(FormatKind::Csv);
            (format.escape, format.quoting_disabled, format.trim_space) = (escape.then_some('\\'), unquoted, trim);
            (format.null_if, format.allow_quoted_nulls) = (vec!["NA".to_owned()], quoted_nulls);
            let (bytes, dialect, rules) = (text.as_bytes(), &Dialect::new(&format), &FieldRules::new(&format));
            let mut tokens = Tokens::new(2, None, 9);
            Tokeniser::new(dialect, bytes, 1, true).fill(&mut tokens, 9);
            for (row, position) in (0..tokens.rows()).flat_map(|row| [(row, 0), (row, 1)]) {
                let cells = CsvCells { bytes, tokens: &tokens, dialect, rules, position, is_string: true };
                if let PeekedField::Text(peeked) = cells.peek()(row) {
                    prop_assert!(matches!(cells.text(row, &mut Vec::new()), Cell::Text(text) if text == peeked.bytes()));
                }
            }
        }

        #[test]
        fn even_runs_and_walking_agree(
            fields in proptest::collection::vec(proptest::sample::select(vec![
                "", "a", " ", "longer text without any", "\"q\"\"r\"", "\\N", "\"\\,\"",
            ]), 0..200),
            flaws in proptest::collection::vec(
                (any::<proptest::sample::Index>(), proptest::sample::select(vec![",", "\n", "\r", "\r\n", "\"", "\\"])), 0..3,
            ),
            width in 2usize..6, rows in 1usize..20, tsv: bool, crlf: bool, escape: bool,
            carriage_return in proptest::sample::select(vec![CarriageReturn::None, CarriageReturn::Optional, CarriageReturn::Required]),
        ) {
            let mut text: String = fields.chunks(width).map(|row| row.join(",") + if crlf { "\r\n" } else { "\n" }).collect();
            for (place, flaw) in flaws {
                text.insert_str(place.index(text.len() + 1), flaw);
            }
            let mut format = FileFormat::defaults(if tsv { FormatKind::Tsv } else { FormatKind::Csv });
            format.field_delimiter = ",".into();
            format.escape = escape.then_some('\\');
            let mut dialect = Dialect::new(&format);
            dialect.carriage_return = carriage_return;
            let [by_masks, walked] = [false, true].map(|walk| {
                let room = Tokens::new(width, Some(FieldCount::or_open_end(width)), rows);
                tokens_of(room, &dialect, text.as_bytes(), rows, true, walk)
            });
            prop_assert_eq!(by_masks, walked);
        }

        #[test]
        fn masks_and_walking_agree(
            pieces in proptest::collection::vec(proptest::sample::select(vec![
                "a", "bc", ",", ",", "\n", "\r\n", "\r", "\"", "\"", "\"\"", "\\", " ", ";", "longer text without any", "ü",
                "\",", "\"\r\n", "\n\"", "\n#", "\n##",
            ]), 0..200),
            escape: bool, unquoted: bool, trim: bool, strict: bool, tsv: bool, whole_lines: bool, several: bool, rows in 1usize..50,
            comment in proptest::sample::select(vec!["", "", "#", "##"]),
        ) {
            let text = pieces.concat();
            let mut dialect = if tsv {
                let mut format = FileFormat::defaults(FormatKind::Tsv);
                format.field_delimiter = if whole_lines { "" } else { "," }.into();
                Dialect::new(&format)
            } else {
                csv(|f| {
                    f.escape = escape.then_some('\\');
                    f.trim_space = trim;
                    f.quoting_disabled = unquoted;
                    if whole_lines { f.field_delimiter = String::new(); }
                })
            };
            dialect.comment = comment.into();
            if strict { dialect.carriage_return = CarriageReturn::Required; }
            prop_assert_eq!(
                tokens(&dialect, text.as_bytes(), rows, several, false),
                tokens(&dialect, text.as_bytes(), rows, several, true)
            );
        }
    }
}
