//! Builds a slice's file reports from its portions, in order, and checks each part of a file against the one before it. Pure
//! logic.

use std::ops::Range;

use stevedore_decode::blocks::has_quoted_line_breaks;
use stevedore_proto::v1::{FileOutcome, FileReport, FileTask, TaskEnd};
use stevedore_types::checksum::Checksum;
use stevedore_types::file_format::FileFormat;
use stevedore_types::splitting::counts_from_part;

use super::fetched_ranges;
use super::portions::Portion;
use crate::slice::errors::mark_incomplete;
use crate::slice::unreadable::is_reported_unreadable;
use crate::slice::warnings;

pub(super) struct Reports<'a> {
    tasks: &'a [FileTask],
    counts_from_part: bool,
    has_footer: bool,
    /// Whether a part must start exactly where the previous one ended.
    is_chained: bool,
    done: Vec<FileReport>,
    /// The sum of the accepted parts of the next file.
    open: FileReport,
    /// The offset after the last record of those parts.
    end: u64,
    /// The records in those parts.
    records: u64,
    /// The checksum of the file up to `checksum_end`.
    checksum: u64,
    checksum_end: u64,
    /// Whether one of those parts has not reported the ranges that it fetched.
    lacks_ranges: bool,
    /// Why the rest of that file cannot be read.
    read_error: String,
    errors: u64,
}

/// The task for a byte range of a file.
pub(super) fn part_task(task: &FileTask, range: &Range<u64>) -> FileTask {
    FileTask { range_start: range.start, range_end: range.end, ..task.clone() }
}

impl<'a> Reports<'a> {
    pub(super) fn new(tasks: &'a [FileTask], format: &FileFormat) -> Self {
        Self {
            tasks,
            counts_from_part: counts_from_part(format),
            has_footer: format.has_footer(),
            is_chained: format.kind.is_text() && has_quoted_line_breaks(format),
            done: Vec::with_capacity(tasks.len()),
            open: FileReport::default(),
            end: 0,
            records: 0,
            checksum: 0,
            checksum_end: 0,
            lacks_ranges: false,
            read_error: String::new(),
            errors: 0,
        }
    }

    pub(super) fn files_done(&self) -> usize {
        self.done.len()
    }

    /// The complete files from position `first` on.
    pub(super) fn done_since(&self, first: usize) -> impl Iterator<Item = (&FileTask, &FileReport)> {
        self.tasks.iter().zip(&self.done).skip(first)
    }

    /// The errors in all accepted portions.
    pub(super) fn errors(&self) -> u64 {
        self.errors
    }

    /// What to add to the record numbers of the next portion. Parts of indexed files count from the file's start already.
    pub(super) fn records_before(&self) -> u64 {
        if self.counts_from_part { self.records } else { 0 }
    }

    /// The tasks that read the next portion as a sequential read would. Empty if earlier parts have left nothing of it.
    pub(super) fn exact_tasks(&self, portion: &Portion) -> Vec<FileTask> {
        match portion {
            Portion::Files(files) => self.tasks[files.clone()].to_vec(),
            Portion::Part { file, range } => {
                let start = if self.is_chained { self.end } else { range.start };
                if !self.read_error.is_empty() || start >= range.end {
                    return Vec::new();
                }
                let lines_before = if self.counts_from_part { self.open.lines } else { 0 };
                vec![FileTask { lines_before, ..part_task(&self.tasks[*file], &(start..range.end)) }]
            }
        }
    }

    /// Converts the result of a task that did not know where the previous part ended to that of `exact`. Returns `None` if the
    /// portion must be read again.
    pub(super) fn verified(&self, exact: &[FileTask], mut end: TaskEnd) -> Option<TaskEnd> {
        // Older helpers do not say what kind of error they found.
        let is_untyped = |file: &FileReport| file.errors > 0 && file.error_diagnostic.is_none();
        if end.error.is_some() || end.files.iter().any(is_untyped) || end.files.len() != exact.len() {
            return None;
        }
        let (task, part, report) = (exact.first()?, end.part.as_ref()?, end.files.first_mut()?);
        // A row count in the footer is compared with the lines of the whole file.
        if part.start != task.range_start
            || (self.has_footer && task.range_start > 0 && task.range_end >= task.size)
        {
            return None;
        }
        if task.lines_before > 0 {
            // The messages of these errors name further lines, and those cannot be corrected.
            if !part.read_error.is_empty() || report.is_incomplete {
                return None;
            }
            if report.first_error_line > 0 {
                report.first_error_line += task.lines_before;
            }
        }
        Some(end)
    }

