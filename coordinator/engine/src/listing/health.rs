//! `system.table_health`: the maintenance status of tables.

use futures::StreamExt;
use iceberg::spec::Operation;
use stevedore_bind::columns::system::HEALTH;
use stevedore_bind::results::Value;
use stevedore_jobs::maintenance::compaction::{Candidates, CompactionMode, Rewrite};
use stevedore_jobs::maintenance::history;
use stevedore_state::catalog::Table;
use stevedore_tables::committer::{Moment, check_rewritable};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::Listings;
use super::scan::RowStream;

/// The number of tables examined concurrently.
const CONCURRENCY: usize = 8;

impl Listings {
    /// The rows of `system.table_health` for tables, each with its database.
    pub(crate) async fn health_rows(&self, tables: Vec<(String, Table)>) -> Result<RowStream<'_>> {
        let moment = history::moment(&self.context).await?;
        let rows = futures::stream::iter(tables).map(move |(database, table)| async move {
            let row = self.read_isolated(|| self.health_row(&database, &table, moment)).await?;
            Ok(row.unwrap_or_else(|error| damaged_row(&database, &table, &error)))
        });
        Ok(rows.buffered(CONCURRENCY).boxed())
    }

    /// The row of one table. Fails if the table is damaged.
    pub(crate) async fn health_of(&self, database: &str, table: &Table) -> Result<Vec<Value>> {
        self.health_row(database, table, history::moment(&self.context).await?).await
    }

    async fn health_row(&self, database: &str, table: &Table, moment: Moment) -> Result<Vec<Value>> {
        let context = &self.context;
        let metadata = context.committer.load(&table.metadata_location).await?;
        let totals = context.committer.totals(&metadata).await?;
        let small = Candidates::of(context, table).await?;
        let due = small.backlog(CompactionMode::Auto);
        let (due, with_deletes) = (due.size().0 - due.with_deletes(), due.with_deletes());
        let expired = history::expired(context, table, moment).await?.len();
        let mut reasons = Vec::new();
        if due > 0 {
            reasons.push(format!("{due} small files can be compacted"));
        }
        if with_deletes > 0 {
            reasons.push(format!("{with_deletes} files can be rewritten without their deleted rows"));
        }
        let (misplaced, _) = Rewrite::of_misplaced(context, table).await?.size();
        if misplaced > 0 {
            reasons.push(format!("{misplaced} files can be repartitioned or sorted by OPTIMIZE TABLE"));
        }
        if check_rewritable(&metadata).is_err() {
            reasons.clear();
        }
        if expired > 0 {
            reasons.push(format!("{expired} snapshots are past their retention period"));
        }
        let replaced =
            |snapshot: &&iceberg::spec::SnapshotRef| snapshot.summary().operation == Operation::Replace;
        let compacted = metadata.snapshots().filter(replaced).map(|snapshot| snapshot.timestamp_ms()).max();
        Ok(vec![
            database.into(),
            table.name.as_str().into(),
            totals.data_files.into(),
            small.backlog(CompactionMode::Full).size().0.into(),
            totals.delete_files.into(),
            totals.bytes.into(),
            (metadata.snapshots().len() as u64).into(),
            context.committer.size_of(&table.metadata_location).await?.into(),
            Some(reasons.join("; ")).filter(|due| !due.is_empty()).into(),
            compacted.map_or(Value::Null, Value::Int),
            TableSchema::from_metadata(&metadata).err().map(|error| error.to_string()).into(),
        ])
    }
}

fn damaged_row(database: &str, table: &Table, error: &Error) -> Vec<Value> {
    let mut row = vec![database.into(), table.name.as_str().into()];
    row.resize_with(HEALTH.len() - 1, || Value::Null);
    row.push(error.to_string().into());
    row
}
