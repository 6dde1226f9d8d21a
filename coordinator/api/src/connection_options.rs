//! The options that a client sends as headers with every call. JDBC does so for the parameters of its URL.

use std::collections::BTreeMap;

use serde::Deserialize;
use stevedore_bind::session::settings::WAREHOUSE;
use stevedore_state::accounts::ActiveRoles;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;

/// The header with the roles and settings, as JSON, that a load inherits from the session of its parent process.
pub const INHERITED_SESSION: &str = "x-stevedore-inherited-session";

/// None of it is trusted: the caller validates the settings, and roles apply only if the user has them.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ConnectionOptions {
    #[serde(skip)]
    pub(crate) database: Option<String>,
    pub(crate) roles: ActiveRoles,
    pub(crate) settings: BTreeMap<String, String>,
}

impl ConnectionOptions {
    pub(crate) fn from_headers(metadata: &MetadataMap) -> Result<Self> {
        let mut options = Self::inherited(metadata)?;
        // Flight SQL calls our databases schemas, so a tool that sends both means the catalog by `database`.
        options.database = text_header(metadata, "schema")?.or(text_header(metadata, "database")?);
        for name in ["timezone", WAREHOUSE] {
            if let Some(value) = text_header(metadata, name)? {
                options.settings.insert(name.to_owned(), value);
            }
        }
        Ok(options)
    }

    /// Only the options in [`INHERITED_SESSION`].
    pub(crate) fn inherited(metadata: &MetadataMap) -> Result<Self> {
        let Some(json) = text_header(metadata, INHERITED_SESSION)? else { return Ok(Self::default()) };
        serde_json::from_str(&json).map_err(|e| Error::invalid(format!("header {INHERITED_SESSION}: {e}")))
    }
}

/// An empty header counts as absent.
pub(crate) fn text_header(metadata: &MetadataMap, name: &str) -> Result<Option<String>> {
    let Some(value) = metadata.get(name).filter(|value| !value.is_empty()) else { return Ok(None) };
    let text =
        value.to_str().map_err(|_| Error::invalid(format!("header {name} must be printable ASCII")))?;
    Ok(Some(text.to_owned()))
}
