//! What names one run of a statement: the ticket of Flight SQL, self-contained, so that any coordinator
//! can redeem it and redeeming it twice runs it once.

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, SchemaRef};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use stevedore_sql::session::Session;
use stevedore_sql::variables::Variables;
use stevedore_state::accounts::{Identity, Requester};
use stevedore_types::ids::{TransactionId, derived_id};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::identity::{self, IDENTIFY_AS};
use super::settings::group_of;

/// A statement to run, with everything that its meaning depends on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementHandle {
    /// Names this run: the job's id, the key by which its commands are deduplicated.
    pub id: Uuid,
    /// The text.
    pub sql: String,
    /// The client's session; USE and SET change it.
    pub session: String,
    /// Whose session it is.
    #[serde(default = "default_user")]
    pub user: String,
    /// On whose behalf it runs. Clients carry the roles along; who they are is said by whoever lets them in.
    #[serde(default, skip_serializing_if = "Identity::is_plain")]
    pub who: Identity,
    /// What its jobs and new objects are to say of who asked; known once it is sure that he may.
    #[serde(skip)]
    pub asked_by: Option<Requester>,
    /// Whether this coordinator has caught up with the leader since the statement came.
    #[serde(skip)]
    pub is_caught_up: bool,
    /// The URL under which the client reaches files through this coordinator; only clients of the HTTP port have one.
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
    /// The metadata location of each table read, by table id, so that a SELECT that is run again reads
    /// the same snapshots; and the snapshots that `AT (…)` chose, by table id and relation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pins: BTreeMap<String, String>,
    /// The W3C trace of the client's call; empty: none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub traceparent: String,
    /// The transaction that it runs in; none: it is one of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<TransactionRef>,
    /// What the client calls this run, so that it may send the statement again; empty: nothing.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
}

/// How a statement belongs to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionRef {
    /// The transaction.
    pub id: TransactionId,
    /// The client named it, by Flight SQL's own calls. Such a transaction begins with its first statement; drivers
    /// ask for one beforehand whether or not there will be a statement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub named: bool,
}

/// The session of statements that are submitted as jobs: they have none.
pub const NO_SESSION: &str = "jobs";

/// The user of sessions that name none.
pub const DEFAULT_USER: &str = "root";

fn default_user() -> String {
    DEFAULT_USER.to_owned()
}

impl StatementHandle {
    /// A statement under a new id, in a session of a user in which nothing is set.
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
        }
    }

    /// The bytes that a client carries.
    pub fn encode(&self) -> Vec<u8> {
        // A struct of strings and maps of strings always serialises.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// The inverse.
    ///
    /// # Errors
    /// Invalid input: the bytes are not a handle of ours.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes)
            .map_err(|_| Error::invalid("not a valid Stevedore statement handle"))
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
    /// Invalid input, if it is damaged.
    pub fn parameter_bytes(&self) -> Result<Option<Vec<u8>>> {
        self.parameters
            .as_deref()
            .map(|text| {
                BASE64.decode(text).map_err(|_| Error::invalid("the parameters of a statement handle are corrupt"))
            })
            .transpose()
    }

    /// See [`StatementHandle::pins`]. In a transaction it is that which fixes what is read, its own changes included.
    pub fn pin(&self, name: &str) -> Option<&String> {
        if self.transaction.is_some() { None } else { self.pins.get(name) }
    }

    /// The workers that it runs on.
    ///
    /// # Errors
    /// Invalid input, for a setting that no session may have.
    pub fn group(&self) -> Result<WorkerGroup> {
        group_of(&self.settings)
    }

    /// What `current_user()` and its like answer.
    pub(crate) fn facts(&self) -> Session<'_> {
        identity::facts(&self.user, &self.database, self.settings.get(IDENTIFY_AS))
    }

    pub fn transaction_id(&self) -> Option<TransactionId> {
        self.transaction.map(|transaction| transaction.id)
    }

    /// The same statement outside of its transaction.
    #[must_use]
    pub fn outside(&self) -> Self {
        Self { transaction: None, ..self.clone() }
    }

    /// The same statement as a run of its own. Under a key it is the run that the same statement, with the same
    /// parameters, had under it before; `part` tells those apart that one call makes.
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
}

/// The age of an id that contains the time of its creation, in milliseconds. Ids derived from keys contain none.
pub(crate) fn age_ms(id: Uuid, now_ms: i64) -> Option<i64> {
    let (seconds, _) = id.get_timestamp()?.to_unix();
    Some(now_ms - i64::try_from(seconds.saturating_mul(1_000)).ok()?)
}

/// What a statement is to a client that has not run it yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementKind {
    /// Gives rows and changes nothing.
    Query,
    /// Changes something and gives rows (COPY, REMOVE).
    RowsAndChanges,
    /// Changes something and gives a row count.
    Dml,
    /// Changes something and gives nothing.
    Ddl,
}

/// What is known of a statement before it runs.
#[derive(Debug, Clone)]
pub struct Description {
    /// What it is.
    pub kind: StatementKind,
    /// The schema of its rows; empty for DDL.
    pub schema: SchemaRef,
    /// The type that each `?` is wanted in; text where any would do.
    pub parameters: Vec<DataType>,
    /// See [`StatementHandle::pins`].
    pub pins: BTreeMap<String, String>,
    /// Whether it runs as a job, whose id is the handle's.
    pub is_job: bool,
    /// What the client should know although the statement may run.
    pub notes: Vec<String>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_handle_carries_everything_through_its_bytes() {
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
