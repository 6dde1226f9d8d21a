//! Snapshot expiry: selects the snapshots that expire, plans the version without them, and finds the files that only they used.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use iceberg::TableUpdate;
use iceberg::spec::{ManifestFile, SnapshotRef, TableMetadata};
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_storage::canonical_uri;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::manifests::CONCURRENCY;
use super::sweep::file_name;
use super::{Committer, HINT, PendingCommit, check_writable, failed, is_own};

/// A lagging stream extends the table's retention by up to this factor.
const HELD: usize = 10;
/// The minimum snapshot count and time for which streams hold history, even if the table retains almost none.
const MIN_HELD: usize = 5_000;
const MIN_HELD_MS: i64 = 5 * 24 * 3_600_000;

/// The table property with the time at which snapshots last expired, in milliseconds.
const LAST_EXPIRY: &str = "stevedore.last-expiry-ms";

/// When snapshots of the table last expired, on any coordinator.
pub fn last_expiry_ms(metadata: &TableMetadata) -> Option<UnixMillis> {
    metadata.properties().get(LAST_EXPIRY)?.parse().ok()
}

/// How much of a table's history is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// How long a snapshot is kept after it was replaced.
    pub age_ms: i64,
    /// This many of the newest snapshots are kept, regardless of age.
    pub at_least: usize,
    /// Snapshots beyond this count expire regardless of age, because every metadata file lists all of them.
    pub at_most: usize,
}

/// The times that determine which snapshots expire.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    pub now_ms: UnixMillis,
    /// Snapshots that were replaced before this time have no readers left.
    pub unread_ms: UnixMillis,
}

impl Retention {
    pub(super) fn held(&self) -> usize {
        self.at_most.saturating_mul(HELD).max(MIN_HELD)
    }

    pub(super) fn held_ms(&self) -> i64 {
        self.age_ms.saturating_mul(HELD as i64).max(MIN_HELD_MS)
    }

    /// The time after which a stream has used up most of the time or snapshots for which its changes are held,
    /// unless it or its table changes.
    pub fn nearly_lost_after_ms(&self, metadata: &TableMetadata, offset: Option<i64>) -> UnixMillis {
        let Some(from) = sequence_of(metadata, offset) else { return UnixMillis::MAX };
        let mut after_ms = UnixMillis::MAX;
        for (index, snapshot, replaced_ms) in newest_first(metadata) {
            if snapshot.sequence_number() < from {
                continue;
            }
            if index > self.held() / 4 * 3 {
                return UnixMillis::MIN;
            }
            after_ms = after_ms.min(replaced_ms.saturating_add(self.held_ms() / 4 * 3));
        }
        after_ms
    }
}

/// The sequence number at which a stream starts. Without an offset, it starts before the first snapshot.
pub(super) fn sequence_of(metadata: &TableMetadata, offset: Option<i64>) -> Option<i64> {
    match offset {
        Some(id) => metadata.snapshot_by_id(id).map(|snapshot| snapshot.sequence_number()),
        None => Some(0),
    }
}

/// The snapshots, each with its position and the time at which it was replaced.
pub(super) fn newest_first(metadata: &TableMetadata) -> Vec<(usize, &SnapshotRef, UnixMillis)> {
    let mut snapshots: Vec<&SnapshotRef> = metadata.snapshots().collect();
    snapshots.sort_by_key(|snapshot| Reverse(snapshot.sequence_number()));
    let replaced = std::iter::once(UnixMillis::MAX).chain(snapshots.iter().map(|next| next.timestamp_ms()));
    let replaced: Vec<UnixMillis> = replaced.take(snapshots.len()).collect();
    // With branches, the next snapshot may belong to another one: a snapshot is current until its own child is committed.
    let children =
        snapshots.iter().rev().filter_map(|child| Some((child.parent_snapshot_id()?, child.timestamp_ms())));
    let newest_child_ms: HashMap<i64, UnixMillis> = children.collect();
    let with_children = |of: &SnapshotRef, at: UnixMillis| {
        newest_child_ms.get(&of.snapshot_id()).map_or(at, |ms| at.max(*ms))
    };
    snapshots
        .into_iter()
        .zip(replaced)
        .enumerate()
        .map(|(index, (of, at))| (index, of, with_children(of, at)))
        .collect()
}

