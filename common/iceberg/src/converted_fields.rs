//! Links a column whose type was changed by a rewrite to the field that it replaced.
//!
//! Iceberg allows few type changes under one field id, so the column gets a new one. The table property
//! `stevedore.field.<id>.converted-from` records the old one, for the readers and writers of files from before the change.
//! Such files can also have NULL in a column that is NOT NULL now, which `stevedore.field.<id>.was-nullable` records.

use std::collections::HashMap;

use iceberg::spec::TableMetadata;

/// The field whose values a later field took over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Predecessor<'a> {
    pub id: i32,
    /// The time zone of the conversion.
    pub timezone: &'a str,
}

fn key(id: i32) -> String {
    format!("stevedore.field.{id}.converted-from")
}

impl Predecessor<'_> {
    /// The table property that makes this the predecessor of the field `successor`.
    pub fn property(self, successor: i32) -> (String, String) {
        (key(successor), format!("{} {}", self.id, self.timezone))
    }
}

/// The table property with the file format in which the strings of the field's predecessor were read, as JSON.
pub fn format_property(id: i32) -> String {
    format!("stevedore.field.{id}.converted-format")
}

/// The table property that marks a field whose conversion was allowed to change values as CAST does.
pub fn lossy_property(id: i32) -> String {
    format!("stevedore.field.{id}.converted-lossy")
}

/// The table property that marks a column whose DEFAULT was written into the rows that the table had when it was added.
pub fn filled_property(id: i32) -> String {
    format!("stevedore.field.{id}.filled")
}

/// The id of the column that has taken over the values of a field, or else `id`.
pub fn current_id(metadata: &TableMetadata, id: i32) -> i32 {
    let columns = metadata.current_schema().as_struct();
    if columns.field_by_id(id).is_some() {
        return id;
    }
    let is_successor = |new: &i32| predecessors(metadata.properties(), *new).any(|old| old.id == id);
    columns.fields().iter().map(|field| field.id).find(is_successor).unwrap_or(id)
}

/// The table property that marks a field which became NOT NULL after rows were written.
pub fn was_nullable_property(id: i32) -> String {
    format!("stevedore.field.{id}.was-nullable")
}

/// Whether deleted rows can have NULL in the field, even if it is NOT NULL.
pub fn was_nullable(properties: &HashMap<String, String>, id: i32) -> bool {
    let mut ids = predecessors(properties, id).map(|old| old.id).chain([id]);
    ids.any(|id| properties.contains_key(&was_nullable_property(id)))
}

/// The predecessors of a field, latest first.
pub fn predecessors(properties: &HashMap<String, String>, id: i32) -> impl Iterator<Item = Predecessor<'_>> {
    let of = |successor: i32| {
        let (id, timezone) = properties.get(&key(successor))?.split_once(' ')?;
        // Ids decrease, so a damaged property cannot form a cycle.
        Some(Predecessor { id: id.parse().ok().filter(|id| *id < successor)?, timezone })
    };
    std::iter::successors(of(id), move |later| of(later.id))
}
