//! Streams, and their offsets in the history of their tables.
//!
//! Owns their definitions and offsets. An offset is advanced by a single command that names the expected old offset. This is
//! either the statement's commit, which applies the rows and the offset atomically, or [`StreamCommand::Consume`]. If two
//! readers start from the same offset, only one can advance it. This module never knows what changed; that is in the table's
//! metadata.

pub(crate) mod command;
pub(crate) mod define;
mod read;

pub use command::{NewStream, StreamCommand};
pub use read::*;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{DatabaseId, StreamId, TableId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// OR REPLACE creates a stream with a new id.
    pub id: StreamId,
    pub database: DatabaseId,
    /// Distinct from all table names in the database.
    pub name: String,
    /// The table whose changes the stream shows. If it is dropped or replaced, the stream has no table.
    pub table: TableId,
    /// Shows insertions only.
    pub append_only: bool,
    /// The last consumed snapshot. The stream shows the changes after it. `None` if the table was empty.
    pub offset: Option<i64>,
    pub created_on_ms: UnixMillis,
    /// When the stream was last consumed, or else created.
    pub updated_on_ms: UnixMillis,
    pub comment: String,
    /// The user who created the stream.
    pub owner: String,
}

/// The consumption of a stream's changes between two snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamMove {
    pub stream: StreamId,
    /// The expected current offset.
    pub from: Option<i64>,
    /// The new offset.
    pub to: Option<i64>,
}