/// Files that only expired snapshots referred to.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExpiredFiles {
    /// Manifests and manifest lists.
    pub metadata: Vec<String>,
    /// Data and delete files.
    pub data: Vec<String>,
}

impl Committer {
    /// Plans a version without the given snapshots. Its metadata log gets the same length limit as that of a new table.
    ///
    /// # Errors
    /// Storage; the table's format version cannot be written.
    pub async fn plan_expire(
        &self,
        metadata: &TableMetadata,
        snapshots: &[i64],
        now_ms: UnixMillis,
    ) -> Result<PendingCommit> {
        check_writable(metadata)?;
        let mut properties = super::metadata_log::missing_log_properties(metadata);
        properties.insert(LAST_EXPIRY.to_owned(), now_ms.to_string());
        let updates = vec![
            TableUpdate::RemoveSnapshots { snapshot_ids: snapshots.to_vec() },
            TableUpdate::SetProperties { updates: properties },
        ];
        Ok(PendingCommit::new(metadata, updates, self.totals(metadata).await?))
    }

    /// The files that the given snapshots refer to and no other snapshot of the version does.
    ///
    /// Only another engine can add a removed file again. So in a linear history, it is enough to compare snapshots after its
    /// last commit with their nearest retained neighbors. Otherwise all snapshots are compared.
    pub async fn only_in(&self, metadata: &TableMetadata, snapshots: &[i64]) -> Result<ExpiredFiles> {
        let gone: HashSet<i64> = snapshots.iter().copied().collect();
        let mut line: Vec<&SnapshotRef> = metadata.snapshots().collect();
        line.sort_by_key(|snapshot| snapshot.sequence_number());
        let is_gone = |snapshot: &SnapshotRef| gone.contains(&snapshot.snapshot_id());
        let steps: Vec<_> = Ancestry::of(metadata).steps_to(metadata.current_snapshot_id()).collect();
        let mut up_to_foreign = steps.iter().skip_while(|step| !step.changes().is_foreign);
        let is_line = steps.len() == line.len() && !up_to_foreign.any(|step| is_gone(&step.snapshot));
        let is_beside = |index: usize| {
            let gone_at =
                |index: Option<usize>| index.and_then(|at| line.get(at)).is_some_and(|at| is_gone(at));
            !is_line || gone_at(index.checked_sub(1)) || gone_at(index.checked_add(1))
        };
        let (mut going, mut staying) = (Vec::new(), Vec::new());
        for (index, snapshot) in line.iter().enumerate() {
            if is_gone(snapshot) {
                going.push(*snapshot);
            } else if is_beside(index) {
                staying.push(*snapshot);
            }
        }
        let kept_lists =
            line.iter().filter(|snapshot| !is_gone(snapshot)).map(|snapshot| snapshot.manifest_list());
        let staying = self.manifests_by_path(metadata, &staying).await?;
        // Snapshots may share a list, and spell one location in several ways.
        let kept: HashSet<String> =
            kept_lists.chain(staying.keys().map(String::as_str)).map(canonical_uri).collect();
        let mut left = self.manifests_by_path(metadata, &going).await?;
        left.retain(|path, _| !kept.contains(&canonical_uri(path)));
        let mut data = HashMap::new();
        self.each_file(metadata, left.values(), |file| _ = data.insert(canonical_uri(&file), file)).await?;
        if !data.is_empty() {
            self.each_file(metadata, staying.values(), |file| _ = data.remove(&canonical_uri(&file))).await?;
        }
        let lists = going.iter().map(|snapshot| snapshot.manifest_list().to_owned());
        let lists = lists.filter(|list| !kept.contains(&canonical_uri(list)));
        Ok(ExpiredFiles {
            metadata: lists.chain(left.into_keys()).filter(|file| is_own(metadata, file)).collect(),
            data: data.into_values().filter(|file| is_own(metadata, file)).collect(),
        })
    }

