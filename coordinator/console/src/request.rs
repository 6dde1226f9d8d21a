//! Extracts the parameters of requests. Unlike axum's extractors, these fail with the console's errors, and apply the server's
//! limits to bodies.

use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Request};
use http::request::Parts;
use serde::de::DeserializeOwned;
use stevedore_api::web::Backend;
use stevedore_types::{Error, Result};
use url::form_urlencoded::parse;

use crate::failure::Failure;

/// The names and values of a query string or a form. An empty field counts as absent.
pub(crate) fn pairs(encoded: &[u8]) -> Vec<(String, String)> {
    parse(encoded).into_owned().filter(|(_, value)| !value.is_empty()).collect()
}

pub(crate) fn decode<T: DeserializeOwned>(pairs: &[(String, String)]) -> Result<T> {
    let encoded = serde_urlencoded::to_string(pairs).unwrap_or_default();
    serde_path_to_error::deserialize(serde_urlencoded::Deserializer::new(parse(encoded.as_bytes())))
        .map_err(|e| Error::invalid(format!("the parameters of the request are invalid: {e}")))
}

/// The parameters in the path.
pub(crate) struct Path<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        let path = axum::extract::Path::from_request_parts(parts, state).await;
        Ok(Self(path.map_err(|e| Error::invalid(format!("the path of the request is invalid: {e}")))?.0))
    }
}

/// The query string.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        Ok(Self(decode(&pairs(parts.uri.query().unwrap_or_default().as_bytes()))?))
    }
}

/// The body of an HTML form.
pub(crate) struct Form<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Arc<Backend>> for Form<T> {
    type Rejection = Failure;

    async fn from_request(request: Request, backend: &Arc<Backend>) -> Result<Self, Failure> {
        Ok(Self(decode(&pairs(&backend.read_body(request.into_body()).await?))?))
    }
}
