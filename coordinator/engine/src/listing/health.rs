//! `system.table_health`: the maintenance status of tables.

use futures::{StreamExt, TryStreamExt};
use iceberg::spec::Operation;
use stevedore_jobs::maintenance::compaction::{Candidates, CompactionMode};
use stevedore_jobs::maintenance::history;
use stevedore_state::catalog::Table;
use stevedore_types::{Error, Result};

use super::Listings;
use crate::results::Value;

/// The number of tables examined concurrently.
const CONCURRENCY: usize = 8;

impl Listings {
    /// The rows of `system.table_health` for tables, each with its database.
    pub(crate) async fn health_rows(&self, tables: Vec<(String, Table)>) -> Result<Vec<Vec<Value>>> {
        let context = self.context.clone();
        let context = &context;
        let moment = history::moment(context).await?;
        futures::stream::iter(tables)
            .map(|(database, table)| async move {
                let metadata = self.context.committer.load(&table.metadata_location).await?;
                let totals = self.context.committer.totals(&metadata).await?;
                let small = Candidates::of(context, &table).await?;
                let due = small.compaction(CompactionMode::Auto);
                let (due, with_deletes) = (due.size().0 - due.with_deletes(), due.with_deletes());
                let expired = history::expired(context, &table, moment).await?.len();
                let mut reasons = Vec::new();
                if due > 0 {
                    reasons.push(format!("{due} small files can be compacted"));
                }
                if with_deletes > 0 {
                    reasons.push(format!("{with_deletes} files can be rewritten without their deleted rows"));
                }
                if expired > 0 {
                    reasons.push(format!("{expired} snapshots are past their retention period"));
                }
                let replaced = |snapshot: &&iceberg::spec::SnapshotRef| {
                    snapshot.summary().operation == Operation::Replace
                };
                let compacted =
                    metadata.snapshots().filter(replaced).map(|snapshot| snapshot.timestamp_ms()).max();
                Ok::<_, Error>(vec![
                    database.into(),
                    table.name.as_str().into(),
                    totals.data_files.into(),
                    small.compaction(CompactionMode::Full).size().0.into(),
                    totals.delete_files.into(),
                    totals.bytes.into(),
                    (metadata.snapshots().len() as u64).into(),
                    self.context.committer.size_of(&table.metadata_location).await?.into(),
                    Some(reasons.join("; ")).filter(|due| !due.is_empty()).into(),
                    compacted.map_or(Value::Null, Value::Int),
                ])
            })
            .buffered(CONCURRENCY)
            .try_collect()
            .await
    }
}
