//! An incremental refresh: replaces the keyed table's rows for the keys that the stream affects.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::Result;

use super::arrivals::OutcomesByFile;
use super::columns::{integers, number};
use super::memory::reserve;
use super::output::OldLineage;
use super::pass::Pass;
use super::pass_scans::{Found, Search};
use super::ranks::NAME_BYTES;
use super::warnings::unordered_rows_note;
use super::{Keyed, Output};
use crate::slice::lineage::Lineage;
use crate::slice::missing;
use crate::slice::mutate::row_changes::RowChanges;

const LINEAGE: [Number; 3] = [Number::Origin, Number::OriginRow, Number::Added];

/// The rows that the winners of a pass update.
pub(super) struct Replaced {
    pass: Pass,
    rows: Positions,
    /// The same rows in order, each with the number of its key.
    keys: Vec<(Position, usize)>,
    /// The values of [`LINEAGE`], by the number of the key.
    lineage: Vec<Option<[i64; 3]>>,
    origins: Arc<Origins>,
}

impl Replaced {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let [files, rows, origins, positions, added] = batch.columns() else {
            return Err(missing("the lineage of its rows"));
        };
        let (files, rows) = (integers(files)?.values(), integers(rows)?.values());
        let columns = [integers(origins)?, integers(positions)?, integers(added)?];
        let mut next = 0;
        for (index, (file, row)) in files.iter().zip(rows).enumerate() {
            let position = Position::new(*file as u32, row.cast_unsigned());
            if self.keys.get(next).is_none_or(|(expected, _)| *expected != position) {
                let place = self.keys.binary_search_by_key(&position, |(position, _)| *position);
                next = place.map_err(|_| missing("the keys of its rows"))?;
            }
            self.lineage[self.keys[next].1] = Some(columns.map(|column| column.value(index)));
            next += 1;
        }
        Ok(())
    }

    fn count_outcomes(&self, totals: &mut OutcomesByFile) {
        self.pass.count_outcomes(totals, |key| self.lineage[key].is_some());
    }

    /// Appends the lineage and sources to winners. Also returns how many of them replace no row.
    pub(super) fn with_lineage(
        &self,
        keys: &[ArrayRef],
        values: &RecordBatch,
        sources: ArrayRef,
    ) -> Result<(RecordBatch, usize)> {
        let keys = self.pass.keys.find(keys)?;
        let [origins, positions, added] = [0, 1, 2].map(|column| {
            Int64Array::from_iter(keys.iter().map(|(_, key)| self.lineage[*key].map(|row| row[column])))
        });
        let inserted = origins.null_count();
        let lineage = Lineage { origins, positions, added, updated: Int64Array::new_null(keys.len()) };
        Ok((lineage.append_to(values, &self.origins, Some(sources))?, inserted))
    }
}

impl Keyed<'_> {
    pub(super) async fn apply(&self, changes: RowChanges, mut output: Output<'_>) -> Result<RowChanges> {
        let mut rows = self.new_rows(changes, output.target, output.table).await?;
        if let Some(winners) = self.winners_by_statistics() {
            rows.changes.remove_all();
            return Ok(self.write_as_new(rows, winners, &mut output).await?.changes);
        }
        let (mut stream, is_own) = (self.read_stream().await?, |file| self.share.has(file));
        // A key can occur in several passes. They agree on its rows, so sets remove the repetitions.
        let [mut written, mut old, mut updated]: [Positions; 3] = Default::default();
        let mut outcomes = OutcomesByFile::new();
        // Every slice finds the same outcomes.
        let reports = self.share.part == 0;
        for index in 0_u64.. {
            let (mut pass, is_last) = self.start_pass(&mut stream, Pass::add_streamed).await?;
            if index > 0 || !is_last {
                // Another pass may learn that one of the inserted rows was lost again.
                pass.allow_any_sequence();
            }
            let (pass, winners) = self.finish_pass(pass).await?;
            let (mut replaced, outdated) = self.outdated_rows(pass).await?;
            if reports {
                (replaced, outcomes) = self.count_outcomes(replaced, outcomes).await?;
                if replaced.pass.has_unordered_rows {
                    output.counters.scanned.add_notes([unordered_rows_note()]);
                }
            }
            let winners = winners.in_files(is_own).without(&written);
            written.add(&winners);
            old.add(&outdated.in_files(is_own));
            updated.add(&replaced.rows.in_files(is_own));
            rows = match self.rules.with_ties {
                true => self.write_as_new(rows, winners, &mut output).await?,
                false => {
                    self.write(rows, winners, OldLineage::Replaced(Arc::new(replaced)), &mut output).await?
                }
            };
            self.pass_memory.free();
            let outcome_bytes: usize = outcomes.keys().map(|name| NAME_BYTES + name.len()).sum();
            reserve(&self.result_memory, written.bytes() + old.bytes() + updated.bytes() + outcome_bytes)?;
            if is_last {
                let notes = self.outdated_file_notes(&outcomes, index == 0).await?;
                output.counters.scanned.add_notes(notes);
                break;
            }
        }
        let mut changes = self.remove(rows.changes, &old)?;
        changes.done.deleted = old.count() - updated.count();
        changes.merge_small_files();
        Ok(changes)
    }

    async fn count_outcomes(
        &self,
        replaced: Replaced,
        totals: OutcomesByFile,
    ) -> Result<(Replaced, OutcomesByFile)> {
        let count = move |replaced: &mut Replaced| {
            let mut totals = totals;
            replaced.count_outcomes(&mut totals);
            Ok(totals)
        };
        self.on_cpu(replaced, count).await
    }

    /// Finds the keyed table's rows for the affected keys. Under WITH TIES rows have no identity, so none is updated.
    async fn outdated_rows(&self, mut pass: Pass) -> Result<(Replaced, Positions)> {
        let (target, with_ties) = (&self.target, self.rules.with_ties);
        let files = (0..).zip(&target.files).filter(|(index, _)| !with_ties || self.share.has(*index));
        let bounds = pass.key_conditions(&target.schema);
        let search = Search { table: target, files: files.collect(), bounds, is_wanted: Pass::is_affected };
        let found = Found { keys: (!with_ties).then(Vec::new), ..Found::default() };
        let (pass, Found { rows: outdated, keys }) = self.search(pass, search, found).await?;
        let updated = move |pass: &mut Pass| {
            let mut keys = keys.unwrap_or_default();
            keys.retain(|(_, key)| pass.sole_winner(*key).is_some());
            keys.sort_unstable();
            Ok((Positions::from_iter(keys.iter().map(|(position, _)| *position)), keys))
        };
        let (pass, (rows, keys)) = self.on_cpu(pass, updated).await?;
        let list = [Number::File, Number::Row].into_iter().chain(LINEAGE).map(number).collect();
        let (batches, origins) = self.read_cached(target, list, ScanScope::Rows(rows.clone())).await?;
        let replaced = Replaced { lineage: vec![None; pass.keys.len()], pass, rows, keys, origins };
        Ok((self.fold(batches, replaced, Replaced::add).await?, outdated))
    }
}
