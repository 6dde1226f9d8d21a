//! JSON output, one object per line.

use std::io::Write;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use serde_json::value::RawValue;
use stevedore_types::Result;

use super::cells::{cannot_show, json_texts};

/// The Arrow extension name of VARIANT columns.
pub(super) const VARIANT: &str = "arrow.json";

/// Writes rows. VARIANT values are embedded as JSON.
pub(super) fn write_json(batch: &RecordBatch, out: &mut (dyn Write + Send)) -> Result<()> {
    let mut keys = Vec::with_capacity(batch.num_columns());
    let mut columns = Vec::with_capacity(batch.num_columns());
    for (field, array) in batch.schema().fields().iter().zip(batch.columns()) {
        keys.push(serde_json::to_string(field.name()).map_err(|e| cannot_show(field.name(), e))?);
        let texts = json_texts(field.name(), array)?;
        columns.push(if field.extension_type_name() == Some(VARIANT) {
            embedded(array, texts)
        } else {
            texts
        });
    }
    let mut line = String::new();
    for row in 0..batch.num_rows() {
        line.clear();
        line.push('{');
        for (index, (key, column)) in keys.iter().zip(&columns).enumerate() {
            if index > 0 {
                line.push(',');
            }
            line.push_str(key);
            line.push(':');
            line.push_str(column.get(row).map_or("null", String::as_str));
        }
        line.push_str("}\n");
        out.write_all(line.as_bytes())?;
    }
    Ok(())
}

/// Returns the values of a VARIANT column as raw JSON. A value that is not valid JSON remains a string.
fn embedded(array: &ArrayRef, quoted: Vec<String>) -> Vec<String> {
    let Some(texts) = array.as_string_opt::<i32>() else { return quoted };
    let value = |(row, quoted): (usize, String)| {
        if texts.is_null(row) {
            return quoted;
        }
        let text = texts.value(row);
        match serde_json::from_str::<&RawValue>(text) {
            Ok(raw) if !raw.get().contains(['\n', '\r']) => raw.get().to_owned(),
            // Line breaks between tokens would split the line. JSON strings contain no unescaped ones, so replacing is safe.
            Ok(raw) => raw.get().replace(['\n', '\r'], " "),
            Err(_) => quoted,
        }
    };
    quoted.into_iter().enumerate().map(value).collect()
}
