//! REVERT: removes the rows that files or a job have loaded.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::JobId;

use super::ObjectRef;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revert {
    pub target: RevertTarget,
    pub table: ObjectRef,
    pub options: RevertOptions,
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevertTarget {
    /// Names as in the load history, or locations such as `@stage/path`.
    Files(Vec<String>),
    Job(JobId),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevertOptions {
    /// FORGET: the same version may be loaded again.
    pub forget: bool,
    pub on_updated: OnUpdated,
    /// ON_UNKNOWN = KEEP: rows that have no recorded source stay in the table, and are not an error.
    pub keep_unknown: bool,
}

/// ON_UPDATED: what happens to rows that UPDATE or MERGE INTO has changed since they were loaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnUpdated {
    #[default]
    Error,
    Delete,
    Keep,
}

/// Which loads REVERT FILE removes if a name was used for several deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Deliveries {
    All,
    OfJob(JobId),
}
