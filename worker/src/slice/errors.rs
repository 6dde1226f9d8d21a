//! ON_ERROR: how a bad row or file affects its slice.

use stevedore_files::read::{FileTotals, is_fault_of_file};
use stevedore_proto::v1::{ErrorMode, FileOutcome, FileReport, FileTask, OnError, PartEnd};
use stevedore_status::{diagnostic_message, file_note};
use stevedore_types::Error;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::FormatKind;

use super::SliceFailure;
use super::copy::try_again;
use super::unreadable::{discard_attempt, is_unreadable, store_code};
use super::warnings::code_of;
use crate::transform::BadRow;

/// Counts errors across the files of a slice, and fails the slice when there are too many.
#[derive(Debug)]
pub(super) struct ErrorPolicy {
    /// The slice fails at this error count; `None` means never.
    fail_at: Option<u64>,
    seen: u64,
    /// The unit used to locate an error: `line` or `row`.
    unit: &'static str,
    pub(super) skips_unreadable: bool,
}

impl ErrorPolicy {
    pub(super) fn new(on_error: Option<&OnError>, kind: FormatKind) -> Self {
        let (mode, limit) = on_error.map_or((ErrorMode::Abort, 0), |on| (on.mode(), on.limit));
        // Under `abort_N`, the coordinator sums the errors of all slices. This check only stops a slice early.
        let fail_at = match mode {
            ErrorMode::Unspecified | ErrorMode::Abort => Some(1),
            ErrorMode::AbortN => Some(limit.max(1)),
            // Under `skip_file`, errors skip the file and never fail the slice; see [`SkipRule`].
            ErrorMode::Continue | ErrorMode::SkipFile | ErrorMode::SkipFileN | ErrorMode::SkipFilePercent => {
                None
            }
        };
        Self { fail_at, seen: 0, unit: kind.unit(), skips_unreadable: false }
    }

    /// Counts a rejected row.
    pub(super) fn row(&mut self, file: &mut FileState, error: &BadRow) -> Result<(), SliceFailure> {
        file.count_row(error);
        if !self.reaches_limit() {
            return Ok(());
        }
        Err(self.failure(file, FileError::of_row(error), error.fault.hint()))
    }

    /// Whether the error ends only the reading of its file, and not the attempt.
    pub(super) fn is_of_file(skips_unreadable: bool, error: &Error) -> bool {
        is_fault_of_file(error) || (skips_unreadable && is_unreadable(error))
    }

    /// Handles a failure to read the rest of a file. `has_output`: some of its rows, valid or rejected, were written. Returns
    /// whether the file's content is at fault.
    pub(super) fn file(
        &mut self,
        file: &mut FileState,
        error: &Error,
        has_output: bool,
    ) -> Result<bool, SliceFailure> {
        if !Self::is_of_file(self.skips_unreadable, error) {
            return Err(try_again(file, error.clone()));
        }
        let (found, is_unreadable) = (FileError::of_file(error), is_unreadable(error));
        if !(is_unreadable && self.skips_unreadable) {
            file.count(|| found.clone());
            if self.reaches_limit() {
                return Err(self.failure(file, found, None));
            }
        }
        file.read_error = Some(error.message().to_owned());
        if is_unreadable {
            file.first_error = Some(found);
            if has_output || file.is_in_other_slices {
                return Err(discard_attempt(&file.name, file.report(), self.skips_unreadable));
            }
        }
        Ok(!is_unreadable)
    }

    /// Counts an error.
    fn reaches_limit(&mut self) -> bool {
        self.seen += 1;
        self.fail_at.is_some_and(|limit| self.seen >= limit)
    }

    fn failure(&self, file: &mut FileState, found: FileError, hint: Option<&Remedy>) -> SliceFailure {
        let place = match found.line {
            0 => format!("file '{}'", file.name),
            line => format!("file '{}', {} {line}", file.name, self.unit),
        };
        let diagnostic = found.diagnostic.clone().with_file(&file.name).with_line(found.line);
        let error = Error::bad_data(&found.message).context(place).diagnosed(diagnostic);
        file.first_error = Some(found);
        SliceFailure {
            error: hint.cloned().into_iter().fold(error, Error::suggest),
            permanent: true,
            file: Some(file.report()),
        }
    }
}

