//! Collects warnings that reject no row but that the user should see: dropped fields and lost precision.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use stevedore_types::diagnostic::{Code, Note};

use crate::errors::{cut, some_names};

/// The maximum number of names kept per kind. JSON keys can be data, so their number is unbounded.
const MAX_NAMES: usize = 1000;

/// A way in which the loaded values differ from those in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    UnmatchedField,
    CutNanoseconds,
    RoundedIntegers,
    GarbledUtf8,
    FieldsByPosition,
    WholeRecords,
    CommentLikeRow,
    Footer,
    RuleOrHeader,
    RowsInQuotes,
    ExtraFields,
}

impl Finding {
    const ALL: [Self; 11] = [
        Self::UnmatchedField,
        Self::CutNanoseconds,
        Self::RoundedIntegers,
        Self::GarbledUtf8,
        Self::FieldsByPosition,
        Self::WholeRecords,
        Self::CommentLikeRow,
        Self::Footer,
        Self::RuleOrHeader,
        Self::RowsInQuotes,
        Self::ExtraFields,
    ];

    fn text(self) -> &'static str {
        match self {
            Self::UnmatchedField => "fields that match no column of the table were not loaded",
            Self::CutNanoseconds => "nanoseconds were truncated to microseconds in",
            Self::RoundedIntegers => "integers beyond 2^53 were rounded to DOUBLE in",
            Self::GarbledUtf8 => "ENCODING garbled the text of UTF-8 files",
            Self::FieldsByPosition => "no field name matched, so fields were loaded by position in",
            Self::WholeRecords => "no field matched the VARIANT column, so it got the whole records of",
            Self::CommentLikeRow => "COMMENT_PREFIX skipped lines that have as many fields as a row, such as",
            Self::Footer => "footer lines were skipped",
            Self::RuleOrHeader => "rules or repeated headers were skipped, such as",
            Self::RowsInQuotes => {
                "quotes joined lines that each look like a row (QUOTE = NONE separates them)"
            }
            Self::ExtraFields => "some lines have more fields than the table; they were loaded up to",
        }
    }
}

/// The findings of all decoders of a load. Equal only to itself.
#[derive(Debug, Default)]
pub struct Findings {
    /// Sorted names, for each kind.
    names: Mutex<[Vec<String>; Finding::ALL.len()]>,
    /// The note on the first footer that was read as rows.
    unskipped_footer: OnceLock<Note>,
    /// The files with archive members or sheets that have data and were not selected.
    with_unread_parts: Mutex<HashSet<String>>,
}

impl PartialEq for Findings {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Findings {}

impl Findings {
    fn names(&self) -> MutexGuard<'_, [Vec<String>; Finding::ALL.len()]> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, finding: Finding, name: &str) {
        let name = cut(name);
        let names = &mut self.names()[finding as usize];
        if names.len() < MAX_NAMES
            && let Err(place) = names.binary_search_by(|known| known.as_str().cmp(&name))
        {
            names.insert(place, name.into_owned());
        }
    }

    /// Adds a line of a file, in quotes.
    pub(crate) fn add_line(&self, finding: Finding, line: &[u8]) {
        self.add(finding, &format!("'{}'", String::from_utf8_lossy(line).trim_end()));
    }

    /// Reports a line at the end of a file, and the option that would skip it.
    pub(crate) fn add_unskipped_footer(&self, line: &str, option: &str) {
        self.unskipped_footer.get_or_init(|| Note::suggesting(Code::POSSIBLE_TOTAL, option, format!(
                "the line '{line}' at the end of a file was read as a row; if it is a footer, use {option} and \
                 load again with FORCE = TRUE ON_CHANGE = REPLACE")));
    }

    /// Reports a file whose records are loaded whole into one column.
    pub fn add_whole_records(&self, file: &str) {
        self.add(Finding::WholeRecords, file);
    }

    /// Returns one note for each kind of finding.
    pub fn notes(&self) -> Vec<String> {
        Note::texts(self.typed_notes())
    }

    pub(crate) fn add_unread_parts(&self, file: &str) {
        self.with_unread_parts.lock().unwrap_or_else(PoisonError::into_inner).insert(file.to_owned());
    }

    #[doc(hidden)]
    pub fn has_unread_parts(&self, file: &str) -> bool {
        self.with_unread_parts.lock().unwrap_or_else(PoisonError::into_inner).contains(file)
    }

    #[doc(hidden)]
    pub fn typed_notes(&self) -> Vec<Note> {
        let names = self.names();
        let found = Finding::ALL.iter().zip(names.iter()).filter(|(_, names)| !names.is_empty());
        found
            .map(|(finding, names)| {
                let text = format!("{}: {}", finding.text(), some_names(names.iter().map(String::as_str)));
                match finding {
                    Finding::UnmatchedField => Note::new(Code::UNMATCHED_FIELDS, text),
                    Finding::RowsInQuotes => Note::suggesting(Code::FILE_CONTENT, "QUOTE = NONE", text),
                    _ => Note::new(Code::FILE_CONTENT, text),
                }
            })
            .chain(self.unskipped_footer.get().cloned())
            .collect()
    }
}
