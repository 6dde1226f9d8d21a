//! A snapshot: its identity, its time, its summary, and the metadata that makes it current.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use iceberg::TableUpdate;
use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, ManifestContentType, ManifestFile, Operation, Snapshot, Struct,
    Summary, TableMetadata, TableMetadataBuilder,
};
use stevedore_iceberg::ancestry::COMMIT_ID;
use stevedore_iceberg::row_lineage::{JOB_ID, ROW_LINEAGE};
use stevedore_iceberg::{position_deletes, table_updates};
use stevedore_types::Result;
use stevedore_types::clock::{Clock, SystemClock, UnixMillis};
use uuid::Uuid;

use super::{Append, Committer, JOB_IDS};

/// What a table holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    pub data_files: u64,
    /// Rows, before applying delete files.
    pub records: u64,
    /// Bytes of data and delete files.
    pub bytes: u64,
    pub delete_files: u64,
    /// Rows named by position deletes.
    pub position_deletes: u64,
    /// Rows of equality deletes.
    pub equality_deletes: u64,
}

impl Totals {
    /// The live rows. It is an estimate if other engines have written delete files.
    pub fn rows(&self) -> u64 {
        position_deletes::live_rows(self.records, self.position_deletes)
    }

    /// Reads the totals from a snapshot's summary, if it has all of them.
    fn from_summary(summary: &HashMap<String, String>) -> Option<Self> {
        let number = |key: &str| summary.get(key)?.parse().ok();
        Some(Self {
            data_files: number("total-data-files")?,
            records: number("total-records")?,
            bytes: number("total-files-size")?,
            delete_files: number("total-delete-files").unwrap_or(0),
            position_deletes: number("total-position-deletes").unwrap_or(0),
            equality_deletes: number("total-equality-deletes").unwrap_or(0),
        })
    }
}

/// What a snapshot adds and removes.
#[derive(Debug, Clone, Default)]
pub(super) struct Change {
    added: Totals,
    removed: Totals,
    partitions: HashSet<Struct>,
}

impl Change {
    pub(super) fn added(&mut self, file: &DataFile) {
        count(&mut self.added, file);
        self.partitions.insert(file.partition().clone());
    }

    /// Adds another change, which must remove nothing.
    pub(super) fn added_too(&mut self, other: &Self) {
        self.added = other.apply(self.added);
        self.partitions.extend(other.partitions.iter().cloned());
    }

    pub(super) fn removed(&mut self, file: &DataFile) {
        count(&mut self.removed, file);
        self.partitions.insert(file.partition().clone());
    }

    pub(super) fn apply(&self, before: Totals) -> Totals {
        let next =
            |before: u64, added: u64, removed: u64| before.saturating_add(added).saturating_sub(removed);
        let (added, removed) = (&self.added, &self.removed);
        Totals {
            data_files: next(before.data_files, added.data_files, removed.data_files),
            records: next(before.records, added.records, removed.records),
            bytes: next(before.bytes, added.bytes, removed.bytes),
            delete_files: next(before.delete_files, added.delete_files, removed.delete_files),
            position_deletes: next(before.position_deletes, added.position_deletes, removed.position_deletes),
            equality_deletes: next(before.equality_deletes, added.equality_deletes, removed.equality_deletes),
        }
    }
}

fn count(totals: &mut Totals, file: &DataFile) {
    totals.bytes += file.file_size_in_bytes();
    match file.content_type() {
        DataContentType::Data => {
            totals.data_files += 1;
            totals.records += file.record_count();
        }
        DataContentType::PositionDeletes => {
            totals.delete_files += 1;
            totals.position_deletes += file.record_count();
        }
        DataContentType::EqualityDeletes => {
            totals.delete_files += 1;
            totals.equality_deletes += file.record_count();
        }
    }
}

