//! Streams, as in `system.streams`.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_types::Result;

use super::not_found;
use crate::rows::records;
use crate::user::User;

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Stream {
    pub(crate) database: String,
    pub(crate) name: String,
    pub(crate) table_name: Option<String>,
    pub(crate) mode: String,
    /// Why it cannot be read. Empty if it can.
    pub(crate) invalid_reason: Option<String>,
    /// Rows that have not been consumed.
    pub(crate) lag_rows: u64,
    pub(crate) lag_snapshots: u64,
    /// When it was created or last consumed.
    pub(crate) updated_on: DateTime<Utc>,
}

impl Stream {
    pub(crate) fn state(&self) -> &'static str {
        match (self.invalid_reason.as_deref().unwrap_or_default(), self.lag_rows) {
            ("", 0) => "current",
            ("", _) => "has_data",
            _ => "unreadable",
        }
    }
}

pub(crate) async fn list(user: &User) -> Result<Vec<Stream>> {
    user.system_table("streams").await
}

/// Like [`list`], but assumes that the table of a consumed stream can be read.
pub(crate) async fn lags(user: &User) -> Result<Vec<Stream>> {
    records(&[user.monitor().stream_lags(&user.who()).await?])
}

pub(crate) async fn get(user: &User, database: &str, name: &str) -> Result<Stream> {
    user.system_row("streams", Some(database), name).await?.ok_or_else(|| not_found("stream", name))
}
