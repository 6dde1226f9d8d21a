//! The JSON form in which workers report data files for commit.
//!
//! This is Iceberg's own JSON, extended where it would lose partition values: JSON has neither NaN nor infinities, and JSON
//! readers may round the last digit of a number.

use std::collections::{BTreeMap, HashMap};

use iceberg::spec::{
    DataFile, DataFileBuilder, FormatVersion, Literal, PrimitiveLiteral, PrimitiveType, Schema, Struct,
    StructType, Type, deserialize_data_file_from_json, serialize_data_file_to_json,
};
use serde::Deserialize;
use stevedore_types::error::{Error, Result};

/// The key for numbers that do not round-trip through JSON. They are stored as strings, by position in the partition.
const NUMBERS: &str = "partition-numbers";

#[derive(Deserialize)]
struct Numbers {
    #[serde(rename = "partition-numbers")]
    values: BTreeMap<usize, String>,
}

/// Whether a number round-trips through JSON unchanged.
fn survives(number: f64) -> bool {
    let json = serde_json::to_string(&number);
    json.is_ok_and(|json| serde_json::from_str(&json).is_ok_and(|read: f64| read == number))
}

/// Encodes a data file as JSON.
pub fn to_json(file: DataFile, spec_id: i32, partition_type: &StructType) -> Result<String> {
    let mut as_text = BTreeMap::new();
    let mut has_numbers = false;
    let values: Vec<Option<Literal>> = file
        .partition()
        .iter()
        .enumerate()
        .map(|(place, value)| {
            let number = match value {
                Some(Literal::Primitive(PrimitiveLiteral::Float(value))) => f64::from(value.0),
                Some(Literal::Primitive(PrimitiveLiteral::Double(value))) => value.0,
                _ => return value.cloned(),
            };
            has_numbers = true;
            if survives(number) {
                return Some(Literal::double(number));
            }
            as_text.insert(place, number.to_string());
            // Earlier versions read the number, not the string. They did not support FLOAT partitions.
            let is_double = matches!(value, Some(Literal::Primitive(PrimitiveLiteral::Double(_))));
            (is_double && number.is_finite()).then(|| Literal::double(number))
        })
        .collect();
    let file = if has_numbers { with_partition(&file, spec_id, Struct::from_iter(values))? } else { file };
    let mut json = serialize_data_file_to_json(file, partition_type, FormatVersion::V2)?;
    if !as_text.is_empty() && json.pop() == Some('}') {
        let values = serde_json::to_string(&as_text)
            .map_err(|e| Error::internal(format!("a partition cannot be encoded: {e}")))?;
        json.push_str(&format!(",\"{NUMBERS}\":{values}}}"));
    }
    Ok(json)
}

/// Adds the digests of the CHECK constraints that the file's writer has enforced.
pub fn add_enforced_checks(json: &mut String, digests: &[u64]) {
    if let Some(end) = json.rfind('}').filter(|_| !digests.is_empty()) {
        json.insert_str(end, &format!(",\"checks\":{}", serde_json::json!(digests)));
    }
}

pub fn enforced_checks(json: &str) -> Vec<u64> {
    #[derive(Deserialize)]
    struct Enforced {
        checks: Vec<u64>,
    }
    serde_json::from_str(json).map_or(Vec::new(), |enforced: Enforced| enforced.checks)
}

/// Decodes a data file from JSON.
///
/// # Errors
/// Internal, if the JSON does not describe a data file.
pub fn from_json(json: &str, spec_id: i32, partition_type: &StructType, schema: &Schema) -> Result<DataFile> {
    let file = deserialize_data_file_from_json(json, spec_id, partition_type, schema)?;
    if !json.contains(NUMBERS) {
        return Ok(file);
    }
    let Ok(numbers) = serde_json::from_str::<Numbers>(json) else { return Ok(file) };
    let mut values: Vec<Option<Literal>> = file.partition().iter().map(|value| value.cloned()).collect();
    for (place, text) in numbers.values {
        let broken = || Error::internal(format!("a reported partition has an invalid value: '{text}'"));
        let number: f64 = text.parse().map_err(|_| broken())?;
        let field = partition_type.fields().get(place).ok_or_else(broken)?;
        *values.get_mut(place).ok_or_else(broken)? = Some(match field.field_type.as_ref() {
            Type::Primitive(PrimitiveType::Float) => Literal::float(number as f32),
            _ => Literal::double(number),
        });
    }
    with_partition(&file, spec_id, Struct::from_iter(values))
}

