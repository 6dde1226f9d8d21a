//! CREATE DATABASE, CREATE TABLE and ALTER TABLE in an external catalog.

use std::collections::BTreeMap;

use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{CreateMode, CreateTable};
use stevedore_state::catalog::external::COMMENT;
use stevedore_state::external_catalogs::ExternalName;
use stevedore_tables::committer::options::{
    ALLOW_FORMAT_UPGRADE, AUTO_OPTIMIZE, MAX_SNAPSHOTS, RETENTION_HOURS, as_properties,
};
use stevedore_tables::external::ExternalTable;
use stevedore_types::diagnostic::Code;
use stevedore_types::schema::Column;
use stevedore_types::{Error, ErrorKind, Result};

use super::alter_table::TableEdit;
use super::create_table::definition;
use crate::core::Engine;

const MAX_CONFLICTS: u32 = 10;

fn unsupported(what: &str) -> Error {
    Error::not_supported(format!("{what} in an external catalog"))
}

pub(super) fn is_maintenance_option(name: &str) -> bool {
    [AUTO_OPTIMIZE, RETENTION_HOURS, MAX_SNAPSHOTS].contains(&name)
}

pub(super) fn check_options(options: &BTreeMap<String, String>) -> Result<()> {
    match options.keys().find(|name| is_maintenance_option(name) || *name == ALLOW_FORMAT_UPGRADE) {
        Some(name) => {
            Err(unsupported(&format!("option {name}")).hint("the catalog's owner maintains its tables"))
        }
        None => Ok(()),
    }
}

pub(super) fn check_definition(create: &CreateTable, options: &BTreeMap<String, String>) -> Result<()> {
    if create.mode == CreateMode::OrReplace {
        return Err(unsupported("CREATE OR REPLACE TABLE").hint("run DROP TABLE, and then CREATE TABLE"));
    }
    if !create.cluster_by.is_empty() {
        return Err(unsupported("CLUSTER BY"));
    }
    if create.transient {
        return Err(unsupported("CREATE TRANSIENT TABLE"));
    }
    check_options(options)
}

impl Engine {
    pub(super) async fn create_external_database(
        &self,
        catalog: &str,
        database: &str,
        mode: CreateMode,
    ) -> Result<Execution> {
        if mode == CreateMode::OrReplace {
            return Err(unsupported("CREATE OR REPLACE DATABASE"));
        }
        let client = self.tables.catalog_client(catalog)?;
        let is_new = !client.has_database(database).await?
            && match client.create_database(database).await {
                Ok(()) => true,
                // Either the response was lost, or another client came first.
                Err(error) if client.has_database(database).await? => error.kind() != ErrorKind::Conflict,
                Err(error) => return Err(error.context(format!("creating database '{catalog}.{database}'"))),
            };
        if is_new || mode == CreateMode::IfNotExists {
            return Ok(Execution::nothing());
        }
        Err(Error::already_exists(format!("database '{catalog}.{database}' already exists"))
            .diagnosed(Code::EXISTING_DATABASE)
            .about(database))
    }

    /// # Errors
    /// Already exists, even with IF NOT EXISTS, unless an earlier run of the statement has created the table.
    pub(super) async fn create_external_table(
        &self,
        handle: &StatementHandle,
        name: ExternalName,
        create: &CreateTable,
        columns: Vec<Column>,
    ) -> Result<ExternalTable> {
        let (mut new, options) = definition(create, columns)?;
        check_definition(create, &options)?;
        new.properties = as_properties(&options);
        new.properties.extend(create.comment.clone().map(|comment| (COMMENT.to_owned(), comment)));
        self.add_constraints(handle, create, &mut new).await?;
        self.tables.require_external_database(&name.catalog, &name.database).await?;
        match ExternalTable::create(self.tables.catalog_client(&name.catalog)?, name, new, handle.id).await? {
            (table, true) => Ok(table),
            (table, false) => Err(Error::already_exists(format!("table '{}' already exists", table.name))
                .diagnosed(Code::EXISTING_TABLE)
                .about(table.name.table)),
        }
    }

    pub(super) async fn alter_external_table(
        &self,
        mut table: ExternalTable,
        edit: TableEdit,
    ) -> Result<Execution> {
        table.check_writable()?;
        for _ in 0..MAX_CONFLICTS {
            let committer = table.committer(&self.stores, &self.committer).await?;
            match table.alter(edit.plan(&committer, table.metadata(), 0).await?).await? {
                Ok(_) => return Ok(Execution::nothing()),
                Err(newer) => table = newer,
            }
        }
        Err(Error::conflict(format!("table '{}' changes too often", table.name)).retryable(true))
    }
}
