//! Authenticates HTTP requests.

use http::HeaderMap;
use stevedore_bind::session::handle::DEFAULT_USER;
use stevedore_cluster::security::audit::calling_from;
use stevedore_cluster::security::sign_in::{Caller, basic_text};
use stevedore_server::remote::Remote;
use stevedore_state::accounts;
use stevedore_types::{Error, Result};

use crate::auth::Authenticator;

/// The limit for a name or id that a client chooses.
pub(crate) const MAX_NAME_BYTES: usize = 100;

/// An authenticated request.
#[derive(Clone)]
pub struct Call {
    pub caller: Caller,
    /// Without accounts, this is whatever name the client supplies.
    pub user: String,
    /// The owner of open results. It differs from that of an earlier user with the same name.
    pub(crate) account: String,
    remote: Remote,
    headers: HeaderMap,
}

impl Call {
    /// Verifies the `authorization` header. `begins_session` marks a login, which the audit log always records.
    ///
    /// # Errors
    /// Unauthenticated; unavailable.
    pub(crate) async fn authenticate(
        authenticator: &Authenticator,
        headers: HeaderMap,
        remote: Remote,
        begins_session: bool,
    ) -> Result<Self> {
        let authorization = header(&headers, "authorization");
        let caller = authenticator.authenticate(authorization, &remote, begins_session).await?;
        let user = match caller.user() {
            Some(user) => user.to_owned(),
            None => own_name(credential(&headers))?,
        };
        let created = accounts::user(&*authenticator.replica.local(), &user)?.map(|user| user.created_on_ms);
        let account = format!("{}:{user}", created.unwrap_or_default());
        Ok(Self { caller, user, account, remote, headers })
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.headers, name)
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        cookie(&self.headers, name)
    }

    /// The URL of `path` on this port, as this client reaches it.
    pub fn url_of(&self, path: &str) -> Option<String> {
        let is_secured = is_https(&self.headers, &self.remote);
        Some(format!("{}://{}{path}", if is_secured { "https" } else { "http" }, self.header("host")?))
    }

    /// Starts work that continues if the connection breaks. The audit log still gets the client's address.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        tokio::spawn(calling_from(Some(self.remote.address.ip()), work))
    }
}

/// Reads a header as UTF-8, which clients do send.
pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|value| !value.is_empty())
}

/// The value of a cookie.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let mut pairs = header(headers, "cookie")?.split(';').filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| *known == name).map(|(_, value)| value)
}

/// Whether the client uses TLS, with this port or with a proxy.
pub fn is_https(headers: &HeaderMap, remote: &Remote) -> bool {
    remote.is_secured || header(headers, "x-forwarded-proto") == Some("https")
}

/// The `authorization` header without its scheme.
pub(crate) fn credential(headers: &HeaderMap) -> &str {
    header(headers, "authorization")
        .and_then(|value| value.split_once(' '))
        .map_or("", |(_, credential)| credential)
}

/// The name that a caller supplies when there are no accounts.
fn own_name(basic: &str) -> Result<String> {
    match basic_text(basic).as_deref().and_then(|text| text.split_once(':')) {
        None | Some(("", _)) => Ok(DEFAULT_USER.to_owned()),
        Some((name, _)) if name.len() <= MAX_NAME_BYTES => Ok(name.to_owned()),
        Some(_) => Err(Error::invalid(format!("a user name must be at most {MAX_NAME_BYTES} bytes"))),
    }
}
