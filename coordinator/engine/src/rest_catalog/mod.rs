//! The operations of the Iceberg REST catalog, without its HTTP encoding. A namespace is a database.
//!
//! Each operation needs the privileges of the SQL statement that does the same, and is recorded in the audit log. Its handle's id
//! is its idempotency key. An error of kind `OutcomeUnknown` is the only one after which a change may have been applied.

mod commit;
mod create;
mod namespaces;
mod tables;

use std::sync::Arc;

use stevedore_access::{Authorizer, Needs};
use stevedore_bind::audited::user_of;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::{AuditLog, Entry};
use stevedore_parser::ast::ObjectRef;
use stevedore_state::accounts::{Rights, Seen};
use stevedore_state::catalog::{self, Table};
use stevedore_state::statements;
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

pub use self::tables::{FileAccess, LoadedTable};
use crate::core::Engine;
use crate::registration::TableRegistrar;
use crate::statement_results::{Proposer, key_of};

/// The name of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TableName {
    pub database: String,
    pub name: String,
}

impl TableName {
    fn object(&self) -> ObjectRef {
        ObjectRef { database: Some(self.database.clone()), name: self.name.clone() }
    }

    /// The table, if the user can see it. Views and streams are not Iceberg tables.
    fn resolve(&self, rights: &Rights) -> Result<Table> {
        catalog::table(&*Seen::by(rights), &self.database, &self.name)?.ok_or_else(|| self.missing())
    }

    fn taken(&self) -> Error {
        Error::already_exists(format!("table '{self}' already exists")).diagnosed(Code::EXISTING_TABLE)
    }

    fn missing(&self) -> Error {
        Error::not_found(format!("table '{self}' does not exist")).diagnosed(Code::MISSING_TABLE)
    }
}

impl std::fmt::Display for TableName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.database, self.name)
    }
}

/// Rejects a new name that clients could not put into a URL.
fn check_new_name(what: &str, name: &str) -> Result<()> {
    if matches!(name, "" | "." | "..") || name.contains(|c: char| c == '/' || c.is_control()) {
        return Err(Error::invalid(format!("'{}' cannot be the name of a {what}", name.escape_debug())));
    }
    Ok(())
}

/// The error of a step after a change has been applied.
fn after_change(error: Error) -> Error {
    Error::outcome_unknown(format!("the change was applied, but its result cannot be read: {error}"))
}

/// A change that the user may make.
struct Authorized {
    /// Has the requester, who owns what the change creates.
    handle: StatementHandle,
    rights: Rights,
}

/// The Iceberg REST catalog of one coordinator.
pub struct RestCatalog {
    audit: AuditLog,
    context: Context,
    access: Arc<Authorizer>,
    proposer: Arc<Proposer>,
    registrar: Arc<TableRegistrar>,
}

impl RestCatalog {
    /// Shares the state and the services of an engine.
    pub fn new(engine: &Engine) -> Self {
        Self {
            audit: engine.audit.clone(),
            context: engine.context(),
            access: engine.access.clone(),
            proposer: engine.proposer.clone(),
            registrar: engine.registrar.clone(),
        }
    }

    fn catalog_entry(&self, handle: &StatementHandle, action: &str) -> Entry {
        let mut entry = self.audit.begin(user_of(&handle.who));
        entry.action(&format!("ICEBERG {action}"));
        entry
    }

    /// Returns `None` if a request with the same idempotency key has succeeded.
    async fn authorize_change(
        &self,
        handle: &StatementHandle,
        needs: &Needs,
        entry: &mut Entry,
    ) -> Result<Option<Authorized>> {
        let rights = self.access.rights(&handle.who).await?;
        if let Some(first) = statements::result(&**rights.view(), &key_of(handle))? {
            return first.into_result().map(|_| None);
        }
        Ok(Some(Authorized { handle: self.access.require_of(&rights, handle, needs, entry)?, rights }))
    }
}
