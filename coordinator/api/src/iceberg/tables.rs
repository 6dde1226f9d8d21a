//! The routes of tables.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::StatusCode;
use http::header::ETAG;
use iceberg::spec::{FormatVersion, Schema, SortOrder, UnboundPartitionSpec};
use iceberg::{TableCreation, TableRequirement, TableUpdate};
use serde::Deserialize;
use serde_json::{Value, json};
use stevedore_engine::rest_catalog::{FileAccess, LoadedTable, TableName};
use stevedore_storage::VendedCredentials;
use stevedore_tables::committer::ExternalCommit;
use stevedore_types::{Error, Result};

use super::errors::{ApiError, ApiResult};
use super::metadata::TableResponse;
use super::request::{Context, LEVEL_SEPARATOR};
use super::{App, AppState};
use crate::http::{discard, json_response};

#[derive(Deserialize)]
struct Identifier {
    namespace: Vec<String>,
    name: String,
}

impl From<Identifier> for TableName {
    fn from(Identifier { namespace, name }: Identifier) -> Self {
        Self { database: namespace.join(LEVEL_SEPARATOR), name }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct CreateRequest {
    name: String,
    location: Option<String>,
    schema: Schema,
    partition_spec: Option<UnboundPartitionSpec>,
    write_order: Option<SortOrder>,
    stage_create: Option<bool>,
    properties: Option<HashMap<String, String>>,
}

impl CreateRequest {
    fn into_creation(self) -> Result<TableCreation> {
        let mut properties = self.properties.unwrap_or_default();
        let format_version = match properties.remove("format-version").as_deref() {
            None | Some("2") => FormatVersion::V2,
            Some("3") => FormatVersion::V3,
            Some(other) => {
                return Err(
                    Error::not_supported(format!("Iceberg format version {other}")).hint("use 2 or 3")
                );
            }
        };
        Ok(TableCreation {
            name: self.name,
            location: self.location.filter(|location| !location.is_empty()),
            schema: self.schema,
            partition_spec: self.partition_spec,
            sort_order: self.write_order,
            properties,
            format_version,
        })
    }
}

#[derive(Deserialize)]
struct CommitRequest {
    identifier: Option<Identifier>,
    requirements: Option<Vec<TableRequirement>>,
    updates: Vec<TableUpdate>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TransactionRequest {
    table_changes: Vec<CommitRequest>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct RegisterRequest {
    name: String,
    metadata_location: String,
    overwrite: Option<bool>,
}

#[derive(Deserialize)]
struct RenameRequest {
    source: Identifier,
    destination: Identifier,
}

impl AppState {
    async fn load(&self, context: &Context, name: &TableName) -> ApiResult<LoadedTable> {
        self.catalog.load_table(&context.handle, name).await.map_err(|e| ApiError::from(e).about_table(name))
    }

    async fn vend(&self, table: &LoadedTable) -> Result<Option<Arc<VendedCredentials>>> {
        match (&self.vendor, table.access) {
            (None, _) | (_, FileAccess::None) => Ok(None),
            (Some(vendor), access) => {
                vendor.vend(table.metadata.location(), access == FileAccess::ReadWrite).await.map(Some)
            }
        }
    }

    /// A client that asks for credentials and receives none uses its own keys.
    async fn vend_if_requested(
        &self,
        context: &Context,
        table: &LoadedTable,
    ) -> Result<Option<Arc<VendedCredentials>>> {
        match context.call.header("x-iceberg-access-delegation") {
            Some(modes) if modes.contains("vended-credentials") => self.vend(table).await,
            _ => Ok(None),
        }
    }

    /// Responds to a request that has created a table, and so must not fail.
    async fn created(&self, context: &Context, name: &TableName, table: LoadedTable) -> ApiResult {
        let credentials = self.vend_if_requested(context, &table).await.unwrap_or_else(|error| {
            tracing::warn!(table = %name, %error, "a new table was returned without credentials");
            None
        });
        self.metadata.respond(TableResponse { credentials, ..TableResponse::of(name, table) }).await
    }
}

pub(super) async fn list(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let namespace = context.namespace();
    let names = app.catalog.list_catalog_tables(&context.handle, &namespace).await;
    let (names, next) = context.page(names.map_err(|e| ApiError::from(e).about_namespace(&namespace))?)?;
    let identifiers: Vec<Value> =
        names.iter().map(|name| json!({"namespace": [namespace], "name": name})).collect();
    Ok(json_response(&json!({"identifiers": identifiers, "next-page-token": next})))
}

pub(super) async fn exists(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    app.catalog.check_table_exists(&context.handle, &context.table()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn load(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let only_refs = match context.parameter("snapshots").as_deref() {
        None | Some("all") => false,
        Some("refs") => true,
        Some(_) => return Err(Error::invalid("the parameter snapshots must be all or refs").into()),
    };
    let name = context.table();
    let table = app.load(&context, &name).await?;
    let credentials = app.vend_if_requested(&context, &table).await?;
    let response = TableResponse { credentials, only_refs, ..TableResponse::of(&name, table) };
    let (etag, known) = (response.etag(), context.call.header("if-none-match").unwrap_or_default());
    if known.split(',').any(|known| known.trim().trim_start_matches("W/") == etag) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, etag)]).into_response());
    }
    app.metadata.respond(response).await
}

pub(super) async fn credentials(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let name = context.table();
    let table = app.load(&context, &name).await?;
    let credentials = app.vend(&table).await?;
    let credentials =
        credentials.ok_or_else(|| Error::denied(format!("credentials need SELECT on table '{name}'")))?;
    let entry = json!({"prefix": table.metadata.location(), "config": credentials.properties.expose()});
    Ok(json_response(&json!({"storage-credentials": [entry]})))
}

pub(super) async fn create(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let request: CreateRequest = context.body(&app, body).await?;
    let is_staged = request.stage_create == Some(true);
    let name = TableName { database: context.namespace(), name: request.name.clone() };
    let (catalog, handle, own_name) = (app.catalog.clone(), context.handle.clone(), name.clone());
    let create = async move {
        let staged = catalog.stage_table(&handle, &own_name.database, request.into_creation()?).await?;
        match staged {
            Some(staged) if is_staged => return Ok(staged),
            Some(LoadedTable { metadata, .. }) => {
                let updates = vec![TableUpdate::AssignUuid { uuid: metadata.uuid() }];
                let commit = ExternalCommit::new(vec![TableRequirement::NotExist], updates)?;
                catalog.commit_tables(&handle, vec![(own_name.clone(), commit)]).await?;
            }
            None => {}
        }
        catalog.load_changed(&handle, &own_name).await
    };
    let table = context.change(create).await.map_err(|e| e.about_new_table(&name))?;
    if !is_staged {
        return app.created(&context, &name, table).await;
    }
    let credentials = app.vend_if_requested(&context, &table).await.map_err(ApiError::of_change)?;
    app.metadata.respond(TableResponse { credentials, is_staged, ..TableResponse::of(&name, table) }).await
}

pub(super) async fn register(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let RegisterRequest { name, metadata_location, overwrite } = context.body(&app, body).await?;
    if overwrite == Some(true) {
        return Err(Error::not_supported("registering over an existing table").hint("drop it first").into());
    }
    let name = TableName { database: context.namespace(), name };
    let (catalog, handle, own_name) = (app.catalog.clone(), context.handle.clone(), name.clone());
    let register = async move {
        catalog.register_catalog_table(&handle, &own_name, &metadata_location).await?;
        catalog.load_changed(&handle, &own_name).await
    };
    let table = context.change(register).await.map_err(|e| e.about_new_table(&name))?;
    app.created(&context, &name, table).await
}

pub(super) async fn commit(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let CommitRequest { identifier, requirements, updates } = context.body(&app, body).await?;
    let mut name = context.table();
    if let Some(identifier) = identifier {
        name.name = identifier.name;
    }
    if !context.names_table(&name.name) {
        return Err(
            Error::invalid(format!("the identifier does not match the table in {}", context.path())).into()
        );
    }
    let commit = ExternalCommit::new(requirements.unwrap_or_default(), updates)?;
    let (catalog, handle, own_name) = (app.catalog.clone(), context.handle.clone(), name.clone());
    let commit = async move {
        catalog.commit_tables(&handle, vec![(own_name.clone(), commit)]).await?;
        catalog.load_changed(&handle, &own_name).await
    };
    let table = context.change(commit).await.map_err(|e| e.about_commit(&name))?;
    app.metadata.respond(TableResponse::of(&name, table)).await
}

pub(super) async fn commit_transaction(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let TransactionRequest { table_changes } = context.body(&app, body).await?;
    let commit_of = |CommitRequest { identifier, requirements, updates }| {
        let name = identifier.ok_or_else(|| Error::invalid("a change of a transaction has no identifier"))?;
        Ok((name.into(), ExternalCommit::new(requirements.unwrap_or_default(), updates)?))
    };
    let commits = table_changes.into_iter().map(commit_of).collect::<Result<_>>()?;
    let handle = context.handle.clone();
    let committed = context.change(async move { app.catalog.commit_tables(&handle, commits).await }).await;
    committed.map_err(ApiError::of_table)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn rename(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let RenameRequest { source, destination } = context.body(&app, body).await?;
    let (source, destination) = (TableName::from(source), TableName::from(destination));
    let (handle, from, to) = (context.handle.clone(), source.clone(), destination.clone());
    let renamed =
        context.change(async move { app.catalog.rename_catalog_table(&handle, &from, &to).await }).await;
    renamed.map_err(|e| e.about_table(&source).about_new_table(&destination))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn remove(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let purge = context.parameter("purgeRequested").map_or(Ok(false), |on| on.to_ascii_lowercase().parse());
    let purge = purge.map_err(|_| Error::invalid("the parameter purgeRequested must be true or false"))?;
    let (handle, name) = (context.handle.clone(), context.table());
    let dropped =
        context.change(async move { app.catalog.drop_catalog_table(&handle, &name, purge).await }).await;
    dropped.map_err(|e| e.of_table().about_table(&context.table()))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Clients report their scans and commits.
pub(super) async fn discard_report(body: Body) -> StatusCode {
    discard(&mut body.into_data_stream()).await;
    StatusCode::NO_CONTENT
}
