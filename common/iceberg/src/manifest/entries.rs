//! Converts the Avro records of a manifest to entries.

use std::collections::HashMap;

use iceberg::Result;
use iceberg::metadata_columns::get_metadata_field;
use iceberg::spec::{
    DataFile, DataFileBuilder, Datum, Literal, ManifestEntry, ManifestFile, ManifestStatus, NestedField,
    PartitionSpec, PrimitiveType, SchemaRef, Struct, StructType, Transform,
};
use uuid::Uuid;

use crate::avro::{AvroFile, FromValue, Record, Value};
use crate::invalid;

pub(super) struct EntryReader<'a> {
    file: &'a ManifestFile,
    spec: &'a PartitionSpec,
    partition_type: StructType,
    /// The first schema that has a field determines the type of its bounds.
    schemas: &'a [SchemaRef],
    bound_types: HashMap<i32, PrimitiveType>,
}

impl<'a> EntryReader<'a> {
    pub(super) fn new(
        file: &'a ManifestFile,
        spec: &'a PartitionSpec,
        partition_type: StructType,
        schemas: &'a [SchemaRef],
    ) -> Self {
        Self { file, spec, partition_type, schemas, bound_types: HashMap::new() }
    }

    pub(super) fn read(mut self, avro: &AvroFile<'_>) -> Result<Vec<ManifestEntry>> {
        let partition_bytes = self.partition_type.fields().len() * size_of::<Literal>();
        avro.records(2 * size_of::<ManifestEntry>() + partition_bytes, |record| self.entry(record))
    }

    fn entry(&mut self, record: &Record<'_>) -> Result<ManifestEntry> {
        let status = record.required::<i32>(0, "status")?.try_into()?;
        // In tables upgraded from format version 1, all older manifests have sequence number 0.
        let inherits = status == ManifestStatus::Added || self.file.sequence_number == 0;
        let inherited = inherits.then_some(self.file.sequence_number);
        Ok(ManifestEntry {
            status,
            snapshot_id: record.optional(1, "snapshot_id")?.or(Some(self.file.added_snapshot_id)),
            sequence_number: record.optional(3, "sequence_number")?.or(inherited),
            file_sequence_number: record.optional(4, "file_sequence_number")?.or(inherited),
            data_file: self.data_file(record.required(2, "data_file")?)?,
        })
    }

    fn data_file(&mut self, record: &Record<'_>) -> Result<DataFile> {
        let mut file = DataFileBuilder::default();
        file.content(record.optional::<i32>(134, "content")?.unwrap_or(0).try_into()?)
            .file_path(full_location(&self.file.manifest_path, record.required(100, "file_path")?))
            .file_format(record.required::<&str>(101, "file_format")?.parse()?)
            .partition_spec_id(self.file.partition_spec_id)
            .partition(self.partition(record.optional(102, "partition")?)?)
            .record_count(record.required(103, "record_count")?)
            .file_size_in_bytes(record.required(104, "file_size_in_bytes")?)
            .column_sizes(statistics(record, 108, "column_sizes")?.collect())
            .value_counts(statistics(record, 109, "value_counts")?.collect())
            .null_value_counts(statistics(record, 110, "null_value_counts")?.collect())
            .nan_value_counts(statistics(record, 137, "nan_value_counts")?.collect())
            .lower_bounds(self.bounds(statistics(record, 125, "lower_bounds")?))
            .upper_bounds(self.bounds(statistics(record, 128, "upper_bounds")?))
            .key_metadata(record.optional(131, "key_metadata")?.map(<[u8]>::to_vec))
            .split_offsets(record.optional(132, "split_offsets")?)
            .equality_ids(record.optional(135, "equality_ids")?)
            .first_row_id(record.optional(142, "first_row_id")?)
            .referenced_data_file(record.optional(143, "referenced_data_file")?.map(str::to_owned))
            .content_offset(record.optional(144, "content_offset")?)
            .content_size_in_bytes(record.optional(145, "content_size_in_bytes")?);
        if let Some(order) = record.optional(140, "sort_order_id")? {
            file.sort_order_id(order);
        }
        file.build().map_err(|e| invalid(e.to_string()))
    }

