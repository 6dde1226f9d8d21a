//! Builds changes of Iceberg tables. It never commits them: `tables::commit` does.
//!
//! Each `plan_…` method takes the metadata that the change is based on, writes the manifests under new names, and returns
//! a `PendingCommit`. Calling it again on newer metadata is the rebase: the same data files are added again, unchanged.
//!
//! It never overwrites or deletes a file that a metadata file could refer to, and takes the time of a snapshot as an
//! argument. It fails with `Conflict` if the data files no longer fit the table, and with a retryable `Storage` error if
//! the warehouse is unreachable.

mod added;
mod adopt;
mod alter;
mod append;
mod column_uses;
mod completeness;
pub mod constraints;
mod convert;
mod create;
mod evolve;
mod external;
mod external_changes;
mod external_create;
mod external_files;
mod external_limits;
mod external_privileges;
mod external_refs;
mod external_repair;
mod external_requirements;
mod files;
mod follow;
pub mod format_upgrade;
pub mod gc;
mod history;
mod inline_record;
pub mod layout;
mod live_files;
pub mod load_record;
mod lost_sources;
mod manifests;
mod merges;
mod metadata_log;
mod missing_files;
pub mod new_defaults;
pub mod options;
mod overwrite;
mod padding;
mod pending;
mod promotions;
pub mod redefine;
mod refs;
mod removal;
mod rewrite;
mod same_entries;
pub mod seals;
mod snapshot;
pub mod sweep;
mod thinning;
pub mod timeline;
mod unused;

use std::fmt;
use std::sync::Arc;

pub use alter::adds_not_null;
pub use alter::check_column_name;
pub use append::Append;
pub use convert::Conversion;
pub use convert::check_no_branches;
pub use convert::converted_columns;
pub(crate) use create::new_metadata;
pub use create::{Created, NewTable, PartitionField};
pub use evolve::assign_ids;
pub use evolve::{Evolution, with_columns};
pub use external::ExternalCommit;
pub use external::ExternalPlan;
pub use external::Reservations;
pub(crate) use external::check_supported;
pub use external_create::staged_metadata;
use files::Files;
pub use follow::{Following, Retyping, is_following};
use futures::{StreamExt, stream};
pub use history::last_expiry_ms;
pub use history::{ExpiredFiles, Moment, Retention};
use iceberg::MetadataLocation;
use iceberg::compression::CompressionCodec;
use iceberg::io::FileIO;
use iceberg::spec::{FormatVersion, TableMetadata, TableMetadataBuildResult, TableMetadataRef};
pub use inline_record::INLINE_RECORD;
pub use live_files::LiveFile;
pub use load_record::Loads;
use merges::Merges;
pub use pending::PendingCommit;
pub use promotions::{leaves_misread_files, promoted_after};
pub use refs::tag_if_thinned;
pub use rewrite::RewrittenRows;
pub use snapshot::Totals;
use stevedore_cluster::replica::Replica;
use stevedore_iceberg::metadata_cache::MetadataCache;
use stevedore_iceberg::table_metadata;
use stevedore_iceberg::table_metadata::History;
use stevedore_state::catalog::external::table_directory;
use stevedore_state::command::TableContents;
use stevedore_storage::{MAX_METADATA_BYTES, Store, file_io};
use stevedore_types::{Error, ErrorKind, Result};
pub use thinning::record_gaps;
use unused::Unused;
pub use unused::UnusedJournal;

/// The summary key for the comma-separated job ids, if a snapshot has the rows of several jobs.
pub const JOB_IDS: &str = "stevedore.job-ids";

/// The summary key for the transaction that created a snapshot. Other transactions see the snapshot only once it has committed.
pub const TRANSACTION_ID: &str = "stevedore.transaction-id";

