//! The kinds of store and their fixed properties: names, capabilities and connection options.
//!
//! To add a kind, describe it here. Compiler errors then point to the code that must identify its locations
//! ([`Location::identity`](crate::location::Location::identity)) and build its client (`Store::build` in `stevedore-storage`).

use std::fmt;

use strum::VariantArray;

use crate::{Error, Result};

/// A kind of store, by protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, VariantArray)]
pub enum StoreKind {
    S3,
    Azblob,
    Gcs,
    Oss,
    Cos,
    Hf,
    Ipfs,
    Https,
    Http,
    Fs,
    Sftp,
    /// For tests, so no URI or connection names it. Must remain the last variant.
    Memory,
}

/// The fixed properties of a kind of store.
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

/// Every kind that a URI can name, in the order in which messages list them.
const NAMED: [StoreKind; StoreKind::Memory as usize] = *StoreKind::VARIANTS.first_chunk().unwrap();

/// Schemes that are recognized but not implemented.
const NOT_BUILT: &[&str] = &["azfs", "obs", "webhdfs", "hdfs"];

/// The part of a URI between `://` and the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Authority {
    /// The name of a bucket or container.
    Bucket,
    /// `org/name`.
    Repository,
    /// The CID of a directory.
    Cid,
    /// `host[:port]`.
    Host,
    /// Empty, because there is only one store of this type.
    Nothing,
}

const fn open(names: &'static [&'static str], value: KeyValue) -> ConnectionKey {
    ConnectionKey { names, secret: false, value }
}

const fn secret(names: &'static [&'static str]) -> ConnectionKey {
    ConnectionKey { names, secret: true, value: KeyValue::Text }
}

const ENDPOINT: ConnectionKey = open(&["ENDPOINT_URL"], KeyValue::HttpUrl);
const ALIASES: ConnectionKey = open(&["ENDPOINT_ALIASES"], KeyValue::Text);
const MACHINE_IDENTITY: ConnectionKey = open(&["USE_MACHINE_IDENTITY"], KeyValue::Bool);

/// Defaults for object stores with buckets and keys.
const BUCKETS: StorageTraits = StorageTraits {
    name: "",
    other_schemes: &[],
    other_types: Some(&[]),
    authority: Authority::Bucket,
    has_keys: true,
    is_read_only: false,
    holds_tables: false,
    keys: &[ENDPOINT],
    required: None,
    credentials: None,
};

