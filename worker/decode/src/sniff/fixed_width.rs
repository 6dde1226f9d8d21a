//! Detects FIELD_WIDTHS from the positions that are blank in every line.
//!
//! The result has FIELD_GAP = 1, so a value beyond the sample that crosses a guessed boundary is an error and is not cut in two.

use std::ops::Range;

use stevedore_types::file_format::{DateOrder, FileFormat, FormatKind};

use super::MAX_RECORDS;
use super::cells::{Class, class, is_date_word};
use super::footer::without_likely_footer;
use super::reports::assume;
use super::title::records_above_pattern;
use crate::csv::report_lines::is_rule;
use crate::parse::notation::is_date;

const MAX_TITLE_LINES: usize = 8;
/// Longer lines are not examined.
const MAX_LINE_BYTES: usize = 8 << 10;
/// The least width of the last field, whose end a sample does not show.
const LAST_WIDTH: usize = 255;
/// The width of a right-aligned field after a left-aligned one, if there is room.
const NUMBER_WIDTH: usize = 12;

/// Returns `asked` as a FIXED_WIDTH format with the widths of `text`, or `None` if the text has no aligned columns.
pub(super) fn format_of(text: &str, is_whole: bool, asked: Option<&FileFormat>) -> Option<FileFormat> {
    let mut format = asked.cloned().unwrap_or_else(|| FileFormat::defaults(FormatKind::FixedWidth));
    format.kind = FormatKind::FixedWidth;
    let allowed = FileFormat::allowed_options(format.kind);
    let is_allowed = |option: &String| allowed.contains(&option.as_str()) && option != "FIELD_GAP";
    if !text.contains("  ") || !format.explicit.iter().all(is_allowed) {
        return None;
    }
    format.trim_space |= !format.is_explicit("TRIM_SPACE");
    let text = if is_whole { without_likely_footer(text) } else { text.rsplit_once('\n')?.0 };
    let is_comment =
        |line: &str| !format.comment_prefix.is_empty() && line.starts_with(&format.comment_prefix);
    let stated_top = records_above_pattern(&format, text);
    let lines = (0..).zip(text.lines()).filter(|(number, line)| {
        let is_solid_rule = is_rule(line.as_bytes(), b"") && !line.trim().contains(' ');
        *number >= stated_top.unwrap_or(format.skip_header)
            && !line.trim().is_empty()
            && !is_solid_rule
            && !is_comment(line)
    });
    let (numbers, lines): (Vec<u64>, Vec<&str>) = lines.take(MAX_RECORDS).unzip();
    let is_drawn = lines.iter().all(|line| line.contains('|'));
    if is_drawn
        || lines.iter().all(|line| has_touching_fields(line))
        || lines.iter().any(|line| line.len() > MAX_LINE_BYTES || line.contains('\t'))
    {
        return None;
    }
    let chars: Vec<Vec<char>> =
        lines.iter().map(|line| line.trim_start_matches('\x0c').chars().collect()).collect();
    let is_names = |line: &str| line.split_whitespace().all(|word| class(word) == Class::Text);
    let titles = if format.is_explicit("SKIP_HEADER") || stated_top.is_some() { 0 } else { MAX_TITLE_LINES };
    let tables = lines.windows(2).enumerate().take(titles + 1).filter_map(|(top, pair)| {
        let has_header = is_names(pair[0]) && !is_rule(pair[0].as_bytes(), b"");
        let has_rule = is_rule(pair[1].as_bytes(), b"");
        let table = Table { lines: &chars[top..], has_header, has_rule };
        let is_above_values =
            has_header && (has_rule || !is_names(pair[1])) && !lines[..top].contains(&pair[0]);
        (top == 0 || is_above_values).then(|| (top, table.widths(), is_above_values))
    });
    // Reversed because `max_by_key` returns the last of equal elements.
    let (top, widths, _) = tables
        .rev()
        .max_by_key(|(_, widths, is_above_values)| (widths.len(), *is_above_values))
        .filter(|(_, widths, _)| widths.len() > 1)?;
    assume(&mut format, "FIELD_WIDTHS", |format| format.field_widths = widths);
    assume(&mut format, "FIELD_GAP", |format| format.field_gap = 1);
    if top > 0 {
        assume(&mut format, "SKIP_HEADER", |format| format.skip_header = numbers[top]);
    }
    Some(format)
}