    /// The names of all files that a version of a table refers to, without their directories.
    pub async fn named_files(&self, metadata_location: &str) -> Result<HashSet<String>> {
        let metadata = self.load(metadata_location).await?;
        let snapshots: Vec<&SnapshotRef> = metadata.snapshots().collect();
        let manifests = self.manifests_by_path(&metadata, &snapshots).await?;
        let mut names: HashSet<String> = HashSet::from([HINT.to_owned()]);
        let mut name = |location: &str| {
            names.insert(file_name(location).to_owned());
        };
        name(metadata_location);
        metadata.metadata_log().iter().for_each(|entry| name(&entry.metadata_file));
        metadata.statistics_iter().for_each(|file| name(&file.statistics_path));
        metadata.partition_statistics_iter().for_each(|file| name(&file.statistics_path));
        snapshots.iter().for_each(|snapshot| name(snapshot.manifest_list()));
        manifests.keys().for_each(|path| name(path));
        self.each_file(&metadata, manifests.values(), |file| name(&file)).await?;
        Ok(names)
    }

    /// The size of a metadata file, in bytes.
    pub async fn size_of(&self, location: &str) -> Result<u64> {
        let size = async { self.files.beside(location).new_input(location)?.metadata().await };
        Ok(size.await.map_err(|e| failed(&format!("reading the size of {location}"), e))?.size)
    }

    async fn manifests_by_path(
        &self,
        metadata: &TableMetadata,
        snapshots: &[&SnapshotRef],
    ) -> Result<HashMap<String, ManifestFile>> {
        let reads: Vec<_> = snapshots.iter().map(|snapshot| self.manifests_of(metadata, snapshot)).collect();
        let mut manifests = HashMap::new();
        let mut read = stream::iter(reads).buffered(CONCURRENCY);
        while let Some(list) = read.try_next().await? {
            manifests.extend(list.into_iter().map(|manifest| (manifest.manifest_path.clone(), manifest)));
        }
        Ok(manifests)
    }

