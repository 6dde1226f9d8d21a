//! What the checks of a COPY share: its pipeline without a writer, and the errors that its load would raise.

use std::collections::HashMap;

use stevedore_proto::v1::{CopySource, TableTarget};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::SliceRunner;
use super::copy::{Input, Prepared};
use crate::transform::BadRow;

impl SliceRunner {
    pub(super) async fn prepared(
        &self,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
        batch_rows: Option<usize>,
    ) -> Result<Prepared> {
        self.prepare(source, target, table, settings, batch_rows).await.map_err(|failure| failure.error)
    }
}

/// Why ON_WARNING would stop a file that has ended.
pub(super) fn warning_error(input: &Input, index: usize, records: u64) -> Option<Error> {
    let note = input.stopping_note(index, records == 0)?;
    Some(Error::bad_data(input.on_warning.cause(&note)).diagnosed(note.diagnostic))
}

pub(super) fn row_error(input: &Input, index: usize, row: &BadRow) -> Error {
    let file = input.name(index);
    let place = if input.has_lines() {
        format!("file '{file}', line {}", row.line)
    } else {
        format!("file '{file}', row {}", row.row + 1)
    };
    let diagnostic = row.diagnostic().with_file(file).with_line(row.line);
    Error::bad_data(row.message()).diagnosed(diagnostic).context(place)
}
