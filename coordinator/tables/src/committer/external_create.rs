//! The first version of a table that another engine defines.

use std::collections::HashMap;

use iceberg::spec::{FormatVersion, TableMetadata, UnboundPartitionSpec};
use iceberg::{MetadataLocation, TableCreation, TableUpdate};
use serde_json::json;
use stevedore_iceberg::{table_metadata, table_updates};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::external::{check_properties, check_supported};
use super::metadata_log::log_properties;
use super::{Committer, ExternalCommit, METADATA_SUFFIX, PendingCommit, Prepared, external_limits, failed};

const FIRST_PARTITION_FIELD_ID: i32 = 1000;

fn invalid(error: iceberg::Error) -> Error {
    Error::invalid(format!("the table cannot be created: {}", error.message()))
}

/// The metadata of an empty table, with newly assigned field ids. Blocks.
///
/// # Errors
/// Invalid input or unsupported for its definition.
pub fn staged_metadata(mut table: TableCreation) -> Result<TableMetadata> {
    external_limits::check_columns(None, &table.schema)?;
    check_properties(&HashMap::new(), &table.properties, true)?;
    table.properties = log_properties().into_iter().chain(table.properties).collect();
    let metadata = table_updates::create(table).map_err(invalid)?;
    external_limits::check_table(None, &metadata)?;
    check_supported(&metadata)?;
    Ok(metadata)
}

impl ExternalCommit {
    /// The UUID of the table that it creates.
    pub fn uuid(&self) -> Option<Uuid> {
        self.updates().iter().find_map(|update| match update {
            TableUpdate::AssignUuid { uuid } => Some(*uuid),
            _ => None,
        })
    }

    /// The location of the table that it creates.
    pub fn location(&self) -> Option<&str> {
        self.updates().iter().find_map(|update| match update {
            TableUpdate::SetLocation { location } => Some(location.as_str()),
            _ => None,
        })
    }

    /// The base of a commit that creates a table without staging it: its first schema and partition spec, with the client's field
    /// ids. `None` if it has no schema. Blocks.
    pub fn unstaged_metadata(&self, location: &str) -> Result<Option<TableMetadata>> {
        let (mut first_schema, mut first_spec) = (None, &UnboundPartitionSpec::default());
        for update in self.updates().iter().rev() {
            match update {
                TableUpdate::AddSchema { schema } => first_schema = Some(schema),
                TableUpdate::AddSpec { spec } => first_spec = spec,
                _ => {}
            }
        }
        let Some(schema) = first_schema else { return Ok(None) };
        external_limits::check_columns(None, schema)?;
        let mut fields = first_spec.fields().to_vec();
        let ids = fields
            .iter_mut()
            .zip(FIRST_PARTITION_FIELD_ID..)
            .map(|(field, id)| *field.field_id.get_or_insert(id));
        let last_partition_id = ids.fold(FIRST_PARTITION_FIELD_ID - 1, i32::max);
        let json = json!({
            "format-version": FormatVersion::V2,
            "table-uuid": self.uuid().unwrap_or_else(Uuid::now_v7),
            "location": location,
            "last-sequence-number": 0,
            "last-updated-ms": 0,
            "last-column-id": schema.highest_field_id(),
            "schemas": [schema],
            "current-schema-id": schema.schema_id(),
            "partition-specs": [{"spec-id": 0, "fields": fields}],
            "default-spec-id": 0,
            "last-partition-id": last_partition_id,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "properties": log_properties(),
        });
        let metadata = table_metadata::parse(json.to_string().as_bytes(), location).map_err(invalid)?;
        external_limits::check_table(None, &metadata)?;
        Ok(Some(metadata))
    }
}

impl Committer {
    /// Applies `pending` to a table that has no metadata file yet, and writes its first one.
    pub(crate) async fn write_first_version(
        &self,
        base: &TableMetadata,
        pending: &PendingCommit,
    ) -> Result<Prepared> {
        let location = format!("{}/metadata/00000-{}{METADATA_SUFFIX}", base.location(), Uuid::new_v4());
        let location: MetadataLocation = location.parse().map_err(|e| failed("naming table metadata", e))?;
        let (built, written) = (pending.apply(base, None)?, pending.written.clone());
        self.write_built(&location, base.current_schema_id(), built, pending.totals, written).await
    }
}
