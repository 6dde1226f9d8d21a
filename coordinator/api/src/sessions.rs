//! Client sessions: a client's current database and settings, identified by bearer token or by the `arrow_flight_session_id`
//! cookie.
//!
//! This coordinator's memory holds each session's user and last notes. Their number is bounded, and idle ones expire. What a
//! client has set is replicated by `session_store`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use moka::future::Cache;
use moka::policy::EvictionPolicy;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use stevedore_bind::execution::{SessionChange, change_values};
use stevedore_bind::session::handle::{DEFAULT_USER, StatementHandle, TransactionRef};
use stevedore_bind::session::settings::IDEMPOTENCY_KEY;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::{ActiveRoles, Identity, Principal};
use stevedore_types::clock::{Clock, UnixMillis};
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;
use uuid::Uuid;

pub use crate::connection_options::INHERITED_SESSION;
use crate::session_store::{SessionKey, VersionedState};

/// The cookie of Flight's session extension.
pub(crate) const SESSION_COOKIE: &str = "arrow_flight_session_id";

/// The state that a client has set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientSession {
    /// Without accounts, this is the token or the cookie's value.
    pub id: String,
    /// The user name. Without accounts, it is whatever name the client supplied.
    pub user: String,
    /// SET ROLE and SET SECONDARY ROLES.
    pub roles: ActiveRoles,
    /// The caller of the current call. Not stored.
    pub caller: Caller,
    /// The first user, if this session has just created it. Cleared once the client has received that user's token.
    pub first_user: Option<String>,
    /// Current database.
    pub database: String,
    /// Settings, by lower-case name.
    pub settings: BTreeMap<String, String>,
    /// Variables, by lower-case name.
    pub variables: Variables,
    /// The W3C trace of the current call, or empty. Not stored.
    pub traceparent: String,
    /// The idempotency key of the current call's statement, or empty. Not stored.
    pub key: String,
}

#[derive(Debug)]
struct Entry {
    session: ClientSession,
    used_ms: UnixMillis,
    /// The notes of its last statement.
    notes: Vec<String>,
}

/// All sessions of this coordinator.
#[derive(Debug)]
pub struct Sessions {
    clock: Arc<dyn Clock>,
    max_sessions: usize,
    idle_ms: i64,
    entries: Mutex<HashMap<String, Entry>>,
    /// Separate from `entries`, so that calls that set nothing evict no state.
    pub(crate) states: Cache<SessionKey, VersionedState>,
}

impl ClientSession {
    /// The identity that the session's statements run as.
    pub fn who(&self) -> Identity {
        Identity { roles: self.roles.clone(), ..self.caller.who() }
    }

    /// Moves the idempotency key, which applies only to the next statement, out of the settings. Returns true if this statement
    /// consumed it.
    pub fn take_key(&mut self, sql: &str) -> bool {
        let is_about_settings = ["SET", "UNSET", "SHOW"]
            .iter()
            .any(|word| sql.split_whitespace().next().is_some_and(|first| first.eq_ignore_ascii_case(word)));
        let Some(key) = self.settings.remove(IDEMPOTENCY_KEY).filter(|_| !is_about_settings) else {
            return false;
        };
        if self.key.is_empty() {
            self.key = key;
        }
        true
    }

    /// Creates a statement handle with the session's current state.
    pub fn statement(&self, sql: String, transaction: Option<TransactionRef>) -> StatementHandle {
        let handle = StatementHandle {
            transaction,
            key: key_in(&sql).unwrap_or(&self.key).to_owned(),
            who: self.who(),
            settings: self.settings.clone(),
            variables: self.variables.clone(),
            traceparent: self.traceparent.clone(),
            ..StatementHandle::new(sql, self.id.clone(), self.user.clone(), self.database.clone())
        };
        handle.fresh(0)
    }

    /// Applies a statement's change to the session.
    pub fn change(&mut self, change: &SessionChange) {
        match change {
            SessionChange::Database(database) => self.database.clone_from(database),
            SessionChange::Settings(changes) => change_values(&mut self.settings, changes),
            SessionChange::Variables(changes) => change_values(&mut self.variables, changes),
            SessionChange::Role(role) => self.roles.current = Some(role.clone()),
            SessionChange::SecondaryRoles(all) => self.roles.alone = !all,
            SessionChange::SignedIn(user) => self.first_user = Some(user.clone()),
        }
    }
}