/// Starts the table property with the commit marker, and the summary keys of commits to an external catalog.
pub(crate) const EXTERNAL_PREFIX: &str = "stevedore.commit.";
/// The summary key for the comma-separated job ids in an external catalog. That may be another cluster, which reserves
/// [`JOB_ID`] for its own jobs.
pub const EXTERNAL_JOB_IDS: &str = "stevedore.commit.jobs";
/// The summary key that marks a fence, with the ids of the jobs that it was meant to stop.
pub(crate) const FENCE: &str = "stevedore.commit.fence";
/// The file in a table's metadata directory that points to the current version. It contains that version's file name,
/// without [`METADATA_SUFFIX`].
pub const HINT: &str = "version-hint.text";
pub const METADATA_SUFFIX: &str = ".metadata.json";
/// Files deleted concurrently.
const DELETES: usize = 16;
/// The default memory for parsed metadata.
const CACHE_BYTES: u64 = 128 << 20;

/// A version of a table that is written, but not committed yet.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// The metadata location to commit.
    pub metadata_location: String,
    pub table_uuid: String,
    /// The current snapshot of the new version, if it has one.
    pub snapshot_id: Option<i64>,
    /// Rows of the table in the new version.
    pub rows_total: u64,
    /// Bytes of its data files.
    pub bytes_total: u64,
    /// The current schema of the version that it was built on.
    pub base_schema_id: i32,
    /// Its current schema.
    pub schema_id: i32,
    /// The last field id that it has assigned.
    pub last_column_id: i32,
    /// Its default partition spec.
    pub spec_id: i32,
    /// Everything that was written for this version, the metadata file last.
    pub written: Vec<String>,
    /// Metadata files of older versions that this one no longer refers to.
    pub outdated: Vec<String>,
}

impl Prepared {
    /// The table's contents, in the form that the catalog records.
    pub fn contents(&self) -> TableContents {
        TableContents {
            snapshot_id: self.snapshot_id,
            num_rows: self.rows_total,
            data_size: self.bytes_total,
        }
    }
}

/// Prepares versions of tables in one warehouse. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Committer {
    files: Files,
    cache: Arc<MetadataCache>,
    merges: Arc<Merges>,
    unused: Arc<Unused>,
    is_external: bool,
    cluster: Option<Cluster>,
}

#[derive(Clone)]
struct Cluster(Replica);

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cluster")
    }
}

impl Committer {
    pub fn new(file_io: FileIO) -> Self {
        Self {
            files: Files::of_table(file_io),
            cache: Arc::new(MetadataCache::new(CACHE_BYTES)),
            merges: Arc::default(),
            unused: Arc::default(),
            is_external: false,
            cluster: None,
        }
    }

    /// A committer that follows the feature level and the clock of a cluster.
    pub fn for_cluster(warehouse: &Store, replica: Replica) -> Self {
        let files = Files::of_warehouse(warehouse, replica.clone());
        Self { files, cluster: Some(Cluster(replica)), ..Self::new(file_io(warehouse)) }
    }

    /// Replaces the cache of parsed metadata with an empty one of roughly this size.
    pub fn set_cache_bytes(&mut self, bytes: u64) {
        self.cache = Arc::new(MetadataCache::new(bytes));
    }

    /// A committer for the store of a table in an external catalog. It shares this one's caches.
    pub(crate) fn for_external_table(&self, file_io: FileIO) -> Self {
        Self { files: Files::of_table(file_io), is_external: true, ..self.clone() }
    }

