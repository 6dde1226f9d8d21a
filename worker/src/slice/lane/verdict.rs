//! Decides, after each part of a file, what a sequential read would do with the file. Pure logic.

use stevedore_proto::v1::{CopySource, FileReport, PartEnd};
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::file_format::{FileFormat, FormatKind};

use crate::slice::errors::SkipRule;
use crate::slice::unreadable::is_reported_unreadable;
use crate::slice::warnings::note_of;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing prevents loading it so far.
    Load,
    /// `stopped_at` is its error count, if it would not be read to its end.
    Skip { stopped_at: Option<u64> },
    /// Only a read of the whole file gives its exact outcome.
    ReadWhole,
}

pub(super) struct FileRules {
    pub(super) on_warning: OnWarning,
    skip: Option<SkipRule>,
    rejects_limit: Option<u64>,
    has_footer: bool,
    is_avro: bool,
}

impl FileRules {
    pub(super) fn new(source: &CopySource, format: &FileFormat, on_warning: OnWarning) -> Self {
        Self {
            skip: SkipRule::of_load(source.on_error.as_ref(), &on_warning),
            on_warning,
            rejects_limit: source.rejects.as_ref().map(|rejects| rejects.limit),
            has_footer: format.has_footer(),
            is_avro: format.kind == FormatKind::Avro,
        }
    }

    pub(super) fn skips_files(&self) -> bool {
        self.skip.is_some()
    }

    /// Whether accepted parts with this sum have output that would remain if the store failed to deliver the next part.
    pub(super) fn keeps_output(&self, file: &FileReport) -> bool {
        match self.skip {
            Some(_) => file.errors > 0 && self.rejects_limit.is_some(),
            None => file.rows + file.errors > 0,
        }
    }

    /// Whether the report with which a part has failed the load may differ from that of the whole file.
    pub(super) fn doubts_failure(&self, part: &FileReport) -> bool {
        self.doubts_damage() && part.first_error_line == 0 && !is_reported_unreadable(part)
    }

    /// Errors number Avro blocks from the start of the file, and the rows that are lost with a damaged block or footer depend on
    /// where reading began.
    fn doubts_damage(&self) -> bool {
        self.is_avro || self.has_footer
    }

    /// Notes are not additive: a column is missing only if every part lacks it.
    pub(super) fn may_skip_for_warning(&self, part: &FileReport) -> bool {
        self.on_warning.skips_files()
            && part.warnings.iter().any(|note| self.on_warning.applies_to(&note_of(note).diagnostic.code))
    }

    /// `file` is the sum of the parts so far, the latest of which ended with `part`.
    pub(super) fn verdict(&self, file: &FileReport, part: &PartEnd, is_last: bool) -> Verdict {
        if is_reported_unreadable(file) {
            return Verdict::Skip { stopped_at: Some(file.errors) };
        }
        if (self.doubts_damage() && !part.read_error.is_empty()) || (self.skips_files() && file.is_incomplete)
        {
            return Verdict::ReadWhole;
        }
        let stopped_at = self.skip.and_then(|rule| rule.stops_at(self.rejects_limit));
        match self.skip {
            _ if stopped_at.is_some_and(|errors| file.errors >= errors) => Verdict::Skip { stopped_at },
            _ if !is_last => Verdict::Load,
            // The notes of its parts assume that some rows were loaded.
            _ if file.is_incomplete && file.rows == 0 => Verdict::ReadWhole,
            // The footer may begin in an earlier part.
            _ if self.has_footer && part.records == 0 => Verdict::ReadWhole,
            Some(rule) if rule.skips(file.rows, file.errors) => Verdict::Skip { stopped_at: None },
            _ => Verdict::Load,
        }
    }
}
