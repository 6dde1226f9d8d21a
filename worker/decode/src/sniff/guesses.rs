//! Notes on what detection skips or cannot be sure of. Each names the option that overrides the guess.

use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::non_tabular::stray_delimiter;
use super::option_text;
use super::records::Record;
use super::separators::{COMMON, Separation, usual_width};
use super::table_top::{first_of_table, may_be_name, text};
use super::title::{has_usual_name, has_words, is_typed, skipped_table};

/// A [`Separation::lead`] above this is considered certain.
pub(super) const CLEAR_LEAD: f64 = 0.3;

/// A note on a guess that the first option in `text` overrides.
pub(super) fn guess(text: Remedy) -> Note {
    Note::suggesting(Code::FORMAT_GUESS, text)
}

/// The note for a detected COMMENT_PREFIX.
pub(super) fn comments(format: &FileFormat) -> Note {
    guess(remedy!(
        "lines that begin with {} are skipped as comments; use `COMMENT_PREFIX = ''` to load them",
        format.comment_prefix
    ))
}

/// The note for the first `skipped` records, or for records that are loaded although they look like a title. The text starts
/// after `above` lines of the file.
pub(super) fn title(format: &FileFormat, records: &[Record<'_>], skipped: usize, above: u64) -> Option<Note> {
    let lines_before = |record: usize| records.get(record).map(|record| above + record.line - 1);
    if let Some(table) = skipped_table(&records[..skipped]) {
        return other_table(format, table, &records[skipped..], above);
    }
    if skipped > 0 {
        let shown = records.iter().find(|record| record.filled() > 0 && record.line < records[skipped].line);
        let shown = shown.map(|record| format!(" ('{}')", record.shown())).unwrap_or_default();
        return Some(guess(match lines_before(skipped)? {
            1 => remedy!("line 1{} is skipped as a title; use `SKIP_HEADER = {}` to read it", shown, above),
            lines => {
                remedy!(
                    "lines 1 to {}{} are skipped as a title; use `SKIP_HEADER = {}` to read them",
                    lines,
                    shown,
                    above
                )
            }
        }));
    }
    let top = first_of_table(records);
    let kept = records[..top].iter().find(|record| record.filled() == 1 && has_words(record))?;
    Some(guess(remedy!(
        "line {} ('{}') may be data and is not skipped; if it is a title, use `SKIP_HEADER = {}`",
        above + kept.line,
        kept.shown(),
        lines_before(top)?
    )))
}

/// The warning for a table above the one that is read. If it is the larger one, the diagnostic has the line of the other.
fn other_table(format: &FileFormat, skipped: &[Record<'_>], read: &[Record<'_>], above: u64) -> Option<Note> {
    let [first, last, second, end] =
        [skipped.first()?, skipped.last()?, read.first()?, read.last()?].map(|record| above + record.line);
    let is_larger = skipped.len() >= read.len();
    let option = match format.kind {
        FormatKind::Xlsx => format!("RANGE = '{first}:{last}'"),
        _ if is_larger => format!("SKIP_HEADER = {} SKIP_FOOTER = {}", first - 1, end - last),
        // The end of the file may be beyond the sample.
        _ => "SKIP_HEADER and SKIP_FOOTER".to_owned(),
    };
    Some(Note::new(
        Diagnostic::from(Code::SKIPPED_ROWS).with_line(if is_larger { second } else { 0 }),
        remedy!(
            "there are two tables, and the one in lines {} to {} ('{}') is skipped; use `{}` to read it",
            first,
            last,
            skipped[0].shown(),
            option
        ),
    ))
}

/// The notes for detected FIELD_WIDTHS and the title above them.
pub(super) fn fixed_width(format: &FileFormat, asked: Option<&FileFormat>) -> Vec<Note> {
    let mut notes = vec![guess(remedy!(
        "the columns are assumed to have fixed widths; use `FIELD_DELIMITER = ''` to load whole lines"
    ))];
    if format.skip_header > asked.map_or(0, |asked| asked.skip_header) {
        let top = format.skip_header + 1;
        notes.push(guess(remedy!(
            "the text above line {} is skipped as a title; use `SKIP_HEADER = 0` to read it",
            top
        )));
    }
    notes
}

/// The note for a header that was recognized only by its appearance.
pub(super) fn header(top: &Record<'_>, above: u64) -> Note {
    Note::suggesting(
        Code::HEADER_GUESS,
        remedy!(
            "line {} ('{}') is assumed to be the header; use `PARSE_HEADER = FALSE` to load it as a row",
            above + top.line,
            top.shown()
        ),
    )
}

/// Whether all words above typed columns could be unusual values instead of names: codes (`A100` above `1002`) or placeholders.
pub(super) fn may_be_odd_row(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    const PLACEHOLDERS: [&str; 6] = ["unknown", "missing", "pending", "undefined", "tbd", "n.a."];
    let is_odd = |text: &str| {
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        digits >= 2 && 2 * digits >= text.len() || PLACEHOLDERS.contains(&text.to_lowercase().as_str())
    };
    let cells = top.cells.iter().enumerate().filter(|(column, _)| is_typed(below, *column));
    let names: Vec<_> = cells.map(|(_, cell)| cell.text()).collect();
    !names.is_empty()
        && names.iter().all(|name| may_be_name(name) && is_odd(name.trim()))
        && !has_usual_name(top)
}

/// The notes for a detected QUOTE or ESCAPE, which removes characters from values.
pub(super) fn quoting(format: &FileFormat, is_asked: &dyn Fn(&str) -> bool) -> Vec<Note> {
    let guesses = [
        (
            "QUOTE",
            format.quote == '\'',
            remedy!("apostrophes are assumed to be quotes; use `QUOTE = '\"'` to keep them"),
        ),
        (
            "QUOTE",
            format.quoting_disabled,
            remedy!(
                "quotes are assumed to be ordinary characters; use `QUOTE = '\"'` if they enclose fields"
            ),
        ),
        (
            "ESCAPE",
            format.escape.is_some(),
            remedy!("backslashes are assumed to be escapes; use `ESCAPE = ''` to keep them"),
        ),
    ];
    let made = guesses.into_iter().filter(|(option, is_set, _)| *is_set && !is_asked(option));
    made.map(|(.., text)| guess(text)).collect()
}

/// The note for a first data row that has only words, words above numbers, or years above other numbers.
pub(super) fn no_header(top: &Record<'_>, below: &[Record<'_>], above: u64) -> Option<Note> {
    let mut names = top.cells.iter().enumerate().filter(|(_, cell)| may_be_name(&cell.text()));
    let has_only_names = top.filled() > 0 && names.clone().count() == top.filled();
    let may_be_header =
        has_only_names || has_years_as_names(top, below) || names.any(|(column, _)| is_typed(below, column));
    if !may_be_header {
        return None;
    }
    let text = remedy!(
        "line {} ('{}') is assumed to be a data row; use `PARSE_HEADER = TRUE` to read it as the header",
        above + top.line,
        top.shown()
    );
    Some(Note::suggesting(Code::HEADER_GUESS, text))
}

