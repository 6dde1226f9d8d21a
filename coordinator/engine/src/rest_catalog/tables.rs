//! Lists, loads, registers, renames and drops tables.

use iceberg::spec::TableMetadataRef;
use stevedore_access::needs;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::Statement;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog::external::ExternalCommand;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_tables::committer::gc;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::{RestCatalog, TableName, after_change, check_new_name, namespaces};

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
