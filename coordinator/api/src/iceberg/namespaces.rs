//! The routes of namespaces.

use std::collections::BTreeMap;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use stevedore_types::Error;
use stevedore_types::diagnostic::Code;

use super::errors::{ApiError, ApiResult};
use super::request::Context;
use super::{App, AppState};
use crate::http::json_response;

#[derive(Deserialize)]
struct CreateRequest {
    namespace: Vec<String>,
    properties: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct UpdateRequest {
    updates: Option<BTreeMap<String, String>>,
    removals: Option<Vec<String>>,
}

async fn properties(app: &AppState, context: &Context, name: &str) -> ApiResult<BTreeMap<String, String>> {
    app.catalog
        .namespace_properties(&context.handle, name)
        .await
        .map_err(|e| ApiError::from(e).about_namespace(name))
}

pub(super) async fn list(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let names = match context.parameter("parent").filter(|parent| !parent.is_empty()) {
        Some(parent) => properties(&app, &context, &parent).await.map(|_| Vec::new())?,
        None => app.catalog.list_namespaces(&context.handle).await?,
    };
    let (names, next) = context.page(names)?;
    let namespaces: Vec<_> = names.into_iter().map(|name| [name]).collect();
    Ok(json_response(&json!({"namespaces": namespaces, "next-page-token": next})))
}

pub(super) async fn create(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let CreateRequest { namespace, properties } = context.body(&app, body).await?;
    let [name] = <[String; 1]>::try_from(namespace.clone()).map_err(|_| {
        Error::not_supported("nested namespaces").hint("a namespace is a database, and has one level")
    })?;
    let handle = context.handle.clone();
    let create =
        async move { app.catalog.create_namespace(&handle, &name, properties.unwrap_or_default()).await };
    let created = context.change(create).await.map_err(|e| e.about_namespace(&namespace.concat()))?;
    Ok(json_response(&json!({"namespace": namespace, "properties": created})))
}

pub(super) async fn load(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let name = context.namespace();
    let properties = properties(&app, &context, &name).await?;
    Ok(json_response(&json!({"namespace": [name], "properties": properties})))
}

pub(super) async fn exists(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    properties(&app, &context, &context.namespace()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn remove(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    let (handle, name) = (context.handle.clone(), context.namespace());
    let dropped = context.change(async move { app.catalog.drop_namespace(&handle, &name).await }).await;
    let dropped = dropped.map_err(|e| e.about_namespace(&context.namespace()));
    dropped.map_err(|error| error.named(StatusCode::CONFLICT, "NamespaceNotEmptyException"))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn update(
    State(app): App,
    Extension(mut context): Extension<Context>,
    body: Body,
) -> ApiResult {
    let UpdateRequest { updates, removals } = context.body(&app, body).await?;
    let (updates, removals) = (updates.unwrap_or_default(), removals.unwrap_or_default());
    if let Some(key) = removals.iter().find(|key| updates.contains_key(*key)) {
        let error = Error::invalid(format!("the property '{key}' is both updated and removed"));
        return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, "UnprocessableEntityException", error));
    }
    let (handle, name) = (context.handle.clone(), context.namespace());
    let update = async move {
        let before = app.catalog.namespace_properties(&handle, &name).await?;
        let (removed, missing): (Vec<_>, Vec<_>) = removals.iter().partition(|key| before.contains_key(*key));
        let response =
            json!({"updated": Vec::from_iter(updates.keys()), "removed": removed, "missing": missing});
        app.catalog.update_namespace(&handle, &name, updates, removals).await.map(|()| response)
    };
    Ok(json_response(&context.change(update).await.map_err(|e| e.about_namespace(&context.namespace()))?))
}

pub(super) async fn list_views(State(app): App, Extension(context): Extension<Context>) -> ApiResult {
    properties(&app, &context, &context.namespace()).await?;
    Ok(json_response(&json!({"identifiers": []})))
}

pub(super) async fn load_view(Extension(context): Extension<Context>) -> ApiError {
    let error =
        Error::not_found(format!("view '{}' does not exist: this catalog has no views", context.table()))
            .diagnosed(Code::MISSING_TABLE);
    ApiError::new(StatusCode::NOT_FOUND, "NoSuchViewException", error)
}