/// An error as a file's report has it.
#[derive(Debug, Clone)]
struct FileError {
    /// 0 for an error of the whole file.
    line: u64,
    message: String,
    diagnostic: Diagnostic,
}

impl FileError {
    fn of_row(error: &BadRow) -> Self {
        Self { line: error.line, message: error.message(), diagnostic: error.diagnostic() }
    }

    fn of_file(error: &Error) -> Self {
        let diagnostic = match error.diagnostic() {
            _ if let Some(code) = store_code(error) => code.into(),
            Some(diagnostic) => diagnostic.clone(),
            None => Code::FILE_ERROR.into(),
        };
        let diagnostic = Diagnostic { remedies: error.remedies(), ..diagnostic };
        Self { line: 0, message: error.to_string(), diagnostic }
    }
}

/// When ON_ERROR = skip_file and its variants skip a whole file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SkipRule {
    /// At this number of errors.
    Errors(u64),
    /// When errors reach this percentage of the file's loaded and rejected rows. A file without errors is never skipped.
    Percent(u64),
    /// Only ON_WARNING skips files.
    Never,
}

impl SkipRule {
    /// The rule for a statement; `None` if it never skips whole files.
    pub(super) fn of(on_error: Option<&OnError>) -> Option<Self> {
        let on_error = on_error?;
        match on_error.mode() {
            ErrorMode::SkipFile => Some(Self::Errors(1)),
            ErrorMode::SkipFileN => Some(Self::Errors(on_error.limit.max(1))),
            ErrorMode::SkipFilePercent => Some(Self::Percent(on_error.limit)),
            ErrorMode::Unspecified | ErrorMode::Abort | ErrorMode::AbortN | ErrorMode::Continue => None,
        }
    }

    /// Like [`Self::of`], considering ON_WARNING too.
    pub(super) fn of_load(on_error: Option<&OnError>, on_warning: &OnWarning) -> Option<Self> {
        Self::of(on_error).or(on_warning.skips_files().then_some(Self::Never))
    }

    /// The number of errors that skips a file, regardless of its other content.
    fn error_limit(self) -> Option<u64> {
        match self {
            Self::Errors(limit) => Some(limit),
            Self::Percent(0) => Some(1),
            Self::Percent(_) | Self::Never => None,
        }
    }

    /// The number of errors at which reading stops. With REJECTS, it continues in a skipped file until their limit is exceeded.
    pub(super) fn stops_at(self, rejects_limit: Option<u64>) -> Option<u64> {
        Some(self.error_limit()?.max(rejects_limit.map_or(0, |limit| limit.saturating_add(1))))
    }

    /// Whether the errors so far suffice to skip the file, regardless of its remaining content.
    pub(super) fn is_out_already(self, file: &FileState) -> bool {
        (self != Self::Never && file.has_swallowed_rows)
            || self.error_limit().is_some_and(|limit| file.errors >= limit)
    }

    /// Whether a file or part that was read to its end is skipped. A percentage applies only to a whole file.
    pub(super) fn is_out(self, file: &FileState) -> bool {
        self.is_out_already(file) || (!file.is_part && self.skips(file.rows, file.errors))
    }

    /// Whether a file with these totals is skipped.
    pub(super) fn skips(self, rows: u64, errors: u64) -> bool {
        match self {
            Self::Errors(limit) => errors >= limit,
            Self::Never => false,
            Self::Percent(percent) => {
                let (rows, errors) = (u128::from(rows), u128::from(errors));
                errors > 0 && errors * 100 >= u128::from(percent) * (rows + errors)
            }
        }
    }
}

