//! Large system tables as relations of a query. A table that is too long to send to a worker is read in pages, and a worker
//! reduces each page by the query's own WHERE, ORDER BY and LIMIT.

use arrow::array::RecordBatch;
use arrow::compute::{cast, concat_batches};
use futures::TryStreamExt;
use stevedore_jobs::planner::plan::{RelationPlan, RelationTarget};
use stevedore_parser::ScanFilter;
use stevedore_types::{Error, ErrorKind, Result};

use super::relations::rows_target;
use crate::core::Engine;
use crate::rows::{MAX_BYTES, MAX_ROWS, PagedScan};
use crate::session::handle::StatementHandle;

/// The query that reads a relation.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reader<'a> {
    /// The query is only described, and needs no rows.
    Description,
    /// The query's rendered text.
    Query(&'a str),
    /// The query may read any row.
    Unknown,
}

impl Engine {
    pub(super) async fn plan_scan<S: PagedScan>(
        &self,
        handle: &StatementHandle,
        relation: &str,
        reader: Reader<'_>,
        mut scan: S,
    ) -> Result<RelationTarget> {
        let filter = match reader {
            Reader::Description => ScanFilter { limit: Some(0), ..ScanFilter::default() },
            Reader::Query(sql) => ScanFilter::of(sql, relation),
            Reader::Unknown => ScanFilter::default(),
        };
        scan.restrict(&filter);
        let mut page = scan.next_page(&self.replica).await?;
        if scan.is_done() {
            return rows_target(&[page]);
        }
        let Some(sql) = &filter.sql else { return Err(too_long::<S>()) };
        let mut kept = RecordBatch::new_empty(page.schema());
        loop {
            let matching = self.reduce::<S>(handle, relation, sql, page).await?;
            kept = concat_batches(&matching.schema(), [&kept, &matching])?;
            match filter.limit.filter(|limit| kept.num_rows() as u64 >= *limit) {
                Some(_) if filter.is_top_k => kept = self.reduce::<S>(handle, relation, sql, kept).await?,
                Some(limit) => kept = kept.slice(0, limit as usize),
                None => {}
            }
            let bytes: usize =
                kept.columns().iter().filter_map(|c| c.to_data().get_slice_memory_size().ok()).sum();
            if kept.num_rows() > MAX_ROWS || bytes > MAX_BYTES {
                return Err(too_long::<S>());
            }
            if scan.is_done() || (!filter.is_top_k && filter.limit == Some(kept.num_rows() as u64)) {
                return rows_target(&[kept]);
            }
            page = scan.next_page(&self.replica).await?;
        }
    }

    /// The rows that `sql` returns when `relation` is `rows`.
    async fn reduce<S: PagedScan>(
        &self,
        handle: &StatementHandle,
        relation: &str,
        sql: &str,
        rows: RecordBatch,
    ) -> Result<RecordBatch> {
        let schema = rows.schema();
        let plan = RelationPlan { name: relation.to_owned(), target: rows_target(&[rows])? };
        let spec = self.query_spec(handle, sql.to_owned(), &[plan]).await?;
        let mut result = self.relay(handle, &spec).await.map_err(|error| match error.kind() {
            // The condition names a column of an enclosing query.
            ErrorKind::NotFound => too_long::<S>().context(error.message()),
            _ => error,
        })?;
        let mut batches = Vec::new();
        while let Some(batch) = result.batches.try_next().await? {
            let columns = batch.columns().iter().zip(schema.fields());
            let columns = columns.map(|(column, field)| cast(column, field.data_type()));
            batches.push(RecordBatch::try_new(schema.clone(), columns.collect::<Result<_, _>>()?)?);
        }
        Ok(concat_batches(&schema, &batches)?)
    }
}

fn too_long<S: PagedScan>() -> Error {
    let (name, mib) = (S::NAME, MAX_BYTES >> 20);
    Error::exhausted(format!("the query reads more than {MAX_ROWS} rows or {mib} MiB of {name}"))
        .hint(S::HINT)
}
