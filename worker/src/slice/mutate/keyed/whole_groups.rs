//! A fast path for rebuilds: copies the column chunks of row groups in which every row wins, as after a full export.

use std::ops::Range;

use arrow::array::RecordBatch;
use stevedore_files::write::BatchSink;
use stevedore_iceberg::row_source::unpack;
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::Result;
use stevedore_types::schema::{Column, checks};

use super::columns::{integers, number, quoted};
use super::output::NewRows;
use super::{Keyed, Output};
use crate::slice::pass_through::{self, Group};
use crate::slice::{SliceCounters, missing};

/// Bounds the memory for the sources of a row group.
const MAX_RUNS: usize = 4096;

struct Candidate {
    group: Group,
    rows: Range<u64>,
    /// Runs of one segment, for the rows before `next`. The group is copied only if they reach its end.
    sources: Vec<Range<i64>>,
    next: u64,
}

impl Candidate {
    fn add_source(&mut self, source: i64) {
        let is_full = self.sources.len() >= MAX_RUNS;
        match self.sources.last_mut() {
            Some(run) if run.end == source => run.end += 1,
            Some(run) if is_full || unpack(run.start).0 != unpack(source).0 => return,
            _ => self.sources.push(source..source + 1),
        }
        self.next += 1;
    }
}

fn candidates(file: u32, groups: Vec<Group>, winners: &Positions) -> Vec<Candidate> {
    let (mut candidates, mut next) = (Vec::new(), 0);
    for group in groups {
        let end = next + group.rows;
        if next < end && winners.covers(Position::new(file, next), Position::new(file, end - 1)) {
            candidates.push(Candidate { group, rows: next..end, sources: Vec::new(), next });
        }
        next = end;
    }
    candidates
}

fn add_sources((new, candidates): &mut (NewRows, Vec<Candidate>), batch: &RecordBatch) -> Result<()> {
    let [files, rows, stored] = batch.columns() else { return Err(missing("the sources of its rows")) };
    let (sources, mut index) = (new.sources(integers(files)?, stored)?, 0);
    for (row, source) in integers(rows)?.values().iter().zip(integers(&sources)?) {
        let row = row.cast_unsigned();
        while candidates.get(index).is_some_and(|candidate| candidate.rows.end <= row) {
            index += 1;
        }
        if let Some((candidate, source)) = candidates.get_mut(index).zip(source)
            && candidate.next == row
        {
            candidate.add_source(source);
        }
    }
    Ok(())
}

impl Keyed<'_> {
    /// Returns the winners that remain to be written.
    pub(super) async fn copy_whole_groups(
        &self,
        mut new: NewRows,
        winners: Positions,
        output: &mut Output<'_>,
    ) -> Result<(NewRows, Positions)> {
        let Some((layout, columns)) = output.sink.stored_layout().zip(self.unchanged_columns(output)?) else {
            return Ok((new, winners));
        };
        let (table, mut copied) = (&self.changes.table, Positions::default());
        for index in winners.files() {
            let file = self.changes.files[index as usize].file.entry.data_file();
            let Some(copyable) = pass_through::copyable(table, file, &columns, &layout).await? else {
                continue;
            };
            let mut groups = candidates(index, copyable.groups, &winners);
            (new, groups) = self.read_sources(new, index, groups).await?;
            groups.retain(|candidate| candidate.next == candidate.rows.end);
            for candidate in groups {
                let Some(_held) = self.runner.resources.memory.try_reserve(candidate.group.bytes()) else {
                    continue;
                };
                copied.insert_rows(index, candidate.rows);
                let group = pass_through::read(table, file, candidate.group).await?;
                new.changes.done.inserted += group.rows;
                SliceCounters::add(&output.counters.rows, group.rows);
                output.sink.write_group(group, candidate.sources).await?;
            }
        }
        Ok((new, winners.without(&copied)))
    }

    /// The change table's column for each column of the target, unless values must be cast or checked.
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
        Ok((from.len() == to.len() && from.iter().zip(to).all(is_same)).then(|| from.clone()))
    }

    async fn read_sources(
        &self,
        mut new: NewRows,
        file: u32,
        groups: Vec<Candidate>,
    ) -> Result<(NewRows, Vec<Candidate>)> {
        let mut rows = Positions::default();
        groups.iter().for_each(|candidate| rows.insert_rows(file, candidate.rows.clone()));
        new.read_footers(&rows).await?;
        let list = [Number::File, Number::Row, Number::StoredSource].map(number).to_vec();
        let (batches, _) = self.read(&self.changes, list, ScanScope::Rows(rows)).await?;
        self.fold(batches, (new, groups), add_sources).await
    }
}
