//! COPY INTO a location: writes the rows of a query to files in a store.
//!
//! Takes a query, a format and a directory. Produces durable files under hidden names, each with the name that it gets when the
//! job commits; the files are invisible until then. To use all cores, rows are distributed over as many lanes as the data can
//! keep busy, and each lane encodes and writes its own files. Each lane holds a few batches and open files. Further
//! partitions use the memory and the spill space of the table writers.
//!
//! Never writes under a user-visible name, and never silently writes a value that would be read back differently. The files of
//! a failed attempt are removed on a best-effort basis, and the sweep deletes the rest.

mod file;
mod lane;
mod parquet;
mod partition;
mod routes;

use std::path::PathBuf;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use file::extension;
use futures::{StreamExt, TryStreamExt};
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_compute::functions;
use stevedore_decode::spec::CastOptions;
use stevedore_files::read::WorkerResources;
use stevedore_files::storage_access::storage_spec;
use stevedore_files::write::Encoders;
use stevedore_proto::v1::UnloadSource;
use stevedore_storage::{ListOptions, Store, UNFINISHED};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::ids::AttemptKey;
use stevedore_types::unloaded_file::{UnloadedFile, generated_name};
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::lane::LaneRows;
use self::routes::Routes;
use crate::slice::SliceRunner;

const MAX_LANES: usize = 8;
/// The number of batches that may wait for a lane.
const WAITING_BATCHES: usize = 2;

/// The result of an unload.
#[derive(Debug, Default)]
pub(crate) struct Unloaded {
    pub files: Vec<UnloadedFile>,
    /// The in-memory size of the rows.
    pub input_bytes: u64,
}

/// State shared by all lanes of an unload.
#[derive(Debug)]
struct UnloadTarget {
    store: Store,
    folder: String,
    hidden_prefix: String,
    format: FileFormat,
    cast: CastOptions,
    /// The columns of the files.
    schema: SchemaRef,
    partitioned: bool,
    single: bool,
    max_file_bytes: u64,
    query_id: String,
    raw_name: String,
    /// Lanes are numbered across all slices.
    first_lane: usize,
    resources: WorkerResources,
    encoders: Encoders,
    spill_folder: PathBuf,
}

impl UnloadTarget {
    /// The name of the n-th file of a lane.
    fn name(&self, partition: &str, lane: usize, n: usize) -> String {
        if !self.raw_name.is_empty() {
            return self.raw_name.clone();
        }
        let folder = if partition.is_empty() { String::new() } else { format!("{partition}/") };
        folder + &generated_name(&self.query_id, self.first_lane + lane, n, &extension(&self.format))
    }

    fn hidden(&self, lane: usize, n: usize) -> String {
        format!("{}{lane}-{n}", self.hidden_prefix)
    }

    /// Removes the files that an attempt has written, on a best-effort basis.
    async fn clean(&self) {
        let prefix = format!("{}{}", self.folder, self.hidden_prefix);
        let removed = self.store.list(&prefix, ListOptions::default()).try_for_each(|file| {
            let store = &self.store;
            async move { store.delete(&file.path).await }
        });
        if let Err(error) = removed.await {
            tracing::debug!(%error, "leaving the files of a failed unload for the sweep to delete");
        }
    }
}

/// Runs an unload. `progress` receives the rows and bytes of each batch.
///
/// # Errors
/// Query errors, storage errors, or bad data for a value that the format cannot represent.
pub(crate) async fn run(
    runner: &SliceRunner,
    attempt: AttemptKey,
    source: &UnloadSource,
    scanned: &Arc<ScanProgress>,
    progress: impl Fn(u64, u64),
) -> Result<Unloaded> {
    let SliceRunner { engine, stores, resources, encoders, folder, .. } = runner;
    let missing = |what: &str| Error::internal(format!("the unload is missing {what}"));
    let query = source.query.as_ref().ok_or_else(|| missing("its query"))?;
    let store = stores.get(&storage_spec(source.storage.as_ref().ok_or_else(|| missing("its store"))?)?)?;
    let format: FileFormat = serde_json::from_str(&source.file_format)
        .map_err(|e| Error::internal(format!("cannot parse the file format of an unload: {e}")))?;
    let planned = engine.plan(query).await?.counted_in(scanned);
    let columns = planned.schema().fields().len() - usize::from(source.partitioned);
    let target = Arc::new(UnloadTarget {
        store,
        folder: source.folder.clone(),
        hidden_prefix: format!(
            "{UNFINISHED}unload-{}-{}-{}-",
            attempt.slice.job, attempt.slice.slice, attempt.attempt
        ),
        schema: schema_of_files(planned.schema(), columns, format.kind),
        format,
        cast: functions::cast_options(&query.settings)?,
        partitioned: source.partitioned,
        single: source.single,
        max_file_bytes: source.max_file_bytes.max(1),
        query_id: source.query_id.clone(),
        raw_name: source.raw_name.clone(),
        first_lane: attempt.slice.slice.0 as usize * MAX_LANES,
        resources: resources.clone(),
        encoders: encoders.clone(),
        spill_folder: folder.path().to_owned(),
    });
    let rows = engine.execute(planned).await?;
    let unloaded = distribute_batches(&target, rows, progress).await;
    if unloaded.is_err() {
        target.clean().await;
    }
    unloaded
}

