//! Keeps what Flight SQL clients have set in the replicated state, so that it outlives their coordinator.
//!
//! A session has no record until it sets something. The coordinator that made a change also has a copy in memory. That is the
//! only copy if the session is too large to replicate, or the cluster's feature level is too low.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_bind::execution::{SessionChange, change_values};
use stevedore_bind::session::settings::is_default_setting;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_engine::Engine;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::ActiveRoles;
use stevedore_state::command::Command;
use stevedore_state::sessions::{MAX_CONTENT_BYTES, SavedSession, SessionCommand, saved_session};
use stevedore_types::ids::{TransactionId, derived_id};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind, Result};
use tonic::metadata::MetadataMap;
use uuid::Uuid;

use crate::connection_options::ConnectionOptions;
use crate::sessions::{ClientSession, Sessions};

/// How often a session in use is saved again, so that it is evicted last.
const REFRESH_INTERVAL_MS: i64 = 3_600_000;
/// How often a change is tried while concurrent calls change the same session.
const MAX_ATTEMPTS: u32 = 32;

/// Identifies a session together with its owner, because a ticket can name any session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SessionKey(Uuid);

impl SessionKey {
    /// `user` is `None` without accounts.
    pub(crate) fn new(user: Option<&str>, session: &str) -> Self {
        let owner = derived_id(Uuid::nil(), user.unwrap_or_default().as_bytes());
        Self(derived_id(owner, session.as_bytes()))
    }

    pub(crate) fn from_session(session: &ClientSession) -> Self {
        Self::new(session.caller.user(), &session.id)
    }

    fn secret_owner(self) -> String {
        format!("session/{}", self.0)
    }
}

/// The outcome of a client's last `BeginTransaction` or `EndTransaction` call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DriverTransaction {
    Open(TransactionId),
    Ended,
}

/// What a client has set. It overrides the [`ConnectionOptions`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SessionState {
    pub(crate) database: Option<String>,
    /// Whether the option `catalog` was set, after which the option `schema` is relative to the current catalog.
    pub(crate) has_catalog_option: bool,
    pub(crate) roles: ActiveRoles,
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) variables: Variables,
    pub(crate) transaction: Option<DriverTransaction>,
    /// Whether several connections use the session, so that `transaction` may belong to any of them.
    pub(crate) is_shared: bool,
}

impl SessionState {
    pub(crate) fn apply(&mut self, change: &SessionChange) {
        match change {
            SessionChange::Database(database) => self.database = Some(database.clone()),
            SessionChange::Settings(changes) => change_values(&mut self.settings, changes),
            SessionChange::Variables(changes) => change_values(&mut self.variables, changes),
            SessionChange::Role(role) => self.roles.current = Some(role.clone()),
            SessionChange::SecondaryRoles(all) => self.roles.alone = !all,
            SessionChange::SignedIn(_) => {}
        }
    }

    pub(crate) fn open_transaction(&self) -> Option<TransactionId> {
        match self.transaction? {
            DriverTransaction::Open(id) => Some(id),
            DriverTransaction::Ended => None,
        }
    }

    pub(crate) fn track_transaction(&mut self, next: DriverTransaction) {
        self.is_shared |= self.open_transaction().is_some() && next != DriverTransaction::Ended;
        self.transaction = Some(next);
    }