/// Converts partition values to wider types, and UUIDs to bytes. Missing values become NULL.
pub(crate) fn convert_partition(
    file: DataFile,
    spec_id: i32,
    partition_type: &StructType,
) -> Result<DataFile> {
    let values = file.partition().iter().chain(std::iter::repeat(None));
    let converted = values.zip(partition_type.fields()).map(|(value, field)| {
        Some(match (value?.as_primitive_literal()?, field.field_type.as_primitive_type()?) {
            (PrimitiveLiteral::Int(value), PrimitiveType::Long) => Literal::long(value),
            (PrimitiveLiteral::Float(value), PrimitiveType::Double) => Literal::double(value.0),
            (PrimitiveLiteral::UInt128(value), PrimitiveType::Fixed(_)) => {
                Literal::fixed(value.to_be_bytes())
            }
            (value, _) => Literal::Primitive(value),
        })
    });
    let partition: Struct = converted.collect();
    if partition == *file.partition() { Ok(file) } else { with_partition(&file, spec_id, partition) }
}

/// A copy of a file's description without the least and greatest values of its columns.
pub(crate) fn without_bounds(file: &DataFile, spec_id: i32) -> Result<DataFile> {
    let mut builder = to_builder(file, spec_id);
    builder.lower_bounds(HashMap::new()).upper_bounds(HashMap::new());
    build(builder)
}

fn with_partition(file: &DataFile, spec_id: i32, partition: Struct) -> Result<DataFile> {
    let mut builder = to_builder(file, spec_id);
    builder.partition(partition);
    build(builder)
}

fn to_builder(file: &DataFile, spec_id: i32) -> DataFileBuilder {
    let mut builder = DataFileBuilder::default();
    builder
        .content(file.content_type())
        .file_path(file.file_path().to_owned())
        .file_format(file.file_format())
        .partition(file.partition().clone())
        .record_count(file.record_count())
        .file_size_in_bytes(file.file_size_in_bytes())
        .column_sizes(file.column_sizes().clone())
        .value_counts(file.value_counts().clone())
        .null_value_counts(file.null_value_counts().clone())
        .nan_value_counts(file.nan_value_counts().clone())
        .lower_bounds(file.lower_bounds().clone())
        .upper_bounds(file.upper_bounds().clone())
        .key_metadata(file.key_metadata().map(<[u8]>::to_vec))
        .split_offsets(file.split_offsets().map(<[i64]>::to_vec))
        .equality_ids(file.equality_ids())
        .first_row_id(file.first_row_id())
        .partition_spec_id(spec_id)
        .referenced_data_file(file.referenced_data_file())
        .content_offset(file.content_offset())
        .content_size_in_bytes(file.content_size_in_bytes());
    if let Some(order) = file.sort_order_id() {
        builder.sort_order_id(order);
    }
    builder
}

fn build(builder: DataFileBuilder) -> Result<DataFile> {
    builder.build().map_err(|e| Error::internal(format!("building a data file: {e}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::spec::{DataContentType, DataFileFormat, NestedField};

    use super::*;

    fn file(partition: Vec<Option<Literal>>) -> DataFile {
        DataFileBuilder::default()
            .content(DataContentType::Data)
            .file_path("memory:///t/1.parquet".to_owned())
            .file_format(DataFileFormat::Parquet)
            .partition(Struct::from_iter(partition))
            .record_count(3)
            .file_size_in_bytes(70)
            .partition_spec_id(1)
            .value_counts([(1, 3)].into())
            .sort_order_id(2)
            .build()
            .unwrap()
    }

    fn partition_type(types: &[PrimitiveType]) -> StructType {
        let field = |(id, ty): (i32, &PrimitiveType)| {
            NestedField::optional(id, format!("p{id}"), Type::Primitive(ty.clone())).into()
        };
        StructType::new((1000..).zip(types).map(field).collect())
    }

    #[test]
    fn partitions_by_any_number_come_back_as_they_were() {
        let ty = partition_type(&[PrimitiveType::Float, PrimitiveType::String, PrimitiveType::Double]);
        let schema = Schema::builder().build().unwrap();
        for number in [100.1, -3.4e38, 1e-40, f32::INFINITY, f32::NEG_INFINITY, f32::NAN] {
            for double in [1e300, f64::NEG_INFINITY, f64::NAN, 0.1, 1.0 / 3.0, f64::MIN_POSITIVE] {
                let text = Some(Literal::string("inf"));
                let file = file(vec![Some(Literal::float(number)), text, Some(Literal::double(double))]);
                let json = to_json(file.clone(), 1, &ty).unwrap();
                assert_eq!(from_json(&json, 1, &ty, &schema).unwrap(), file, "{json}");
            }
        }
        let nothing = file(vec![None, None, None]);
        assert_eq!(from_json(&to_json(nothing.clone(), 1, &ty).unwrap(), 1, &ty, &schema).unwrap(), nothing);
    }

    #[test]
    fn a_partition_follows_its_columns_as_they_are_widened() {
        let ty = partition_type(&[PrimitiveType::Long, PrimitiveType::Double, PrimitiveType::Int]);
        let narrow = file(vec![Some(Literal::int(7)), Some(Literal::float(0.5_f32)), Some(Literal::int(7))]);
        let wide = file(vec![Some(Literal::long(7)), Some(Literal::double(0.5)), Some(Literal::int(7))]);
        assert_eq!(convert_partition(narrow, 1, &ty).unwrap(), wide);
    }
}