/// A snapshot that is being built.
#[derive(Debug)]
pub(super) struct NewSnapshot {
    pub(super) id: i64,
    pub(super) parent: Option<i64>,
    pub(super) sequence_number: i64,
    /// In format version 3: the first row id that it assigns, and how many.
    pub(super) row_ids: Option<(u64, u64)>,
    /// The locations and contents of manifests that are written together with the manifest list.
    pub(super) unwritten: Vec<(String, Bytes)>,
    timestamp_ms: UnixMillis,
    keeps_lineage: bool,
}

impl NewSnapshot {
    pub(super) fn new(metadata: &TableMetadata, now_ms: UnixMillis) -> Self {
        let id = loop {
            let (high, low) = Uuid::new_v4().as_u64_pair();
            let id = ((high ^ low) >> 1) as i64;
            if id != 0 && metadata.snapshot_by_id(id).is_none() {
                break id;
            }
        };
        Self {
            id,
            parent: metadata.current_snapshot_id(),
            sequence_number: metadata.next_sequence_number(),
            row_ids: (metadata.format_version() == FormatVersion::V3).then(|| (metadata.next_row_id(), 0)),
            // Leaders' clocks differ; the table's history must not run backwards.
            timestamp_ms: now_ms.max(metadata.last_updated_ms()),
            keeps_lineage: false,
            unwritten: Vec::new(),
        }
    }

    /// Marks the snapshot as preserving row lineage: its files record the identity of every row that they carry over.
    pub(super) fn keeping_lineage(self) -> Self {
        Self { keeps_lineage: true, ..self }
    }

    /// Assigns row ids to the data manifests that have none: new ones, and those from before an upgrade to format version 3.
    pub(super) fn assign_row_ids(&mut self, manifests: &mut [ManifestFile]) {
        let Some((first, count)) = &mut self.row_ids else { return };
        for manifest in manifests {
            if manifest.content == ManifestContentType::Data && manifest.first_row_id.is_none() {
                manifest.first_row_id = Some(*first + *count);
                *count += manifest.added_rows_count.unwrap_or(0) + manifest.existing_rows_count.unwrap_or(0);
            }
        }
    }

    pub(super) fn summary(
        &self,
        operation: Operation,
        change: &Change,
        totals: &Totals,
        appends: &[&Append],
    ) -> Summary {
        let given = appends.iter().flat_map(|append| &append.summary);
        let mut properties: HashMap<String, String> =
            given.map(|(key, value)| (key.clone(), value.clone())).collect();
        let mut set = |key: &str, value: u64, always: bool| {
            if always || value > 0 {
                properties.insert(key.to_owned(), value.to_string());
            }
        };
        set("added-data-files", change.added.data_files, false);
        set("added-records", change.added.records, false);
        set("added-files-size", change.added.bytes, false);
        set("added-delete-files", change.added.delete_files, false);
        set("added-position-delete-files", change.added.delete_files, false);
        set("added-position-deletes", change.added.position_deletes, false);
        set("deleted-data-files", change.removed.data_files, false);
        set("deleted-records", change.removed.records, false);
        set("removed-files-size", change.removed.bytes, false);
        set("removed-delete-files", change.removed.delete_files, false);
        set("removed-position-deletes", change.removed.position_deletes, false);
        set("removed-equality-deletes", change.removed.equality_deletes, false);
        set("changed-partition-count", change.partitions.len() as u64, true);
        set("total-data-files", totals.data_files, true);
        set("total-records", totals.records, true);
        set("total-files-size", totals.bytes, true);
        set("total-delete-files", totals.delete_files, true);
        set("total-position-deletes", totals.position_deletes, true);
        set("total-equality-deletes", totals.equality_deletes, true);
        let jobs: Vec<&str> = appends.iter().map(|append| append.job_id.as_str()).collect();
        let key = if jobs.len() > 1 { JOB_IDS } else { JOB_ID };
        properties.insert(key.to_owned(), jobs.join(","));
        if let Some(append) = appends.first() {
            properties.insert(COMMIT_ID.to_owned(), append.commit_id.clone());
        }
        if self.keeps_lineage {
            properties.insert(ROW_LINEAGE.to_owned(), "true".to_owned());
        }
        Summary { operation, additional_properties: properties }
    }

