//! The builder for a whole row of which only some paths are read. It rejects the same records as a VARIANT column.

use std::sync::Arc;

use arrow::array::{ArrayRef, StructArray};
use arrow::datatypes::Fields;
use stevedore_types::Result;

use super::{Builder, Marks};
use crate::cells::{Cell, Cells};
use crate::csv::cells::CsvCells;
use crate::json::paths::{PathColumns, PathSet};
use crate::ndjson::cells::JsonCells;
use crate::parse::Reason;

pub(crate) struct RowPathsColumn {
    columns: PathColumns,
    expected_rows: usize,
    fields: Fields,
    scratch: Vec<u8>,
    /// The rows that are not UTF-8. They are rejected last, so that other errors take precedence.
    bad_text: Vec<(usize, Vec<u8>)>,
}

impl RowPathsColumn {
    pub(crate) fn new(paths: &Arc<PathSet>, rows: usize) -> Self {
        Self {
            columns: PathColumns::new(paths, rows),
            expected_rows: rows,
            fields: paths.fields(),
            scratch: Vec::new(),
            bad_text: Vec::new(),
        }
    }

    #[cold]
    fn append_whole(&mut self, cells: &impl Cells, row: usize, marks: &mut Marks<'_>) {
        match cells.json(row, &mut self.scratch) {
            Cell::Text(text) => match std::str::from_utf8(text) {
                Ok(text) => return self.columns.append_text(text),
                Err(_) => self.bad_text.push((self.columns.rows(), text.to_vec())),
            },
            Cell::Bad(text, reason) => marks.bad(row, text, reason),
            Cell::Null | Cell::Default => marks.null(row),
        }
        self.push_null();
    }
}

impl Builder for RowPathsColumn {
    fn append_csv(&mut self, cells: &CsvCells<'_>, marks: &mut Marks<'_>) {
        (0..cells.rows()).for_each(|row| self.append_whole(cells, row, marks));
    }

    fn append_json(&mut self, cells: &JsonCells<'_>, marks: &mut Marks<'_>) {
        let has_null_if = !cells.format.null_if.is_empty();
        let elements = cells.records.element_paths();
        for row in 0..cells.rows() {
            match cells.records.paths(row) {
                Some(locations) => self.columns.append_located(cells.bytes, locations, elements, |value| {
                    has_null_if && cells.is_in_null_if(value, &mut self.scratch)
                }),
                None => self.append_whole(cells, row, marks),
            }
        }
        // The first run predicts the size of the batch, which the block limits.
        if marks.base == 0
            && let Some(last) = cells.rows().checked_sub(1).and_then(|row| cells.records.record(row))
        {
            let runs = (self.expected_rows / cells.rows()).min(cells.bytes.len() / last.end.max(1));
            self.columns.reserve_multiple(runs + 1);
        }
    }

    fn push_json(&mut self, _: &[u8]) -> Result<(), Reason> {
        self.push_null();
        Err("a whole row cannot be nested in a value")
    }

    fn push_null(&mut self) {
        self.columns.append_null();
    }

    fn len(&self) -> usize {
        self.columns.rows()
    }

    fn finish(&mut self, marks: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        let bad_text = std::mem::take(&mut self.bad_text);
        if let Some(marks) = marks {
            bad_text.iter().for_each(|(row, text)| marks.bad_text(*row, text));
        }
        Ok(Arc::new(StructArray::try_new(self.fields.clone(), self.columns.finish()?, None)?))
    }
}
