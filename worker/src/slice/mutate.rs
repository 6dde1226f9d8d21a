//! DELETE, UPDATE and MERGE INTO.
//!
//! Takes a query that returns one row per change, over the numbered rows of a subset of the table's files. Writes the inserted
//! and updated rows to new data files, each with its lineage. An affected file then gets a position delete file, or is replaced by
//! a copy of its unchanged rows. Compaction rewrites small files in the same way, with no changes. Files that lose all their rows
//! are not even read.
//!
//! ALTER TABLE sends neither a query nor files. All files are then copied, and cast to the target's types if that changes no value.
//!
//! The set of changed rows is kept in memory. It takes at most one bit per row of the affected files (125 kB per million rows),
//! and less if few rows change. It counts against query memory, and the statement fails if it does not fit.
//!
//! Never changes a row twice (the statement fails instead), loses or duplicates a row of an affected file, or loses the lineage
//! or source of a row that it copies or changes.

mod finish;
mod keyed;
mod row_changes;
mod small_files;
mod sources;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use futures::StreamExt;
use stevedore_files::write::TableWriter;
use stevedore_proto::v1::{
    KeyedMode, MutationSource, QuerySpec, SliceSpec, TableScan, TableTarget, relation,
};
use stevedore_query::scans::table_files::Reuse;
use stevedore_types::Result;
use stevedore_types::schema::TableSchema;

use self::sources::select_stored_source;
use super::insert::{Insert, target_types};
use super::lineage::Lineage;
use super::{SliceCounters, SliceFailure, SliceRunner, missing};

/// The columns that precede the new row's values: file, row and action, followed by the row's source and lineage.
const LEADING: usize = 3;
const SOURCE_AND_LINEAGE: usize = 4;

/// The changes that a statement made to the rows of this slice.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Mutated {
    /// The locations of the files that were replaced.
    pub(super) removed: Vec<String>,
    pub(super) inserted: u64,
    pub(super) updated: u64,
    pub(super) deleted: u64,
}

/// Whether the new files can have rows from old ones. A rebuilt keyed table without streams has only new rows.
pub(super) fn needs_lineage(source: &MutationSource) -> Result<bool> {
    let Some(query) = &source.changes else { return Ok(true) };
    let is_rebuild = query.keyed.as_ref().is_some_and(|keyed| keyed.mode() == KeyedMode::Rebuild);
    Ok(!is_rebuild || keyed::keeps_lineage(query)?)
}

/// The scan of the table being modified.
fn target_scan<'a>(query: &'a QuerySpec, target: &str) -> Result<&'a TableScan> {
    let relation = query.relations.iter().find(|relation| relation.name == target);
    match relation.and_then(|relation| relation.relation.as_ref()) {
        Some(relation::Relation::Table(scan)) if scan.numbered => Ok(scan),
        _ => Err(missing("the table to modify")),
    }
}

/// The columns of a batch from index `first` onwards.
fn columns_from(batch: &RecordBatch, first: usize) -> Result<RecordBatch> {
    let indices: Vec<usize> = (first..batch.num_columns()).collect();
    Ok(batch.project(&indices)?)
}

impl SliceRunner {
    pub(super) async fn mutate(
        &self,
        spec: &SliceSpec,
        source: &MutationSource,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut TableWriter,
        counters: &SliceCounters,
    ) -> Result<Mutated, SliceFailure> {
        let query = source.changes.as_ref().ok_or_else(|| missing("its query"))?;
        let scan = target_scan(query, &source.target)?;
        if let Some(work) = &query.keyed {
            let output = keyed::Output { target, table, sink, counters };
            let result = match self.change_by_key(query, scan, output).await {
                Ok(changes) => self.finish_changes(changes, spec, table, sink, counters).await,
                Err(error) => Err(error.into()),
            };
            // A cached file may be damaged, and be restored in the store.
            if result.is_err() && keyed::reuse_for(work) == Reuse::SmallFiles {
                self.engine.clear_tail_cache();
            }
            return result;
        }
        let mut changes = self.row_changes(scan, Reuse::Footers, sink).await?;
        if query.sql.is_empty() || !source.rewritten.is_empty() {
            changes.rewrite(&source.rewritten)?;
            return self.finish_changes(changes, spec, table, sink, counters).await;
        }

        let planned = self.engine.plan_edited(query, select_stored_source).await?;
        let planned = planned.stored_as(&target_types(target, table))?.counted_in(&counters.scanned);
        let origins = planned.origins();
        let fields = planned.schema().fields().iter();
        let new_rows = Schema::new(fields.skip(LEADING + SOURCE_AND_LINEAGE).cloned().collect::<Vec<_>>());
        let insert = match planned.schema().fields().len() > LEADING {
            false => None,
            true => Some(Arc::new(
                Insert::compile(
                    &self.engine,
                    &query.settings,
                    target,
                    table,
                    &Arc::new(new_rows),
                    "the query",
                )?
                .with_checks(self.checks_of(target, table).await?)
                .with_formats(&planned.field_formats()[LEADING + SOURCE_AND_LINEAGE..]),
            )),
        };
        let mut rows = self.engine.execute(planned).await?;
        let mut seen = 0;
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let (brings_new, is_new) = changes.note(&batch, &target.name)?;
            if let Some(insert) = insert.clone() {
                let (first, origins) = (seen, Arc::clone(&origins));
                let sources = changes.sources_of(&batch, &brings_new).await?;
                let apply = move || {
                    let lineage = Lineage::of(&batch.columns()[LEADING + 1..LEADING + SOURCE_AND_LINEAGE])?;
                    let lineage = lineage.but_new(&is_new).filter(&brings_new)?;
                    let new = filter_record_batch(
                        &columns_from(&batch, LEADING + SOURCE_AND_LINEAGE)?,
                        &brings_new,
                    )?;
                    lineage.append_to(&insert.apply(&new, first)?, &origins, sources)
                };
                let new = self.resources.cpu.run(apply).await?;
                seen += new.num_rows() as u64;
                self.take(new, sink, counters).await?;
            }
        }
        drop(rows);
        self.finish_changes(changes, spec, table, sink, counters).await
    }
}
