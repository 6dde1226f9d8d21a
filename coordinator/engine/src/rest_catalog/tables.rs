//! Lists, loads, stages, registers, renames and drops tables.

use futures::StreamExt;
use iceberg::TableCreation;
use iceberg::spec::TableMetadataRef;
use stevedore_parser::ast::Statement;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog::external::{self, ExternalCommand};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_storage::ListOptions;
use stevedore_tables::committer::gc;
use stevedore_types::diagnostic::Code;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{Authorized, RestCatalog, TableName, after_change, check_new_name, namespaces};
use crate::access::{Needs, On, needs};
use crate::session::handle::StatementHandle;

/// What a user may do with the files of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileAccess {
    None,
    Read,
    ReadWrite,
}

impl FileAccess {
    /// Writers read manifests, which contain values, so every access needs SELECT.
    fn of(rights: &Rights, table: &Table) -> Result<Self> {
        let may = |privilege| rights.may(privilege, &Object::Table(table.id));
        Ok(match may(Privilege::Select)? {
            false => Self::None,
            true if may(Privilege::Insert)? || may(Privilege::Update)? || may(Privilege::Delete)? => {
                Self::ReadWrite
            }
            true => Self::Read,
        })
    }
}

#[derive(Debug, Clone)]
pub struct LoadedTable {
    pub metadata_location: String,
    pub metadata: TableMetadataRef,
    /// Includes the ids that loads have reserved, so that a client's new column gets a free one.
    pub last_field_id: i32,
    pub access: FileAccess,
}

impl RestCatalog {
    pub async fn list_catalog_tables(&self, handle: &StatementHandle, database: &str) -> Result<Vec<String>> {
        let seen = self.access.seen(&handle.who).await?;
        let tables = catalog::tables(&*seen, namespaces::existing(&*seen, database)?.id)?;
        Ok(tables.into_iter().map(|table| table.name).collect())
    }

    /// # Errors
    /// Not found, unless the user has a privilege on the table.
    pub async fn check_table_exists(&self, handle: &StatementHandle, name: &TableName) -> Result<()> {
        name.resolve(&self.access.rights(&handle.who).await?).map(drop)
    }

    pub async fn load_table(&self, handle: &StatementHandle, name: &TableName) -> Result<LoadedTable> {
        let rights = self.access.rights(&handle.who).await?;
        // Clients try names, so only tables that exist are recorded.
        let table = name.resolve(&rights)?;
        let mut entry = self.catalog_entry(handle, "LOAD TABLE");
        entry.role(rights.current_role());
        entry.touch("table", &name.to_string());
        entry.end(self.loaded(&rights, table).await)
    }

    async fn loaded(&self, rights: &Rights, table: Table) -> Result<LoadedTable> {
        let metadata = self.context.committer.load(&table.metadata_location).await?;
        Ok(LoadedTable {
            access: FileAccess::of(rights, &table)?,
            last_field_id: metadata.last_column_id().max(table.last_field_id),
            metadata_location: table.metadata_location,
            metadata,
        })
    }

    /// Loads a table that the request has created or changed.
    pub async fn load_changed(&self, handle: &StatementHandle, name: &TableName) -> Result<LoadedTable> {
        let load = async {
            let rights = self.access.rights(&handle.who).await?;
            self.loaded(&rights, name.resolve(&rights)?).await
        };
        load.await.map_err(after_change)
    }

    /// Writes the metadata of a new table, which a commit then adds to the catalog. Returns `None` if a request with the same
    /// idempotency key has created it.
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
            let Some(Authorized { rights, .. }) = self.authorize_change(handle, &needs, &mut entry).await?
            else {
                return Ok(None);
            };
            namespaces::existing(&**rights.view(), database)?;
            if catalog::table(&**rights.view(), database, &name.name)?.is_some() {
                return Err(Error::already_exists(format!("table '{name}' already exists"))
                    .diagnosed(Code::EXISTING_TABLE));
            }
            table.location = Some(match &table.location {
                Some(location) => self.free_directory(&rights, database, location).await?,
                None => self.context.stores.warehouse().table_location(database, &name.name, Uuid::now_v7()),
            });
            let warehouse = self.context.stores.warehouse();
            let (metadata, metadata_location) =
                self.context.committer.stage_table(warehouse.store(), table).await?;
            warehouse.create_table_directories(metadata.location()).await?;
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

