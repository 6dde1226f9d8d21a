//! Writes winners to the keyed table with their sources, and removes old rows.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::Int64Type;
use stevedore_files::write::TableWriter;
use stevedore_proto::v1::TableTarget;
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::Positions;
use stevedore_types::Result;
use stevedore_types::schema::TableSchema;

use super::Keyed;
use super::apply::Replaced;
use super::columns::{Rules, number};
use super::old_rows::OldRows;
use super::values::Values;
use crate::slice::lineage::Lineage;
use crate::slice::mutate::row_changes::RowChanges;
use crate::slice::mutate::sources::SourceTranslator;
use crate::slice::sources::SourceColumn;
use crate::slice::{SliceCounters, missing};

pub(in crate::slice::mutate) struct Output<'a> {
    pub target: &'a TableTarget,
    pub table: &'a TableSchema,
    pub sink: &'a mut TableWriter,
    pub counters: &'a SliceCounters,
}

impl Output<'_> {
    pub(super) fn has_lineage(&self) -> bool {
        self.sink.layout().has_lineage()
    }
}

/// The rows of the keyed table whose lineage the winners take.
#[derive(Clone)]
pub(super) enum OldLineage {
    /// The new files have no lineage columns.
    Unused,
    /// All rows are new.
    Absent,
    Replaced(Arc<Replaced>),
    Rebuilt(Arc<OldRows>),
}

/// Converts winners to batches for the sink, and counts them.
pub(super) struct NewRows {
    pub(super) changes: RowChanges,
    rules: Arc<Rules>,
    values: Values,
    /// The index of the change table's first file in `changes.sources`.
    first_file: u32,
    source_column: SourceColumn,
}

fn sources_of(changes: &mut RowChanges) -> Result<&mut SourceTranslator> {
    changes.sources.as_mut().ok_or_else(|| missing("the sources of its rows"))
}

impl NewRows {
    pub(super) async fn read_footers(&mut self, rows: &Positions) -> Result<()> {
        let files = Vec::from_iter(rows.files().into_iter().map(|file| self.first_file + file));
        sources_of(&mut self.changes)?.read_footers(&files).await
    }

    /// The source column for rows of the change table whose footers were read.
    pub(super) fn sources(&mut self, files: &Int64Array, stored: &ArrayRef) -> Result<ArrayRef> {
        let all = BooleanArray::from(BooleanBuffer::new_set(files.len()));
        let files: ArrayRef = Arc::new(files.unary::<_, Int64Type>(|file| file + i64::from(self.first_file)));
        sources_of(&mut self.changes)?.translate(&files, stored, &all)
    }

    fn convert(&mut self, batch: &RecordBatch, old: &OldLineage) -> Result<RecordBatch> {
        let (rows, values, count) = (self.rules.keyed(batch)?, self.values.of(batch)?, batch.num_rows());
        let stored = rows.rest.first().ok_or_else(|| missing("the sources of its rows"))?;
        let sources = self.sources(rows.files, stored)?;
        let (batch, inserted) = match old {
            OldLineage::Replaced(replaced) => replaced.with_lineage(&rows.keys, &values, sources)?,
            OldLineage::Rebuilt(old) => (old.with_lineage(&rows, &values, sources)?, count),
            OldLineage::Absent => {
                let [origins, positions, added, updated] = [(); 4].map(|()| Int64Array::new_null(count));
                let lineage = Lineage { origins, positions, added, updated };
                (lineage.append_to(&values, &Origins::default(), Some(sources))?, count)
            }
            OldLineage::Unused => (self.source_column.append_array(values, sources)?, count),
        };
        self.changes.done.inserted += inserted as u64;
        self.changes.done.updated += (count - inserted) as u64;
        Ok(batch)
    }
}

impl Keyed<'_> {
    pub(super) async fn new_rows(
        &self,
        mut changes: RowChanges,
        target: &TableTarget,
        table: &TableSchema,
    ) -> Result<NewRows> {
        let checks = self.runner.checks_of(target, table).await?;
        Ok(NewRows {
            first_file: sources_of(&mut changes)?
                .add_files(self.changes.table.parquet_files(), self.changes.files.clone()),
            changes,
            rules: Arc::clone(&self.rules),
            values: self.values(&self.changes.schema, table)?.with_checks(checks),
            source_column: SourceColumn::default(),
        })
    }

    /// Writes winners that replace no row, and copies their row groups if possible.
    pub(super) async fn write_as_new(
        &self,
        rows: NewRows,
        winners: Positions,
        output: &mut Output<'_>,
    ) -> Result<NewRows> {
        let partial = self.partial_changes(winners.clone()).await?;
        let (rows, mut winners) = self.copy_whole_groups(rows, winners.without(&partial), output).await?;
        winners.add(&partial);
        let lineage = if output.has_lineage() { OldLineage::Absent } else { OldLineage::Unused };
        self.write(rows, winners, lineage, output).await
    }

    pub(super) async fn write(
        &self,
        mut rows: NewRows,
        winners: Positions,
        old: OldLineage,
        output: &mut Output<'_>,
    ) -> Result<NewRows> {
        rows.read_footers(&winners).await?;
        let list = self
            .rules
            .select_keyed([number(Number::StoredSource)].into_iter().chain(rows.values.list.clone()));
        let mut batches = self.read_winners(list, winners).await?;
        output.counters.scanned.add_notes(batches.notes());
        while let Some(mut batch) = batches.next_batch(self).await? {
            let old = old.clone();
            (rows, batch) = self.on_cpu(rows, move |rows| rows.convert(&batch, &old)).await?;
            self.runner.take(batch, output.sink, output.counters).await?;
        }
        Ok(rows)
    }

    /// Takes rows of the slice's share of the target.
    pub(super) fn remove(&self, mut changes: RowChanges, rows: &Positions) -> Result<RowChanges> {
        for (file, rows) in rows.by_file() {
            changes.remove(self.share.index_of(file), rows)?;
        }
        Ok(changes)
    }
}
