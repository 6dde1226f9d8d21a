//! System tables and history functions as relations of a query. Rows that are too many to send to a worker are read in pages,
//! and a worker reduces each page by the query's own conditions and ranking.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use arrow::ipc::reader::StreamReader;
use futures::TryStreamExt;
use stevedore_bind::results::{Columns, schema_of};
use stevedore_bind::rows::{MAX_BYTES, MAX_ROWS};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::{RelationPlan, RelationTarget};
use stevedore_parser::RelationFilter;
use stevedore_types::{Error, Result};

use super::relations::rows_target;
use crate::core::Engine;
use crate::listing::scan::Scan;

/// The names of a page and of its row numbers on a worker.
const PAGE_RELATION: &str = "__rel_0";
const POSITION: &str = "position_in_page";
/// A scan that may end early starts with a small page, and multiplies its size by this.
const PAGE_GROWTH: usize = 10;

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

impl Reader<'_> {
    pub(super) fn filter(self, handle: &StatementHandle, relation: &str, columns: Columns) -> RelationFilter {
        match (self, string_parameters(handle)) {
            (Self::Description, _) => RelationFilter { limit: Some(0), ..RelationFilter::default() },
            (Self::Query(sql), Some(parameters)) => {
                let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
                RelationFilter::from_query(sql, relation, &names, &parameters)
            }
            _ => RelationFilter::default(),
        }
    }
}

/// The value of each parameter that is a string. `None` unless each parameter has exactly one value.
fn string_parameters(handle: &StatementHandle) -> Option<Vec<Option<String>>> {
    let Some(bytes) = handle.parameter_bytes().ok()? else { return Some(Vec::new()) };
    let mut batches = StreamReader::try_new(bytes.as_slice(), None).ok()?;
    let batch = batches.next()?.ok()?;
    if batch.num_rows() != 1 || batches.next().is_some() {
        return None;
    }
    let string_of = |column: &ArrayRef| column.as_string_opt::<i32>()?.iter().next()?.map(str::to_owned);
    Some(batch.columns().iter().map(string_of).collect())
}

pub(super) fn no_rows(columns: Columns) -> Result<RelationTarget> {
    rows_target(&[RecordBatch::new_empty(schema_of(columns))])
}

impl Engine {
    pub(super) async fn plan_scan(
        &self,
        handle: &StatementHandle,
        filter: &RelationFilter,
        mut scan: Scan<'_>,
    ) -> Result<RelationTarget> {
        if filter.limit == Some(0) {
            return no_rows(scan.columns);
        }
        let Some(default) = scan.default_limit else {
            return rows_target(&[self.matching_rows(handle, filter, &mut scan).await?]);
        };
        // The default limit selects the newest rows, before any ranking. One more row shows whether it has excluded any.
        let own_limit = filter.limit.filter(|_| filter.ranking.is_none()).unwrap_or(u64::MAX);
        let limit = own_limit.min(default.rows as u64 + 1);
        let newest = RelationFilter { ranking: None, limit: Some(limit), ..filter.clone() };
        let mut rows = self.matching_rows(handle, &newest, &mut scan).await?;
        if rows.num_rows() > default.rows {
            rows = rows.slice(0, default.rows);
            self.listings.note_partial_history(handle, default.description, default.remedy);
        }
        rows_target(&[rows])
    }

    /// The rows that pass the filter, in the order of the scan. A scan that fits in its first page is returned whole.
    async fn matching_rows(
        &self,
        handle: &StatementHandle,
        filter: &RelationFilter,
        scan: &mut Scan<'_>,
    ) -> Result<RecordBatch> {
        let schema = schema_of(scan.columns);
        let clauses = filter.clauses();
        let enough =
            filter.limit.filter(|_| filter.ranking.is_none()).map_or(usize::MAX, |limit| limit as usize);
        let mut page_rows = match (&clauses, scan.default_limit) {
            (None, _) => enough,
            (Some(_), Some(default)) => default.rows,
            (Some(_), None) => MAX_ROWS,
        };
        let mut page = concat_batches(&schema, &scan.next_page(page_rows).await?)?;
        if !scan.has_more() || (clauses.is_none() && page.num_rows() == enough) {
            return Ok(page);
        }
        let Some(clauses) = clauses else { return Err(scan.too_long()) };
        let mut kept = RecordBatch::new_empty(schema.clone());
        loop {
            let matching = self.reduce(handle, &clauses, &page).await?;
            kept = concat_batches(&schema, [&kept, &matching])?;
            if filter.ranking.is_some() && kept.num_rows() > matching.num_rows() {
                kept = self.reduce(handle, &clauses, &kept).await?;
            }
            kept = kept.slice(0, kept.num_rows().min(enough));
            let bytes: usize =
                kept.columns().iter().filter_map(|c| c.to_data().get_slice_memory_size().ok()).sum();
            if kept.num_rows() > MAX_ROWS || bytes > MAX_BYTES {
                return Err(scan.too_long());
            }
            if !scan.has_more() || kept.num_rows() == enough {
                return Ok(kept);
            }
            page_rows = page_rows.saturating_mul(PAGE_GROWTH);
            page = concat_batches(&schema, &scan.next_page(page_rows).await?)?;
        }
    }

    /// The rows that a SELECT with these clauses keeps, in their original order.
    async fn reduce(
        &self,
        handle: &StatementHandle,
        clauses: &str,
        rows: &RecordBatch,
    ) -> Result<RecordBatch> {
        let plan =
            RelationPlan { name: PAGE_RELATION.to_owned(), target: rows_target(&[with_positions(rows)?])? };
        let sql = format!("SELECT {POSITION} FROM \"{PAGE_RELATION}\" {clauses}");
        let spec = self.query_spec(handle, sql, &[plan]).await?;
        let mut result = self.relay(handle, &spec).await?;
        let mut positions: Vec<i64> = Vec::new();
        while let Some(batch) = result.batches.try_next().await? {
            let column = batch.columns().first().and_then(|column| column.as_primitive_opt::<Int64Type>());
            let column =
                column.ok_or_else(|| Error::internal("a worker returned no row numbers for a page"))?;
            positions.extend_from_slice(column.values());
        }
        positions.sort_unstable();
        Ok(take_record_batch(rows, &Int64Array::from(positions))?)
    }
}

fn with_positions(rows: &RecordBatch) -> Result<RecordBatch> {
    let mut fields = rows.schema_ref().fields().to_vec();
    fields.push(Arc::new(Field::new(POSITION, DataType::Int64, false)));
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values(0..rows.num_rows() as i64)));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}
