//! Table descriptions: copies in the warehouse of table names and options, which otherwise exist only in the catalog.
//!
//! The leader maintains one small file per table, outside the table's directory. A restore uses them to find the tables that
//! were created, renamed or dropped after the backup.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use stevedore_state::catalog::Table;
use stevedore_storage::{ListOptions, Store};
use stevedore_types::{Error, Result};
use uuid::Uuid;

pub const FOLDER: &str = "_stevedore/tables";
/// Files read concurrently.
const READS: usize = 16;

/// A table's description in the warehouse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The UUID in its metadata.
    pub uuid: Uuid,
    /// The name of its database.
    pub database: String,
    pub name: String,
    pub metadata_folder: String,
    pub comment: String,
    /// CREATE TRANSIENT TABLE.
    pub transient: bool,
    /// Table options.
    pub options: BTreeMap<String, String>,
    pub is_dropped: bool,
}

impl Description {
    /// Describes a table in the catalog.
    pub fn of(table: &Table, database: &str) -> Self {
        let folder = table.metadata_location.rsplit_once('/').map(|(folder, _)| folder);
        Self {
            uuid: table.uuid,
            database: database.to_owned(),
            name: table.name.clone(),
            metadata_folder: folder.unwrap_or_default().to_owned(),
            comment: table.comment.clone(),
            transient: table.transient,
            options: table.options.clone(),
            is_dropped: table.dropped_on_ms.is_some(),
        }
    }

    /// Writes the description to the warehouse.
    pub async fn write(&self, warehouse: &Store) -> Result<()> {
        let json = serde_json::to_vec_pretty(self)
            .map_err(|e| Error::internal(format!("a table's description cannot be encoded: {e}")))?;
        warehouse.put(&format!("{FOLDER}/{}.json", self.uuid), json.into()).await
    }

    /// Reads all descriptions in the warehouse.
    ///
    /// # Errors
    /// Storage; bad data.
    pub async fn read_all(warehouse: &Store) -> Result<Vec<Self>> {
        let read = |path: String| async move {
            let file = warehouse.open_current(&path).await?;
            serde_json::from_slice(&file.read_all(file.size()).await?)
                .map_err(|e| Error::bad_data(format!("'{}' cannot be read: {e}", warehouse.uri(&path))))
        };
        let files = warehouse.list(&format!("{FOLDER}/"), ListOptions::default());
        files.map(|file| async { read(file?.path).await }).buffer_unordered(READS).try_collect().await
    }
}
