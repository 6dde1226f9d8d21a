//! Parses a handle's text into a checked statement, with the settings that apply to it.

use std::collections::BTreeSet;

use stevedore_bind::change_table;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::identity::IDENTIFY_AS;
use stevedore_bind::session::settings::{self, WAREHOUSE};
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::Statement;
use stevedore_parser::session::Session;
use stevedore_state::accounts::Identity;
use stevedore_state::external_catalogs;
use stevedore_state::worker_groups::require_worker_group;
use stevedore_types::spellings::NO_SCHEMAS;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::core::Engine;

impl Engine {
    /// Parses and authorizes a handle's statement. Also returns the handle with the statement's own settings applied. Fills in
    /// the audit log entry along the way.
    pub(crate) async fn parsed(
        &self,
        handle: &StatementHandle,
        entry: &mut Entry,
    ) -> Result<(Statement, StatementHandle)> {
        let mut handle = handle.clone();
        if handle.database.contains('.') {
            // The catalog may have been created through another coordinator.
            handle.state(&self.replica).await?;
        }
        let (statement, catalogs) = self.parse(&handle)?;
        entry.action(statement.name());
        if let Some(error) = statement.unsupported() {
            return Err(error);
        }
        entry.is_statement();
        let mut statement = match statement {
            Statement::WithSettings { settings, statement } => {
                let names_identity = settings.iter().any(|(name, _)| name == IDENTIFY_AS);
                for (name, value) in settings {
                    self.check_setting(&handle.who, &name, Some(&value)).await?;
                    handle.settings.insert(name, value);
                }
                // Parse again, because `version()` was evaluated before the statement's own settings were known.
                match names_identity.then(|| self.parse(&handle)).transpose()? {
                    Some((Statement::WithSettings { statement, .. }, _)) => *statement,
                    _ => *statement,
                }
            }
            statement => statement,
        };
        if !catalogs.is_empty() {
            let seen = self.access.seen(&handle.who).await?;
            for name in catalogs {
                external_catalogs::require_catalog(&*seen, &name).map_err(|error| {
                    // Not a missing table, which IF EXISTS and clients would take it for.
                    let error = Error::invalid(error.message()).about(name);
                    let error = error.hint(format!("SHOW CATALOGS lists them; {NO_SCHEMAS}"));
                    stevedore_bind::name_errors::with_name_position(error, &handle)
                })?;
            }
        }
        change_table::resolve(&self.replica, &handle, &mut statement).await?;
        let mut statement = self.access.authorized(&mut handle, statement, entry).await?;
        let state = self.replica.local();
        stevedore_parser::view::expand(&mut statement, &|name| {
            self.access.query_of_view(&state, &handle, name)
        })?;
        Ok((statement, handle))
    }

    /// Parses a handle's statement in its session's catalog. Also returns the external catalogs that it names.
    pub fn parse(&self, handle: &StatementHandle) -> Result<(Statement, BTreeSet<String>)> {
        let catalog = external_catalogs::catalog_of_session(&*self.replica.local(), &handle.database)?;
        let facts = match catalog {
            Some(catalog) => {
                Session { catalog, database: &handle.database[catalog.len() + 1..], ..handle.facts() }
            }
            None => handle.facts(),
        };
        stevedore_parser::parse_in_catalog(&handle.sql, &handle.variables, &facts, catalog)
    }

    /// Checks that a client binds exactly one value to each parameter. The execution reports an invalid statement.
    pub fn check_bound_values(&self, handle: &StatementHandle, values: usize) -> Result<()> {
        let Ok((statement, _)) = self.parse(handle) else { return Ok(()) };
        let parameters = statement.parameters();
        if values == parameters {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "wrong number of parameters: the statement has {parameters}, but the client has bound {values}"
        ))
        .hint("bind one value to each ?; in Python, write a single value as [value]"))
    }

    /// Checks that a session may use this setting and value.
    ///
    /// # Errors
    /// Invalid input that names the setting and the allowed values; not found, for a warehouse that does not exist.
    pub async fn check_setting(&self, who: &Identity, name: &str, value: Option<&str>) -> Result<()> {
        settings::check(name, value)?;
        match value {
            Some(value) if name == WAREHOUSE => {
                require_worker_group(&*self.access.seen(who).await?, &WorkerGroup::parse(value)?)
            }
            _ => Ok(()),
        }
    }

    /// Whether a setting has an effect here, and not only in Databend.
    pub fn has_effect(&self, name: &str) -> bool {
        settings::is_known(name)
    }
}
