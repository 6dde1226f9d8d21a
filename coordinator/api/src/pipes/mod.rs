//! The HTTP calls that announce files to pipes. Any coordinator serves them, and status 200 means that the files are durably
//! pending.

mod insert_files;
mod webhook;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http::StatusCode;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::json;
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_engine::Engine;
use stevedore_pipes::events::Inbox;
use stevedore_tables::stores::Stores;
use stevedore_types::{Error, ErrorKind};

use crate::auth::Authenticator;
use crate::http::{HttpError, OriginPolicy, check_origin, json_response, read_bytes};

struct AppState {
    engine: Arc<Engine>,
    authenticator: Authenticator,
    stores: Arc<Stores>,
    inbox: Inbox,
}

pub fn routes(
    engine: Arc<Engine>,
    authenticator: Authenticator,
    stores: Arc<Stores>,
    config: &CoordinatorConfig,
) -> Router {
    let inbox = Inbox::new(authenticator.replica.clone(), stores.clone());
    let policy = OriginPolicy::of(config.http_listen, config.http_sql);
    Router::new()
        .route("/v1/data/pipes/{name}/insertFiles", post(insert_files::post))
        .route_layer(from_fn_with_state(policy, check_origin::<ApiError>))
        // An event needs its token even on a server without users, so it may come from anywhere. Stores probe with HEAD.
        .route("/v1/events/{integration}", post(webhook::post).head(|| async {}))
        .with_state(Arc::new(AppState { engine, authenticator, stores, inbox }))
}

async fn read_body(body: Body, max_bytes: usize) -> Result<Vec<u8>, HttpError> {
    read_bytes(body, max_bytes).await.map_err(|failure| match failure.status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            HttpError { error: failure.error.hint("announce fewer files in each request"), ..failure }
        }
        _ => failure,
    })
}

struct ApiError(HttpError);

impl From<HttpError> for ApiError {
    fn from(failure: HttpError) -> Self {
        Self(failure)
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        match error.kind() {
            // A full pipe accepts the same files later, and a sender would drop them after another 4xx status.
            ErrorKind::ResourceExhausted => Self(HttpError { status: StatusCode::TOO_MANY_REQUESTS, error }),
            _ => Self(error.into()),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let HttpError { status, error } = self.0;
        let header = match status {
            StatusCode::UNAUTHORIZED => Some([(WWW_AUTHENTICATE, "Basic realm=\"stevedore\"")]),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Some([(RETRY_AFTER, "5")]),
            _ => None,
        };
        let body = json!({"error": {"kind": error.kind(), "message": error.to_string()}});
        (status, header, json_response(&body)).into_response()
    }
}
