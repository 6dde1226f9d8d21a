//! What refers to a column in a table's definition, and must follow it or prevent its change.

use std::collections::HashMap;

use iceberg::spec::{Literal, NestedField, TableMetadata, Transform, Type};
use serde_json::Value;
use stevedore_types::schema::widened_field;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

/// Table properties that end with the name of a column or a nested field.
const COLUMN_PROPERTIES: [&str; 5] = [
    "write.metadata.metrics.column.",
    "write.parquet.bloom-filter-enabled.column.",
    "write.parquet.bloom-filter-fpp.column.",
    "write.parquet.bloom-filter-ndv.column.",
    "write.parquet.stats-enabled.column.",
];

/// Whether the field `id` is the column or one of its nested fields.
pub(super) fn contains(column: &NestedField, id: i32) -> bool {
    column.id == id
        || match &*column.field_type {
            Type::Struct(nested) => nested.fields().iter().any(|field| contains(field, id)),
            Type::List(list) => contains(&list.element_field, id),
            Type::Map(map) => contains(&map.key_field, id) || contains(&map.value_field, id),
            _ => false,
        }
}

pub(super) fn is_partitioned_by(metadata: &TableMetadata, column: &NestedField) -> bool {
    let mut fields = metadata.default_partition_spec().fields().iter();
    fields.any(|field| field.transform != Transform::Void && contains(column, field.source_id))
}

/// Rejects a column that the partitioning, the sort order or the row key needs. `consequence` ends the message.
pub(super) fn check_unused(metadata: &TableMetadata, column: &NestedField, consequence: &str) -> Result<()> {
    check_not_in_layout(metadata, column, consequence)?;
    check_not_identifier(metadata, column, consequence)
}

/// Like [`check_unused`], without the row key.
pub(super) fn check_not_in_layout(
    metadata: &TableMetadata,
    column: &NestedField,
    consequence: &str,
) -> Result<()> {
    let name = &column.name;
    if is_partitioned_by(metadata, column) {
        return Err(Error::invalid(format!("the table is partitioned by column '{name}', so {consequence}")));
    }
    if metadata.default_sort_order().fields.iter().any(|field| contains(column, field.source_id)) {
        return Err(Error::invalid(format!("the table is sorted by column '{name}', so {consequence}"))
            .hint("run ALTER TABLE … DROP CLUSTER KEY first"));
    }
    Ok(())
}

pub(super) fn check_not_identifier(
    metadata: &TableMetadata,
    column: &NestedField,
    consequence: &str,
) -> Result<()> {
    if !metadata.current_schema().identifier_field_ids().any(|id| contains(column, id)) {
        return Ok(());
    }
    Err(Error::invalid(format!("rows are identified by column '{}', so {consequence}", column.name))
        .hint("change the table's identifier fields in the engine that set them"))
}

/// The properties to set and to remove when a column is renamed, or dropped (`None`). Iceberg's Java library rejects metrics
/// properties of columns that do not exist.
pub(super) fn moved_properties(
    metadata: &TableMetadata,
    column: &NestedField,
    to: Option<&str>,
) -> (HashMap<String, String>, Vec<String>) {
    let (mut set, mut remove) = (HashMap::new(), Vec::new());
    for (key, value) in metadata.properties() {
        if let Some((prefix, path)) =
            COLUMN_PROPERTIES.iter().find_map(|prefix| Some((prefix, key.strip_prefix(prefix)?)))
            && metadata.current_schema().field_id_by_name(path).is_some_and(|id| contains(column, id))
            && let Some(nested) = path.strip_prefix(&column.name)
        {
            set.extend(to.map(|to| (format!("{prefix}{to}{nested}"), value.clone())));
            remove.push(key.clone());
        }
    }
    remove.retain(|key| !set.contains_key(key));
    (set, remove)
}

/// Returns the column with another type, to which its Iceberg defaults are converted.
///
/// # Errors
/// Invalid input if a default has no equal value of that type.
pub(super) fn with_type(column: &NestedField, ty: &SqlType) -> Result<NestedField> {
    let mut new = widened_field(column, ty);
    for default in [&mut new.initial_default, &mut new.write_default].into_iter().flatten() {
        *default = convert(default, &column.field_type, &new.field_type).ok_or_else(|| {
            Error::invalid(format!("the default of column '{}' cannot be converted to {ty}", column.name))
                .hint("remove the default in the engine that set it")
        })?;
    }
    Ok(new)
}

fn convert(value: &Literal, from: &Type, to: &Type) -> Option<Literal> {
    let json = value.clone().try_into_json(from).ok()?;
    // In JSON, decimals are strings and other numbers are not.
    let other_form = match &json {
        Value::String(text) => text.parse().ok(),
        other => Some(other.to_string().into()),
    };
    std::iter::once(json).chain(other_form).find_map(|json| Literal::try_from_json(json, to).ok()?)
}
