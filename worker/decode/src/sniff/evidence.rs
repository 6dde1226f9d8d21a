//! What a file proves about the program that wrote it: how it writes NULL, and whether it quotes or escapes.
//!
//! Detection changes no option because of this. The files of one export are compared first.

use std::collections::BTreeMap;

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::cells::Class;
use super::guesses::guess;
use super::records::{Cell, Record};
use super::{escapes, option_text};
use crate::parse::null_markers::null_if_option;

/// What database clients print for NULL.
const NULL_WORDS: [&str; 2] = ["NULL", "null"];
/// What R writes. Among values of up to [`MAX_CODE_BYTES`] it is more likely a code, such as Namibia's.
const NOT_AVAILABLE: &str = "NA";
const MAX_CODE_BYTES: usize = 3;
const EMPTY_LINES_AS_NULL: &str = "TYPE = TSV EMPTY_FIELD_AS = NULL";

#[derive(Default)]
struct Column {
    has_values: bool,
    has_text: bool,
    has_long_text: bool,
    has_empty_field: bool,
    has_backslash_n: bool,
    /// Unquoted ones.
    word: Option<&'static str>,
}

impl Column {
    fn add(&mut self, cell: Cell<'_>) {
        let text = cell.text();
        match cell.class() {
            Class::Value | Class::Boolean => self.has_values = true,
            Class::Text => {
                self.has_text = true;
                self.has_long_text |= text.len() > MAX_CODE_BYTES;
            }
            _ if cell.is_quoted() => {}
            Class::Empty => self.has_empty_field = true,
            Class::Missing => {
                self.has_backslash_n |= text == r"\N";
                let word = NULL_WORDS.into_iter().chain([NOT_AVAILABLE]).find(|word| *word == text);
                self.word = self.word.or(word);
            }
        }
    }

    /// A word that can only mean NULL, because the column has no other text.
    fn proven_word(&self) -> Option<&'static str> {
        self.word.filter(|word| !self.has_text && *word != NOT_AVAILABLE)
    }

    fn doubtful_word(&self) -> Option<&'static str> {
        self.word.filter(|word| self.has_text && (self.has_long_text || *word != NOT_AVAILABLE))
    }
}

/// The proven options, and a note if a word that may mean NULL is loaded as text.
pub(super) fn notes(format: &FileFormat, header: Option<&Record<'_>>, rows: &[Record<'_>]) -> Vec<Note> {
    if !matches!(format.kind, FormatKind::Csv | FormatKind::Tsv) || !format.has_fields() {
        return Vec::new();
    }
    let mut columns: Vec<Column> = Vec::new();
    for row in rows {
        if columns.len() < row.cells.len() {
            columns.resize_with(row.cells.len(), Column::default);
        }
        columns.iter_mut().zip(&row.cells).for_each(|(column, cell)| column.add(*cell));
    }
    let mut proven = Vec::new();
    if let Some(word) = columns.iter().find_map(Column::proven_word) {
        proven.push(null_if_option([word], false));
    }
    let has_backslash_n = columns.iter().any(|column| column.has_backslash_n);
    // In CSV that has empty fields too, it may be a text.
    let may_be_text = format.kind == FormatKind::Csv
        && columns.iter().any(|column| column.has_empty_field)
        && columns.iter().all(|column| !column.has_backslash_n || column.has_text);
    if has_backslash_n && !may_be_text {
        proven.push(r"NULL_DISPLAY = '\\N'".to_owned());
    }
    if columns.iter().any(|column| column.has_empty_field && column.has_values && !column.has_text) {
        proven.push("EMPTY_FIELD_AS = NULL".to_owned());
    }
    if format.has_quotes() && proves_quoting(format, header, rows) {
        proven.push("QUOTE = '\"'".to_owned());
    }
    if format.kind == FormatKind::Csv && format.escape.is_none() && escapes::has_plain_backslashes(rows) {
        proven.push("ESCAPE = ''".to_owned());
    }
    let mut notes: Vec<Note> = proven.iter().map(|option| proof(option)).collect();
    notes.extend(word_note(format, &columns));
    notes.extend(filler_note(format, rows));
    notes.extend(empty_lines_note(format, &columns, rows));
    if has_backslash_n && may_be_text && !format.is_explicit("NULL_DISPLAY") {
        notes.push(guess(remedy!(r"\N is read as NULL; use `NULL_DISPLAY = ''` to keep it as text")));
    }
    notes
}

