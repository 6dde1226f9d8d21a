//! Finds the version of a table to restore.
//!
//! A metadata file is written before its commit, so its existence proves nothing. A version is confirmed if the checkpoint
//! or the version hint names it, or if a later commit was built on it. It has failed if its jobs had ended by the time of
//! the checkpoint, or if its files were deleted. Any other version was being committed when the cluster or the warehouse
//! was lost, and only the operator can decide about it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::{Operation, TableMetadata};
use stevedore_iceberg::ancestry::COMMIT_ID;
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_storage::{ListOptions, Store};
use stevedore_tables::committer::sweep::file_name;
use stevedore_tables::committer::{
    Committer, HINT, JOB_IDS, METADATA_SUFFIX, TRANSACTION_ID, last_expiry_ms,
};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;
use stevedore_types::{ErrorKind, Result};

use crate::backup::checkpoint::Checkpoint;

/// A statement without a job (ALTER, TRUNCATE) has committed or failed this long after it built its version.
const MAX_DDL_COMMIT_MS: i64 = 300_000;
/// Metadata files read concurrently.
const CONCURRENCY: usize = 8;
const MAX_HINT_BYTES: u64 = 1024;

/// What decides whether a version was committed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Version {
    location: String,
    /// The version that it was built on.
    parent: String,
    updated_ms: UnixMillis,
    jobs: Vec<JobId>,
    transaction: Option<String>,
    /// Compaction or snapshot expiry: omitting it changes no row.
    is_maintenance: bool,
}

impl Version {
    fn new(location: &str, metadata: &TableMetadata, parent: (&str, &TableMetadata)) -> Self {
        let snapshot = metadata.current_snapshot();
        let added = snapshot.filter(|_| metadata.current_snapshot_id() != parent.1.current_snapshot_id());
        let summary = added.map(|snapshot| snapshot.summary());
        Self {
            location: location.to_owned(),
            parent: parent.0.to_owned(),
            updated_ms: metadata.last_updated_ms(),
            jobs: if added.is_some() { jobs_of(metadata) } else { Vec::new() },
            transaction: summary
                .and_then(|summary| summary.additional_properties.get(TRANSACTION_ID))
                .cloned(),
            is_maintenance: summary.is_some_and(|summary| summary.operation == Operation::Replace)
                || last_expiry_ms(metadata) != last_expiry_ms(parent.1),
        }
    }

    /// Whether the checkpoint would include this version if it had been committed.
    fn is_decided_by(&self, checkpoint: &Checkpoint) -> bool {
        let margin_ms = if self.jobs.is_empty() { MAX_DDL_COMMIT_MS } else { 0 };
        self.updated_ms + margin_ms < checkpoint.taken_on_ms
            && !self.jobs.iter().any(|job| checkpoint.live_jobs.contains(job))
    }

    fn describe(&self) -> String {
        let jobs: Vec<String> = self.jobs.iter().map(ToString::to_string).collect();
        let what = match (&self.transaction, jobs.is_empty()) {
            (Some(transaction), _) => format!("transaction {transaction}"),
            (None, true) => "an ALTER or TRUNCATE statement, or another engine,".to_owned(),
            (None, false) => format!("job {}", jobs.join(", ")),
        };
        format!("it is unknown whether {what} committed at {}", super::format_time(self.updated_ms))
    }
}

/// The jobs that wrote the current snapshot.
pub(super) fn jobs_of(metadata: &TableMetadata) -> Vec<JobId> {
    let Some(snapshot) = metadata.current_snapshot() else { return Vec::new() };
    let summary = &snapshot.summary().additional_properties;
    // TRUNCATE has no job, and records its statement under both keys.
    let ids = summary.get(JOB_IDS).or(summary.get(JOB_ID)).filter(|ids| Some(*ids) != summary.get(COMMIT_ID));
    ids.into_iter().flat_map(|ids| ids.split(',')).filter_map(|id| id.parse().ok()).collect()
}

/// The version to restore.
pub(super) struct FoundVersion {
    pub(super) location: String,
    pub(super) metadata: Arc<TableMetadata>,
    /// The version hint is unexpectedly ahead of the checkpoint, which may then lack other changes too.
    pub(super) is_hint_ahead: bool,
    /// Describes an unconfirmed commit, whether it was kept or not.
    pub(super) unconfirmed: Option<String>,
    /// The warehouse is older than the backup or the checkpoint.
    pub(super) is_behind: bool,
}

