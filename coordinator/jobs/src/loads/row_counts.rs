//! Counts the rows that loads have in one version of a table, by a query on a worker.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use stevedore_proto::v1;
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{FileLoad, LoadId, TableLedger};
use stevedore_tables::context::Context;
use stevedore_types::ids::FileIndex;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::planner::plan::RelationTarget;
use crate::planner::removal_slices::{RELATION, loaded_files};
use crate::planner::table_query::{current_version, query_table};

/// With more loads than this, a query reads the sources of all rows, so that its request stays small.
const MAX_LISTED_LOADS: usize = 20_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowCounts {
    /// Rows that have the load as their source.
    pub rows: u64,
    /// Those of them that were updated since.
    pub updated: u64,
    /// Further rows that may be in the table without a source.
    pub unknown: u64,
}

pub struct RowCounter<'a> {
    pub(crate) context: &'a Context,
    pub(crate) group: &'a WorkerGroup,
    pub(crate) table: &'a Table,
    /// The version to read. It must be at least as new as the ledger that the loads are from.
    pub version: RelationTarget,
}

impl<'a> RowCounter<'a> {
    /// Reads the version that the record of one of the cluster's own tables names.
    pub fn new(context: &'a Context, group: &'a WorkerGroup, table: &'a Table) -> Self {
        Self { context, group, table, version: current_version(table) }
    }

    /// Loads without rows have no entry.
    pub(crate) async fn by_source(&self, loads: &BTreeSet<LoadId>) -> Result<BTreeMap<LoadId, RowCounts>> {
        let mut counts = BTreeMap::new();
        if loads.is_empty() {
            return Ok(counts);
        }
        let sql = format!(
            "SELECT \"source$job\", \"source$file_index\", count(*) AS n, count(CASE WHEN \"source$updated\" THEN 1 END) AS u \
             FROM \"{RELATION}\" WHERE \"source$file_index\" IS NOT NULL GROUP BY 1, 2"
        );
        let listed =
            if loads.len() <= MAX_LISTED_LOADS { loaded_files(loads.iter().copied()) } else { Vec::new() };
        self.query(sql, listed, |batch| {
            let jobs = cast(batch.column(0), &DataType::Utf8)?;
            let (files, rows, updated) = (numbers(batch, 1)?, numbers(batch, 2)?, numbers(batch, 3)?);
            for (row, job) in jobs.as_string::<i32>().iter().enumerate() {
                let file = u32::try_from(files.value(row))
                    .map_err(|_| Error::bad_data("a row has an invalid source"))?;
                let id = LoadId { job: job.unwrap_or_default().parse()?, file: FileIndex(file) };
                if loads.contains(&id) {
                    let [rows, updated] = [&rows, &updated].map(|column| column.value(row).unsigned_abs());
                    counts.insert(id, RowCounts { rows, updated, unknown: 0 });
                }
            }
            Ok(())
        })
        .await?;
        Ok(counts)
    }

    /// Like [`Self::by_source`] for the table's own loads. A row that is not found was deleted, unless the table has rows
    /// without a source that could be it.
    pub async fn with_unknown(&self, loads: &[&FileLoad]) -> Result<BTreeMap<LoadId, RowCounts>> {
        let mut counts = self.by_source(&loads.iter().map(|load| load.by.id()).collect()).await?;
        let (ledger, mut candidates) = (TableLedger::of(self.table), BTreeMap::new());
        for load in loads.iter().filter(|load| load.is_live()) {
            let counts = counts.entry(load.by.id()).or_default();
            let is_adopted = counts.rows == 0
                && ledger.facts(&*self.context.replica.local(), load.by.job)?.adoption.is_some();
            if counts.rows >= load.by.rows && !is_adopted {
                continue;
            }
            let condition = match ledger.has_sources(&*self.context.replica.local(), &load.by)? {
                _ if is_adopted => "TRUE",
                true => "\"source$foreign\"",
                false => "\"source$file_index\" IS NULL",
            };
            let available = match candidates.get(condition) {
                Some(count) => *count,
                None => self.count_where(condition, &[]).await?,
            };
            candidates.insert(condition, available);
            counts.unknown = match load.by.rows {
                // The file was adopted without ever being read.
                0 => available.max(1),
                rows => (rows - counts.rows).min(available),
            };
        }
        Ok(counts)
    }

    /// Counts among the rows of `loads`, which must be in order, or among all rows if there are none.
    pub(super) async fn count_where(&self, condition: &str, loads: &[LoadId]) -> Result<u64> {
        let mut count = 0;
        self.query(
            format!("SELECT count(*) FROM \"{RELATION}\" WHERE {condition}"),
            loaded_files(loads.iter().copied()),
            |batch| {
                count += numbers(batch, 0)?.values().iter().sum::<i64>().unsigned_abs();
                Ok(())
            },
        )
        .await?;
        Ok(count)
    }

    async fn query(
        &self,
        sql: String,
        loads: Vec<v1::LoadedFiles>,
        take: impl FnMut(&RecordBatch) -> Result<()>,
    ) -> Result<()> {
        query_table(self.context, self.group, self.version.clone(), sql, loads, take).await
    }
}

fn numbers(batch: &RecordBatch, column: usize) -> Result<Int64Array> {
    Ok(cast(batch.column(column), &DataType::Int64)?.as_primitive().clone())
}
