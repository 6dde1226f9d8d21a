//! References to locations, connections and file formats in statements.

use std::fmt;

use serde::{Deserialize, Serialize};
use stevedore_types::file_format::FileFormat;
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;

use crate::connection::StoreOptions;

/// Where files are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocationRef {
    /// `@name[/path]`.
    Stage {
        /// The normalised stage name.
        name: String,
        /// The text after `@name/`. It is a directory if it is empty or ends in a slash, and a plain prefix otherwise.
        path: String,
    },
    /// `@~[/path]`: the user's own stage.
    UserStage {
        /// The text after `@~/`, interpreted as for a named stage.
        path: String,
    },
    /// `'scheme://…' [CONNECTION = (…)]`.
    Uri {
        /// As written.
        url: String,
        /// Credentials.
        connection: Option<ConnectionRef>,
    },
}

impl LocationRef {
    /// What follows the stage, or the bucket or host of the URL.
    pub fn path(&self) -> &str {
        match self {
            Self::Stage { path, .. } | Self::UserStage { path } => path,
            Self::Uri { url, .. } => url.splitn(4, '/').nth(3).unwrap_or_default(),
        }
    }
}

impl fmt::Display for LocationRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stage { name, path } if path.is_empty() => write!(f, "@{name}"),
            Self::Stage { name, path } => write!(f, "@{name}/{path}"),
            Self::UserStage { path } if path.is_empty() => f.write_str("@~"),
            Self::UserStage { path } => write!(f, "@~/{path}"),
            Self::Uri { url, .. } => write!(f, "'{url}'"),
        }
    }
}

/// The credentials for a URI. The URI's scheme determines the storage type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionRef {
    /// CONNECTION_NAME: the named connection must have this type.
    Named {
        /// The normalised connection name.
        name: String,
        /// The storage type that the URI's scheme requires.
        storage_type: StoreKind,
    },
    /// Options given in the statement.
    Inline(StoreOptions),
}

/// Credentials for a statement that does not determine the storage type (ALTER STAGE SET CONNECTION).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionSpec {
    /// CONNECTION_NAME.
    Named(String),
    /// Options that must still be validated with [`StoreOptions::from_pairs`].
    Inline(Vec<(String, Secret<String>)>),
}

/// FILE_FORMAT.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileFormatRef {
    /// FORMAT_NAME, normalised. Built-in formats are named after their types.
    Named(String),
    /// TYPE and options.
    Inline(Box<FileFormat>),
}
