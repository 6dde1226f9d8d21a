//! Takes the rows of a portion and decides, from the first of them, how they reach the holder: encoded, retained for a merge,
//! or as they are, if they are too few for a row group.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use async_trait::async_trait;
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_files::spool::Spool;
use stevedore_files::write::{BatchSink, Splitter, TableWriter, send_to_holder};
use stevedore_proto::v1::lane_output::Output;
use stevedore_proto::v1::{ArrowRows, LaneOutput, ReadPortion, Retention};
use stevedore_types::Result;
use tokio::sync::mpsc;

use super::output::to_stream;
use super::retained::{Buckets, Retained};
use super::shuffle::{are_in_few_partitions, distribute};
use crate::slice::SliceRunner;
use crate::slice::load_sink::LoadOutput;
use crate::slice::reject_buffer::RejectBuffer;

/// Rows are worth a row group once they reach either size.
const GROUP_ROWS: usize = 16 << 10;
const GROUP_BYTES: usize = 4 << 20;
/// Rows are distributed in amounts that give each bucket's column about this many bytes, up to `MAX_DISTRIBUTED_BYTES`.
const PIECE_BYTES: usize = 8 << 10;
const MAX_DISTRIBUTED_BYTES: usize = 32 << 20;

enum Route {
    Undecided,
    Encode,
    Retain { buckets: Buckets, checksum: u64 },
}

pub(super) struct PortionSink<'a> {
    runner: &'a SliceRunner,
    writer: TableWriter,
    /// Set for a partitioned table.
    splitter: Option<Arc<Splitter>>,
    out: &'a mpsc::Sender<LaneOutput>,
    read: ReadPortion,
    route: Route,
    spool: Spool,
    batches: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

impl<'a> PortionSink<'a> {
    /// `writer` must send to `out`.
    pub(super) fn new(
        runner: &'a SliceRunner,
        writer: TableWriter,
        out: &'a mpsc::Sender<LaneOutput>,
        read: ReadPortion,
    ) -> Result<Self> {
        let layout = writer.layout();
        let splitter = layout.is_partitioned().then(|| Splitter::new(layout).map(Arc::new)).transpose()?;
        let (route, spool) = (Route::Undecided, runner.spool());
        Ok(Self { runner, writer, splitter, out, read, route, spool, batches: Vec::new(), rows: 0, bytes: 0 })
    }

    /// Sends the remaining rows, and makes the retained ones available, if there are any.
    pub(super) async fn finish(mut self) -> Result<Option<(Retention, Retained)>> {
        self.flush().await?;
        self.writer.finish().await?;
        let Route::Retain { buckets, checksum } = self.route else { return Ok(None) };
        let bucket_bytes =
            buckets.iter().map(|pieces| pieces.iter().map(|piece| piece.bytes()).sum()).collect();
        let retained = self.runner.lanes.retained.insert(buckets);
        Ok(Some((Retention { id: retained.id.clone(), bucket_bytes, checksum }, retained)))
    }

    fn has_enough(&self) -> bool {
        match self.route {
            Route::Retain { .. } => {
                let pieces = self.read.buckets as usize * self.writer.layout().leaves();
                self.bytes >= (pieces * PIECE_BYTES).clamp(GROUP_BYTES, MAX_DISTRIBUTED_BYTES)
            }
            _ => self.rows >= GROUP_ROWS || self.bytes >= GROUP_BYTES,
        }
    }

    async fn encode(&mut self, batches: Vec<RecordBatch>) -> Result<()> {
        self.route = Route::Encode;
        for batch in batches {
            self.writer.write(batch).await?;
        }
        Ok(())
    }

    /// Passes on the buffered rows.
    async fn flush(&mut self) -> Result<()> {
        let (has_enough, cpu) = (self.has_enough(), &self.runner.resources.cpu);
        let batches = std::mem::take(&mut self.batches);
        (self.rows, self.bytes) = (0, 0);
        let Some(schema) = batches.first().map(RecordBatch::schema) else { return Ok(()) };
        let Some(splitter) = self.splitter.clone() else {
            if has_enough {
                return self.encode(batches).await;
            }
            let stream = cpu.run_writing(move || to_stream(&concat_batches(&schema, &batches)?)).await?;
            return send_to_holder(self.out, Output::Rows(ArrowRows { stream })).await;
        };
        let rows = cpu.run_writing(move || splitter.partitions(&batches)).await?;
        let count = self.read.buckets.max(1);
        if matches!(self.route, Route::Undecided) {
            if has_enough && !self.read.must_retain && are_in_few_partitions(&rows) {
                return self.encode(rows.batches).await;
            }
            self.route = Route::Retain { buckets: vec![Vec::new(); count as usize], checksum: 0 };
        }
        if let Route::Retain { buckets, checksum } = &mut self.route {
            let before = *checksum;
            let (streams, after) = cpu.run_writing(move || distribute(rows, count, before)).await?;
            *checksum = after;
            for (bucket, stream) in streams {
                buckets[bucket].push(self.spool.push(stream).await?);
            }
        }
        Ok(())
    }
}

#[async_trait]
impl LoadOutput for PortionSink<'_> {
    async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        if matches!(self.route, Route::Encode) || batch.num_rows() == 0 {
            return self.writer.write(batch).await;
        }
        self.rows += batch.num_rows();
        self.bytes += batch.get_array_memory_size();
        self.batches.push(batch);
        if self.has_enough() { self.flush().await } else { Ok(()) }
    }

    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        self.writer.stored_layout()
    }

    async fn write_group(&mut self, group: EncodedRowGroup, sources: Vec<Range<i64>>) -> Result<()> {
        let batches = std::mem::take(&mut self.batches);
        self.encode(batches).await?;
        self.writer.write_group(group, sources).await
    }

    async fn reject(&mut self, rows: RejectBuffer) -> Result<()> {
        send_to_holder(self.out, Output::Rejects(rows.into_proto())).await
    }
}
