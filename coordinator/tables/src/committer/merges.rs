//! Merges accumulated small manifests in the background.
//!
//! No commit waits for a merge. The merged manifest is written while commits continue. The next commit that still has all of
//! its source manifests adopts it in their place; the commit's content is the same either way. If rows change in the meantime
//! so that no commit can adopt a merge, it is deleted, provided that no version ever used it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures::{FutureExt, TryStreamExt};
use iceberg::spec::{ManifestContentType, ManifestFile, TableMetadata};
use parking_lot::Mutex;
use stevedore_iceberg::partitioning;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::manifests::write_manifest;
use super::snapshot::NewSnapshot;
use super::{Committer, failed};

/// Manifests below this size are merged when there are many of them.
const SMALL_MANIFEST: i64 = 8 << 20;
/// The number of small manifests that triggers a merge.
pub(super) const SMALL_MANIFESTS_MAX: usize = 100;
/// A merge must be adopted within this time or not at all. After that, orphan file cleanup may have deleted its file.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Merges by table UUID.
#[derive(Debug, Default)]
pub(super) struct Merges(Mutex<HashMap<Uuid, Merge>>);

#[derive(Debug)]
enum Merge {
    Running,
    Done(Vec<Merged>),
}

/// A manifest that contains the files of several others.
#[derive(Debug)]
struct Merged {
    replaced: HashSet<String>,
    manifest: ManifestFile,
    began: Instant,
    /// Some version refers to it, and that version may have been committed.
    is_used: bool,
}

impl Merged {
    /// Whether it can still replace its source manifests.
    fn fits(&self, live: &HashSet<&str>, now: Instant) -> bool {
        now.duration_since(self.began) < ADOPTION_TIMEOUT
            && self.replaced.iter().all(|path| live.contains(path.as_str()))
    }
}

/// Groups small manifests by partition spec, if there are too many of them.
fn groups(manifests: &[ManifestFile]) -> BTreeMap<i32, Vec<ManifestFile>> {
    let mut small: BTreeMap<i32, Vec<ManifestFile>> = BTreeMap::new();
    for manifest in manifests {
        if manifest.content == ManifestContentType::Data && manifest.manifest_length < SMALL_MANIFEST {
            small.entry(manifest.partition_spec_id).or_default().push(manifest.clone());
        }
    }
    small.retain(|_, group| group.len() > SMALL_MANIFESTS_MAX);
    small
}

/// Packs manifests, in order, into groups of about the size above which a manifest is no longer merged.
fn bins(manifests: Vec<ManifestFile>) -> Vec<Vec<ManifestFile>> {
    let mut bins: Vec<Vec<ManifestFile>> = Vec::new();
    let mut size = i64::MAX;
    for manifest in manifests {
        if size >= SMALL_MANIFEST {
            bins.push(Vec::new());
            size = 0;
        }
        size += manifest.manifest_length;
        if let Some(bin) = bins.last_mut() {
            bin.push(manifest);
        }
    }
    bins
}

