//! Encodes rows as CSV, TSV or NDJSON, so that COPY INTO with the same format reads them back unchanged.
//!
//! Nested values and VARIANT are written as JSON. In CSV, values that would be read differently are quoted: the NULL_DISPLAY
//! string, the empty string, and anything that contains a delimiter or a quote. In TSV they are escaped. Values that the
//! options cannot represent are errors; see `delimited`.

use std::borrow::Cow;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, Float32Array, Float64Array, RecordBatch, StringArray,
};
use arrow::datatypes::{DataType, FieldRef, Float32Type, Float64Type, SchemaRef};
use base64::Engine as _;
use stevedore_decode::cast::{CastContext, natural_type};
use stevedore_decode::spec::CastOptions;
use stevedore_decode::variant::JsonWriter;
use stevedore_types::file_format::{BinaryFormat, FileFormat, FormatKind};
use stevedore_types::quote::spreadsheet_text;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::compress::Compressor;
use super::delimited::{Delimited, Value};
use super::fields::{Fields, join};
use crate::functions::kernel;

pub struct TextEncoder {
    format: FileFormat,
    schema: SchemaRef,
    types: Vec<Option<SqlType>>,
    cast: CastOptions,
    compressor: Compressor,
    /// The field writer for CSV and TSV.
    delimited: Delimited,
    at_start: bool,
    line: Vec<u8>,
}

/// The byte order mark.
const BOM: &[u8] = "\u{feff}".as_bytes();

/// A column of a batch, ready to be written.
enum Cells {
    Null,
    Text { values: StringArray, value: Value },
    Float32(StringArray, Float32Array),
    Float64(StringArray, Float64Array),
    Binary(BinaryArray),
}

impl TextEncoder {
    pub fn new(format: &FileFormat, schema: &SchemaRef, cast: &CastOptions) -> Result<Self> {
        let ty = |field: &FieldRef| {
            if field.data_type().is_null() { Ok(None) } else { natural_type(field).map(Some) }
        };
        let mut encoder = Self {
            format: format.clone(),
            schema: schema.clone(),
            types: schema.fields().iter().map(ty).collect::<Result<_>>()?,
            cast: CastOptions { prints_offsets: true, ..cast.clone() },
            compressor: Compressor::new(format.compression)?,
            delimited: Delimited::new(format, schema.fields().len()),
            at_start: true,
            line: Vec::new(),
        };
        if format.output_header && format.kind != FormatKind::Ndjson {
            encoder.header()?;
        }
        Ok(encoder)
    }

    fn header(&mut self) -> Result<()> {
        let mut line = std::mem::take(&mut self.line);
        for (index, field) in self.schema.fields().iter().enumerate() {
            if index > 0 {
                line.extend_from_slice(self.format.field_delimiter.as_bytes());
            }
            self.delimited.name(&mut line, &self.without_formula(field.name()))?;
        }
        line.extend_from_slice(self.format.record_delimiter.as_bytes());
        self.lines(&line)?;
        line.clear();
        self.line = line;
        Ok(())
    }

    fn lines(&mut self, lines: &[u8]) -> Result<()> {
        // Readers strip one byte order mark from the start of a file, and it must not be one that belongs to the first value.
        if std::mem::take(&mut self.at_start) && lines.starts_with(BOM) {
            self.compressor.write(BOM)?;
        }
        self.compressor.write(lines)
    }

    pub fn waiting(&self) -> usize {
        self.compressor.waiting()
    }

    pub fn take(&mut self) -> Vec<u8> {
        self.compressor.take()
    }

    pub fn finish(self) -> Result<Vec<u8>> {
        self.compressor.finish()
    }

