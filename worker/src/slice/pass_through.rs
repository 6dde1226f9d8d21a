//! A fast path for INSERT … SELECT and CREATE TABLE AS with unchanged columns: copies the column chunks of the source's data
//! files.
//!
//! This applies only to files written by workers, because their statistics are trusted and their values fit their types. The
//! row groups must be large enough to keep, and the columns must be stored the way the target stores its own. The query reads
//! all other files. With a WHERE, [`super::filtered_files`] reads the eligible files instead.

use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use iceberg::spec::DataFile;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use stevedore_decode::parquet::{
    EncodedRowGroup, GroupBytes, MIN_ROWS, ParquetLayout, RowGroupColumn, SourceChunk,
};
use stevedore_files::storage_access::storage_spec;
use stevedore_files::write::{BatchSink, is_written_by_worker};
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::table_file::TableFile;
use stevedore_proto::v1::{QuerySpec, Relation, relation};
use stevedore_query::PlannedQuery;
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::scans::plain_scan::PlainScan;
use stevedore_query::scans::table_scan::IcebergTable;
use stevedore_storage::Store;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::filtered_files::FilteredRead;
use super::{SliceCounters, SliceRunner};

/// The number of row groups read concurrently, in addition to the one being written.
const GROUPS_AHEAD: usize = 2;
/// A row group of this size is worth keeping, however few rows it has.
const MIN_BYTES: u64 = 2 << 20;

/// A row group to copy, with the source chunk for each target column.
pub(super) struct Group {
    pub(super) rows: u64,
    chunks: Vec<ColumnChunkMetaData>,
}

impl Group {
    pub(super) fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.byte_range().1).sum()
    }
}

/// A data file whose row groups can all be copied.
pub(super) struct Copyable {
    pub(super) footer: Arc<ParquetMetaData>,
    pub(super) groups: Vec<Group>,
}

