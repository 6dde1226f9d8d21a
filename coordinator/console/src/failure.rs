//! Failed requests. A handler returns only the error; the guard presents it as JSON or as a page.

use axum::Extension;
use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode, Uri};
use stevedore_api::web::HttpError;
use stevedore_types::Error;

#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) error: Error,
}

impl From<HttpError> for Failure {
    fn from(HttpError { status, error }: HttpError) -> Self {
        Self { status, error }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        HttpError::from(error).into()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, Extension(self)).into_response()
    }
}

pub(crate) async fn wrong_method(method: Method, uri: Uri) -> Failure {
    let error = Error::not_supported(format!("{method} {}", uri.path()));
    Failure { status: StatusCode::METHOD_NOT_ALLOWED, error }
}
