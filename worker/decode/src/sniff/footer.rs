//! Detects totals, trailers and row counts below a table.
//!
//! The result is a FOOTER_PATTERN, never a number of lines, because the format is also applied to files without a footer. A
//! last line that may be a damaged or unusual row is not a footer.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;

use super::cells::{Class, class};
use super::records::{Record, records};
use super::table_top::text;
use super::title::is_typed;
use super::{SniffResult, option_text, set};
use crate::blocks::{footer_regex, guess_record_start};
use crate::csv::report_lines::{
    footer_pattern, is_row_count, is_rule, is_total_label, is_trailer_label, starts_like_footer,
};
use crate::errors::cut;
use crate::sniff::guesses::guess;

/// The number of trailing bytes of a file that [`detect_footer`] uses.
pub const TAIL_BYTES: usize = 16 << 10;
/// The maximum number of lines in a detected footer.
const MAX_LINES: usize = 12;

/// Completes the detection of an uncompressed file that is larger than the sample, from its last bytes.
pub fn detect_footer(found: &mut SniffResult, tail: &[u8]) {
    found.notes.extend(Note::texts(of_tail(&mut found.format, tail)));
}

pub(super) fn of_tail(format: &mut FileFormat, tail: &[u8]) -> Vec<Note> {
    let mut notes = Vec::new();
    if let Some(encoding) = encoding_rs::Encoding::for_label(format.encoding.as_bytes()) {
        detect_in_tail(format, &encoding.decode(tail).0, &mut notes);
    }
    notes
}

/// Like [`detect`], for text that ends a file and may start anywhere.
pub(super) fn detect_in_tail(format: &mut FileFormat, text: &str, notes: &mut Vec<Note>) {
    detect(format, &last_records(format, text), false, notes);
}

fn last_records<'a>(format: &FileFormat, text: &'a str) -> Vec<Record<'a>> {
    let text = &text[text.floor_char_boundary(text.len().saturating_sub(TAIL_BYTES))..];
    let start = guess_record_start(format, text.as_bytes(), text.len() / 4);
    let found = records(format, start.and_then(|at| text.get(at..)).unwrap_or_default(), true, usize::MAX);
    if found.is_unclosed { Vec::new() } else { found.records }
}

/// If `tail` ends with a possible footer, returns a line of it and the option that skips it.
pub(crate) fn unskipped_footer(format: &FileFormat, tail: &str) -> Option<(String, String)> {
    // Most files are not worth parsing.
    tail.lines().rev().take(MAX_LINES).find(|line| has_footer_label(line))?;
    let (table, mut format) = (last_records(format, tail), format.clone());
    let lines = detect(&mut format, &table, false, &mut Vec::new());
    let first = table[table.len() - lines..].iter().find(|record| !is_spacer(record)).or(table.last())?;
    let option =
        if lines > 0 { option_text(&format, "FOOTER_PATTERN") } else { total_option(&format, first)? };
    Some((cut(first.text.trim()).into_owned(), option))
}

fn has_footer_label(line: &str) -> bool {
    starts_like_footer(line) || line.split([',', ';', '|', '\t']).next().is_some_and(is_trailer_label)
}

/// Returns the number of footer records in `table`, which ends a file. Sets FOOTER_PATTERN unless the footer is stated.
pub(super) fn detect(
    format: &mut FileFormat,
    table: &[Record<'_>],
    is_whole_table: bool,
    notes: &mut Vec<Note>,
) -> usize {
    let [top, .., last] = table else { return 0 };
    if format.is_explicit("SKIP_FOOTER") || format.is_explicit("FOOTER_PATTERN") {
        let pattern = footer_regex(&format.footer_pattern).ok().flatten();
        let is_skipped = |record: &&Record<'_>| {
            last.line - record.line < format.skip_footer
                || pattern.as_ref().is_some_and(|pattern| pattern.is_match(record.text.as_bytes()))
        };
        return table[1..].iter().rev().take_while(is_skipped).count();
    }
    if !format.has_fields() {
        return 0;
    }
    let starts_footer = |start: &usize| {
        let (above, footer) = table.split_at(*start);
        Body { top, rows: &above[1..], is_whole_table }.is_followed_by(footer)
    };
    let Some(start) = (table.len().saturating_sub(MAX_LINES).max(1)..table.len()).find(starts_footer) else {
        notes.extend(total_option(format, last).map(|option| {
            let line = last.shown();
            Note::suggesting(
                Code::POSSIBLE_TOTAL,
                &option,
                format!(
                    "the last line ('{line}') may be data and is not skipped; if it is a total, use {option}"
                ),
            )
        }));
        return 0;
    };
    let footer = &table[start..];
    let mut patterns: Vec<String> = footer.iter().filter_map(|record| footer_pattern(record.text)).collect();
    patterns.dedup();
    format.footer_pattern = patterns.join("|");
    set(format, "FOOTER_PATTERN");
    let shown = cut(footer.iter().find(|record| !is_spacer(record)).unwrap_or(last).text.trim());
    notes.push(guess(
        "SKIP_FOOTER = 0",
        match footer.len() {
            1 => format!("the last line ('{shown}') is skipped as a footer; use SKIP_FOOTER = 0 to read it"),
            n => format!(
                "the last {n} lines ('{shown}') are skipped as a footer; use SKIP_FOOTER = 0 to read them"
            ),
        },
    ));
    footer.len()
}

