//! The notes about uncertain guesses, each with the option that overrides it.

use crate::compare::HeaderChoice;
use crate::format::FormatOptions;
use crate::remembered::RECORDS;
use crate::report::FileReport;

/// Options under which the same text has different values.
pub(crate) const REGIONAL_OPTIONS: [&str; 2] = ["DATE_ORDER", "DECIMAL_SEPARATOR"];

/// The notes of the files that `format` was detected from. `header` is `None` for JSON.
pub(crate) fn guesses(
    format: &FormatOptions,
    files: &[FileReport],
    header: Option<HeaderChoice>,
) -> Vec<String> {
    let mut notes: Vec<String> = Vec::new();
    if let (Some(HeaderChoice::NotColumns), Some(file)) =
        (header, files.iter().find(|file| file.field_count > 0))
    {
        notes.push(format!(
            "the first line ({}) matches no column of the table and is assumed to be a row; SKIP_HEADER = {} \
             skips it",
            file.display_record(),
            format.skipped_lines().parse::<u64>().unwrap_or_default() + 1
        ));
    }
    let is_header_open = matches!(header, Some(HeaderChoice::Guessed(_)));
    for (file, note) in
        files.iter().flat_map(|file| file.problem.iter().chain(&file.notes).map(move |note| (file, note)))
    {
        // Another file may have resolved what is ambiguous in this one.
        let is_settled = !is_header_open && note.contains("PARSE_HEADER = ")
            || RECORDS
                .iter()
                .any(|option| note.contains(option) && format.get(option) != file.format.get(option))
            || note.starts_with("'-' is read as NULL") && !format.has_option("NULL_IF")
            || note.contains("stay text; DECIMAL_SEPARATOR") && format.has_option("THOUSANDS_SEPARATOR")
            || REGIONAL_OPTIONS.iter().chain(&["FOOTER_PATTERN"]).any(|option| {
                format.get(option).is_some_and(|value| {
                    note.contains(&format!("stay text; {option}"))
                        || note.contains(&format!("use {option} = {value}"))
                })
            });
        if !notes.contains(note) && !is_settled {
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
