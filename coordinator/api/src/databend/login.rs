//! The routes that begin, renew and end a session.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use futures::FutureExt;
use http::{StatusCode, Uri};
use serde_json::{Value, json};
use stevedore_bind::session::identity::DATABEND_VERSION;
use stevedore_bind::session::settings::WAREHOUSE;
use stevedore_cluster::security::sign_in::{Caller, SESSION_LIFE_MS, SessionToken};
use stevedore_engine::Engine;
use stevedore_state::accounts::Rights;
use stevedore_types::{Error, ErrorKind, Result, quote};
use uuid::Uuid;

use super::AppState;
use super::errors::{ApiError, ApiResult};
use super::session::{DEFAULT, SESSION_COOKIE, Session};
use crate::http::{Call, json_response, read_json};
use crate::sessions::own_session_id;

/// Drivers refresh only after this token has expired, so it must expire long before the refresh token does.
const TOKEN_LIFE_SECONDS: i64 = 3_600;

pub(super) async fn login(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    uri: Uri,
    body: Body,
) -> ApiResult {
    let sent = read_json(body, app.request_bytes).await?;
    let mut session = Session::of(&call, sent, &Uuid::new_v4().simple().to_string())?;
    check(&app.engine, &mut session).await.map_err(|error| match error.kind() {
        // Drivers take 404 to mean that the server lacks this route, and continue.
        ErrorKind::NotFound => ApiError::from(error).with_status(StatusCode::BAD_REQUEST),
        _ => error.into(),
    })?;
    let mut response = json!({"version": DATABEND_VERSION, "session_id": session.id});
    let wants_tokens =
        !uri.query().unwrap_or_default().split('&').any(|pair| pair == "disable_session_token=true");
    if wants_tokens && let Caller::User { name, session, credential } = call.caller {
        let session = match session {
            Some(session) => session,
            None => app.authenticator.sign_in.new_session(&name, credential).await?,
        };
        response["tokens"] = tokens(&app, &session)?;
    }
    let headers = [("set-cookie", session.cookie()), ("x-databend-session-id", session.id)];
    Ok((headers, json_response(&response)).into_response())
}

/// Detects a mistake in the DSN now, before a statement runs with an unintended role.
async fn check(engine: &Engine, session: &mut Session) -> Result<()> {
    session.check_settings(engine).await?;
    let client = &session.client;
    engine
        .check_setting(&client.who(), WAREHOUSE, client.settings.get(WAREHOUSE).map(String::as_str))
        .await?;
    let database = Some(&client.database).filter(|name| *name != DEFAULT);
    for (verb, name) in [("SET ROLE", client.roles.current.as_ref()), ("USE", database)] {
        let Some(name) = name else { continue };
        let sql = format!("{verb} {}", quote::name(name));
        engine.execute(&client.statement(sql, None)).boxed().await?;
    }
    Ok(())
}

fn tokens(app: &AppState, session: &SessionToken) -> Result<Value> {
    let sign_in = &app.authenticator.sign_in;
    Ok(json!({
        "session_token": sign_in.token_lasting(session, TOKEN_LIFE_SECONDS * 1_000)?,
        "refresh_token": sign_in.token_lasting(session, SESSION_LIFE_MS)?,
        "session_token_ttl_in_secs": TOKEN_LIFE_SECONDS,
    }))
}

pub(super) async fn refresh(State(app): State<Arc<AppState>>, Extension(call): Extension<Call>) -> ApiResult {
    let Caller::User { session: Some(session), .. } = &call.caller else {
        return Err(Error::unauthenticated("the request has no refresh token")
            .hint("log in to get one")
            .into());
    };
    // Some drivers expect the tokens at the top level, others in `tokens`.
    let mut response = tokens(&app, session)?;
    response["tokens"] = response.clone();
    Ok(json_response(&response))
}

pub(super) async fn logout(State(app): State<Arc<AppState>>, Extension(call): Extension<Call>) -> ApiResult {
    if let Some(id) = call.cookie(SESSION_COOKIE) {
        app.engine.close_session(&own_session_id(&call.user, id)).await?;
    }
    if let Caller::User { session: Some(session), .. } = &call.caller {
        app.authenticator.sign_in.close(session).await?;
    }
    Ok(json_response(&json!({"error": null})))
}

pub(super) async fn verify(State(app): State<Arc<AppState>>, Extension(call): Extension<Call>) -> ApiResult {
    let rights = Rights::of(app.engine.replica().read().await?, &call.caller.who())?;
    let roles = Vec::from_iter(rights.current_role());
    Ok(json_response(&json!({"tenant": app.cluster_id, "user": call.user, "roles": roles})))
}
