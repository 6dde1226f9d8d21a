//! The notes of a load: those of each file, which are stored and subject to ON_WARNING, and a summary for the statement.

use std::collections::BTreeSet;

use stevedore_decode::changes::empty_full_load_note;
use stevedore_decode::findings::{FileFindings, Findings};
use stevedore_files::read::findings_key;
use stevedore_proto::v1::FileReport;
use stevedore_storage::FileTally;
use stevedore_types::diagnostic::{Code, Note};

use super::Input;
use crate::slice::errors::{FileState, set_note};
use crate::slice::warnings::{add_note, add_remedies, note_of};

impl Input {
    fn findings(&self) -> Option<&Findings> {
        self.transforms.as_ref()?.rules.findings()
    }

    fn findings_of(&self, index: usize, has_no_records: bool) -> FileFindings {
        let key = findings_key(&self.files[index]);
        let mut found = self.findings().map(|findings| findings.of_file(key)).unwrap_or_default();
        if has_no_records && self.should_have_records(index) {
            found.notes.push(Note::new(Code::EMPTY_FILE, self.empty_file_text()));
        }
        found
            .notes
            .extend(self.transforms.iter().filter_map(|transforms| transforms.first_values.note(index)));
        found
    }

    /// The PROVISIONAL columns for which a file has had values so far.
    pub(in crate::slice) fn first_values(&self, index: usize) -> BTreeSet<String> {
        self.transforms.iter().flat_map(|transforms| transforms.first_values.columns_of(index)).collect()
    }

    pub(in crate::slice) fn has_finding(&self, index: usize, code: &Code) -> bool {
        self.findings_of(index, false).notes.iter().any(|note| note.diagnostic.code == *code)
    }

    fn empty_file_text(&self) -> &'static str {
        // Only a table of snapshots takes copies for harmless.
        if self.on_warning.reports(&Code::DUPLICATE_CONTENT) {
            return "the file has no records";
        }
        "the file has no records, so the previous snapshot stays, even without this check; \
         to let such a file empty the table, use EMPTY_FILE_COLUMN (stevedore init --allow-empty)"
    }

    /// False for a part, for a file that is not read, and for one that may consist of ignored records.
    fn should_have_records(&self, index: usize) -> bool {
        self.on_warning.reports(&Code::EMPTY_FILE)
            && !self.transform.spec().format.skip_null_records
            && self.is_read_whole(index)
    }

    fn is_read_whole(&self, index: usize) -> bool {
        let task = &self.files[index];
        task.size > 0 && task.range_end == 0 && !self.transform.excludes_path(&self.names[index])
    }

    /// A file with a warning may only seem to be empty, like an error response in place of an export.
    pub(super) fn is_read_without_findings(&self, index: usize) -> bool {
        let found = self.findings_of(index, false);
        self.is_read_whole(index) && found.notes.is_empty() && !found.has_unread_parts
    }

    /// Whether a warning could skip one of several files whose rows are already mixed. The reader itself does not
    /// join files that have a finding.
    pub(super) fn may_skip_joined_files(&self) -> bool {
        let has_listing_notes =
            self.transforms.iter().any(|transforms| !transforms.source.listing_notes.is_empty());
        let rule = &self.on_warning;
        rule.skips_files() && (has_listing_notes || rule.applies_to(&Code::EMPTY_FILE))
    }

    /// The note for which ON_WARNING stops a file that has ended.
    pub(in crate::slice) fn stopping_note(&self, index: usize, has_no_records: bool) -> Option<Note> {
        let of_listing = self.transforms.as_ref()?.source.listing_notes.get(&self.files[index].file);
        of_listing
            .map(note_of)
            .or_else(|| self.on_warning.first_of(&self.findings_of(index, has_no_records).notes).cloned())
    }

    pub(super) fn add_notes(&self, reports: &mut [FileReport], states: &[FileState]) {
        let mut empty = FileTally::default();
        let mut of_full_load = None;
        for (index, (report, state)) in reports.iter_mut().zip(states).enumerate() {
            let mut found = self.findings_of(index, state.has_no_records());
            found.notes.retain(|note| !report.is_incomplete || note.diagnostic.code != Code::INCOMPLETE_FILE);
            report.has_unread_parts = found.has_unread_parts;
            found.notes.extend(self.acceptance_note(index));
            found.notes.iter().for_each(|note| add_note(report, note));
            if state.has_no_records() && self.should_have_records(index) {
                empty.add(state.name());
            }
            // ON_WARNING does not apply: the file is valid, and holding it would remove no rows either.
            if state.has_no_records()
                && self.is_read_whole(index)
                && let Some(note) = empty_full_load_note(self.transform.spec(), &self.files[index].name)
            {
                add_note(report, &note);
                of_full_load = Some(note);
            }
        }
        let general: Vec<Note> =
            self.transforms.iter().flat_map(|transforms| transforms.rules.notes()).collect();
        if let Some(first) = reports.iter_mut().find(|report| report.rows > 0) {
            general.iter().for_each(|note| add_note(first, note));
        }
        let of_files = self.findings().map(Findings::typed_notes).unwrap_or_default();
        let of_empty = empty.noted(Code::EMPTY_FILE, "without rows", str::to_owned);
        for note in of_full_load.into_iter().chain(of_empty).chain(of_files).chain(general) {
            add_to_summary(reports, note);
        }
    }
}

/// A report has a single field for the summary, so each note goes to the report whose field is currently shortest. Joined notes
/// have the diagnostic of the first.
fn add_to_summary(reports: &mut [FileReport], note: Note) {
    if note.diagnostic.code == Code::INCOMPLETE_FILE && reports.iter().any(|report| report.is_incomplete) {
        return;
    }
    let Some(report) = reports.iter_mut().min_by_key(|report| report.note.len()) else { return };
    add_remedies(report, &note.diagnostic.remedies);
    if report.note.is_empty() {
        set_note(report, note);
    } else {
        report.note += &format!("; {note}");
    }
}