pub(super) struct Versions<'a> {
    pub(super) committer: &'a Committer,
    pub(super) warehouse: &'a Store,
    pub(super) checkpoint: &'a Checkpoint,
    pub(super) keeps_unconfirmed: bool,
}

impl Versions<'_> {
    /// `known` is the location in the checkpoint. Returns `None` if the directory has no metadata at all.
    pub(super) async fn find(
        &self,
        metadata_folder: &str,
        known: Option<&str>,
    ) -> Result<Option<FoundVersion>> {
        let folder = self.warehouse.path_of_uri(metadata_folder)?;
        let (names, hinted) = tokio::try_join!(self.list(&folder), self.hint(&folder))?;
        let location = |name: &str| format!("{metadata_folder}/{name}");
        let Some(highest) = names.last() else { return Ok(None) };
        let known = known.map(file_name);
        let confirmed = [hinted.as_deref(), known].into_iter().flatten();
        let confirmed = confirmed.filter(|name| names.iter().any(|listed| listed == name));
        let first = match confirmed.max_by_key(|name| number_of(name)) {
            Some(name) => location(name),
            None => {
                let metadata = self.committer.load(&location(highest)).await?;
                let is_listed = |parent: &&str| names.iter().any(|name| name == file_name(parent));
                parent_of(&metadata)
                    .filter(is_listed)
                    .map_or_else(|| location(highest), |parent| location(file_name(parent)))
            }
        };
        let first_number = number_of(file_name(&first));
        let later = names.iter().filter(|name| number_of(name) > first_number).map(|name| location(name));
        let later = self.load_all(&first, later.collect()).await?;
        let (mut newest, candidates) = confirm(&first, &later);
        let mut unconfirmed = None;
        for version in candidates {
            if version.is_maintenance
                || version.is_decided_by(self.checkpoint)
                || !self.committer.has_added_files(&version.location, &version.parent).await?
            {
                continue;
            }
            // A transaction could be missing from its other tables.
            let is_kept = self.keeps_unconfirmed && version.transaction.is_none();
            if is_kept {
                newest = &version.location;
            }
            let choice = if is_kept { "keeps" } else { "discards" };
            unconfirmed = Some(format!("{}; the restore {choice} its changes", version.describe()));
            break;
        }
        let confirmed = self.committer.load(&first).await?;
        Ok(Some(FoundVersion {
            metadata: self.committer.load(newest).await?,
            is_hint_ahead: known.is_none_or(|known| number_of(known) < first_number)
                && !self.checkpoint.may_lack(confirmed.uuid(), confirmed.last_updated_ms()),
            is_behind: known.is_some_and(|known| number_of(known) > number_of(file_name(newest))),
            location: newest.to_owned(),
            unconfirmed,
        }))
    }

    /// The names of the metadata files, by ascending version number.
    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let files = self.warehouse.list(&format!("{folder}/"), ListOptions::default());
        let mut names: Vec<String> =
            files.map_ok(|file| file_name(&file.path).to_owned()).try_collect().await?;
        names.retain(|name| name.ends_with(METADATA_SUFFIX));
        names.sort_by_key(|name| number_of(name));
        Ok(names)
    }

    async fn hint(&self, folder: &str) -> Result<Option<String>> {
        let file = match self.warehouse.open_current(&format!("{folder}/{HINT}")).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        if file.size() > MAX_HINT_BYTES {
            return Ok(None);
        }
        let hint = file.read_all(file.size()).await?;
        Ok(Some(format!("{}{METADATA_SUFFIX}", String::from_utf8_lossy(&hint).trim())))
    }

    /// The versions among `later` (ascending) that descend from `first`.
    async fn load_all(&self, first: &str, later: Vec<String>) -> Result<Vec<Version>> {
        let mut loaded = HashMap::from([(first.to_owned(), self.committer.load(first).await?)]);
        let loads = later.into_iter().map(|location| async move {
            self.committer.load(&location).await.map(|metadata| (location, metadata))
        });
        let mut loads = stream::iter(loads).buffered(CONCURRENCY);
        let mut versions = Vec::new();
        while let Some((location, metadata)) = loads.try_next().await? {
            if let Some((parent, base)) = parent_of(&metadata).and_then(|parent| loaded.get_key_value(parent))
            {
                versions.push(Version::new(&location, &metadata, (parent, base)));
                loaded.insert(location, metadata);
            }
        }
        Ok(versions)
    }
}