/// The state of one file task during a load.
#[derive(Debug)]
pub(super) struct FileState {
    number: u32,
    part: u32,
    name: String,
    pub(super) rows: u64,
    lines: u64,
    bytes: u64,
    /// The file's total rows, including rejected and filtered ones. Known once the file ends.
    records: u64,
    /// The file was read completely.
    pub(super) whole: bool,
    /// The file is skipped: none of its rows is loaded.
    left_out: bool,
    /// Some rows were written before the file was accepted.
    pub(super) has_early_rows: bool,
    pub(super) errors: u64,
    first_error: Option<FileError>,
    /// A rejected record has absorbed an unknown number of rows.
    has_swallowed_rows: bool,
    /// Only a byte range is read.
    pub(super) is_part: bool,
    /// If so, they may have loaded some of its rows.
    is_in_other_slices: bool,
    /// Why the file could not be read completely.
    read_error: Option<String>,
    is_skipped_for_warning: bool,
    checksum: Option<u64>,
}

impl FileState {
    pub(super) fn new(task: &FileTask) -> Self {
        Self {
            number: task.file,
            part: task.part,
            name: task.name.clone(),
            rows: 0,
            lines: 0,
            bytes: 0,
            records: 0,
            whole: false,
            left_out: false,
            has_early_rows: false,
            errors: 0,
            first_error: None,
            has_swallowed_rows: false,
            is_part: task.range_end > 0,
            is_in_other_slices: task.parts > 1,
            read_error: None,
            is_skipped_for_warning: false,
            checksum: None,
        }
    }

    /// The user-facing file name.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The zero-based part number.
    pub(super) fn part(&self) -> u32 {
        self.part
    }

    /// Records that the file was read completely.
    pub(super) fn finished(&mut self, totals: FileTotals) {
        (self.lines, self.records, self.whole) = (totals.lines, totals.rows, true);
        (self.bytes, self.checksum) = (totals.bytes, totals.checksum);
    }

    /// How the read ended, if it began at offset `start`.
    pub(super) fn part_end(&self, start: u64) -> PartEnd {
        PartEnd {
            start,
            end: start + self.bytes,
            read_error: self.read_error.clone().unwrap_or_default(),
            records: self.records,
        }
    }

    pub(super) fn count_row(&mut self, error: &BadRow) {
        self.has_swallowed_rows |= error.fault.swallows_rows;
        self.count(|| FileError::of_row(error));
    }

    /// Counts an error and keeps the first one.
    fn count(&mut self, error: impl FnOnce() -> FileError) {
        self.errors += 1;
        self.first_error.get_or_insert_with(error);
    }

    pub(super) fn mark_skipped(&mut self) {
        (self.left_out, self.rows) = (true, 0);
    }

    /// Like [`Self::mark_skipped`], with the note as the file's error.
    pub(super) fn skip_for(&mut self, on_warning: &OnWarning, note: Note) {
        self.mark_skipped();
        (self.errors, self.is_skipped_for_warning) = (self.errors + 1, true);
        self.first_error =
            Some(FileError { line: 0, message: on_warning.cause(&note), diagnostic: note.diagnostic });
    }

    pub(super) fn has_no_records(&self) -> bool {
        self.whole && self.records == 0
    }

    /// The note on a file of which only some rows could be read.
    pub(super) fn incomplete_note(&self) -> Option<Note> {
        (self.read_error.is_some() || self.has_swallowed_rows)
            .then(|| incomplete_note(self.read_error.as_deref()))
    }

    pub(super) fn is_skipped(&self) -> bool {
        self.left_out
    }