/// The key in a comment before or after a statement: `/* idempotency_key = load 7 */`.
fn key_in(sql: &str) -> Option<&str> {
    let first = || sql.trim_start().strip_prefix("/*")?.split_once("*/").map(|(comment, _)| comment);
    let last = || {
        let sql = sql.trim_end().trim_end_matches(';').trim_end();
        sql.strip_suffix("*/")?.rsplit_once("/*").map(|(_, comment)| comment)
    };
    first().and_then(key_of_comment).or_else(|| last().and_then(key_of_comment))
}

fn key_of_comment(comment: &str) -> Option<&str> {
    let key = comment.trim().strip_prefix(IDEMPOTENCY_KEY)?.trim_start().strip_prefix(['=', ':'])?;
    Some(key.trim().trim_matches('\'')).filter(|key| !key.is_empty())
}

impl Sessions {
    /// At most `max_sessions` sessions, each kept for `idle_ms` after its last use.
    pub fn new(clock: Arc<dyn Clock>, max_sessions: usize, idle_ms: i64) -> Self {
        let states =
            Cache::builder().max_capacity(max_sessions as u64).eviction_policy(EvictionPolicy::lru()).build();
        Self { clock, max_sessions, idle_ms, entries: Mutex::new(HashMap::new()), states }
    }

