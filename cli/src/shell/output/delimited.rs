//! CSV and TSV output.
//!
//! In CSV, NULL is an empty field and the empty string is `""`. In a single-column row both are `""`, because many readers skip
//! empty lines. TSV uses backslash escapes and `\N` for NULL, as `TYPE = TSV` expects.

use std::fmt::Write as _;
use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use arrow::util::display::FormatOptions;
use stevedore_types::Result;

use super::cells::texts;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delimited {
    /// Comma-separated, with quotes where needed.
    Csv,
    /// Tab-separated, with backslash escapes.
    Tsv,
}

impl Delimited {
    fn delimiter(self) -> char {
        match self {
            Self::Csv => ',',
            Self::Tsv => '\t',
        }
    }

    pub(super) fn write_header(self, schema: &Schema, null: Option<&str>, out: &mut dyn Write) -> Result<()> {
        let names: Vec<Option<&str>> =
            schema.fields().iter().map(|field| Some(field.name().as_str())).collect();
        let mut line = String::new();
        self.add_row(&names, null, &mut line);
        Ok(out.write_all(line.as_bytes())?)
    }

    /// Writes rows. `null` overrides the string for NULL.
    pub(super) fn write(self, batch: &RecordBatch, null: Option<&str>, out: &mut dyn Write) -> Result<()> {
        let columns = texts(batch, &FormatOptions::default())?;
        let mut lines = String::new();
        let mut fields = Vec::with_capacity(columns.len());
        for row in 0..batch.num_rows() {
            fields.clear();
            fields.extend(columns.iter().map(|column| column.get(row).and_then(Option::as_deref)));
            self.add_row(&fields, null, &mut lines);
        }
        Ok(out.write_all(lines.as_bytes())?)
    }

    fn add_row(self, fields: &[Option<&str>], null: Option<&str>, lines: &mut String) {
        if fields.is_empty() {
            return;
        }
        let start = lines.len();
        for (index, field) in fields.iter().enumerate() {
            if index > 0 {
                lines.push(self.delimiter());
            }
            match (self, field) {
                (Self::Csv, Some(text)) => add_csv(text, null.unwrap_or(""), lines),
                (Self::Csv, None) => lines.push_str(null.unwrap_or("")),
                (Self::Tsv, Some(text)) => add_tsv(text, lines),
                (Self::Tsv, None) => lines.push_str(null.unwrap_or("\\N")),
            }
        }
        if self == Self::Csv && lines.len() == start {
            lines.push_str("\"\"");
        }
        lines.push('\n');
    }
}

/// Also quotes a string that could be mistaken for NULL.
fn add_csv(text: &str, null: &str, lines: &mut String) {
    if text == null || text.contains([',', '"', '\n', '\r']) {
        let _ = write!(lines, "\"{}\"", text.replace('"', "\"\""));
    } else {
        lines.push_str(text);
    }
}

fn add_tsv(text: &str, lines: &mut String) {
    for c in text.chars() {
        match c {
            '\\' => lines.push_str("\\\\"),
            '\t' => lines.push_str("\\t"),
            '\n' => lines.push_str("\\n"),
            '\r' => lines.push_str("\\r"),
            c => lines.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(delimited: Delimited, fields: &[Option<&str>], null: Option<&str>) -> String {
        let mut line = String::new();
        delimited.add_row(fields, null, &mut line);
        line
    }

    #[test]
    fn null_and_the_empty_text_are_told_apart() {
        let fields = [None, Some(""), Some("a,\"b\""), Some("NULL")];
        assert_eq!(row(Delimited::Csv, &fields, None), ",\"\",\"a,\"\"b\"\"\",NULL\n");
        assert_eq!(row(Delimited::Csv, &fields, Some("NULL")), "NULL,,\"a,\"\"b\"\"\",\"NULL\"\n");
        assert_eq!(row(Delimited::Tsv, &fields, None), "\\N\t\ta,\"b\"\tNULL\n");
        assert_eq!(row(Delimited::Tsv, &[Some("a\tb\\\n")], None), "a\\tb\\\\\\n\n");
    }

    #[test]
    fn a_row_of_one_field_is_no_empty_line() {
        assert_eq!(row(Delimited::Csv, &[None], None), "\"\"\n");
        assert_eq!(row(Delimited::Csv, &[Some("")], Some("-")), "\"\"\n");
        assert_eq!(row(Delimited::Csv, &[None], Some("-")), "-\n");
    }
}
