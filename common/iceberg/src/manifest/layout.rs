//! Finds the schema and the partition spec of a manifest.
//!
//! As in Iceberg's Java library, they come from the table's metadata. A header can be wrong: DuckDB 1.4 describes the manifest
//! entry instead of the table, and Java writes the current schema, which may lack the sources of an old partition spec.

use std::sync::Arc;

use iceberg::Result;
use iceberg::spec::{
    FormatVersion, ManifestFile, ManifestMetadata, PartitionField, PartitionSpec, PrimitiveType, Schema,
    SchemaRef, TableMetadata,
};
use serde_json::Value;

use super::{SCHEMA, SPEC, escaped_spec, partition_record};
use crate::avro::{AvroFile, SCHEMA_KEY};
use crate::{invalid, partitioning};

/// What a table's metadata states about a manifest. The default is for an unknown table.
#[derive(Default)]
pub(super) struct Layout {
    /// The most likely one comes first. The order matters, because REPLACE TABLE can give a field id any other type.
    pub(super) schemas: Vec<SchemaRef>,
    spec: Option<PartitionSpec>,
}

impl Layout {
    pub(super) fn of(table: &TableMetadata, file: &ManifestFile) -> Self {
        let added_with =
            table.snapshot_by_id(file.added_snapshot_id).and_then(|snapshot| snapshot.schema_id());
        let mut schemas = partitioning::latest_schemas(table);
        schemas.sort_by_key(|schema| Some(schema.schema_id()) != added_with);
        Self { schemas, spec: partitioning::stored_spec(table, file.partition_spec_id) }
    }

    /// Returns what the header should state. Its own schema counts only if the table has it too.
    pub(super) fn resolve(&mut self, avro: &AvroFile<'_>, file: &ManifestFile) -> Result<ManifestMetadata> {
        if self.schemas.len() != 1
            && let Some(stated) = avro.json::<Schema>(SCHEMA)
        {
            self.schemas.sort_by_cached_key(|schema| schema.as_struct() != stated.as_struct());
            if self.schemas.is_empty() {
                self.schemas.push(Arc::new(stated));
            }
        }
        let id = file.partition_spec_id;
        let fields = self.spec.as_ref().map(|spec| spec.fields().to_vec()).or_else(|| avro.json(SPEC));
        let fields = fields.ok_or_else(|| invalid(format!("the table has no partition spec {id}")))?;
        let partition_spec = escaped_spec(&partitioning::spec(id, fields)?)?;
        let schema = self.schemas.first().ok_or_else(|| invalid("the manifest has no valid schema"))?;
        let avro_types =
            std::cell::LazyCell::new(|| partition_record(&mut avro.json(SCHEMA_KEY)?).map(std::mem::take));
        let value_type = |field: &PartitionField| Some(stored_type(avro_types.as_deref()?, field));
        Ok(ManifestMetadata {
            schema_id: schema.schema_id(),
            schema: partitioning::with_sources(schema, &partition_spec, &self.schemas, value_type)?,
            partition_spec,
            format_version: avro.json("format-version").unwrap_or(FormatVersion::V1),
            content: file.content,
        })
    }
}

/// A type that holds the stored values of a partition field whose source is in no schema any more.
fn stored_type(record: &[Value], field: &PartitionField) -> PrimitiveType {
    let ty = record
        .iter()
        .find(|column| column["field-id"] == field.field_id)
        .map_or(&Value::Null, |column| &column["type"]);
    let ty =
        ty.as_array().and_then(|branches| branches.iter().find(|branch| *branch != "null")).unwrap_or(ty);
    match ty.get("type").unwrap_or(ty).as_str() {
        Some("boolean") => PrimitiveType::Boolean,
        Some("int") => PrimitiveType::Int,
        Some("long") => PrimitiveType::Long,
        Some("float") => PrimitiveType::Float,
        Some("double") => PrimitiveType::Double,
        Some("string") => PrimitiveType::String,
        _ => PrimitiveType::Binary,
    }
}
