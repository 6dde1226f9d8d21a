//! Errors in the format, and with the codes, that Databend's clients expect.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::{Value, json};
use stevedore_types::{Error, ErrorKind, Result};

use crate::http::{HttpError, json_response};

/// On this code, drivers refresh their token and retry.
pub(super) const SESSION_TOKEN_ENDED: u16 = 5101;
pub(super) const REFRESH_TOKEN_ENDED: u16 = 5102;

/// The result of a route.
pub(super) type ApiResult = Result<Response, ApiError>;

/// A failed request. A failed statement is not one: its error is returned in its page, with status 200.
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

    /// The `error` field of a response. The message includes the position and the hint, since clients show nothing else.
    pub(super) fn field(&self) -> Value {
        json!({"code": self.code, "message": self.error.to_string(), "kind": self.error.kind()})
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        HttpError::from(error).into()
    }
}

impl From<HttpError> for ApiError {
    fn from(HttpError { status, error }: HttpError) -> Self {
        let object = error.message().split(' ').next().unwrap_or_default();
        let code = match (error.kind(), object) {
            (ErrorKind::InvalidInput, _) if error.position().is_some() => 1005,
            (ErrorKind::InvalidInput, _) => 1006,
            (ErrorKind::NotFound, "database") => 1003,
            (ErrorKind::NotFound, "table" | "view") => 1025,
            (ErrorKind::NotFound, "stage") => 2501,
            (ErrorKind::NotFound, "transaction") => 5111,
            (ErrorKind::NotFound, _) => 1065,
            (ErrorKind::AlreadyExists, "database") => 2301,
            (ErrorKind::AlreadyExists, "table" | "view") => 2302,
            (ErrorKind::AlreadyExists, _) => 1006,
            (ErrorKind::Conflict, _) => 4001,
            (ErrorKind::Unauthenticated, _) => 5100,
            (ErrorKind::PermissionDenied, _) => 1063,
            (ErrorKind::Unsupported, _) => 1002,
            (ErrorKind::BadData, _) => 1046,
            (ErrorKind::Cancelled, _) => 1043,
            (ErrorKind::ResourceExhausted, _) => 1006,
            (ErrorKind::Storage, _) => 4000,
            (ErrorKind::Unavailable | ErrorKind::OutcomeUnknown, _) => 1001,
            (ErrorKind::Internal, _) => 1001,
        };
        Self { status, code, error }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, json_response(&json!({"error": self.field()}))).into_response()
    }
}