    /// Checks a location that a client has chosen. The table's owner gets access to everything there.
    async fn free_directory(&self, rights: &Rights, database: &str, location: &str) -> Result<String> {
        let warehouse = self.context.stores.warehouse();
        let parent = warehouse.database_location(database);
        let hint = || format!("omit the location, or use an empty directory directly in '{parent}'");
        let path = self.registrar.path_for_table(location).map_err(|e| e.hint(hint()))?;
        let directory = warehouse.store().uri(&path);
        let is_free = directory.rsplit_once('/').is_some_and(|(own, _)| own == parent)
            && external::tables_at(&**rights.view(), &format!("{directory}/"))?.is_empty()
            && warehouse
                .store()
                .list(&format!("{path}/"), ListOptions::default())
                .next()
                .await
                .transpose()?
                .is_none();
        if !is_free {
            return Err(
                Error::invalid(format!("'{location}' cannot be the location of a new table")).hint(hint())
            );
        }
        Ok(directory)
    }

    pub async fn register_catalog_table(
        &self,
        handle: &StatementHandle,
        name: &TableName,
        location: &str,
    ) -> Result<()> {
        check_new_name("table", &name.name)?;
        let statement = Statement::RegisterTable {
            table: name.object(),
            if_not_exists: false,
            metadata_location: String::new(),
        };
        let mut entry = self.catalog_entry(handle, "REGISTER TABLE");
        let registered = async {
            let Some(change) = self.authorize_change(handle, &needs(&statement), &mut entry).await? else {
                return Ok(());
            };
            self.registrar.register_table(&change.handle, &name.object(), false, location).await.map(drop)
        };
        let registered = registered.await;
        entry.end(registered)
    }

    pub async fn rename_catalog_table(
        &self,
        handle: &StatementHandle,
        from: &TableName,
        to: &TableName,
    ) -> Result<()> {
        check_new_name("table", &to.name)?;
        let needs =
            needs(&Statement::RenameTable { table: from.object(), if_exists: false, to: to.object() });
        let mut entry = self.catalog_entry(handle, "RENAME TABLE");
        let renamed = async {
            let Some(change) = self.authorize_change(handle, &needs, &mut entry).await? else {
                return Ok(());
            };
            from.resolve(&change.rights)?;
            let (TableName { database, name }, to) = (from.clone(), to.clone());
            let command =
                Command::RenameTable { database, name, new_database: to.database, new_name: to.name };
            self.proposer.propose_once(&change.handle, command).await.map(drop)
        };
        let renamed = renamed.await;
        entry.end(renamed)
    }

    /// With `purge`, also deletes the table's directory.
    pub async fn drop_catalog_table(
        &self,
        handle: &StatementHandle,
        name: &TableName,
        purge: bool,
    ) -> Result<()> {
        let needs = needs(&Statement::DropTable { table: name.object(), if_exists: false });
        let mut entry = self.catalog_entry(handle, if purge { "PURGE TABLE" } else { "DROP TABLE" });
        let dropped = async {
            let Some(change) = self.authorize_change(handle, &needs, &mut entry).await? else {
                return Ok(());
            };
            let table = name.resolve(&change.rights)?;
            let command = match purge {
                true => Command::External(ExternalCommand::Purge { table: table.id }),
                false => {
                    Command::DropTable { database: name.database.clone(), name: table.name, if_exists: false }
                }
            };
            self.proposer.propose_once(&change.handle, command).await?;
            if purge {
                let location = &table.metadata_location;
                let store = self.context.stores.table_store(location);
                if let Err(error) = gc::purge(&self.context.committer, &store, location).await {
                    tracing::warn!(location, %error, "files of a purged table were not deleted");
                }
            }
            Ok(())
        };
        let dropped = dropped.await;
        entry.end(dropped)
    }
}
