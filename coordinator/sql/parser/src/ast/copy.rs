//! COPY INTO a table: the source and file selection.

use super::{AnalyzedTransform, CopyOptions, FileFormatRef, LocationRef, ObjectRef};

/// COPY INTO a table.
#[derive(Debug, Clone, PartialEq)]
pub struct CopyInto {
    /// The target.
    pub table: ObjectRef,
    /// The target columns as written; `None` means all columns.
    pub columns: Option<Vec<String>>,
    pub source: CopySource,
    /// FILES: paths relative to the location.
    pub files: Option<Vec<String>>,
    /// PATTERN: a validated regular expression that must match the whole path relative to the location.
    pub pattern: Option<String>,
    /// FILE_FORMAT; `None` uses the stage's format.
    pub file_format: Option<FileFormatRef>,
    /// The options that the statement sets.
    pub options: CopyOptions,
    /// VALIDATION_MODE: nothing is loaded.
    pub validation: Option<ValidationMode>,
    /// The statement was written as `INSERT INTO t FROM @stage`. It returns a row count and requires at least one file.
    pub is_insert: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ValidationMode {
    /// RETURN_ERRORS: returns the rows that would be rejected from the files that would be loaded.
    ReturnErrors,
    /// RETURN_ALL_ERRORS: also covers files that were loaded before.
    ReturnAllErrors,
    /// RETURN_n_ROWS: the first rows as they would be loaded, or the first error; RETURN_ROWS: all rows.
    ReturnRows(Option<u64>),
    /// RETURN_REJECTS: like RETURN_ERRORS, with the columns of a rejects table except `job` and `time`.
    ReturnRejects,
}

impl CopyInto {
    /// The location that files are read from.
    pub fn location(&self) -> &LocationRef {
        match &self.source {
            CopySource::Location(location) => location,
            CopySource::Transform(transform) => &transform.location,
        }
    }
}

/// What COPY INTO reads.
#[derive(Debug, Clone, PartialEq)]
pub enum CopySource {
    /// Files, whose columns match the table's by name or position.
    Location(LocationRef),
    /// `(SELECT … FROM location [WHERE …])`.
    Transform(Box<AnalyzedTransform>),
}
