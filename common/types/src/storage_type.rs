//! The released types that describe a store. Our own code uses [`StoreKind`], which can gain variants.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::store_kind::{Authority, StoreKind};

/// A kind of store, by protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageType {
    /// S3 and compatible stores.
    S3,
    /// Azure Blob Storage.
    Azblob,
    /// Google Cloud Storage.
    Gcs,
    /// Alibaba Cloud OSS.
    Oss,
    /// Tencent Cloud COS.
    Cos,
    /// Repositories of the Hugging Face Hub, read only.
    Hf,
    /// IPFS directories, through a gateway, read only.
    Ipfs,
    /// HTTPS, read only.
    Https,
    /// Plain HTTP, read only.
    Http,
    /// The local file system, under the roots that the operator allows.
    Fs,
    /// In-process memory, for tests. As the type of a URI or a connection, it means SFTP.
    Memory,
}

/// The fixed properties of a storage type.
#[derive(Debug)]
pub struct StorageTraits {
    /// The name in URIs and in STORAGE_TYPE.
    pub(crate) name: &'static str,
    /// Alternative URI schemes.
    pub(crate) other_schemes: &'static [&'static str],
    /// Alternative STORAGE_TYPE values. `None` if connections of this type cannot be created.
    pub(crate) other_types: Option<&'static [&'static str]>,
    pub(crate) authority: Authority,
    /// Whether file names are flat object keys, in which a slash is an ordinary character, as in `a//b`.
    pub has_keys: bool,
    pub is_read_only: bool,
    /// Whether Iceberg readers support this type, so that it can store tables.
    pub holds_tables: bool,
    /// The options that its connections accept.
    pub keys: &'static [ConnectionKey],
    /// An option that every connection must set.
    pub required: Option<&'static str>,
    /// The options for the credential's id and its secret. They must be set together, unless the id is the required option.
    pub credentials: Option<(&'static str, &'static str)>,
}

/// An option of a connection.
#[derive(Debug)]
pub struct ConnectionKey {
    /// The canonical name, followed by its aliases.
    pub names: &'static [&'static str],
    /// Whether the value must never be shown.
    pub secret: bool,
    pub value: KeyValue,
}

/// The values that a connection option accepts.
#[derive(Debug, Clone, Copy)]
pub enum KeyValue {
    /// Any string.
    Text,
    /// TRUE or FALSE.
    Bool,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// An HTTP or HTTPS URL, or a bare host.
    HttpUrl,
}

impl StorageType {
    pub fn traits(self) -> &'static StorageTraits {
        match self {
            Self::Memory => StoreKind::Memory.traits(),
            _ => StoreKind::from(self).traits(),
        }
    }

    /// The name in URIs and in STORAGE_TYPE.
    pub fn as_str(self) -> &'static str {
        self.traits().name
    }

    /// Whether this is HTTP or HTTPS.
    pub fn is_http(self) -> bool {
        StoreKind::from(self).is_http()
    }

    /// The types that STORAGE_TYPE accepts, other than SFTP.
    pub fn of_connections() -> impl Iterator<Item = Self> {
        StoreKind::of_connections().map(Self::from).filter(|known| *known != Self::Memory)
    }

    /// Parses a STORAGE_TYPE value, ignoring case.
    ///
    /// # Errors
    /// Names the option and lists the allowed values.
    pub fn parse(text: &str) -> Result<Self> {
        StoreKind::parse(text).map(Self::from)
    }

    /// The allowed STORAGE_TYPE values, for messages.
    pub fn storage_types() -> String {
        StoreKind::storage_types()
    }

    /// Returns the type for a URI scheme, ignoring case.
    ///
    /// # Errors
    /// Invalid input; "not supported yet" for known schemes that are not implemented.
    pub fn of_scheme(scheme: &str) -> Result<Self> {
        StoreKind::of_scheme(scheme).map(Self::from)
    }

    /// The STORAGE_TYPE of the connections that serve a URI.
    ///
    /// # Errors
    /// Invalid input for a URI without a scheme; as [`StorageType::of_scheme`].
    pub fn of_uri(uri: &str) -> Result<Self> {
        StoreKind::of_uri(uri).map(Self::from)
    }
}

/// Released programs match [`StorageType`] exhaustively, so they see every later kind as `Memory`, which no URI or connection
/// can name.
impl From<StoreKind> for StorageType {
    fn from(kind: StoreKind) -> Self {
        match kind {
            StoreKind::S3 => Self::S3,
            StoreKind::Azblob => Self::Azblob,
            StoreKind::Gcs => Self::Gcs,
            StoreKind::Oss => Self::Oss,
            StoreKind::Cos => Self::Cos,
            StoreKind::Hf => Self::Hf,
            StoreKind::Ipfs => Self::Ipfs,
            StoreKind::Https => Self::Https,
            StoreKind::Http => Self::Http,
            StoreKind::Fs => Self::Fs,
            StoreKind::Sftp | StoreKind::Memory => Self::Memory,
        }
    }
}

/// For the type of a URI or a connection.
impl From<StorageType> for StoreKind {
    fn from(storage_type: StorageType) -> Self {
        match storage_type {
            StorageType::S3 => Self::S3,
            StorageType::Azblob => Self::Azblob,
            StorageType::Gcs => Self::Gcs,
            StorageType::Oss => Self::Oss,
            StorageType::Cos => Self::Cos,
            StorageType::Hf => Self::Hf,
            StorageType::Ipfs => Self::Ipfs,
            StorageType::Https => Self::Https,
            StorageType::Http => Self::Http,
            StorageType::Fs => Self::Fs,
            StorageType::Memory => Self::Sftp,
        }
    }
}

impl fmt::Display for StorageType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
