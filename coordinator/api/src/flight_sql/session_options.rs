//! The actions `SetSessionOptions` and `GetSessionOptions`.

use std::collections::HashMap;

use stevedore_bind::columns::system::CATALOG;
use stevedore_bind::execution::SessionChange;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_state::external_catalogs::catalog_of_session;
use stevedore_types::{Error, ErrorKind, Result};
use tonic::metadata::MetadataMap;

use super::FlightSql;
use super::autocommit::TRANSACTION_ID;
use super::extensions::{
    GetSessionOptionsResult, OptionValue, SessionOptionValue, SetSessionOptionError,
    SetSessionOptionsRequest, SetSessionOptionsResult,
};
use super::notes::LAST_NOTES;
use crate::session_store::{SessionKey, SessionState};
use crate::sessions::ClientSession;

/// The name in SQL of the cluster's own catalog, and of the first database of every catalog.
const DEFAULT: &str = "default";
/// A read-only option: the effect of SET ROLE and SET SECONDARY ROLES, as JSON.
const ACTIVE_ROLES: &str = "active_roles";
const INVALID_VALUE: SetSessionOptionError = SetSessionOptionError { value: 2 };

impl FlightSql {
    pub(super) async fn set_options(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
        request: SetSessionOptionsRequest,
    ) -> Result<SetSessionOptionsResult> {
        let mut options = Vec::from_iter(request.session_options);
        // The schema is relative to the catalog.
        options.sort_by_key(|(name, _)| !name.eq_ignore_ascii_case("catalog"));
        let mut errors = HashMap::new();
        for (name, value) in options {
            let name = name.to_ascii_lowercase();
            let value = value.option_value.map(|value| value.to_text());
            let (session, state) = self.store.resume(metadata, caller).await?;
            match self.change_for_option(&session, &state, &name, value).await {
                Ok(change) => {
                    let apply = |state: &mut SessionState| {
                        state.apply(&change);
                        state.has_catalog_option |= name == "catalog";
                    };
                    self.store.change(SessionKey::from_session(&session), apply).await?;
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
                Err(_) => {
                    errors.insert(name, INVALID_VALUE);
                }
            }
        }
        Ok(SetSessionOptionsResult { errors })
    }

    async fn change_for_option(
        &self,
        session: &ClientSession,
        state: &SessionState,
        name: &str,
        value: Option<String>,
    ) -> Result<SessionChange> {
        let who = session.who();
        let (catalog, schema) = self.split_database(&session.database)?;
        let database = match (name, value.as_deref()) {
            // The schema stays, because drivers set the two options in any order.
            ("catalog", None | Some("" | DEFAULT | CATALOG)) => schema.to_owned(),
            ("catalog", Some(catalog)) => {
                if !self.engine.has_external_catalog(&who, catalog).await? {
                    return Err(Error::not_found(format!("catalog '{catalog}' does not exist")));
                }
                format!("{catalog}.{schema}")
            }
            ("schema" | "database", Some(schema)) => {
                let is_relative = state.has_catalog_option && self.split_database(schema)?.0.is_none();
                let database = match catalog {
                    Some(catalog) if is_relative => format!("{catalog}.{schema}"),
                    _ => schema.to_owned(),
                };
                // The protocol's error has no text in which a hint could point out the case.
                let folded = database.to_lowercase();
                if self.engine.has_database(&who, &database).await? {
                    database
                } else if self.engine.has_database(&who, &folded).await? {
                    folded
                } else {
                    return Err(Error::not_found(format!("database '{database}' does not exist")));
                }
            }
            _ => {
                self.engine.check_setting(&who, name, value.as_deref()).await?;
                let value = value.filter(|_| self.engine.has_effect(name));
                return Ok(SessionChange::Settings(vec![(name.to_owned(), value)]));
            }
        };
        Ok(SessionChange::Database(database))
    }

    pub(super) async fn get_options(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> Result<GetSessionOptionsResult> {
        let (session, state) = self.store.resume(metadata, caller).await?;
        let (catalog, schema) = match state.has_catalog_option {
            true => self.split_database(&session.database)?,
            false => (None, session.database.as_str()),
        };
        let mut options = session.settings.clone();
        options.insert("catalog".to_owned(), catalog.unwrap_or(CATALOG).to_owned());
        options.insert("schema".to_owned(), schema.to_owned());
        options.insert(ACTIVE_ROLES.to_owned(), serde_json::json!(session.roles).to_string());
        let notes = self.sessions.notes(&session.id);
        if !notes.is_empty() {
            options.insert(LAST_NOTES.to_owned(), serde_json::json!(notes).to_string());
        }
        if let Some(transaction) = self.local_transaction(&session.id)? {
            options.insert(TRANSACTION_ID.to_owned(), transaction.id.to_string());
        }
        let encode =
            |(name, text)| (name, SessionOptionValue { option_value: Some(OptionValue::String(text)) });
        Ok(GetSessionOptionsResult { session_options: options.into_iter().map(encode).collect() })
    }

    /// Splits a session's database into its external catalog, if any, and its name there.
    fn split_database<'a>(&self, database: &'a str) -> Result<(Option<&'a str>, &'a str)> {
        let catalog = catalog_of_session(&*self.engine.replica().local(), database)?;
        Ok((catalog, catalog.map_or(database, |catalog| &database[catalog.len() + 1..])))
    }
}
