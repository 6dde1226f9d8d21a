//! `POST /v1/events/{integration}`: receives the webhook of a store.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Path, Request, State};
use axum::response::Response;
use serde_json::json;
use sha2::{Digest, Sha256};
use stevedore_cluster::security::sign_in::basic_text;
use stevedore_pipes::events::parse;
use stevedore_server::remote::Remote;
use stevedore_state::event_sources::{Channel, EventSource, MessageOutcome, SourceStatus, event_source};
use stevedore_state::sealing::SecretLocation;
use stevedore_types::{Error, Result};
use tokio::task::spawn_blocking;

use super::{ApiError, AppState, read_body};
use crate::http::{header, json_response, query_parameter, reject, task_failed};

const MAX_BODY_BYTES: usize = 1 << 20;

/// An unreadable event is accepted too, because a store would otherwise retry it forever and hold back later ones.
pub(super) async fn post(
    State(app): State<Arc<AppState>>,
    Path(name): Path<String>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
) -> Result<Response, ApiError> {
    let token = token_of(&request);
    let source = match authenticate(&app, &name, token, remote).await {
        Ok(source) => source,
        Err(error) => return Ok(reject(request, ApiError::from(error)).await),
    };
    let body = read_body(request.into_body(), MAX_BODY_BYTES).await?;
    let message = spawn_blocking(move || parse(&body)).await.map_err(task_failed)?;
    let outcome = app.inbox.accept(&source, &[message]).await.swap_remove(0)?;
    Ok(json_response(&json!({ "outcome": outcome })))
}

/// Ceph cannot send a bearer token, so a query parameter and a basic password are accepted too.
fn token_of(request: &Request) -> Option<String> {
    query_parameter(request.uri(), "token").or_else(|| {
        let (scheme, credential) = header(request.headers(), "authorization")?.split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(credential.trim().to_owned()),
            "basic" => Some(basic_text(credential)?.split_once(':')?.1.to_owned()),
            _ => None,
        }
    })
}

/// Returns the exact name of the integration. Errors do not reveal whether it exists.
async fn authenticate(
    app: &AppState,
    name: &str,
    presented: Option<String>,
    remote: Remote,
) -> Result<String> {
    let unauthenticated = || {
        Error::unauthenticated("unknown notification integration, or missing or wrong token").hint(
            "send the token of an integration of type HTTP in the header 'Authorization: Bearer <token>'",
        )
    };
    let view = app.inbox.replica.read().await?;
    let source = match event_source(&*view, name)? {
        None => event_source(&*view, &name.to_lowercase())?,
        exact => exact,
    };
    let Some(EventSource { name, enabled, channel: Channel::Http { token }, .. }) = source else {
        return Err(unauthenticated());
    };
    let expected = app.stores.open(&SecretLocation::event_token(&name).owner(), &token)?;
    // Comparing digests keeps the response time from revealing a prefix of the token.
    if presented.as_ref().map(Sha256::digest) != Some(Sha256::digest(expected.expose())) {
        let problem = if presented.is_some() { "wrong" } else { "no" };
        let description = format!("{problem} token from {}", remote.address.ip());
        let mut increment = SourceStatus::default();
        increment.add_message(app.inbox.replica.now_ms(), MessageOutcome::Unauthorized, &description);
        app.inbox.report(&name, increment);
        return Err(unauthenticated());
    }
    if !enabled {
        return Err(Error::unavailable(format!("notification integration '{name}' is disabled")));
    }
    Ok(name)
}
