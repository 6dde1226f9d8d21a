//! CREATE TABLE … FROM ICEBERG: adds an existing Iceberg table to the catalog, without copying its files.

use std::sync::Arc;

use iceberg::spec::TableMetadata;
use stevedore_access::warehouse_files::WarehouseFiles;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_database, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::proposal::Proposal;
use stevedore_cluster::replica::Replica;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::accounts::Rights;
use stevedore_state::catalog;
use stevedore_state::catalog::directories::RESERVED_DIRECTORIES;
use stevedore_state::catalog::external::{self, COMMENT, ExternalCommand};
use stevedore_state::catalog::imports::ImportCommand;
use stevedore_state::command::{Command, NewTable, TableContents};
use stevedore_tables::committer::Committer;
use stevedore_tables::stores::Stores;
use stevedore_tables::{scope, staging};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::statement_results::Proposer;

/// Adds existing Iceberg tables to the catalog.
pub(crate) struct TableRegistrar {
    pub(crate) replica: Replica,
    pub(crate) stores: Arc<Stores>,
    pub(crate) committer: Committer,
    pub(crate) proposer: Arc<Proposer>,
}

impl TableRegistrar {
    /// Returns the path in the warehouse of a table directory that a user has chosen.
    ///
    /// # Errors
    /// Invalid input if no table may be there.
    pub(crate) fn path_for_table(&self, location: &str) -> Result<String> {
        let path = self.stores.warehouse().store().path_of_uri(location.trim_end_matches('/'))?;
        // These characters have a meaning in the access policies of vended credentials.
        let is_plain = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && !segment.contains(|c: char| c.is_control() || "*?$'\"\\".contains(c))
        };
        // A later database of this name would have its tables inside, where they would be deleted as orphan files.
        let (first, rest) = path.split_once('/').ok_or_else(|| {
            Error::invalid(format!("'{location}' is not at least two levels below the warehouse"))
        })?;
        // A database may have such a name too. Its tables' directories end with a UUID.
        let has_uuid =
            rest.get(rest.len().saturating_sub(36)..).is_some_and(|end| Uuid::try_parse(end).is_ok());
        let is_reserved =
            RESERVED_DIRECTORIES.contains(&format!("{first}/").as_str()) && (rest.contains('/') || !has_uuid);
        if !path.split('/').all(is_plain) || is_reserved {
            return Err(Error::invalid(format!(
                "'{}' cannot be the directory of a table",
                location.escape_debug()
            )));
        }
        Ok(path)
    }

    /// Authorizes a table's files outside its directory, and returns the paths to record for them.
    async fn imports(
        &self,
        files: &WarehouseFiles,
        table: &TableMetadata,
        uuid: Uuid,
    ) -> Result<Vec<String>> {
        let store = self.stores.warehouse().store();
        let outside = self.committer.outside_files(store, table).await?;
        files.require_readable(&outside)?;
        if outside.is_empty() {
            return Ok(Vec::new());
        }
        let paths = scope::imports_of(&outside);
        scope::save_imports(store, uuid, &paths).await?;
        Ok(paths)
    }

    pub(crate) async fn register_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_not_exists: bool,
        location: &str,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, table);
        let view = self.replica.read().await?;
        existing_database(&*view, &database)?;
        match catalog::table(&*view, &database, &name)? {
            Some(_) if if_not_exists => return Ok(Execution::nothing()),
            Some(_) => {
                return Err(Error::already_exists(format!("table '{database}.{name}' already exists"))
                    .diagnosed(Code::EXISTING_TABLE));
            }
            None => {}
        }
        let store = self.stores.warehouse().store();
        let files = WarehouseFiles::new(Rights::of(view.clone(), &handle.who)?, store)?;
        files.require_readable(&store.path_of_uri(location).ok())?;
        let existing = self.committer.read_existing(store, location).await?;
        let path = self.path_for_table(existing.location())?;
        let directory = store.uri(&path);
        let neighbors = external::tables_at(&*view, &format!("{directory}/"))?;
        if neighbors.iter().any(|table| table.dropped_on_ms.is_none()) {
            return Err(external::directory_in_use(&directory));
        }
        files.require_directory(&path)?;
        staging::check_unreserved(store, &directory).await?;
        // Backups tell tables apart by their UUID, and keep dropped ones too.
        let is_known = external::has_uuid(&*view, existing.uuid())?;
        drop(view);
        let uuid = if is_known { Uuid::now_v7() } else { existing.uuid() };
        let paths = self.imports(&files, &existing, uuid).await?;
        let adopted = self.committer.adopt_table(store, &existing, location, (&directory, uuid)).await?;
        let metadata = &adopted.metadata;
        let table = NewTable {
            database,
            name,
            uuid,
            metadata_location: adopted.metadata_location.clone(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            comment: metadata.properties().get(COMMENT).cloned().unwrap_or_default(),
            transient: false,
            options: Default::default(),
            if_not_exists: false,
            or_replace: false,
            contents: TableContents {
                snapshot_id: metadata.current_snapshot_id(),
                num_rows: adopted.totals.rows(),
                data_size: adopted.totals.bytes,
            },
        };
        let command = match paths.is_empty() {
            true => Command::External(ExternalCommand::Register(table)),
            false => Command::Imports(ImportCommand::Register { table, paths }),
        };
        let proposal = self.proposer.submit_command(handle, command).await;
        if let Proposal::NotApplied(_) = proposal {
            self.committer.discard_files(&[adopted.metadata_location]).await;
        }
        proposal.into_result().map(|_| Execution::nothing())
    }
}