impl Committer {
    /// Applies finished merges to the manifests that a new snapshot inherits, and starts a merge if small ones have accumulated.
    pub(super) fn merge_in_background(
        &self,
        metadata: &TableMetadata,
        snapshot: &NewSnapshot,
        manifests: &mut Vec<ManifestFile>,
    ) {
        let table = metadata.uuid();
        let mut merges = self.merges.0.lock();
        if let Some(Merge::Done(done)) = merges.get_mut(&table) {
            let live: HashSet<&str> =
                manifests.iter().map(|manifest| manifest.manifest_path.as_str()).collect();
            let now = Instant::now();
            let (usable, rest): (Vec<_>, Vec<_>) =
                std::mem::take(done).into_iter().partition(|merged| merged.fits(&live, now));
            self.discard_untaken(rest);
            *done = usable;
            for merged in done.iter_mut() {
                merged.is_used = true;
                manifests.retain(|manifest| !merged.replaced.contains(&manifest.manifest_path));
                manifests.push(ManifestFile { added_snapshot_id: snapshot.id, ..merged.manifest.clone() });
            }
            if !done.is_empty() {
                return;
            }
            merges.remove(&table);
        }
        if merges.contains_key(&table) {
            return;
        }
        let mut due = groups(manifests);
        due.retain(|spec_id, _| partitioning::bind(metadata, metadata.current_schema(), *spec_id).is_ok());
        if due.is_empty() {
            return;
        }
        merges.insert(table, Merge::Running);
        let (committer, metadata) = (self.clone(), metadata.clone());
        tokio::spawn(async move {
            // The next commit must be able to start a merge even after a panic.
            let merged = AssertUnwindSafe(committer.merge(&metadata, due)).catch_unwind().await;
            let merged = merged.unwrap_or_else(|_| Err(Error::internal("the merge panicked")));
            let mut merges = committer.merges.0.lock();
            match merged {
                Ok(done) => drop(merges.insert(table, Merge::Done(done))),
                Err(error) => {
                    tracing::info!(%table, %error, "manifests were not merged yet");
                    merges.remove(&table);
                }
            }
        });
    }

    fn discard_untaken(&self, merged: Vec<Merged>) {
        let unused: Vec<String> = merged
            .into_iter()
            .filter(|merged| !merged.is_used)
            .map(|merged| merged.manifest.manifest_path)
            .collect();
        if !unused.is_empty() {
            let committer = self.clone();
            tokio::spawn(async move { committer.discard_files(&unused).await });
        }
    }

    async fn merge(
        &self,
        metadata: &TableMetadata,
        due: BTreeMap<i32, Vec<ManifestFile>>,
    ) -> Result<Vec<Merged>> {
        let mut done = Vec::new();
        for (spec_id, group) in due {
            for bin in bins(group).into_iter().filter(|bin| bin.len() > 1) {
                let began = Instant::now();
                let manifest = self.write_merged(metadata, spec_id, &bin).await?;
                let replaced = bin.into_iter().map(|manifest| manifest.manifest_path).collect();
                done.push(Merged { replaced, manifest, began, is_used: false });
            }
        }
        Ok(done)
    }

    async fn write_merged(
        &self,
        metadata: &TableMetadata,
        spec_id: i32,
        bin: &[ManifestFile],
    ) -> Result<ManifestFile> {
        let schema = metadata.current_schema();
        let mut writer = self.manifest_writer(metadata, None, schema, spec_id, ManifestContentType::Data)?;
        let mut loaded = self.load_manifests(metadata, bin);
        while let Some((_, manifest)) = loaded.try_next().await? {
            for entry in manifest.entries().iter().filter(|entry| entry.is_alive()) {
                writer.carry_over(entry, false).map_err(|e| failed("merging manifests", e))?;
            }
        }
        write_manifest(writer).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_is_adopted_only_while_its_inputs_and_output_exist() {
        let manifest = ManifestFile {
            manifest_path: "merged".to_owned(),
            manifest_length: 1,
            partition_spec_id: 0,
            content: ManifestContentType::Data,
            sequence_number: -1,
            min_sequence_number: 1,
            added_snapshot_id: -1,
            added_files_count: None,
            existing_files_count: None,
            deleted_files_count: None,
            added_rows_count: None,
            existing_rows_count: None,
            deleted_rows_count: None,
            partitions: None,
            key_metadata: None,
            first_row_id: None,
        };
        let began = Instant::now();
        let replaced = HashSet::from(["a".to_owned(), "b".to_owned()]);
        let merged = Merged { replaced, manifest, began, is_used: false };
        assert!(merged.fits(&HashSet::from(["a", "b", "c"]), began));
        assert!(!merged.fits(&HashSet::from(["a", "c"]), began));
        assert!(!merged.fits(&HashSet::from(["a", "b"]), began + ADOPTION_TIMEOUT));
    }
}
