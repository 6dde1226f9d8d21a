//! DELETE, UPDATE and MERGE INTO, using copy-on-write.
//!
//! Takes a query that returns one row per change, over the numbered rows of a subset of the table's files. Returns new data
//! files and the files that they replace. The new files contain the inserted and updated rows and the unchanged rows of the
//! affected files, each with its lineage. Compaction rewrites small files in the same way, with no changes. Unaffected files
//! are not rewritten, and files that lose all their rows are not even read.
//!
//! ALTER TABLE sends neither a query nor files. All files are then copied, and cast to the target's types if that changes no value.
//!
//! The set of changed rows is kept in memory. It takes at most one bit per row of the affected files (125 kB per million rows),
//! and less if few rows change. It counts against query memory, and the statement fails if it does not fit.
//!
//! Never changes a row twice (the statement fails instead), loses or duplicates a row of an affected file, or loses the lineage
//! or source of a row that it copies or changes.

mod sources;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Int64Type, Schema};
use datafusion::execution::memory_pool::MemoryReservation;
use futures::StreamExt;
use stevedore_compute::error::from_datafusion;
use stevedore_files::write::BatchSink;
use stevedore_proto::v1::{MutationSource, QuerySpec, Relation, TableScan, TableTarget, relation};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::row_set::RowSet;
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::row_action::RowAction;
use stevedore_types::schema::{TableSchema, checks};
use stevedore_types::{Error, Result};

use self::sources::{SourceTranslator, select_stored_source};
use super::insert::{Insert, target_types};
use super::lineage::Lineage;
use super::{SliceCounters, SliceFailure, SliceRunner, missing, sort_order};
use crate::transform::Checks;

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

/// The changed rows of each file, and their counts.
struct Changes {
    files: Vec<DataFileInfo>,
    marks: BTreeMap<u32, RowSet>,
    /// The memory used by the row sets.
    bytes: u64,
    memory: MemoryReservation,
    done: Mutated,
    /// Set if the new files store the sources of their rows.
    sources: Option<SourceTranslator>,
}

impl Changes {
    fn new(files: Vec<DataFileInfo>, memory: MemoryReservation) -> Self {
        Self { files, marks: BTreeMap::new(), bytes: 0, memory, done: Mutated::default(), sources: None }
    }

