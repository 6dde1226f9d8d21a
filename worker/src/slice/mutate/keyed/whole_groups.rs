//! A fast path for winners that replace no row: copies the column chunks of row groups in which every row wins.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, DictionaryArray, Int32Array, Int64Array, RecordBatch, StringArray, new_null_array,
};
use arrow::datatypes::DataType;
use iceberg::spec::{PrimitiveType, Struct};
use stevedore_decode::parquet::{ParquetLayout, RowGroupColumn};
use stevedore_iceberg::row_lineage;
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::Result;
use stevedore_types::schema::{Column, checks};

use super::columns::{integers, number, quoted};
use super::output::NewRows;
use super::{Keyed, Output};
use crate::slice::pass_through::{self, Group};
use crate::slice::{SliceCounters, missing};

/// Bounds the memory for the sources of row groups, which take up to 16 bytes for each row.
const MAX_ROWS_AT_ONCE: u64 = 2 << 20;
/// A row group with more runs of origins was sorted. Its origins are encoded faster together with its rows.
const MAX_ORIGIN_RUNS: usize = 4096;

struct Candidate {
    group: Group,
    rows: Range<u64>,
    /// The following fields describe the rows before this one.
    next: u64,
    /// Runs of consecutive sources.
    sources: Vec<Range<i64>>,
    rows_with_sources: u64,
    /// For a follower: each origin, and its number of consecutive rows.
    origins: Vec<(i64, usize)>,
}

impl Candidate {
    fn add_sources(&mut self, sources: &Int64Array) {
        for source in sources.iter().flatten() {
            match self.sources.last_mut() {
                Some(run) if run.end == source => run.end += 1,
                _ => self.sources.push(source..source + 1),
            }
            self.rows_with_sources += 1;
        }
    }

    fn add_origins(&mut self, origins: &[i64]) {
        let room = (MAX_ORIGIN_RUNS + 1).saturating_sub(self.origins.len());
        self.origins.extend(origins.chunk_by(|a, b| a == b).take(room).map(|run| (run[0], run.len())));
    }

    fn can_be_copied(&self) -> bool {
        self.next == self.rows.end
            && [0, self.group.rows].contains(&self.rows_with_sources)
            && self.origins.len() <= MAX_ORIGIN_RUNS
    }
}

/// The row groups whose rows all win, in portions whose sources fit in memory.
fn candidates(file: u32, groups: Vec<Group>, winners: &Positions) -> Vec<Vec<Candidate>> {
    let mut portions: Vec<Vec<Candidate>> = Vec::new();
    let mut next = 0;
    for group in groups {
        let rows = next..next + group.rows;
        next = rows.end;
        if rows.is_empty() || !winners.covers(Position::new(file, rows.start), Position::new(file, next - 1))
        {
            continue;
        }
        let candidate = Candidate {
            group,
            next: rows.start,
            rows,
            sources: Vec::new(),
            rows_with_sources: 0,
            origins: Vec::new(),
        };
        match portions.last_mut() {
            Some(portion) if next - portion[0].rows.start <= MAX_ROWS_AT_ONCE => portion.push(candidate),
            _ => portions.push(vec![candidate]),
        }
    }
    portions
}

/// A row group whose rows do not arrive in order stays incomplete.
fn add_batch((new, candidates): &mut (NewRows, Vec<Candidate>), batch: &RecordBatch) -> Result<()> {
    let [files, rows, stored, origins @ ..] = batch.columns() else {
        return Err(missing("the sources of its rows"));
    };
    let sources = new.sources(integers(files)?, stored)?;
    let rows = integers(rows)?.values();
    for candidate in candidates {
        let index_of = |row: u64| rows.partition_point(|known| known.cast_unsigned() < row);
        let start = index_of(candidate.rows.start);
        let own = start..index_of(candidate.rows.end).max(start);
        let expected = candidate.next..candidate.next + own.len() as u64;
        if !rows[own.clone()].iter().map(|row| row.cast_unsigned()).eq(expected.clone()) {
            continue;
        }
        candidate.next = expected.end;
        candidate.add_sources(&integers(&sources)?.slice(own.start, own.len()));
        if let Some(origins) = origins.first() {
            candidate.add_origins(&integers(origins)?.values()[own]);
        }
    }
    Ok(())
}

fn encode_origins(
    layout: &ParquetLayout,
    column: usize,
    runs: &[(i64, usize)],
    origins: &Origins,
) -> Result<RowGroupColumn> {
    let mut arrays: Vec<ArrayRef> = Vec::new();
    for (origin, rows) in runs {
        let key = origins.key(*origin).ok_or_else(|| missing("the origins of its rows"))?;
        let values = Arc::new(StringArray::from(vec![key]));
        arrays.push(Arc::new(DictionaryArray::try_new(Int32Array::from_value(0, *rows), values)?));
    }
    layout.encode(column, &arrays)
}

