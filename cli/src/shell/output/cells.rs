//! Formats values as strings.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::json::WriterBuilder as JsonBuilder;
use arrow::json::writer::LineDelimited;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use stevedore_types::{Error, Result};

const TIMESTAMP: &str = "%Y-%m-%d %H:%M:%S%.f";

pub(super) fn cannot_show(name: &str, error: impl std::fmt::Display) -> Error {
    Error::internal(format!("column '{name}' cannot be shown: {error}"))
}

/// Formats each column's cells for display.
pub(crate) fn cells(batch: &RecordBatch) -> Result<Vec<Vec<String>>> {
    let options = FormatOptions::new()
        .with_null("NULL")
        .with_timestamp_format(Some(TIMESTAMP))
        .with_timestamp_tz_format(Some(TIMESTAMP));
    let texts = texts(batch, &options)?;
    let or_null = |column: Vec<Option<String>>| -> Vec<String> {
        column.into_iter().map(|text| text.unwrap_or_else(|| "NULL".to_owned())).collect()
    };
    Ok(texts.into_iter().map(or_null).collect())
}

/// Formats each column's cells, with `None` for NULL. Nested values become JSON.
pub(super) fn texts(batch: &RecordBatch, options: &FormatOptions<'_>) -> Result<Vec<Vec<Option<String>>>> {
    let mut columns = Vec::with_capacity(batch.num_columns());
    for (field, array) in batch.schema().fields().iter().zip(batch.columns()) {
        let nulls = array.logical_nulls();
        let is_null = |row| nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
        let column: Vec<Option<String>> = if array.data_type().is_nested() {
            let texts = json_texts(field.name(), array)?.into_iter().enumerate();
            texts.map(|(row, text)| (!is_null(row)).then_some(text)).collect()
        } else {
            let formatter =
                ArrayFormatter::try_new(array, options).map_err(|e| cannot_show(field.name(), e))?;
            let text = |row| {
                if is_null(row) {
                    return Ok(None);
                }
                formatter.value(row).try_to_string().map(Some).map_err(|e| cannot_show(field.name(), e))
            };
            (0..array.len()).map(text).collect::<Result<_>>()?
        };
        columns.push(column);
    }
    Ok(columns)
}

/// The type with strings as the keys of all its maps, as JSON requires.
fn with_text_keys(ty: &DataType) -> DataType {
    let retyped = |field: &FieldRef, ty| Arc::new(field.as_ref().clone().with_data_type(ty));
    let nested = |field: &FieldRef| retyped(field, with_text_keys(field.data_type()));
    match ty {
        DataType::List(element) => DataType::List(nested(element)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(nested).collect()),
        DataType::Map(entries, is_sorted)
            if let DataType::Struct(fields) = entries.data_type()
                && let [key, value] = &fields[..] =>
        {
            let fields = [retyped(key, DataType::Utf8), nested(value)];
            DataType::Map(retyped(entries, DataType::Struct(fields.into())), *is_sorted)
        }
        other => other.clone(),
    }
}

/// Each value of a column as JSON text on one line.
pub(super) fn json_texts(name: &str, array: &ArrayRef) -> Result<Vec<String>> {
    const KEY: &str = "{\"v\":";
    let json_type = with_text_keys(array.data_type());
    let schema = Schema::new(vec![Field::new("v", json_type.clone(), true)]);
    let lines = || -> std::result::Result<Vec<u8>, arrow::error::ArrowError> {
        let batch = RecordBatch::try_new(Arc::new(schema), vec![arrow::compute::cast(array, &json_type)?])?;
        let mut writer = JsonBuilder::new().with_explicit_nulls(true).build::<_, LineDelimited>(Vec::new());
        writer.write(&batch)?;
        writer.finish()?;
        Ok(writer.into_inner())
    };
    let lines = lines().map_err(|e| cannot_show(name, e))?;
    let lines = String::from_utf8(lines).map_err(|e| cannot_show(name, e))?;
    let value = |line: &str| {
        line.strip_prefix(KEY)
            .and_then(|rest| rest.strip_suffix('}'))
            .map(str::to_owned)
            .ok_or_else(|| cannot_show(name, "it cannot be represented as JSON"))
    };
    lines.lines().map(value).collect()
}

/// Escapes control characters, so that a value cannot control the terminal.
pub(super) fn printable(text: &str, one_line: bool) -> String {
    stevedore_types::printable::printable(text, if one_line { &[] } else { &['\n'] }).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{Int32Builder, ListBuilder, MapBuilder};

    use super::*;

    #[test]
    fn a_nested_map_with_numbers_as_keys_is_shown() {
        let mut lists = ListBuilder::new(MapBuilder::new(None, Int32Builder::new(), Int32Builder::new()));
        lists.values().keys().append_value(1);
        lists.values().values().append_value(2);
        lists.values().append(true).unwrap();
        lists.append(true);
        assert_eq!(json_texts("m", &(Arc::new(lists.finish()) as ArrayRef)).unwrap(), [r#"[{"1":2}]"#]);
    }
}
