//! Notes on what detection skips or cannot be sure of. Each names the option that overrides the guess.

use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::non_tabular::stray_delimiter;
use super::option_text;
use super::records::{Above, Record};
use super::separators::{COMMON, Separation, usual_width};
use super::table_top::first_of_table;
use super::title::{has_words, skipped_table};

/// A [`Separation::lead`] above this is considered certain.
pub(super) const CLEAR_LEAD: f64 = 0.3;

/// A note on a guess that the first option in `text` overrides.
pub(super) fn guess(text: Remedy) -> Note {
    Note::suggesting(Code::FORMAT_GUESS, text)
}

/// A note on a guess that a new table does not accept without an answer.
pub(super) fn doubt(text: Remedy) -> Note {
    Note::suggesting(Code::LAYOUT_GUESS, text)
}

/// The note for a detected COMMENT_PREFIX.
pub(super) fn comments(format: &FileFormat) -> Note {
    guess(remedy!(
        "lines that begin with {} are skipped as comments; use `COMMENT_PREFIX = ''` to load them",
        format.comment_prefix
    ))
}

/// The note for the first `skipped` records.
pub(super) fn skipped_title(
    format: &FileFormat,
    records: &[Record<'_>],
    skipped: usize,
    above: Above,
) -> Option<Note> {
    let top = records.get(skipped).filter(|_| skipped > 0)?;
    if let Some(table) = skipped_table(&records[..skipped]) {
        return other_table(format, table, &records[skipped..], above);
    }
    let shown = records[..skipped].iter().find(|record| record.filled() > 0);
    let shown = shown.map(|record| format!(" ('{}')", record.shown())).unwrap_or_default();
    let option = format!("SKIP_HEADER = {}", above.records);
    Some(guess(match above.line_of(top) - 1 {
        1 => remedy!("line 1{} is skipped as a title; use `{}` to read it", shown, option),
        lines => {
            remedy!("lines 1 to {}{} are skipped as a title; use `{}` to read them", lines, shown, option)
        }
    }))
}

/// The note for first records that are loaded although they look like a title.
pub(super) fn kept_title(records: &[Record<'_>], above: Above) -> Option<Note> {
    let is_sparse = |record: &&Record<'_>| record.filled() < 2;
    let (sparse, rest) = records.split_at(records.iter().take_while(is_sparse).count());
    let is_phrase =
        |record: &Record<'_>| record.cells.len() == 1 || record.text.contains(char::is_whitespace);
    let are_titles = rest.len() > 1
        && 3 * rest.iter().filter(is_sparse).count() <= rest.len()
        && sparse.iter().any(is_phrase);
    let top = first_of_table(records).max(if are_titles { sparse.len() } else { 0 });
    let kept = records[..top].iter().find(|record| record.filled() == 1 && has_words(record))?;
    Some(doubt(remedy!(
        "line {} ('{}') may be data and is not skipped; if it is a title, use `SKIP_HEADER = {}`",
        above.line_of(kept),
        kept.shown(),
        above.records_before(records.get(top)?)
    )))
}

/// The warning for a table above the one that is read. If it is the larger one, the diagnostic has the number of the other's
/// first record.
fn other_table(
    format: &FileFormat,
    skipped: &[Record<'_>],
    read: &[Record<'_>],
    above: Above,
) -> Option<Note> {
    let bounds = [skipped.first()?, skipped.last()?, read.first()?, read.last()?];
    let [first, last, second, end] = bounds.map(|record| above.records_before(record) + 1);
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
            above.line_of(bounds[0]),
            above.line_of(bounds[1]),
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
pub(super) fn ragged(table: &[Record<'_>], above: Above) -> Option<Note> {
    let first = table.first()?;
    let other = table.iter().find(|record| record.cells.len() != first.cells.len())?;
    Some(guess(remedy!(
        "lines {} and {} have {} and {} fields; use `ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE` to pad short rows \
         with NULLs",
        above.line_of(first),
        above.line_of(other),
        first.cells.len(),
        other.cells.len()
    )))
}