/// The lineage columns of new rows are NULL.
fn encode_absent_lineage(
    layout: &ParquetLayout,
    first_column: usize,
    rows: usize,
) -> Result<Vec<RowGroupColumn>> {
    /// Only this many NULLs are allocated, and then repeated.
    const STEP_ROWS: usize = 8192;
    let encode = |(column, (_, _, ty)): (usize, &(&str, i32, PrimitiveType))| {
        let data_type = if *ty == PrimitiveType::String { DataType::Utf8 } else { DataType::Int64 };
        let nulls = new_null_array(&data_type, STEP_ROWS);
        let steps = (0..rows).step_by(STEP_ROWS).map(|start| nulls.slice(0, STEP_ROWS.min(rows - start)));
        layout.encode(column, &Vec::from_iter(steps))
    };
    (first_column..).zip(&row_lineage::COLUMNS).map(encode).collect()
}

impl Keyed<'_> {
    /// Returns the winners that remain to be written.
    pub(super) async fn copy_whole_groups(
        &self,
        mut new: NewRows,
        winners: Positions,
        output: &mut Output<'_>,
    ) -> Result<(NewRows, Positions)> {
        let Some(columns) = self.unchanged_columns(output)? else { return Ok((new, winners)) };
        let layout = Arc::clone(output.sink.layout().copied());
        let adopt = |place, group: &_, id| layout.adopt_unread(place, group, id);
        let mut copied = Positions::default();
        for index in winners.files() {
            let file = &self.changes.files[index as usize];
            let Some(partition) = self.partition_for(file, output) else { continue };
            let data_file = file.file.entry.data_file();
            let Some(copyable) =
                pass_through::copyable_by(&self.changes.table, data_file, &columns, adopt).await?
            else {
                continue;
            };
            for mut portion in candidates(index, copyable.groups, &winners) {
                let origins;
                (new, portion, origins) = self.read_sources(new, index, portion).await?;
                for candidate in portion.into_iter().filter(Candidate::can_be_copied) {
                    let rows = candidate.rows.clone();
                    if self.copy_group(file, partition.clone(), candidate, &origins, output).await? {
                        new.changes.done.inserted += rows.end - rows.start;
                        copied.insert_rows(index, rows);
                    }
                }
            }
        }
        tracing::debug!(copied = copied.count(), winners = winners.count(), "copied whole row groups");
        Ok((new, winners.without(&copied)))
    }

    /// Returns false if the rows must be encoded again after all.
    async fn copy_group(
        &self,
        file: &DataFileInfo,
        partition: Struct,
        candidate: Candidate,
        origins: &Arc<Origins>,
        output: &mut Output<'_>,
    ) -> Result<bool> {
        let Some(_held) = self.runner.resources.memory.try_reserve(candidate.group.bytes()) else {
            return Ok(false);
        };
        let layout = Arc::clone(output.sink.layout().copied());
        let mut group =
            pass_through::read(&self.changes.table, file.file.entry.data_file(), candidate.group).await?;
        if !layout.allows_pages(&group) {
            return Ok(false);
        }
        if self.rules.follows_all_rows {
            let (column, runs, origins) = (group.columns.len(), candidate.origins, Arc::clone(origins));
            let layout = Arc::clone(&layout);
            let encode = move || encode_origins(&layout, column, &runs, &origins);
            group.columns.push(self.runner.resources.cpu.run(encode).await?);
        }
        if output.has_lineage() {
            let (first, rows) = (group.columns.len(), group.rows as usize);
            let encode = move || encode_absent_lineage(&layout, first, rows);
            group.columns.extend(self.runner.resources.cpu.run(encode).await?);
        }
        SliceCounters::add(&output.counters.rows, group.rows);
        output.sink.write_group_of(partition, group, candidate.sources).await?;
        Ok(true)
    }

    fn partition_for(&self, file: &DataFileInfo, output: &Output<'_>) -> Option<Struct> {
        let metadata = self.changes.table.metadata();
        let spec = metadata.partition_spec_by_id(file.file.spec_id)?;
        let values = file.file.entry.data_file().partition();
        output.sink.layout().partition_for(metadata.current_schema(), spec, values)
    }

    /// The change table's stored column for each column of the target, unless values must be cast or checked.
    fn unchanged_columns(&self, output: &Output<'_>) -> Result<Option<Vec<Column>>> {
        if !optimizes_scans(&self.query.settings)
            || !checks::applicable(&output.target.properties, output.table)?.is_empty()
        {
            return Ok(None);
        }
        let (from, to) = (&self.changes.schema.columns, &output.table.columns);
        let is_same = |(from, to): (&Column, &Column)| {
            from.ty == to.ty && from.nullable == to.nullable && quoted(from) == quoted(to)
        };
        let stored = &from[..from.len() - usize::from(self.rules.follows_all_rows)];
        Ok((from.len() == to.len() && from.iter().zip(to).all(is_same)).then(|| stored.to_vec()))
    }

    async fn read_sources(
        &self,
        mut new: NewRows,
        file: u32,
        groups: Vec<Candidate>,
    ) -> Result<(NewRows, Vec<Candidate>, Arc<Origins>)> {
        let mut rows = Positions::default();
        groups.iter().for_each(|candidate| rows.insert_rows(file, candidate.rows.clone()));
        new.read_footers(&rows).await?;
        let mut list = [Number::File, Number::Row, Number::StoredSource].map(number).to_vec();
        list.extend(self.rules.follows_all_rows.then(|| number(Number::Origin)));
        let (batches, origins) = self.read(&self.changes, list, ScanScope::Rows(rows)).await?;
        let (new, groups) = self.fold(batches, (new, groups), add_batch).await?;
        Ok((new, groups, origins))
    }
}