    /// Ids take precedence, because ClickHouse names partition fields after their source columns.
    fn partition(&self, record: Option<&Record<'_>>) -> Result<Struct> {
        let value = |field: &NestedField| match record
            .and_then(|record| record.by_id(field.id).or_else(|| record.by_name(&field.name)))
        {
            None | Some(Value::Null) => Ok(None),
            Some(value) => partition_value(field, value).map(Some).ok_or_else(|| {
                invalid(format!(
                    "a value of partition field '{}' is not a valid {}",
                    field.name, field.field_type
                ))
            }),
        };
        let fields = self.spec.fields().iter().zip(self.partition_type.fields());
        fields
            .map(|(field, typed)| match field.transform {
                Transform::Void | Transform::Unknown => Ok(None),
                _ => value(typed),
            })
            .collect()
    }

    /// Skips invalid bounds, such as strings that were truncated within a character.
    fn bounds<'b>(&mut self, bounds: impl Iterator<Item = (i32, &'b [u8])>) -> HashMap<i32, Datum> {
        let typed = |(id, bytes)| {
            let ty = self.bound_types.entry(id).or_insert_with(|| bound_type(self.schemas, id));
            Some((id, Datum::try_from_bytes(bytes, ty.clone()).ok()?))
        };
        bounds.filter_map(typed).collect()
    }
}

/// ClickHouse 26.3 omits the scheme and the bucket, which are those of the manifest.
fn full_location(manifest: &str, path: &str) -> String {
    let in_bucket = || {
        let key = path.strip_prefix('/')?;
        let (scheme, rest) = manifest.split_once("://")?;
        let (bucket, _) = rest.split_once('/')?;
        (!bucket.is_empty()).then(|| format!("{scheme}://{bucket}/{key}"))
    };
    in_bucket().unwrap_or_else(|| path.to_owned())
}

/// Bounds of unknown fields stay binary, so that a rewritten manifest has them unchanged.
fn bound_type(schemas: &[SchemaRef], id: i32) -> PrimitiveType {
    let field =
        schemas.iter().find_map(|schema| schema.field_by_id(id)).or_else(|| get_metadata_field(id).ok());
    field.and_then(|field| field.field_type.as_primitive_type()).cloned().unwrap_or(PrimitiveType::Binary)
}

/// The valid pairs of a map by field id.
fn statistics<'a, T: FromValue<'a>>(
    record: &'a Record<'a>,
    id: i32,
    name: &str,
) -> Result<impl Iterator<Item = (i32, T)>> {
    let pairs: Vec<&Record<'_>> = record.optional(id, name)?.unwrap_or_default();
    Ok(pairs.into_iter().filter_map(|pair| match pair.values() {
        [id, value] => Some((i32::from_value(id)?, T::from_value(value)?)),
        _ => None,
    }))
}

fn partition_value(field: &NestedField, value: &Value<'_>) -> Option<Literal> {
    use PrimitiveType as T;
    Some(match (field.field_type.as_primitive_type()?, value) {
        (T::Boolean, Value::Boolean(value)) => Literal::bool(*value),
        (T::Int | T::Date, _) => Literal::int(i32::from_value(value)?),
        (T::Long | T::Time | T::Timestamp | T::Timestamptz | T::TimestampNs | T::TimestamptzNs, _) => {
            Literal::long(i64::from_value(value)?)
        }
        (T::Float, Value::Float(value)) => Literal::float(*value),
        (T::Float, Value::Double(value)) => Literal::float(*value as f32),
        (T::Double, Value::Float(value)) => Literal::double(*value),
        (T::Double, Value::Double(value)) => Literal::double(*value),
        (T::Uuid, Value::Bytes(bytes)) => {
            Literal::uuid(Uuid::from_slice(bytes).or_else(|_| Uuid::try_parse_ascii(bytes)).ok()?)
        }
        (ty @ (T::String | T::Binary | T::Fixed(_) | T::Decimal { .. }), Value::Bytes(bytes)) => {
            Datum::try_from_bytes(bytes, ty.clone()).ok()?.into()
        }
        _ => return None,
    })
}
