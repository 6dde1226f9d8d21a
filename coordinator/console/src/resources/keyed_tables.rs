//! Keyed tables, as in `system.keyed_tables`.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_types::Result;

use super::tables::TableName;
use crate::rows::records;
use crate::user::User;

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct KeyedTable {
    pub(crate) database: String,
    pub(crate) name: String,
    /// CURRENT, PENDING, REFRESHING or FAILING.
    pub(crate) state: String,
    /// The age of the oldest change that is not applied.
    pub(crate) lag_seconds: u64,
    /// Why it cannot be refreshed.
    pub(crate) error: Option<String>,
    /// Null in an external catalog.
    pub(crate) num_rows: Option<u64>,
    /// By all refreshes, like the next two.
    pub(crate) rows_inserted: u64,
    pub(crate) rows_updated: u64,
    pub(crate) rows_deleted: u64,
    pub(crate) refreshes: u64,
    pub(crate) failed_refreshes: u64,
    pub(crate) last_refresh_on: Option<DateTime<Utc>>,
    pub(crate) change_database: Option<String>,
    pub(crate) change_table: String,
    pub(crate) max_delay: String,
    pub(crate) change_retention: Option<String>,
    /// Loads up to this time cannot be reverted or replaced.
    pub(crate) sealed_through: Option<DateTime<Utc>>,
    /// Why CHANGE_RETENTION deletes no rows.
    pub(crate) retention_error: Option<String>,
}

impl KeyedTable {
    pub(crate) fn is_named(&self, database: &str, name: &str) -> bool {
        self.database == database && self.name == name
    }

    pub(crate) fn follows(&self, database: &str, name: &str) -> bool {
        self.change_database.as_deref() == Some(database) && self.change_table == name
    }
}

pub(crate) async fn list(user: &User) -> Result<Vec<KeyedTable>> {
    user.system_table("keyed_tables").await
}

/// A part of the list that has this table, if it is keyed, and those that follow it.
pub(crate) async fn around(user: &User, name: &TableName) -> Result<Vec<KeyedTable>> {
    records(&user.monitor().keyed_tables_around(&user.who(), &name.database, &name.table).await?)
}
