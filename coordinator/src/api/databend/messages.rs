//! Bodies of requests within their limits, JSON answers, and errors under the codes that Databend's clients know.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

pub(super) const JSON: &str = "application/json";
/// On this code drivers refresh their token and try again.
pub(super) const SESSION_TOKEN_ENDED: u16 = 5101;
pub(super) const REFRESH_TOKEN_ENDED: u16 = 5102;
/// A client that sends nothing of its body for so long is cut off.
const MAX_SILENCE: Duration = Duration::from_secs(60);
const DISCARD_FOR: Duration = Duration::from_secs(10);

/// What a route answers.
pub(super) type ApiResult = Result<Response, ApiError>;

/// A request that fails. A statement that fails is no refusal: its page has the error, under status 200.
pub(super) struct ApiError {
    status: StatusCode,
    code: u16,
    error: Error,
}

impl ApiError {
    pub(super) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(super) fn with_code(self, code: u16) -> Self {
        Self { code, ..self }
    }

    /// The field `error` of an answer. The message has the place and the hint, since clients show nothing else.
    pub(super) fn field(&self) -> Value {
        json!({"code": self.code, "message": self.error.to_string(), "kind": self.error.kind()})
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let object = error.message().split(' ').next().unwrap_or_default();
        let (status, code) = match (error.kind(), object) {
            (ErrorKind::InvalidInput, _) if error.position().is_some() => (StatusCode::BAD_REQUEST, 1005),
            (ErrorKind::InvalidInput, _) => (StatusCode::BAD_REQUEST, 1006),
            (ErrorKind::NotFound, "database") => (StatusCode::NOT_FOUND, 1003),
            (ErrorKind::NotFound, "table" | "view") => (StatusCode::NOT_FOUND, 1025),
            (ErrorKind::NotFound, "stage") => (StatusCode::NOT_FOUND, 2501),
            (ErrorKind::NotFound, "transaction") => (StatusCode::NOT_FOUND, 5111),
            (ErrorKind::NotFound, _) => (StatusCode::NOT_FOUND, 1065),
            (ErrorKind::AlreadyExists, "database") => (StatusCode::CONFLICT, 2301),
            (ErrorKind::AlreadyExists, "table" | "view") => (StatusCode::CONFLICT, 2302),
            (ErrorKind::AlreadyExists, _) => (StatusCode::CONFLICT, 1006),
            (ErrorKind::Conflict, _) => (StatusCode::CONFLICT, 4001),
            (ErrorKind::Unauthenticated, _) => (StatusCode::UNAUTHORIZED, 5100),
            (ErrorKind::PermissionDenied, _) => (StatusCode::FORBIDDEN, 1063),
            (ErrorKind::Unsupported, _) => (StatusCode::BAD_REQUEST, 1002),
            (ErrorKind::BadData, _) => (StatusCode::BAD_REQUEST, 1046),
            (ErrorKind::Cancelled, _) => (StatusCode::BAD_REQUEST, 1043),
            (ErrorKind::ResourceExhausted, _) => (StatusCode::TOO_MANY_REQUESTS, 1006),
            (ErrorKind::Storage, _) => (StatusCode::INTERNAL_SERVER_ERROR, 4000),
            (ErrorKind::Unavailable | ErrorKind::OutcomeUnknown, _) => {
                (StatusCode::SERVICE_UNAVAILABLE, 1001)
            }
            (ErrorKind::Internal, _) => (StatusCode::INTERNAL_SERVER_ERROR, 1001),
        };
        Self { status, code, error }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, json_response(&json!({"error": self.field()}))).into_response()
    }
}

pub(super) fn json_response(value: &Value) -> Response {
    ([("content-type", JSON)], value.to_string()).into_response()
}

pub(super) fn task_failed(error: JoinError) -> Error {
    Error::internal(format!("a task of the HTTP port failed: {error}"))
}

pub(super) async fn next_piece(body: &mut BodyDataStream) -> Result<Option<Bytes>> {
    let piece = timeout(MAX_SILENCE, body.next()).await.map_err(|_| {
        Error::invalid(format!("nothing of the request's body came for {} s", MAX_SILENCE.as_secs()))
    })?;
    piece.transpose().map_err(|e| Error::invalid(format!("the request's body did not come whole: {e}")))
}

/// Reads on for a while and keeps nothing: a client that is still sending would see a broken connection, not the answer.
pub(super) async fn discard(body: &mut BodyDataStream) {
    let _ = timeout(DISCARD_FOR, async { while let Some(Ok(_)) = body.next().await {} }).await;
}

/// The JSON of a request; no body counts as `{}`.
pub(super) async fn read_json<T: DeserializeOwned + Send + 'static>(
    body: Body,
    most_bytes: usize,
) -> Result<T, ApiError> {
    let (mut body, mut bytes) = (body.into_data_stream(), Vec::new());
    while let Some(piece) = next_piece(&mut body).await? {
        if bytes.len() + piece.len() > most_bytes {
            drop(bytes);
            discard(&mut body).await;
            let error = Error::exhausted(format!("the request is larger than {most_bytes} bytes"))
                .hint("send many rows as a file: stream_load, load_file or COPY INTO");
            return Err(ApiError::from(error).with_status(StatusCode::PAYLOAD_TOO_LARGE));
        }
        bytes.extend_from_slice(&piece);
    }
    let parsed =
        spawn_blocking(move || serde_json::from_slice(if bytes.is_empty() { b"{}" } else { &bytes }));
    let parsed = parsed.await.map_err(task_failed)?;
    Ok(parsed.map_err(|e| Error::invalid(format!("the JSON of the request cannot be read: {e}")))?)
}
