//! The notes about uncertain guesses, each with the option that overrides it.

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::remedy;

use crate::compare::{HeaderChoice, mismatch};
use crate::format::{FormatOptions, options};
use crate::remembered::RECORDS;
use crate::report::FileReport;
use crate::source::Messages;

/// Options under which the same text has different values.
pub(crate) const REGIONAL_OPTIONS: [&str; 2] = ["DATE_ORDER", "DECIMAL_SEPARATOR"];

/// Options that divide a text into records and fields.
pub(crate) const SYNTAX_OPTIONS: [&str; 4] = ["FIELD_DELIMITER", "RECORD_DELIMITER", "QUOTE", "ESCAPE"];

/// The notes of the files that `format` was detected from. `header` is `None` for JSON.
pub(crate) fn guesses(
    format: &FormatOptions,
    files: &[FileReport],
    header: Option<HeaderChoice>,
) -> Vec<Note> {
    let mut notes: Vec<Note> = Vec::new();
    if let (Some(HeaderChoice::NotColumns), Some(file)) =
        (header, files.iter().find(|file| file.field_count > 0))
    {
        let option =
            format!("SKIP_HEADER = {}", format.skipped_lines().parse::<u64>().unwrap_or_default() + 1);
        let text = remedy!(
            "the first line ({}) matches no column of the table and is assumed to be a row; `{}` skips it",
            file.display_record(),
            option
        );
        notes.push(Note::suggesting(Code::HEADER_GUESS, text));
    }
    let is_header_open = matches!(header, Some(HeaderChoice::Guessed(_)));
    for (file, note) in
        files.iter().flat_map(|file| file.problem.iter().chain(&file.notes).map(move |note| (file, note)))
    {
        // Another file may have resolved what is ambiguous in this one.
        let Diagnostic { code, value, column, .. } = &note.diagnostic;
        let is_settled = !is_header_open && suggested(note, "PARSE_HEADER").is_some()
            || *code == Code::RECORD_PATH
                && RECORDS.iter().any(|option| format.get(option) != file.format.get(option))
            || *code == Code::NULL_MARKER && value.as_deref() == Some("-") && !format.has_option("NULL_IF")
            || *code == Code::AMBIGUOUS_NUMBERS
                && suggested(note, "DECIMAL_SEPARATOR").is_some()
                && format.has_any(&["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR"])
            || *code == Code::AMBIGUOUS_DATES && format.has_option("DATE_ORDER")
            || *code == Code::LAYOUT_GUESS
                && proposed_syntax(note, format).is_some_and(|other| format.includes(&other))
            || REGIONAL_OPTIONS
                .iter()
                .chain(&["FOOTER_PATTERN"])
                .any(|option| format.has_option(option) && format.get(option) == suggested(note, option));
        let repeats = |other: &Note| {
            other.text == note.text
                || column.is_some() && (&other.diagnostic.column, &other.diagnostic.code) == (column, code)
        };
        if (!is_settled || column.is_some()) && !notes.iter().any(repeats) {
            notes.push(note.clone());
        }
    }
    notes
}

/// The note for files of a new table that require different values of `option`.
pub(crate) fn disagreement(files: &[FileReport], option: &str) -> Option<String> {
    let mut required = files.iter().filter_map(|file| Some((&file.name, file.required(option)?)));
    let (first, value) = required.next()?;
    let (other, other_value) = required.find(|(_, other)| *other != value)?;
    Some(format!(
        "'{first}' requires {option} {value} and '{other}' requires {other_value}, so columns with both stay \
         text; to avoid that, load one kind at a time into a new table"
    ))
}

/// The warning for files of a new table that each have at least as many columns of their own as in common.
pub(crate) fn few_shared_columns(
    messages: &dyn Messages,
    format: &FormatOptions,
    files: &[FileReport],
) -> Option<Note> {
    let has_names = format.has_header() || format.kind.is_json();
    let mut files = files
        .iter()
        .filter(|file| has_names && file.field_count > 0 && file.field_count == file.first_record.len());
    let first = files.next()?;
    let names = first.names();
    let other = files.find(|file| {
        let own = file.names();
        own != names
            && 2 * own.iter().filter(|name| names.contains(name)).count() <= own.len().min(names.len())
    })?;
    Some(Note::new(
        mismatch(other, first),
        remedy!(
            "the columns of '{}' ({}) and '{}' ({}) mostly differ; if they are different tables, load them separately{}",
            first.name,
            first.display_record(),
            other.name,
            other.display_record(),
            messages.tables_flag().map(|flag| remedy!(" or with `{}`", flag)).unwrap_or_default()
        ),
    ))
}

/// The warning for a file without a header whose fields are at other positions than in `earlier` loads, or in the other files.
pub(crate) fn other_widths(
    format: &FormatOptions,
    files: &[FileReport],
    earlier: Option<&FormatOptions>,
) -> Option<Note> {
    let used = format.get("FIELD_WIDTHS").filter(|_| !format.has_header())?;
    let earlier = earlier.and_then(|earlier| earlier.get("FIELD_WIDTHS"));
    if earlier == Some(used) && !format.has_option("FIELD_GAP") {
        return None;
    }
    let (usual, source) = earlier.map_or((used, "the other files"), |widths| (widths, "earlier loads"));
    let (file, own) = files
        .iter()
        .find_map(|file| Some((file, file.format.get("FIELD_WIDTHS").filter(|own| *own != usual)?)))?;
    Some(Note::new(
        Diagnostic::from(Code::FILES_DIFFER).with_file(&file.name),
        format!(
            "the field widths of '{}', {own}, differ from those of {source}, {usual}, so values may be in the wrong \
         columns; declare FIELD_WIDTHS to prevent that",
            file.base_name()
        ),
    ))
}

/// The value that a note suggests for an option.
pub(crate) fn suggested<'n>(note: &'n Note, option: &str) -> Option<&'n str> {
    let all = options(note.diagnostic.option.as_deref()?)?;
    all.into_iter().find(|(name, _)| name == option).map(|(_, value)| value)
}

/// Whether a note is about the date order or the decimal separator.
pub(crate) fn is_regional(note: &Note) -> bool {
    [Code::AMBIGUOUS_DATES, Code::AMBIGUOUS_NUMBERS].contains(&note.diagnostic.code)
        || REGIONAL_OPTIONS.iter().any(|option| suggested(note, option).is_some())
}

/// Whether a note doubts how the text is divided into records and fields.
pub(crate) fn is_about_syntax(note: &Note) -> bool {
    [Code::LAYOUT_GUESS, Code::DOUBTFUL_DIALECT].contains(&note.diagnostic.code)
        && SYNTAX_OPTIONS.iter().any(|option| suggested(note, option).is_some())
}

/// Those of the [`SYNTAX_OPTIONS`] that a note suggests instead of `format`, if any.
pub(crate) fn proposed_syntax(note: &Note, format: &FormatOptions) -> Option<FormatOptions> {
    let proposed = FormatOptions::parse(note.diagnostic.option.as_deref()?, Some(format.kind)).ok()??;
    proposed.has_any(&SYNTAX_OPTIONS).then(|| proposed.only(&SYNTAX_OPTIONS))
}
