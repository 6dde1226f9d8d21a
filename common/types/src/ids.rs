//! Identifiers as distinct types, so that one kind of id cannot be passed as another.
//!
//! ```compile_fail
//! let table: TableId = StageId(1);
//! ```

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::error::{Error, Result};

macro_rules! number_ids {
    ($($(#[$doc:meta])* $name:ident($inner:ty);)*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { self.0.fmt(f) }
        }

        impl FromStr for $name {
            type Err = Error;
            fn from_str(text: &str) -> Result<Self> {
                text.parse().map(Self).map_err(|_| {
                    Error::invalid(format!(concat!("'{}' is not a ", stringify!($name)), text))
                })
            }
        }
    )*};
}

number_ids! {
    /// Identifies a database. Never reused.
    DatabaseId(u64);
    /// Identifies a table. Never reused: a table that is dropped and recreated gets a new id.
    TableId(u64);
    ConnectionId(u64);
    /// Identifies a stage, and names the directory of an internal stage. Never reused.
    StageId(u64);
    /// A named file format.
    FileFormatId(u64);
    /// A member of the Raft group.
    NodeId(u64);
    /// The number of an attempt at a slice, starting at 1. Only the replicated state assigns it.
    Attempt(u32);
    /// The 0-based index of a file task within its job.
    FileIndex(u32);
    /// The 0-based index of a slice within its job.
    SliceIndex(u32);
    /// Identifies a scheduled task. Never reused.
    TaskId(u64);
    /// The number of a run of a scheduled task. Runs are numbered in the order in which they start.
    TaskRun(u64);
    /// Identifies a stream. Never reused: a stream that is dropped and recreated gets a new id.
    StreamId(u64);
}

/// Deterministically derives an id for `what`, which belongs to the object with the id `of`.
pub fn derived_id(of: Uuid, what: &[u8]) -> Uuid {
    let digest = Sha256::new().chain_update(of).chain_update(what).finalize();
    let mut bytes = [0; 16];
    bytes.iter_mut().zip(digest).for_each(|(to, from)| *to = from);
    uuid::Builder::from_custom_bytes(bytes).into_uuid()
}

/// Identifies a job: one COPY, INSERT or CREATE TABLE AS, from submission to completion. The proposer generates this UUID
/// (version 7), so a retried proposal refers to the same job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(pub Uuid);

impl JobId {
    /// Generates an id. Ids sort by creation time.
    pub fn generate() -> Self {
        Self(Uuid::now_v7())
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hyphenated().fmt(f)
    }
}

impl FromStr for JobId {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        Uuid::parse_str(text)
            .map(Self)
            .map_err(|_| Error::invalid(format!("'{text}' is not a job id (a UUID is expected)")))
    }
}

/// Identifies a multi-statement transaction. The proposer generates this UUID (version 7).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TransactionId(pub Uuid);

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hyphenated().fmt(f)
    }
}

/// A worker's configured name, unique in the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WorkerId(pub String);

impl fmt::Display for WorkerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One slice of one job: the unit that a worker leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SliceKey {
    pub job: JobId,
    pub slice: SliceIndex,
}

/// One attempt at a slice. Reports from any attempt but the current one are rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AttemptKey {
    pub slice: SliceKey,
    pub attempt: Attempt,
}

impl fmt::Display for SliceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.job, self.slice)
    }
}

impl fmt::Display for AttemptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.slice, self.attempt)
    }
}
