//! Reads and writes Iceberg table metadata files, keeping their timestamps monotonic.
//!
//! Readers reject a metadata file whose snapshot log or metadata log goes back in time. But writers' clocks do go back: a
//! virtual machine resumes, NTP corrects the clock, or another coordinator becomes the leader. So timestamps are put in order
//! and the result is parsed again before it is written, and files written out of order are corrected on read.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use flate2::bufread::{GzEncoder, MultiGzDecoder};
use iceberg::io::FileIO;
use iceberg::spec::TableMetadata;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use tokio::sync::Semaphore;

use crate::{compression, metadata_forms, metadata_size, partitioning};

pub(crate) const GZIP: [u8; 2] = [0x1F, 0x8B];
/// Commits wait for the compression, and higher levels gain little on random ids.
pub(crate) const GZIP_LEVEL: flate2::Compression = flate2::Compression::new(2);
/// With fewer, one or two large files would delay all others.
const MIN_THREADS: usize = 4;

/// How much of a table's history a reader needs. Nearly all of a metadata file is history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum History {
    /// All snapshots and logs.
    Whole,
    /// Only the current snapshot. Metadata read this way must not be the base of a new version.
    Current,
}

/// Reads a metadata file.
///
/// # Errors
/// Storage errors, or data that is not valid table metadata.
pub async fn read(file_io: &FileIO, location: &str, history: History) -> iceberg::Result<TableMetadata> {
    let (metadata, _) = read_measured(file_io, location, history).await?;
    Ok(metadata)
}

/// Also returns the estimated memory of the metadata.
pub(crate) async fn read_measured(
    file_io: &FileIO,
    location: &str,
    history: History,
) -> iceberg::Result<(TableMetadata, usize)> {
    let bytes = file_io.new_input(location)?.read().await?;
    let location = location.to_owned();
    off_the_runtime(move || {
        let bytes = match bytes.starts_with(&GZIP) {
            true => compression::read_bounded(MultiGzDecoder::new(&*bytes), compression::MAX_BYTES)?.into(),
            false => bytes,
        };
        let current = if history == History::Current { parse_current(&bytes) } else { None };
        let (json_bytes, metadata) = match current {
            Some(metadata) => (metadata_size::of_json(&metadata), metadata),
            None => (bytes.len(), parse(&bytes, &location)?),
        };
        let memory_bytes = metadata_size::of_table(&metadata, json_bytes);
        Ok((metadata, memory_bytes))
    })
    .await
}

/// Parses or encodes on a blocking thread, since that can take a long time.
///
/// Only a few threads run at once. Hundreds would starve Raft's heartbeats, and the leader would lose its term.
pub async fn off_the_runtime<T: Send + 'static>(
    parse: impl FnOnce() -> iceberg::Result<T> + Send + 'static,
) -> iceberg::Result<T> {
    static THREADS: LazyLock<Semaphore> = LazyLock::new(|| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Semaphore::new(cores.max(MIN_THREADS))
    });
    // A task of its own waits for the permit. A caller that is no longer polled, as in a buffered stream, would keep it.
    let task = tokio::spawn(async {
        let _permit = THREADS.acquire().await;
        tokio::task::spawn_blocking(parse).await
    });
    let ended = |e| iceberg::Error::new(iceberg::ErrorKind::Unexpected, format!("parsing ended early: {e}"));
    task.await.flatten().map_err(ended)?
}

/// Parses metadata; `location` is for the log. Blocks.
///
/// # Errors
/// Data that is not valid table metadata.
pub fn parse(bytes: &[u8], location: &str) -> iceberg::Result<TableMetadata> {
    if let Ok(metadata) = serde_json::from_slice(bytes) {
        return Ok(metadata);
    }
    let mut json = serde_json::from_slice::<Value>(bytes)?;
    metadata_forms::normalize(&mut json);
    if put_in_order(&mut json) {
        tracing::warn!(location, "table metadata has out-of-order timestamps; correcting them on read");
    }
    Ok(serde_json::from_value(json)?)
}

/// Parses without the history. `None` if there is no history or anything is unusual; the caller then parses the whole file.
fn parse_current(bytes: &[u8]) -> Option<TableMetadata> {
    let mut fields: BTreeMap<&str, &RawValue> = serde_json::from_slice(bytes).ok()?;
    let current = fields.get("current-snapshot-id")?.get();
    let mut snapshots: Vec<&RawValue> = serde_json::from_str(fields.get("snapshots")?.get()).ok()?;
    // It is harmless to keep another snapshot that mentions the id.
    snapshots.retain(|snapshot| snapshot.get().contains(current));
    let snapshots = to_raw_value(&snapshots).ok()?;
    fields.insert("snapshots", &snapshots);
    fields.retain(|name, _| !matches!(*name, "snapshot-log" | "metadata-log" | "refs"));
    serde_json::from_slice(&serde_json::to_vec(&fields).ok()?).ok()
}

