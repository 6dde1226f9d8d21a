//! Moves the exact types, defaults and constraints of columns to the field ids that a catalog has assigned.
//!
//! CREATE TABLE keys these properties by the ids 1…n, which most catalogs give to the columns. Nessie numbers nested fields in
//! between. Such a table is corrected whenever it is loaded, until a commit has stored the correction. So its defaults are
//! right even if CREATE TABLE was interrupted.

use std::collections::BTreeMap;

use iceberg::TableUpdate;
use iceberg::spec::TableMetadata;
use stevedore_iceberg::table_updates;
use stevedore_types::schema::field_options::null_if_property;
use stevedore_types::schema::{aliases, checks, default_property, inferred_type_property, type_property};

/// The property of an external table with the id of the statement that created it.
pub(crate) const CREATED_BY: &str = "stevedore.created-by";
/// Set when the properties of a new table have been moved.
const RENUMBERED: &str = "stevedore.field.renumbered";

/// The updates that move the properties of each column from the first id to the second.
pub(crate) fn moves(metadata: &TableMetadata, ids: impl Iterator<Item = (i32, i32)>) -> Vec<TableUpdate> {
    let ids: BTreeMap<i32, i32> = ids.filter(|(planned, assigned)| planned != assigned).collect();
    let (mut updates, mut removals) =
        (checks::renumbered(metadata.properties(), |id| ids.get(&id).copied()), Vec::new());
    for (planned, assigned) in ids {
        for key in
            [type_property, default_property, inferred_type_property, aliases::property, null_if_property]
        {
            if let Some(value) = metadata.properties().get(&key(planned)) {
                updates.insert(key(assigned), value.clone());
                removals.push(key(planned));
            }
        }
    }
    removals.retain(|key| !updates.contains_key(key));
    let remove = (!removals.is_empty()).then_some(TableUpdate::RemoveProperties { removals });
    remove
        .into_iter()
        .chain((!updates.is_empty()).then_some(TableUpdate::SetProperties { updates }))
        .collect()
}

/// Returns the metadata with its properties at the assigned ids, and the updates that would store them.
pub(super) fn corrected(metadata: TableMetadata) -> iceberg::Result<(TableMetadata, Vec<TableUpdate>)> {
    let mut updates = moves(&metadata, (1..).zip(ids_at_creation(&metadata).unwrap_or_default()));
    if updates.is_empty() {
        return Ok((metadata, updates));
    }
    updates.push(TableUpdate::SetProperties { updates: [(RENUMBERED.to_owned(), "true".to_owned())].into() });
    let built = table_updates::apply(&metadata, metadata.clone().into_builder(None), &updates)?;
    Ok((built.metadata, updates))
}

/// The ids of a table's first columns, if it still has the column properties that CREATE TABLE sent.
fn ids_at_creation(metadata: &TableMetadata) -> Option<Vec<i32>> {
    let has = |key: &str| metadata.properties().contains_key(key);
    if !has(CREATED_BY) || has(RENUMBERED) {
        return None;
    }
    // Other engines can remove old schemas, so the oldest one need not be the first.
    let is_new = metadata.schemas_iter().len() == 1 && metadata.last_sequence_number() == 0;
    let first = metadata.schema_by_id(0).or(is_new.then(|| metadata.current_schema()))?;
    let ids: Vec<i32> = first.as_struct().fields().iter().map(|field| field.id).collect();
    let planned = 1..=i32::try_from(ids.len()).ok()?;
    let is_as_sent = |id: i32| has(&type_property(id)) == planned.contains(&id);
    let current = metadata.current_schema().as_struct().fields().iter().map(|field| field.id);
    planned.clone().chain(current).all(is_as_sent).then_some(ids)
}
