//! The catalog: databases, tables, connections, stages, file formats.
//!
//! Owns their records, the DDL commands on them, and read access. A table's record points to its current metadata file, and a
//! commit swaps that pointer. Never stores a secret in plaintext.

pub mod directories;
pub mod external;
pub mod imports;
pub(crate) mod objects;
mod read;
pub mod rejected_passwords;
pub(crate) mod tables;
pub mod vacuum;
pub mod views;

use std::collections::BTreeMap;

pub use read::*;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_format::{FileFormat, OptionValue};
use stevedore_types::ids::{ConnectionId, DatabaseId, FileFormatId, StageId, TableId};
use stevedore_types::quote;
use stevedore_types::secret::Sealed;
use uuid::Uuid;

/// Formats a name as a SQL identifier, quoting it if necessary.
pub fn quoted_name(name: &str) -> String {
    if quote::is_plain(name) { name.to_owned() } else { quote::name(name) }
}

/// The cluster record, created by Bootstrap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: String,
    /// When it was bootstrapped.
    pub created_on_ms: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    pub id: DatabaseId,
    pub name: String,
    pub comment: String,
    pub created_on_ms: UnixMillis,
}

/// A table. Its schema is in the metadata file that this record points to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub id: TableId,
    pub database: DatabaseId,
    pub name: String,
    /// The UUID in its metadata.
    pub uuid: Uuid,
    /// Its current metadata file.
    pub metadata_location: String,
    /// The metadata's current schema.
    pub schema_id: i32,
    /// The metadata's default partition spec.
    pub spec_id: i32,
    /// The highest field id reserved for a load or assigned since. Ids are never reused, even if their column was never added.
    /// 0 if only the ids in the metadata exist.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub last_field_id: i32,
    /// Incremented by TRUNCATE, DROP and INSERT OVERWRITE. A load is valid for only one epoch.
    pub epoch: u64,
    /// Incremented by TRUNCATE. Only ledger entries of this generation are valid.
    pub ledger_generation: u64,
    pub created_on_ms: UnixMillis,
    pub updated_on_ms: UnixMillis,
    pub comment: String,
    /// CREATE TRANSIENT TABLE.
    pub transient: bool,
    pub options: BTreeMap<String, String>,
    /// Rows at the current snapshot.
    pub num_rows: u64,
    /// Bytes of data files at the current snapshot.
    pub data_size: u64,
    /// The current snapshot.
    pub snapshot_id: Option<i64>,
    /// When the table was dropped. The record is kept for UNDROP.
    pub dropped_on_ms: Option<UnixMillis>,
}

impl Table {
    /// The record that holds the ledger of a table in an external catalog. It is in no database and has no metadata.
    pub fn external(id: TableId, uuid: Uuid, created_on_ms: UnixMillis) -> Self {
        Self {
            id,
            database: DatabaseId(0),
            name: String::new(),
            uuid,
            metadata_location: String::new(),
            schema_id: 0,
            spec_id: 0,
            last_field_id: 0,
            epoch: 1,
            ledger_generation: 1,
            created_on_ms,
            updated_on_ms: created_on_ms,
            comment: String::new(),
            transient: false,
            options: BTreeMap::new(),
            num_rows: 0,
            data_size: 0,
            snapshot_id: None,
            dropped_on_ms: None,
        }
    }

    pub fn is_external(&self) -> bool {
        self.database == DatabaseId(0)
    }
}

fn is_zero(id: &i32) -> bool {
    *id == 0
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    /// OR REPLACE keeps the id.
    pub id: ConnectionId,
    pub name: String,
    /// STORAGE_TYPE.
    pub storage_type: String,
    /// Non-secret options.
    pub params: BTreeMap<String, String>,
    /// Secret options.
    pub secrets: BTreeMap<String, Sealed>,
    pub created_on_ms: UnixMillis,
    /// Starts at 1 and is incremented by OR REPLACE.
    pub version: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    pub id: StageId,
    pub name: String,
    pub kind: StageKind,
    /// FILE_FORMAT.
    pub file_format: Option<StageFormat>,
    /// COPY_OPTIONS, as written.
    pub copy_options: Vec<(String, OptionValue)>,
    pub comment: String,
    pub creator: String,
    pub created_on_ms: UnixMillis,
}

impl Stage {
    /// The named connection that the stage uses, if any.
    pub fn connection(&self) -> Option<&str> {
        match &self.kind {
            StageKind::External { source: StageSource::Named(name), .. } => Some(name),
            _ => None,
        }
    }
}

/// Where a stage's files are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageKind {
    /// In the cluster's own storage.
    Internal,
    /// Under a URL.
    External { url: String, source: StageSource },
}

/// The connection settings of an external stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageSource {
    /// A named connection, resolved each time the stage is used.
    Named(String),
    /// Options given in the stage's definition.
    Inline {
        /// The type, from the URL's scheme.
        storage_type: String,
        /// Non-secret options.
        params: BTreeMap<String, String>,
        /// Secret options.
        secrets: BTreeMap<String, Sealed>,
    },
}

/// A stage's file format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageFormat {
    /// A named file format.
    Named(String),
    /// Options given in the stage's definition.
    Inline(Box<FileFormat>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedFileFormat {
    pub id: FileFormatId,
    pub name: String,
    pub format: FileFormat,
    pub created_on_ms: UnixMillis,
}
