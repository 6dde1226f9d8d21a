//! Databases and file formats: CREATE and DROP.

use stevedore_bind::execution::Execution;
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::CreateMode;
use stevedore_state::command::Command;
use stevedore_state::external_catalogs;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use crate::core::Engine;

impl Engine {
    pub(crate) async fn create_database(
        &self,
        handle: &StatementHandle,
        name: String,
        mode: CreateMode,
    ) -> Result<Execution> {
        if let Some((catalog, database)) = external_catalogs::split(&*self.replica.local(), &name)? {
            return self.create_external_database(&catalog.name, database, mode).await;
        }
        let (if_not_exists, or_replace) = mode_flags(mode);
        let command = Command::CreateDatabase { name, if_not_exists, or_replace, comment: String::new() };
        self.proposer.command(handle, command).await
    }

    pub(crate) async fn create_file_format(
        &self,
        handle: &StatementHandle,
        name: String,
        mode: CreateMode,
        format: FileFormat,
    ) -> Result<Execution> {
        if FormatKind::is_reserved_name(&name) {
            return Err(Error::already_exists(format!("file format '{name}' is built in"))
                .hint("choose another name"));
        }
        let (if_not_exists, or_replace) = mode_flags(mode);
        self.proposer
            .command(handle, Command::CreateFileFormat { name, format, if_not_exists, or_replace })
            .await
    }

    pub(crate) async fn drop_file_format(
        &self,
        handle: &StatementHandle,
        name: String,
        if_exists: bool,
    ) -> Result<Execution> {
        if FormatKind::is_reserved_name(&name) {
            return Err(Error::invalid(format!("file format '{name}' is built in and cannot be dropped")));
        }
        self.proposer.command(handle, Command::DropFileFormat { name, if_exists }).await
    }
}