fn parent_of(metadata: &TableMetadata) -> Option<&str> {
    metadata.metadata_log().last().map(|entry| entry.metadata_file.as_str())
}

/// The number that a metadata file's name begins with.
fn number_of(name: &str) -> u64 {
    name.split('-').next().and_then(|number| number.parse().ok()).unwrap_or_default()
}

/// The newest version that is proven to be committed, and the versions built on it, the latest first. `later` has the
/// descendants of the committed version `first`, parents before their children.
fn confirm<'a>(first: &'a str, later: &'a [Version]) -> (&'a str, Vec<&'a Version>) {
    let by_location: HashMap<&str, &Version> =
        later.iter().map(|version| (version.location.as_str(), version)).collect();
    let mut proven = HashSet::new();
    for child in later.iter().rev() {
        let Some(parent) = by_location.get(child.parent.as_str()) else { continue };
        // Only a transaction builds on uncommitted versions: its own.
        let is_same_transaction = parent.transaction.is_some() && parent.transaction == child.transaction;
        if !is_same_transaction || proven.contains(child.location.as_str()) {
            proven.insert(parent.location.as_str());
        }
    }
    let mut locations = later.iter().map(|version| version.location.as_str());
    let newest = locations.rfind(|location| proven.contains(location)).unwrap_or(first);
    let mut candidates: Vec<&Version> = later.iter().filter(|version| version.parent == newest).collect();
    candidates.sort_by_key(|version| std::cmp::Reverse(version.updated_ms));
    (newest, candidates)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(location: &str, parent: &str, updated_ms: UnixMillis) -> Version {
        Version { location: location.to_owned(), parent: parent.to_owned(), updated_ms, ..Version::default() }
    }

    fn in_transaction(location: &str, parent: &str) -> Version {
        Version { transaction: Some("7".to_owned()), ..version(location, parent, 0) }
    }

    fn confirmed(later: &[Version]) -> (&str, Vec<&str>) {
        let (newest, candidates) = confirm("a", later);
        (newest, candidates.into_iter().map(|version| version.location.as_str()).collect())
    }

    #[test]
    fn a_version_is_confirmed_by_a_commit_that_was_built_on_it() {
        assert_eq!(confirmed(&[]), ("a", vec![]));
        assert_eq!(confirmed(&[version("b", "a", 1), version("c", "a", 2)]), ("a", vec!["c", "b"]));
        let rebased = [version("b", "a", 1), version("lost", "a", 5), version("again", "b", 6)];
        assert_eq!(confirmed(&rebased), ("b", vec!["again"]));
    }

    #[test]
    fn a_transaction_does_not_confirm_its_own_versions() {
        let mut later = vec![in_transaction("t", "a"), in_transaction("u", "t")];
        assert_eq!(confirmed(&later), ("a", vec!["t"]));
        later.push(version("b", "u", 1));
        assert_eq!(confirmed(&later), ("u", vec!["b"]));
    }

    #[test]
    fn a_checkpoint_decides_about_older_versions_whose_jobs_have_ended() {
        let (live, ended) = (JobId::generate(), JobId::generate());
        let taken_on_ms = 2 * MAX_DDL_COMMIT_MS;
        let checkpoint = Checkpoint {
            catalog_created_on_ms: 0,
            taken_on_ms,
            live_jobs: [live].into(),
            tables: Vec::new(),
            streams: Vec::new(),
            pipes: None,
            keyed: Vec::new(),
        };
        let is_decided = |jobs: &[JobId], updated_ms| {
            Version { jobs: jobs.to_vec(), ..version("b", "a", updated_ms) }.is_decided_by(&checkpoint)
        };
        assert!(is_decided(&[ended], taken_on_ms - 1));
        assert!(!is_decided(&[ended], taken_on_ms));
        assert!(!is_decided(&[ended, live], 0));
        assert!(is_decided(&[], 0) && !is_decided(&[], taken_on_ms - 1));
    }
}
