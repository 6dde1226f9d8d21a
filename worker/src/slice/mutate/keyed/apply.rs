//! An incremental refresh: replaces the keyed table's rows for the keys that the stream affects.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::{Positions, ScanScope};
use stevedore_types::Result;

use super::arrivals::OutcomesByFile;
use super::columns::{integers, number};
use super::memory::reserve;
use super::output::OldLineage;
use super::pass::Pass;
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
    /// The values of [`LINEAGE`], by the number of the key.
    lineage: Vec<Option<[i64; 3]>>,
    origins: Arc<Origins>,
}

impl Replaced {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let rows = self.pass.rules.keyed(batch)?;
        let [origins, positions, added] = rows.rest else { return Err(missing("the lineage of its rows")) };
        let columns = [integers(origins)?, integers(positions)?, integers(added)?];
        let mut updated = self.pass.keys.find(&rows.keys)?;
        updated.retain(|(_, key)| self.pass.sole_winner(*key).is_some());
        self.rows.extend(updated.iter().map(|(row, _)| rows.position(*row)));
        for (row, key) in updated {
            self.lineage[key] = Some(columns.map(|column| column.value(row)));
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
            rows = self.write(rows, winners, OldLineage::Replaced(Arc::new(replaced)), &mut output).await?;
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
        let is_wanted = |file, _: &_| !with_ties || self.share.has(file);
        let scope = target.files_where(is_wanted, pass.key_conditions(&target.schema));
        let (pass, outdated) = self.search(pass, target, scope, Pass::is_affected).await?;
        let scope = ScanScope::Rows(if with_ties { Positions::default() } else { outdated.clone() });
        let (batches, origins) =
            self.read_cached(target, self.rules.select_keyed(LINEAGE.map(number)), scope).await?;
        let replaced =
            Replaced { lineage: vec![None; pass.keys.len()], pass, rows: Positions::default(), origins };
        Ok((self.fold(batches, replaced, Replaced::add).await?, outdated))
    }
}
