//! The checks that every request passes, and the headers that every response gets.
//!
//! A server without users obeys anyone who reaches it, and a browser reaches loopback. The defense against request forgery
//! therefore depends on no session or token, but on the headers in which browsers state where a request comes from.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::header::{ALLOW, AUTHORIZATION, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Method};
use stevedore_api::web::{Backend, header, reject};
use stevedore_cluster::security::audit::calling_from;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, ErrorKind, Result};

use crate::failure::Failure;
use crate::session_cookie::SessionCookie;
use crate::user::User;
use crate::{api, pages};

const RESPONSE_HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The paths that need no leader.
const LEADERLESS: [&str; 3] = ["/cluster", "/api/v1/cluster", "/sign-out"];

/// Accepts requests of the console's own pages and of programs, and links to a page from anywhere.
fn check_origin(method: &Method, headers: &HeaderMap, is_api: bool) -> Result<()> {
    let is_allowed = match header(headers, "sec-fetch-site") {
        Some("same-origin" | "none") => true,
        Some(_) => !is_api && method.is_safe() && header(headers, "sec-fetch-dest") == Some("document"),
        // Browsers send that header only over HTTPS and to localhost, but `Origin` with every request that may change something.
        None if headers.contains_key("origin") => {
            let origin = header(headers, "origin").and_then(|origin| origin.split_once("://"));
            origin.is_some_and(|(_, host)| Some(host) == header(headers, "host"))
        }
        // Forms and cookies are for browsers only.
        None => method.is_safe() || (is_api && SessionCookie::token(headers).is_none()),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Error::denied("the request does not come from a page of this console").hint(
        "a program sends no Origin header and no session cookie; a proxy must preserve the Host header",
    ))
}

/// Refuses foreign requests, and presents failures.
pub(crate) async fn protect(
    State(backend): State<Arc<Backend>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
    next: Next,
) -> Response {
    let (method, uri, headers) = (request.method().clone(), request.uri().clone(), request.headers());
    let is_api = uri.path().starts_with(api::PREFIX);
    let checked =
        backend.check_address(headers, &remote).and_then(|()| check_origin(&method, headers, is_api));
    let mut response = match checked {
        Ok(()) => calling_from(Some(remote.address.ip()), next.run(request)).await,
        Err(error) => reject(request, Failure::from(error)).await,
    };
    if let Some(failure) = response.extensions_mut().remove::<Failure>() {
        let kept =
            [ALLOW, SET_COOKIE].map(|name| response.headers_mut().remove(&name).map(|value| (name, value)));
        response = match is_api {
            true => api::failure(&failure),
            false => pages::failure(&failure, response.extensions().get(), method.is_safe().then_some(&uri)),
        };
        response.headers_mut().extend(kept.into_iter().flatten());
    }
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Provides routes with the [`User`] of the session cookie or the `authorization` header.
pub(crate) async fn authenticate(
    State(backend): State<Arc<Backend>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    mut request: Request,
    next: Next,
) -> Response {
    let mut headers = request.headers().clone();
    let cookie = SessionCookie::new(&headers, &remote);
    // The cookie comes first, because a proxy may have made the browser send credentials of its own.
    let bearer = SessionCookie::token(&headers).and_then(|token| format!("Bearer {token}").parse().ok());
    let has_cookie = bearer.is_some();
    if let Some(bearer) = bearer {
        headers.insert(AUTHORIZATION, bearer);
    }
    let user = match backend.authenticate(headers, remote, false).await {
        Ok(call) => User::new(backend.clone(), call),
        Err(error) => {
            let has_ended = has_cookie && error.kind() == ErrorKind::Unauthenticated;
            return reject(
                request,
                (has_ended.then(|| [(SET_COOKIE, cookie.clear())]), Failure::from(error)),
            )
            .await;
        }
    };
    let mut response =
        if user.engine().replica().leader().is_some() || LEADERLESS.contains(&request.uri().path()) {
            request.extensions_mut().insert(user.clone());
            next.run(request).await
        } else {
            let error = Error::unavailable("the cluster has no leader")
                .hint("an election takes a few seconds, and needs a majority of the coordinators");
            reject(request, Failure::from(error)).await
        };
    let renewed =
        user.session().filter(|_| has_cookie).and_then(|session| backend.sign_in().renewed(session));
    if let Some(renewed) = renewed.and_then(|token| cookie.set(&token).parse().ok()) {
        response.headers_mut().entry(SET_COOKIE).or_insert(renewed);
    }
    response.extensions_mut().insert(user);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(method: Method, is_api: bool, sent: &[(&'static str, &'static str)]) -> bool {
        let mut headers = HeaderMap::new();
        for (name, value) in [("host", "localhost:8902")].iter().chain(sent) {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        check_origin(&method, &headers, is_api).is_ok()
    }

    #[test]
    fn only_the_same_origin_may_post() {
        assert!(is_allowed(Method::POST, false, &[("origin", "http://localhost:8902")]));
        assert!(is_allowed(Method::POST, false, &[("sec-fetch-site", "same-origin")]));
        for origin in
            ["", "null", "http://localhost", "http://localhost:3000", "http://localhost:8902.example"]
        {
            assert!(!is_allowed(Method::POST, true, &[("origin", origin)]), "{origin}");
        }
        assert!(!is_allowed(Method::POST, true, &[("sec-fetch-site", "same-site")]));
    }

    #[test]
    fn other_sites_may_only_link_to_pages() {
        let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "document")];
        assert!(is_allowed(Method::GET, false, &link));
        assert!(!is_allowed(Method::GET, true, &link));
        assert!(!is_allowed(Method::POST, false, &link));
        assert!(!is_allowed(Method::GET, false, &[link[0], ("sec-fetch-dest", "image")]));
    }

    #[test]
    fn programs_post_only_to_the_api_and_without_a_session_cookie() {
        assert!(is_allowed(Method::POST, true, &[]));
        assert!(!is_allowed(Method::POST, false, &[]));
        assert!(!is_allowed(Method::POST, true, &[("cookie", "stevedore_session_8902=x")]));
    }
}
