//! Bulk ingestion: loads rows that a client sends through a coordinator into the table.
//!
//! The spec lists the rows' columns in order. The types arrive with the rows, which are cast as in an INSERT. The first invalid
//! row fails the statement. A stream without an end marker was truncated, and none of its rows is loaded.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow_flight::decode::FlightRecordBatchStream;
use futures::TryStreamExt;
use stevedore_files::messages::{batches, failure, owned};
use stevedore_files::write::BatchSink;
use stevedore_proto::v1::TableTarget;
use stevedore_types::ids::AttemptKey;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::insert::Insert;
use super::{SliceCounters, SliceFailure, SliceRunner};
use crate::inbox::Delivery;

/// The number of rows cast at a time. A client may send all its rows in one batch.
const CHUNK_ROWS: usize = 64 << 10;

impl SliceRunner {
    /// Waits for the rows of an attempt and writes them to the sink.
    pub(super) async fn ingest(
        &self,
        attempt: AttemptKey,
        settings: &HashMap<String, String>,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<(), SliceFailure> {
        let Delivery { messages, taken } = self.inbox.rows_of(attempt).await?;
        let (rows, completion) = batches(messages);
        let written = self.write_ingested(rows, settings, target, table, sink, counters).await;
        let outcome = match written {
            Ok(()) if completion.metadata().is_none() => {
                Err(Error::unavailable("the stream ended before all rows arrived")
                    .hint("nothing was loaded; send them again"))
            }
            outcome => outcome,
        };
        // The sender may be gone.
        let _ = taken.send(outcome.clone());
        Ok(outcome?)
    }

    async fn write_ingested(
        &self,
        mut rows: FlightRecordBatchStream,
        settings: &HashMap<String, String>,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<()> {
        let mut insert: Option<Arc<Insert>> = None;
        let mut first = 0;
        while let Some(batch) = rows.try_next().await.map_err(|e| failure(e, "the ingested data"))? {
            let insert = match &insert {
                Some(insert) => insert.clone(),
                None => {
                    let columns = batch.schema();
                    let compiled = Insert::compile(
                        &self.engine,
                        settings,
                        target,
                        table,
                        &columns,
                        "the ingested data",
                    )?;
                    let checks = self.checks_of(target, table).await?;
                    insert.insert(Arc::new(compiled.like_load().with_checks(checks))).clone()
                }
            };
            for piece in pieces(batch) {
                let piece = self.resources.cpu.run(move || owned(&piece)).await?;
                SliceCounters::add(&counters.bytes, piece.get_array_memory_size() as u64);
                self.take(self.cast(&insert, piece, &mut first).await?, sink, counters).await?;
            }
        }
        Ok(())
    }
}

fn pieces(batch: RecordBatch) -> impl Iterator<Item = RecordBatch> {
    (0..batch.num_rows())
        .step_by(CHUNK_ROWS)
        .map(move |from| batch.slice(from, CHUNK_ROWS.min(batch.num_rows() - from)))
}
