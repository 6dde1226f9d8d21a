//! Preserves the sources of rows that are copied to new data files (`stevedore_iceberg::row_source`).
//!
//! Segment numbers are valid only within a data file, so they are translated: each loaded file becomes one segment of the slice.
//! Only the footers of rewritten files are read, and their segments count against query memory.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Builder};
use arrow::datatypes::Int64Type;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, SetExpr, Statement};
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use stevedore_compute::error::from_datafusion;
use stevedore_iceberg::row_source::{self, Segment, SegmentIndex, SegmentRegistry};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::source_columns::{CONCURRENT_FOOTERS, read_segments};
use stevedore_query::scans::table_files::ParquetFiles;
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::Result;
use stevedore_types::error::ResultExt;
use stevedore_types::ids::JobId;

use super::{LEADING, missing};

/// The memory for a segment in a [`Translation`].
const SEGMENT_BYTES: usize = 20;
/// The approximate memory for a loaded file, apart from its name.
const LOADED_FILE_BYTES: usize = 150;

/// Makes a query of changes that has new rows return the stored source after its leading columns.
pub(super) fn select_stored_source(statement: &mut Statement) {
    let Statement::Query(query) = statement else { return };
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    if select.projection.len() > LEADING {
        let column = Number::StoredSource.name().into();
        select.projection.insert(LEADING, SelectItem::UnnamedExpr(Expr::Identifier(column)));
    }
}

/// The segments of a rewritten file, and their new numbers.
struct Translation {
    segments: SegmentIndex,
    numbers: Vec<u32>,
}

pub(super) struct SourceTranslator {
    files: Vec<(ParquetFiles, DataFileInfo)>,
    /// By file index. Set once the footer has been read.
    translations: Vec<Option<Translation>>,
    numbers: HashMap<(JobId, u32), u32>,
    registry: Arc<SegmentRegistry>,
    memory: MemoryReservation,
}

impl SourceTranslator {
    pub(super) fn new(
        store: ParquetFiles,
        files: Vec<DataFileInfo>,
        registry: Arc<SegmentRegistry>,
        memory: MemoryReservation,
    ) -> Self {
        let mut translator =
            Self { files: Vec::new(), translations: Vec::new(), numbers: HashMap::new(), registry, memory };
        translator.add_files(store, files);
        translator
    }

    /// Adds the files of a table, and returns the index of the first.
    pub(super) fn add_files(&mut self, store: ParquetFiles, files: Vec<DataFileInfo>) -> u32 {
        let first = self.files.len() as u32;
        self.files.extend(std::iter::repeat(store).zip(files));
        self.translations.resize_with(self.files.len(), || None);
        first
    }

    /// Reads the footers of the files with these indexes, unless it already has.
    pub(super) async fn read_footers(&mut self, indexes: &[u32]) -> Result<()> {
        let is_unread = |index: &usize| matches!(self.translations.get(*index), Some(None));
        let read = |index: usize| {
            let (store, file) = &self.files[index];
            store.expect(&file.location, file.bytes);
            read_segments(store.clone(), file.location.clone(), file.bytes)
                .map_ok(move |segments| (index, segments))
        };
        let reads: Vec<_> = indexes.iter().map(|index| *index as usize).filter(is_unread).map(read).collect();
        let mut footers = stream::iter(reads).buffered(CONCURRENT_FOOTERS);
        while let Some((index, segments)) = footers.try_next().await? {
            let new = segments
                .with_order_names()
                .filter(|(segment, _)| !self.numbers.contains_key(&(segment.job, segment.file)));
            let bytes = segments.segments().len() * SEGMENT_BYTES
                + new
                    .map(|(segment, order_name)| {
                        LOADED_FILE_BYTES + segment.name.len() + order_name.map_or(0, str::len)
                    })
                    .sum::<usize>();
            self.memory
                .try_grow(bytes)
                .map_err(|e| from_datafusion(&e).context("tracking the sources of rows"))?;
            let numbers = segments
                .with_order_names()
                .map(|(segment, order_name)| self.number(segment, order_name))
                .collect::<Result<_>>()?;
            self.translations[index] = Some(Translation { segments: segments.index(), numbers });
        }
        Ok(())
    }

    pub(super) fn number(&mut self, segment: &Segment, order_name: Option<&str>) -> Result<u32> {
        let next = self.numbers.len() as u32;
        match self.numbers.entry((segment.job, segment.file)) {
            Entry::Occupied(known) => Ok(*known.get()),
            Entry::Vacant(new) => {
                self.registry.insert_ordered(
                    next,
                    Segment { records_before: 0, ..segment.clone() },
                    order_name,
                )?;
                Ok(*new.insert(next))
            }
        }
    }

    /// The new source column for the `selected` rows, given the file indexes and stored sources of all rows. The footers of
    /// their files must have been read.
    pub(super) fn translate(
        &self,
        files: &ArrayRef,
        stored: &ArrayRef,
        selected: &BooleanArray,
    ) -> Result<ArrayRef> {
        let columns = files.as_primitive_opt::<Int64Type>().zip(stored.as_primitive_opt::<Int64Type>());
        let (files, stored) = columns.ok_or_else(|| missing("the sources of its rows"))?;
        let (mut sources, mut segment) = (Int64Builder::with_capacity(selected.true_count()), 0);
        for row in selected.values().set_indices() {
            let file = files.value(row) as usize;
            match self.translations.get(file) {
                Some(Some(Translation { segments, numbers }))
                    if stored.is_valid(row) && !segments.is_empty() =>
                {
                    let record = segments.locate(stored.value(row), &mut segment);
                    let record = record.context(|| format!("reading '{}'", self.files[file].1.location))?;
                    sources.append_value(row_source::pack(numbers[segment], record));
                }
                _ => sources.append_null(),
            }
        }
        Ok(Arc::new(sources.finish()))
    }
}
