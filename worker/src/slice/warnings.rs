//! The notes in file reports, and ON_WARNING = ABORT. [`super::whole_files`] implements SKIP_FILE.

use stevedore_proto::v1::{FileNote, FileOutcome, FileReport};
use stevedore_status::{diagnostic_message, diagnostic_of, file_note};
use stevedore_types::diagnostic::warnings::{OnWarning, WarningAction};
use stevedore_types::diagnostic::{Code, Note, Remedies};

use super::SliceFailure;

/// Parts of a file may each have their own examples.
const MAX_NOTES_PER_CODE: usize = 3;

pub(super) fn note_of(note: &FileNote) -> Note {
    Note::new(note.diagnostic.as_ref().map(diagnostic_of).unwrap_or_default(), &note.text)
}

pub(super) fn code_of(note: &FileNote) -> &str {
    note.diagnostic.as_ref().map_or("", |diagnostic| &diagnostic.code)
}

pub(super) fn add_note(report: &mut FileReport, note: &Note) {
    report.warnings.push(file_note(note));
    add_remedies(report, &note.diagnostic.remedies);
}

pub(super) fn add_remedies(report: &mut FileReport, remedies: &Remedies) {
    let mut all = Remedies::decode(&report.remedies);
    all.add_all(remedies);
    report.remedies = all.encode();
}

/// The errors that count towards the limit of ON_ERROR.
pub(super) fn counted_errors(reports: &[FileReport]) -> u64 {
    reports.iter().map(|report| report.errors - u64::from(report.is_skipped_for_warning)).sum()
}

/// Adds the notes of the next part to those of its file, before its rows are added. A column is missing only if all parts with rows
/// agree on that.
pub(super) fn add_part(file: &mut FileReport, part: &FileReport) {
    let of_missing = [Code::MISSING_COLUMNS, Code::MISSING_SELECTED_FIELDS, Code::PROBABLE_RENAME];
    let is_of_missing = |note: &FileNote| {
        let diagnostic = note_of(note).diagnostic;
        // A note with a line is about a change within its part.
        of_missing.contains(&diagnostic.code) && diagnostic.line.is_none()
    };
    // Parts may propose different new names for the same column.
    let is_confirmed = |note: &FileNote| match &note.diagnostic {
        Some(_) if note_of(note).diagnostic.column.is_some() => {
            part.warnings.iter().any(|other| other.diagnostic == note.diagnostic)
        }
        _ => part.warnings.contains(note),
    };
    add_remedies(file, &Remedies::decode(&part.remedies));
    if part.rows > 0 {
        file.warnings.retain(|note| !is_of_missing(note) || is_confirmed(note));
    }
    for note in part.warnings.iter().filter(|note| file.rows == 0 || !is_of_missing(note)) {
        let alike = file.warnings.iter().filter(|known| code_of(known) == code_of(note)).count();
        if alike < MAX_NOTES_PER_CODE && !file.warnings.contains(note) {
            file.warnings.push(note.clone());
        }
    }
}

/// Makes the notes of a file that was read in parts its summary.
pub(super) fn summarize(file: &mut FileReport) {
    if let Some(first) = file.warnings.first() {
        file.note_diagnostic.clone_from(&first.diagnostic);
        file.note = file.warnings.iter().map(|note| note.text.as_str()).collect::<Vec<_>>().join("; ");
    }
}

/// The failure of the load, if a note of this file aborts it. A file that ON_ERROR has left out cannot.
pub(super) fn abort_for(on_warning: &OnWarning, name: &str, report: &FileReport) -> Option<SliceFailure> {
    if on_warning.action != WarningAction::Abort
        || (report.outcome() == FileOutcome::LeftOut && !report.is_incomplete)
    {
        return None;
    }
    let mut notes: Vec<_> = report.warnings.iter().map(note_of).collect();
    // This one is not a fault of the file, and would still abort the load after its remedy.
    notes.retain(|note| note.diagnostic.code != Code::STALE_KEYED_TABLE);
    let error = on_warning.check(&notes).err()?.with_remedies(&Remedies::decode(&report.remedies));
    let file = FileReport {
        errors: report.errors + 1,
        first_error: error.message().to_owned(),
        first_error_line: 0,
        error_diagnostic: error.diagnostic().map(diagnostic_message),
        ..report.clone()
    };
    Some(SliceFailure { error: error.in_file(name), permanent: true, file: Some(file) })
}
