//! Decides which requests the HTTP port accepts at all, before authentication.
//!
//! The protocols of drivers must never accept a request from a web page: a server without users obeys anyone who reaches it,
//! and a browser reaches loopback.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use http::uri::Authority;
use stevedore_cluster::security::audit::calling_from;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, Result};

use super::{HttpError, header, reject};

/// Where the port accepts SQL from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OriginPolicy {
    Nowhere,
    ThisMachine,
    Anywhere,
}

impl OriginPolicy {
    /// A port that was exposed to the network for its metrics accepts no SQL until the operator enables it.
    pub(crate) fn of(listen: Option<SocketAddr>, http_sql: Option<bool>) -> Self {
        match http_sql {
            Some(true) => Self::Anywhere,
            None if listen.is_some_and(|listen| listen.ip().is_loopback()) => Self::ThisMachine,
            Some(false) | None => Self::Nowhere,
        }
    }

    fn check(self, headers: &HeaderMap) -> Result<()> {
        // Browsers send this header with every POST and PUT, even to the page's own host.
        if headers.contains_key("origin") {
            return Err(Error::denied("the request has an Origin header, and web pages may not send SQL")
                .hint("connect with a driver"));
        }
        self.check_address(headers)
    }

    pub(crate) fn check_address(self, headers: &HeaderMap) -> Result<()> {
        let why = match self {
            Self::Anywhere => return Ok(()),
            Self::ThisMachine if is_local(headers) => return Ok(()),
            Self::ThisMachine => "this HTTP port accepts SQL only on localhost, and not through a proxy",
            Self::Nowhere => "this HTTP port does not accept SQL",
        };
        Err(Error::denied(why).hint("start the server with --http-sql, or set http_sql = true"))
    }
}

/// The `host` header in lower case and without its port. Empty if it is invalid.
pub(crate) fn host_name(headers: &HeaderMap) -> String {
    let authority = header(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    authority.as_ref().map_or("", |authority| authority.host().trim_matches(['[', ']'])).to_ascii_lowercase()
}

fn is_local(headers: &HeaderMap) -> bool {
    let is_forwarded =
        ["forwarded", "x-forwarded-for", "x-real-ip"].iter().any(|name| headers.contains_key(*name));
    let host = host_name(headers);
    !is_forwarded && (host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
}

/// Middleware for all routes of a protocol, whose error type is `E`.
pub(crate) async fn check_origin<E: From<HttpError> + IntoResponse>(
    State(policy): State<OriginPolicy>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
    next: Next,
) -> Response {
    match policy.check(request.headers()) {
        Ok(()) => calling_from(Some(remote.address.ip()), next.run(request)).await,
        Err(error) => reject(request, E::from(error.into())).await,
    }
}
