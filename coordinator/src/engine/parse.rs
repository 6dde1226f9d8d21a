//! Parses a handle's text into a checked statement, with the settings that apply to it.

use stevedore_sql::ast::Statement;
use stevedore_state::accounts::Identity;
use stevedore_state::worker_groups::require_worker_group;
use stevedore_types::Result;
use stevedore_types::worker_group::WorkerGroup;

use super::core::Engine;
use super::session::handle::StatementHandle;
use super::session::identity::IDENTIFY_AS;
use super::session::settings::{self, WAREHOUSE};
use crate::security::audit::Entry;

impl Engine {
    /// Parses and authorizes a handle's statement. Also returns the handle with the statement's own settings applied. Fills in
    /// the audit log entry along the way.
    pub(super) async fn parsed(
        &self,
        handle: &StatementHandle,
        entry: &mut Entry,
    ) -> Result<(Statement, StatementHandle)> {
        let mut handle = handle.clone();
        let parse = |handle: &StatementHandle| {
            stevedore_sql::parse_in(&handle.sql, &handle.variables, &handle.facts())
        };
        let statement = parse(&handle)?;
        entry.action(statement.name());
        if let Some(error) = statement.unsupported() {
            return Err(error);
        }
        entry.is_statement();
        let statement = match statement {
            Statement::WithSettings { settings, statement } => {
                let names_identity = settings.iter().any(|(name, _)| name == IDENTIFY_AS);
                for (name, value) in settings {
                    self.check_setting(&handle.who, &name, Some(&value)).await?;
                    handle.settings.insert(name, value);
                }
                // Parse again, because `version()` was evaluated before the statement's own settings were known.
                match names_identity.then(|| parse(&handle)).transpose()? {
                    Some(Statement::WithSettings { statement, .. }) => *statement,
                    _ => *statement,
                }
            }
            statement => statement,
        };
        let mut statement = self.authorized(&mut handle, statement, entry).await?;
        let state = self.replica.local();
        stevedore_sql::view::expand(&mut statement, &|name| self.query_of_view(&state, &handle, name))?;
        Ok((statement, handle))
    }

    /// Checks that a session may use this setting and value.
    ///
    /// # Errors
    /// Invalid input that names the setting and the allowed values; not found, for a warehouse that does not exist.
    pub async fn check_setting(&self, who: &Identity, name: &str, value: Option<&str>) -> Result<()> {
        settings::check(name, value)?;
        match value {
            Some(value) if name == WAREHOUSE => {
                require_worker_group(&*self.seen(who).await?, &WorkerGroup::parse(value)?)
            }
            _ => Ok(()),
        }
    }

    /// Whether a setting has an effect here, and not only in Databend.
    pub fn has_effect(&self, name: &str) -> bool {
        settings::is_known(name)
    }
}
