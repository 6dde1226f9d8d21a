//! Partition specs by the rules of Iceberg's Java library, which are less strict than those of the Rust library.
//!
//! The Rust library cannot represent a default spec with a `void` field whose source column was dropped. In memory, such a
//! field refers to another column, which changes no value. The stored spec is kept under a negative id, and
//! [`crate::table_metadata::to_json`] restores it.

use std::cmp::Reverse;
use std::sync::Arc;

use iceberg::spec::{
    NestedField, PartitionField, PartitionSpec, PrimitiveType, Schema, SchemaRef, TableMetadata, Transform,
    Type,
};
use serde_json::json;
use stevedore_types::{Error, Result};

use crate::invalid;

const STORED_DEFAULT_ID: i32 = i32::MIN;

/// Builds a spec without validating it.
pub(crate) fn spec(
    id: i32,
    fields: impl IntoIterator<Item = PartitionField>,
) -> iceberg::Result<PartitionSpec> {
    let fields: Vec<_> = fields.into_iter().collect();
    Ok(serde_json::from_value(json!({"spec-id": id, "fields": fields}))?)
}

pub(crate) fn has_substitute(table: &TableMetadata) -> bool {
    table.partition_spec_by_id(STORED_DEFAULT_ID).is_some()
}

/// A spec as other engines see it.
pub(crate) fn stored_spec(table: &TableMetadata, id: i32) -> Option<PartitionSpec> {
    let stored =
        table.partition_spec_by_id(STORED_DEFAULT_ID).filter(|_| id == table.default_partition_spec_id());
    Some(PartitionSpec::clone(stored.or(table.partition_spec_by_id(id))?).with_spec_id(id))
}

/// All specs as other engines see them, ordered by id.
pub fn stored_specs(table: &TableMetadata) -> Vec<PartitionSpec> {
    let ids = table.partition_specs_iter().map(|spec| spec.spec_id()).filter(|id| *id != STORED_DEFAULT_ID);
    let mut specs: Vec<_> = ids.filter_map(|id| stored_spec(table, id)).collect();
    specs.sort_by_key(PartitionSpec::spec_id);
    specs
}

/// The inverse of [`stored_specs`].
pub(crate) fn in_memory(
    mut specs: Vec<PartitionSpec>,
    default_id: i32,
    schema: &Schema,
) -> iceberg::Result<Vec<PartitionSpec>> {
    let is_dropped = |field: &PartitionField| {
        field.transform == Transform::Void && schema.field_by_id(field.source_id).is_none()
    };
    if let Some(default) = specs.iter_mut().find(|spec| spec.spec_id() == default_id)
        && default.fields().iter().any(is_dropped)
        && let Some(column) = schema.as_struct().fields().first()
    {
        let mut fields = default.fields().to_vec();
        fields.iter_mut().filter(|field| is_dropped(field)).for_each(|field| field.source_id = column.id);
        let stored = std::mem::replace(default, spec(default_id, fields)?);
        specs.push(stored.with_spec_id(STORED_DEFAULT_ID));
    }
    Ok(specs)
}

/// The current schema, then the others from newest to oldest.
pub(crate) fn latest_schemas(table: &TableMetadata) -> Vec<SchemaRef> {
    let mut schemas: Vec<_> = table.schemas_iter().cloned().collect();
    schemas
        .sort_by_key(|schema| (schema.schema_id() != table.current_schema_id(), Reverse(schema.schema_id())));
    schemas
}

/// Returns a stored spec, and `schema` extended by those of its source columns that were dropped.
///
/// # Errors
/// Conflict if the table no longer has the spec, or any schema that gives the type of a partition value.
pub fn bind(table: &TableMetadata, schema: &SchemaRef, spec_id: i32) -> Result<(SchemaRef, PartitionSpec)> {
    let spec = stored_spec(table, spec_id)
        .ok_or_else(|| Error::conflict(format!("the table has no partition spec {spec_id}")))?;
    let schema = with_sources(schema, &spec, &latest_schemas(table), |_| None);
    Ok((schema.map_err(|e| Error::conflict(e.message()))?, spec))
}

