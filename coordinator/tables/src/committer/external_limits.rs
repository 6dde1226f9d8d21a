//! Limits on what other engines store in a table's metadata, which every commit rewrites and every reader parses.
//!
//! A table that already exceeds a limit can still be changed in ways that do not add to the excess.

use iceberg::TableUpdate;
use iceberg::spec::{Schema, TableMetadata};
use stevedore_iceberg::metadata_size::of_json;
use stevedore_types::schema::check_column_count;
use stevedore_types::{Error, Result};

use super::EXTERNAL_PREFIX;

/// For a snapshot with its summary, a ref, and all commit markers together.
const MAX_ENTRY_BYTES: usize = 64 << 10;
/// For all properties together, a schema, and the statistics of a snapshot. Each may also take [`BYTES_PER_FIELD`].
const MAX_SECTION_BYTES: usize = 1 << 20;
const BYTES_PER_FIELD: usize = 256;
/// Well below what readers accept, so that loads can still commit.
const MAX_METADATA_BYTES: usize = 32 << 20;

/// A nested column counts once for each of its primitive fields.
pub(super) fn check_columns(old: Option<&Schema>, new: &Schema) -> Result<()> {
    let count = |schema: &Schema| {
        let fields = schema.field_id_to_name_map().keys().filter_map(|id| schema.field_by_id(*id));
        fields.filter(|field| !field.field_type.is_nested()).count().max(schema.as_struct().fields().len())
    };
    if count(new) <= old.map_or(0, count) { Ok(()) } else { check_column_count("table", count(new)) }
}

pub(super) fn check_update(base: &TableMetadata, update: &TableUpdate) -> Result<()> {
    let (what, limit) = match update {
        TableUpdate::AddSchema { schema } => return check_schema(Some(base.current_schema()), schema),
        TableUpdate::SetProperties { .. }
        | TableUpdate::RemoveProperties { .. }
        | TableUpdate::RemoveSnapshots { .. } => return Ok(()),
        TableUpdate::AddSnapshot { .. } => ("a snapshot with its summary", MAX_ENTRY_BYTES),
        TableUpdate::SetSnapshotRef { .. } => ("a branch or tag", MAX_ENTRY_BYTES),
        _ => ("an update", section_limit(base.current_schema())),
    };
    check_size(what, limit, None, update, of_json)
}

pub(super) fn check_table(old: Option<&TableMetadata>, new: &TableMetadata) -> Result<()> {
    check_schema(old.map(|old| &**old.current_schema()), new.current_schema())?;
    let limit = section_limit(new.current_schema());
    check_size("the table properties", limit, old, new, |table| property_bytes(table, ""))?;
    check_size("the commit markers", MAX_ENTRY_BYTES, old, new, |table| {
        property_bytes(table, EXTERNAL_PREFIX)
    })?;
    check_size("the table metadata", MAX_METADATA_BYTES, old, new, of_json)
        .map_err(|e| e.hint("expire snapshots, or remove unused schemas and statistics"))
}

fn check_schema(old: Option<&Schema>, new: &Schema) -> Result<()> {
    check_columns(old, new)?;
    check_size("the schema", section_limit(new), old, new, of_json)
}

fn section_limit(schema: &Schema) -> usize {
    MAX_SECTION_BYTES + schema.field_id_to_name_map().len() * BYTES_PER_FIELD
}

fn check_size<T>(what: &str, limit: usize, old: Option<&T>, new: &T, size: fn(&T) -> usize) -> Result<()> {
    let bytes = size(new);
    if bytes <= limit || bytes <= old.map_or(0, size) {
        return Ok(());
    }
    Err(Error::invalid(format!("{what} would take {bytes} bytes; at most {limit} are allowed"))
        .hint("store large values outside the table's metadata"))
}

fn property_bytes(table: &TableMetadata, prefix: &str) -> usize {
    table.properties().iter().filter(|(key, _)| key.starts_with(prefix)).map(|pair| of_json(&pair)).sum()
}
