//! The OAuth 2.0 token route. The client id is a user, and the client secret is that user's password or access token.

use std::collections::HashMap;

use axum::body::Body;
use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::header::CACHE_CONTROL;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::{Value, json};
use stevedore_cluster::security::sign_in::Caller;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, ErrorKind, Result};

use super::{App, AppState};
use crate::http::{header, json_response, read_bytes};

const TOKEN_LIFE_SECONDS: i64 = 3_600;
const MAX_REQUEST_BYTES: usize = 64 * 1024;
const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";

pub(super) async fn token(
    State(app): App,
    ConnectInfo(remote): ConnectInfo<Remote>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let issued = async {
        let body =
            read_bytes(body, MAX_REQUEST_BYTES).await.map_err(|e| Error::invalid(e.error.message()))?;
        // ClickHouse sends the fields in the query.
        let query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let fields = query.chain(url::form_urlencoded::parse(&body)).collect::<HashMap<_, _>>();
        let field = |name: &str| fields.get(name).map(|value| &**value).filter(|value| !value.is_empty());
        let authorization = match (field("grant_type"), field("client_id"), field("client_secret")) {
            (Some("client_credentials"), Some(id), Some(secret)) => {
                Some(format!("Basic {}", BASE64.encode(format!("{id}:{secret}"))))
            }
            (Some("client_credentials"), None, Some(token)) => Some(format!("Bearer {token}")),
            (Some("client_credentials"), _, None) => header(&headers, "authorization").map(str::to_owned),
            (Some(TOKEN_EXCHANGE), ..) => field("subject_token").map(|token| format!("Bearer {token}")),
            _ => {
                return Err(Error::not_supported(
                    "grant types other than client_credentials and token exchange",
                ));
            }
        };
        let caller = app.authenticator.authenticate(authorization.as_deref(), &remote, true);
        issue(&app, caller.await?).await
    };
    match issued.await {
        Ok(token) => ([(CACHE_CONTROL, "no-store")], json_response(&token)).into_response(),
        Err(error) => {
            let (status, code) = match error.kind() {
                ErrorKind::Unauthenticated => (StatusCode::UNAUTHORIZED, "invalid_client"),
                ErrorKind::PermissionDenied => (StatusCode::BAD_REQUEST, "unauthorized_client"),
                ErrorKind::Unsupported => (StatusCode::BAD_REQUEST, "unsupported_grant_type"),
                ErrorKind::InvalidInput => (StatusCode::BAD_REQUEST, "invalid_request"),
                _ => (StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"),
            };
            (status, json_response(&json!({"error": code, "error_description": error.to_string()})))
                .into_response()
        }
    }
}

async fn issue(app: &AppState, caller: Caller) -> Result<Value> {
    let sign_in = &app.authenticator.sign_in;
    let token = match caller {
        // Without accounts, any token is accepted.
        Caller::Anybody => uuid::Uuid::new_v4().to_string(),
        Caller::User { name, session, credential } => {
            let session = match session {
                Some(session) => session,
                None => sign_in.new_session(&name, credential).await?,
            };
            sign_in.token_lasting(&session, TOKEN_LIFE_SECONDS * 1_000)?
        }
    };
    Ok(json!({
        "access_token": token,
        "token_type": "bearer",
        "expires_in": TOKEN_LIFE_SECONDS,
        "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
    }))
}
