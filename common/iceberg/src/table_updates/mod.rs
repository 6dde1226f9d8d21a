//! Creates table metadata and applies updates to it, by the rules of Iceberg's Java library.
//!
//! The Rust library's builder rejects valid partition specs, such as `day` with `hour`, or a `void` field named after its column,
//! even in updates that do not concern them. So it is given an unpartitioned table, and the specs are maintained here.

mod specs;

use iceberg::spec::{
    MAIN_BRANCH, PartitionSpec, Schema, Snapshot, TableMetadata, TableMetadataBuildResult,
    TableMetadataBuilder, UnboundPartitionField, UnboundPartitionSpec,
};
use iceberg::{Result, TableCreation, TableUpdate};

use self::specs::Specs;
use crate::{invalid, partitioning};

/// The first metadata of a table. Its columns and partition fields get new ids.
///
/// # Errors
/// The definition is invalid.
pub fn create(mut table: TableCreation) -> Result<TableMetadata> {
    let spec = table.partition_spec.take().unwrap_or_default();
    let names = table.schema.field_id_to_name_map().clone();
    let metadata = TableMetadataBuilder::from_table_creation(table)?.build()?.metadata;
    check_sort_order(&metadata, metadata.default_sort_order())?;
    let renumbered = spec.fields().iter().map(|field| {
        let source =
            names.get(&field.source_id).and_then(|name| metadata.current_schema().field_id_by_name(name));
        let source_id = source.ok_or_else(|| specs::no_source(&field.name))?;
        Ok(UnboundPartitionField { source_id, field_id: None, ..field.clone() })
    });
    let specs = Specs::first(&renumbered.collect::<Result<Vec<_>>>()?)?;
    specs.check(None, metadata.current_schema())?;
    specs.attach(&metadata)
}

/// Applies updates to `builder`, which was made from `base`.
///
/// # Errors
/// The updates are invalid for this table.
pub fn apply(
    base: &TableMetadata,
    builder: TableMetadataBuilder,
    updates: &[TableUpdate],
) -> Result<TableMetadataBuildResult> {
    let mut specs = needs_own_specs(base, updates).then(|| Specs::of(base));
    let mut builder = if specs.is_some() { without_specs(base, builder)? } else { builder };
    let mut spec_changes = Vec::new();
    for update in updates {
        match (update, &mut specs) {
            (_, Some(specs)) if concerns_specs(update) => {
                spec_changes.extend(specs.apply(update)?.then(|| update.clone()))
            }
            (TableUpdate::AddSchema { schema }, _) => {
                builder = builder.add_schema(known_or(base, schema).clone())?
            }
            (TableUpdate::AddSortOrder { sort_order }, _) => {
                check_sort_order(base, sort_order)?;
                builder = builder.add_sort_order(sort_order.clone())?;
            }
            _ => builder = update.clone().apply(builder)?,
        }
    }
    let mut built = builder.build()?;
    if let Some(specs) = specs {
        specs.check(Some(base), built.metadata.current_schema())?;
        built.metadata = specs.attach(&built.metadata)?;
        built.changes.retain(|change| !concerns_specs(change));
        built.changes.extend(spec_changes);
    }
    Ok(built)
}

/// The updates that make a new snapshot the current one.
///
/// # Errors
/// The snapshot is older than the table.
pub fn for_snapshot(base: &TableMetadata, snapshot: Snapshot) -> Result<Vec<TableUpdate>> {
    // Only the builder can read the retention of the branch, which its update must repeat.
    let builder = without_specs(base, base.clone().into_builder(None))?;
    let mut updates = builder.set_branch_snapshot(snapshot, MAIN_BRANCH)?.build()?.changes;
    updates.retain(|update| !concerns_specs(update));
    Ok(updates)
}

fn concerns_specs(update: &TableUpdate) -> bool {
    matches!(
        update,
        TableUpdate::AddSpec { .. }
            | TableUpdate::SetDefaultSpec { .. }
            | TableUpdate::RemovePartitionSpecs { .. }
    )
}

/// Attaching specs serializes the whole metadata, which most commits can avoid.
fn needs_own_specs(base: &TableMetadata, updates: &[TableUpdate]) -> bool {
    let has_fields = base.partition_specs_iter().any(|spec| !spec.fields().is_empty());
    let concerns_schema =
        |update: &_| matches!(update, TableUpdate::AddSchema { .. } | TableUpdate::SetCurrentSchema { .. });
    let default = PartitionSpec::clone(base.default_partition_spec());
    updates.iter().any(|update| concerns_specs(update) || (has_fields && concerns_schema(update)))
        || default.into_unbound().bind(base.current_schema().clone()).is_err()
}

fn without_specs(base: &TableMetadata, builder: TableMetadataBuilder) -> Result<TableMetadataBuilder> {
    let with_fields = base.partition_specs_iter().filter(|spec| !spec.fields().is_empty());
    let ids: Vec<i32> = with_fields.map(|spec| spec.spec_id()).collect();
    builder.add_default_partition_spec(UnboundPartitionSpec::default())?.remove_partition_specs(&ids)
}

/// The library compares identifier fields in hash order, so it reliably recognizes only a clone of a schema.
fn known_or<'a>(base: &'a TableMetadata, schema: &'a Schema) -> &'a Schema {
    let identifiers =
        |schema: &Schema| schema.identifier_field_ids().collect::<std::collections::HashSet<_>>();
    let mut known = base.schemas_iter().map(AsRef::as_ref);
    known
        .find(|known: &&Schema| {
            known.as_struct() == schema.as_struct() && identifiers(known) == identifiers(schema)
        })
        .unwrap_or(schema)
}

fn check_sort_order(table: &TableMetadata, order: &iceberg::spec::SortOrder) -> Result<()> {
    order.fields.iter().try_for_each(|field| {
        let name = table.current_schema().name_by_field_id(field.source_id).unwrap_or("sort order");
        partitioning::check_transform(field.transform, name).map_err(|e| invalid(e.message()))
    })
}

#[cfg(test)]
mod tests;
