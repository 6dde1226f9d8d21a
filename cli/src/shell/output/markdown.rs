//! Markdown table output.

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use stevedore_types::Result;

use super::cells::{cells, printable};

/// Writes the column names and the separator line.
pub(super) fn write_header(schema: &Schema, out: &mut dyn Write) -> Result<()> {
    let fields = schema.fields();
    let names: Vec<String> = fields.iter().map(|field| escaped(field.name())).collect();
    let rule = |numeric: bool| if numeric { "---:" } else { "---" };
    let rules: Vec<&str> = fields.iter().map(|field| rule(field.data_type().is_numeric())).collect();
    writeln!(out, "| {} |\n| {} |", names.join(" | "), rules.join(" | "))?;
    Ok(())
}

pub(super) fn write(batch: &RecordBatch, out: &mut dyn Write) -> Result<()> {
    let columns = cells(batch)?;
    for row in 0..batch.num_rows() {
        let texts = columns.iter().map(|column| column.get(row).map_or(String::new(), |text| escaped(text)));
        writeln!(out, "| {} |", texts.collect::<Vec<_>>().join(" | "))?;
    }
    Ok(())
}

/// Escapes the characters that would end a cell.
fn escaped(text: &str) -> String {
    printable(text, false).replace('|', "\\|").replace('\n', "<br>")
}
