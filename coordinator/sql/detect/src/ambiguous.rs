//! Applies the notes of detection about single columns, whose values have several readings.
//!
//! In a new table, a column that detection keeps as text is VARCHAR, even if an option for another column could convert it. In an
//! existing table, the column's type shows what its values are.

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::remedy;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;

use crate::format::{FormatOptions, options};
use crate::report::FileReport;

const NUMBER_OPTIONS: &[&str] = &["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR"];

/// The option that would convert the column that a note keeps as text, and its value.
fn declined(note: &Note) -> Option<(String, &str)> {
    let Diagnostic { code, column, option, .. } = &note.diagnostic;
    options(option.as_deref().filter(|_| *code == Code::TEXT_BECAUSE_OF_VALUE && column.is_some())?)?.pop()
}

/// The index of the column that a note is about.
fn position(note: &Note, format: &FormatOptions, columns: &[Column]) -> Option<usize> {
    let name = note.diagnostic.column.as_deref()?;
    match format.has_header() {
        true => columns.iter().position(|column| column.has_name(name)),
        false => (0..columns.len()).find(|at| name == format!("c{}", at + 1)),
    }
}

fn is_typed(note: &Note, format: &FormatOptions, columns: &[Column]) -> bool {
    position(note, format, columns).is_some_and(|at| columns[at].ty != SqlType::String)
}

/// Adds the options that the typed columns of a table need.
pub(crate) fn options_for(
    mut format: FormatOptions,
    files: &[FileReport],
    columns: &[Column],
) -> FormatOptions {
    for note in files.iter().flat_map(|file| &file.notes) {
        if let Some((option, value)) = declined(note).filter(|_| is_typed(note, &format, columns)) {
            format = format.or(&option, value);
        }
    }
    format
}

/// What remains of a note for an existing table: a warning if its column is converted, and not as `earlier` loads did.
pub(crate) fn note_for(
    note: Note,
    format: &FormatOptions,
    columns: &[Column],
    earlier: Option<&FormatOptions>,
) -> Option<Note> {
    if note.diagnostic.column.is_none() {
        return Some(note);
    }
    let warning = converted(&note, format);
    let options = match &warning.as_ref().unwrap_or(&note).diagnostic.code {
        code if *code == Code::AMBIGUOUS_NUMBERS => NUMBER_OPTIONS,
        // Earlier loads do not show the century.
        _ if warning.is_some() => &[],
        _ => &["DATE_ORDER"],
    };
    let is_usual = earlier
        .is_some_and(|earlier| earlier.has_any(options) && earlier.only(options) == format.only(options));
    (is_typed(&note, format, columns) && !is_usual).then(|| warning.unwrap_or(note))
}

/// The warning for a column that is converted although a note would keep it as text.
fn converted(note: &Note, format: &FormatOptions) -> Option<Note> {
    let (option, value) = declined(note).filter(|(option, value)| format.get(option) == Some(value))?;
    let code = if NUMBER_OPTIONS.contains(&option.as_str()) {
        Code::AMBIGUOUS_NUMBERS
    } else {
        Code::AMBIGUOUS_DATES
    };
    let (example, column) = (note.diagnostic.value.as_ref()?, note.diagnostic.column.as_ref()?);
    Some(Note::new(
        Diagnostic { code, ..note.diagnostic.clone() },
        remedy!(
            "values like {} in column '{}' are ambiguous, and are read with `{} = {}`",
            example,
            column,
            option,
            value
        ),
    ))
}

/// Makes the columns of a new table text as the notes say.
pub(crate) fn keep_as_text(columns: &mut [Column], format: &FormatOptions, notes: &[Note]) {
    for note in
        notes.iter().filter(|note| declined(note).is_some() || note.diagnostic.code == Code::LEADING_ZEROS)
    {
        if let Some(at) = position(note, format, columns) {
            columns[at].ty = SqlType::String;
        }
    }
}
