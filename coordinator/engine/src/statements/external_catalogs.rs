//! CREATE, DROP and USE CATALOG, and the statements that settle the commits and the ledger of an external table.

use stevedore_access::catalogs;
use stevedore_bind::execution::{Execution, SessionChange};
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{CatalogStatement, CreateMode, ObjectRef};
use stevedore_parser::catalog_options::CatalogOptions;
use stevedore_state::command::Command;
use stevedore_state::external_catalogs::{self, CatalogCommand, CommitStep, Settlement, secret_owner};
use stevedore_state::jobs;
use stevedore_tables::catalog::external_records::{self, LedgerEffect};
use stevedore_tables::catalog::{RestCatalog, marker_of, require_link};
use stevedore_tables::external;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::core::Engine;

/// The session's database after USE CATALOG.
pub(crate) fn first_database(catalog: Option<&str>) -> String {
    catalog.map_or_else(|| "default".to_owned(), |catalog| format!("{catalog}.default"))
}

impl Engine {
    pub(crate) async fn run_catalog_statement(
        &self,
        handle: &StatementHandle,
        statement: CatalogStatement,
    ) -> Result<Execution> {
        match statement {
            CatalogStatement::Create { name, mode, options } => {
                self.create_catalog(handle, name, mode, options).await
            }
            CatalogStatement::Drop { name, if_exists } => {
                self.proposer
                    .command(handle, Command::Catalog(CatalogCommand::Drop { name, if_exists }))
                    .await
            }
            CatalogStatement::Use { name } => {
                if let Some(name) = &name {
                    external_catalogs::require_catalog(&*self.access.seen(&handle.who).await?, name)?;
                }
                Ok(Execution::changing(SessionChange::Database(first_database(name.as_deref()))))
            }
            CatalogStatement::Show { like } => self.listings.show_catalogs(handle, like.as_deref()).await,
            CatalogStatement::ShowCreate { name } => self.listings.show_create_catalog(&name).await,
            CatalogStatement::ShowDatabases { catalog: None, like } => {
                self.listings.show_databases(handle, like.as_deref()).await
            }
            CatalogStatement::ShowDatabases { catalog: Some(catalog), like } => {
                self.listings.show_external_databases(handle, &catalog, like.as_deref()).await
            }
            CatalogStatement::ResolveJob { id, is_committed } => {
                self.resolve_job(handle, id, is_committed).await
            }
            CatalogStatement::ResolveTable { table } => self.accept_marker(handle, &table, false).await,
            CatalogStatement::ClearLoadHistory { table, if_exists } => match self
                .accept_marker(handle, &table, true)
                .await
            {
                Err(error) if if_exists && error.kind() == ErrorKind::NotFound => Ok(Execution::nothing()),
                result => result,
            },
        }
    }

    async fn create_catalog(
        &self,
        handle: &StatementHandle,
        name: String,
        mode: CreateMode,
        options: CatalogOptions,
    ) -> Result<Execution> {
        let (if_not_exists, or_replace) = mode_flags(mode);
        let rights = self.access.rights(&handle.who).await?;
        if or_replace || external_catalogs::catalog(&**rights.view(), &name)?.is_none() {
            catalogs::check_destination(&rights, &name, &options)?;
            if self.stores.allows_ambient_credentials() {
                catalogs::check_machine_identity(&rights, &options)?;
            }
            let client = external::connect(&self.stores, &**rights.view(), &name, options.clone())?;
            drop(rights);
            client.check().await.map_err(|error| match error.kind() {
                // The cluster itself is available, so clients must not retry.
                ErrorKind::Unavailable => Error::invalid(error.message_with_context())
                    .hint("check ADDRESS, and that the catalog is running"),
                _ => error,
            })?;
        }
        let secrets = self.stores.seal_all(&secret_owner(&name), &options.secrets)?;
        let (params, writer) = (options.params, Uuid::new_v4());
        let create = CatalogCommand::Create { name, params, secrets, if_not_exists, or_replace, writer };
        self.proposer.command(handle, Command::Catalog(create)).await
    }

    async fn resolve_job(
        &self,
        handle: &StatementHandle,
        id: JobId,
        is_committed: bool,
    ) -> Result<Execution> {
        let view = self.replica.read().await?;
        let job =
            jobs::job(&*view, id)?.ok_or_else(|| Error::not_found(format!("job {id} does not exist")))?;
        let Some(table) = job.table.filter(|_| job.doubt().is_some()) else {
            return Err(Error::invalid(format!("job {id} is not in doubt: it is {}", job.phase.as_str())));
        };
        let (link, _) = require_link(&*view, table)?;
        drop(view);
        // All attempts have the same files.
        let attempt = link.open.filter(|_| is_committed).and_then(|open| open.attempts.last().copied());
        let step = CommitStep::Settle(Settlement::Resolved { is_committed });
        self.settle(
            handle,
            table,
            link.number + 1,
            step,
            attempt.map_or(LedgerEffect::None, LedgerEffect::Loaded),
        )
        .await
    }

    async fn accept_marker(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        clears_ledger: bool,
    ) -> Result<Execution> {
        let table = self.tables.resolve_table(&*self.replica.read().await?, handle, name).await?;
        let Some(table) = table.external else {
            let what = if clears_ledger { "CLEAR LOAD HISTORY" } else { "RESOLVE TABLE" };
            return Err(Error::not_supported(format!(
                "{what} on '{name}', which is not in an external catalog"
            ))
            .hint("TRUNCATE TABLE deletes the rows and the load history; FORCE = TRUE loads files again"));
        };
        let (link, writer) = self.tables.link(&table).await?;
        // The table is loaded after the state, so a commit in between makes the command fail.
        let marker = marker_of(table.refreshed().await?.metadata(), writer);
        if !clears_ledger && RestCatalog::new(&self.context()).recover(&link, writer, marker).await? {
            return Ok(Execution::nothing());
        }
        let effect = if clears_ledger { LedgerEffect::Cleared } else { LedgerEffect::None };
        self.settle(handle, link.table, link.number + 1, CommitStep::Accept { marker, clears_ledger }, effect)
            .await
    }

    /// Proposes the step, and writes its load record.
    async fn settle(
        &self,
        handle: &StatementHandle,
        table: TableId,
        number: u64,
        step: CommitStep,
        effect: LedgerEffect,
    ) -> Result<Execution> {
        self.proposer
            .command(handle, Command::Catalog(CatalogCommand::Commit { table, number, step }))
            .await?;
        let record = async {
            let (link, writer) = require_link(&*self.replica.read().await?, table)?;
            // A load may have committed since. Its record follows this one, and has the newer markers.
            let link = external_catalogs::Link { number, open: None, ..link };
            external_records::write_outcome(&self.context(), writer, &link, effect).await
        };
        if let Err(error) = record.await {
            tracing::warn!(%table, %error, "a load record was not written; create a backup");
        }
        Ok(Execution::nothing())
    }
}
