//! How the columns of a table have changed, from the schemas in its Iceberg metadata.

use chrono::{DateTime, Utc};
use futures::FutureExt;
use iceberg::spec::TableMetadata;
use schemars::JsonSchema;
use serde::Serialize;
use stevedore_access::Needs;
use stevedore_cluster::security::audit::Entry;
use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::accounts::Identity;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::{Column, TableSchema};

use super::catalog::handle_of;
use super::{Monitor, time};

#[derive(Debug, Serialize, JsonSchema)]
pub struct SchemaVersion {
    pub schema_id: i32,
    /// The time of the oldest retained snapshot with this schema. Iceberg does not record when a schema was added.
    pub oldest_snapshot_on: Option<DateTime<Utc>>,
    /// The differences from the previous version.
    pub changes: Vec<SchemaChange>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct SchemaChange {
    /// The column's name and type. Null if it was added.
    pub before: Option<String>,
    /// Null if it was dropped.
    pub after: Option<String>,
}

fn definition(column: &Column) -> String {
    format!("{} {}{}", column.name, column.ty, if column.nullable { "" } else { " NOT NULL" })
}

fn changes(mut old: Vec<Column>, new: &[Column]) -> Vec<SchemaChange> {
    let mut changes = Vec::new();
    for column in new {
        // A change of type that rewrites the table gives the column a new id.
        let index = old
            .iter()
            .position(|old| old.id == column.id)
            .or_else(|| old.iter().position(|old| old.name == column.name));
        let (before, after) = (index.map(|index| definition(&old.remove(index))), Some(definition(column)));
        if before != after {
            changes.push(SchemaChange { before, after });
        }
    }
    changes.extend(old.iter().map(|column| SchemaChange { before: Some(definition(column)), after: None }));
    changes
}

fn versions(metadata: &TableMetadata) -> Result<Vec<SchemaVersion>> {
    let mut schemas: Vec<_> = metadata.schemas_iter().collect();
    schemas.sort_by_key(|schema| schema.schema_id());
    // A change that restores an earlier schema reuses its id, so its snapshots do not date that change.
    schemas.push(metadata.current_schema());
    let (mut versions, mut previous) = (Vec::<SchemaVersion>::new(), Vec::new());
    for schema in schemas {
        let (schema_id, columns) =
            (schema.schema_id(), TableSchema::from_iceberg(schema, metadata.properties())?.columns);
        let is_new = versions.last().is_none_or(|last| last.schema_id < schema_id);
        let snapshots = metadata.snapshots().filter(|snapshot| snapshot.schema_id() == Some(schema_id));
        let oldest_ms = snapshots.map(|snapshot| snapshot.timestamp_ms()).min().filter(|_| is_new);
        let changes = changes(previous, &columns);
        if !changes.is_empty() {
            versions.push(SchemaVersion { schema_id, oldest_snapshot_on: oldest_ms.map(time), changes });
        }
        previous = columns;
    }
    versions.reverse();
    Ok(versions)
}

impl Monitor {
    /// Newest first. Needs SELECT, like the snapshots.
    pub async fn schema_history(
        &self,
        who: &Identity,
        database: &str,
        table: &str,
    ) -> Result<Vec<SchemaVersion>> {
        let name = ObjectRef { database: Some(database.to_owned()), name: table.to_owned() };
        let (rights, mut needs) = (self.access.rights(who).await?, Needs::default());
        needs.relation(Privilege::Select, &name);
        let handle = self.access.require_of(&rights, &handle_of(who), &needs, &mut Entry::default())?;
        let table = self.tables.resolve_table(&**rights.view(), &handle, &name).boxed().await?;
        let metadata = self.tables.metadata_of(&table).boxed().await?;
        blocking(move || versions(&metadata)).await?
    }
}
