//! Creates and drops external tables, and changes their columns and properties. After an error, the table shows whether that succeeded.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::{TableMetadata, TableMetadataRef};
use iceberg::{TableRequirement, TableUpdate};
use serde_json::json;
use stevedore_parser::catalog_options::{DEFAULT_LOCATION, SIGNING_NAME};
use stevedore_state::external_catalogs::ExternalName;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::ExternalTable;
use crate::committer::{Append, Committer, Following, NewTable, PendingCommit, RewrittenRows, new_metadata};
use crate::rest_client::assigned_ids::CREATED_BY;
use crate::rest_client::{Failure, RestClient, assigned_ids};

/// The error of a request that changes something. A catalog that did not respond may still apply it.
fn final_error(Failure { error, is_refused, .. }: Failure, context: String) -> Error {
    let error = error.context(context);
    match error.is_retryable() && !is_refused {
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
                match (existing().await, created) {
                    (Ok(Some(table)), _) => table,
                    (_, Err(failure)) => {
                        return Err(final_error(failure, format!("creating table '{name}'")));
                    }
                    (Err(error), Ok(())) => {
                        return Err(error.context(format!("table '{name}' was created, but cannot be read")));
                    }
                    (Ok(None), Ok(())) => {
                        return Err(Error::not_found(format!("table '{name}' was created, but is gone"))
                            .diagnosed(Code::MISSING_TABLE));
                    }
                }
            }
        };
        let is_own = table.metadata().properties().get(CREATED_BY) == Some(&statement.to_string());
        Ok((if is_own { table.with_stored_corrections().await } else { table }, is_own))
    }

    /// If this fails, the next commit stores them.
    async fn with_stored_corrections(self) -> Self {
        if self.loaded.corrections.is_empty() {
            return self;
        }
        self.commit_properties(&[]).await.unwrap_or_else(|Failure { error, .. }| {
            tracing::warn!(table = %self.name, %error, "the assigned field ids were not recorded");
            self
        })
    }

    async fn commit_properties(&self, updates: &[TableUpdate]) -> Result<Self, Failure> {
        self.commit(&[TableRequirement::UuidMatch { uuid: self.metadata().uuid() }], updates).await
    }

    /// Moves the properties of the columns that `wanted` adds to `base`, if the catalog has given them other ids.
    async fn with_assigned_ids(self, base: &TableMetadata, wanted: &TableMetadata) -> Result<Self> {
        let assigned = self.metadata().current_schema();
        let added = wanted
            .current_schema()
            .as_struct()
            .fields()
            .iter()
            .filter(|field| field.id > base.last_column_id());
        let ids = added
            .filter_map(|field| Some((field.id, assigned.field_by_name_case_insensitive(&field.name)?.id)));
        let moves = assigned_ids::moves(self.metadata(), ids);
        if moves.is_empty() {
            return Ok(self);
        }
        let context = format!("recording the types and defaults of the new columns of table '{}'", self.name);
        self.commit_properties(&moves).await.map_err(|failure| final_error(failure, context))
    }

    /// Commits a change that adds no rows. Returns `Err` with the newer table if the change must be planned again.
    pub async fn alter(&self, pending: PendingCommit) -> Result<Result<Self, Self>> {
        let base = self.metadata();
        let wanted = pending.apply(base, None)?.metadata;
        let PendingCommit { mut requirements, updates, .. } = pending;
        // Appends by others do not affect it, unless it has a fence.
        if wanted.current_snapshot_id() == base.current_snapshot_id() {
            requirements
                .retain(|requirement| !matches!(requirement, TableRequirement::RefSnapshotIdMatch { .. }));
        }
        let failure = match self.commit(&requirements, &for_catalog(updates, base, &wanted)?).await {
            Ok(table) => return table.with_assigned_ids(base, &wanted).await.map(Ok),
            Err(failure) => failure,
        };
        let error = final_error(failure, format!("changing table '{}'", self.name));
        let Ok(table) = self.refreshed().await else { return Err(error) };
        let current = table.metadata();
        let is_set = |(key, value)| {
            base.properties().get(key) == Some(value) || current.properties().get(key) == Some(value)
        };
        let is_left = |key| !wanted.properties().contains_key(key) && current.properties().contains_key(key);
        if current.current_schema().as_struct() == wanted.current_schema().as_struct()
            && wanted.properties().iter().all(is_set)
            && !base.properties().keys().any(is_left)
        {
            return Ok(Ok(table));
        }
        let is_stale = requirements.iter().any(|requirement| requirement.check(Some(current)).is_err());
        if is_stale
            || error.kind() == ErrorKind::Conflict && table.metadata_location() != self.metadata_location()
        {
            return Ok(Err(table));
        }
        Err(error)
    }
}