const S3: StorageTraits = StorageTraits {
    name: "s3",
    other_schemes: &["s3a"],
    holds_tables: true,
    keys: &[
        ENDPOINT,
        open(&["ACCESS_KEY_ID", "AWS_KEY_ID"], KeyValue::Text),
        secret(&["SECRET_ACCESS_KEY", "AWS_SECRET_KEY"]),
        secret(&["SESSION_TOKEN", "AWS_TOKEN", "SECURITY_TOKEN"]),
        open(&["REGION"], KeyValue::Text),
        open(&["ENABLE_VIRTUAL_HOST_STYLE"], KeyValue::Bool),
        secret(&["MASTER_KEY"]),
        open(&["ROLE_ARN", "AWS_ROLE_ARN"], KeyValue::Text),
        secret(&["EXTERNAL_ID", "AWS_EXTERNAL_ID"]),
        MACHINE_IDENTITY,
        open(&["SSE_TYPE"], KeyValue::OneOf(&["AES256"])),
        open(&["SSE_KMS_KEY_ID"], KeyValue::Text),
        open(&["CHECKSUM_ALGORITHM"], KeyValue::OneOf(&["sha256", "none"])),
        open(&["REQUESTER_PAYS"], KeyValue::Bool),
        ALIASES,
    ],
    credentials: Some(("access_key_id", "secret_access_key")),
    ..BUCKETS
};
const AZBLOB: StorageTraits = StorageTraits {
    name: "azblob",
    other_schemes: crate::location::azure::SCHEMES,
    other_types: Some(&["azure"]),
    holds_tables: true,
    keys: &[
        ENDPOINT,
        open(&["ACCOUNT_NAME"], KeyValue::Text),
        secret(&["ACCOUNT_KEY"]),
        secret(&["SAS_TOKEN"]),
        open(&["TENANT_ID"], KeyValue::Text),
        open(&["CLIENT_ID"], KeyValue::Text),
        secret(&["CLIENT_SECRET"]),
        open(&["AUTHORITY_HOST"], KeyValue::HttpUrl),
        MACHINE_IDENTITY,
        ALIASES,
    ],
    required: Some("account_name"),
    credentials: Some(("account_name", "account_key")),
    ..BUCKETS
};
const GCS: StorageTraits = StorageTraits {
    name: "gcs",
    other_schemes: &["gs"],
    other_types: Some(&["gs"]),
    holds_tables: true,
    keys: &[secret(&["CREDENTIAL"]), ENDPOINT, MACHINE_IDENTITY, ALIASES],
    ..BUCKETS
};
const OSS: StorageTraits = StorageTraits {
    name: "oss",
    keys: &[
        ENDPOINT,
        open(&["ACCESS_KEY_ID"], KeyValue::Text),
        secret(&["ACCESS_KEY_SECRET"]),
        open(&["PRESIGN_ENDPOINT_URL"], KeyValue::HttpUrl),
        open(&["CUSTOM_DOMAIN"], KeyValue::HttpUrl),
        ALIASES,
    ],
    required: Some("endpoint_url"),
    credentials: Some(("access_key_id", "access_key_secret")),
    ..BUCKETS
};
const COS: StorageTraits = StorageTraits {
    name: "cos",
    keys: &[ENDPOINT, open(&["SECRET_ID"], KeyValue::Text), secret(&["SECRET_KEY"]), ALIASES],
    required: Some("endpoint_url"),
    credentials: Some(("secret_id", "secret_key")),
    ..BUCKETS
};

/// Defaults for read-only stores that others publish.
const PUBLISHED: StorageTraits =
    StorageTraits { authority: Authority::Host, has_keys: false, is_read_only: true, keys: &[], ..BUCKETS };

const HF: StorageTraits = StorageTraits {
    name: "hf",
    other_types: Some(&["huggingface"]),
    authority: Authority::Repository,
    keys: &[
        ENDPOINT,
        open(&["REPO_TYPE"], KeyValue::OneOf(&["dataset", "model"])),
        open(&["REVISION"], KeyValue::Text),
        secret(&["TOKEN"]),
        ALIASES,
    ],
    ..PUBLISHED
};
const IPFS: StorageTraits =
    StorageTraits { name: "ipfs", authority: Authority::Cid, keys: &[ENDPOINT], ..PUBLISHED };
const HTTPS: StorageTraits = StorageTraits { name: "https", other_types: Some(&["http"]), ..PUBLISHED };
const HTTP: StorageTraits = StorageTraits { name: "http", other_types: None, ..PUBLISHED };
const FS: StorageTraits = StorageTraits {
    name: "fs",
    authority: Authority::Nothing,
    has_keys: false,
    holds_tables: true,
    keys: &[],
    ..BUCKETS
};
const MEMORY: StorageTraits = StorageTraits {
    name: "memory",
    other_types: None,
    has_keys: false,
    holds_tables: true,
    keys: &[],
    ..BUCKETS
};

const SFTP: StorageTraits = StorageTraits {
    name: crate::sftp::SCHEME,
    authority: Authority::Host,
    has_keys: false,
    keys: &[
        ENDPOINT,
        open(&["USER"], KeyValue::Text),
        secret(&["PASSWORD"]),
        secret(&["PRIVATE_KEY"]),
        secret(&["PASSPHRASE"]),
        open(&["HOST_KEY"], KeyValue::Text),
        open(&["MAX_CONNECTIONS"], KeyValue::Text),
        ALIASES,
    ],
    required: Some("endpoint_url"),
    ..BUCKETS
};

