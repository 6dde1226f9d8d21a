//! A table as a catalog returns it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use iceberg::TableUpdate;
use iceberg::spec::TableMetadataRef;
use serde::Deserialize;
use serde_json::value::RawValue;
use stevedore_iceberg::table_metadata;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

/// Assumed for vended credentials that do not state when they expire.
const DEFAULT_LIFETIME_MS: i64 = 10 * 60_000;

pub(crate) type Properties = BTreeMap<String, String>;

/// Contains secrets.
#[derive(Clone)]
pub(crate) struct LoadedTable {
    pub(crate) metadata: TableMetadataRef,
    pub(crate) metadata_location: String,
    /// Applied to `metadata`, but not yet in the catalog. The next commit includes them.
    pub(crate) corrections: Vec<TableUpdate>,
    config: Properties,
    credentials: Vec<StorageCredential>,
    pub(super) response_bytes: usize,
    /// When it was requested.
    pub(crate) loaded_on_ms: UnixMillis,
}

#[derive(Clone, Deserialize)]
struct StorageCredential {
    prefix: String,
    config: Properties,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Body<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
    metadata_location: Option<String>,
    config: Option<Properties>,
    storage_credentials: Option<Vec<StorageCredential>>,
}

impl LoadedTable {
    /// `defaults` is the configuration of the catalog.
    pub(super) async fn parse(body: Bytes, defaults: &Properties, loaded_on_ms: UnixMillis) -> Result<Self> {
        let (mut config, response_bytes) = (defaults.clone(), body.len());
        let parse = move || {
            let body: Body<'_> = super::parse_json(&body)?;
            let metadata_location = body.metadata_location.unwrap_or_default();
            let metadata = table_metadata::parse(body.metadata.get().as_bytes(), &metadata_location)
                .map_err(|e| {
                    Error::not_supported(format!("its metadata cannot be read ({e})"))
                        .hint("columns of type geometry, geography and unknown are not supported")
                })?;
            let (metadata, corrections) = super::assigned_ids::corrected(metadata)
                .map_err(|e| Error::bad_data(format!("its metadata is invalid: {}", e.message())))?;
            config.extend(body.config.unwrap_or_default());
            let credentials = body.storage_credentials.unwrap_or_default();
            Ok(Self {
                metadata: Arc::new(metadata),
                metadata_location,
                corrections,
                response_bytes,
                config,
                credentials,
                loaded_on_ms,
            })
        };
        tokio::task::spawn_blocking(parse)
            .await
            .map_err(|e| Error::internal(format!("parsing a table: {e}")))?
    }

    /// The response to a commit has no configuration, so it keeps that of the earlier response.
    pub(super) fn after_commit(&self, committed: Self) -> Self {
        let Self { metadata, metadata_location, corrections, response_bytes, .. } = committed;
        Self { metadata, metadata_location, corrections, response_bytes, ..self.clone() }
    }

    /// The storage configuration and credentials for a file of the table.
    pub(crate) fn config_for(&self, uri: &str) -> Properties {
        let uri = format!("{uri}/");
        let matching = self.credentials.iter().filter(|credential| uri.starts_with(&credential.prefix));
        let best = matching.max_by_key(|credential| credential.prefix.len());
        let mut config = self.config.clone();
        config.extend(best.map(|credential| credential.config.clone()).unwrap_or_default());
        config
    }

    /// Whether the fraction `1 / divisor` of the lifetime of its credentials has passed.
    pub(crate) fn has_aged(&self, divisor: i64, now_ms: UnixMillis) -> bool {
        let properties =
            self.credentials.iter().flat_map(|credential| &credential.config).chain(&self.config);
        let expiries = properties.filter(|(key, _)| key.contains("expires-at"));
        let expires_on_ms = expiries.filter_map(|(_, ms)| ms.parse::<i64>().ok()).min();
        let lifetime_ms =
            expires_on_ms.map_or(DEFAULT_LIFETIME_MS, |ms| ms.saturating_sub(self.loaded_on_ms));
        now_ms - self.loaded_on_ms >= lifetime_ms / divisor
    }
}
