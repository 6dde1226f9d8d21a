//! The routes of a statement: start it, fetch its pages, keep it alive, kill it and close it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use stevedore_types::Error;
use tokio::task::spawn_blocking;

use super::AppState;
use super::arrow_body::{ARROW, ARROW_RESULT_VERSION};
use super::binding::{Attachment, bound};
use super::errors::{ApiError, ApiResult};
use super::middleware::query_id;
use super::pages::{Paging, Query};
use super::session::{SentSession, Session};
use super::statement::Statement;
use crate::http::{Call, JSON, json_response, read_json, task_failed};

const DEFAULT_WAIT_SECONDS: u64 = 10;
const MAX_WAIT_SECONDS: u64 = 600;
const DEFAULT_PAGE_ROWS: usize = 10_000;

#[derive(Deserialize)]
struct QueryRequest {
    sql: String,
    session: Option<SentSession>,
    pagination: Option<Pagination>,
    stage_attachment: Option<Attachment>,
    params: Option<Box<RawValue>>,
    arrow_result_version_max: Option<u64>,
}

#[derive(Default, Deserialize)]
struct Pagination {
    wait_time_secs: Option<u64>,
    max_rows_per_page: Option<usize>,
    max_rows_in_buffer: Option<usize>,
}

impl Pagination {
    fn paging(self, as_arrow: bool) -> Paging {
        let limit = |rows: Option<usize>, usual| rows.filter(|rows| *rows > 0).unwrap_or(usual);
        Paging {
            wait: Duration::from_secs(
                self.wait_time_secs.unwrap_or(DEFAULT_WAIT_SECONDS).min(MAX_WAIT_SECONDS),
            ),
            // The page is the only buffer.
            rows: limit(self.max_rows_per_page, DEFAULT_PAGE_ROWS)
                .min(limit(self.max_rows_in_buffer, usize::MAX)),
            as_arrow,
        }
    }
}

pub(super) async fn start(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    body: Body,
) -> ApiResult {
    let QueryRequest { sql, session, pagination, stage_attachment, params, arrow_result_version_max } =
        read_json(body, app.request_bytes).await?;
    // An HTML form cannot send this content type.
    if !call.header("content-type").is_some_and(|given| given.starts_with(JSON)) {
        let error = Error::invalid(format!("the request needs the header Content-Type: {JSON}"));
        return Err(ApiError::from(error).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let id = query_id(&call)?;
    // A new session takes the query's id, so that a resent request gets the same session.
    let session = Session::of(&call, session.unwrap_or_default(), &id)?;
    let cookie = [("set-cookie", session.cookie())];
    let as_arrow = call.header("accept").is_some_and(|accepted| accepted.contains(ARROW))
        && arrow_result_version_max >= Some(ARROW_RESULT_VERSION);
    let paging = pagination.unwrap_or_default().paging(as_arrow);
    let sql = spawn_blocking(move || bound(&sql, params.as_deref(), stage_attachment.as_ref()))
        .await
        .map_err(task_failed)?;
    let statement = Statement::new(app.engine.clone(), &call, &id, session, sql).await;
    let query = app.queries.find_or_start(&call.account, &id, statement.handle.id, || {
        Query::start(&call, id.clone(), app.node_id.clone(), statement, paging)
    })?;
    Ok((cookie, page_of(&call, query, 0).await?).into_response())
}

async fn page_of(call: &Call, query: Arc<Query>, number: u64) -> ApiResult {
    let page = call.spawn(query.page(number)).await.map_err(task_failed)??;
    Ok(([("content-type", page.content_type)], page.body).into_response())
}

pub(super) async fn page(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    Path((id, number)): Path<(String, u64)>,
) -> ApiResult {
    page_of(&call, app.queries.touch(&call.account, &id)?, number).await
}

pub(super) async fn state(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    Path(id): Path<String>,
) -> ApiResult {
    Ok(json_response(&app.queries.touch(&call.account, &id)?.summary()))
}

pub(super) async fn close(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    Path(id): Path<String>,
) -> ApiResult {
    let query = app.queries.touch(&call.account, &id)?;
    if query.final_page_bytes().is_none() {
        app.queries.forget(&call.account, &id);
    }
    Ok(json_response(&query.summary()))
}

pub(super) async fn kill(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    Path(id): Path<String>,
) -> ApiResult {
    let query = app.queries.touch(&call.account, &id)?;
    call.spawn(query.kill(app.engine.clone(), call.clone())).await.map_err(task_failed)??;
    Ok(json_response(&json!({"error": null})))
}

#[derive(Deserialize)]
struct Heartbeat {
    #[serde(default)]
    node_to_queries: BTreeMap<String, Vec<String>>,
}

pub(super) async fn heartbeat(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    body: Body,
) -> ApiResult {
    let Heartbeat { mut node_to_queries } = read_json(body, app.request_bytes).await?;
    let mut gone = node_to_queries.remove(&app.node_id).unwrap_or_default();
    gone.retain(|id| app.queries.touch(&call.account, id).is_err());
    Ok(json_response(&json!({"queries_to_remove": gone})))
}