impl StoreKind {
    pub fn traits(self) -> &'static StorageTraits {
        match self {
            Self::S3 => &S3,
            Self::Azblob => &AZBLOB,
            Self::Gcs => &GCS,
            Self::Oss => &OSS,
            Self::Cos => &COS,
            Self::Hf => &HF,
            Self::Ipfs => &IPFS,
            Self::Https => &HTTPS,
            Self::Http => &HTTP,
            Self::Fs => &FS,
            Self::Sftp => &SFTP,
            Self::Memory => &MEMORY,
        }
    }

    /// The name in URIs and in STORAGE_TYPE.
    pub fn as_str(self) -> &'static str {
        self.traits().name
    }

    pub fn is_http(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    /// The kinds that STORAGE_TYPE accepts.
    pub fn of_connections() -> impl Iterator<Item = Self> {
        NAMED.into_iter().filter(|kind| kind.traits().other_types.is_some())
    }

    /// Parses a STORAGE_TYPE value, ignoring case.
    pub fn parse(text: &str) -> Result<Self> {
        let lower = text.to_ascii_lowercase();
        Self::of_connections().find(|kind| kind.has_type_name(&lower)).ok_or_else(|| {
            Error::invalid(format!("option STORAGE_TYPE is '{text}'; allowed: {}", Self::storage_types()))
        })
    }

    fn has_type_name(self, name: &str) -> bool {
        self.as_str() == name || self.traits().other_types.is_some_and(|names| names.contains(&name))
    }

    /// The allowed STORAGE_TYPE values, for messages.
    pub fn storage_types() -> String {
        Self::of_connections().map(Self::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Returns the kind for a URI scheme, ignoring case.
    pub(crate) fn of_scheme(scheme: &str) -> Result<Self> {
        let lower = scheme.to_ascii_lowercase();
        match NAMED.into_iter().find(|kind| kind.has_scheme(&lower)) {
            Some(kind) => Ok(kind),
            None if lower == "file" => {
                Err(Error::invalid("the scheme 'file' is not allowed for stages and locations")
                    .hint("use fs:///dir/ for local directories"))
            }
            None if NOT_BUILT.contains(&lower.as_str()) => {
                Err(Error::not_supported_yet(format!("locations with the scheme '{lower}'")))
            }
            None => Err(Error::invalid(format!("unknown location scheme '{lower}'"))
                .hint(format!("supported schemes: {}", NAMED.map(Self::as_str).join(", ")))),
        }
    }

    fn has_scheme(self, scheme: &str) -> bool {
        self.as_str() == scheme || self.traits().other_schemes.contains(&scheme)
    }

    /// The STORAGE_TYPE of the connections that serve a URI.
    pub fn of_uri(uri: &str) -> Result<Self> {
        let Some((scheme, _)) = uri.split_once("://") else {
            return Err(Error::invalid(format!("the location '{uri}' has no scheme"))
                .hint("use s3://bucket/path/, fs:///dir/ or https://host/file"));
        };
        Ok(match Self::of_scheme(scheme)? {
            Self::Http => Self::Https,
            kind => kind,
        })
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn kinds_are_found_by_all_their_names() {
        for kind in NAMED {
            assert_eq!(NAMED.iter().filter(|other| other.as_str() == kind.as_str()).count(), 1);
        }
        let types = [("S3", StoreKind::S3), ("azure", StoreKind::Azblob), ("gs", StoreKind::Gcs)];
        for (text, kind) in types.into_iter().chain([("http", StoreKind::Https), ("fs", StoreKind::Fs)]) {
            assert_eq!(StoreKind::parse(text).unwrap(), kind);
        }
        let error = StoreKind::parse("S4").unwrap_err().to_string();
        assert!(error.contains("allowed: s3, azblob, gcs, oss, cos, hf, ipfs, https, fs"), "{error}");
        assert!(StoreKind::parse("memory").is_err());

        assert_eq!(StoreKind::of_uri("S3://b/").unwrap(), StoreKind::S3);
        assert_eq!(StoreKind::of_uri("http://h/x").unwrap(), StoreKind::Https);
        assert_eq!(StoreKind::of_scheme("http").unwrap(), StoreKind::Http);
        assert!(StoreKind::of_uri("file:///x").unwrap_err().to_string().contains("fs:///dir/"));
        assert!(StoreKind::of_uri("/x").unwrap_err().to_string().contains("no scheme"));
    }
}
