//! A run is a sequence of sorted rows, in memory or in a spill file. It consists of small batches, called chunks, so that a merge
//! can read many files at once, and frees memory as it advances.

use std::fs::File;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::compute::interleave;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::ipc::reader::StreamReader;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool,
};
use datafusion::execution::{SendableRecordBatchStream, SpillFile};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{EmptyRecordBatchStream, SpillManager};
use futures::{TryStreamExt, stream};

use super::key_order::Position;

pub(super) const CHUNKS_PER_RUN: usize = 16;
/// A merge holds the current chunk of a file, its encoded keys, and the previous chunk.
const BUFFERED_CHUNKS: usize = 3;

pub(super) struct Run {
    chunks: Chunks,
    pub(super) rows: usize,
    pub(super) chunk_rows: usize,
    /// The memory that the run occupies during a merge.
    pub(super) bytes: usize,
    /// Covers `bytes` once the run has left its sorter.
    pub(super) reservation: Option<MemoryReservation>,
}

enum Chunks {
    Memory(Vec<RecordBatch>),
    File(Arc<dyn SpillFile>),
}

impl Run {
    /// Copies rows in this order. It completes one column at a time, which then stays in the CPU's cache.
    pub(super) fn gather(batches: &[RecordBatch], order: &[Position], chunk_rows: usize) -> DfResult<Self> {
        let schema = batches[0].schema();
        let mut columns_by_chunk = vec![Vec::new(); order.len().div_ceil(chunk_rows)];
        for column in 0..schema.fields().len() {
            let arrays: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(column).as_ref()).collect();
            for (columns, positions) in columns_by_chunk.iter_mut().zip(order.chunks(chunk_rows)) {
                columns.push(interleave(&arrays, positions)?);
            }
        }
        let chunks = std::iter::zip(columns_by_chunk, order.chunks(chunk_rows))
            .map(|(columns, positions)| compact_batch(&schema, &columns, positions.len()))
            .collect::<DfResult<Vec<_>>>()?;
        let bytes = chunks.iter().map(RecordBatch::get_array_memory_size).sum();
        Ok(Self { chunks: Chunks::Memory(chunks), rows: order.len(), chunk_rows, bytes, reservation: None })
    }

    /// Merges one or more runs into a file.
    pub(super) async fn spill(
        runs: Vec<Self>,
        ordering: &LexOrdering,
        spills: &SpillManager,
    ) -> DfResult<Self> {
        let rows = runs.iter().map(|run| run.rows).sum();
        let chunk_rows = runs.iter().map(|run| run.chunk_rows).min().unwrap_or(1);
        let mut chunks = merge(runs, spills.schema(), ordering, chunk_rows)?;
        let mut writer = spills.create_in_progress_file("sorting")?;
        let mut bytes = 0;
        while let Some(chunk) = chunks.try_next().await? {
            let chunk = compact_batch(chunk.schema_ref(), chunk.columns(), chunk.num_rows())?;
            bytes = bytes.max(BUFFERED_CHUNKS * batch_bytes(&chunk));
            writer.append_batch(&chunk)?;
            tokio::task::yield_now().await;
        }
        let file = writer.finish()?.ok_or_else(|| internal_datafusion_err!("a sorted run is empty"))?;
        Ok(Self { chunks: Chunks::File(file), rows, chunk_rows, bytes, reservation: None })
    }

    fn into_stream(self, schema: SchemaRef) -> DfResult<SendableRecordBatchStream> {
        let Self { chunks, reservation, .. } = self;
        let chunks: Box<dyn Iterator<Item = DfResult<RecordBatch>> + Send> = match chunks {
            Chunks::Memory(chunks) => Box::new(chunks.into_iter().map(move |chunk| {
                if let Some(reservation) = &reservation {
                    reservation.shrink(chunk.get_array_memory_size());
                }
                Ok(chunk)
            })),
            Chunks::File(file) => {
                let path = file.path().ok_or_else(|| internal_datafusion_err!("a spill file has no path"))?;
                let reader = StreamReader::try_new_buffered(File::open(path)?, None)?;
                Box::new(reader.map(move |chunk| {
                    let _owned_by_stream = (&file, &reservation);
                    Ok(chunk?)
                }))
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(chunks))))
    }
}

/// A single run is returned in its own chunks.
pub(super) fn merge(
    runs: Vec<Run>,
    schema: &SchemaRef,
    ordering: &LexOrdering,
    batch_rows: usize,
) -> DfResult<SendableRecordBatchStream> {
    let mut streams =
        runs.into_iter().map(|run| run.into_stream(Arc::clone(schema))).collect::<DfResult<Vec<_>>>()?;
    if streams.len() <= 1 {
        return Ok(streams
            .pop()
            .unwrap_or_else(|| Box::pin(EmptyRecordBatchStream::new(Arc::clone(schema)))));
    }
    // The memory of the runs is already reserved.
    let unlimited: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
    StreamingMergeBuilder::new()
        .with_streams(streams)
        .with_schema(Arc::clone(schema))
        .with_expressions(ordering)
        .with_batch_size(batch_rows)
        .with_round_robin_tie_breaker(false)
        .with_metrics(BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), 0))
        .with_reservation(MemoryConsumer::new("merge").register(&unlimited))
        .build()
}

/// Copies the values of views, which would otherwise retain and spill all the buffers that they point into.
fn compact_batch(schema: &SchemaRef, columns: &[ArrayRef], rows: usize) -> DfResult<RecordBatch> {
    let compact = |column: &ArrayRef| -> ArrayRef {
        match column.data_type() {
            DataType::Utf8View => Arc::new(column.as_string_view().gc()),
            DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
            _ => Arc::clone(column),
        }
    };
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns.iter().map(compact).collect(),
        &options,
    )?)
}

/// The size of a copy of the batch, which may be a slice of much larger buffers.
pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(array_bytes).sum()
}

fn array_bytes(array: &ArrayRef) -> usize {
    let list_bytes = |values: &dyn Array, offsets: &[i32]| {
        let start = offsets[0] as usize;
        size_of_val(offsets) + array_bytes(&values.slice(start, offsets[array.len()] as usize - start))
    };
    let own_bytes = || array.to_data().get_slice_memory_size().unwrap_or(0);
    match array.data_type() {
        DataType::List(_) => {
            list_bytes(array.as_list::<i32>().values(), array.as_list::<i32>().value_offsets())
        }
        DataType::Map(..) => list_bytes(array.as_map().entries(), array.as_map().value_offsets()),
        DataType::Struct(_) => array.as_struct().columns().iter().map(array_bytes).sum(),
        DataType::Utf8View => own_bytes() + array.as_string_view().total_buffer_bytes_used(),
        DataType::BinaryView => own_bytes() + array.as_binary_view().total_buffer_bytes_used(),
        _ => own_bytes(),
    }
}
