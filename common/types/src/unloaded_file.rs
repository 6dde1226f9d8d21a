//! A worker's report of a file that it wrote for COPY INTO a location.

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// An unloaded file. Paths are relative to the unload's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnloadedFile {
    /// The temporary path until the commit.
    pub hidden: String,
    /// The final path after the commit.
    pub name: String,
    pub rows: u64,
    pub bytes: u64,
}

impl UnloadedFile {
    /// Parses an entry of a worker's report.
    ///
    /// # Errors
    /// Internal, if it is malformed.
    pub fn parse(json: &str) -> Result<Self> {
        serde_json::from_str(json)
            .map_err(|e| Error::internal(format!("cannot parse the report of an unloaded file: {e}")))
    }
}
