//! Removes the changed rows from their data files, by delete files or by copying the other rows.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::{PartitionField, TableMetadata, Transform};
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_files::write::{BatchSink, DeletedRows};
use stevedore_iceberg::converted_fields::format_property;
use stevedore_iceberg::position_deletes::ROWS_PER_DELETE;
use stevedore_proto::v1::{DeleteFiles, QuerySpec, Relation, SliceSpec, TableScan, TableTarget, relation};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::row_set::RowSet;
use stevedore_query::scans::source_columns::CONCURRENT_FOOTERS;
use stevedore_query::scans::table_scan::{DataFileInfo, IcebergTable};
use stevedore_types::schema::{Column, TableSchema, checks};
use stevedore_types::{Error, Result};

use super::Mutated;
use super::row_changes::{Purpose, RowChanges};
use super::small_files::{SizedFile, cheap_to_rewrite};
use crate::slice::insert::Insert;
use crate::slice::lineage::Lineage;
use crate::slice::{SliceCounters, SliceFailure, SliceRunner, missing, sort_order};
use crate::transform::Checks;

const RELATION: &str = "__rel_0";

/// Whether a file that loses `changed` more rows can get a delete file.
fn allows_delete_file(file: &DataFileInfo, changed: u64, mode: DeleteFiles) -> bool {
    let deleted =
        file.deletes.iter().map(|delete| delete.entry.record_count()).fold(changed, u64::saturating_add);
    let pays = match mode {
        DeleteFiles::Never => false,
        DeleteFiles::IfCheaper => deleted <= file.rows / ROWS_PER_DELETE,
        DeleteFiles::Always => deleted < file.rows,
    };
    // It could not supersede a delete file that also covers other data files.
    pays && changed > 0 && file.deletes.iter().all(|delete| delete.only_data_file().is_some())
}

/// Readers match delete files by partition, whose values may be lost if a field's transform or column is unknown.
fn has_known_partition(file: &DataFileInfo, table: &TableMetadata) -> bool {
    let is_known = |field: &PartitionField| {
        field.transform != Transform::Unknown && table.current_schema().field_by_id(field.source_id).is_some()
    };
    table.partition_spec_by_id(file.file.spec_id).is_some_and(|spec| spec.fields().iter().all(is_known))
}

/// The indexes of the affected files that get a delete file.
fn files_getting_deletes(changes: &RowChanges, mode: DeleteFiles, table: &TableMetadata) -> HashSet<u32> {
    let rewrites_small_files = mode == DeleteFiles::IfCheaper;
    let mut candidates = Vec::new();
    for (&index, rows) in &changes.marks {
        let Some(file) = changes.files.get(index as usize) else { continue };
        let is_merged = rewrites_small_files && changes.merged.contains(&index);
        if !is_merged && allows_delete_file(file, rows.count(), mode) && has_known_partition(file, table) {
            candidates.push(SizedFile { bytes: file.bytes, index });
        }
    }
    let mut indexes: HashSet<u32> = candidates.iter().map(|file| file.index).collect();
    if rewrites_small_files {
        for index in cheap_to_rewrite(candidates) {
            indexes.remove(&index);
        }
    }
    indexes
}

async fn all_deleted(table: &IcebergTable, file: &DataFileInfo, changed: RowSet) -> Result<DeletedRows> {
    let rows = table.deleted_positions(file).await?.union(&changed);
    Ok(DeletedRows { data_file: file.location.clone(), positions: Box::new(rows.into_positions()) })
}

/// The unchanged rows of a numbered batch, as a data file stores them. `first` is the number of its first row, for errors.
fn staying_rows(
    batch: &RecordBatch,
    first: u64,
    changes: &RowChanges,
    insert: &Insert,
    origins: &Origins,
) -> Result<RecordBatch> {
    let width = batch.num_columns().saturating_sub(Number::ALL.len());
    let [file, row, stored, lineage @ ..] = &batch.columns()[width..] else {
        return Err(missing("its row numbers"));
    };
    let staying = changes.staying(file.as_primitive(), row.as_primitive());
    let sources =
        changes.sources.as_ref().map(|sources| sources.translate(file, stored, &staying)).transpose()?;
    let lineage = Lineage::of(lineage)?.filter(&staying)?;
    let values = filter_record_batch(&batch.project(&Vec::from_iter(0..width))?, &staying)?;
    lineage.append_to(&insert.apply(&values, first)?, origins, sources)
}

