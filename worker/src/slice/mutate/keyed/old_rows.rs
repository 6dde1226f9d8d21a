//! A rebuild that keeps the lineage of rows, so that streams on the keyed table see only the rows that differ.
//!
//! Each winner takes the lineage of the old row with its key, and counts as updated unless their values have the same hash.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::ScanScope;
use stevedore_types::Result;
use stevedore_types::schema::TableSchema;

use super::columns::{Rules, integers, number};
use super::encoding::encode;
use super::key_index::KeyIndex;
use super::output::OldLineage;
use super::pass::{Pass, Tombstones};
use super::values::Values;
use super::warnings::unordered_rows_note;
use super::winners::reserve;
use super::{Keyed, Output};
use crate::slice::lineage::Lineage;
use crate::slice::missing;
use crate::slice::mutate::row_changes::RowChanges;

const LINEAGE: [Number; 4] = [Number::Origin, Number::OriginRow, Number::Added, Number::Updated];

#[derive(Clone, Copy)]
struct OldRow {
    origin: i64,
    position: i64,
    added: i64,
    updated: i64,
    hash: u64,
}

/// The keyed table's rows for the keys of one pass.
#[derive(Default)]
pub(super) struct OldRows {
    keys: KeyIndex,
    /// By the number of the key. Empty if no row was looked up.
    rows: Vec<Option<OldRow>>,
    origins: Arc<Origins>,
    hasher: RandomState,
}

impl OldRows {
    fn hashes(&self, values: &RecordBatch) -> Result<Vec<u64>> {
        let rows = encode(values.columns())?;
        Ok(rows.iter().map(|row| self.hasher.hash_one(row.data())).collect())
    }

    fn add(&mut self, rules: &Rules, values: &Values, batch: &RecordBatch) -> Result<()> {
        let rows = rules.keyed(batch)?;
        let [origins, positions, added, updated, ..] = rows.rest else {
            return Err(missing("the lineage of its rows"));
        };
        let columns = [integers(origins)?, integers(positions)?, integers(added)?, integers(updated)?];
        let hashes = self.hashes(&values.of(batch)?)?;
        for (row, key) in self.keys.find(&rows.keys)? {
            let [origin, position, added, updated] = columns.map(|column| column.value(row));
            self.rows[key] = Some(OldRow { origin, position, added, updated, hash: hashes[row] });
        }
        Ok(())
    }

    /// Appends the lineage and sources to winners.
    pub(super) fn with_lineage(
        &self,
        keys: &[ArrayRef],
        values: &RecordBatch,
        sources: ArrayRef,
    ) -> Result<RecordBatch> {
        let mut old: Vec<Option<OldRow>> = vec![None; values.num_rows()];
        if !self.rows.is_empty() {
            for (row, key) in self.keys.find(keys)? {
                old[row] = self.rows[key];
            }
        }
        let hashes = self.hashes(values)?;
        let unchanged = old.iter().zip(hashes).map(|(row, hash)| row.filter(|row| row.hash == hash));
        let lineage = Lineage {
            origins: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.origin))),
            positions: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.position))),
            added: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.added))),
            updated: Int64Array::from_iter(unchanged.map(|row| row.map(|row| row.updated))),
        };
        lineage.append_to(values, &self.origins, Some(sources))
    }
}

impl Keyed<'_> {
    /// Writes the winners of the slice's share of the change table, pass by pass.
    pub(super) async fn rebuild_with_lineage(
        &self,
        changes: RowChanges,
        mut output: Output<'_>,
    ) -> Result<RowChanges> {
        let mut rows = self.new_rows(changes, output.target, output.table).await?;
        let scope = self.changes.files_where(|index, _| self.share.has(index), Vec::new());
        let (mut batches, _) = self.read(&self.changes, self.rules.select_ranked(), scope).await?;
        loop {
            let (pass, is_last) = self.start_pass(&mut batches, Tombstones::Omit, Pass::add_own).await?;
            let (mut pass, winners) = self.finish_pass(pass).await?;
            if pass.has_unordered_rows && self.target.files.is_empty() {
                output.counters.scanned.add_notes([unordered_rows_note()]);
            }
            // These are positions in the change table, which the search of the keyed table must not skip.
            let own_rows = std::mem::take(&mut pass.own_rows);
            let old = match self.old_rows(pass, output.table).await {
                Ok(old) => old,
                Err(error) if error.is_transient() => return Err(error),
                // A rebuild also repairs a table whose files are lost or damaged.
                Err(error) => {
                    tracing::warn!(%error, "rows of a keyed table are rebuilt without their lineage");
                    OldRows::default()
                }
            };
            let old = OldLineage::Rebuilt(Arc::new(old));
            rows = self.write(rows, winners.within(&own_rows), old, &mut output).await?;
            self.pass_memory.free();
            if is_last {
                return Ok(rows.changes);
            }
        }
    }

    /// Finds none under WITH TIES, where a key does not identify a row.
    async fn old_rows(&self, mut pass: Pass, table: &TableSchema) -> Result<OldRows> {
        if self.rules.with_ties {
            return Ok(OldRows::default());
        }
        let target = &self.target;
        let scope = target.files_where(|_, _| true, pass.key_conditions(&target.schema));
        let (pass, found) = self.search(pass, target, scope, |_, _| true).await?;
        let count = pass.keys.len();
        reserve(&self.pass_memory, pass.bytes() + count * size_of::<Option<OldRow>>())?;
        let values = self.values(&target.schema, table)?;
        let list = self.rules.select_keyed(LINEAGE.map(number).into_iter().chain(values.list.clone()));
        let (batches, origins) = self.read(target, list, ScanScope::Rows(found)).await?;
        let old = OldRows { keys: pass.keys, rows: vec![None; count], origins, hasher: RandomState::new() };
        let add = |(old, rules, values): &mut (OldRows, Arc<Rules>, Values), batch: &RecordBatch| {
            old.add(rules, values, batch)
        };
        let (old, ..) = self.fold(batches, (old, pass.rules, values), add).await?;
        Ok(old)
    }
}