    /// Visits the location of every live file in the manifests.
    pub(super) async fn each_file<'a>(
        &'a self,
        metadata: &'a TableMetadata,
        manifests: impl IntoIterator<Item = &'a ManifestFile>,
        mut take: impl FnMut(String),
    ) -> Result<()> {
        let mut loaded = self.load_manifests(metadata, manifests);
        while let Some((_, manifest)) = loaded.try_next().await? {
            for entry in manifest.entries().iter().filter(|entry| entry.is_alive()) {
                take(entry.file_path().to_owned());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::TableCreation;
    use iceberg::spec::{
        MAIN_BRANCH, NestedField, Operation, PrimitiveType, Schema, Snapshot, SnapshotReference,
        SnapshotRetention, Summary, TableMetadataBuilder, Type,
    };

    use super::*;

    /// A table whose snapshots 1, 2, 3, … were committed one second apart.
    fn table(snapshots: i64) -> (TableMetadata, UnixMillis) {
        let field = NestedField::optional(1, "a", Type::Primitive(PrimitiveType::Int));
        let schema = Schema::builder().with_fields([field.into()]).build().unwrap();
        let creation =
            TableCreation::builder().name("t".to_owned()).location("/t".to_owned()).schema(schema).build();
        let mut metadata =
            TableMetadataBuilder::from_table_creation(creation).unwrap().build().unwrap().metadata;
        let begun_ms = metadata.last_updated_ms();
        for id in 1..=snapshots {
            let snapshot = Snapshot::builder()
                .with_snapshot_id(id)
                .with_parent_snapshot_id((id > 1).then_some(id - 1))
                .with_sequence_number(id)
                .with_timestamp_ms(begun_ms + id * 1_000)
                .with_manifest_list(format!("/t/metadata/{id}.avro"))
                .with_summary(Summary { operation: Operation::Append, additional_properties: HashMap::new() })
                .with_schema_id(0)
                .build();
            let builder = metadata.into_builder(None).set_branch_snapshot(snapshot, MAIN_BRANCH).unwrap();
            metadata = builder.build().unwrap().metadata;
        }
        (metadata, begun_ms)
    }

    fn sorted(mut ids: Vec<i64>) -> Vec<i64> {
        ids.sort_unstable();
        ids
    }

    #[test]
    fn snapshots_expire_by_age_and_count_unless_in_use() {
        let (metadata, begun_ms) = table(10);
        let now_ms = begun_ms + 20_000;
        let all_read = Moment { now_ms, unread_ms: now_ms };
        let retention = Retention { age_ms: 12_000, at_least: 2, at_most: 6 };
        // Snapshot n was replaced n + 1 s after the start, so six of them were replaced more than 12 s ago.
        assert_eq!(sorted(retention.thinned(&metadata, all_read, &[])), [1, 2, 3, 4, 5, 6]);
        let long = Retention { age_ms: 60_000, ..retention };
        // Six stay: the newest three, and three that are spread over the period by the time of day.
        let thinned = long.thinned(&metadata, all_read, &[]);
        assert!(thinned.len() == 4 && thinned.iter().all(|id| *id < 8), "{thinned:?}");
        let short = Retention { age_ms: 0, ..retention };
        assert_eq!(sorted(short.thinned(&metadata, all_read, &[])), (1..=8).collect::<Vec<_>>());
        let read = Moment { now_ms, unread_ms: begun_ms + 4_000 };
        assert_eq!(sorted(short.thinned(&metadata, read, &[])), [1, 2]);
    }

    #[test]
    fn tags_and_branches_retain_snapshots_by_their_own_settings() {
        let (metadata, begun_ms) = table(10);
        let now_ms = begun_ms + 20_000;
        let kept = |name: &str, retention, properties: &[(&str, &str)]| {
            let properties = properties.iter().map(|(key, value)| (key.to_string(), value.to_string()));
            let head = if name == MAIN_BRANCH { 10 } else { 5 };
            let builder = metadata.clone().into_builder(None).set_properties(properties.collect()).unwrap();
            let built =
                builder.set_ref(name, SnapshotReference::new(head, retention)).unwrap().build().unwrap();
            let one = Retention { age_ms: 0, at_least: 1, at_most: 1 };
            let moment = Moment { now_ms, unread_ms: now_ms };
            let expired = one.thinned(&built.metadata, moment, &[]);
            (1..=10).filter(|id| !expired.contains(id)).collect::<Vec<i64>>()
        };
        let tag = |max_ref_age_ms| SnapshotRetention::Tag { max_ref_age_ms };
        // Snapshot n is 20 - n seconds old.
        assert_eq!(kept("audit", tag(None), &[]), [5, 10]);
        assert_eq!(kept("audit", tag(Some(14_999)), &[]), [10]);
        let short_refs = [("history.expire.max-ref-age-ms", "1")];
        assert_eq!(kept("audit", tag(None), &short_refs), [10]);
        assert_eq!(kept("audit", tag(Some(15_000)), &short_refs), [5, 10]);
        let branch = SnapshotRetention::branch;
        assert_eq!(kept("dev", branch(None, None, None), &[]), [5, 10]);
        assert_eq!(kept("dev", branch(Some(2), None, None), &[]), [4, 5, 10]);
        assert_eq!(kept("dev", branch(Some(2), Some(17_000), None), &[]), [3, 4, 5, 10]);
        assert_eq!(kept("dev", branch(Some(2), None, Some(1)), &[]), [10]);
        assert_eq!(kept(MAIN_BRANCH, branch(Some(3), None, None), &short_refs), [8, 9, 10]);
    }

    #[test]
    fn stream_retains_unconsumed_snapshots_and_reports_their_expiry() {
        let (metadata, begun_ms) = table(10);
        let now_ms = begun_ms + 20_000;
        let moment = Moment { now_ms, unread_ms: now_ms };
        let none = Retention { age_ms: 0, at_least: 1, at_most: 1 };
        assert_eq!(sorted(none.thinned(&metadata, moment, &[Some(7), Some(9)])), (1..=6).collect::<Vec<_>>());
        assert!(none.thinned(&metadata, moment, &[None]).is_empty());
        assert!(now_ms <= none.nearly_lost_after_ms(&metadata, Some(7)));
        let late = now_ms + MIN_HELD_MS / 5 * 4;
        assert!(late > none.nearly_lost_after_ms(&metadata, Some(7)));
        assert!(late <= none.nearly_lost_after_ms(&metadata, Some(10)), "nothing is behind it");
        let later = now_ms + MIN_HELD_MS;
        let expired = none.thinned(&metadata, Moment { now_ms: later, unread_ms: later }, &[Some(7)]);
        assert_eq!(expired.len(), 9);
    }
}