/// Removes the last lines if they start like a footer, so that they do not distort the detection of a small table.
pub(super) fn without_likely_footer(text: &str) -> &str {
    let lines = text.split_inclusive('\n');
    let most = lines.clone().take(MAX_LINES + 2).count().saturating_sub(2);
    let footer = lines
        .rev()
        .take(most)
        .take_while(|line| line.trim_matches(['\r', '\n']).is_empty() || has_footer_label(line));
    &text[..text.len() - footer.map(str::len).sum::<usize>()]
}

/// The option that skips a last row that is labeled as a total, but could be data.
fn total_option(format: &FileFormat, last: &Record<'_>) -> Option<String> {
    last.cells.iter().find(|cell| !cell.is_empty()).filter(|cell| is_total_label(&cell.text()))?;
    let format = FileFormat { footer_pattern: footer_pattern(last.text)?, ..format.clone() };
    Some(option_text(&format, "FOOTER_PATTERN"))
}

/// A rule, or an empty row of a spreadsheet.
fn is_spacer(record: &Record<'_>) -> bool {
    record.filled() == 0 || is_rule(record.text.as_bytes(), b",;|\t")
}

/// The records above a possible footer.
struct Body<'a> {
    /// The first record, which may be a header.
    top: &'a Record<'a>,
    rows: &'a [Record<'a>],
    is_whole_table: bool,
}

impl Body<'_> {
    fn is_followed_by(&self, footer: &[Record<'_>]) -> bool {
        let last = self.rows.last().unwrap_or(self.top);
        let next_line = last.line + last.text.lines().count() as u64;
        let lines = || footer.iter().filter(|record| !is_spacer(record));
        let is_excluded = |record: &Record<'_>| self.excludes(record, record.line > next_line);
        // A block of remarks may include a bare title or name.
        let is_remark = |record: &Record<'_>| {
            footer[0].line > next_line
                && record.cells.len() == 1
                && last.cells.len() > 2
                && footer_pattern(record.text).is_some()
        };
        lines().any(is_excluded) && lines().all(|record| is_excluded(record) || is_remark(record))
    }

    /// Whether the record cannot be a row. `is_apart` means that it does not directly follow the rows.
    fn excludes(&self, record: &Record<'_>, is_apart: bool) -> bool {
        if is_row_count(record.text) {
            return true;
        }
        let column = record.cells.iter().take_while(|cell| cell.is_empty()).count();
        let label = text(record, column);
        if self.rows.is_empty()
            || self.top.cells.len() < 2
            || record.text == self.top.text
            || class(&label) != Class::Text
            || footer_pattern(record.text).is_none()
            || self.rows.iter().any(|row| text(row, column) == label)
        {
            return false;
        }
        let is_short = self.rows.iter().all(|row| record.cells.len() < row.cells.len());
        let is_sparse =
            2 * self.rows.iter().filter(|row| record.filled() < row.filled()).count() >= self.rows.len();
        let lacks_key = column > 0 && self.rows.iter().all(|row| !text(row, 0).is_empty());
        let is_misplaced = is_typed(self.rows, column);
        if is_total_label(&label) {
            is_short || is_misplaced || lacks_key || self.adds_up_to(record)
        } else if is_trailer_label(&label) {
            is_short
                || is_sparse && (is_misplaced || lacks_key)
                || is_misplaced && label.eq_ignore_ascii_case("trailer")
        } else if starts_like_footer(record.text) {
            is_misplaced && (is_sparse || is_apart)
                || is_short && (is_apart || label.contains(':'))
                || is_sparse && lacks_key && self.adds_up_to(record)
        } else {
            let is_sentence = record.filled() == 1 && label.split_whitespace().count() > 2;
            is_apart && (is_short && (is_misplaced || is_sentence) || is_misplaced && is_sentence)
        }
    }

    /// Whether a number in the record is the sum of its column, or exceeds the sum if only the last rows are known.
    fn adds_up_to(&self, record: &Record<'_>) -> bool {
        let is_sum = |column: usize, decimal: char| {
            let number = |record: &Record<'_>| {
                let mut digits = text(record, column).into_owned();
                let sign = if digits.contains(['-', '(']) { -1.0 } else { 1.0 };
                digits.retain(|c| c.is_alphanumeric() || c == decimal);
                digits.replace(decimal, ".").parse::<f64>().ok().map(|number| sign * number)
            };
            let terms: Vec<f64> = self.rows.iter().chain([self.top]).filter_map(number).collect();
            let sum: f64 = terms.iter().sum();
            number(record).filter(|_| terms.len() > 1 && sum != 0.0).is_some_and(|total| {
                if self.is_whole_table { (total - sum).abs() < 0.005 } else { total / sum >= 1.0 }
            })
        };
        (0..record.cells.len()).any(|column| is_sum(column, '.') || is_sum(column, ','))
    }
}