    /// Whether a statement could have another meaning than in a new session.
    pub(crate) fn affects_statements(&self) -> bool {
        self.database.as_ref().is_some_and(|database| database != "default")
            || self.roles != ActiveRoles::default()
            || self.settings.iter().any(|(name, value)| !is_default_setting(name, value))
            || !self.variables.is_empty()
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct VersionedState {
    /// `None` if it has never been saved.
    version: Option<Uuid>,
    state: Arc<SessionState>,
}

#[derive(Clone)]
pub(crate) struct SessionStore {
    engine: Arc<Engine>,
    sessions: Arc<Sessions>,
}

impl SessionStore {
    pub(crate) fn new(engine: Arc<Engine>, sessions: Arc<Sessions>) -> Self {
        Self { engine, sessions }
    }

    fn replica(&self) -> &Replica {
        self.engine.replica()
    }

    /// Returns a call's session with all that its client has set. Afterwards this coordinator has caught up with the leader.
    pub(crate) async fn resume(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> Result<(ClientSession, Arc<SessionState>)> {
        let (mut session, _) = self.sessions.of_request(metadata, caller)?;
        let state = self.change(SessionKey::from_session(&session), |_| {}).await?;
        let options = ConnectionOptions::from_headers(metadata)?;
        for (name, value) in &options.settings {
            self.engine.check_setting(&caller.who(), name, Some(value)).await?;
        }
        if let Some(database) = state.database.clone().or(options.database) {
            session.database = database;
        }
        session.roles.current =
            state.roles.current.clone().or(options.roles.current).or(session.roles.current);
        session.roles.alone |= state.roles.alone || options.roles.alone;
        session.settings.extend(options.settings);
        session.settings.extend(state.settings.clone());
        session.variables.extend(state.variables.clone());
        Ok((session, state))
    }

    /// Applies a change to the latest state, and returns the result. Also saves an unchanged state if that is due.
    pub(crate) async fn change(
        &self,
        key: SessionKey,
        change: impl Fn(&mut SessionState),
    ) -> Result<Arc<SessionState>> {
        let mut attempts = 1;
        loop {
            let record = saved_session(&*self.replica().read().await?, key.0)?;
            let current = self.restore(key, record.as_ref()).await?;
            let mut state = SessionState::clone(&current);
            change(&mut state);
            let is_due = match &record {
                Some(record) => self.replica().now_ms() - record.saved_on_ms > REFRESH_INTERVAL_MS,
                None => state != SessionState::default(),
            };
            if state == *current && !is_due {
                return Ok(current);
            }
            let state = Arc::new(state);
            match self.save(key, record.map(|record| record.version), state.clone()).await {
                Err(error) if error.kind() == ErrorKind::Conflict && attempts < MAX_ATTEMPTS => attempts += 1,
                saved => return saved.map(|()| state),
            }
        }
    }

    /// The state after the last change that this coordinator made, if any.
    pub(crate) async fn changed_here(&self, key: SessionKey) -> Option<Arc<SessionState>> {
        Some(self.sessions.states.get(&key).await?.state)
    }

    pub(crate) async fn delete(&self, key: SessionKey) -> Result<()> {
        let record = saved_session(&*self.replica().read().await?, key.0)?;
        if record.is_some() {
            self.replica().propose(Command::Session(SessionCommand::Delete { session: key.0 })).await?;
        }
        self.sessions.states.invalidate(&key).await;
        Ok(())
    }

    async fn restore(&self, key: SessionKey, record: Option<&SavedSession>) -> Result<Arc<SessionState>> {
        let copy = self.sessions.states.get(&key).await.unwrap_or_default();
        if copy.version == record.map(|record| record.version) {
            return Ok(copy.state);
        }
        // Without a record, the session was closed through another coordinator.
        let Some(record) = record else { return Ok(Arc::default()) };
        let content = record
            .content
            .as_ref()
            .ok_or_else(|| session_lost("it was evicted, or its variables were too large to replicate"))?;
        let json = self
            .engine
            .context()
            .stores
            .open(&key.secret_owner(), content)
            .map_err(|_| session_lost("its sealing key is no longer available"))?;
        serde_json::from_str(json.expose())
            .map(Arc::new)
            .map_err(|_| session_lost("its record is unreadable"))
    }

    async fn save(&self, key: SessionKey, replaces: Option<Uuid>, state: Arc<SessionState>) -> Result<()> {
        let version = Uuid::new_v4();
        let json = serde_json::to_string(&*state)
            .map_err(|e| Error::internal(format!("encoding a session: {e}")))?;
        // Variables may hold credentials.
        let sealed = self.engine.context().stores.seal(&key.secret_owner(), &Secret::new(json))?;
        let content = (sealed.data.len() <= MAX_CONTENT_BYTES).then_some(sealed);
        let command = SessionCommand::Save { session: key.0, replaces, version, content };
        self.replica().propose(Command::Session(command)).await?;
        self.sessions.states.insert(key, VersionedState { version: Some(version), state }).await;
        Ok(())
    }
}

fn session_lost(reason: &str) -> Error {
    Error::unauthenticated(format!("the session has expired, because {reason}; the statement did not run"))
        .hint("connect again, and repeat USE and SET")
}
