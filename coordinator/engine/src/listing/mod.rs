//! The rows of SHOW, DESC and LIST, of the tables in `system` and `information_schema`, and of table functions.
//!
//! Reads the state page by page, and table metadata. Returns a bounded number of rows, which never contain secrets.

use std::sync::Arc;

use stevedore_access::Authorizer;
use stevedore_bind::external::TableResolver;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::AuditLog;
use stevedore_jobs::progress::LiveProgress;
use stevedore_problems::Surveyor;
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::{Code, Note};

use crate::history::History;
mod accounts;
mod audit_log;
mod damage;
mod definitions;
mod description;
pub(crate) mod external_catalogs;
pub(crate) mod files;
pub(crate) mod fixes;
mod functions;
mod health;
mod integrations;
pub(crate) mod jobs;
mod keyed_tables;
pub(crate) mod like;
pub(crate) mod load_history;
mod load_warnings;
pub(crate) mod lookup;
mod members;
mod objects;
pub(crate) mod pipe_files;
mod pipes;
mod problems;
pub(crate) mod scan;
mod show;
pub(crate) mod snapshots;
mod streams;
mod system_tables;
pub(crate) mod tables;
pub(crate) mod tasks;
mod transactions;
mod views;
pub(crate) mod warehouses;

/// Lists the objects that a user may see.
pub struct Listings {
    pub(crate) progress: LiveProgress,
    pub(crate) audit: AuditLog,
    pub(crate) context: Context,
    pub(crate) access: Arc<Authorizer>,
    pub(crate) tables: Arc<TableResolver>,
    pub(crate) history: Arc<History>,
    pub(crate) surveyor: Arc<Surveyor>,
}

impl Listings {
    /// Warns that a query got only the `newest` entries of a history, so that an empty result is not taken as proof.
    pub(crate) fn note_partial_history(&self, handle: &StatementHandle, newest: &str, remedy: &str) {
        let text = format!("the query read only the newest {newest}, so older ones are missing: {remedy}");
        self.context.directory.put_notes(
            handle.id,
            &handle.user,
            vec![Note::new(Code::PARTIAL_HISTORY, text)],
        );
    }
}
