//! Iceberg REST catalogs that others run, and the ledgers of their tables. Feature level 2.
//!
//! An external database is named `catalog.database`. No database of the cluster has such a name while the catalog exists.
//!
//! A table that is loaded is *linked*: it gets a [`Table`](crate::catalog::Table) record outside of any database, which its
//! jobs and its ledger refer to, and a [`Link`] with the state of its commits.

mod command;
pub(crate) mod commits;
pub(crate) mod define;

use std::collections::BTreeMap;
use std::fmt;

pub(crate) use command::run;
pub use command::{CatalogCommand, CommitStep, Settlement};
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::changes::JobEnding;
use crate::keys;
use crate::view::ReadView;

/// The option that names the connection with a catalog's storage credentials.
pub const CONNECTION_NAME: &str = "connection_name";
/// The maximum number of attempts of one commit.
pub const MAX_ATTEMPTS: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CatalogId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalCatalog {
    /// OR REPLACE keeps the id.
    pub id: CatalogId,
    pub name: String,
    pub params: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, Sealed>,
    pub created_on_ms: UnixMillis,
    /// Starts at 1 and is incremented by OR REPLACE.
    pub version: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExternalName {
    pub catalog: String,
    /// The levels of the namespace, separated by dots.
    pub database: String,
    pub table: String,
}

impl fmt::Display for ExternalName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.catalog, self.database, self.table)
    }
}

/// The value of the table property that each commit sets. It proves which commit was applied last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    pub number: u64,
    /// The snapshot id of an attempt, or the token of a fence.
    pub id: i64,
}

impl Marker {
    /// Set before the first commit, to check that the catalog keeps the property.
    pub const PROBE: Self = Self { number: 0, id: 0 };

    pub fn parse(text: &str) -> Option<Self> {
        let (number, id) = text.split_once(':')?;
        Some(Self { number: number.parse().ok()?, id: id.parse().ok()? })
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.number, self.id)
    }
}

/// The state of the commits to an external table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub table: TableId,
    pub uuid: Uuid,
    /// The name under which it was last loaded.
    pub name: ExternalName,
    /// Counts settled commits, and statements that changed the markers.
    pub number: u64,
    /// The table must have one of these. There are several only after RESOLVE JOB.
    pub markers: Vec<Marker>,
    /// Commit `number + 1`, if it may have been sent.
    pub open: Option<OpenCommit>,
}

/// A commit whose outcome is not known yet. Its jobs cannot end until it is settled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenCommit {
    pub jobs: Vec<JobId>,
    /// The snapshot id of each attempt.
    pub attempts: Vec<i64>,
    /// The token of the fence. No attempt is recorded after it.
    pub fence: Option<i64>,
    /// How jobs end if the fence is applied. The others join the next commit.
    pub endings: Vec<(JobId, JobEnding)>,
    /// Why the outcome cannot be determined.
    pub doubt: Option<Error>,
}

/// The catalog, a database or a table as the target of a privilege. Grants follow the name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExternalObject {
    pub catalog: CatalogId,
    pub database: Option<String>,
    pub table: Option<String>,
}

impl ExternalObject {
    pub(crate) fn parent(&self) -> Option<Self> {
        match (&self.database, &self.table) {
            (_, Some(_)) => Some(Self { table: None, ..self.clone() }),
            (Some(_), None) => Some(Self { database: None, ..self.clone() }),
            (None, None) => None,
        }
    }
}

impl ExternalCatalog {
    pub fn object(&self, database: Option<&str>, table: Option<&str>) -> crate::accounts::Object {
        let (database, table) = (database.map(str::to_owned), table.map(str::to_owned));
        crate::accounts::Object::External(ExternalObject { catalog: self.id, database, table })
    }
}

/// All external catalogs, sorted by name.
pub fn catalogs(view: &dyn ReadView) -> Result<Vec<ExternalCatalog>> {
    keys::read_all(view, &keys::external_catalogs())
}

pub fn catalog(view: &dyn ReadView, name: &str) -> Result<Option<ExternalCatalog>> {
    keys::read(view, &keys::external_catalog(name))
}

/// Looks up a catalog that must exist.
///
/// # Errors
/// Not found; storage.
pub fn require_catalog(view: &dyn ReadView, name: &str) -> Result<ExternalCatalog> {
    catalog(view, name)?.ok_or_else(|| {
        Error::not_found(format!("catalog '{name}' does not exist"))
            .diagnosed(Code::MISSING_CATALOG)
            .about(name)
            .hint("SHOW CATALOGS lists them")
    })
}

/// Splits the name of an external database into its catalog and the rest. `None` for any other name.
pub fn split<'a>(view: &dyn ReadView, database: &'a str) -> Result<Option<(ExternalCatalog, &'a str)>> {
    let Some((name, rest)) = database.split_once('.') else { return Ok(None) };
    Ok(catalog(view, name)?.map(|catalog| (catalog, rest)))
}

/// The external catalog of a session's database. A dropped catalog counts, so that the names in its sessions and tasks never
/// resolve to the cluster's own tables.
pub fn catalog_of_session<'a>(view: &dyn ReadView, database: &'a str) -> Result<Option<&'a str>> {
    let Some((name, _)) = database.split_once('.') else { return Ok(None) };
    let is_known = catalog(view, name)?.is_some() || view.get(&keys::dropped_catalog(name))?.is_some();
    Ok((is_known && crate::catalog::database(view, database)?.is_none()).then_some(name))
}

/// Identifies this cluster in the name of the marker property. A restore keeps it.
pub fn writer(view: &dyn ReadView) -> Result<Option<Uuid>> {
    keys::read(view, &keys::external_writer())
}

pub fn links(view: &dyn ReadView) -> Result<Vec<Link>> {
    keys::read_all(view, &keys::links())
}

/// Returns `None` for the cluster's own tables.
pub fn link(view: &dyn ReadView, table: TableId) -> Result<Option<Link>> {
    keys::read(view, &keys::link(table))
}

pub fn link_by_uuid(view: &dyn ReadView, uuid: Uuid) -> Result<Option<Link>> {
    let table: Option<TableId> = keys::read(view, &keys::link_by_uuid(uuid))?;
    table.map_or(Ok(None), |table| link(view, table))
}

/// Whether a commit that names the job's data files may have been sent. Such files are never deleted.
pub fn was_sent(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(view.get(&keys::sent_job(job))?.is_some())
}

/// The owner prefix for the secrets of a catalog. Each secret appends a slash and its option name.
pub fn secret_owner(name: &str) -> String {
    format!("catalog/{name}")
}
