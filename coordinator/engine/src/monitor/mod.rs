//! Typed, read-only reports for the web console and its JSON API.
//!
//! A report needs the privileges that the same facts need in SQL, and no worker. Each call does a bounded amount of work. The
//! types are the JSON API, and their comments are its reference text.

pub mod activity;
mod catalog;
pub mod data_flow;
pub mod directory;
pub mod files;
pub mod load_details;
pub mod load_files;
mod load_targets;
pub mod loads;
mod paging;
mod parsed_needs;
mod pipe_days;
pub mod rejects;
mod retry;
pub mod schemas;
pub mod selection;

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_access::Authorizer;
use stevedore_bind::external::TableResolver;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::AuditLog;
use stevedore_tables::stores::Stores;
use stevedore_types::Error;

use crate::core::Engine;
pub use crate::file_events::fates::fate_from_wire;
use crate::listing::Listings;

/// Converts milliseconds since 1970.
pub fn time(ms: i64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(ms).unwrap_or_default()
}

/// SQL text, and the session in which it runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    pub sql: String,
    /// The current database. The default is `default`.
    pub database: Option<String>,
    /// Session settings, such as `timezone` and `warehouse`.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
}

impl Statement {
    /// A statement in a session with nothing set.
    pub fn new(sql: impl Into<String>) -> Self {
        Self { sql: sql.into(), ..Self::default() }
    }
}

/// An error, with its remedy and position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ErrorDetails {
    /// A stable name, such as `not_found` or `bad_data`.
    pub kind: String,
    pub message: String,
    /// What to do about it.
    pub hint: Option<String>,
    /// The line in the SQL text, from 1.
    pub line: Option<u32>,
    /// The character in that line, from 1.
    pub column: Option<u32>,
}

impl From<&Error> for ErrorDetails {
    fn from(error: &Error) -> Self {
        Self {
            kind: error.kind().as_str().to_owned(),
            message: error.message_with_context(),
            hint: error.hint_text().map(str::to_owned),
            line: error.position().map(|position| position.line),
            column: error.position().map(|position| position.column),
        }
    }
}

/// The reports of one coordinator.
pub struct Monitor {
    replica: Replica,
    stores: Arc<Stores>,
    audit: AuditLog,
    access: Arc<Authorizer>,
    tables: Arc<TableResolver>,
    listings: Arc<Listings>,
    parsed_needs: parsed_needs::ParsedNeeds,
}

impl Monitor {
    /// Shares the state and the services of an engine.
    pub fn new(engine: &Engine) -> Self {
        Self {
            replica: engine.replica.clone(),
            stores: engine.stores.clone(),
            audit: engine.audit.clone(),
            access: engine.access.clone(),
            tables: engine.tables.clone(),
            listings: engine.listings.clone(),
            parsed_needs: Default::default(),
        }
    }
}
