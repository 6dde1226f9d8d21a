//! The handle that identifies one run of a statement, and serves as its Flight SQL ticket. It is self-contained, so any
//! coordinator can redeem it, and redeeming it twice runs the statement once.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, SchemaRef};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use stevedore_cluster::replica::Replica;
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::{Identity, Requester};
use stevedore_state::view::ReadView;
use stevedore_types::clock::Clock;
use stevedore_types::ids::{TransactionId, derived_id};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::identity::{self, IDENTIFY_AS};
use super::settings::group_of;

/// A statement to run, with everything that its meaning depends on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementHandle {
    /// Identifies this run. It is the job's id, and the key by which its commands are deduplicated.
    pub id: Uuid,
    pub sql: String,
    /// The client's session; USE and SET change it.
    pub session: String,
    /// The session's user.
    #[serde(default = "default_user")]
    pub user: String,
    /// The identity that it runs as. Clients carry the roles, but the principal is set by authentication.
    #[serde(default, skip_serializing_if = "Identity::is_plain")]
    pub who: Identity,
    /// The requester to record in its jobs and new objects. Set once the statement is authorized.
    #[serde(skip)]
    pub asked_by: Option<Requester>,
    /// Whether this coordinator has caught up with the leader since the statement arrived.
    #[serde(skip)]
    pub is_caught_up: bool,
    /// The URL at which the client reaches files through this coordinator. Only clients of the HTTP port have one.
    #[serde(skip)]
    pub files_url: Option<String>,
    /// The session's database.
    pub database: String,
    /// The session's settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The session's variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: Variables,
    /// The values of `?`: one Arrow IPC stream of one row, base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<String>,
    /// The metadata location of each table read, by table id, so that a rerun of a SELECT reads the same snapshots. Also the
    /// snapshots that `AT (…)` chose, by table id and relation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pins: BTreeMap<String, String>,
    /// The W3C trace of the client's call, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub traceparent: String,
    /// The transaction that it runs in; `None` for autocommit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<TransactionRef>,
    /// The client's idempotency key, which lets it resend the statement, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// When the pipe or task that runs it was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defined_on_ms: Option<i64>,
}

/// How a statement belongs to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionRef {
    pub id: TransactionId,
    /// Whether the client specified it through Flight SQL's transaction calls. Such a transaction begins with its first
    /// statement, because drivers request one in advance whether or not a statement follows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub named: bool,
}

/// The placeholder session of statements that are submitted as jobs, which have none.
pub const NO_SESSION: &str = "jobs";

/// The user of sessions that specify none.
pub const DEFAULT_USER: &str = "root";

fn default_user() -> String {
    DEFAULT_USER.to_owned()
}

impl StatementHandle {
    /// Creates a statement with a new id, in a user's session with nothing set.
    pub fn new(sql: String, session: String, user: String, database: String) -> Self {
        Self {
            id: Uuid::now_v7(),
            sql,
            session,
            user,
            who: Identity::default(),
            asked_by: None,
            is_caught_up: false,
            files_url: None,
            database,
            settings: BTreeMap::new(),
            variables: Variables::default(),
            parameters: None,
            pins: BTreeMap::new(),
            traceparent: String::new(),
            transaction: None,
            key: String::new(),
            defined_on_ms: None,
        }
    }

