//! Reads ORC: the file tail first, then the stripes. A small stripe is fetched whole. For a large stripe, the footer is fetched
//! first to locate the streams of the requested columns, and then those streams.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use stevedore_decode::orc::{
    FileColumn, MAGIC, OrcFile, OrcMetadata, StripeDecoder, StripeTask, TAIL_BYTES, Tail, declared_columns,
    read_tail,
};
use stevedore_decode::spec::DecodeSpec;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::{Error, Result};

use super::columnar::Ranges;
use super::open::{part_of, version_of};
use super::pieces::{Content, Decoder, Piece, batches_of, chained, run_pieces};
use super::resources::CpuPool;
use super::{FileJob, FileTotals, WorkerResources};

/// Reads the metadata at the end of a file of `size` bytes.
async fn metadata(ranges: &Ranges, size: u64, cpu: &CpuPool) -> Result<OrcMetadata> {
    let (mut length, mut head) = (TAIL_BYTES.min(size), None);
    // At most three fetches: each later one reads the range that the previous one showed to be needed.
    for _ in 0..4 {
        let end = size - length..size;
        let bytes = ranges.read(std::slice::from_ref(&end)).await?.pop().unwrap_or_default();
        let begin: Option<Bytes> = head.clone();
        match cpu.run(move || read_tail(size, begin.as_deref(), &bytes)).await? {
            Tail::Ready(metadata) => return Ok(metadata),
            Tail::Need(bytes) => length = bytes.min(size),
            Tail::NeedHead => {
                let begin = 0..size.min(MAGIC.len() as u64);
                head = ranges.read(std::slice::from_ref(&begin)).await?.pop();
            }
        }
    }
    Err(Error::bad_data("not an ORC file: cannot determine the size of the file tail"))
}

/// The columns of an ORC file.
pub(super) async fn columns(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<Vec<FileColumn>> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let metadata = metadata(&Ranges::of(file).await?, task.size, &resources.cpu).await?;
    resources.cpu.run(move || declared_columns(&metadata)).await
}

pub(super) async fn read(job: &FileJob) -> Result<FileTotals> {
    let cpu = job.resources.cpu.clone();
    let _base = job.resources.memory.reserve_base(2 * TAIL_BYTES.min(job.task.size), &job.priority).await;
    let ranges = Ranges::of_job(job).await?;
    let metadata = metadata(&ranges, job.task.size, &cpu).await?;
    let spec = Arc::clone(&job.spec);
    let file = cpu.run(move || OrcFile::open(metadata, &spec).map(Arc::new)).await?;
    let plan = file.plan(part_of(&job.task).map(|(start, end)| start..end));
    let spec = Arc::clone(&job.spec);
    let pieces = plan.into_iter().map(move |task| {
        let (file, ranges, cpu) = (Arc::clone(&file), ranges.clone(), cpu.clone());
        let stored = if task.first_range.is_some() { task.input_bytes } else { 0 };
        Ok(Piece {
            memory: stored.saturating_mul(file.growth()),
            batches: batches_of(task.rows, &spec),
            content: Box::pin(async move {
                Ok(Content::Batches(Box::new(stripe(file, ranges, task, &cpu).await?)))
            }),
        })
    });
    run_pieces(job, stream::iter(pieces).boxed()).await
}

/// Decodes an in-memory file. Returns `None` if it cannot be opened. CPU-bound.
pub(super) fn decode_whole(whole: &Bytes, spec: &DecodeSpec) -> Option<Decoder> {
    let size = whole.len() as u64;
    let Tail::Ready(metadata) = read_tail(size, whole.get(..MAGIC.len()), whole).ok()? else { return None };
    let (file, whole) = (Arc::new(OrcFile::open(metadata, spec).ok()?), whole.clone());
    let plan = file.plan(None).into_iter();
    Some(chained(plan.map(move |task| file.decode_stripe(&task, vec![(0..size, whole.clone())]))))
}

async fn stripe(
    file: Arc<OrcFile>,
    ranges: Ranges,
    task: StripeTask,
    cpu: &CpuPool,
) -> Result<StripeDecoder> {
    let mut fetched = Vec::new();
    if let Some(first) = task.first_range.clone() {
        let bytes = ranges.read(std::slice::from_ref(&first)).await?.pop().unwrap_or_default();
        let (noted, part, footer) = (Arc::clone(&file), task.clone(), bytes.clone());
        let streams = cpu.run(move || noted.streams(&part, &footer)).await?;
        fetched.push((first, bytes));
        if !streams.is_empty() {
            let bytes = ranges.read(&streams).await?;
            fetched.extend(streams.into_iter().zip(bytes));
        }
    }
    cpu.run(move || file.decode_stripe(&task, fetched)).await
}
