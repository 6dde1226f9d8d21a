//! What decoders notice that rejects no row but that the user should know: dropped fields and lost precision.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::errors::{cut, some_names};

/// Names that are kept of each kind. Keys of JSON objects can be data, and so without number.
const MAX_NAMES: usize = 1000;

/// Why values of a file are not in the table as they were.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    UnmatchedField,
    CutNanoseconds,
    RoundedIntegers,
    GarbledUtf8,
    FieldsByPosition,
    CommentLikeRow,
}

impl Finding {
    const ALL: [Self; 6] = [
        Self::UnmatchedField,
        Self::CutNanoseconds,
        Self::RoundedIntegers,
        Self::GarbledUtf8,
        Self::FieldsByPosition,
        Self::CommentLikeRow,
    ];

    fn text(self) -> &'static str {
        match self {
            Self::UnmatchedField => "fields that match no column of the table were not loaded",
            Self::CutNanoseconds => "nanoseconds were truncated to microseconds in",
            Self::RoundedIntegers => "integers beyond 2^53 were rounded to DOUBLE in",
            Self::GarbledUtf8 => "ENCODING garbled the text of UTF-8 files",
            Self::FieldsByPosition => "no field name matched, so fields were loaded by position in",
            Self::CommentLikeRow => "COMMENT_PREFIX skipped lines that have as many fields as a row, such as",
        }
    }
}

/// The findings of all decoders of a load. Equal only to itself.
#[derive(Debug, Default)]
pub struct Findings {
    /// Sorted names, for each kind.
    names: Mutex<[Vec<String>; Finding::ALL.len()]>,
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

    /// One note for each kind of finding.
    pub fn notes(&self) -> Vec<String> {
        let names = self.names();
        let found = Finding::ALL.iter().zip(names.iter()).filter(|(_, names)| !names.is_empty());
        found
            .map(|(finding, names)| {
                format!("{}: {}", finding.text(), some_names(names.iter().map(String::as_str)))
            })
            .collect()
    }
}
