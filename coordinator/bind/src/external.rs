//! Resolves table names in any catalog, and prepares external tables for loads.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::TableMetadataRef;
use stevedore_jobs::scheduler::external_commits::blocked;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_state::external_catalogs::{self, CatalogCommand, ExternalName, Link};
use stevedore_state::view::ReadView;
use stevedore_tables::catalog::{RestCatalog, TableCatalog, require_link};
use stevedore_tables::context::Context;
use stevedore_tables::external::{self, ExternalTable};
use stevedore_tables::rest_client::RestClient;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TableId;
use stevedore_types::quote::identifier;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::names::{existing_table, qualified};
use crate::session::handle::StatementHandle;

/// How long a load waits for the leader to settle a commit that is in doubt.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A table of any catalog.
pub struct ResolvedTable {
    /// That of an external table describes its current version, and has id 0 until the table is first loaded.
    record: Table,
    pub external: Option<ExternalTable>,
}

impl Deref for ResolvedTable {
    type Target = Table;

    fn deref(&self) -> &Table {
        &self.record
    }
}

impl ResolvedTable {
    pub fn external(view: &dyn ReadView, table: ExternalTable) -> Result<Self> {
        let metadata = table.metadata();
        let link = external_catalogs::link_by_uuid(view, metadata.uuid())?;
        let known = link.map(|link| catalog::table_by_id(view, link.table)).transpose()?.flatten();
        let record = Table {
            name: table.name.table.clone(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            snapshot_id: metadata.current_snapshot_id(),
            comment: metadata.properties().get(catalog::external::COMMENT).cloned().unwrap_or_default(),
            options: table.options(),
            ..known.unwrap_or_else(|| Table::external(TableId(0), metadata.uuid(), 0))
        };
        Ok(Self { record, external: Some(table) })
    }

    pub fn into_record(self) -> Table {
        self.record
    }
}

/// Returns `None` for a name in the cluster's own catalog.
pub fn external_name(
    view: &dyn ReadView,
    handle: &StatementHandle,
    name: &ObjectRef,
) -> Result<Option<ExternalName>> {
    let (database, table) = qualified(handle, name);
    let found = external_catalogs::split(view, &database)?;
    Ok(found.map(|(catalog, database)| ExternalName {
        catalog: catalog.name,
        database: database.to_owned(),
        table,
    }))
}

/// Finds tables and their metadata, in the built-in catalog and in external ones.
pub struct TableResolver {
    pub context: Context,
}

impl TableResolver {
    pub fn catalog_client(&self, name: &str) -> Result<Arc<RestClient>> {
        external::client(&self.context.stores, &*self.context.replica.local(), name)
    }

    /// Checks that a database of an external catalog exists.
    pub async fn require_external_database(&self, catalog: &str, database: &str) -> Result<()> {
        if self.catalog_client(catalog)?.has_database(database).await? {
            return Ok(());
        }
        Err(Error::not_found(format!("database '{catalog}.{database}' does not exist"))
            .diagnosed(Code::MISSING_DATABASE)
            .about(database)
            .hint(format!("SHOW DATABASES FROM {} lists them", identifier(catalog))))
    }

    /// Returns `None` for a name in the cluster's own catalog.
    pub async fn external_table(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        name: &ObjectRef,
    ) -> Result<Option<ExternalTable>> {
        let Some(name) = external_name(view, handle, name)? else { return Ok(None) };
        if handle.transaction.is_some() {
            return Err(Error::not_supported(format!("the external table '{name}' in a transaction"))
                .about(name.table)
                .hint("run the statement outside of BEGIN … COMMIT"));
        }
        ExternalTable::load(self.catalog_client(&name.catalog)?, name).await.map(Some)
    }

    pub async fn resolve_table(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        name: &ObjectRef,
    ) -> Result<ResolvedTable> {
        match self.external_table(view, handle, name).await? {
            Some(table) => ResolvedTable::external(view, table),
            None => Ok(ResolvedTable { record: existing_table(view, handle, name)?, external: None }),
        }
    }

    pub async fn metadata_of(&self, table: &ResolvedTable) -> Result<TableMetadataRef> {
        match &table.external {
            Some(external) => Ok(external.metadata().clone()),
            None => self.context.committer.load(&table.metadata_location).await,
        }
    }

    pub async fn schema_of(&self, table: &ResolvedTable) -> Result<TableSchema> {
        match &table.external {
            Some(external) => TableSchema::from_metadata(external.metadata())
                .map_err(|error| error.context(format!("table '{}'", external.name))),
            None => self.schema_of_table(table).await,
        }
    }

    /// Gives an external table a ledger under its current name. Also returns the cluster's writer id.
    pub async fn link(&self, table: &ExternalTable) -> Result<(Link, Uuid)> {
        let (uuid, name) = (table.metadata().uuid(), table.name.clone());
        let mut link = external_catalogs::link_by_uuid(&*self.context.replica.local(), uuid)?;
        if link.as_ref().is_none_or(|link| link.name != name) {
            self.context.replica.propose(Command::Catalog(CatalogCommand::Link { uuid, name })).await?;
            link = external_catalogs::link_by_uuid(&*self.context.replica.read().await?, uuid)?;
        }
        let link = link.ok_or_else(|| Error::internal(format!("table '{}' has no ledger", table.name)))?;
        require_link(&*self.context.replica.local(), link.table)
    }

    /// The record for a job that adds rows to the table. What would make the commit to an external table fail is reported
    /// here, before any file is read.
    pub async fn open_for_load(&self, table: ResolvedTable) -> Result<Table> {
        let Some(external) = table.external else { return Ok(table.record) };
        external.check_writable()?;
        for uri in [external.location(), &external.data_location()] {
            external.storage(&self.context.stores, uri).await?;
        }
        let (mut link, writer) = self.link(&external).await?;
        let timer = self.context.replica.timer();
        let deadline = timer.now() + DOUBT_TIMEOUT;
        while let Some(open) = link.open.as_ref().filter(|open| open.doubt.is_some()) {
            if timer.now() > deadline {
                return Err(blocked(&link, open));
            }
            timer.sleep(POLL_INTERVAL).await;
            (link, _) = require_link(&*self.context.replica.local(), link.table)?;
        }
        let is_expected = RestCatalog::is_expected(&link, writer, external.metadata());
        let record = ResolvedTable::external(&*self.context.replica.local(), external)?.record;
        if !is_expected {
            RestCatalog::new(&self.context).load(&record).await?;
        }
        Ok(record)
    }

    pub async fn schema_of_table(&self, table: &Table) -> Result<TableSchema> {
        TableSchema::from_metadata(&*self.context.committer.head(&table.metadata_location).await?)
    }
}
