//! Detects lines within a table that are not rows: the rule that sqlcmd and psql print below the header, and repeated headers.

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::records::Record;
use super::set;
use crate::csv::header::comparable;
use crate::csv::report_lines::{is_row_count, is_rule};
use crate::sniff::guesses::guess;

/// The number of lines that are searched for an underlined header.
const TOP_LINES: usize = 8;

/// Changes an option unless it is set. Returns whether it was changed.
pub(super) fn assume(format: &mut FileFormat, option: &str, change: impl FnOnce(&mut FileFormat)) -> bool {
    let is_open = !format.is_explicit(option) && FileFormat::allowed_options(format.kind).contains(&option);
    if is_open {
        change(format);
        set(format, option);
    }
    is_open
}

/// Sets NULL_IF to the marker that the file's writer is known to use.
pub(super) fn assume_null(format: &mut FileFormat, marker: &str, notes: &mut Vec<Note>) {
    if assume(format, "NULL_IF", |format| format.null_if = vec![marker.to_owned()]) {
        notes.push(Note::suggesting(
            Diagnostic::from(Code::NULL_MARKER).with_value(marker),
            remedy!("'{}' is read as NULL; use `NULL_IF = ()` to keep it as text", marker),
        ));
    }
}

/// Sets the options for a header with a rule below it, and returns that header.
pub(super) fn underlined_header<'a>(
    format: &mut FileFormat,
    text: &'a str,
    notes: &mut Vec<Note>,
) -> Option<&'a str> {
    let mut pairs = text.lines().zip(text.lines().skip(1)).take(TOP_LINES);
    // A rule without separators may underline a title.
    let is_of_table = |rule: &str| {
        !rule.trim().chars().all(|c| matches!(c, '-' | '='))
            || format.kind == FormatKind::FixedWidth
            || text.lines().any(is_row_count)
    };
    let (names, rule) = pairs.find(|(names, rule)| underlines(names, rule) && is_of_table(rule))?;
    let is_psql = rule.contains('+');
    // psql ends each line of a multiline value with `+`. Its lines would become rows.
    let continues =
        |line: &str| line.contains("+|") || line.ends_with('+') && line.chars().count() == rule.len();
    if !format.has_fields() || is_psql && text.lines().any(continues) {
        return None;
    }
    if assume(format, "SKIP_RULE_LINES", |format| format.skip_rule_lines = true) {
        notes.push(guess(remedy!(
            "the rule below the header is skipped; use `SKIP_RULE_LINES = FALSE` to read it"
        )));
    }
    if !format.skip_rule_lines {
        return None;
    }
    if is_psql {
        assume(format, "FIELD_DELIMITER", |format| format.field_delimiter = "|".to_owned());
        assume(format, "QUOTE", |format| format.quoting_disabled = true);
    } else {
        assume_null(format, "NULL", notes);
    }
    if !format.trim_space && (is_psql || names.contains("  ") || names.starts_with(' ')) {
        assume(format, "TRIM_SPACE", |format| format.trim_space = true);
    }
    Some(names)
}

/// Whether `rule` has dashes below all of each name. A row of `--` placeholders does not.
fn underlines(names: &str, rule: &str) -> bool {
    let is_below = |(name, mark): (char, char)| match mark {
        '-' | '=' => true,
        '+' => name == '|',
        separator => name == separator,
    };
    is_rule(rule.as_bytes(), b",;|\t")
        && rule.trim_start().starts_with(['-', '='])
        && names.trim_start().starts_with(|c: char| !c.is_numeric())
        && names.trim_end().chars().count() <= rule.len()
        && names.chars().zip(rule.chars()).all(is_below)
}

/// Removes the rows that repeat the header, as in concatenated files, and sets SKIP_REPEATED_HEADERS if there are any.
/// `text` is a part of the file, which may extend beyond the rows.
pub(super) fn remove_repeated_headers(
    format: &mut FileFormat,
    header: &Record<'_>,
    text: &str,
    rows: &mut Vec<Record<'_>>,
    notes: &mut Vec<Note>,
) {
    let mut copies =
        text.lines().filter(|line| comparable(line.as_bytes()) == comparable(header.text.as_bytes()));
    // In a single column of words, the name may also be a value.
    if header.cells.len() > 1
        && (rows.iter().any(|row| row.repeats(header)) || copies.nth(1).is_some())
        && assume(format, "SKIP_REPEATED_HEADERS", |format| format.skip_repeated_headers = true)
    {
        notes.push(guess(remedy!(
            "lines that repeat the header are skipped; use `SKIP_REPEATED_HEADERS = FALSE` to load them"
        )));
    }
    if format.skip_repeated_headers {
        rows.retain(|row| !row.repeats(header));
    }
}
