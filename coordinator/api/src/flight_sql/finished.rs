//! Caches the results of statements that ran before their tickets were redeemed.
//!
//! Takes the rows of a statement that changed something, and returns them on every request for a limited time. Correctness
//! never depends on this cache: a ticket whose result was evicted, or that reaches another coordinator, reruns its statement,
//! which changes nothing more.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use futures::StreamExt;
use parking_lot::Mutex;
use stevedore_bind::execution::Execution;
use stevedore_types::Result;
use uuid::Uuid;

/// Limits on the number of cached results and on their total size in bytes.
const MAX_RESULTS: usize = 1024;
const MAX_BYTES: usize = 32 << 20;

/// The rows of a statement.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) schema: SchemaRef,
    pub(super) batches: Vec<RecordBatch>,
    bytes: usize,
    /// The user who ran the statement.
    user: String,
}

impl Finished {
    /// Reads all rows. Returns `None` if they are too large to cache.
    ///
    /// # Errors
    /// The statement's error.
    pub(super) async fn of(mut execution: Execution, user: &str) -> Result<Option<Self>> {
        let user = user.to_owned();
        let mut finished = Self { schema: execution.schema, batches: Vec::new(), bytes: 0, user };
        while let Some(batch) = execution.batches.next().await {
            let batch = batch?;
            finished.bytes += batch.get_array_memory_size();
            if finished.bytes <= MAX_BYTES / 4 {
                finished.batches.push(batch);
            } else {
                // Keep reading: the statement completes only when all its rows are read.
                finished.batches.clear();
            }
        }
        Ok((finished.bytes <= MAX_BYTES / 4).then_some(finished))
    }
}

/// The latest results, by statement, oldest first.
#[derive(Debug, Default)]
pub(super) struct FinishedStatements(Mutex<VecDeque<(Uuid, Arc<Finished>)>>);

impl FinishedStatements {
    pub(super) fn keep(&self, statement: Uuid, result: Finished) {
        let mut kept = self.0.lock();
        kept.push_back((statement, Arc::new(result)));
        let mut bytes: usize = kept.iter().map(|(_, result)| result.bytes).sum();
        while kept.len() > MAX_RESULTS || bytes > MAX_BYTES {
            let Some((_, oldest)) = kept.pop_front() else { break };
            bytes -= oldest.bytes;
        }
    }

    pub(super) fn of(&self, statement: Uuid, user: &str) -> Option<Arc<Finished>> {
        let kept = self.0.lock();
        let is_it = |(known, result): &&(Uuid, Arc<Finished>)| *known == statement && result.user == user;
        kept.iter().rev().find(is_it).map(|(_, result)| Arc::clone(result))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int64Array};

    use super::*;

    fn result(rows: i64) -> Finished {
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(0..rows));
        let fields = vec![arrow::datatypes::Field::new("n", arrow::datatypes::DataType::Int64, false)];
        let schema = Arc::new(arrow::datatypes::Schema::new(fields));
        let batches = RecordBatch::try_new(Arc::clone(&schema), vec![values]).into_iter().collect();
        Finished { schema, batches, bytes: rows as usize * 8, user: "ada".into() }
    }

    #[test]
    fn the_oldest_results_are_forgotten() {
        let finished = FinishedStatements::default();
        let ids: Vec<Uuid> = (0..6).map(|_| Uuid::new_v4()).collect();
        for id in &ids {
            finished.keep(*id, result(MAX_BYTES as i64 / 32));
        }
        let known: Vec<bool> = ids.iter().map(|id| finished.of(*id, "ada").is_some()).collect();
        assert_eq!(known, [false, false, true, true, true, true]);
        assert!(finished.of(ids[5], "bob").is_none());
        for _ in 0..MAX_RESULTS {
            finished.keep(Uuid::new_v4(), result(1));
        }
        assert!(finished.of(ids[5], "ada").is_none());
    }
}
