//! Databend's HTTP protocol on the HTTP port, so that its clients connect unchanged.
//!
//! Serves the routes under `/v1`: takes JSON requests and files, calls the [`Engine`], and returns pages of rows. The client
//! carries its session and transactions are in the replicated state, so any coordinator can run the next statement. Only the
//! pages of a result stay on the coordinator that started it. The query id is the statement's idempotency key.

mod arrow_body;
mod binding;
mod errors;
mod files;
mod login;
mod middleware;
mod open_queries;
mod pages;
mod queries;
mod session;
mod statement;
mod texts;
mod types;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get, post, put};
use http::{StatusCode, Uri};
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_engine::Engine;
use stevedore_types::Error;
use tokio_util::sync::CancellationToken;

use self::open_queries::OpenQueries;
use crate::auth::Authenticator;
use crate::databend::errors::ApiError;
use crate::http::{OriginPolicy, check_origin};
use crate::uploads::Uploads;

/// State shared by all routes.
struct AppState {
    engine: Arc<Engine>,
    authenticator: Authenticator,
    queries: Arc<OpenQueries>,
    uploads: Uploads,
    cluster_id: String,
    /// Clients send this back with page requests, so that a proxy can route by it.
    node_id: String,
    /// The maximum size of a JSON request.
    request_bytes: usize,
}

/// Builds the routes, and expires unfetched results until `closing` is cancelled.
pub fn routes(
    engine: Arc<Engine>,
    authenticator: Authenticator,
    config: &CoordinatorConfig,
    closing: CancellationToken,
) -> Router {
    let app = Arc::new(AppState {
        uploads: Uploads::new(engine.clone()),
        engine,
        authenticator,
        queries: Arc::default(),
        cluster_id: config.cluster_id.clone(),
        node_id: config.node_id.to_string(),
        request_bytes: config.limits.message_bytes,
    });
    tokio::spawn(closing.run_until_cancelled_owned(app.queries.clone().keep_trimmed()));
    Router::new()
        .route(middleware::LOGIN, post(login::login))
        .route(middleware::REFRESH, post(login::refresh))
        .route("/v1/session/logout", post(login::logout))
        .route("/v1/session/heartbeat", post(queries::heartbeat))
        .route("/v1/verify", get(login::verify).post(login::verify))
        .route("/v1/query", post(queries::start))
        .route("/v1/query/", post(queries::start))
        .route("/v1/query/{id}", get(queries::state))
        .route("/v1/query/{id}/page/{number}", get(queries::page))
        .route("/v1/query/{id}/final", get(queries::close).post(queries::close))
        .route("/v1/query/{id}/kill", get(queries::kill).post(queries::kill))
        .route("/v1/upload_to_stage", put(files::upload_to_stage))
        .route("/v1/streaming_load", put(files::streaming_load))
        .route("/v1/{*other}", any(unknown_route))
        .route_layer(from_fn_with_state(app.clone(), middleware::sign_in))
        // A link carries its own authorization.
        .route(middleware::FILES, get(files::download_by_link).put(files::upload_by_link))
        .route_layer(from_fn_with_state(
            OriginPolicy::of(config.http_listen, config.http_sql),
            check_origin::<ApiError>,
        ))
        .with_state(app)
}

async fn unknown_route(uri: Uri) -> ApiError {
    ApiError::from(Error::not_supported(format!("the route {}", uri.path())))
        .with_status(StatusCode::NOT_FOUND)
}
