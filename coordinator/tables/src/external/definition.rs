//! Creates external tables, and changes their columns and properties. After an error, the table shows whether that succeeded.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::TableMetadata;
use iceberg::{TableRequirement, TableUpdate};
use serde_json::json;
use stevedore_parser::catalog_options::DEFAULT_LOCATION;
use stevedore_state::external_catalogs::ExternalName;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::ExternalTable;
use crate::committer::{CREATED_BY, NewTable, PendingCommit, new_metadata};
use crate::rest_client::RestClient;

/// The error of a request that changes something. A catalog that did not respond may still apply it.
fn final_error(error: Error) -> Error {
    match error.is_retryable() {
        true => Error::outcome_unknown(error.message_with_context())
            .hint("check the table, and run the statement again"),
        false => error,
    }
}

impl ExternalTable {
    /// Returns the table, and whether this statement has created it, now or in an earlier run. `new.location` is ignored.
    pub async fn create(
        client: Arc<RestClient>,
        name: ExternalName,
        new: NewTable,
        statement: Uuid,
    ) -> Result<(Self, bool)> {
        let existing = || async {
            match Self::load(client.clone(), name.clone()).await {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                loaded => loaded.map(Some),
            }
        };
        let planned = new_metadata(&NewTable { location: "unused".to_owned(), ..new })?;
        let table = match existing().await? {
            Some(table) => table,
            None => {
                let created =
                    client.create_table(&name.database, &request(&client, &name, &planned, statement)).await;
                match (existing().await?, created) {
                    (Some(table), _) => table,
                    (None, Err(error)) => {
                        return Err(final_error(error.context(format!("creating table '{name}'"))));
                    }
                    (None, Ok(())) => {
                        return Err(Error::not_found(format!("table '{name}' was created, but is gone"))
                            .diagnosed(Code::MISSING_TABLE));
                    }
                }
            }
        };
        let is_own = table.metadata().properties().get(CREATED_BY) == Some(&statement.to_string());
        let ids = |metadata: &TableMetadata| -> Vec<i32> {
            metadata.current_schema().as_struct().fields().iter().map(|field| field.id).collect()
        };
        // The properties with the exact types and the defaults refer to field ids.
        if is_own && table.metadata().schemas_iter().len() == 1 && ids(table.metadata()) != ids(&planned) {
            return Err(Error::not_supported(format!(
                "the field ids that the catalog gave to table '{name}'"
            ))
            .hint("drop the table and create it with another engine"));
        }
        Ok((table, is_own))
    }

    /// Commits a change without a snapshot. Returns `Err` with the newer table if the change must be planned again.
    pub async fn alter(&self, pending: PendingCommit) -> Result<Result<Self, Self>> {
        let base = self.metadata();
        let wanted = pending.apply(base, None)?.metadata;
        let PendingCommit { mut requirements, updates, .. } = pending;
        // Appends by others do not affect it.
        requirements
            .retain(|requirement| !matches!(requirement, TableRequirement::RefSnapshotIdMatch { .. }));
        let numbered = |update| match update {
            TableUpdate::AddSchema { .. } => {
                Some(TableUpdate::AddSchema { schema: (**wanted.current_schema()).clone() })
            }
            TableUpdate::SetProperties { updates } if updates.is_empty() => None,
            TableUpdate::RemoveProperties { removals } if removals.is_empty() => None,
            update => Some(update),
        };
        let updates: Vec<TableUpdate> = updates.into_iter().filter_map(numbered).collect();
        let error = match self.commit(&requirements, &updates).await {
            Ok(table) => return Ok(Ok(table)),
            Err(failure) => failure.error.context(format!("changing table '{}'", self.name)),
        };
        let Ok(table) = self.refreshed().await else { return Err(final_error(error)) };
        let current = table.metadata();
        let is_set = |(key, value)| {
            base.properties().get(key) == Some(value) || current.properties().get(key) == Some(value)
        };
        if current.current_schema().as_struct() == wanted.current_schema().as_struct()
            && wanted.properties().iter().all(is_set)
        {
            return Ok(Ok(table));
        }
        let is_stale = requirements.iter().any(|requirement| requirement.check(Some(current)).is_err());
        if is_stale
            || error.kind() == ErrorKind::Conflict && table.metadata_location() != self.metadata_location()
        {
            return Ok(Err(table));
        }
        Err(final_error(error))
    }
}

fn request(
    client: &RestClient,
    name: &ExternalName,
    planned: &TableMetadata,
    statement: Uuid,
) -> serde_json::Value {
    // The catalog's owner decides how metadata files are kept, and some catalogs reject these properties.
    let mut properties: HashMap<String, String> = planned.properties().clone();
    properties.retain(|key, _| !key.starts_with("write.metadata."));
    properties.extend([
        (CREATED_BY.to_owned(), statement.to_string()),
        ("format-version".to_owned(), "2".to_owned()),
    ]);
    let mut request = json!({
        "name": name.table,
        "schema": planned.current_schema(),
        "partition-spec": planned.default_partition_spec(),
        "stage-create": false,
        "properties": properties,
    });
    if let Some(root) = client.options.get(DEFAULT_LOCATION) {
        request["location"] =
            format!("{}/{}/{}", root.trim_end_matches('/'), name.database, name.table).into();
    }
    request
}