    /// The directory for new manifests. Only external tables can choose it, as [`next_location`] explains.
    fn manifest_directory(&self, metadata: &TableMetadata) -> String {
        match metadata.properties().get("write.metadata.path").filter(|_| self.is_external) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/metadata", metadata.location().trim_end_matches('/')),
        }
    }

    /// Loads the metadata at a location. Metadata files never change, so they are cached by location.
    ///
    /// # Errors
    /// Storage (retryable) if it cannot be read; internal if it is not valid table metadata.
    pub async fn load(&self, metadata_location: &str) -> Result<TableMetadataRef> {
        self.read(metadata_location, History::Whole).await
    }

    /// Like [`Committer::load`], but with far less parsing, for callers that need no history and build no version on the result.
    ///
    /// # Errors
    /// As [`Committer::load`].
    pub async fn head(&self, metadata_location: &str) -> Result<TableMetadataRef> {
        self.read(metadata_location, History::Current).await
    }

    async fn read(&self, location: &str, history: History) -> Result<TableMetadataRef> {
        let metadata = self.cache.table(&self.files.beside(location), location, history).await;
        let metadata = metadata.map_err(|e| failed(&format!("reading table metadata {location}"), e))?;
        // Another engine can overwrite the file. Its location limits both file deletion and vended credentials.
        if table_directory(location).trim_end_matches('/') != metadata.location().trim_end_matches('/') {
            return Err(Error::bad_data(format!("the table metadata {location} names another directory")));
        }
        Ok(metadata)
    }

    /// Deletes files of versions that nothing refers to and nothing ever will. Best effort.
    pub async fn discard_files(&self, written: &[String]) {
        for location in written.iter().filter(|location| location.ends_with(METADATA_SUFFIX)) {
            self.cache.forget_table(location).await;
        }
        let delete = |location| async move {
            if let Err(error) = self.files.only(location).delete(location).await {
                tracing::debug!(location, %error, "an unused file was left behind");
            }
        };
        let deletions: Vec<_> = written.iter().map(String::as_str).map(delete).collect();
        stream::iter(deletions).buffer_unordered(DELETES).collect::<()>().await;
    }

    /// Writes the version hint, which DuckDB, PyIceberg and others use to find the current version in a table's directory.
    pub async fn write_hint(&self, metadata_location: &str) -> Result<()> {
        let Some((folder, name)) = metadata_location.rsplit_once('/') else { return Ok(()) };
        let version = name.trim_end_matches(METADATA_SUFFIX).to_owned();
        let hint = format!("{folder}/{HINT}");
        let write =
            async { self.files.beside(metadata_location).new_output(&hint)?.write(version.into()).await };
        write.await.map_err(|e| failed(&format!("writing {hint}"), e))
    }

    /// Applies `pending` to the metadata at `location`, and writes the result as the next metadata file.
    pub async fn write_version(&self, location: &str, pending: &PendingCommit) -> Result<Prepared> {
        let base = self.load(location).await?;
        let now_ms =
            self.cluster.as_ref().map_or(base.last_updated_ms(), |Cluster(replica)| replica.now_ms());
        let mut pending = pending.clone();
        // First, so that a limit in the other updates wins.
        pending.updates.splice(..0, metadata_log::limit_update(&base, now_ms));
        let built = pending.apply(&base, Some(location))?;
        self.write_next(location, built, pending.totals, pending.written).await
    }

    /// Writes `metadata` as the version after `current_location`.
    async fn write_next(
        &self,
        current_location: &str,
        built: TableMetadataBuildResult,
        totals: Totals,
        written: Vec<String>,
    ) -> Result<Prepared> {
        let base_schema_id = self.load(current_location).await?.current_schema_id();
        let location = next_location(current_location, &built.metadata)
            .map_err(|e| failed(&format!("naming the version after {current_location}"), e))?;
        self.write_built(&location, base_schema_id, built, totals, written).await
    }

    async fn write_built(
        &self,
        location: &MetadataLocation,
        base_schema_id: i32,
        built: TableMetadataBuildResult,
        totals: Totals,
        mut written: Vec<String>,
    ) -> Result<Prepared> {
        let TableMetadataBuildResult { metadata, expired_metadata_logs, .. } = built;
        let (metadata, json_bytes) = self.write_json(metadata, location).await?;
        let metadata_location = location.to_string();
        written.push(metadata_location.clone());
        let prepared = Prepared {
            table_uuid: metadata.uuid().to_string(),
            snapshot_id: metadata.current_snapshot_id(),
            rows_total: totals.rows(),
            bytes_total: totals.bytes,
            base_schema_id,
            schema_id: metadata.current_schema_id(),
            last_column_id: metadata.last_column_id(),
            spec_id: metadata.default_partition_spec_id(),
            outdated: expired_metadata_logs
                .into_iter()
                .map(|entry| entry.metadata_file)
                .filter(|file| is_own(&metadata, file))
                .collect(),
            written,
            metadata_location,
        };
        self.cache.keep_encoded_table(prepared.metadata_location.clone(), metadata, json_bytes).await;
        Ok(prepared)
    }

    /// Writes metadata. Returns it as readers will see it, and its location.
    async fn write_metadata(
        &self,
        metadata: TableMetadata,
        location: &MetadataLocation,
    ) -> Result<(TableMetadata, String)> {
        Ok((self.write_json(metadata, location).await?.0, location.to_string()))
    }

    /// Like [`Self::write_metadata`], but returns the uncompressed size.
    async fn write_json(
        &self,
        metadata: TableMetadata,
        location: &MetadataLocation,
    ) -> Result<(TableMetadata, usize)> {
        let metadata = match &self.cluster {
            Some(Cluster(replica)) if !replica.clock().skipped().is_zero() => {
                snapshot::at_clock_time(metadata, replica.now_ms())
                    .map_err(|e| failed("dating table metadata", e))?
            }
            _ => metadata,
        };
        let encoded = table_metadata::off_the_runtime(move || table_metadata::encode(&metadata)).await;
        let (metadata, bytes) = encoded.map_err(|e| failed("checking new table metadata", e))?;
        let json_bytes = bytes.len();
        if json_bytes as u64 > MAX_METADATA_BYTES {
            return Err(Error::invalid(format!(
                "the table's metadata would exceed {} MiB",
                MAX_METADATA_BYTES >> 20
            ))
            .hint("expire snapshots, or remove large properties"));
        }
        let write = async {
            let bytes = match location.compression_codec() {
                CompressionCodec::None => bytes,
                // A table property requests compression.
                _ => table_metadata::gzip(bytes).await?,
            };
            self.files
                .beside(&location.to_string())
                .new_output(location.to_string())?
                .write(bytes.into())
                .await
        };
        write.await.map_err(|e| failed(&format!("writing table metadata {location}"), e))?;
        Ok((metadata, json_bytes))
    }
}

