//! The server-side encryption that a catalog or a table requires. The property names are those of Iceberg's `FileIO`s.

use stevedore_storage::{SSE_TYPE, StorageSpec};
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use crate::rest_client::{LoadedTable, Properties};

const TYPE: &str = "s3.sse.type";
const KEY: &str = "s3.sse.key";
/// The connection options for the two kinds of key.
const KMS_KEY: &str = "sse_kms_key_id";
const CUSTOMER_KEY: &str = "master_key";

pub(super) enum Encryption {
    BucketDefault,
    S3Managed,
    Kms { key: Option<String>, is_dual_layer: bool },
    Customer(Secret<String>),
}

impl Encryption {
    /// For the files under `uri`. The catalog's configuration takes precedence over the table's properties.
    ///
    /// # Errors
    /// Not supported, naming the property, if files cannot be written as required.
    pub(super) fn of(table: &LoadedTable, uri: &str, store: StoreKind) -> Result<Self> {
        let mut properties: Properties = table.metadata.properties().clone().into_iter().collect();
        properties.extend(table.config_for(uri));
        properties.retain(|_, value| !value.is_empty());
        match store {
            StoreKind::S3 => Self::of_s3(&properties),
            StoreKind::Gcs => Self::only_default(&properties, "gcs."),
            StoreKind::Azblob => Self::only_default(&properties, "adls."),
            _ => Ok(Self::BucketDefault),
        }
    }

    fn of_s3(properties: &Properties) -> Result<Self> {
        let name = properties.get(TYPE).map(|name| name.to_lowercase());
        match (name.as_deref(), properties.get(KEY).cloned()) {
            (None | Some("none"), _) => Ok(Self::BucketDefault),
            (Some("s3"), _) => Ok(Self::S3Managed),
            (Some("kms"), key) => Ok(Self::Kms { key, is_dual_layer: false }),
            (Some("dsse-kms"), key) => Ok(Self::Kms { key, is_dual_layer: true }),
            (Some("custom"), Some(key)) => Ok(Self::Customer(Secret::new(key))),
            (Some(name), _) => Err(Error::not_supported(format!("writing with {TYPE} = '{name:.20}'"))
                .hint(format!("use none, s3, kms, dsse-kms, or custom with {KEY}"))),
        }
    }

    fn only_default(properties: &Properties, prefix: &str) -> Result<Self> {
        let sets_key = |name: &&String| {
            name.strip_prefix(prefix).and_then(|rest| rest.split('.').next()).is_some_and(|option| {
                ["encryption", "decryption", "kms", "cpk"].iter().any(|word| option.contains(word))
            })
        };
        properties.keys().find(sets_key).map_or(Ok(Self::BucketDefault), |name| {
            Err(Error::not_supported(format!("writing with the encryption property {name}"))
                .hint("remove it, and set a default key on the bucket or container"))
        })
    }

    /// A key of the catalog's connection, which `spec` already has, takes precedence.
    pub(super) fn apply(self, spec: &mut StorageSpec) {
        if spec.secrets.contains_key(CUSTOMER_KEY) {
            return;
        }
        // The connection's SSE_TYPE must not weaken what the table requires.
        if !matches!(self, Self::BucketDefault) {
            spec.params.remove(SSE_TYPE);
        }
        if let Self::Kms { key: Some(key), .. } = &self {
            spec.params.entry(KMS_KEY.to_owned()).or_insert_with(|| key.clone());
        }
        let sse_type = match self {
            Self::Kms { is_dual_layer: true, .. } => "aws:kms:dsse",
            // A key implies SSE-KMS.
            _ if spec.params.contains_key(KMS_KEY) => return,
            Self::Kms { .. } => "aws:kms",
            Self::S3Managed => "AES256",
            Self::Customer(key) => return spec.secrets.extend([(CUSTOMER_KEY.to_owned(), key)]),
            Self::BucketDefault => return,
        };
        spec.params.insert(SSE_TYPE.to_owned(), sse_type.to_owned());
    }
}
