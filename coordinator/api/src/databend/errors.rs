//! Errors in the format, and with the codes, that Databend's clients expect.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::{Value, json};
use stevedore_types::diagnostic::Code;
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
        let Self { code, error, .. } = self;
        json!({"code": code, "message": error.to_string(), "kind": error.kind(), "sql_state": sql_state(error)})
    }
}

/// Drivers choose the class of their exception by the first two characters.
fn sql_state(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::NotFound if error.has_code(&Code::MISSING_TABLE) => "42P01",
        ErrorKind::NotFound => "42704",
        ErrorKind::InvalidInput => "42000",
        ErrorKind::AlreadyExists => "42710",
        ErrorKind::Conflict => "40001",
        ErrorKind::Unauthenticated => "28000",
        ErrorKind::PermissionDenied => "42501",
        ErrorKind::Unsupported => "0A000",
        ErrorKind::BadData => "22000",
        ErrorKind::Cancelled => "57014",
        ErrorKind::ResourceExhausted => "53000",
        ErrorKind::Storage | ErrorKind::Unavailable => "58000",
        ErrorKind::OutcomeUnknown => "40003",
        ErrorKind::Internal => "XX000",
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        HttpError::from(error).into()
    }
}

impl From<HttpError> for ApiError {
    fn from(HttpError { status, error }: HttpError) -> Self {
        let code = match error.kind() {
            ErrorKind::InvalidInput if error.position().is_some() => 1005,
            ErrorKind::InvalidInput => 1006,
            ErrorKind::NotFound if error.has_code(&Code::MISSING_DATABASE) => 1003,
            ErrorKind::NotFound if error.has_code(&Code::MISSING_TABLE) => 1025,
            ErrorKind::NotFound if error.has_code(&Code::MISSING_STAGE) => 2501,
            ErrorKind::NotFound if error.has_code(&Code::MISSING_TRANSACTION) => 5111,
            ErrorKind::NotFound => 1065,
            ErrorKind::AlreadyExists if error.has_code(&Code::EXISTING_DATABASE) => 2301,
            ErrorKind::AlreadyExists if error.has_code(&Code::EXISTING_TABLE) => 2302,
            ErrorKind::AlreadyExists => 1006,
            ErrorKind::Conflict => 4001,
            ErrorKind::Unauthenticated => 5100,
            ErrorKind::PermissionDenied => 1063,
            ErrorKind::Unsupported => 1002,
            ErrorKind::BadData => 1046,
            ErrorKind::Cancelled => 1043,
            ErrorKind::ResourceExhausted => 1006,
            ErrorKind::Storage => 4000,
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => 1001,
            ErrorKind::Internal => 1001,
        };
        Self { status, code, error }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, json_response(&json!({"error": self.field()}))).into_response()
    }
}
