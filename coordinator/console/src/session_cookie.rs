//! The cookie that holds a browser's session token.

use http::HeaderMap;
use http::uri::Authority;
use stevedore_api::web::{cookie, header, is_https};
use stevedore_server::remote::Remote;

pub(crate) struct SessionCookie {
    name: String,
    is_secure: bool,
}

/// Cookies ignore ports, so the name has the port: two servers on one host would otherwise end each other's sessions.
fn name(headers: &HeaderMap) -> String {
    match header(headers, "host").and_then(|host| host.parse::<Authority>().ok()?.port_u16()) {
        Some(port) => format!("stevedore_session_{port}"),
        None => "stevedore_session".to_owned(),
    }
}

impl SessionCookie {
    pub(crate) fn new(headers: &HeaderMap, remote: &Remote) -> Self {
        Self { name: name(headers), is_secure: is_https(headers, remote) }
    }

    pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
        cookie(headers, &name(headers))
    }

    /// The `set-cookie` header that stores a token.
    pub(crate) fn set(&self, token: &str) -> String {
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{}={token}; Path=/; HttpOnly; SameSite=Lax{secure}", self.name)
    }

    /// The `set-cookie` header that deletes the cookie.
    pub(crate) fn clear(&self) -> String {
        format!("{}; Max-Age=0", self.set(""))
    }
}
