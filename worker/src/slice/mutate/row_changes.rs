//! Tracks the rows that a slice removes from the data files of a table.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::execution::memory_pool::MemoryReservation;
use stevedore_compute::error::from_datafusion;
use stevedore_files::write::BatchSink;
use stevedore_proto::v1::TableScan;
use stevedore_query::scans::row_set::RowSet;
use stevedore_query::scans::table_files::Reuse;
use stevedore_query::scans::table_scan::{DataFileInfo, IcebergTable};
use stevedore_types::row_action::RowAction;
use stevedore_types::{Error, Result};

use super::small_files::{SMALL_FILE_BYTES, SizedFile, worth_merging};
use super::sources::SourceTranslator;
use super::{LEADING, Mutated, SliceRunner, missing};

/// Why data files are rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    ChangeRows,
    Compact,
    ConvertColumns,
}

/// The changed rows of each file, and their counts.
pub(super) struct RowChanges {
    /// The numbered scan whose files these are.
    pub(super) scan: TableScan,
    pub(super) files: Vec<DataFileInfo>,
    /// By file index. A file with an empty set is rewritten.
    pub(super) marks: BTreeMap<u32, RowSet>,
    /// The indexes of the small files that are merged.
    pub(super) merged: HashSet<u32>,
    pub(super) purpose: Purpose,
    /// The memory used by the row sets.
    bytes: u64,
    memory: MemoryReservation,
    pub(super) done: Mutated,
    /// Set if the new files store the sources of their rows.
    pub(super) sources: Option<SourceTranslator>,
    /// The table of `scan`. It holds the small files whose footers `sources` has read.
    table: Option<IcebergTable>,
}

impl SliceRunner {
    /// Starts to change the files of a numbered scan. [`Self::finish_changes`] must get the same sink.
    pub(super) async fn row_changes(
        &self,
        scan: &TableScan,
        reuse: Reuse,
        sink: &mut dyn BatchSink,
    ) -> Result<RowChanges> {
        let scanned = self.engine.table(scan).await?.with_reuse(reuse);
        let files = scanned.file_list().await?;
        let sources = sink.sources().map(|registry| {
            let memory = self.engine.reservation("sources of rewritten rows");
            SourceTranslator::new(scanned.parquet_files(), files.clone(), Arc::clone(registry), memory)
        });
        let memory = self.engine.reservation("rows that a statement changes");
        Ok(RowChanges { sources, table: Some(scanned), ..RowChanges::new(scan.clone(), files, memory) })
    }
}

impl RowChanges {
    fn new(scan: TableScan, files: Vec<DataFileInfo>, memory: MemoryReservation) -> Self {
        let (marks, done) = Default::default();
        Self {
            scan,
            files,
            marks,
            merged: HashSet::new(),
            purpose: Purpose::ChangeRows,
            bytes: 0,
            memory,
            done,
            sources: None,
            table: None,
        }
    }

    pub(super) fn table(&self) -> Result<&IcebergTable> {
        self.table.as_ref().ok_or_else(|| missing("the table to modify"))
    }