impl SliceRunner {
    /// Writes what remains to be written once all changed rows are known.
    pub(super) async fn finish_changes(
        &self,
        mut changes: RowChanges,
        spec: &SliceSpec,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<Mutated, SliceFailure> {
        if spec.delete_files() != DeleteFiles::Never {
            self.write_deletes(&mut changes, spec.delete_files(), sink).await?;
        }
        // The slices of a conversion may read different snapshots, so its commit must learn which deletes they applied.
        // Coordinators expect them from feature level 3, which unlisted columns imply.
        if changes.purpose == Purpose::ConvertColumns && spec.unlisted_columns {
            let applied = changes
                .files
                .iter()
                .flat_map(|file| &file.deletes)
                .filter(|delete| delete.only_data_file().is_some());
            changes.done.removed.extend(applied.map(|delete| delete.entry.file_path().to_owned()));
        }
        Ok(self.copy_staying(changes, spec, table, sink, counters).await?.finish())
    }

    /// Takes the files that get a delete file out of `changes`.
    async fn write_deletes(
        &self,
        changes: &mut RowChanges,
        mode: DeleteFiles,
        sink: &mut dyn BatchSink,
    ) -> Result<()> {
        let table = changes.table()?.clone();
        let chosen = files_getting_deletes(changes, mode, &table.metadata());
        let mut reads = Vec::new();
        for (index, rows) in std::mem::take(&mut changes.marks) {
            match changes.files.get(index as usize) {
                Some(file) if chosen.contains(&index) => {
                    reads.push(all_deleted(&table, file, rows));
                }
                _ => _ = changes.marks.insert(index, rows),
            }
        }
        let mut reads = stream::iter(reads).buffered(CONCURRENT_FOOTERS);
        while let Some(rows) = reads.try_next().await? {
            sink.write_deletes(rows).await?;
        }
        Ok(())
    }

    /// The constraints on the columns that ALTER TABLE converts. Other values only move, so they stay even if another engine has
    /// written them in violation of a constraint.
    async fn checks_of_converted(
        &self,
        changes: &RowChanges,
        target: &TableTarget,
        table: &TableSchema,
    ) -> Result<Checks> {
        if changes.purpose != Purpose::ConvertColumns {
            return Ok(Checks::default());
        }
        let old = changes.table()?.metadata();
        let mut checks = checks::applicable(&target.properties, table)?;
        checks.retain(|check| {
            check.columns.iter().any(|column| old.current_schema().field_by_id(column.id).is_none())
        });
        self.compile_checks(checks, table).await
    }

    /// For each column, the format of the strings that ALTER TABLE converts.
    fn formats_of_converted(
        changes: &RowChanges,
        target: &TableTarget,
        table: &TableSchema,
    ) -> Result<Vec<Option<FieldFormat>>> {
        if changes.purpose != Purpose::ConvertColumns {
            return Ok(Vec::new());
        }
        let old = changes.table()?.metadata();
        let format = |column: &Column| {
            let is_converted = old.current_schema().field_by_id(column.id).is_none();
            let json = target.properties.get(&format_property(column.id)).filter(|_| is_converted);
            FieldFormat::stored(json, &column.ty)
        };
        table.columns.iter().map(format).collect()
    }

    /// Writes the unchanged rows of the affected files.
    async fn copy_staying(
        &self,
        mut changes: RowChanges,
        spec: &SliceSpec,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<RowChanges, SliceFailure> {
        let target = spec.target.as_ref().ok_or_else(|| missing("the target table"))?;
        let checks = self.checks_of_converted(&changes, target, table).await?;
        let formats = Self::formats_of_converted(&changes, target, table)?;
        let files = changes.to_copy();
        if files.is_empty() {
            return Ok(changes);
        }
        if let Some(sources) = &mut changes.sources {
            sources.read_footers(&files).await?;
        }
        let scan = TableScan { files, loads: Vec::new(), ..changes.scan.clone() };
        let relation = relation::Relation::Table(scan);
        let copy = QuerySpec {
            sql: format!("SELECT * FROM \"{RELATION}\""),
            relations: vec![Relation { name: RELATION.to_owned(), relation: Some(relation) }],
            settings: spec.settings.clone(),
            traceparent: spec.traceparent.clone(),
            ..QuerySpec::default()
        };
        let mut planned = self.engine.plan_on(&copy, Some(changes.table()?.parquet_files())).await?;
        if changes.purpose == Purpose::Compact {
            let metadata = changes.table()?.metadata();
            planned = planned.sorted_by(|rows| sort_order::keys(&metadata, rows))?;
            if let Some(order_id) = sort_order::id(&metadata) {
                sink.declare_sorted(order_id);
            }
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
        let all = all.with_formats(&formats).with_lossy_fields(target);
        let (all, changes, origins) =
            (Arc::new(all.lossless().with_checks(checks)), Arc::new(changes), planned.origins());
        let mut rows_before = 0;
        let rows = self.engine.execute(planned).await?.map_ok(|batch| {
            let (all, changes, origins) = (all.clone(), changes.clone(), origins.clone());
            let first = rows_before;
            rows_before += batch.num_rows() as u64;
            self.resources.cpu.run(move || staying_rows(&batch, first, &changes, &all, &origins))
        });
        let mut rows = rows.try_buffered(self.resources.cpu.threads() + 1);
        while let Some(staying) = rows.try_next().await? {
            self.take(staying, sink, counters).await?;
        }
        drop(rows);
        Arc::into_inner(changes)
            .ok_or_else(|| Error::internal("the changes of a slice are still in use").into())
    }
}