/// The schema of the files. An all-NULL column needs a substitute type, because Parquet readers do not agree on the null type.
fn schema_of_files(schema: &Schema, columns: usize, kind: FormatKind) -> SchemaRef {
    let fields = schema.fields().iter().take(columns).map(|field| {
        if field.data_type().is_null() && kind == FormatKind::Parquet {
            Arc::new(Field::new(field.name(), DataType::Utf8, true))
        } else {
            field.clone()
        }
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

struct SplitBatch {
    rows: u64,
    bytes: u64,
    partitions: Vec<(String, RecordBatch)>,
}

async fn split_batch(target: Arc<UnloadTarget>, batch: Result<RecordBatch>) -> Result<SplitBatch> {
    let batch = batch?;
    let rows = batch.num_rows() as u64;
    let bytes = batch_bytes(&batch);
    let partitions = if target.partitioned {
        let cpu = target.resources.cpu.clone();
        cpu.run_writing(move || partition::split(&target, &batch)).await?
    } else {
        partition::split(&target, &batch)?
    };
    Ok(SplitBatch { rows, bytes, partitions })
}

async fn distribute_batches(
    target: &Arc<UnloadTarget>,
    rows: impl futures::Stream<Item = Result<RecordBatch>> + Unpin,
    progress: impl Fn(u64, u64),
) -> Result<Unloaded> {
    let most = if target.single { 1 } else { target.resources.cpu.threads().clamp(1, MAX_LANES) };
    let mut lanes = Vec::new();
    let mut running = JoinSet::new();
    for number in 0..most {
        let (sender, receiver) = mpsc::channel(WAITING_BATCHES);
        running.spawn(lane::run(target.clone(), number, receiver));
        lanes.push(sender);
    }
    let mut routes = Routes::new(most);
    let mut unloaded = Unloaded::default();
    let mut batches = rows.map(|batch| split_batch(target.clone(), batch)).buffered(most);
    'input: while let Some(SplitBatch { rows, bytes, partitions }) = batches.try_next().await? {
        if rows == 0 {
            continue;
        }
        unloaded.input_bytes += bytes;
        progress(rows, bytes);
        let mut shares = vec![LaneRows::new(); most];
        for (path, batch) in partitions {
            let lane = routes.assign(&path, bytes * batch.num_rows() as u64 / rows);
            shares[lane].push((path, batch));
        }
        for (lane, share) in lanes.iter().zip(shares) {
            if !share.is_empty() && lane.send(share).await.is_err() {
                // The lane has failed, and reports the error itself.
                break 'input;
            }
        }
    }
    drop(lanes);
    while let Some(lane) = running.join_next().await {
        let files = lane.map_err(|e| Error::internal(format!("unloading failed: {e}")))??;
        unloaded.files.extend(files);
    }
    unloaded.files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(unloaded)
}

/// The size of a batch's rows, counting only their part of shared buffers.
fn batch_bytes(batch: &RecordBatch) -> u64 {
    let bytes = |column: &arrow::array::ArrayRef| {
        column.to_data().get_slice_memory_size().unwrap_or_else(|_| column.get_array_memory_size())
    };
    batch.columns().iter().map(bytes).sum::<usize>() as u64
}

#[cfg(test)]
mod tests;
