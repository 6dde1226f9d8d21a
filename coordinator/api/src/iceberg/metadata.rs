//! Responses that contain a table's metadata. Clients load a table several times per statement, so its JSON is cached.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use axum::response::IntoResponse;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, ETAG};
use iceberg::spec::TableMetadata;
use moka::future::Cache;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use stevedore_engine::rest_catalog::{LoadedTable, TableName};
use stevedore_storage::VendedCredentials;
use stevedore_types::Error;

use super::errors::ApiResult;
use crate::http::JSON;

const CACHE_BYTES: u64 = 32 << 20;

pub(super) struct TableResponse<'a> {
    pub(super) name: &'a TableName,
    pub(super) table: LoadedTable,
    pub(super) credentials: Option<Arc<VendedCredentials>>,
    /// Omits the snapshots that no branch or tag names.
    pub(super) only_refs: bool,
    /// A staged table has no metadata location.
    pub(super) is_staged: bool,
}

impl<'a> TableResponse<'a> {
    pub(super) fn of(name: &'a TableName, table: LoadedTable) -> Self {
        Self { name, table, credentials: None, only_refs: false, is_staged: false }
    }

    fn key(&self) -> Key {
        (self.table.metadata_location.clone(), self.table.last_field_id, self.only_refs)
    }

    /// It changes with the credentials too, so that a client never keeps expired ones.
    pub(super) fn etag(&self) -> String {
        let credentials = self.credentials.as_ref().map(|credentials| credentials.properties.expose());
        let digest = Sha256::digest(format!("{:?} {credentials:?}", self.key()));
        format!("\"{}\"", hex::encode(digest.get(..16).unwrap_or_default()))
    }

    /// All fields except `metadata`. Some clients read credentials only from `config`.
    fn other_fields(&self) -> Value {
        let location = (!self.is_staged).then_some(&self.table.metadata_location);
        let Some(credentials) = &self.credentials else {
            return json!({"metadata-location": location, "config": {}});
        };
        let mut config: BTreeMap<String, String> = credentials.properties.expose().clone();
        if !self.is_staged {
            let [namespace, table] = [&self.name.database, &self.name.name]
                .map(|name| utf8_percent_encode(name, NON_ALPHANUMERIC));
            config.insert(
                credentials.refresh_property.to_owned(),
                format!("v1/namespaces/{namespace}/tables/{table}/credentials"),
            );
        }
        let entry = json!({"prefix": self.table.metadata.location(), "config": config});
        json!({"metadata-location": location, "config": config, "storage-credentials": [entry]})
    }
}

/// The metadata location, the last field id, and whether only the snapshots of refs are included.
type Key = (String, i32, bool);

pub(super) struct EncodedMetadata(Cache<Key, Bytes>);

impl EncodedMetadata {
    pub(super) fn new() -> Self {
        let weight = |key: &Key, json: &Bytes| u32::try_from(key.0.len() + json.len()).unwrap_or(u32::MAX);
        let policy = moka::policy::EvictionPolicy::lru();
        Self(Cache::builder().max_capacity(CACHE_BYTES).eviction_policy(policy).weigher(weight).build())
    }

    pub(super) async fn respond(&self, response: TableResponse<'_>) -> ApiResult {
        let (key, metadata) = (response.key(), response.table.metadata.clone());
        let (_, last_field_id, only_refs) = key;
        let encoding = async {
            let encoded =
                tokio::task::spawn_blocking(move || encode(&metadata, last_field_id, only_refs)).await;
            encoded.map_err(|e| e.to_string())?.map(Bytes::from).map_err(|e| e.to_string())
        };
        let metadata = self.0.try_get_with(key, encoding).await;
        let metadata =
            metadata.map_err(|e| Error::internal(format!("table metadata cannot be encoded: {e}")))?;
        let others = response.other_fields().to_string();
        let body = [b"{\"metadata\":", &*metadata, b",", others.trim_start_matches('{').as_bytes()].concat();
        Ok(([(CONTENT_TYPE, JSON.to_owned()), (ETAG, response.etag())], body).into_response())
    }
}

fn encode(metadata: &TableMetadata, last_field_id: i32, only_refs: bool) -> serde_json::Result<Vec<u8>> {
    let mut json = stevedore_iceberg::table_metadata::to_json(metadata)?;
    json["last-column-id"] = last_field_id.into();
    // It has the locations of source files, which a table's users need not know.
    if let Some(properties) = json.get_mut("properties").and_then(Value::as_object_mut) {
        properties.remove(stevedore_tables::committer::INLINE_RECORD);
    }
    let refs = json.get("refs").and_then(Value::as_object).into_iter().flat_map(|refs| refs.values());
    let named: HashSet<Option<i64>> = refs.map(|reference| reference["snapshot-id"].as_i64()).collect();
    if let Some(snapshots) = json.get_mut("snapshots").and_then(Value::as_array_mut) {
        snapshots.retain(|snapshot| !only_refs || named.contains(&snapshot["snapshot-id"].as_i64()));
    }
    // The library writes these lists in any order, but clients show them as they are, and some take the last entry.
    for (list, order) in
        [("snapshots", "sequence-number"), ("schemas", "schema-id"), ("sort-orders", "order-id")]
    {
        if let Some(entries) = json.get_mut(list).and_then(Value::as_array_mut) {
            entries.sort_by_key(|entry| entry[order].as_i64());
        }
    }
    serde_json::to_vec(&json)
}