/// Adds the missing sources of `spec` to a schema. Their types come from `others`, or else from the type of the partition values.
pub(crate) fn with_sources(
    schema: &SchemaRef,
    spec: &PartitionSpec,
    others: &[SchemaRef],
    value_type: impl Fn(&PartitionField) -> Option<PrimitiveType>,
) -> iceberg::Result<SchemaRef> {
    let mut missing: Vec<_> =
        spec.fields().iter().filter(|field| schema.field_by_id(field.source_id).is_none()).collect();
    if missing.is_empty() {
        return Ok(schema.clone());
    }
    missing.sort_by_key(|field| field.source_id);
    let mut builder = Schema::clone(schema).into_builder();
    for fields in missing.chunk_by(|a, b| a.source_id == b.source_id) {
        let id = fields[0].source_id;
        let known =
            others.iter().find_map(|other| other.field_by_id(id)?.field_type.as_primitive_type().cloned());
        let ty = known.or_else(|| inferred_source_type(fields, &value_type));
        let ty = ty.ok_or_else(|| {
            invalid(format!("no schema has the source of partition field '{}'", fields[0].name))
        })?;
        let mut name = format!("_dropped_{id}");
        while schema.field_by_name(&name).is_some() {
            name.push('_');
        }
        builder = builder.with_fields([NestedField::optional(id, name, Type::Primitive(ty)).into()]);
    }
    Ok(Arc::new(builder.build()?))
}

/// A source type from which all these fields get the right type of values.
fn inferred_source_type(
    fields: &[&PartitionField],
    value_type: impl Fn(&PartitionField) -> Option<PrimitiveType>,
) -> Option<PrimitiveType> {
    use Transform::{Day, Hour, Identity, Month, Truncate, Year};
    let is_time = fields.iter().any(|field| matches!(field.transform, Year | Month | Day | Hour));
    let ty = match fields.iter().find(|field| matches!(field.transform, Identity | Truncate(_))) {
        Some(field) => value_type(field)?,
        None => PrimitiveType::Long,
    };
    Some(match ty {
        PrimitiveType::Int if is_time => PrimitiveType::Date,
        _ if is_time => PrimitiveType::Timestamp,
        ty => ty,
    })
}

/// Rejects a transform of the column or partition field `name` that cannot be computed.
///
/// # Errors
/// Invalid input for a width of 0 or above 2³¹ − 1; unsupported for an unknown transform.
pub fn check_transform(transform: Transform, name: &str) -> Result<()> {
    let error = match transform {
        Transform::Bucket(n) | Transform::Truncate(n) if n.cast_signed() <= 0 => Error::invalid(format!(
            "the transform {transform} of '{name}' is invalid: its argument must be between 1 and {}",
            i32::MAX
        )),
        Transform::Unknown => Error::not_supported(format!("the unknown transform of '{name}'")),
        _ => return Ok(()),
    };
    Err(error.hint("change the partitioning or sort order in the engine that set it"))
}

/// Rejects a table whose new files cannot be partitioned or sorted, or whose metadata would lose the name of a transform.
///
/// # Errors
/// As [`check_transform`].
pub fn check_transforms(table: &TableMetadata) -> Result<()> {
    for spec in table.partition_specs_iter() {
        let is_default = spec.spec_id() == table.default_partition_spec_id();
        for field in spec.fields().iter().filter(|field| is_default || field.transform == Transform::Unknown)
        {
            check_transform(field.transform, &field.name)?;
        }
    }
    for order in table.sort_orders_iter() {
        let is_default = order.order_id == table.default_sort_order_id();
        for field in order.fields.iter().filter(|field| is_default || field.transform == Transform::Unknown) {
            check_transform(
                field.transform,
                table.current_schema().name_by_field_id(field.source_id).unwrap_or("sort order"),
            )?;
        }
    }
    Ok(())
}