    /// Records the changes in a batch. Returns two masks: rows that carry new values (updates and inserts), and inserts.
    pub(super) fn note(&mut self, batch: &RecordBatch, table: &str) -> Result<(BooleanArray, BooleanArray)> {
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
            if !self.mark(&files, &rows, index)? {
                return Err(Error::bad_data(format!(
                    "a row of table '{table}' matches more than one row of the source, so the result is ambiguous"
                ))
                .hint("make the source's rows unique, for example with GROUP BY or SELECT DISTINCT"));
            }
        }
        self.reserve().map_err(|e| e.context(format!("tracking the changed rows of table '{table}'")))?;
        Ok((BooleanArray::from(brings_new), BooleanArray::from(is_new)))
    }

    /// Removes rows of a file that has no other changes, without counting them.
    pub(super) fn remove(&mut self, file: u32, rows: RowSet) -> Result<()> {
        self.bytes += rows.bytes();
        if file as usize >= self.files.len() || self.marks.insert(file, rows).is_some() {
            return Err(missing("the file of a changed row"));
        }
        self.reserve().map_err(|e| e.context("tracking the changed rows"))
    }

    /// Removes and counts all rows, without reading their files.
    pub(super) fn remove_all(&mut self) {
        self.done.removed = self.files.iter().map(|file| file.location.clone()).collect();
        self.done.deleted = self.files.iter().map(|file| file.live_rows().unwrap_or(file.rows)).sum();
    }

    /// Also rewrites small files that have accumulated, for tables that change too often for compaction.
    pub(super) fn merge_small_files(&mut self) {
        let mut partitions: HashMap<_, Vec<SizedFile>> = HashMap::new();
        for (index, small) in (0..).zip(&self.files).filter(|(_, file)| file.bytes < SMALL_FILE_BYTES) {
            partitions
                .entry((small.file.spec_id, small.file.entry.data_file().partition()))
                .or_default()
                .push(SizedFile { bytes: small.bytes, index });
        }
        for index in worth_merging(partitions.into_values()) {
            self.merged.insert(index);
            self.marks.entry(index).or_default();
        }
    }

    /// Returns false if the row was already marked.
    fn mark(&mut self, files: &Int64Array, rows: &Int64Array, index: usize) -> Result<bool> {
        let place = u32::try_from(files.value(index)).ok().filter(|_| files.is_valid(index));
        let facts = place.and_then(|place| Some((place, self.files.get(place as usize)?)));
        let Some((place, facts)) = facts else { return Err(missing("the file of a changed row")) };
        let row = u64::try_from(rows.value(index)).ok().filter(|row| *row < facts.rows);
        let Some(row) = row else { return Err(missing("the position of a changed row")) };
        let marks = self.marks.entry(place).or_default();
        let before = marks.bytes();
        let is_first = marks.insert(row);
        self.bytes += marks.bytes() - before;
        Ok(is_first)
    }

    fn reserve(&mut self) -> Result<()> {
        self.memory
            .try_resize(usize::try_from(self.bytes).unwrap_or(usize::MAX))
            .map_err(|e| from_datafusion(&e))
    }

    /// Marks files for rewriting although none of their rows changes. No locations means all files.
    pub(super) fn rewrite(&mut self, locations: &[String]) -> Result<()> {
        self.purpose = if locations.is_empty() { Purpose::ConvertColumns } else { Purpose::Compact };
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
    pub(super) fn to_copy(&self) -> Vec<u32> {
        let stays = |(place, marks): (&u32, &RowSet)| {
            let facts = self.files.get(*place as usize)?;
            facts.live_rows().is_none_or(|live| marks.count() < live).then_some(*place)
        };
        self.marks.iter().filter_map(stays).collect()
    }

    /// A mask of the unchanged rows in a numbered batch.
    pub(super) fn staying(&self, files: &Int64Array, rows: &Int64Array) -> BooleanArray {
        let mut stays = BooleanBufferBuilder::new(files.len());
        stays.append_n(files.len(), true);
        let mut start = 0;
        for run in files.values().chunk_by(|file, next| file == next) {
            let positions = &rows.values()[start..start + run.len()];
            if let Some(marks) = u32::try_from(run[0]).ok().and_then(|place| self.marks.get(&place)) {
                for_each_marked(marks, positions, |index| stays.set_bit(start + index, false));
            }
            start += run.len();
        }
        BooleanArray::new(stays.finish(), None)
    }

    /// The source column for the changes that carry new values. An inserted row matches no row of the target, so it gets NULL.
    pub(super) async fn sources_of(
        &mut self,
        batch: &RecordBatch,
        brings_new: &BooleanArray,
    ) -> Result<Option<ArrayRef>> {
        let Some(sources) = &mut self.sources else { return Ok(None) };
        sources.read_footers(&Vec::from_iter(self.marks.keys().copied())).await?;
        sources.translate(batch.column(0), batch.column(LEADING), brings_new).map(Some)
    }

    pub(super) fn finish(mut self) -> Mutated {
        let location = |place: &u32| self.files.get(*place as usize).map(|facts| facts.location.clone());
        self.done.removed.extend(self.marks.keys().filter_map(location));
        self.done
    }
}

/// Calls `each` with the index of every position that is marked.
fn for_each_marked(marks: &RowSet, positions: &[i64], mut each: impl FnMut(usize)) {
    if marks.count() == 0 {
        return;
    }
    match positions {
        [first, .., last] if positions.is_sorted_by(|position, next| position + 1 == *next) => {
            let first = first.cast_unsigned();
            marks.within(first..last.cast_unsigned() + 1).for_each(|row| each((row - first) as usize));
        }
        _ => (0..positions.len())
            .filter(|index| marks.contains(positions[*index].cast_unsigned()))
            .for_each(each),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool};
    use iceberg::spec::{
        DataContentType, DataFileBuilder, DataFileFormat, ManifestEntry, ManifestStatus, Struct,
    };
    use stevedore_iceberg::table_file::TableFile;
    use stevedore_types::ErrorKind;

    use super::*;

    fn memory(bytes: usize) -> MemoryReservation {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        MemoryConsumer::new("rows").register(&pool)
    }

    fn file(rows: u64) -> DataFileInfo {
        let location = format!("f{rows}");
        let mut file = DataFileBuilder::default();
        file.content(DataContentType::Data).file_path(location.clone()).file_format(DataFileFormat::Parquet);
        file.partition(Struct::empty()).partition_spec_id(0);
        let file = file.record_count(rows).file_size_in_bytes(0).build().unwrap();
        let entry = ManifestEntry::builder().status(ManifestStatus::Added).data_file(file).build().into();
        DataFileInfo {
            location,
            rows,
            bytes: 0,
            file: TableFile { entry, spec_id: 0, sequence: 1 },
            deletes: Vec::new(),
        }
    }

    fn changes(rows: &[u64]) -> RowChanges {
        RowChanges::new(TableScan::default(), rows.iter().copied().map(file).collect(), memory(usize::MAX))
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
    fn consecutive_and_scattered_positions_find_the_same_marks() {
        let marks = RowSet::from_iter([3, 5, 9, 70_000]);
        for (positions, expected) in
            [(vec![4, 5, 6, 7, 8, 9], vec![1, 5]), (vec![9, 4, 70_000], vec![0, 2]), (vec![3], vec![0])]
        {
            let mut found = Vec::new();
            for_each_marked(&marks, &positions, |index| found.push(index));
            assert_eq!(found, expected);
        }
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
