//! Namespaces and their properties.

use std::collections::BTreeMap;

use stevedore_access::{Needs, On, needs};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{CreateMode, Statement};
use stevedore_state::catalog::external::{self, ExternalCommand};
use stevedore_state::catalog::{self, Database};
use stevedore_state::command::Command;
use stevedore_state::view::ReadView;
use stevedore_tables::staging;
use stevedore_types::diagnostic::Code;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::{RestCatalog, after_change, check_new_name};

/// The property with the directory for a namespace's tables. It cannot be changed.
const LOCATION: &str = "location";

pub(super) fn existing(view: &dyn ReadView, name: &str) -> Result<Database> {
    catalog::database(view, name)?.ok_or_else(|| {
        Error::not_found(format!("database '{name}' does not exist")).diagnosed(Code::MISSING_DATABASE)
    })
}

impl RestCatalog {
    pub async fn list_namespaces(&self, handle: &StatementHandle) -> Result<Vec<String>> {
        let databases = catalog::databases(&*self.access.seen(&handle.who).await?)?;
        Ok(databases.into_iter().map(|database| database.name).collect())
    }

    pub async fn namespace_properties(
        &self,
        handle: &StatementHandle,
        name: &str,
    ) -> Result<BTreeMap<String, String>> {
        let seen = self.access.seen(&handle.who).await?;
        let properties = external::database_properties(&*seen, &existing(&*seen, name)?)?;
        self.with_location(name, properties)
    }

    /// Returns the properties of the new namespace.
    pub async fn create_namespace(
        &self,
        handle: &StatementHandle,
        name: &str,
        properties: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>> {
        check_new_name("namespace", name)?;
        let properties = self.without_location(name, properties)?;
        let needs = needs(&Statement::CreateDatabase { name: name.to_owned(), mode: CreateMode::Create });
        let command =
            ExternalCommand::CreateDatabase { name: name.to_owned(), properties: properties.clone() };
        self.change_namespace(handle, "CREATE NAMESPACE", (name, &needs), command).await?;
        self.context
            .replica
            .read()
            .await
            .and_then(|_| self.with_location(name, properties))
            .map_err(after_change)
    }

    pub async fn update_namespace(
        &self,
        handle: &StatementHandle,
        name: &str,
        updates: BTreeMap<String, String>,
        removals: Vec<String>,
    ) -> Result<()> {
        if removals.iter().any(|key| key == LOCATION) {
            return Err(fixed_location(name));
        }
        self.context.replica.read().await?;
        let updates = self.without_location(name, updates)?;
        let mut needs = Needs::default();
        needs.on(Privilege::Alter, On::Database(name.to_owned()));
        let command = ExternalCommand::SetDatabaseProperties { name: name.to_owned(), updates, removals };
        self.change_namespace(handle, "UPDATE NAMESPACE", (name, &needs), command).await
    }

    /// # Errors
    /// Conflict if it is not empty.
    pub async fn drop_namespace(&self, handle: &StatementHandle, name: &str) -> Result<()> {
        let needs = needs(&Statement::DropDatabase { name: name.to_owned(), if_exists: false });
        let command = ExternalCommand::DropEmptyDatabase { name: name.to_owned() };
        self.change_namespace(handle, "DROP NAMESPACE", (name, &needs), command).await
    }

    async fn change_namespace(
        &self,
        handle: &StatementHandle,
        action: &str,
        (name, needs): (&str, &Needs),
        command: ExternalCommand,
    ) -> Result<()> {
        let mut entry = self.catalog_entry(handle, action);
        entry.touch("database", name);
        let changed = async {
            let Some(change) = self.authorize_change(handle, needs, &mut entry).await? else { return Ok(()) };
            self.proposer.propose_once(&change.handle, Command::External(command)).await.map(drop)
        };
        let changed = changed.await;
        entry.end(changed)
    }

    /// As of the last read. For a database that does not exist, it is the directory that it gets if that is free.
    fn location(&self, name: &str) -> Result<String> {
        let (view, warehouse) = (self.context.replica.local(), self.context.stores.warehouse());
        match catalog::database(&*view, name)? {
            Some(database) => staging::database_location(&*view, warehouse, &database),
            None => Ok(warehouse.database_location(name)),
        }
    }

    fn with_location(
        &self,
        name: &str,
        mut properties: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>> {
        properties.insert(LOCATION.to_owned(), self.location(name)?);
        Ok(properties)
    }

    fn without_location(
        &self,
        name: &str,
        mut properties: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>> {
        match properties.remove(LOCATION) {
            Some(other) if other.trim_end_matches('/') != self.location(name)? => Err(fixed_location(name)),
            _ => Ok(properties),
        }
    }
}

fn fixed_location(name: &str) -> Error {
    Error::invalid(format!("the location of namespace '{name}' is always chosen by the catalog"))
        .hint("omit the property 'location'")
}