    /// Returns the session that the call's metadata specifies, creating it if it is unknown, or a new session if none is
    /// specified. The second value is true if the client does not know the id yet.
    ///
    /// # Errors
    /// Resource exhausted, if there are too many sessions.
    pub(crate) fn of_request(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> Result<(ClientSession, bool)> {
        let (mut session, new) = match session_id(metadata, caller) {
            Some(id) => (self.get_or_make(&id)?, false),
            None => (self.get_or_make(&Uuid::new_v4().simple().to_string())?, true),
        };
        if let Some(traceparent) = metadata.get("traceparent").and_then(|value| value.to_str().ok()) {
            traceparent.clone_into(&mut session.traceparent);
        }
        session.key = key_of_call(metadata).unwrap_or_default();
        if let Some(user) = caller.user() {
            user.clone_into(&mut session.user);
            self.update(&session.id, |kept| user.clone_into(&mut kept.user));
        }
        session.caller = caller.clone();
        Ok((session, new))
    }

    /// Returns a session by id, creating it if it is unknown.
    ///
    /// # Errors
    /// Resource exhausted, if there are too many sessions; invalid input for an oversized id.
    pub(crate) fn get_or_make(&self, id: &str) -> Result<ClientSession> {
        if id.is_empty() || id.len() > 256 {
            return Err(Error::invalid("a session id must be 1 to 256 bytes"));
        }
        let now = self.clock.now_ms();
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(id) {
            entry.used_ms = now;
            return Ok(entry.session.clone());
        }
        if entries.len() >= self.max_sessions {
            entries.retain(|_, entry| now - entry.used_ms <= self.idle_ms);
            if entries.len() >= self.max_sessions {
                // Its client loses only the notes of its last statement.
                let oldest = entries.iter().min_by_key(|(_, entry)| entry.used_ms).map(|(id, _)| id.clone());
                match oldest {
                    Some(oldest) => entries.remove(&oldest),
                    None => return Err(Error::exhausted("no sessions are allowed (limit 0)")),
                };
            }
        }
        let session = ClientSession {
            id: id.to_owned(),
            user: user_of(id),
            roles: ActiveRoles::default(),
            caller: Caller::Anybody,
            first_user: None,
            database: "default".to_owned(),
            settings: BTreeMap::new(),
            variables: Variables::new(),
            traceparent: String::new(),
            key: String::new(),
        };
        entries.insert(id.to_owned(), Entry { session: session.clone(), used_ms: now, notes: Vec::new() });
        Ok(session)
    }

    /// Changes a session, if it still exists.
    pub fn update(&self, id: &str, change: impl FnOnce(&mut ClientSession)) {
        if let Some(entry) = self.entries.lock().get_mut(id) {
            change(&mut entry.session);
        }
    }

    /// A ticket can name any session, but may change only a session of its owner.
    pub(crate) fn update_notes(&self, handle: &StatementHandle, change: impl FnOnce(&mut Vec<String>)) {
        if let Some(entry) = self.entries.lock().get_mut(&handle.session)
            && (handle.who.principal == Principal::Nobody || entry.session.user == handle.user)
        {
            change(&mut entry.notes);
        }
    }

    pub(crate) fn notes(&self, id: &str) -> Vec<String> {
        self.entries.lock().get(id).map(|entry| entry.notes.clone()).unwrap_or_default()
    }

    /// Closes a session; false if it was not open.
    pub fn close(&self, id: &str) -> bool {
        self.entries.lock().remove(id).is_some()
    }
}

/// Creates the token of a new session. It contains the user name, so that every coordinator knows its owner.
pub fn new_token(user: &str) -> String {
    format!("{}.{}", Uuid::new_v4().simple(), hex::encode(user))
}

/// The user in a session id; [`DEFAULT_USER`] for ids that [`new_token`] did not create.
fn user_of(id: &str) -> String {
    id.split_once('.')
        .and_then(|(_, user)| hex::decode(user).ok())
        .and_then(|user| String::from_utf8(user).ok())
        .filter(|user| !user.is_empty())
        .unwrap_or_else(|| DEFAULT_USER.to_owned())
}

/// The value of the call's `idempotency-key` header.
pub(crate) fn key_of_call(metadata: &MetadataMap) -> Option<String> {
    let key = metadata.get("idempotency-key")?.to_str().ok()?.trim();
    Some(key.to_owned()).filter(|key| !key.is_empty())
}

/// The bearer token of a call.
pub(crate) fn bearer_token(metadata: &MetadataMap) -> Option<String> {
    let (scheme, token) = metadata.get("authorization")?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
}

/// The id of a call's session. Without accounts it is the bearer token, or else the cookie. With accounts it is the token's own
/// id, or the cookie scoped to the user, so an id is never a secret.
pub(crate) fn session_id(metadata: &MetadataMap, caller: &Caller) -> Option<String> {
    match caller {
        Caller::User { session: Some(session), .. } => Some(session.id.simple().to_string()),
        Caller::User { name, session: None, .. } => Some(own_session_id(name, &cookie(metadata)?)),
        Caller::Anybody => bearer_token(metadata).or_else(|| cookie(metadata)),
    }
}

/// The id of the session that a user calls `name`. It differs for each user.
pub(crate) fn own_session_id(user: &str, name: &str) -> String {
    let own = Sha256::new_with_prefix(user).chain_update([0]).chain_update(name).finalize();
    hex::encode(own.get(..16).unwrap_or_default())
}

fn cookie(metadata: &MetadataMap) -> Option<String> {
    metadata
        .get_all("cookie")
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(';'))
        .filter_map(|pair| pair.trim().split_once('='))
        .find(|(name, _)| *name == SESSION_COOKIE)
        .map(|(_, value)| value.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::clock::ManualClock;

    use super::*;

    #[test]
    fn a_comment_before_or_behind_a_statement_may_name_its_key() {
        for sql in [
            "/* idempotency_key = load 7 */ INSERT INTO t VALUES (1)",
            " /*idempotency_key:load 7*/\nSELECT 1",
            "INSERT INTO t VALUES ('/*') /* idempotency_key = 'load 7' */ ;",
        ] {
            assert_eq!(key_in(sql), Some("load 7"), "{sql}");
        }
        for sql in ["SELECT 1", "/* idempotency_key */ SELECT 1", "/* other = 1 */ SELECT 1 /* x */", "/*"] {
            assert_eq!(key_in(sql), None, "{sql}");
        }
    }

    #[test]
    fn a_session_is_found_by_token_or_cookie() {
        let mut metadata = MetadataMap::new();
        let session_id = |metadata: &MetadataMap| session_id(metadata, &Caller::Anybody);
        assert_eq!(session_id(&metadata), None);
        metadata.insert("cookie", "a=b; arrow_flight_session_id=c1".parse().unwrap());
        assert_eq!(session_id(&metadata).as_deref(), Some("c1"));
        metadata.insert("authorization", "Bearer t1".parse().unwrap());
        assert_eq!(session_id(&metadata).as_deref(), Some("t1"));
    }

    #[test]
    fn token_identifies_the_session_owner() {
        let sessions = Sessions::new(Arc::new(ManualClock::at(0)), 2, 1_000);
        assert_eq!(sessions.get_or_make(&new_token("Ada Ø")).unwrap().user, "Ada Ø");
        for id in ["plain", "a.zz", "a.", "a.ff"] {
            assert_eq!(sessions.get_or_make(id).unwrap().user, DEFAULT_USER, "{id}");
        }
    }

    #[test]
    fn least_recently_used_session_is_evicted() {
        let clock = ManualClock::at(0);
        let sessions = Sessions::new(Arc::new(clock.clone()), 2, 1_000);
        for id in ["a", "b"] {
            sessions.get_or_make(id).unwrap();
            sessions.update(id, |session| session.database = id.to_owned());
            clock.advance_ms(1);
        }
        sessions.get_or_make("a").unwrap();
        sessions.get_or_make("c").unwrap();
        assert_eq!(sessions.get_or_make("a").unwrap().database, "a");
        assert!(!sessions.close("b"));
    }
}