impl ExternalTable {
    /// Plans a commit that changes the columns and replaces the `removed` files, so that no reader sees one without the other.
    /// The new files have those columns. Also returns the table with them.
    pub async fn plan_rebuild(
        &self,
        committer: &Committer,
        columns: Following,
        append: &Append,
        removed: &[String],
        read_snapshot: Option<i64>,
    ) -> Result<(PendingCommit, TableMetadataRef)> {
        let base = self.metadata();
        let mut pending = columns.plan(committer, base).await?;
        let wanted = Arc::new(pending.apply(base, None)?.metadata);
        let append = Append { schema_id: wanted.current_schema_id(), ..append.clone() };
        let rows =
            committer.plan_rewrite(&wanted, &append, removed, read_snapshot, RewrittenRows::Changed).await?;
        pending.updates = for_catalog(pending.updates, base, &wanted)?;
        pending.updates.extend(rows.updates);
        pending.written = rows.written;
        Ok((pending, wanted))
    }

    /// Whether dropping the table deletes its files. S3 Tables drops no table without them, and Glue none with them.
    pub fn drop_purges(&self) -> bool {
        self.client.options.get(SIGNING_NAME) == Some("s3tables")
    }

    pub async fn drop_from_catalog(&self) -> Result<()> {
        let Err(failure) = self.client.drop_table(&self.name, self.drop_purges()).await else {
            return Ok(());
        };
        match self.refreshed().await {
            // The response was lost, or another client came first.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            _ => Err(final_error(failure, format!("dropping table '{}'", self.name))),
        }
    }
}

/// Puts the updates that turn `base` into `wanted` in the form that all catalogs accept.
fn for_catalog(
    updates: Vec<TableUpdate>,
    base: &TableMetadata,
    wanted: &TableMetadata,
) -> Result<Vec<TableUpdate>> {
    let schema_id = wanted.current_schema_id();
    let is_known = base.schema_by_id(schema_id).is_some();
    // Stevedore's catalog changes the properties of columns only together with `add-schema`.
    let adds_schema = !is_known || base.properties() != wanted.properties();
    // The catalog chooses the id, and reuses that of an equal schema. Nessie rejects one that is in use.
    let unused_id =
        base.schemas_iter().map(|schema| schema.schema_id().saturating_add(1)).max().unwrap_or_default();
    let schema = (**wanted.current_schema()).clone().into_builder().with_schema_id(unused_id).build();
    let schema = schema.map_err(|e| Error::internal(format!("numbering a schema: {e}")))?;
    let adapt = |update| match update {
        TableUpdate::AddSchema { .. } => {
            adds_schema.then(|| TableUpdate::AddSchema { schema: schema.clone() })
        }
        TableUpdate::SetCurrentSchema { .. } if is_known => Some(TableUpdate::SetCurrentSchema { schema_id }),
        TableUpdate::SetProperties { updates } if updates.is_empty() => None,
        TableUpdate::RemoveProperties { removals } if removals.is_empty() => None,
        update => Some(update),
    };
    Ok(updates.into_iter().filter_map(adapt).collect())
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