/// `region,2024` or `region,2024-05`.
fn has_years_as_names(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    let has_year = |record: &Record<'_>, column: usize| {
        text(record, column).split(['-', '/', ' ']).any(|part| matches!(part.parse(), Ok(1900..=2100_u16)))
    };
    let is_value = |column: &usize| !top.cells[*column].is_empty() && !may_be_name(&text(top, *column));
    let mut values = (0..top.cells.len()).filter(is_value).peekable();
    values.peek().is_some()
        && values.all(|column| {
            has_year(top, column)
                && 2 * below.iter().filter(|row| has_year(row, column)).count() < below.len()
        })
}

/// The note for a delimiter that also occurs in ordinary text, or that barely beats another candidate.
pub(super) fn delimiter(format: &FileFormat, separation: &Separation, table: &[Record<'_>]) -> Option<Note> {
    let option = |delimiter: &str| {
        option_text(
            &FileFormat { field_delimiter: delimiter.to_owned(), ..format.clone() },
            "FIELD_DELIMITER",
        )
    };
    if usual_width(table).0 <= 1 {
        let other = match format.has_fields() {
            true => stray_delimiter(table).filter(|(_, share)| *share >= 0.2)?.0,
            false => &separation.format.field_delimiter,
        };
        return Some(guess(remedy!(
            "each line is assumed to be a single value; use `{}` to split it",
            option(other)
        )));
    }
    // Empty fields lower a delimiter's score, but the same count on every line is not a coincidence.
    let is_regular =
        table.len() > 2 && table.iter().all(|row| row.cells.len() == table[0].cells.len().max(3));
    let is_close = separation.lead <= CLEAR_LEAD && (separation.runner_up.is_some() || !is_regular);
    if !is_close && !COMMON.contains(&format.field_delimiter.as_str()) {
        return None;
    }
    let (other, purpose) = match &separation.runner_up {
        Some(other) if is_close => (option(other), "for the next best candidate"),
        _ => (option(""), "to load whole lines"),
    };
    Some(guess(remedy!(
        "the delimiter is assumed to be '{}'; use `{}` {}",
        format.field_delimiter.escape_debug(),
        other,
        purpose
    )))
}

/// The note for rows with different numbers of fields.
pub(super) fn ragged(table: &[Record<'_>], above: u64) -> Option<Note> {
    let first = table.first()?;
    let other = table.iter().find(|record| record.cells.len() != first.cells.len())?;
    Some(guess(remedy!(
        "lines {} and {} have {} and {} fields; use `ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE` to pad short rows \
         with NULLs",
        above + first.line,
        above + other.line,
        first.cells.len(),
        other.cells.len()
    )))
}
