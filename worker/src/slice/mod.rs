//! Runs one slice, from its spec to its report.
//!
//! Takes a cancellation token and a [`SliceSpec`]: files to load, a query whose rows go to a table or a location, row changes
//! to a table, or a table that receives a client's rows. Returns a [`SliceReport`] whose data files are durable and
//! uncommitted, or a [`SliceFailure`] that states whether a retry can help. Counters track progress.
//!
//! Never returns a report before all its files are durable, and never loads a row from a file that it reports as skipped. The
//! files of a failed or cancelled slice are removed on a best-effort basis, and the sweep deletes the rest. A bad row is
//! counted or fails the slice, according to ON_ERROR.

#![expect(clippy::result_large_err, reason = "the fields of `SliceFailure` are public, so none can be boxed")]

mod advice;
mod check;
mod column_report;
mod constraints;
mod conversion_error;
mod copy;
mod dry_run;
mod errors;
mod filtered_files;
mod ingest;
mod insert;
mod lane;
mod lineage;
mod load_sink;
mod mutate;
mod pass_through;
mod profile;
mod reject_buffer;
mod rejects;
mod report;
mod sort_order;
mod sources;
mod standby;
#[cfg(test)]
mod tests;
mod unreadable;
mod warnings;
mod whole_files;
mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
pub use check::Checked;
use futures::future::BoxFuture;
use iceberg::spec::{PartitionSpec, Schema};
pub(crate) use lane::LaneLink;
pub use lane::LaneResources;
use mutate::Mutated;
pub use report::SliceReport;
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_files::health::{WorkFolder, WorkerHealth};
use stevedore_files::read::WorkerResources;
use stevedore_files::write::Encoders;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{FileReport, SliceRef, SliceSpec, SliceTotals, TableTarget, UnloadSource};
use stevedore_query::QueryEngine;
use stevedore_query::scans::stage_scan::StageReader;
use stevedore_status::Dialer;
use stevedore_storage::Stores;
use stevedore_types::ids::{Attempt, AttemptKey, SliceIndex, SliceKey};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, ErrorKind, Result};
use tokio_util::sync::CancellationToken;
use writers::Written;

use crate::flight_token::FlightToken;
use crate::inbox::Inbox;
use crate::unload;

/// The progress of an attempt, as totals since it started.
#[derive(Debug, Default)]
pub struct SliceCounters {
    /// Files read completely.
    pub files_done: AtomicU64,
    /// Rows passed to the writer.
    pub rows: AtomicU64,
    /// Input bytes read.
    pub bytes: AtomicU64,
    /// Rejected rows, including tolerated ones.
    pub errors: AtomicU64,
    /// The scan progress of the query whose rows are inserted or unloaded.
    pub scanned: Arc<ScanProgress>,
    /// Public only so that a struct literal can end with `..Default::default()`.
    pub lane: LaneLink,
}

impl SliceCounters {
    fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Ordering::Relaxed);
    }
}

/// Why an attempt ended without a report.
#[derive(Debug, Clone)]
pub struct SliceFailure {
    pub error: Error,
    /// Whether a retry cannot succeed.
    pub permanent: bool,
    /// The file at fault, if any.
    pub file: Option<FileReport>,
}

impl From<Error> for SliceFailure {
    fn from(error: Error) -> Self {
        Self { permanent: is_permanent(&error), error, file: None }
    }
}

/// Whether only changing the statement, table or file would help.
fn is_permanent(error: &Error) -> bool {
    !error.is_retryable()
        && matches!(
            error.kind(),
            ErrorKind::InvalidInput
                | ErrorKind::NotFound
                | ErrorKind::AlreadyExists
                | ErrorKind::PermissionDenied
                | ErrorKind::Unsupported
                | ErrorKind::BadData
        )
}

/// Runs slices. This is the interface between the coordinator session and the actual work.
#[async_trait]
pub trait SliceExecutor: Send + Sync + 'static {
    /// Runs an attempt to completion.
    async fn run(
        &self,
        spec: SliceSpec,
        counters: Arc<SliceCounters>,
        cancel: CancellationToken,
    ) -> Result<SliceReport, SliceFailure>;

    /// Bytes of the budget in use, for the heartbeat.
    fn memory_used(&self) -> u64;

    /// The state of the worker's disk and memory, for the heartbeat.
    fn condition(&self) -> WorkerHealth;

    /// How long the oldest query has been reading tables, for the heartbeat.
    fn oldest_read(&self) -> Duration;
}