    /// The updates that make this snapshot the current one.
    pub(super) fn updates(
        self,
        metadata: &TableMetadata,
        manifest_list: String,
        summary: Summary,
    ) -> iceberg::Result<Vec<TableUpdate>> {
        let snapshot = Snapshot::builder()
            .with_snapshot_id(self.id)
            .with_parent_snapshot_id(self.parent)
            .with_sequence_number(self.sequence_number)
            .with_timestamp_ms(self.timestamp_ms)
            .with_manifest_list(manifest_list)
            .with_summary(summary)
            .with_schema_id(metadata.current_schema_id());
        let snapshot = match self.row_ids {
            Some((first, count)) => snapshot.with_row_range(first, count).build(),
            None => snapshot.build(),
        };
        table_updates::for_snapshot(metadata, snapshot)
    }
}

/// A builder for a version that adds no snapshot. `location` is that of the previous version.
///
/// The library timestamps such a version with this machine's clock, and rejects it if the table is ahead of that clock.
pub(super) fn next_version(
    metadata: &TableMetadata,
    location: Option<&str>,
) -> iceberg::Result<TableMetadataBuilder> {
    let builder = metadata.clone().into_builder(location.map(str::to_owned));
    if metadata.last_updated_ms() <= SystemClock.now_ms() {
        return Ok(builder);
    }
    dated(builder, metadata, 0)
}

/// Gives a version without a new snapshot the time of a clock that is ahead of this machine's.
pub(super) fn at_clock_time(metadata: TableMetadata, now_ms: UnixMillis) -> iceberg::Result<TableMetadata> {
    let updated_ms = metadata.last_updated_ms();
    let is_later = metadata.metadata_log().last().is_none_or(|previous| previous.timestamp_ms < updated_ms);
    if is_later && metadata.current_snapshot().is_some_and(|snapshot| snapshot.timestamp_ms() == updated_ms) {
        return Ok(metadata);
    }
    let builder = dated(metadata.clone().into_builder(None), &metadata, now_ms)?;
    Ok(table_updates::apply(&metadata, builder, &[])?.metadata)
}

/// Only a new snapshot can set the timestamp of a version, so one is added and removed again.
fn dated(
    builder: TableMetadataBuilder,
    metadata: &TableMetadata,
    now_ms: UnixMillis,
) -> iceberg::Result<TableMetadataBuilder> {
    let NewSnapshot { id, timestamp_ms, .. } = NewSnapshot::new(metadata, now_ms);
    let dated = Snapshot::builder()
        .with_snapshot_id(id)
        .with_sequence_number(metadata.last_sequence_number())
        .with_timestamp_ms(timestamp_ms)
        .with_manifest_list("")
        .with_summary(Summary { operation: Operation::Append, additional_properties: HashMap::new() })
        .with_row_range(metadata.next_row_id(), 0)
        .build();
    Ok(builder.add_snapshot(dated)?.remove_snapshots(&[id]))
}

impl Committer {
    /// The table's totals. They come from the summary of its current snapshot, or are counted if another engine omitted them.
    ///
    /// # Errors
    /// Storage if manifests are needed and cannot be read.
    pub async fn totals(&self, metadata: &TableMetadata) -> Result<Totals> {
        let Some(snapshot) = metadata.current_snapshot() else {
            return Ok(Totals::default());
        };
        if let Some(totals) = Totals::from_summary(&snapshot.summary().additional_properties) {
            return Ok(totals);
        }
        let mut totals = Totals::default();
        for manifest in self.live_manifests(metadata).await? {
            let manifest = self.load_manifest(metadata, &manifest).await?;
            for entry in manifest.entries().iter().filter(|entry| entry.is_alive()) {
                count(&mut totals, &entry.data_file);
            }
        }
        Ok(totals)
    }
}
