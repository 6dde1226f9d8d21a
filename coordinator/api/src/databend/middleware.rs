//! What Databend's protocol adds to authentication: its error codes for expired tokens, and the ids that clients choose.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use stevedore_cluster::security::sign_in::is_session_token;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::AppState;
use super::errors::{ApiError, REFRESH_TOKEN_ENDED, SESSION_TOKEN_ENDED};
use crate::http::{Call, MAX_NAME_BYTES, credential, header, reject};

pub(super) const LOGIN: &str = "/v1/session/login";
pub(super) const REFRESH: &str = "/v1/session/refresh";
/// The route of the URLs that PRESIGN returns.
pub(super) const FILES: &str = "/v1/file";

/// Rejects an id that is not safe in a URL or a cookie.
pub(super) fn check_id(what: &str, id: &str) -> Result<()> {
    if id.len() > MAX_NAME_BYTES
        || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    {
        return Err(Error::invalid(format!(
            "a {what} must consist of at most {MAX_NAME_BYTES} letters, digits, '-' and '_'"
        )));
    }
    Ok(())
}

/// The client's id for its statement, or a new one.
pub(super) fn query_id(call: &Call) -> Result<String> {
    match call.header("x-databend-query-id") {
        Some(id) => check_id("query id", id).map(|()| id.to_owned()),
        None => Ok(Uuid::new_v4().simple().to_string()),
    }
}

/// Authenticates the request and provides routes with its [`Call`].
pub(super) async fn sign_in(
    State(app): State<Arc<AppState>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    mut request: Request,
    next: Next,
) -> Response {
    if header(request.headers(), "x-databend-auth-method") == Some("keypair") {
        let error = Error::not_supported("signing in with a key pair")
            .hint("use a password, or an access token: CREATE TOKEN");
        return reject(request, ApiError::from(error)).await;
    }
    let (is_login, is_refresh) = (request.uri().path() == LOGIN, request.uri().path() == REFRESH);
    let error =
        match Call::authenticate(&app.authenticator, request.headers().clone(), remote, is_login).await {
            Ok(call) => {
                request.extensions_mut().insert(call);
                return next.run(request).await;
            }
            Err(error)
                if error.kind() == ErrorKind::Unauthenticated
                    && is_session_token(credential(request.headers())) =>
            {
                ApiError::from(error).with_code(if is_refresh {
                    REFRESH_TOKEN_ENDED
                } else {
                    SESSION_TOKEN_ENDED
                })
            }
            Err(error) => error.into(),
        };
    reject(request, error).await
}