/// The executor of a worker. Clones share its resources.
#[derive(Clone)]
pub struct SliceRunner {
    /// Plans queries and compiles transforms.
    pub engine: Arc<QueryEngine>,
    /// A cache of open stores.
    pub stores: Arc<Stores>,
    /// Threads and memory for reading.
    pub resources: WorkerResources,
    /// Threads for writing.
    pub encoders: Encoders,
    /// Infers the columns of files.
    pub stages: Arc<dyn StageReader>,
    /// Receives the rows that clients send.
    pub inbox: Arc<Inbox>,
    /// Resources for sharing a slice's work with other workers.
    pub lanes: LaneResources,
    /// The spill directory.
    pub folder: Arc<WorkFolder>,
    /// The token for calls to and from other workers.
    pub token: FlightToken,
    /// Connects to other workers.
    pub dialer: Dialer,
}

impl std::fmt::Debug for SliceRunner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SliceRunner").field("resources", &self.resources).finish_non_exhaustive()
    }
}

/// A parsed target table.
struct TargetTable {
    table: TableSchema,
    schema: Schema,
    spec: PartitionSpec,
}

impl SliceRunner {
    /// Boxed to save seconds of compile time: otherwise the compiler would analyze the whole future again for the caller.
    fn boxed_work<'a>(
        &'a self,
        spec: SliceSpec,
        counters: &'a SliceCounters,
        cancel: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<SliceReport, SliceFailure>> {
        Box::pin(self.work(spec, counters, cancel))
    }

    async fn work(
        &self,
        spec: SliceSpec,
        counters: &SliceCounters,
        cancel: &CancellationToken,
    ) -> Result<SliceReport, SliceFailure> {
        if let Some(Source::Unload(source)) = &spec.source {
            return self.unload(&spec, source, counters, cancel).await;
        }
        let target = spec.target.as_ref().ok_or_else(|| missing("the target table"))?;
        let parsed = parse_target(target)?;
        let mut writers = self.writers(&spec, target, &parsed)?;
        let filled = {
            let fill = async {
                let (mut mutated, sink) = (Mutated::default(), &mut writers.target);
                let files = match &spec.source {
                    Some(Source::Mutation(source)) => {
                        mutated = self.mutate(&spec, source, target, &parsed.table, sink, counters).await?;
                        Vec::new()
                    }
                    Some(Source::Copy(source)) => {
                        self.load_lane(&spec, source, target, &parsed, &mut writers, counters).await?
                    }
                    Some(Source::Query(query)) => {
                        let mut query = query.clone();
                        for (name, value) in &spec.settings {
                            query.settings.entry(name.clone()).or_insert_with(|| value.clone());
                        }
                        self.insert(&query, target, &parsed.table, sink, counters).await?;
                        Vec::new()
                    }
                    Some(Source::Ingest(_)) => {
                        let attempt = attempt_of(&spec)?;
                        self.ingest(attempt, &spec.settings, target, &parsed.table, sink, counters).await?;
                        Vec::new()
                    }
                    Some(Source::Unload(_)) | None => return Err(missing("its source").into()),
                };
                let written = writers.finish().await?;
                check_row_count(&files, written.target_rows)?;
                Ok::<_, SliceFailure>((files, written, mutated))
            };
            tokio::select! {
                biased;
                () = cancel.cancelled() => Err(Error::cancelled("the slice was cancelled").into()),
                filled = fill => filled,
            }
        };
        // An ingest's rows are sent only once, so a retry would never receive them.
        let only_once = matches!(spec.source, Some(Source::Ingest(_))) && !cancel.is_cancelled();
        let filled =
            filled.map_err(|failure| SliceFailure { permanent: failure.permanent || only_once, ..failure });
        match filled {
            Ok((files, written, mutated)) => {
                let report = self.report(files, written, counters);
                let is_mutation = matches!(spec.source, Some(Source::Mutation(_)));
                Ok(if is_mutation { with_changes(report, mutated) } else { report })
            }
            Err(failure) => {
                writers.abort().await;
                Err(failure)
            }
        }
    }

