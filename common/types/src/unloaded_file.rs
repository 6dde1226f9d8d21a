//! The files of COPY INTO a location: their names, and a worker's report of one.

use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// The start of every [`generated_name`].
pub const NAME_PREFIX: &str = "data_";

/// `query_id` may be empty.
pub fn generated_name(query_id: &str, lane: usize, number: usize, extension: &str) -> String {
    let separator = if query_id.is_empty() { "" } else { "_" };
    format!("{NAME_PREFIX}{query_id}{separator}{lane:04}_{number:08}.{extension}")
}

/// Whether a path ends with a [`generated_name`]. Another program's `data_dictionary.csv` does not.
pub fn has_generated_name(path: &str) -> bool {
    static NAME: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(&format!(
            r"(^|/){NAME_PREFIX}([0-9a-f-]{{36}}_)?[0-9]{{4,}}_[0-9]{{8}}(\.[a-z0-9_]+){{1,2}}$"
        ))
        .ok()
    });
    NAME.as_ref().is_some_and(|name| name.is_match(path))
}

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
