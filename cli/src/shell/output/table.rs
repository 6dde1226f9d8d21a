//! A table that is buffered before it is written.

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::{FieldRef, SchemaRef};
use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{Cell, CellAlignment, ContentArrangement, Table};
use stevedore_types::Result;

use super::cells::{cells, printable};
use super::layout::Content;
use crate::shell::ALL_ROWS;

/// Maximum number of characters shown per cell if a table has more than one row. Names and explanations are not cut.
pub(super) const WIDEST_CELL: usize = 60;
/// With [`ALL_ROWS`], a new table begins after this many rows, which limits the memory.
const ROWS_PER_TABLE: usize = 10_000;

/// Buffers the rows to print, because column widths depend on all cells.
pub(super) struct TableText {
    schema: SchemaRef,
    max_rows: usize,
    /// For each column.
    max_characters: Vec<usize>,
    rows: Vec<Vec<String>>,
}

impl TableText {
    pub(super) fn new(schema: SchemaRef, max_rows: usize) -> Self {
        let limit = |field: &FieldRef| match Content::from_field(field) {
            Content::Text | Content::Scalar if max_rows != ALL_ROWS => WIDEST_CELL,
            _ => usize::MAX,
        };
        let max_characters = schema.fields().iter().map(limit).collect();
        Self { schema, max_rows, max_characters, rows: Vec::new() }
    }

    pub(super) fn add(&mut self, batch: &RecordBatch, out: &mut (dyn Write + Send)) -> Result<()> {
        let room = self.max_rows.saturating_sub(self.rows.len()).min(batch.num_rows());
        if room == 0 {
            return Ok(());
        }
        let columns = cells(&batch.slice(0, room))?;
        for row in 0..room {
            if self.max_rows == ALL_ROWS && self.rows.len() == ROWS_PER_TABLE {
                self.write_buffered(out)?;
            }
            // A single row, such as the result of SHOW CREATE TABLE, is shown in full.
            let is_first = self.rows.is_empty();
            let cell = |(column, keep): (&Vec<String>, &usize)| {
                let keep = if is_first { usize::MAX } else { *keep };
                column.get(row).map_or(String::new(), |text| cut(text, keep))
            };
            self.rows.push(columns.iter().zip(&self.max_characters).map(cell).collect());
        }
        Ok(())
    }

    pub(super) fn write(mut self, count: u64, out: &mut (dyn Write + Send)) -> Result<()> {
        if self.schema.fields().is_empty() {
            return Ok(());
        }
        self.write_buffered(out)?;
        let omitted = count.saturating_sub(self.max_rows as u64);
        if omitted > 0 {
            writeln!(out, "… and {omitted} more rows")?;
        }
        Ok(())
    }

    fn write_buffered(&mut self, out: &mut (dyn Write + Send)) -> Result<()> {
        let many = self.rows.len() > 1;
        if many && let Some(first) = self.rows.first_mut() {
            for (cell, keep) in first.iter_mut().zip(&self.max_characters) {
                *cell = cut(cell, *keep);
            }
        }
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED).set_content_arrangement(ContentArrangement::Disabled);
        table.set_header(self.schema.fields().iter().map(|field| Cell::new(printable(field.name(), many))));
        for row in self.rows.drain(..) {
            table.add_row(row.iter().map(|cell| Cell::new(printable(cell, many))));
        }
        for (index, field) in self.schema.fields().iter().enumerate() {
            if field.data_type().is_numeric()
                && let Some(column) = table.column_mut(index)
            {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        writeln!(out, "{table}")?;
        Ok(())
    }
}

fn cut(text: &str, keep: usize) -> String {
    match text.char_indices().nth(keep) {
        Some(_) => text.chars().take(keep.saturating_sub(1)).chain(['…']).collect(),
        None => text.to_owned(),
    }
}
