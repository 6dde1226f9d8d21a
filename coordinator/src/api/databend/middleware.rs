//! What a request passes before a route sees it: whether this port takes SQL from there, and who calls.
//!
//! Must never let a web page in: a server without accounts obeys whoever reaches it, and a browser reaches loopback.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use http::uri::Authority;
use stevedore_server::http_port::Remote;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::AppState;
use super::messages::{ApiError, REFRESH_TOKEN_ENDED, SESSION_TOKEN_ENDED, discard};
use crate::engine::DEFAULT_USER;
use crate::security::audit::calling_from;
use crate::security::sign_in::{Caller, basic_text, is_session_token};

pub(super) const LOGIN: &str = "/v1/session/login";
pub(super) const REFRESH: &str = "/v1/session/refresh";
/// Where the links of PRESIGN lead.
pub(super) const FILES: &str = "/v1/file";
/// The longest query id, session id, or name that a caller without an account gives; bytes.
const MAX_NAME: usize = 100;

/// From where the port takes SQL.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reach {
    Nowhere,
    ThisMachine,
    Anywhere,
}

impl Reach {
    /// A port that was opened to the network for its metrics takes no SQL until the operator says so.
    pub(super) fn of(listen: Option<SocketAddr>, http_sql: Option<bool>) -> Self {
        match http_sql {
            Some(true) => Self::Anywhere,
            None if listen.is_some_and(|listen| listen.ip().is_loopback()) => Self::ThisMachine,
            Some(false) | None => Self::Nowhere,
        }
    }

    fn check(self, headers: &HeaderMap) -> Result<()> {
        // Browsers send it with every POST and PUT, also to the page's own host.
        if headers.contains_key("origin") {
            return Err(Error::denied("the request has an Origin header, and web pages may not send SQL")
                .hint("connect with a driver"));
        }
        let why = match self {
            Self::Anywhere => return Ok(()),
            Self::ThisMachine if is_local(headers) => return Ok(()),
            Self::ThisMachine => "this HTTP port takes SQL only as localhost, and not through a proxy",
            Self::Nowhere => "this HTTP port takes no SQL",
        };
        Err(Error::denied(why).hint("start the server with --http-sql, or set http_sql = true"))
    }
}

fn is_local(headers: &HeaderMap) -> bool {
    let is_forwarded =
        ["forwarded", "x-forwarded-for", "x-real-ip"].iter().any(|name| headers.contains_key(*name));
    let authority = header(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let host = authority.as_ref().map_or("", |authority| authority.host().trim_matches(['[', ']']));
    !is_forwarded
        && (host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
}

/// Clients write UTF-8 into headers.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|value| !value.is_empty())
}

/// Refuses an id that could not stand in a URL or a cookie.
pub(super) fn check_id(what: &str, id: &str) -> Result<()> {
    if id.len() > MAX_NAME || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(Error::invalid(format!("a {what} has at most {MAX_NAME} letters, digits, '-' and '_'")));
    }
    Ok(())
}

/// A request that was let in.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) caller: Caller,
    /// Without accounts it is whatever the client calls itself.
    pub(super) user: String,
    /// Whose open results are: not those of an earlier user of the same name.
    pub(super) account: String,
    remote: Remote,
    headers: HeaderMap,
}

impl Call {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        header(&self.headers, name)
    }

    pub(super) fn cookie(&self, name: &str) -> Option<&str> {
        let mut pairs = self.header("cookie")?.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// The id that the client gives its statement, or a new one.
    pub(super) fn query_id(&self) -> Result<String> {
        match self.header("x-databend-query-id") {
            Some(id) => check_id("query id", id).map(|()| id.to_owned()),
            None => Ok(Uuid::new_v4().simple().to_string()),
        }
    }

    /// [`FILES`], as this client reaches it.
    pub(super) fn files_url(&self) -> Option<String> {
        let is_secured = self.remote.is_secured || self.header("x-forwarded-proto") == Some("https");
        Some(format!("{}://{}{FILES}", if is_secured { "https" } else { "http" }, self.header("host")?))
    }

    /// Starts work that goes on if the connection breaks. The audit log still gets the client's address.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        tokio::spawn(calling_from(Some(self.remote.address.ip()), work))
    }
}

async fn refuse(request: Request, refusal: ApiError) -> Response {
    discard(&mut request.into_body().into_data_stream()).await;
    refusal.into_response()
}

/// Stands before all routes.
pub(super) async fn guard(
    State(reach): State<Reach>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
    next: Next,
) -> Response {
    match reach.check(request.headers()) {
        Ok(()) => calling_from(Some(remote.address.ip()), next.run(request)).await,
        Err(error) => refuse(request, error.into()).await,
    }
}

/// Gives routes their [`Call`].
pub(super) async fn sign_in(
    State(app): State<Arc<AppState>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    mut request: Request,
    next: Next,
) -> Response {
    let (path, headers) = (request.uri().path().to_owned(), request.headers().clone());
    match authenticate(&app, &path, headers, remote).await {
        Ok(call) => {
            request.extensions_mut().insert(call);
            next.run(request).await
        }
        Err(refusal) => refuse(request, refusal).await,
    }
}

async fn authenticate(
    app: &AppState,
    path: &str,
    headers: HeaderMap,
    remote: Remote,
) -> Result<Call, ApiError> {
    if header(&headers, "x-databend-auth-method") == Some("keypair") {
        return Err(Error::not_supported("signing in with a key pair")
            .hint("use a password, or an access token: CREATE TOKEN")
            .into());
    }
    let shown = header(&headers, "authorization");
    let secret = shown.and_then(|shown| shown.split_once(' ')).map_or("", |(_, secret)| secret);
    let caller = match app.authenticator.authenticate(shown, Some(remote.address.ip()), path == LOGIN).await {
        Err(error) if error.kind() == ErrorKind::Unauthenticated && is_session_token(secret) => {
            let code = if path == REFRESH { REFRESH_TOKEN_ENDED } else { SESSION_TOKEN_ENDED };
            return Err(ApiError::from(error).with_code(code));
        }
        caller => caller?,
    };
    let user = match caller.user() {
        Some(user) => user.to_owned(),
        None => own_name(secret)?,
    };
    let created = stevedore_state::accounts::user(&*app.engine.replica().local(), &user)?
        .map(|user| user.created_on_ms);
    let account = format!("{}:{user}", created.unwrap_or_default());
    Ok(Call { caller, user, account, remote, headers })
}

/// What a caller calls itself where there are no accounts.
fn own_name(basic: &str) -> Result<String> {
    match basic_text(basic).as_deref().and_then(|text| text.split_once(':')) {
        None | Some(("", _)) => Ok(DEFAULT_USER.to_owned()),
        Some((name, _)) if name.len() <= MAX_NAME => Ok(name.to_owned()),
        Some(_) => Err(Error::invalid(format!("a user's name has at most {MAX_NAME} bytes"))),
    }
}
