//! What all routes of the HTTP port share, whatever their protocol: origin checks, authentication, request bodies and
//! error statuses. A protocol converts [`HttpError`] to its own error body.

mod body;
mod call;
mod origin;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
pub(crate) use body::{JSON, discard, json_response, next_chunk, parse_json, read_bytes, read_json};
pub use call::{Call, cookie, header, is_https};
pub(crate) use call::{MAX_NAME_BYTES, credential};
use http::{StatusCode, Uri};
pub(crate) use origin::{OriginPolicy, check_origin, host_name};
use stevedore_types::{Error, ErrorKind};
use tokio::task::JoinError;

/// A failed request.
#[derive(Debug)]
pub struct HttpError {
    pub status: StatusCode,
    pub error: Error,
}

impl From<Error> for HttpError {
    fn from(error: Error) -> Self {
        let status = match error.kind() {
            ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::BadData | ErrorKind::Cancelled => {
                StatusCode::BAD_REQUEST
            }
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::AlreadyExists | ErrorKind::Conflict => StatusCode::CONFLICT,
            ErrorKind::Unauthenticated => StatusCode::UNAUTHORIZED,
            ErrorKind::PermissionDenied => StatusCode::FORBIDDEN,
            ErrorKind::ResourceExhausted if error.is_retryable() => StatusCode::TOO_MANY_REQUESTS,
            ErrorKind::ResourceExhausted => StatusCode::BAD_REQUEST,
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => StatusCode::SERVICE_UNAVAILABLE,
            ErrorKind::Storage | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self { status, error }
    }
}

/// Responds to a request without running its route.
pub async fn reject(request: Request, error: impl IntoResponse) -> Response {
    discard(&mut request.into_body().into_data_stream()).await;
    error.into_response()
}

pub(crate) fn task_failed(error: JoinError) -> Error {
    Error::internal(format!("a task of the HTTP port failed: {error}"))
}

pub(crate) fn query_parameter(uri: &Uri, name: &str) -> Option<String> {
    let mut pairs = url::form_urlencoded::parse(uri.query()?.as_bytes());
    pairs.find(|(known, _)| known == name).map(|(_, value)| value.into_owned())
}