/// Returns the metadata as readers will parse it, and its encoded bytes.
///
/// # Errors
/// The error that readers would report for it.
pub fn encode(metadata: &TableMetadata) -> iceberg::Result<(TableMetadata, Vec<u8>)> {
    let last = metadata.history().last().map(|entry| entry.timestamp_ms);
    let last = last.max(metadata.metadata_log().last().map(|entry| entry.timestamp_ms));
    let is_out_of_order = last.is_some_and(|last| metadata.last_updated_ms() < last);
    let has_empty_list = metadata.history().is_empty() || metadata.metadata_log().is_empty();
    let bytes = if is_out_of_order || has_empty_list || partitioning::has_substitute(metadata) {
        let mut json = to_json(metadata)?;
        put_in_order(&mut json);
        serde_json::to_vec(&json)?
    } else {
        serde_json::to_vec(metadata)?
    };
    Ok((parse(&bytes, metadata.location())?, bytes))
}

/// The metadata for other engines. Serializing it directly could expose the substitute spec of [`partitioning`].
pub fn to_json(metadata: &TableMetadata) -> serde_json::Result<Value> {
    let mut json = serde_json::to_value(metadata)?;
    json["partition-specs"] = serde_json::to_value(partitioning::stored_specs(metadata))?;
    // ClickHouse 26.3 cannot write to a table that omits these.
    for list in ["snapshots", "snapshot-log", "metadata-log"] {
        if json[list].is_null() {
            json[list] = Value::Array(Vec::new());
        }
    }
    Ok(json)
}

/// Compresses the result of [`encode`].
pub async fn gzip(bytes: Vec<u8>) -> iceberg::Result<Vec<u8>> {
    off_the_runtime(move || compression::read_bounded(GzEncoder::new(&*bytes, GZIP_LEVEL), usize::MAX)).await
}

/// Makes the timestamps in the file's logs non-decreasing. Returns whether any was changed.
pub(crate) fn put_in_order(json: &mut Value) -> bool {
    const TIME: &str = "timestamp-ms";
    let mut changed = false;
    let mut newest = i64::MIN;
    for log in ["snapshot-log", "metadata-log"] {
        let mut last = i64::MIN;
        for entry in json.get_mut(log).and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(time) = entry.get(TIME).and_then(Value::as_i64) else { continue };
            if time < last {
                entry[TIME] = last.into();
                changed = true;
            }
            last = last.max(time);
        }
        newest = newest.max(last);
    }
    if json.get("last-updated-ms").and_then(Value::as_i64).is_some_and(|updated| updated < newest) {
        json["last-updated-ms"] = newest.into();
        changed = true;
    }
    changed
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::TableCreation;
    use iceberg::spec::{NestedField, PrimitiveType, Schema, TableMetadataBuilder, Type};

    use super::*;

    fn metadata() -> TableMetadata {
        let field = NestedField::optional(1, "a", Type::Primitive(PrimitiveType::Int));
        let schema = Schema::builder().with_fields([field.into()]).build().unwrap();
        let creation =
            TableCreation::builder().name("t".to_owned()).location("/t".to_owned()).schema(schema).build();
        let first = TableMetadataBuilder::from_table_creation(creation).unwrap().build().unwrap().metadata;
        first.into_builder(Some("/t/metadata/0.metadata.json".into())).build().unwrap().metadata
    }

    /// Metadata written after the clock went back by ten minutes.
    fn set_back() -> Value {
        let mut json = serde_json::to_value(metadata()).unwrap();
        let written = json["last-updated-ms"].as_i64().unwrap();
        json["last-updated-ms"] = (written - 600_000).into();
        json
    }

    #[tokio::test]
    async fn metadata_whose_times_went_back_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("1.metadata.json");
        let path = path.to_str().unwrap();
        std::fs::write(path, set_back().to_string()).unwrap();
        let file_io = FileIO::new_with_fs();
        assert!(TableMetadata::read_from(&file_io, path).await.is_err(), "readers refuse it");
        let read = read(&file_io, path, History::Whole).await.unwrap();
        assert_eq!(read.last_updated_ms(), read.metadata_log()[0].timestamp_ms);
        std::fs::write(path, "{}").unwrap();
        assert!(super::read(&file_io, path, History::Whole).await.is_err());
    }

    #[test]
    fn times_in_logs_are_put_in_order_and_others_left_alone() {
        let mut json = serde_json::json!({
            "last-updated-ms": 5,
            "snapshot-log": [{"timestamp-ms": 3}, {"timestamp-ms": 9}, {"timestamp-ms": 4}, {"timestamp-ms": 10}],
        });
        assert!(put_in_order(&mut json));
        let times: Vec<i64> = json["snapshot-log"]
            .as_array()
            .unwrap()
            .iter()
            .map(|entry| entry["timestamp-ms"].as_i64().unwrap())
            .collect();
        assert_eq!(times, [3, 9, 9, 10]);
        assert_eq!(json["last-updated-ms"], 10);
        assert!(!put_in_order(&mut json));
    }

    #[test]
    fn what_is_written_can_be_read() {
        let metadata = metadata();
        let (read, bytes) = encode(&metadata).unwrap();
        assert_eq!(read, metadata);
        assert_eq!(serde_json::from_slice::<TableMetadata>(&bytes).unwrap(), metadata);
    }
}
