//! Prints the detected format and any uncertain guesses. SQL options in the server's notes are rewritten as flags.

use super::compare::HeaderChoice;
use super::remembered::RECORDS;
use super::report::FileReport;
use crate::load::format::FormatOptions;
use crate::load::hints::with_flags;
use crate::load::print_message;

const RELOAD: &str = " and load again with --force --on-change replace";

/// Prints the format and the notes of the files that it was detected from. `header` is `None` for JSON.
pub(super) fn print(
    format: &FormatOptions,
    files: &[FileReport],
    header: Option<HeaderChoice>,
    is_dry_run: bool,
) {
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
            || super::REGIONAL_OPTIONS.iter().chain(&["FOOTER_PATTERN"]).any(|option| {
                format.get(option).is_some_and(|value| {
                    note.contains(&format!("stay text; {option}"))
                        || note.contains(&format!("use {option} = {value}"))
                })
            });
        let is_reported_by_job =
            !is_dry_run && note.starts_with("only sheet ") && !format.has_option("SHEET");
        let is_loaded_total = !is_dry_run && note.contains("if it is a total, use ");
        let note = format!("{note}{}", if is_loaded_total { RELOAD } else { "" });
        if !notes.contains(&note) && !is_settled && !is_reported_by_job {
            notes.push(note);
        }
    }
    notes.iter().for_each(|note| print_message(&format!("note: {}", with_flags(note))));
    print_message(&format!("format: {}", format.shown()));
}

/// The note for files of a new table that require different values of `option`.
pub(super) fn disagreement(files: &[FileReport], option: &str) -> Option<String> {
    let mut required = files.iter().filter_map(|file| Some((&file.name, file.required(option)?)));
    let (first, value) = required.next()?;
    let (other, other_value) = required.find(|(_, other)| *other != value)?;
    Some(format!(
        "'{first}' requires {option} {value} and '{other}' requires {other_value}, so columns with both stay \
         text; to avoid that, load one kind at a time into a new table"
    ))
}
