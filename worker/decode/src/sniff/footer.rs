//! Detects totals, trailers and row counts below a table.
//!
//! The result is a FOOTER_PATTERN, never a number of lines, because the format is also applied to files without a footer. A
//! last line that may be a damaged or unusual row is not a footer.

use std::ops::Range;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::remedy;

use super::cells::{Class, class};
use super::records::{Record, records};
use super::table_top::text;
use super::title::{has_words, is_typed};
use super::{option_text, set};
use crate::blocks::{footer_regex, guess_record_start};
use crate::csv::report_lines::{
    exact_footer_pattern, footer_pattern, is_qualified_total, is_row_count, is_rule, is_total_label,
    is_trailer_label, mentions_total, starts_like_footer, starts_with_total_label,
};
use crate::errors::cut;
use crate::sniff::guesses::{doubt, guess};

/// The number of trailing bytes of a file that [`detect_footer`] uses.
pub const TAIL_BYTES: usize = 16 << 10;
/// The maximum number of lines in a detected footer.
const MAX_LINES: usize = 12;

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

fn records_of_tail<'a>(format: &FileFormat, tail: &'a str, is_whole_table: bool) -> Vec<Record<'a>> {
    if is_whole_table { records(format, tail, true, usize::MAX).records } else { last_records(format, tail) }
}

/// Returns a line of the skipped `footer` that looks like the rows in `tail`, and that FOOTER_PATTERN does not match.
pub(crate) fn skipped_row(
    format: &FileFormat,
    tail: &str,
    footer: &str,
    is_whole_table: bool,
) -> Option<String> {
    if !format.has_fields() {
        return None;
    }
    let format = FileFormat { skip_header: 0, ..format.clone() };
    let table = records_of_tail(&format, tail, is_whole_table);
    let (top, rows) = table.split_first()?;
    let body = Body { top, rows, is_whole_table };
    let pattern = footer_regex(&format.footer_pattern).ok().flatten();
    let is_stated = |line: &str| pattern.as_ref().is_some_and(|pattern| pattern.is_match(line.as_bytes()));
    let skipped = records(&format, footer, true, MAX_LINES).records;
    let row = skipped.iter().find(|record| !is_stated(record.text) && body.is_continued_by(record))?;
    Some(cut(row.text.trim()).into_owned())
}

/// If `tail` ends with a possible footer, returns a line of it and the option that skips it.
pub(crate) fn unskipped_footer(
    format: &FileFormat,
    tail: &str,
    is_whole_table: bool,
) -> Option<(String, String)> {
    // Most files are not worth parsing.
    tail.lines()
        .rev()
        .take(MAX_LINES)
        .find(|line| has_footer_label(line) || line.starts_with([',', ';', '|', '\t']))?;
    let mut format = FileFormat { skip_header: 0, ..format.clone() };
    let table = records_of_tail(&format, tail, is_whole_table);
    let lines = detect(&mut format, &table, is_whole_table, &mut Vec::new());
    let (first, option) = match table[table.len() - lines..].iter().find(|record| !is_spacer(record)) {
        Some(first) => (first, option_text(&format, "FOOTER_PATTERN")),
        None => possible_total(&format, &table, table.len(), is_whole_table)?,
    };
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
    let start = last_positions(table).find(starts_footer).unwrap_or(table.len());
    let total = possible_total(format, table, start, is_whole_table);
    if total.is_none() && start == table.len() {
        notes.extend(closing_remark(format, table));
    }
    notes.extend(total.map(|(total, option)| {
        let (which, line) =
            (if total.line == last.line { "the last line" } else { "a line at the end" }, total.shown());
        let text = remedy!(
            "{} ('{}') may be data and is not skipped; if it is a total, use `{}`",
            which,
            line,
            option
        );
        Note::suggesting(Code::POSSIBLE_TOTAL, text)
    }));
    let (rows, footer) = table.split_at(start);
    if footer.is_empty() {
        return 0;
    }
    format.footer_pattern = pattern(rows, footer);
    set(format, "FOOTER_PATTERN");
    let shown = cut(footer.iter().find(|record| !is_spacer(record)).unwrap_or(last).text.trim());
    notes.push(guess(match footer.len() {
        1 => remedy!("the last line ('{}') is skipped as a footer; use `SKIP_FOOTER = 0` to read it", shown),
        n => remedy!(
            "the last {} lines ('{}') are skipped as a footer; use `SKIP_FOOTER = 0` to read them",
            n,
            shown
        ),
    }));
    footer.len()
}