/// Whether the line starts like `00017bolt`. Blank positions then show only some of the boundaries.
fn has_touching_fields(line: &str) -> bool {
    let rest = line.trim_start_matches(|c: char| c.is_ascii_digit());
    line.len() - rest.len() >= 3 && rest.chars().take_while(|c| c.is_alphabetic()).count() >= 2
}

/// At least two lines.
struct Table<'a> {
    lines: &'a [Vec<char>],
    has_header: bool,
    /// Whether the second line has a run of dashes for each column.
    has_rule: bool,
}

fn is_filled(line: &[char], at: usize) -> bool {
    line.get(at).is_some_and(|c| *c != ' ')
}

fn has_text(line: &[char], span: &Range<usize>) -> bool {
    span.clone().any(|at| is_filled(line, at))
}

impl Table<'_> {
    fn widths(&self) -> Vec<u32> {
        let columns = self.columns();
        let (mut widths, mut start) = (Vec::new(), 0);
        for pair in columns.windows(2) {
            let next = self.boundary(&pair[0], &pair[1]);
            widths.push((next - 1 - start) as u32);
            start = next;
        }
        widths.extend(columns.last().map(|last| (last.end - start).max(LAST_WIDTH) as u32));
        widths
    }

    /// The positions that the values of each column occupy.
    fn columns(&self) -> Vec<Range<usize>> {
        let length = self.lines.iter().map(Vec::len).max().unwrap_or_default();
        let used: Vec<usize> =
            (0..length).filter(|at| self.lines.iter().any(|line| is_filled(line, *at))).collect();
        let mut columns: Vec<Range<usize>> = Vec::new();
        for span in used.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..run[0] + run.len()) {
            match columns.last_mut() {
                Some(last) if self.continues(last, &span) => last.end = span.end,
                _ => columns.push(span),
            }
        }
        columns
    }

    /// Whether the gap between two spans is a space within values that happen to line up.
    fn continues(&self, left: &Range<usize>, right: &Range<usize>) -> bool {
        if self.has_rule || right.start > left.end + 1 {
            return false;
        }
        if self.has_header && !(has_text(&self.lines[0], left) && has_text(&self.lines[0], right)) {
            return true;
        }
        let rows = &self.lines[usize::from(self.has_header)..];
        let word =
            |line: &[char], at: usize| line[at..].iter().take_while(|c| **c != ' ').collect::<String>();
        let is_one_space = |line: &[char]| is_filled(line, left.end - 1) && is_filled(line, right.start);
        (!self.has_header || is_one_space(&self.lines[0]))
            && rows.iter().filter(|row| has_text(row, right)).all(|row| {
                is_one_space(row) && {
                    let (before, after) = (word(row, left.start), word(row, right.start));
                    let joined = row[left.start..right.start].iter().collect::<String>() + &after;
                    class(&before) == Class::Text && class(&after) == Class::Text
                        || after.contains(':')
                        || is_date_word(&after)
                        || before.len() == 3 && is_date_word(&before)
                        || is_date(joined.trim().as_bytes(), DateOrder::Ymd).is_some()
                }
            })
    }

    /// Where the right field starts. The blank positions go to the side on which longer values would extend.
    fn boundary(&self, left: &Range<usize>, right: &Range<usize>) -> usize {
        let is_aligned = |span: &Range<usize>, at: usize| {
            self.lines.iter().all(|line| is_filled(line, at) || !has_text(line, span))
        };
        if is_aligned(right, right.start) {
            right.start
        } else if is_aligned(left, left.end - 1) {
            left.end + 1
        } else {
            right.end.saturating_sub(NUMBER_WIDTH).clamp(left.end + 1, right.start)
        }
    }
}