    /// The file's final report.
    pub(super) fn report(&self) -> FileReport {
        let outcome = match (self.whole, self.rows, self.records + self.errors) {
            _ if self.left_out => FileOutcome::LeftOut,
            (true, 0, 0) => FileOutcome::Empty,
            // Rows in the data files count as loaded, whatever happened to the rest of the file.
            (false, 0, _) => FileOutcome::LeftOut,
            // Every row was rejected or filtered. Nothing can be loaded twice if the file is read again.
            (true, 0, _) if self.errors > 0 => FileOutcome::LeftOut,
            _ => FileOutcome::Loaded,
        };
        let first = self.first_error.as_ref();
        let mut report = FileReport {
            file: self.number,
            outcome: outcome.into(),
            rows: self.rows,
            errors: self.errors,
            first_error: first.map(|error| error.message.clone()).unwrap_or_default(),
            first_error_line: first.map_or(0, |error| error.line),
            error_diagnostic: first.map(|error| diagnostic_message(&error.diagnostic)),
            remedies: first.map(|error| error.diagnostic.remedies.encode()).unwrap_or_default(),
            lines: self.lines,
            part: self.part,
            checksum: self.checksum,
            is_skipped_for_warning: self.is_skipped_for_warning,
            is_withdrawn: self.left_out && self.has_early_rows,
            ..FileReport::default()
        };
        // The other parts of the file may have rows.
        if (self.read_error.is_some() || self.has_swallowed_rows)
            && (outcome == FileOutcome::Loaded || self.is_part)
        {
            mark_incomplete(&mut report, &self.name, self.read_error.as_deref());
        }
        report
    }
}

pub(super) fn set_note(report: &mut FileReport, note: Note) {
    (report.note, report.note_diagnostic) = (note.text, Some(diagnostic_message(&note.diagnostic)));
}

/// Marks a file that was loaded only up to a failed read or, without `read_error`, around a stray quote.
pub(super) fn mark_incomplete(report: &mut FileReport, name: &str, read_error: Option<&str>) {
    let cause = match read_error {
        Some(error) => format!("it could not be read to the end, and later COPYs will skip it ({error})"),
        None => "the lines after an unclosed quote were rejected as one row, and later COPYs will skip it"
            .to_owned(),
    };
    let diagnostic = Diagnostic::from(Code::INCOMPLETE_FILE).with_file(name);
    set_note(report, Note::new(diagnostic, format!("file '{name}' is partially loaded: {cause}")));
    report.warnings.retain(|note| code_of(note) != Code::INCOMPLETE_FILE.as_str());
    report.warnings.insert(0, file_note(&incomplete_note(read_error)));
    report.is_incomplete = true;
}

