//! Assigns a session to a call that has none, and helps its client to keep it.
//!
//! Every such client is offered a cookie, and ADBC also a token. A change to the session is refused if the client is known to
//! keep neither. If that shows only when it returns, its next statement fails.

use stevedore_cluster::security::sign_in::{Caller, Credential, SESSION_LIFE_MS, SessionToken};
use stevedore_status::status_of;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::FlightSql;
use super::driver::Driver;
use crate::auth::caller_of;
use crate::session_store::SessionKey;
use crate::sessions::{SESSION_COOKIE, session_id};

/// Marks a call whose client specified no session. Its value identifies the connection.
pub(super) const ASSIGNED_SESSION: &str = "x-stevedore-given-session";

/// What the response to a call depends on, once its handler has consumed the request.
pub(super) struct CallSession {
    id: String,
    caller: Caller,
    connection: String,
    driver: Driver,
    accepts_token: bool,
    /// The value of the cookie, if the session was assigned.
    new_cookie: Option<String>,
}

/// The connection of a call whose client specified no session.
pub(super) fn sessionless_connection(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(ASSIGNED_SESSION)?.to_str().ok()
}

/// Whether a client without a session can be given a token, which replaces its `authorization` header.
pub(super) fn accepts_token(metadata: &MetadataMap, caller: &Caller) -> bool {
    // A proxy may require a header that the cluster did not issue.
    let has_foreign_header = match caller {
        Caller::Anybody => metadata.contains_key("authorization"),
        Caller::User { credential, .. } => matches!(credential, Credential::Issuer(_)),
    };
    !has_foreign_header && Driver::from_headers(metadata) == Driver::Adbc
}

pub(super) fn needs_session(what: &str) -> Error {
    Error::invalid(format!("{what} requires a session, but this client does not keep one")).hint(format!(
        "log in, or keep the cookie {SESSION_COOKIE}; ADBC keeps it if \
         adbc.flight.sql.rpc.with_cookie_middleware is true"
    ))
}

fn append_header(metadata: &mut MetadataMap, name: &'static str, value: &str) {
    if let Ok(value) = value.parse() {
        metadata.append(name, value);
    }
}

/// Makes sure that every handler finds a session in the request.
pub(super) fn assign_session<T>(request: &mut Request<T>) -> CallSession {
    let caller = caller_of(request.extensions());
    let connection = request.remote_addr().map(|address| address.to_string()).unwrap_or_default();
    let metadata = request.metadata_mut();
    metadata.remove(ASSIGNED_SESSION);
    let new_cookie = session_id(metadata, &caller).is_none().then(|| Uuid::new_v4().simple().to_string());
    if let Some(cookie) = &new_cookie {
        append_header(metadata, "cookie", &format!("{SESSION_COOKIE}={cookie}"));
        append_header(metadata, ASSIGNED_SESSION, &connection);
    }
    CallSession {
        id: session_id(metadata, &caller).unwrap_or_default(),
        driver: Driver::from_headers(metadata),
        accepts_token: accepts_token(metadata, &caller),
        caller,
        connection,
        new_cookie,
    }
}

impl FlightSql {
    /// Adds the headers with which the client continues its session.
    pub(super) async fn offer_session<T>(
        &self,
        call: CallSession,
        mut response: Response<T>,
    ) -> std::result::Result<Response<T>, Status> {
        let key = SessionKey::new(call.caller.user(), &call.id);
        let has_changed_new_session = call.new_cookie.is_some()
            && self.store.changed_here(key).await.is_some_and(|state| state.affects_statements());
        let token = self.new_token(&call, key).await.map_err(status_of)?;
        // ADBC makes a call when it connects, so it has already ignored a cookie.
        if has_changed_new_session && call.driver == Driver::Adbc && token.is_none() {
            self.store.delete(key).await.map_err(status_of)?;
            return Err(status_of(needs_session("USE or SET")));
        }
        if let Some(cookie) = &call.new_cookie {
            append_header(
                response.metadata_mut(),
                "set-cookie",
                &format!("{SESSION_COOKIE}={cookie}; Path=/"),
            );
            if has_changed_new_session {
                self.unclaimed_changes.insert(call.connection.clone(), ()).await;
            }
        } else if self.unclaimed_changes.contains_key(&call.connection) {
            self.unclaimed_changes.invalidate(&call.connection).await;
        }
        if let Some(token) = token {
            append_header(response.metadata_mut(), "authorization", &format!("Bearer {token}"));
        }
        Ok(response)
    }

    /// Fails if the client has dropped the session that it changed. Fails only once, because clients may share a proxy's
    /// connection.
    pub(super) async fn check_session_was_kept(&self, metadata: &MetadataMap) -> Result<()> {
        if let Some(connection) = sessionless_connection(metadata)
            && self.unclaimed_changes.remove(connection).await.is_some()
        {
            return Err(needs_session("the statement did not run: the preceding USE or SET"));
        }
        Ok(())
    }

    async fn new_token(&self, call: &CallSession, key: SessionKey) -> Result<Option<String>> {
        let mut first_user = None;
        self.sessions.update(&call.id, |session| first_user = session.first_user.take());
        if let Some(user) = first_user {
            // The user has been created, so the call must not fail.
            let session = self.move_to_new_session(key, &user, Credential::Password).await;
            return Ok(session
                .and_then(|session| self.sign_in.token_lasting(&session, SESSION_LIFE_MS))
                .ok());
        }
        if call.new_cookie.is_none() || !call.accepts_token {
            return Ok(None);
        }
        match &call.caller {
            Caller::Anybody => Ok(Some(call.id.clone())),
            // A session token depends on the sealing key, so it replaces the credential only if there is state to keep.
            Caller::User { name, credential, .. } => {
                if self.store.changed_here(key).await.is_none() {
                    return Ok(None);
                }
                let session = self.move_to_new_session(key, name, credential.clone()).await?;
                self.sign_in.token_replacing_credential(&session).map(Some)
            }
        }
    }

    /// Signs a user in to a session that takes over the state of another.
    async fn move_to_new_session(
        &self,
        from: SessionKey,
        user: &str,
        credential: Credential,
    ) -> Result<SessionToken> {
        let state = self.store.change(from, |_| {}).await?;
        let session = self.sign_in.new_session(user, credential).await?;
        let to = SessionKey::new(Some(user), &session.id.simple().to_string());
        self.store.change(to, |new| new.clone_from(&state)).await?;
        self.store.delete(from).await?;
        Ok(session)
    }
}

#[cfg(test)]
mod tests {
    use tonic::metadata::MetadataValue;

    use super::*;

    #[test]
    fn only_adbc_without_a_foreign_header_accepts_a_token() {
        let adbc = "ADBC Flight SQL Driver v1.13.0";
        let user = Caller::User { name: "ada".to_owned(), session: None, credential: Credential::Password };
        for (agent, header, caller, expected) in [
            (adbc, None, &Caller::Anybody, true),
            (adbc, Some("Basic YTpi"), &Caller::Anybody, false),
            (adbc, Some("Basic YTpi"), &user, true),
            ("tonic/0.14.2", None, &Caller::Anybody, false),
        ] {
            let mut metadata = MetadataMap::new();
            metadata.insert("user-agent", MetadataValue::from_static(agent));
            if let Some(header) = header {
                metadata.insert("authorization", MetadataValue::from_static(header));
            }
            assert_eq!(accepts_token(&metadata, caller), expected, "{agent} {header:?}");
        }
    }
}
