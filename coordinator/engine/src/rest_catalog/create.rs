//! Stages new tables, and finds the table that a commit creates.

use std::sync::Arc;

use iceberg::TableCreation;
use iceberg::spec::TableMetadata;
use stevedore_access::{Needs, On};
use stevedore_bind::audited::user_of;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::{self, external};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::{ExternalCommit, staged_metadata};
use stevedore_tables::staging::{self, Reservation, Staging};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};

use super::{FileAccess, LoadedTable, RestCatalog, TableName, check_new_name, namespaces};

impl RestCatalog {
    /// Reserves a directory and stores the metadata of a new table, which a commit then adds to the catalog. Returns `None` if a
    /// request with the same idempotency key has created it.
    pub async fn stage_table(
        &self,
        handle: &StatementHandle,
        database: &str,
        mut table: TableCreation,
    ) -> Result<Option<LoadedTable>> {
        check_new_name("table", &table.name)?;
        let name = TableName { database: database.to_owned(), name: table.name.clone() };
        let mut needs = Needs::default();
        needs.on(Privilege::Create, On::DatabaseOf(name.object()));
        let mut entry = self.catalog_entry(handle, "STAGE TABLE");
        let staged = async {
            let Some(change) = self.authorize_change(handle, &needs, &mut entry).await? else {
                return Ok(None);
            };
            let view = &**change.rights.view();
            if catalog::table(view, database, &name.name)?.is_some() {
                return Err(name.taken());
            }
            table.location = Some(self.directory(view, &name, table.location.as_deref())?);
            let metadata = blocking(move || staged_metadata(table)).await??;
            self.reserve(handle, &name, &metadata).await?;
            let (metadata, metadata_location) = Staging(&self.context).save(metadata).await?;
            Ok(Some(LoadedTable {
                last_field_id: metadata.last_column_id(),
                metadata_location,
                metadata: metadata.into(),
                access: FileAccess::ReadWrite,
            }))
        };
        let staged = staged.await;
        entry.end(staged)
    }

    /// The empty table that a creating commit applies to. `None` if the commit has created it already.
    pub(super) async fn table_to_create(
        &self,
        handle: &StatementHandle,
        name: &TableName,
        commit: &Arc<ExternalCommit>,
    ) -> Result<Option<TableMetadata>> {
        check_new_name("table", &name.name)?;
        let staged = match commit.uuid() {
            Some(uuid) => Staging(&self.context).load(uuid, user_of(&handle.who)).await?,
            None => None,
        };
        let view = self.context.replica.read().await?;
        match (catalog::table(&*view, &name.database, &name.name)?, staged) {
            (Some(table), _) if Some(table.uuid) == commit.uuid() => Ok(None),
            (Some(_), _) => Err(name.taken()),
            (None, Some(staged)) => {
                self.directory(&*view, name, Some(staged.location())).map(|_| Some(staged))
            }
            (None, None) => {
                self.unstaged(handle, &*view, name, commit.clone()).await.map(Some).map_err(|error| {
                    match error.kind() {
                        ErrorKind::InvalidInput => error
                            .context(format!("table '{name}' was not staged"))
                            .hint("create it with stage-create first"),
                        _ => error,
                    }
                })
            }
        }
    }

    async fn unstaged(
        &self,
        handle: &StatementHandle,
        view: &dyn ReadView,
        name: &TableName,
        commit: Arc<ExternalCommit>,
    ) -> Result<TableMetadata> {
        let location = self.directory(view, name, commit.location())?;
        let metadata = blocking(move || commit.unstaged_metadata(&location)).await??;
        let metadata = metadata.ok_or_else(|| Error::invalid("the commit has no schema"))?;
        if external::has_uuid(view, metadata.uuid())? {
            return Err(Error::invalid(format!("the UUID {} is taken", metadata.uuid())));
        }
        self.reserve(handle, name, &metadata).await?;
        Ok(metadata)
    }

    /// The directory of a new table: one that the client has chosen, or else a unique one.
    fn directory(&self, view: &dyn ReadView, name: &TableName, chosen: Option<&str>) -> Result<String> {
        let (warehouse, database) =
            (self.context.stores.warehouse(), namespaces::existing(view, &name.database)?);
        let Some(chosen) = chosen else {
            return staging::table_location(view, warehouse, &database, &name.name);
        };
        let parent = staging::database_location(view, warehouse, &database)?;
        let hint = || format!("omit the location, or use an empty directory directly in '{parent}'");
        let directory =
            warehouse.store().uri(&self.registrar.path_for_table(chosen).map_err(|e| e.hint(hint()))?);
        if directory.rsplit_once('/').is_none_or(|(own, _)| own != parent) {
            return Err(
                Error::invalid(format!("'{chosen}' cannot be the location of a new table")).hint(hint())
            );
        }
        Ok(directory)
    }

    async fn reserve(&self, handle: &StatementHandle, name: &TableName, table: &TableMetadata) -> Result<()> {
        let (location, user) = (table.location().to_owned(), user_of(&handle.who).map(str::to_owned));
        Staging(&self.context).reserve(&Reservation { location, user, table: name.to_string() }).await
    }
}