/// The note for a last line that has one phrase, where every row has several values.
fn closing_remark(format: &FileFormat, table: &[Record<'_>]) -> Option<Note> {
    let (last, rows) = table.split_last()?;
    let phrase = text(last, 0);
    let body = rows.iter().skip_while(|row| row.filled() < 2);
    let is_remark = last.filled() == 1
        && class(&phrase) == Class::Text
        && phrase.trim().contains(' ')
        && body.clone().count() > 1
        && 10 * body.clone().filter(|row| row.filled() < 2).count() < body.count();
    is_remark.then(|| {
        let skipping =
            FileFormat { footer_pattern: pattern(rows, std::slice::from_ref(last)), ..format.clone() };
        doubt(remedy!(
            "the last line ('{}') may be data and is not skipped; if it is a footer, use `{}`",
            last.shown(),
            option_text(&skipping, "FOOTER_PATTERN")
        ))
    })
}

/// The positions at which a footer can start.
fn last_positions(table: &[Record<'_>]) -> Range<usize> {
    table.len().saturating_sub(MAX_LINES).max(1)..table.len()
}

/// The pattern for `footer`. A line's label alone is used only if none of the `rows` starts like it.
fn pattern(rows: &[Record<'_>], footer: &[Record<'_>]) -> String {
    let spares_rows = |pattern: &String| {
        let Ok(Some(regex)) = footer_regex(pattern) else { return false };
        !rows[1..].iter().any(|row| !is_spacer(row) && regex.is_match(row.text.as_bytes()))
    };
    let of_line =
        |line: &str| footer_pattern(line).filter(spares_rows).unwrap_or_else(|| exact_footer_pattern(line));
    let mut patterns: Vec<String> = footer.iter().map(|record| of_line(record.text)).collect();
    patterns.dedup();
    patterns.join("|")
}

/// Removes the last lines if they start like a footer, so that they do not distort the detection of a small table.
pub(super) fn without_likely_footer(text: &str) -> &str {
    let lines = text.split_inclusive('\n');
    let most = lines.clone().take(MAX_LINES + 2).count().saturating_sub(2);
    let mut is_above_total = false;
    let footer = lines.rev().take(most).take_while(|line| {
        let is_total = is_total_label(line.trim_matches(|c: char| !c.is_alphabetic()));
        is_above_total |= is_total;
        // `Total Tools` above `Total` is a row.
        let is_row = is_above_total && !is_total && mentions_total(line);
        line.trim_matches(['\r', '\n']).is_empty() || has_footer_label(line) && !is_row
    });
    &text[..text.len() - footer.map(str::len).sum::<usize>()]
}

/// Finds a record that looks like a total but could be data, with only remarks between it and the footer, which starts at `end`.
/// Also returns the option that skips it.
fn possible_total<'t, 'a>(
    format: &FileFormat,
    table: &'t [Record<'a>],
    end: usize,
    is_whole_table: bool,
) -> Option<(&'t Record<'a>, String)> {
    let is_total =
        |at: &usize| Body { top: &table[0], rows: &table[1..*at], is_whole_table }.may_end_with(&table[*at]);
    let is_remark = |record: &Record<'_>| {
        table[0].cells.len() > 1 && record.filled() <= 1
            || is_spacer(record)
            || starts_like_footer(record.text)
    };
    let candidates =
        last_positions(&table[..end]).rev().take_while(|at| is_remark(&table[*at]) || is_total(at));
    let (rows, footer) = table.split_at(candidates.filter(is_total).last()?);
    // Any pattern for a line of only numbers would match rows.
    let option = match footer[0].filled() == footer[0].cells.len() && !has_words(&footer[0]) {
        true => format!("SKIP_FOOTER = {}", footer.last()?.line + 1 - footer[0].line),
        false => option_text(
            &FileFormat { footer_pattern: pattern(rows, footer), ..format.clone() },
            "FOOTER_PATTERN",
        ),
    };
    Some((&footer[0], option))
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
        // A spreadsheet pads the remarks below a total to the width of the table.
        let gap = footer.windows(2).find(|pair| is_spacer(&pair[0]) || pair[1].line > pair[0].line + 1);
        let is_below_total = |record: &Record<'_>| {
            starts_with_total_label(footer[0].text)
                && gap.is_some_and(|pair| record.line > pair[0].line)
                && record.filled() == 1
                && record.text.split_whitespace().count() > 2
        };
        lines().any(is_excluded)
            && lines().all(|record| is_excluded(record) || is_remark(record) || is_below_total(record))
    }

    /// Whether the record has the shape of the rows, and nothing suggests a footer.
    fn is_continued_by(&self, record: &Record<'_>) -> bool {
        let width = self.rows.last().unwrap_or(self.top).cells.len();
        let is_usual = |column: usize| match self.rows {
            [] => record.class(column) != Class::Empty,
            rows => rows.iter().any(|row| row.class(column) == record.class(column)),
        };
        if record.cells.len() != width || !(0..width).all(is_usual) || is_spacer(record) {
            return false;
        }
        let is_remark = width == 1 && has_words(record);
        let is_total = self.may_end_with(record) || (!self.is_whole_table && self.adds_up_to(record));
        !is_remark && !is_total && !has_footer_label(record.text)
    }

    /// Whether the record's label or its numbers suggest a total.
    fn may_end_with(&self, record: &Record<'_>) -> bool {
        let label = text(record, record.cells.iter().take_while(|cell| cell.is_empty()).count());
        let columns = || 0..record.cells.len();
        let lacks_key = || {
            columns().any(|column| {
                record.cells[column].is_empty() && self.rows.iter().all(|row| !text(row, column).is_empty())
            })
        };
        let mut numbers = columns().filter(|column| class(&text(record, *column)) == Class::Value).peekable();
        is_total_label(&label)
            || is_qualified_total(&label)
            || (mentions_total(&label) || !has_words(record) && lacks_key()) && self.adds_up_to(record)
            // Without other evidence, the sum of two terms is often a coincidence.
            || self.is_whole_table && numbers.peek().is_some() && numbers.all(|column| self.is_sum(record, column, 3))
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
        } else if is_qualified_total(&label) && self.is_whole_table && self.adds_up_to(record) {
            true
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

    fn adds_up_to(&self, record: &Record<'_>) -> bool {
        (0..record.cells.len()).any(|column| self.is_sum(record, column, 1))
    }

    /// Whether a field is the sum of its column, or exceeds the sum if only the last rows are known. At least `min_terms` must not
    /// be zero.
    fn is_sum(&self, record: &Record<'_>, column: usize, min_terms: usize) -> bool {
        let is_sum = |decimal: char| {
            let number = |record: &Record<'_>| {
                let mut digits = text(record, column).into_owned();
                let sign = if digits.contains(['-', '(']) { -1.0 } else { 1.0 };
                digits.retain(|c| c.is_alphanumeric() || c == decimal);
                digits.replace(decimal, ".").parse::<f64>().ok().map(|number| sign * number)
            };
            let terms: Vec<f64> = self.rows.iter().chain([self.top]).filter_map(number).collect();
            let sum: f64 = terms.iter().sum();
            let has_terms = terms.len() > 1 && terms.iter().filter(|term| **term != 0.0).count() >= min_terms;
            number(record).filter(|_| has_terms && sum != 0.0).is_some_and(|total| {
                if self.is_whole_table { (total - sum).abs() < 0.005 } else { total / sum >= 1.0 }
            })
        };
        is_sum('.') || is_sum(',')
    }
}