impl SliceRunner {
    /// Copies as many of a query's rows as possible directly from data files, and returns a query for the rest. `sources` gives
    /// the result column for each table column.
    pub(super) async fn pass_through(
        &self,
        query: &QuerySpec,
        planned: PlannedQuery,
        sources: &[usize],
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<PlannedQuery> {
        let scan = planned.plain_scan().filter(|_| optimizes_scans(&query.settings));
        let scan = scan.and_then(|scan| scan.project(sources));
        let (Some(layout), Some(scan)) = (sink.stored_layout(), scan) else {
            return Ok(planned);
        };
        // The rows of a small table keep their order.
        if scan.table.is_small()
            || scan.columns().iter().zip(&table.columns).any(|(from, to)| from.ty != to.ty)
        {
            return Ok(planned);
        }
        let (source, mut files) = (scan.table.clone(), scan.table.live_files().await?);
        let (deletes, metadata) = (DeleteIndex::new(files.deletes.clone()), source.metadata());
        let with_deletes: Vec<_> =
            files.data.extract_if(.., |file| deletes.of(file, &metadata).next().is_some()).collect();
        files.data = if scan.has_where() {
            let (Some(mut filter), Some(store)) =
                (planned.scan_filter(&scan, files.data), self.warehouse_of(query)?)
            else {
                return Ok(planned);
            };
            let files = std::mem::take(&mut filter.files);
            self.insert_filtered(FilteredRead::new(scan, filter, store, layout, table), files, sink, counters)
                .await?
        } else {
            self.copy_chunks(&scan, &layout, files.data, sink, counters).await?
        };
        files.data.extend(with_deletes);
        planned.reading(source.with_files(files))
    }

    /// The store of the single table that a query reads.
    fn warehouse_of(&self, query: &QuerySpec) -> Result<Option<Store>> {
        let [Relation { relation: Some(relation::Relation::Table(table)), .. }] = query.relations.as_slice()
        else {
            return Ok(None);
        };
        table.warehouse.as_ref().map(|access| self.stores.get(&storage_spec(access)?)).transpose()
    }

    /// Writes the files' row groups to the sink. Returns the files that the query must read.
    async fn copy_chunks(
        &self,
        scan: &PlainScan,
        layout: &ParquetLayout,
        files: Vec<TableFile>,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<Vec<TableFile>> {
        let (columns, mut left) = (scan.columns(), Vec::new());
        files.iter().for_each(|file| counters.scanned.plan(file.entry.file_size_in_bytes()));
        for file in files {
            let data_file = file.entry.data_file();
            let groups = copyable(&scan.table, data_file, &columns, layout).await?.map(|file| file.groups);
            let largest = groups.iter().flatten().map(Group::bytes).max().unwrap_or_default();
            let held = self.resources.memory.try_reserve(largest * (GROUPS_AHEAD as u64 + 1));
            let (Some(groups), Some(_held)) = (groups, held) else {
                left.push(file);
                continue;
            };
            let reads: Vec<_> = groups.into_iter().map(|group| read(&scan.table, data_file, group)).collect();
            let mut groups = futures::stream::iter(reads).buffered(GROUPS_AHEAD);
            let mut cursor = counters.scanned.begin(0..data_file.file_size_in_bytes());
            while let Some(group) = groups.try_next().await? {
                cursor.advance_by(group.input_bytes);
                SliceCounters::add(&counters.rows, group.rows);
                sink.write_stored(group).await?;
            }
        }
        left.iter().for_each(|file| counters.scanned.unplan(file.entry.file_size_in_bytes()));
        Ok(left)
    }
}

/// `columns` gives the source column for each target column.
pub(super) async fn copyable(
    table: &IcebergTable,
    file: &DataFile,
    columns: &[Column],
    layout: &ParquetLayout,
) -> Result<Option<Copyable>> {
    copyable_by(table, file, columns, |place, group, id| layout.adopt(place, group, id)).await
}

/// `adopt` has the parameters of [`ParquetLayout::adopt`].
pub(super) async fn copyable_by(
    table: &IcebergTable,
    file: &DataFile,
    columns: &[Column],
    adopt: impl Fn(usize, &RowGroupMetaData, i32) -> Option<ColumnChunkMetaData> + Send + Sync,
) -> Result<Option<Copyable>> {
    // A manifest counts NaNs per file, but a file's row groups may be copied to several files.
    let has_nans = |column: &Column| {
        column.ty.to_arrow().is_floating() && file.nan_value_counts().get(&column.id) != Some(&0)
    };
    let large_groups = (file.record_count() / MIN_ROWS).max(file.file_size_in_bytes() / MIN_BYTES);
    if large_groups == 0 || !is_written_by_worker(file.file_path()) || columns.iter().any(has_nans) {
        return Ok(None);
    }
    let footer = table.open_file(file)?.get_metadata(None).await.map_err(not_read)?;
    let to_copy = |group: &RowGroupMetaData| {
        let chunks = columns.iter().enumerate().map(|(place, column)| adopt(place, group, column.id));
        Some(Group { rows: group.num_rows().unsigned_abs(), chunks: chunks.collect::<Option<_>>()? })
    };
    // The last row group may be small.
    let are_large = footer.num_row_groups() as u64 <= large_groups + 1;
    let groups = footer.row_groups().iter().map(to_copy).collect::<Option<_>>().filter(|_| are_large);
    Ok(groups.map(|groups| Copyable { footer, groups }))
}

pub(super) async fn read(table: &IcebergTable, file: &DataFile, group: Group) -> Result<EncodedRowGroup> {
    let ranges = group.chunks.iter().map(ColumnChunkMetaData::byte_range);
    let ranges: Vec<Range<u64>> = ranges.map(|(start, length)| start..start + length).collect();
    let fetched = table.open_file(file)?.get_byte_ranges(ranges.clone()).await.map_err(not_read)?;
    let input_bytes = group.bytes();
    let columns = group.chunks.into_iter().zip(ranges.into_iter().zip(fetched)).map(|(metadata, fetched)| {
        RowGroupColumn::Copied(vec![SourceChunk {
            metadata,
            nans: 0,
            bytes: GroupBytes::fetched(vec![fetched]),
        }])
    });
    Ok(EncodedRowGroup { rows: group.rows, columns: columns.collect(), input_bytes })
}

fn not_read(error: parquet::errors::ParquetError) -> Error {
    stevedore_compute::error::from_datafusion(&error.into())
}
