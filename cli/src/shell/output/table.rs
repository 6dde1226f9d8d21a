//! A table that is buffered and written all at once.

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use console::measure_text_width;
use stevedore_types::Result;

use super::cells::{cells, printable};

/// Maximum number of characters shown per cell if a table has more than one row.
pub(super) const WIDEST_CELL: usize = 60;

/// Buffers the rows to print, because column widths depend on all cells.
pub(super) struct TableText {
    schema: SchemaRef,
    max_rows: usize,
    rows: Vec<Vec<String>>,
}

impl TableText {
    pub(super) fn new(schema: SchemaRef, max_rows: usize) -> Self {
        Self { schema, max_rows, rows: Vec::new() }
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let room = self.max_rows.saturating_sub(self.rows.len()).min(batch.num_rows());
        if room == 0 {
            return Ok(());
        }
        let columns = cells(&batch.slice(0, room))?;
        for row in 0..room {
            // A single row, such as the result of SHOW CREATE TABLE, is shown in full.
            let keep = if self.rows.is_empty() { usize::MAX } else { WIDEST_CELL };
            self.rows.push(
                columns
                    .iter()
                    .map(|column| column.get(row).map_or(String::new(), |c| cut(c, keep)))
                    .collect(),
            );
        }
        Ok(())
    }

    pub(super) fn write(mut self, count: u64, out: &mut (dyn Write + Send)) -> Result<()> {
        if self.schema.fields().is_empty() {
            return Ok(());
        }
        let many = self.rows.len() > 1;
        if many && let Some(first) = self.rows.first_mut() {
            for cell in first {
                *cell = cut(cell, WIDEST_CELL);
            }
        }
        let (fields, printed) = (self.schema.fields(), self.rows.len() as u64);
        self.rows.insert(0, fields.iter().map(|field| field.name().clone()).collect());
        for cell in self.rows.iter_mut().flatten() {
            *cell = printable(cell, many);
        }
        let numeric: Vec<bool> = fields.iter().map(|field| field.data_type().is_numeric()).collect();
        out.write_all(draw(&self.rows, &numeric).as_bytes())?;
        if count > printed {
            writeln!(out, "… and {} more rows", count - printed)?;
        }
        Ok(())
    }
}

/// The first row is the header. `comfy_table` draws the same, but is slow for thousands of rows.
fn draw(rows: &[Vec<String>], numeric: &[bool]) -> String {
    let widest = |column: usize| {
        rows.iter().flat_map(|row| row[column].split('\n')).map(measure_text_width).fold(1, usize::max)
    };
    let widths: Vec<usize> = (0..numeric.len()).map(widest).collect();
    let rule = |[left, line, between, right]: [&str; 4]| {
        let lines: Vec<String> = widths.iter().map(|width| line.repeat(width + 2)).collect();
        format!("{left}{}{right}\n", lines.join(between))
    };
    let mut text = rule(["┌", "─", "┬", "┐"]);
    for (index, row) in rows.iter().enumerate() {
        let mut cells: Vec<_> = row.iter().map(|cell| cell.split('\n').peekable()).collect();
        while cells.iter_mut().any(|lines| lines.peek().is_some()) {
            for (column, lines) in cells.iter_mut().enumerate() {
                let line = lines.next().unwrap_or_default();
                let padding = &*" ".repeat(widths[column] - measure_text_width(line));
                text.push_str(if column == 0 { "│ " } else { " ┆ " });
                text.extend(if numeric[column] { [padding, line] } else { [line, padding] });
            }
            text.push_str(" │\n");
        }
        if index == 0 {
            text += &rule(["╞", "═", "╪", "╡"]);
        }
    }
    text + &rule(["└", "─", "┴", "┘"])
}

fn cut(text: &str, keep: usize) -> String {
    match text.char_indices().nth(keep) {
        Some(_) => text.chars().take(keep.saturating_sub(1)).chain(['…']).collect(),
        None => text.to_owned(),
    }
}
