//! Errors as the specification encodes them. Clients decide by the status and the type.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::RETRY_AFTER;
use serde_json::json;
use stevedore_engine::rest_catalog::TableName;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};

use crate::http::{HttpError, json_response};

pub(super) type ApiResult<T = Response> = Result<T, ApiError>;

const NO_SUCH_TABLE: &str = "NoSuchTableException";
const NO_SUCH_NAMESPACE: &str = "NoSuchNamespaceException";
const BAD_REQUEST: &str = "BadRequestException";

#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    name: &'static str,
    error: Error,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, name: &'static str, error: Error) -> Self {
        Self { status, name, error }
    }

    /// For a route that changes something. Clients take any 5xx status to mean that the change may have been applied.
    pub(super) fn of_change(error: Error) -> Self {
        let (status, name) = match error.kind() {
            ErrorKind::Unavailable | ErrorKind::Storage => {
                (StatusCode::TOO_MANY_REQUESTS, "TooManyRequestsException")
            }
            ErrorKind::Internal => (StatusCode::BAD_REQUEST, BAD_REQUEST),
            _ => return error.into(),
        };
        Self { status, name, error }
    }

    /// Gives the errors with `status` another type.
    pub(super) fn named(self, status: StatusCode, name: &'static str) -> Self {
        if self.status == status { Self { name, ..self } } else { self }
    }

    /// Uses the wording of Iceberg's Java library for a missing or existing namespace, since clients match on it.
    pub(super) fn about_namespace(self, name: &str) -> Self {
        match self.name {
            NO_SUCH_NAMESPACE => self.worded(format!("Namespace does not exist: {name}")),
            _ if self.error.has_code(&Code::EXISTING_DATABASE) => {
                self.worded(format!("Namespace already exists: {name}"))
            }
            _ => self,
        }
    }

    /// Likewise for a table that must exist.
    pub(super) fn about_table(self, name: &TableName) -> Self {
        let is_missing =
            [Code::MISSING_TABLE, Code::MISSING_DATABASE].iter().any(|code| self.error.has_code(code));
        if is_missing && self.name == NO_SUCH_TABLE {
            self.worded(format!("Table does not exist: {name}"))
        } else {
            self
        }
    }

    /// Likewise for a table that must not exist.
    pub(super) fn about_new_table(self, name: &TableName) -> Self {
        match self.error.has_code(&Code::EXISTING_TABLE) {
            true => self.worded(format!("Table already exists: {name}")),
            false => self.about_namespace(&name.database),
        }
    }

    /// Likewise for a commit, which may require either.
    pub(super) fn about_commit(self, name: &TableName) -> Self {
        match self.error.has_code(&Code::EXISTING_TABLE) {
            true => self.worded(format!("Requirement failed: table already exists: {name}")),
            false => self.of_table().about_table(name),
        }
    }

    fn worded(self, message: String) -> Self {
        Self { error: self.error.with_text(message), ..self }
    }

    /// For a route of one table, which is missing also if its namespace is. Spark relies on that to find metadata tables.
    pub(super) fn of_table(self) -> Self {
        self.named(StatusCode::NOT_FOUND, NO_SUCH_TABLE)
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let (status, name) = match error.kind() {
            ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::BadData | ErrorKind::Cancelled => {
                (StatusCode::BAD_REQUEST, BAD_REQUEST)
            }
            // A limit of the request, which no retry overcomes.
            ErrorKind::ResourceExhausted if !error.is_retryable() => (StatusCode::BAD_REQUEST, BAD_REQUEST),
            ErrorKind::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, "TooManyRequestsException"),
            ErrorKind::NotFound if error.has_code(&Code::MISSING_DATABASE) => {
                (StatusCode::NOT_FOUND, NO_SUCH_NAMESPACE)
            }
            ErrorKind::NotFound => (StatusCode::NOT_FOUND, NO_SUCH_TABLE),
            ErrorKind::AlreadyExists => (StatusCode::CONFLICT, "AlreadyExistsException"),
            ErrorKind::Conflict => (StatusCode::CONFLICT, "CommitFailedException"),
            ErrorKind::Unauthenticated => (StatusCode::UNAUTHORIZED, "NotAuthorizedException"),
            ErrorKind::PermissionDenied => (StatusCode::FORBIDDEN, "ForbiddenException"),
            ErrorKind::OutcomeUnknown => (StatusCode::INTERNAL_SERVER_ERROR, "CommitStateUnknownException"),
            ErrorKind::Unavailable | ErrorKind::Storage => {
                (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException")
            }
            ErrorKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "InternalServerError"),
        };
        Self { status, name, error }
    }
}

impl From<HttpError> for ApiError {
    fn from(HttpError { status, error }: HttpError) -> Self {
        match status {
            StatusCode::PAYLOAD_TOO_LARGE => Self::new(status, BAD_REQUEST, Error::invalid(error.message())),
            _ => Self::of_change(error),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let error =
            json!({"message": self.error.to_string(), "type": self.name, "code": self.status.as_u16()});
        let may_retry =
            matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
        (self.status, may_retry.then_some([(RETRY_AFTER, "1")]), json_response(&json!({"error": error})))
            .into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_gets_a_server_error_only_if_it_may_have_been_applied() {
        let status = |error| ApiError::of_change(error).status.as_u16();
        assert_eq!(status(Error::unavailable("no leader")), 429);
        assert_eq!(status(Error::storage("the bucket is busy")), 429);
        assert_eq!(status(Error::internal("the metadata cannot be encoded")), 400);
        assert_eq!(status(Error::outcome_unknown("the leader changed")), 500);
    }
}
