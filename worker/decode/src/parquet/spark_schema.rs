//! Finds the VARIANT columns in files of Spark 4.0, which names that type only in its own schema in the footer (SPARK-54306).

use std::ops::Range;

use ::parquet::file::metadata::FileMetaData;
use arrow::datatypes::{DataType, Fields};
use serde_json::Value;

use crate::columnar::map_fields;

const SCHEMA_KEY: &str = "org.apache.spark.sql.parquet.row.metadata";

/// Collects the leaves of each VARIANT among a file's `fields`.
pub(super) fn find_variants(file: &FileMetaData, fields: &Fields, found: &mut Vec<Range<usize>>) {
    let entry = file.key_value_metadata().into_iter().flatten().find(|entry| entry.key == SCHEMA_KEY);
    let text = entry.and_then(|entry| entry.value.as_deref()).filter(|text| text.contains("\"variant\""));
    // Like an embedded Arrow schema, it is only a hint. Other programs copy it into files with other columns.
    if let Some(Ok(schema)) = text.map(serde_json::from_str::<Value>) {
        visit(&DataType::Struct(fields.clone()), &schema, &mut 0, found);
    }
}

/// `declared` is Spark's type for `stored`, or null.
fn visit(stored: &DataType, declared: &Value, leaf: &mut usize, found: &mut Vec<Range<usize>>) {
    let first = *leaf;
    match stored {
        DataType::Struct(fields) => {
            let declared_fields = declared["fields"].as_array().map(Vec::as_slice).unwrap_or_default();
            for (position, field) in fields.iter().enumerate() {
                let has_name = |other: &&Value| other["name"] == *field.name();
                let same = declared_fields.get(position).filter(has_name);
                let same = same.or_else(|| declared_fields.iter().find(has_name));
                visit(field.data_type(), same.map_or(&Value::Null, |same| &same["type"]), leaf, found);
            }
            if declared == "variant" && fields.find("metadata").is_some() {
                found.push(first..*leaf);
            }
        }
        DataType::Map(entries, _) => {
            if let DataType::Struct(parts) = entries.data_type() {
                for (part, name) in parts.iter().zip(["keyType", "valueType"]) {
                    visit(part.data_type(), &declared[name], leaf, found);
                }
            }
        }
        other => {
            let list = map_fields(other, |item| {
                visit(item.data_type(), &declared["elementType"], leaf, found);
                item.clone()
            });
            if list.is_none() {
                *leaf += 1;
            }
        }
    }
}