    /// Encodes the handle for a client to carry.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing a struct of strings and string maps cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes a handle that a client sent back.
    ///
    /// # Errors
    /// Invalid input, if the bytes are not a valid handle.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|_| Error::invalid("not a valid Stevedore statement handle"))
    }

    /// The same statement with parameters.
    #[must_use]
    pub fn with_parameters(mut self, ipc: &[u8]) -> Self {
        self.parameters = Some(BASE64.encode(ipc));
        self
    }

    /// The parameters' Arrow IPC stream.
    ///
    /// # Errors
    /// Invalid input, if it is corrupt.
    pub fn parameter_bytes(&self) -> Result<Option<Vec<u8>>> {
        self.parameters
            .as_deref()
            .map(|text| {
                BASE64
                    .decode(text)
                    .map_err(|_| Error::invalid("the parameters of a statement handle are corrupt"))
            })
            .transpose()
    }

    /// Looks up one of [`StatementHandle::pins`]. In a transaction pins are ignored: the transaction determines what is read,
    /// including its own changes.
    pub fn pin(&self, name: &str) -> Option<&String> {
        if self.transaction.is_some() { None } else { self.pins.get(name) }
    }

    /// The worker group that it runs on.
    ///
    /// # Errors
    /// Invalid input, for an invalid setting.
    pub fn group(&self) -> Result<WorkerGroup> {
        group_of(&self.settings)
    }

    /// The values of `current_user()` and similar functions.
    pub fn facts(&self) -> Session<'_> {
        identity::facts(&self.user, &self.database, self.settings.get(IDENTIFY_AS))
    }

    pub fn transaction_id(&self) -> Option<TransactionId> {
        self.transaction.map(|transaction| transaction.id)
    }

    /// The same statement outside its transaction.
    #[must_use]
    pub fn outside(&self) -> Self {
        Self { transaction: None, ..self.clone() }
    }

    /// The same statement as a new run. With an idempotency key, the same statement and parameters always get the same run;
    /// `part` distinguishes the runs of one call.
    #[must_use]
    pub fn fresh(mut self, part: usize) -> Self {
        self.id = if self.key.is_empty() { Uuid::now_v7() } else { self.id_under_key(part) };
        self.is_caught_up = false;
        self
    }

    fn id_under_key(&self, part: usize) -> Uuid {
        let part = part.to_string();
        let parameters = self.parameters.as_deref().unwrap_or_default();
        let mut fields = vec![&self.user, &self.key, &self.database, &self.sql, parameters, part.as_str()];
        fields.extend(self.variables.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]));
        let mut what = Vec::new();
        for field in fields {
            what.extend_from_slice(&(field.len() as u64).to_be_bytes());
            what.extend_from_slice(field.as_bytes());
        }
        derived_id(Uuid::nil(), &what)
    }

    /// Returns a state that includes everything committed before the statement arrived. Contacts the leader once per statement.
    pub async fn state(&self, replica: &Replica) -> Result<Arc<dyn ReadView>> {
        // The statement may have begun its transaction since it caught up.
        if self.is_caught_up && self.transaction.is_none() {
            return Ok(replica.local());
        }
        replica.read().await
    }
}

/// The age of an id that contains the time of its creation, in milliseconds. Ids derived from keys contain none.
pub fn age_ms(id: Uuid, clock: &dyn Clock) -> Option<i64> {
    let (seconds, nanos) = id.get_timestamp()?.to_unix();
    let real_ms = seconds.saturating_mul(1_000).saturating_add(u64::from(nanos / 1_000_000));
    let created_seconds = clock.to_clock_ms(i64::try_from(real_ms).ok()?) / 1_000;
    Some(clock.now_ms() - created_seconds * 1_000)
}

/// The kind of a statement, as reported to a client before it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementKind {
    /// Returns rows and changes nothing.
    Query,
    /// Changes something and returns rows (COPY, REMOVE).
    RowsAndChanges,
    /// Changes something and returns a row count.
    Dml,
    /// Changes something and returns nothing.
    Ddl,
}

/// What is known of a statement before it runs.
#[derive(Debug, Clone)]
pub struct Description {
    pub kind: StatementKind,
    /// The schema of its rows; empty for DDL.
    pub schema: SchemaRef,
    /// The expected type of each `?`; a string type if any would do.
    pub parameters: Vec<DataType>,
    /// The table versions that it reads, as in [`StatementHandle::pins`].
    pub pins: BTreeMap<String, String>,
    /// Whether it runs as a job, whose id is the handle's.
    pub is_job: bool,
    /// Notes for the client that do not prevent the statement from running.
    pub notes: Vec<String>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn handle_round_trips_through_bytes() {
        let handle = StatementHandle {
            settings: [("timezone".to_owned(), "UTC".to_owned())].into(),
            variables: [("x".to_owned(), "'y'".to_owned())].into(),
            transaction: Some(TransactionRef { id: TransactionId(Uuid::now_v7()), named: true }),
            key: "load 7".into(),
            ..StatementHandle::new("SELECT ?".into(), "s".into(), "ada".into(), "default".into())
        }
        .with_parameters(&[1, 2, 255]);
        let back = StatementHandle::decode(&handle.encode()).unwrap();
        assert_eq!(back, handle);
        assert_eq!(back.parameter_bytes().unwrap().unwrap(), [1, 2, 255]);
        assert!(StatementHandle::decode(b"{}").is_err());
    }
}