/// The location of the version after `current`. It is in the same directory regardless of `write.metadata.path`, because the
/// version hint, orphan file cleanup and restore look only there.
fn next_location(current: &str, metadata: &TableMetadata) -> iceberg::Result<MetadataLocation> {
    let next = current.parse::<MetadataLocation>()?.with_next_version().try_with_new_metadata(metadata)?;
    let directory = current.rsplit_once('/').map_or("", |(directory, _)| directory);
    format!("{directory}/{}", sweep::file_name(&next.to_string())).parse()
}

/// Tables of format version 1 are read-only.
fn check_writable(metadata: &TableMetadata) -> Result<()> {
    match metadata.format_version() {
        FormatVersion::V2 | FormatVersion::V3 => Ok(()),
        other => Err(Error::not_supported(format!("writing Iceberg tables of format {other}"))
            .hint("tables of format versions 2 and 3 can be written")),
    }
}

/// Rejects copying rows to new files in format version 3, which would have to preserve their row ids.
pub fn check_rewritable(metadata: &TableMetadata) -> Result<()> {
    if metadata.format_version() != FormatVersion::V3 {
        return Ok(());
    }
    Err(Error::not_supported(
        "REVERT, ON_CHANGE = REPLACE, DELETE, UPDATE, MERGE INTO, type changes and compaction on Iceberg format version 3",
    )
    .hint(
        "load the files into a new table, which has version 2; another engine can change these rows only with \
         ALLOW_EXTERNAL_REWRITES = TRUE",
    ))
}

/// Whether a file is in the table's directory. A registered table may refer to other files, which are never deleted.
fn is_own(metadata: &TableMetadata, file: &str) -> bool {
    file.strip_prefix(metadata.location().trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
}

/// Converts an error of the iceberg crate, adding what was being done. Its storage errors do not distinguish a network
/// failure from a missing file, so all of them are retryable.
fn failed(what: &str, error: iceberg::Error) -> Error {
    let own = std::error::Error::source(&error).and_then(|source| source.downcast_ref::<Error>());
    if let Some(refusal) = own.filter(|own| own.kind() == ErrorKind::BadData) {
        return refusal.clone().context(what);
    }
    let converted = match error.kind() {
        iceberg::ErrorKind::DataInvalid => Error::internal(format!("iceberg: {error}")),
        iceberg::ErrorKind::FeatureUnsupported => Error::not_supported(format!("{error}")),
        _ => match own {
            Some(own) => Error::storage(own.to_string()).retryable(true),
            None => Error::storage(format!("iceberg: {error}")).retryable(true),
        },
    };
    converted.caused_by(&error).context(what)
}

#[cfg(test)]
mod test_steps;
#[cfg(test)]
mod tests;