    /// Records the changes in a batch. Returns two masks: rows that carry new values (updates and inserts), and inserts.
    fn note(&mut self, batch: &RecordBatch, table: &str) -> Result<(BooleanArray, BooleanArray)> {
        let column = |index: usize| -> Result<Int64Array> {
            let column = batch.columns().get(index).ok_or_else(|| missing("its row numbers"))?;
            Ok(arrow::compute::cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
        };
        let (files, rows, actions) = (column(0)?, column(1)?, column(2)?);
        let mut brings_new = Vec::with_capacity(batch.num_rows());
        let mut is_new = Vec::with_capacity(batch.num_rows());
        for index in 0..batch.num_rows() {
            let number = actions.is_valid(index).then(|| actions.value(index));
            let action = number.map_or(Some(RowAction::Keep), RowAction::from_number);
            let action = action.ok_or_else(|| missing("a known action for a row"))?;
            brings_new.push(matches!(action, RowAction::Update | RowAction::Insert));
            is_new.push(action == RowAction::Insert);
            match action {
                RowAction::Update => self.done.updated += 1,
                RowAction::Delete => self.done.deleted += 1,
                RowAction::Insert => {
                    self.done.inserted += 1;
                    continue;
                }
                RowAction::Keep => continue,
            }
            let place = u32::try_from(files.value(index)).ok().filter(|_| files.is_valid(index));
            let facts = place.and_then(|place| Some((place, self.files.get(place as usize)?)));
            let Some((place, facts)) = facts else { return Err(missing("the file of a changed row")) };
            let row = u64::try_from(rows.value(index)).ok().filter(|row| *row < facts.rows);
            let Some(row) = row else { return Err(missing("the position of a changed row")) };
            let marks = self.marks.entry(place).or_default();
            let before = marks.bytes();
            let is_first = marks.insert(row);
            self.bytes += marks.bytes() - before;
            if !is_first {
                return Err(Error::bad_data(format!(
                    "a row of table '{table}' matches more than one row of the source, so the result is ambiguous"
                ))
                .hint("make the source's rows unique, for example with GROUP BY or SELECT DISTINCT"));
            }
        }
        let held = usize::try_from(self.bytes).unwrap_or(usize::MAX);
        self.memory.try_resize(held).map_err(|e| {
            from_datafusion(&e).context(format!("tracking the changed rows of table '{table}'"))
        })?;
        Ok((BooleanArray::from(brings_new), BooleanArray::from(is_new)))
    }

    /// Marks files for rewriting although none of their rows changes. No locations means all files.
    fn rewrite(&mut self, locations: &[String]) -> Result<()> {
        let wanted: HashSet<&str> = locations.iter().map(String::as_str).collect();
        let found = (0..)
            .zip(&self.files)
            .filter(|(_, facts)| wanted.is_empty() || wanted.contains(facts.location.as_str()));
        self.marks = found.map(|(place, _)| (place, RowSet::default())).collect();
        if self.marks.len() >= wanted.len() {
            return Ok(());
        }
        Err(Error::conflict("the files to compact are no longer part of the table"))
    }

    /// The indexes of affected files that keep some rows.
    fn to_copy(&self) -> Vec<u32> {
        let stays = |(place, marks): (&u32, &RowSet)| {
            let facts = self.files.get(*place as usize)?;
            (facts.has_deletes || marks.count() < facts.rows).then_some(*place)
        };
        self.marks.iter().filter_map(stays).collect()
    }

    /// A mask of the unchanged rows in a numbered batch.
    fn staying(&self, files: &Int64Array, rows: &Int64Array) -> BooleanArray {
        let stays = |index: usize| {
            let marks = u32::try_from(files.value(index)).ok().and_then(|place| self.marks.get(&place));
            !marks.is_some_and(|marks| marks.contains(rows.value(index).cast_unsigned()))
        };
        BooleanArray::new(BooleanBuffer::collect_bool(files.len(), stays), None)
    }

    /// The source column for the changes that carry new values. An inserted row matches no row of the target, so it gets NULL.
    async fn sources_of(
        &mut self,
        batch: &RecordBatch,
        brings_new: &BooleanArray,
    ) -> Result<Option<ArrayRef>> {
        let Some(sources) = &mut self.sources else { return Ok(None) };
        sources.read_footers(&Vec::from_iter(self.marks.keys().copied())).await?;
        sources.translate(batch.column(0), batch.column(LEADING), brings_new).map(Some)
    }

    fn finish(mut self) -> Mutated {
        let location = |place: &u32| self.files.get(*place as usize).map(|facts| facts.location.clone());
        self.done.removed = self.marks.keys().filter_map(location).collect();
        self.done
    }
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
        source: &MutationSource,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<Mutated, SliceFailure> {
        let query = source.changes.as_ref().ok_or_else(|| missing("its query"))?;
        let scan = target_scan(query, &source.target)?;
        let scanned = self.engine.table(scan).await?;
        let files = scanned.file_list().await?;
        let sources = sink.sources().map(|registry| {
            let memory = self.engine.reservation("sources of rewritten rows");
            SourceTranslator::new(scanned.parquet_files(), files.clone(), Arc::clone(registry), memory)
        });
        let memory = self.engine.reservation("rows that a statement changes");
        let mut changes = Changes { sources, ..Changes::new(files, memory) };
        if query.sql.is_empty() || !source.rewritten.is_empty() {
            changes.rewrite(&source.rewritten)?;
            let changes = self.copy_staying(query, source, target, table, sink, counters, changes).await?;
            return Ok(changes.finish());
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
        let changes = self.copy_staying(query, source, target, table, sink, counters, changes).await?;
        Ok(changes.finish())
    }

    /// The constraints on the columns that ALTER TABLE converts. Other values only move, so they stay even if another engine has
    /// written them in violation of a constraint.
    async fn checks_of_converted(
        &self,
        query: &QuerySpec,
        source: &MutationSource,
        target: &TableTarget,
        table: &TableSchema,
    ) -> Result<Checks> {
        if !query.sql.is_empty() || !source.rewritten.is_empty() {
            return Ok(Checks::default());
        }
        let old = self.engine.table(target_scan(query, &source.target)?).await?.metadata();
        let mut checks = checks::applicable(&target.properties, table)?;
        checks.retain(|check| {
            check.columns.iter().any(|column| old.current_schema().field_by_id(column.id).is_none())
        });
        self.compile_checks(checks, table).await
    }

    /// Writes the unchanged rows of the affected files.
    #[allow(clippy::too_many_arguments, reason = "what a slice works with, and what is found by then")]
    async fn copy_staying(
        &self,
        query: &QuerySpec,
        source: &MutationSource,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
        mut changes: Changes,
    ) -> Result<Changes, SliceFailure> {
        let checks = self.checks_of_converted(query, source, target, table).await?;
        let files = changes.to_copy();
        if files.is_empty() {
            return Ok(changes);
        }
        if let Some(sources) = &mut changes.sources {
            sources.read_footers(&files).await?;
        }
        let scan = TableScan { files, loads: Vec::new(), ..target_scan(query, &source.target)?.clone() };
        let relation = relation::Relation::Table(scan);
        let copy = QuerySpec {
            sql: format!("SELECT * FROM \"{}\"", source.target),
            relations: vec![Relation { name: source.target.clone(), relation: Some(relation) }],
            settings: query.settings.clone(),
            traceparent: query.traceparent.clone(),
            ..QuerySpec::default()
        };
        let mut planned =
            self.engine.plan_on(&copy, changes.sources.as_ref().map(SourceTranslator::store)).await?;
        if !source.rewritten.is_empty() {
            let metadata = self.engine.table(target_scan(query, &source.target)?).await?.metadata();
            planned = planned.sorted_by(|rows| sort_order::keys(&metadata, rows))?;
        }
        // The row numbering columns come last.
        let width = planned.schema().fields().len().saturating_sub(Number::ALL.len());
        let kept: Vec<_> = planned.schema().fields().iter().take(width).cloned().collect();
        let all = Insert::compile(
            &self.engine,
            &copy.settings,
            target,
            table,
            &Arc::new(Schema::new(kept)),
            "the table",
        )?;
        let (all, changes, origins) =
            (Arc::new(all.lossless().with_checks(checks)), Arc::new(changes), planned.origins());
        let mut rows = self.engine.execute(planned).await?;
        let mut seen = 0;
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let (all, changes, origins) = (all.clone(), changes.clone(), origins.clone());
            let first = seen;
            let keep = move || {
                let (columns, numbers) = batch.columns().split_at(width);
                let [file, row, stored, lineage @ ..] = numbers else {
                    return Err(missing("its row numbers"));
                };
                let staying = changes.staying(file.as_primitive(), row.as_primitive());
                let sources = changes
                    .sources
                    .as_ref()
                    .map(|sources| sources.translate(file, stored, &staying))
                    .transpose()?;
                let lineage = Lineage::of(lineage)?.filter(&staying)?;
                let columns: Vec<usize> = (0..columns.len()).collect();
                let staying = filter_record_batch(&batch.project(&columns)?, &staying)?;
                lineage.append_to(&all.apply(&staying, first)?, &origins, sources)
            };
            let staying = self.resources.cpu.run(keep).await?;
            seen += staying.num_rows() as u64;
            self.take(staying, sink, counters).await?;
        }
        drop(rows);
        Arc::into_inner(changes)
            .ok_or_else(|| Error::internal("the changes of a slice are still in use").into())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool};
    use stevedore_types::ErrorKind;

    use super::*;

    fn memory(bytes: usize) -> MemoryReservation {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        MemoryConsumer::new("rows").register(&pool)
    }

    fn changes(rows: &[u64]) -> Changes {
        let facts = |rows: &u64| DataFileInfo {
            location: format!("f{rows}"),
            rows: *rows,
            bytes: 0,
            has_deletes: false,
        };
        Changes::new(rows.iter().map(facts).collect(), memory(usize::MAX))
    }

    fn batch(rows: &[(Option<i64>, Option<i64>, i64)]) -> RecordBatch {
        let columns: [ArrayRef; 3] = [
            Arc::new(rows.iter().map(|row| row.0).collect::<Int64Array>()),
            Arc::new(rows.iter().map(|row| row.1).collect::<Int64Array>()),
            Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.2))),
        ];
        RecordBatch::try_from_iter(["file", "row", "action"].into_iter().zip(columns)).unwrap()
    }

    #[test]
    fn files_that_lose_all_rows_are_not_copied_and_untouched_ones_stay() {
        let mut changes = changes(&[2, 100, 7]);
        let rows = [(Some(0), Some(0), 2), (Some(0), Some(1), 2), (Some(1), Some(64), 1), (None, None, 3)];
        let (brings_new, is_new) = changes.note(&batch(&rows), "t").unwrap();
        assert_eq!(brings_new, BooleanArray::from(vec![false, false, true, true]));
        assert_eq!(is_new, BooleanArray::from(vec![false, false, false, true]));
        assert_eq!(changes.to_copy(), [1]);
        let (files, rows) = (Int64Array::from(vec![1, 1, 1]), Int64Array::from(vec![63, 64, 65]));
        assert_eq!(changes.staying(&files, &rows), BooleanArray::from(vec![true, false, true]));
        let done = changes.finish();
        let removed = vec!["f2".to_owned(), "f100".to_owned()];
        assert_eq!(done, Mutated { removed, inserted: 1, updated: 1, deleted: 2 });
    }

    #[test]
    fn files_that_are_written_together_keep_all_rows() {
        let mut changes = changes(&[2, 100, 7, 0]);
        changes.rewrite(&["f7".to_owned(), "f2".to_owned(), "f0".to_owned()]).unwrap();
        assert_eq!(changes.to_copy(), [0, 2]);
        assert!(changes.rewrite(&["f7".to_owned(), "gone".to_owned()]).is_err());
        changes.rewrite(&["f0".to_owned(), "f7".to_owned()]).unwrap();
        let removed = vec!["f7".to_owned(), "f0".to_owned()];
        assert_eq!(changes.finish(), Mutated { removed, ..Mutated::default() });
    }

    #[test]
    fn a_row_that_changes_twice_fails_and_one_that_nothing_happens_to_may_match_often() {
        let mut changes = changes(&[5]);
        changes
            .note(&batch(&[(Some(0), Some(3), 0), (Some(0), Some(3), 0), (Some(0), Some(3), 1)]), "t")
            .unwrap();
        let error = changes.note(&batch(&[(Some(0), Some(3), 2)]), "d.t").unwrap_err();
        assert!(error.to_string().contains("'d.t' matches more than one row"), "{error}");
        assert!(changes.note(&batch(&[(Some(1), Some(0), 2)]), "t").is_err());
        assert!(changes.note(&batch(&[(Some(0), Some(5), 2)]), "t").is_err(), "no row of the file");
    }

    #[test]
    fn rows_that_change_are_kept_within_the_memory_of_queries() {
        let mut changes = changes(&[1 << 20]);
        changes.memory = memory(10_000);
        let some: Vec<_> = (0..1_000).map(|row| (Some(0), Some(row * 1_000), 2)).collect();
        changes.note(&batch(&some), "t").unwrap();
        let rest: Vec<_> = (0..10_000).map(|row| (Some(0), Some(row * 100 + 1), 2)).collect();
        let error = changes.note(&batch(&rest), "d.t").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ResourceExhausted);
        assert!(error.to_string().contains("the changed rows of table 'd.t'"), "{error}");
    }
}
