//! Statements on external catalogs.

use stevedore_types::ids::JobId;

use super::{CreateMode, ObjectRef};
use crate::catalog_options::CatalogOptions;

#[derive(Debug, Clone, PartialEq)]
pub enum CatalogStatement {
    Create {
        name: String,
        mode: CreateMode,
        options: CatalogOptions,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
    /// USE CATALOG; `None` means the cluster's own catalog, as below.
    Use {
        name: Option<String>,
    },
    Show {
        like: Option<String>,
    },
    ShowCreate {
        name: String,
    },
    /// SHOW DATABASES FROM, or SHOW DATABASES in a session of an external catalog.
    ShowDatabases {
        catalog: Option<String>,
        like: Option<String>,
    },
    ResolveJob {
        id: JobId,
        is_committed: bool,
    },
    ResolveTable {
        table: ObjectRef,
    },
    ClearLoadHistory {
        table: ObjectRef,
        if_exists: bool,
    },
}

impl CatalogStatement {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE CATALOG",
            Self::Drop { .. } => "DROP CATALOG",
            Self::Use { .. } => "USE CATALOG",
            Self::Show { .. } => "SHOW CATALOGS",
            Self::ShowCreate { .. } => "SHOW CREATE CATALOG",
            Self::ShowDatabases { .. } => "SHOW DATABASES",
            Self::ResolveJob { .. } => "RESOLVE JOB",
            Self::ResolveTable { .. } => "RESOLVE TABLE",
            Self::ClearLoadHistory { .. } => "ALTER TABLE CLEAR LOAD HISTORY",
        }
    }
}
