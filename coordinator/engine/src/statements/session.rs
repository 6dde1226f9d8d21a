//! Statements that change the session: USE, SET, UNSET and SET VARIABLE.

use futures::StreamExt;
use stevedore_bind::columns::system::is_virtual_database;
use stevedore_bind::execution::{Execution, SessionChange};
use stevedore_bind::names::existing_database;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings;
use stevedore_bind::session::variables::literal;
use stevedore_parser::ast::AnalyzedQuery;
use stevedore_state::accounts::Identity;
use stevedore_state::{catalog, external_catalogs};
use stevedore_types::{Error, Result};

use crate::core::Engine;

/// The maximum total size of a session's variables, in bytes.
const MAX_BYTES: usize = 64 << 10;

impl Engine {
    pub(crate) async fn use_database(&self, database: String) -> Result<Execution> {
        self.require_database(&database).await?;
        Ok(Execution::changing(SessionChange::Database(database)))
    }

    /// Also looks into external catalogs.
    pub(crate) async fn require_database(&self, database: &str) -> Result<()> {
        let view = self.replica.read().await?;
        match external_catalogs::split(&*view, database)? {
            Some((catalog, database)) => self.tables.require_external_database(&catalog.name, database).await,
            None => existing_database(&*view, database),
        }
    }

    /// SET and UNSET. A session stores only settings that have an effect.
    pub(crate) async fn change_settings(
        &self,
        handle: &StatementHandle,
        global: bool,
        mut changes: Vec<(String, Option<String>)>,
    ) -> Result<Execution> {
        for (name, value) in &changes {
            self.check_setting(&handle.who, name, value.as_deref()).await?;
        }
        changes.retain(|(name, _)| settings::is_known(name));
        if let (true, Some((name, _))) = (global, changes.first()) {
            return Err(Error::not_supported_yet(format!("a global value of the setting {name}"))
                .hint("SET without GLOBAL applies to the session"));
        }
        Ok(Execution::changing(SessionChange::Settings(changes)))
    }

    pub(crate) async fn set_variables(
        &self,
        handle: &StatementHandle,
        names: &[String],
        query: &AnalyzedQuery,
    ) -> Result<Execution> {
        let mut execution = Execution::from(self.run_query(handle, query, None).await?);
        let mut values = None;
        while let Some(batch) = execution.batches.next().await {
            let batch = batch?;
            if batch.num_rows() == 0 {
                continue;
            }
            if values.is_some() || batch.num_rows() > 1 {
                return Err(Error::invalid("the query of SET VARIABLE returned more than one row")
                    .hint("add LIMIT 1, or a condition that matches one row"));
            }
            let given = batch.num_columns();
            if given != names.len() {
                return Err(Error::invalid(format!(
                    "{} variables are listed, but the query returns {given} columns",
                    names.len()
                )));
            }
            let columns = names.iter().zip(batch.schema_ref().fields()).zip(batch.columns());
            let set = columns
                .map(|((name, field), array)| Ok((name.clone(), Some(literal(name, field, array)?))))
                .collect::<Result<Vec<_>>>()?;
            values = Some(set);
        }
        let Some(set) = values else {
            return Err(Error::invalid("the query of SET VARIABLE returned no rows"));
        };
        let kept = handle.variables.iter().filter(|(name, _)| !names.contains(name));
        let kept: usize = kept.map(|(name, value)| name.len() + value.len()).sum();
        let new: usize =
            set.iter().map(|(name, value)| name.len() + value.as_deref().map_or(0, str::len)).sum();
        if kept + new > MAX_BYTES {
            return Err(Error::exhausted(format!(
                "the variables of the session would take {} bytes; at most {MAX_BYTES} are allowed",
                kept + new
            ))
            .hint("UNSET VARIABLE frees space; use a table for larger data"));
        }
        Ok(Execution::changing(SessionChange::Variables(set)))
    }

    /// Whether a database exists and is visible to the user. An external catalog is not asked.
    ///
    /// # Errors
    /// Unauthenticated; unavailable.
    pub async fn has_database(&self, who: &Identity, name: &str) -> Result<bool> {
        if is_virtual_database(name) {
            return Ok(true);
        }
        let view = self.access.seen(who).await?;
        Ok(catalog::database(&*view, name)?.is_some() || external_catalogs::split(&*view, name)?.is_some())
    }

    /// Whether an external catalog exists and is visible to the user.
    pub async fn has_external_catalog(&self, who: &Identity, name: &str) -> Result<bool> {
        Ok(external_catalogs::catalog(&*self.access.seen(who).await?, name)?.is_some())
    }
}
