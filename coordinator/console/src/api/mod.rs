//! The JSON API.

mod builder;
mod operations;

use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use http::Uri;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use schemars::JsonSchema;
use serde::Serialize;
use stevedore_engine::monitor::ErrorDetails;
use stevedore_types::{Error, ErrorKind};

use crate::Routes;
use crate::failure::Failure;

pub(crate) const PREFIX: &str = "/api/v1";
const JSON: &str = "application/json";

#[derive(Serialize, JsonSchema)]
struct ErrorResponse {
    error: ErrorDetails,
}

/// The routes of the operations, and those that need no authentication.
pub(crate) fn routes() -> (Routes, Routes) {
    let (operations, description) = operations::all().finish();
    let public = Routes::new()
        .route("/api/v1/openapi.json", get(([("content-type", JSON)], description.to_string())))
        .route("/api/v1/", any(unknown_route))
        .route("/api/v1/{*other}", any(unknown_route));
    (operations, public)
}

async fn unknown_route(uri: Uri) -> Failure {
    Error::not_found(format!("the route {} does not exist", uri.path()))
        .hint("/api/v1/openapi.json lists the routes")
        .into()
}

pub(crate) fn failure(Failure { status, error }: &Failure) -> Response {
    let header = match error.kind() {
        // `Basic` would make browsers ask for a password, and then send it with every request.
        ErrorKind::Unauthenticated => Some([(WWW_AUTHENTICATE, "Bearer")]),
        ErrorKind::Unavailable => Some([(RETRY_AFTER, "1")]),
        _ => None,
    };
    let body = serde_json::to_vec(&ErrorResponse { error: error.into() }).unwrap_or_default();
    (*status, header, [("content-type", JSON)], body).into_response()
}
