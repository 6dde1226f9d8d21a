//! The result of transforming a batch: the table's rows with their positions in the file, and the rejected rows.

use std::fmt;
use std::sync::Arc;

use arrow::array::{LargeStringArray, RecordBatch};
use stevedore_decode::fault::Fault;
use stevedore_types::Error;
use stevedore_types::diagnostic::Diagnostic;
use stevedore_types::rejects::RejectCode;

/// Rows ready for the writer. Every row is in `batch`, is in `errors`, or was excluded by the WHERE.
#[derive(Debug, Clone)]
pub(crate) struct TableRows {
    /// The valid rows, with every table column in order.
    pub(crate) batch: RecordBatch,
    /// The number of each row of `batch`, counted like [`BadRow::row`]. Ascending; the rows of one record share it.
    pub(crate) row_numbers: Vec<u64>,
    /// The rows rejected by the decoder and the transform, ordered by row.
    pub(crate) errors: Vec<BadRow>,
    /// The stored bytes attributed to these rows, for progress reporting.
    pub(crate) input_bytes: u64,
    /// The raw record of each error, if the transform keeps raw records.
    pub(super) records: Option<Box<LargeStringArray>>,
    pub(crate) has_lines: bool,
}

/// A row that the decoder or the transform rejected.
#[derive(Debug, Clone, Default)]
pub(crate) struct BadRow {
    /// The 1-based line, or the row in a binary format.
    pub(crate) line: u64,
    /// The 0-based record within the file or part.
    pub(crate) row: u64,
    /// Starts the message, as in `member 'a.json': element 2: `.
    pub(crate) position: String,
    pub(crate) is_in_archive: bool,
    /// Whether FLATTEN or `unnest` produced the row.
    pub(crate) is_item: bool,
    /// The table's column or, for a field that is not decoded for one table column, the field.
    pub(crate) column: Option<Arc<str>>,
    pub(crate) fault: Fault,
}

impl fmt::Display for BadRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.position)?;
        fmt::Display::fmt(&self.fault, f)
    }
}

impl BadRow {
    pub(crate) fn message(&self) -> String {
        self.to_string()
    }

    pub(crate) fn diagnostic(&self) -> Diagnostic {
        self.column.as_deref().into_iter().fold(self.fault.diagnostic(), Diagnostic::with_column)
    }
}

/// A rejected row, or an error of a whole file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RejectedRow {
    /// The line on which the record starts, for text formats.
    pub(crate) line: Option<u64>,
    /// The 1-based record number.
    pub(crate) row: Option<u64>,
    pub(crate) column: Option<String>,
    pub(crate) code: RejectCode,
    pub(crate) message: String,
    pub(crate) raw_record: Option<String>,
    /// The column as the message names it.
    pub(crate) field: Option<String>,
    pub(crate) value: Option<String>,
    /// The message without the column and the value.
    pub(crate) reason: String,
}

impl RejectedRow {
    pub(crate) fn of_file(error: &Error) -> Self {
        let (code, message) = (RejectCode::FileError, error.to_string());
        Self {
            line: None,
            row: None,
            column: None,
            code,
            field: None,
            value: None,
            reason: message.clone(),
            message,
            raw_record: None,
        }
    }
}

impl TableRows {
    pub(crate) fn memory_bytes(&self) -> usize {
        let texts = self.errors.iter().flat_map(|error| [&error.position, &error.fault.reason]);
        self.batch.get_array_memory_size()
            + size_of_val(&self.row_numbers[..])
            + size_of_val(&self.errors[..])
            + texts.map(String::len).sum::<usize>()
            + self.records.as_ref().map_or(0, |records| records.value_data().len())
    }

    /// Removes the errors that match, and their records.
    pub(crate) fn take_errors(&mut self, matches: impl Fn(&BadRow) -> bool) -> Vec<BadRow> {
        if let Some(records) = &mut self.records {
            let kept = records.iter().zip(&self.errors).filter(|(_, error)| !matches(error));
            **records = kept.map(|(record, _)| record).collect();
        }
        self.errors.extract_if(.., |error| matches(error)).collect()
    }

    /// That of one of `errors`.
    pub(crate) fn raw_record(&self, index: usize) -> Option<&str> {
        self.records.as_ref().map(|records| records.value(index))
    }

    /// Describes each of `errors`.
    pub(crate) fn rejected(&self) -> impl Iterator<Item = RejectedRow> {
        self.errors.iter().enumerate().map(|(index, error)| {
            RejectedRow {
                line: self.has_lines.then_some(error.line),
                row: Some(error.row + 1),
                column: error.column.as_deref().map(str::to_owned),
                code: error.fault.code(),
                message: error.message(),
                raw_record: self.raw_record(index).map(str::to_owned),
                field: error
                    .fault
                    .column_name()
                    .or(error.column.as_deref().filter(|_| error.fault.value.is_some()))
                    .map(str::to_owned),
                value: error.fault.value.clone(),
                // The row cannot be found without its member.
                reason: if error.is_in_archive { error.message() } else { error.fault.explanation() },
            }
        })
    }
}
