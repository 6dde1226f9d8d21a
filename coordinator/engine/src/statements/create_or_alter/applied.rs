//! Keeps the statement with which `stevedore apply` has last defined a table, pipe or stage, so that it can tell an edit of its script from a
//! change on the server. Both calls take that statement, and need its privileges.

use futures::future::BoxFuture;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{ObjectKind, Statement};
use stevedore_parser::stored_text::normalized;
use stevedore_state::applied_definitions::{DefinedObject, applied_definition};
use stevedore_state::command::Command;
use stevedore_state::{catalog, pipes};
use stevedore_types::{Error, Result};

use crate::core::Engine;

/// Which statement of an object is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefinitionRecord {
    Applied,
    /// See [`DefinedObject::Copied`].
    Copied,
}

impl DefinitionRecord {
    fn of(self, object: DefinedObject) -> DefinedObject {
        match self {
            Self::Applied => object,
            Self::Copied => DefinedObject::Copied(Box::new(object)),
        }
    }
}

impl Engine {
    pub fn applied_definition<'a>(
        &'a self,
        handle: &'a StatementHandle,
        record: DefinitionRecord,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            let Some(object) = self.existing_defined_object(handle).await? else { return Ok(None) };
            applied_definition(&*self.replica.read().await?, &record.of(object))
        })
    }

    pub fn record_definition<'a>(
        &'a self,
        handle: &'a StatementHandle,
        record: DefinitionRecord,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(object) = self.existing_defined_object(handle).await? else { return Ok(()) };
            let sql = match object {
                DefinedObject::Stage(_) => normalized(&stevedore_parser::mask_for_record(&handle.sql)),
                _ => normalized(&handle.sql),
            };
            let object = record.of(object);
            if applied_definition(&*self.replica.local(), &object)?.as_ref() != Some(&sql) {
                self.replica.propose(Command::RecordDefinition { object, sql }).await?;
            }
            Ok(())
        })
    }

    /// `None` if it does not exist, because then anybody who could create it would be authorized.
    async fn existing_defined_object(&self, handle: &StatementHandle) -> Result<Option<DefinedObject>> {
        let (statement, handle) = self.parsed(handle, &mut Entry::default()).await?;
        let has_secret = stevedore_parser::has_secret(&handle.sql);
        match statement.defined().filter(|_| matches!(statement, Statement::CreateOrAlter { .. })) {
            Some((ObjectKind::Table, table, _)) if !has_secret => {
                let (database, name) = qualified(&handle, &table);
                let exists = self.table_to_alter(&handle, &table, true).await?.is_some();
                Ok(exists.then_some(DefinedObject::Table { database, name }))
            }
            Some((ObjectKind::Pipe, pipe, _)) if !has_secret => {
                let found = pipes::pipe(&*self.replica.read().await?, &pipe.name)?;
                Ok(found.map(|pipe| DefinedObject::Pipe(pipe.name)))
            }
            Some((ObjectKind::Stage, stage, _)) => {
                let found = catalog::stage(&*self.replica.read().await?, &stage.name)?;
                Ok(found.map(|stage| DefinedObject::Stage(stage.name)))
            }
            _ => Err(Error::invalid(
                "only CREATE OR ALTER of a stage, or of a table or pipe without secrets, is recorded",
            )),
        }
    }
}
