//! Keeps the statement with which `stevedore apply` has last defined a table or pipe, so that it can tell an edit of its script from a
//! change on the server. Both calls take that statement, and need its privileges.

use futures::future::BoxFuture;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{ObjectKind, Statement};
use stevedore_parser::stored_text::normalized;
use stevedore_state::applied_definitions::{DefinedObject, applied_definition};
use stevedore_state::command::Command;
use stevedore_state::pipes;
use stevedore_types::{Error, Result, drift};

use crate::core::Engine;

#[doc(hidden)]
impl Engine {
    pub fn applied_definition<'a>(
        &'a self,
        handle: &'a StatementHandle,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            let Some(object) = self.existing_defined_object(handle).await? else { return Ok(None) };
            applied_definition(&*self.replica.read().await?, &object)
        })
    }

    pub fn record_definition<'a>(&'a self, handle: &'a StatementHandle) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.replica.require_level(drift::LEVEL, "keeping changes that were made on the server")?;
            let Some(object) = self.existing_defined_object(handle).await? else { return Ok(()) };
            let sql = normalized(&handle.sql);
            if applied_definition(&*self.replica.local(), &object)?.as_ref() != Some(&sql) {
                self.replica.propose(Command::RecordDefinition { object, sql }).await?;
            }
            Ok(())
        })
    }

    /// `None` if it does not exist, because then anybody who could create it would be authorized.
    async fn existing_defined_object(&self, handle: &StatementHandle) -> Result<Option<DefinedObject>> {
        let (statement, handle) = self.parsed(handle, &mut Entry::default()).await?;
        let is_definition = matches!(statement, Statement::CreateOrAlter { .. })
            && !stevedore_parser::has_secret(&handle.sql);
        match statement.defined().filter(|_| is_definition) {
            Some((ObjectKind::Table, table, _)) => {
                let (database, name) = qualified(&handle, &table);
                let exists = self.table_to_alter(&handle, &table, true).await?.is_some();
                Ok(exists.then_some(DefinedObject::Table { database, name }))
            }
            Some((ObjectKind::Pipe, pipe, _)) => {
                let found = pipes::pipe(&*self.replica.read().await?, &pipe.name)?;
                Ok(found.map(|pipe| DefinedObject::Pipe(pipe.name)))
            }
            _ => Err(Error::invalid(
                "only CREATE OR ALTER of a table or pipe is recorded, and only without secrets",
            )),
        }
    }
}
