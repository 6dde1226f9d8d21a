//! A table that a job creates when it commits.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The table of a CREATE TABLE AS; its empty metadata is written before the job begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTablePlan {
    pub database: String,
    pub name: String,
    /// The metadata that the commit builds on.
    pub metadata_location: String,
    pub comment: String,
    pub transient: bool,
    /// Table options.
    pub options: BTreeMap<String, String>,
    pub if_not_exists: bool,
    pub or_replace: bool,
}