fn incomplete_note(read_error: Option<&str>) -> Note {
    let cause = read_error.unwrap_or("the lines after an unclosed quote were rejected as one row");
    Note::new(Code::INCOMPLETE_FILE, format!("only a part of the file could be read: {cause}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use stevedore_decode::fault::{Fault, FaultKind};

    use super::*;

    fn policy(mode: ErrorMode, limit: u64) -> ErrorPolicy {
        ErrorPolicy::new(Some(&OnError { mode: mode.into(), limit }), FormatKind::Csv)
    }

    fn file() -> FileState {
        FileState::new(&FileTask { file: 4, name: "dir/a.csv".into(), ..FileTask::default() })
    }

    fn bad(line: u64) -> BadRow {
        BadRow { line, fault: Fault::new(FaultKind::Malformed, format!("bad {line}")), ..BadRow::default() }
    }

    #[test]
    fn abort_names_the_file_and_the_line() {
        let failure = policy(ErrorMode::Abort, 0).row(&mut file(), &bad(3)).unwrap_err();
        assert_eq!(failure.error.to_string(), "file 'dir/a.csv', line 3: bad 3");
        assert!(failure.permanent);
        let report = failure.file.unwrap();
        assert_eq!((report.file, report.errors, report.first_error_line), (4, 1, 3));
    }

    #[test]
    fn files_without_lines_have_rows() {
        let mut policy = ErrorPolicy::new(None, FormatKind::Parquet);
        let failure = policy.row(&mut file(), &bad(3)).unwrap_err();
        assert_eq!(failure.error.to_string(), "file 'dir/a.csv', row 3: bad 3");
    }

    #[test]
    fn abort_n_tolerates_fewer_and_reports_them_for_the_sum_over_all_slices() {
        let (mut policy, mut file) = (policy(ErrorMode::AbortN, 3), file());
        policy.row(&mut file, &bad(1)).unwrap();
        policy.row(&mut file, &bad(2)).unwrap();
        let report = file.report();
        assert_eq!((report.errors, report.first_error.as_str()), (2, "bad 1"));
        let mut other = FileState::new(&FileTask { name: "b".into(), ..FileTask::default() });
        assert!(policy.row(&mut other, &bad(9)).unwrap_err().error.to_string().contains("'b', line 9"));
    }

    #[test]
    fn continue_counts_and_keeps_the_first_error() {
        let (mut policy, mut state) = (policy(ErrorMode::Continue, 0), file());
        policy.row(&mut state, &bad(2)).unwrap();
        policy.row(&mut state, &bad(5)).unwrap();
        (state.whole, state.records, state.rows) = (true, 3, 1);
        let report = state.report();
        assert_eq!((report.errors, report.first_error.as_str(), report.first_error_line), (2, "bad 2", 2));
        assert_eq!(report.outcome(), FileOutcome::Loaded);
    }

    #[test]
    fn the_outcome_tells_empty_and_unreadable_files_from_loaded_ones() {
        let mut empty = file();
        empty.whole = true;
        assert_eq!(empty.report().outcome(), FileOutcome::Empty);
        let mut broken = file();
        policy(ErrorMode::Continue, 0).file(&mut broken, &Error::bad_data("no footer"), false).unwrap();
        assert_eq!(broken.report().outcome(), FileOutcome::LeftOut);
        // Written rows cannot be withdrawn, so a file that fails midway is loaded up to that point.
        broken.rows = 10;
        assert_eq!(broken.report().outcome(), FileOutcome::Loaded);
        assert!(broken.report().note.contains("could not be read to the end"));
        assert!(broken.report().is_incomplete);
        let mut rejected = file();
        policy(ErrorMode::Continue, 0).row(&mut rejected, &bad(1)).unwrap();
        rejected.whole = true;
        assert_eq!(rejected.report().outcome(), FileOutcome::LeftOut);
    }

    #[test]
    fn skip_file_decides_at_the_first_error_or_the_nth() {
        let rule = |mode: ErrorMode, limit| SkipRule::of(Some(&OnError { mode: mode.into(), limit }));
        assert_eq!(rule(ErrorMode::Continue, 3), None);
        assert_eq!(rule(ErrorMode::SkipFile, 0), Some(SkipRule::Errors(1)));
        let (three, mut file) = (rule(ErrorMode::SkipFileN, 3).unwrap(), file());
        for line in 1..3 {
            file.count_row(&bad(line));
            assert!(!three.is_out_already(&file) && !three.is_out(&file));
        }
        file.count_row(&bad(3));
        assert!(three.is_out_already(&file) && three.is_out(&file));
    }

    #[test]
    fn a_percentage_is_of_the_rows_loaded_and_bad_and_known_at_the_end() {
        let out = |percent, rows, errors| {
            let mut state = file();
            (0..errors).for_each(|line| state.count_row(&bad(line + 1)));
            state.rows = rows;
            let rule =
                SkipRule::of(Some(&OnError { mode: ErrorMode::SkipFilePercent.into(), limit: percent }));
            (rule.unwrap().is_out_already(&state), rule.unwrap().is_out(&state))
        };
        assert_eq!(out(10, 91, 9), (false, false));
        assert_eq!(out(10, 90, 10), (false, true));
        assert_eq!(out(100, 1, 99), (false, false));
        assert_eq!(out(100, 0, 2), (false, true));
        // Zero percent means any bad row. A file without bad rows is never skipped.
        assert_eq!(out(0, 1000, 1), (true, true));
        assert_eq!(out(0, 1000, 0), (false, false));
        assert_eq!(out(50, 0, 0), (false, false));
    }

    #[test]
    fn a_file_left_out_has_no_rows_and_keeps_its_errors() {
        let mut state = file();
        (state.rows, state.whole, state.records) = (7, true, 8);
        state.count_row(&bad(5));
        state.mark_skipped();
        let report = state.report();
        assert_eq!((report.outcome(), report.rows, report.errors), (FileOutcome::LeftOut, 0, 1));
        assert_eq!((report.first_error.as_str(), report.first_error_line), ("bad 5", 5));
    }
}