    /// Writes the rows of a query to files in a location. There is no target table.
    async fn unload(
        &self,
        spec: &SliceSpec,
        source: &UnloadSource,
        counters: &SliceCounters,
        cancel: &CancellationToken,
    ) -> Result<SliceReport, SliceFailure> {
        let attempt = attempt_of(spec)?;
        let progress = |rows, bytes| {
            SliceCounters::add(&counters.rows, rows);
            SliceCounters::add(&counters.bytes, bytes);
        };
        let unloading = unload::run(self, attempt, source, &counters.scanned, progress);
        let unloaded = tokio::select! {
            biased;
            () = cancel.cancelled() => return Err(Error::cancelled("the slice was cancelled").into()),
            unloaded = unloading => unloaded?,
        };
        let totals = SliceTotals {
            files: 0,
            rows: unloaded.files.iter().map(|file| file.rows).sum(),
            data_files: unloaded.files.len() as u64,
            input_bytes: unloaded.input_bytes,
            output_bytes: unloaded.files.iter().map(|file| file.bytes).sum(),
            ..SliceTotals::default()
        };
        let data_files = unloaded.files.iter().map(serde_json::to_string).collect::<Result<_, _>>();
        let data_files =
            data_files.map_err(|e| Error::internal(format!("a report cannot be encoded: {e}")))?;
        Ok(SliceReport { files: Vec::new(), data_files, removed_files: Vec::new(), totals })
    }

    fn report(
        &self,
        files: Vec<FileReport>,
        Written { files: written, target_rows }: Written,
        counters: &SliceCounters,
    ) -> SliceReport {
        let totals = SliceTotals {
            files: files.len() as u64,
            rows: target_rows,
            data_files: written.len() as u64,
            input_bytes: counters.bytes.load(Ordering::Relaxed),
            output_bytes: written.iter().map(|file| file.bytes).sum(),
            errors: files.iter().map(|file| file.errors).sum(),
            ..SliceTotals::default()
        };
        let data_files = written.into_iter().map(|file| file.json).collect();
        SliceReport { files, data_files, removed_files: Vec::new(), totals }
    }
}

#[async_trait]
impl SliceExecutor for SliceRunner {
    async fn run(
        &self,
        spec: SliceSpec,
        counters: Arc<SliceCounters>,
        cancel: CancellationToken,
    ) -> Result<SliceReport, SliceFailure> {
        let own = standby::has_little_input(&spec).then(|| self.with_standby_thread());
        own.as_ref().unwrap_or(self).boxed_work(spec, &counters, &cancel).await
    }

    fn memory_used(&self) -> u64 {
        self.resources.memory.used() + self.engine.memory_used() + self.encoders.memory_used()
    }

    fn condition(&self) -> WorkerHealth {
        self.folder.condition()
    }

    fn oldest_read(&self) -> Duration {
        self.engine.oldest_read()
    }
}

/// The last guard against committing rows of a skipped file.
fn check_row_count(files: &[FileReport], written: u64) -> Result<()> {
    let loaded: u64 = files.iter().map(|file| file.rows).sum();
    if files.is_empty() || loaded == written {
        return Ok(());
    }
    Err(Error::internal(format!("a slice loaded {loaded} rows, but its data files have {written}")))
}

/// Adapts the report of a slice that changed rows, so that it counts the changes.
fn with_changes(mut report: SliceReport, mutated: Mutated) -> SliceReport {
    report.removed_files = mutated.removed;
    report.totals.removed_files = report.removed_files.len() as u64;
    report.totals.rows = mutated.inserted;
    report.totals.rows_updated = mutated.updated;
    report.totals.rows_deleted = mutated.deleted;
    report
}

/// The attempt that a message refers to.
///
/// # Errors
/// Invalid input for a malformed job id.
pub(crate) fn attempt_key(slice: &SliceRef) -> Result<AttemptKey> {
    Ok(AttemptKey {
        slice: SliceKey { job: slice.job_id.parse()?, slice: SliceIndex(slice.slice) },
        attempt: Attempt(slice.attempt),
    })
}

fn attempt_of(spec: &SliceSpec) -> Result<AttemptKey> {
    attempt_key(spec.slice.as_ref().ok_or_else(|| missing("its number"))?)
}

fn schema_of(target: &TableTarget) -> Result<Schema> {
    serde_json::from_str(&target.iceberg_schema)
        .map_err(|e| Error::internal(format!("cannot parse the schema of table '{}': {e}", target.name)))
}

fn parse_target(target: &TableTarget) -> Result<TargetTable> {
    let schema = schema_of(target)?;
    let spec: PartitionSpec = serde_json::from_str(&target.partition_spec).map_err(|e| {
        Error::internal(format!("cannot parse the partition spec of table '{}': {e}", target.name))
    })?;
    let table = TableSchema::from_iceberg(&schema, &target.properties)?;
    Ok(TargetTable { table, schema, spec })
}

fn missing(what: &str) -> Error {
    Error::internal(format!("the slice is missing {what}"))
}