pub(super) fn proof(option: &str) -> Note {
    Note::suggesting(Code::REQUIRED_OPTION, remedy!("the values show `{}`", option))
}

/// Proves a delimiter that may also occur in ordinary text. `table` starts with a proven header.
pub(super) fn delimiter(format: &FileFormat, table: &[Record<'_>]) -> Option<Note> {
    let width = table.first()?.cells.len();
    let is_proven = ![",", ";", "|", "\t", " "].contains(&format.field_delimiter.as_str())
        && format.kind == FormatKind::Csv
        && width > 1
        && table.len() > 2
        && table.iter().all(|record| record.cells.len() == width);
    is_proven.then(|| proof(&option_text(format, "FIELD_DELIMITER")))
}

/// A writer that never quotes still has values in quotes, such as titles. But they contain nothing that needs them.
fn proves_quoting(format: &FileFormat, header: Option<&Record<'_>>, rows: &[Record<'_>]) -> bool {
    let is_all_quoted = |record: &Record<'_>| record.cells.iter().all(|cell| cell.is_quoted());
    header.is_some_and(is_all_quoted)
        || rows.iter().flat_map(|row| &row.cells).any(|cell| needs_quotes(cell, format))
}

pub(super) fn needs_quotes(cell: &Cell<'_>, format: &FileFormat) -> bool {
    let text = cell.text();
    cell.is_quoted()
        && (text.is_empty() || text.contains(['\n', format.quote]) || text.contains(&format.field_delimiter))
}

/// A database writes a NULL of a single column as an empty line, which only TSV reads. Text may need the quotes of CSV.
fn empty_lines_note(format: &FileFormat, columns: &[Column], rows: &[Record<'_>]) -> Option<Note> {
    let [column] = columns else { return None };
    let is_apart = |pair: &[Record<'_>]| pair[1].line > pair[0].line + pair[0].text.lines().count() as u64;
    if format.kind != FormatKind::Csv || !format.comment_prefix.is_empty() || !rows.windows(2).any(is_apart) {
        return None;
    }
    let text =
        remedy!("empty lines are skipped; if they are rows with NULL, use `TYPE = TSV`, which has no quotes");
    let has_quotes = rows.iter().flat_map(|row| &row.cells).any(|cell| cell.is_quoted());
    Some(if column.has_text || has_quotes {
        Note::new(Code::FORMAT_GUESS, text)
    } else {
        guess(text).with_option(EMPTY_LINES_AS_NULL)
    })
}

/// The note for symbols such as `***` that stand in for the values of several columns.
fn filler_note(format: &FileFormat, rows: &[Record<'_>]) -> Option<Note> {
    const MIN_ROWS: usize = 10;
    if format.is_explicit("NULL_IF") || rows.len() < MIN_ROWS {
        return None;
    }
    // By the text and the column.
    let mut counts: BTreeMap<(&str, usize), usize> = BTreeMap::new();
    for (column, cell) in rows.iter().flat_map(|row| row.cells.iter().enumerate()) {
        let is_filler = cell.class() == Class::Text
            && cell.written.len() > 1
            && cell
                .written
                .bytes()
                .all(|byte| byte == b' ' || byte.is_ascii_punctuation() && !b"\"'[]{}".contains(&byte));
        if is_filler {
            *counts.entry((cell.written, column)).or_default() += 1;
        }
    }
    let frequent: Vec<&str> =
        counts.into_iter().filter(|(_, count)| 5 * count >= rows.len()).map(|((text, _), _)| text).collect();
    let filler = frequent.windows(2).find(|pair| pair[0] == pair[1])?[0];
    let text = remedy!(
        "several columns often have the value '{}', which is loaded as text; use `{}` to read it as NULL",
        filler,
        null_if_option([filler], false)
    );
    Some(Note::suggesting(Diagnostic::from(Code::FORMAT_GUESS).with_value(filler), text))
}

fn word_note(format: &FileFormat, columns: &[Column]) -> Option<Note> {
    if format.is_explicit("NULL_IF") || format.is_explicit("NULL_DISPLAY") {
        return None;
    }
    let mut words = columns.iter().enumerate().filter_map(|(place, column)| {
        let is_alone = !column.has_values && !column.has_text;
        Some((place, column.doubtful_word().or(column.proven_word().filter(|_| is_alone))?))
    });
    let (place, word) = words.next()?;
    let option = null_if_option([word], false);
    let text = remedy!(
        "the word {} in field {} is loaded as text; use `{}` to read it as NULL",
        word,
        place + 1,
        option
    );
    Some(guess(text))
}