    /// The sum of the accepted parts of the current file.
    pub(super) fn open(&self) -> &FileReport {
        &self.open
    }

    /// Adds the result of a portion's [exact tasks](Self::exact_tasks). A file in parts ends with [`Self::close`].
    pub(super) fn add(&mut self, portion: &Portion, end: TaskEnd) {
        self.errors += warnings::counted_errors(&end.files);
        let Portion::Part { .. } = portion else { return self.done.extend(end.files) };
        let open = &mut self.open;
        if let (Some(part), Some(report)) = (end.part, end.files.into_iter().next()) {
            (self.end, self.read_error) = (part.end, part.read_error);
            self.records += part.records;
            if let Some(checksum) = report.checksum.filter(|_| part.start == self.checksum_end) {
                self.checksum = Checksum::combine(self.checksum, checksum, part.end - part.start);
                self.checksum_end = part.end;
            }
            self.lacks_ranges |= report.fetched.is_empty();
            open.fetched.extend(&report.fetched);
            warnings::add_part(open, &report);
            // Older helpers have only this.
            if open.note.is_empty() && report.warnings.is_empty() && !report.is_incomplete {
                open.note.clone_from(&report.note);
            }
            (open.rows, open.errors) = (open.rows + report.rows, open.errors + report.errors);
            open.lines += report.lines;
            if report.outcome() == FileOutcome::Loaded {
                open.outcome = report.outcome;
            }
            open.is_incomplete |= report.is_incomplete;
            open.is_pruned |= report.is_pruned;
            open.has_unread_parts |= report.has_unread_parts;
            if open.first_error.is_empty() || is_reported_unreadable(&report) {
                open.error_diagnostic = report.error_diagnostic;
                (open.first_error, open.first_error_line) = (report.first_error, report.first_error_line);
            }
        }
    }

    /// Ends the current file without rows. `stopped_at` is the error count at which a sequential read would have stopped.
    pub(super) fn skip(&mut self, stopped_at: Option<u64>, is_last: bool) {
        self.open.rows = 0;
        if let Some(errors) = stopped_at {
            (self.open.errors, self.open.lines, self.checksum_end) = (errors, 0, 0);
            // Readers report their notes when they reach the end of a file.
            if !is_last || is_reported_unreadable(&self.open) {
                self.open.warnings.clear();
            }
        }
        self.close();
    }

    /// Ends the current file.
    pub(super) fn close(&mut self) {
        let (task, open) = (&self.tasks[self.done.len()], &mut self.open);
        let mut report = FileReport { file: task.file, part: task.part, ..std::mem::take(open) };
        let read_error = std::mem::take(&mut self.read_error);
        report.set_outcome(match report.outcome() {
            _ if report.rows == 0 && (report.errors > 0 || !read_error.is_empty()) => FileOutcome::LeftOut,
            FileOutcome::Loaded => FileOutcome::Loaded,
            _ => FileOutcome::Empty,
        });
        warnings::summarize(&mut report);
        if std::mem::take(&mut report.is_incomplete) && (report.rows > 0 || task.parts > 1) {
            mark_incomplete(&mut report, &task.name, Some(&*read_error).filter(|error| !error.is_empty()));
        }
        if std::mem::take(&mut self.lacks_ranges) {
            report.fetched.clear();
        }
        report.checksum = (self.checksum_end == task.size).then_some(self.checksum);
        (self.end, self.records, self.checksum, self.checksum_end) = (0, 0, 0, 0);
        self.done.push(report);
    }

    /// If the parts of the file that was just closed had no records, takes back its report and returns the file as one portion.
    /// Only a read of the whole file can tell whether the format options are wrong.
    pub(super) fn take_back_empty(&mut self) -> Option<Portion> {
        self.done.pop_if(|report| report.outcome() == FileOutcome::Empty)?;
        Some(Portion::Files(self.done.len()..self.done.len() + 1))
    }

    pub(super) fn finish(mut self) -> Vec<FileReport> {
        for (report, task) in self.done.iter_mut().zip(self.tasks) {
            let fetched = std::mem::take(&mut report.fetched);
            if task.parts <= 1 {
                if report.outcome() == FileOutcome::Loaded && !report.is_incomplete {
                    fetched_ranges::put(report, fetched, task.size);
                }
                continue;
            }
            report.checksum = None;
            // The coordinator adds the lines of earlier parts to an error's line, but row numbers already count from the file's
            // start.
            if !self.counts_from_part {
                report.lines = 0;
            }
        }
        self.done
    }
}