    pub fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let mut lines = std::mem::take(&mut self.line);
        lines.clear();
        if self.format.kind == FormatKind::Ndjson {
            self.objects(batch, &mut lines)?;
        } else {
            self.records(batch, &mut lines)?;
        }
        self.lines(&lines)?;
        self.line = lines;
        Ok(())
    }

    /// Writes one JSON object per line, with members in column order.
    fn objects(&self, batch: &RecordBatch, lines: &mut Vec<u8>) -> Result<()> {
        let mut writers: Vec<(String, Option<JsonWriter>)> = Vec::with_capacity(batch.num_columns());
        for (column, field) in batch.columns().iter().zip(self.schema.fields()) {
            let key = serde_json::to_string(field.name())
                .map_err(|e| Error::internal(format!("cannot encode a column name as JSON: {e}")))?;
            let writer = match column.data_type() {
                DataType::Null => None,
                DataType::Binary if self.format.binary_format == BinaryFormat::Base64 => {
                    let text: StringArray =
                        column.as_binary::<i32>().iter().map(|bytes| bytes.map(|b| self.binary(b))).collect();
                    let field = arrow::datatypes::Field::new(field.name(), DataType::Utf8, true);
                    Some(JsonWriter::new(&(std::sync::Arc::new(text) as ArrayRef), &field, &self.cast)?)
                }
                _ => Some(JsonWriter::new(column, field, &self.cast)?),
            };
            writers.push((key, writer));
        }
        let mut text = String::new();
        for row in 0..batch.num_rows() {
            text.clear();
            for (index, (key, writer)) in writers.iter().enumerate() {
                text.push(if index == 0 { '{' } else { ',' });
                text.push_str(key);
                text.push(':');
                match writer {
                    Some(writer) => writer.write(row, &mut text),
                    None => text.push_str("null"),
                }
            }
            text.push_str("}\n");
            lines.extend_from_slice(text.as_bytes());
        }
        Ok(())
    }

    fn records(&self, batch: &RecordBatch, lines: &mut Vec<u8>) -> Result<()> {
        let (mut columns, mut errors) = (Vec::with_capacity(batch.num_columns()), Vec::new());
        for (index, column) in batch.columns().iter().enumerate() {
            let cells = self.cells(index, column)?;
            match self.verbatim(&cells).map_or_else(|| self.written(&cells, index, batch.num_rows()), Ok) {
                Ok(fields) => columns.push(fields),
                Err(error) => errors.push(error),
            }
        }
        if let Some((_, error)) = errors.into_iter().min_by_key(|(row, _)| *row) {
            return Err(error);
        }
        let delimiters = [&self.format.field_delimiter, &self.format.record_delimiter].map(String::as_bytes);
        join(&columns, batch.num_rows(), delimiters, lines);
        Ok(())
    }

    /// The fields of a column in which no value needs quotes, escapes or a check.
    fn verbatim(&self, cells: &Cells) -> Option<Fields> {
        let (values, value) = match cells {
            Cells::Text { value: Value::String, .. } if self.format.escape_formulas => return None,
            Cells::Text { values, value } => (values, *value),
            Cells::Float32(values, _) | Cells::Float64(values, _) if !has_nan(values) => {
                (values, Value::Number)
            }
            _ => return None,
        };
        let mut null = Vec::new();
        if values.null_count() > 0 {
            self.delimited.null(&mut null, "").ok()?;
        }
        let (offsets, bytes) = (values.offsets().inner().clone(), values.values().clone());
        self.delimited.is_verbatim(values, value).then_some(Fields { offsets, bytes, for_empty: null })
    }

    /// Writes the fields of a column one by one. An error has its row.
    fn written(&self, cells: &Cells, index: usize, rows: usize) -> Result<Fields, (usize, Error)> {
        let (mut offsets, mut bytes) = (vec![0], Vec::new());
        let too_large = |_| Error::exhausted("the values of a column take more than 2 GiB in one batch");
        for row in 0..rows {
            self.cell(&mut bytes, cells, row, self.schema.field(index).name())
                .map_err(|error| (row, error))?;
            offsets.push(i32::try_from(bytes.len()).map_err(|error| (row, too_large(error)))?);
        }
        Ok(Fields { offsets: offsets.into(), bytes: bytes.into(), for_empty: Vec::new() })
    }

    /// Converts a column to strings.
    fn cells(&self, index: usize, column: &ArrayRef) -> Result<Cells> {
        let field = self.schema.field(index);
        let Some(Some(ty)) = self.types.get(index) else { return Ok(Cells::Null) };
        if let (SqlType::Binary, Some(binary)) = (ty, column.as_binary_opt::<i32>()) {
            return Ok(Cells::Binary(binary.clone()));
        }
        let nested =
            matches!(ty, SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_));
        let wanted = if nested { SqlType::Variant } else { SqlType::String };
        let values = if matches!(ty, SqlType::Variant) {
            // Use the JSON as it is: a cast to string would remove the quotes from a JSON string.
            column.clone()
        } else {
            let context = CastContext { column_number: index + 1, column_name: field.name().clone() };
            let cast = kernel::cast_column(column, field, &wanted, &self.cast, &context)?;
            if let Some((_, fault)) = cast.rejects.into_iter().next() {
                return Err(Error::bad_data(fault.to_string()));
            }
            cast.values
        };
        let text = values
            .as_string_opt::<i32>()
            .ok_or_else(|| Error::internal(format!("column '{}' was not cast to a string", field.name())))?
            .clone();
        Ok(match ty {
            SqlType::Float32 => match column.as_primitive_opt::<Float32Type>() {
                Some(floats) => Cells::Float32(text, floats.clone()),
                None => Cells::Text { values: text, value: Value::Number },
            },
            SqlType::Float64 => match column.as_primitive_opt::<Float64Type>() {
                Some(floats) => Cells::Float64(text, floats.clone()),
                None => Cells::Text { values: text, value: Value::Number },
            },
            SqlType::String => Cells::Text { values: text, value: Value::String },
            ty if ty.is_numeric() => Cells::Text { values: text, value: Value::Number },
            _ => Cells::Text { values: text, value: Value::Other },
        })
    }

    fn cell(&self, line: &mut Vec<u8>, cells: &Cells, row: usize, name: &str) -> Result<()> {
        let (text, value) = match cells {
            Cells::Null => (None, Value::Other),
            Cells::Text { values, value } => (values.is_valid(row).then(|| values.value(row)), *value),
            Cells::Float32(_, floats) if floats.is_valid(row) && floats.value(row).is_nan() => {
                (Some(self.format.nan_display.as_str()), Value::Number)
            }
            Cells::Float64(_, floats) if floats.is_valid(row) && floats.value(row).is_nan() => {
                (Some(self.format.nan_display.as_str()), Value::Number)
            }
            Cells::Float32(values, _) | Cells::Float64(values, _) => {
                (values.is_valid(row).then(|| values.value(row)), Value::Number)
            }
            Cells::Binary(values) if values.is_valid(row) => {
                return self.delimited.value(line, &self.binary(values.value(row)), Value::String, name);
            }
            Cells::Binary(_) => (None, Value::Other),
        };
        match text {
            Some(text) if matches!(value, Value::String) => {
                self.delimited.value(line, &self.without_formula(text), value, name)
            }
            Some(text) => self.delimited.value(line, text, value, name),
            None => self.delimited.null(line, name),
        }
    }

    fn without_formula<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if self.format.escape_formulas { spreadsheet_text(text) } else { Cow::Borrowed(text) }
    }

    fn binary(&self, bytes: &[u8]) -> String {
        match self.format.binary_format {
            BinaryFormat::Base64 => base64::engine::general_purpose::STANDARD.encode(bytes),
            BinaryFormat::Hex => hex::encode(bytes),
        }
    }
}

