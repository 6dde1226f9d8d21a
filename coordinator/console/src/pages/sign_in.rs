//! Sign-in and sign-out. A browser gets the same session token as a driver, in a cookie.

use std::sync::Arc;

use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::StatusCode;
use http::header::{AUTHORIZATION, SET_COOKIE};
use maud::html;
use serde::Deserialize;
use stevedore_api::web::Backend;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, ErrorKind, Result};

use crate::Routes;
use crate::failure::Failure;
use crate::html::layout::{Document, Page};
use crate::html::url::{Url, url};
use crate::html::widgets::error_message;
use crate::request::Form;
use crate::session_cookie::SessionCookie;
use crate::user::User;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Credentials {
    user: String,
    password: String,
}

pub(crate) fn routes() -> Routes {
    Routes::new().route("/sign-in", get(|here: Url| async move { page(&here, None) }).post(sign_in))
}

fn page(here: &Url, error: Option<&Error>) -> Document {
    Page::new("Sign in").render_alone(html! {
        form.card.stack method="post" action=(here) {
            div.field {
                label for="user" { "User name" }
                input #user name="user" autocomplete="username" autocapitalize="none" required autofocus;
            }
            div.field {
                label for="password" { "Password or token" }
                input #password name="password" type="password" autocomplete="current-password" required;
            }
            button.primary { "Sign in" }
        }
        div #result role="alert" { @if let Some(error) = error { (error_message(&error.into())) } }
    })
}

async fn sign_in(
    State(backend): State<Arc<Backend>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    here: Url,
    mut headers: HeaderMap,
    Form(Credentials { user, password }): Form<Credentials>,
) -> Result<Response, Failure> {
    let cookie = SessionCookie::new(&headers, &remote);
    let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    headers
        .insert(AUTHORIZATION, basic.parse().map_err(|_| Error::internal("base64 is not a valid header"))?);
    let cookie = match backend.authenticate(headers, remote, true).await.map(|call| call.caller) {
        Ok(Caller::User { name, credential, .. }) => {
            cookie.set(&backend.sign_in().begin_session(&name, credential).await?)
        }
        Ok(Caller::Anybody) => cookie.clear(),
        Err(error) if error.kind() == ErrorKind::Unauthenticated => {
            return Ok((StatusCode::UNAUTHORIZED, page(&here, Some(&error))).into_response());
        }
        Err(error) => return Err(error.into()),
    };
    Ok(([(SET_COOKIE, cookie)], Url::local(here.get("next")).redirect()).into_response())
}

pub(super) async fn sign_out(
    user: User,
    ConnectInfo(remote): ConnectInfo<Remote>,
    headers: HeaderMap,
) -> Response {
    let closed = match user.session() {
        Some(session) => user.backend.sign_in().close(session).await,
        None => Ok(()),
    };
    // The browser forgets the token even if the cluster cannot revoke it.
    let cookie = SessionCookie::new(&headers, &remote).clear();
    ([(SET_COOKIE, cookie)], closed.map(|()| url(&["sign-in"]).redirect()).map_err(Failure::from))
        .into_response()
}
