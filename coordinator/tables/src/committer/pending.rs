//! A change of a table as Iceberg requirements and updates, before any catalog has accepted it.

use std::collections::HashMap;

use iceberg::spec::{MAIN_BRANCH, Schema, TableMetadata, TableMetadataBuildResult, TableMetadataBuilder};
use iceberg::{TableRequirement, TableUpdate};
use stevedore_iceberg::table_updates;
use stevedore_types::{Error, Result};

use super::failed;
use super::snapshot::{Totals, next_version};

#[derive(Debug, Clone)]
pub struct PendingCommit {
    pub(crate) requirements: Vec<TableRequirement>,
    pub updates: Vec<TableUpdate>,
    /// The manifests, manifest list and load record that were written for the updates.
    pub written: Vec<String>,
    /// What the table holds after the updates.
    pub(super) totals: Totals,
}

impl PendingCommit {
    /// Updates that hold only for a table with the snapshot, columns and partitioning of `base`.
    pub(super) fn new(base: &TableMetadata, updates: Vec<TableUpdate>, totals: Totals) -> Self {
        let requirements = vec![
            TableRequirement::UuidMatch { uuid: base.uuid() },
            TableRequirement::RefSnapshotIdMatch {
                r#ref: MAIN_BRANCH.to_owned(),
                snapshot_id: base.current_snapshot_id(),
            },
            TableRequirement::CurrentSchemaIdMatch { current_schema_id: base.current_schema_id() },
            TableRequirement::LastAssignedFieldIdMatch { last_assigned_field_id: base.last_column_id() },
            TableRequirement::DefaultSpecIdMatch { default_spec_id: base.default_partition_spec_id() },
        ];
        Self { requirements, updates, written: Vec::new(), totals }
    }

    /// Whether the updates assign field ids.
    pub fn adds_fields(&self, base: &TableMetadata) -> bool {
        let is_new = |id| id > base.last_column_id();
        self.updates.iter().any(
            |update| matches!(update, TableUpdate::AddSchema { schema } if is_new(schema.highest_field_id())),
        )
    }

    /// The snapshot that the updates add.
    pub(crate) fn snapshot_id(&self) -> Option<i64> {
        self.updates.iter().find_map(|update| match update {
            TableUpdate::AddSnapshot { snapshot } => Some(snapshot.snapshot_id()),
            _ => None,
        })
    }

    /// The metadata after the updates. `location` is that of `base`, for the metadata log.
    ///
    /// # Errors
    /// Conflict if `base` does not meet the requirements.
    pub fn apply(&self, base: &TableMetadata, location: Option<&str>) -> Result<TableMetadataBuildResult> {
        for requirement in &self.requirements {
            requirement
                .check(Some(base))
                .map_err(|e| Error::conflict(format!("the table has changed: {}", e.message())))?;
        }
        apply_updates(base, location, &self.updates)
    }
}

pub(super) fn apply_updates(
    base: &TableMetadata,
    location: Option<&str>,
    updates: &[TableUpdate],
) -> Result<TableMetadataBuildResult> {
    build(base, location, updates).map_err(|e| failed("building table metadata", e))
}

pub(super) fn build(
    base: &TableMetadata,
    location: Option<&str>,
    updates: &[TableUpdate],
) -> iceberg::Result<TableMetadataBuildResult> {
    let adds_snapshot = updates.iter().any(|update| matches!(update, TableUpdate::AddSnapshot { .. }));
    let builder = match adds_snapshot {
        true => base.clone().into_builder(location.map(str::to_owned)),
        false => next_version(base, location)?,
    };
    table_updates::apply(base, builder, updates)
}

/// The updates that make `schema` the current one and set `properties`.
pub(super) fn schema_updates(schema: Schema, properties: HashMap<String, String>) -> Vec<TableUpdate> {
    vec![
        TableUpdate::AddSchema { schema },
        TableUpdate::SetCurrentSchema { schema_id: TableMetadataBuilder::LAST_ADDED },
        TableUpdate::SetProperties { updates: properties },
    ]
}