/// Whether printed floats include `NaN`.
fn has_nan(floats: &StringArray) -> bool {
    memchr::memchr(b'N', floats.value_data()).is_some()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use proptest::prelude::*;
    use proptest::sample::select;
    use stevedore_types::file_format::QuoteStyle;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn a_column_is_written_like_its_single_values(
            texts in prop::collection::vec(prop::option::of("[a-c1]{1,40}|[a#=N,.|\" \\\\\t\n\x00]{0,2}"), 2),
            numbers in prop::collection::vec(prop::option::of(select(vec![1.5, -1.0, f64::NAN])), 2),
            kind in select(vec![FormatKind::Csv, FormatKind::Tsv]),
            delimiter in select(vec![",", "||", "."]),
            null in select(vec!["\\N", "", "a", "1.5"]),
            quote_style in select(vec![QuoteStyle::Necessary, QuoteStyle::Never, QuoteStyle::NonNumeric]),
            (has_comments, trim_space, escape_formulas) in any::<(bool, bool, bool)>(),
        ) {
            let format = FileFormat {
                field_delimiter: delimiter.to_owned(),
                null_display: null.to_owned(),
                nan_display: "none".to_owned(),
                comment_prefix: if has_comments { "#" } else { "" }.to_owned(),
                quote_style,
                trim_space,
                escape_formulas,
                ..FileFormat::defaults(kind)
            };
            let columns: [ArrayRef; 2] = [Arc::new(StringArray::from(texts)), Arc::new(Float64Array::from(numbers))];
            let batch = RecordBatch::try_from_iter(["text", "number"].into_iter().zip(columns)).unwrap();
            let encoder = TextEncoder::new(&format, &batch.schema(), &CastOptions::default()).unwrap();
            let cells = [0, 1].map(|index| encoder.cells(index, batch.column(index)).unwrap());
            let (mut lines, mut expected) = (Vec::new(), Vec::new());
            let one_by_one = [(0, 0), (0, 1), (1, 0), (1, 1)].into_iter().try_for_each(|(row, index)| {
                encoder.cell(&mut expected, &cells[index], row, batch.schema().field(index).name())?;
                expected.extend_from_slice([delimiter, "\n"][index].as_bytes());
                Ok(())
            });
            prop_assert_eq!(encoder.records(&batch, &mut lines).map(|()| lines), one_by_one.map(|()| expected));
        }
    }
}
