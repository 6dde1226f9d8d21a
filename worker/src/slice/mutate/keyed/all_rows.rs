//! The scans of a follower's change table. They read only the lineage of rows, which most files do not even store.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::positions::{Position, Positions};
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::Result;

use super::Keyed;
use super::columns::{integers, number};
use super::memory::reserve;
use super::pass::Pass;
use crate::slice::missing;

fn add_inserted(found: &mut Positions, batch: &RecordBatch, after: i64) -> Result<()> {
    let [files, rows, added] = batch.columns() else { return Err(missing("the lineage of its rows")) };
    let (files, rows, added) = (integers(files)?.values(), integers(rows)?.values(), integers(added)?);
    let (Some(&file), Some(&first), Some(&last)) = (files.first(), rows.first(), rows.last()) else {
        return Ok(());
    };
    let is_one_run = files.iter().all(|other| *other == file) && rows.iter().copied().eq(first..=last);
    if is_one_run && arrow::compute::min(added).is_some_and(|least| least > after) {
        found.insert_rows(file as u32, first.cast_unsigned()..last.cast_unsigned() + 1);
        return Ok(());
    }
    let inserted = (0..rows.len()).filter(|row| added.value(*row) > after);
    found.extend(inserted.map(|row| Position::new(files[row] as u32, rows[row].cast_unsigned())));
    Ok(())
}

fn add_origins(found: &mut HashSet<(i64, i64)>, batch: &RecordBatch) -> Result<()> {
    let [files, origins] = batch.columns() else { return Err(missing("the lineage of its rows")) };
    let mut previous = None;
    for pair in integers(files)?.values().iter().copied().zip(integers(origins)?.values().iter().copied()) {
        if previous.replace(pair) != Some(pair) {
            found.insert(pair);
        }
    }
    Ok(())
}

impl Keyed<'_> {
    /// The rows in the slice's share that were inserted after a data sequence number, or else all of them. A compaction may
    /// have put such rows together with older ones.
    pub(super) async fn rows_inserted_after(&self, sequence: Option<i64>) -> Result<Positions> {
        let after = sequence.unwrap_or(i64::MIN);
        let is_new = |index, file: &DataFileInfo| self.share.has(index) && file.file.sequence > after;
        let list = [Number::File, Number::Row, Number::Added].map(number).to_vec();
        let (batches, _) =
            self.read(&self.changes, list, self.changes.files_where(is_new, Vec::new())).await?;
        let add = move |found: &mut Positions, batch: &RecordBatch| add_inserted(found, batch, after);
        let found = self.fold(batches, Positions::default(), add).await?;
        reserve(&self.result_memory, found.bytes())?;
        Ok(found)
    }

    /// For a follower, the files that have a key of the pass. No statistics describe origins, but comparing their numbers is
    /// much faster than comparing their keys.
    pub(super) async fn files_with_origins(&self, pass: &Pass) -> Result<Option<HashSet<u32>>> {
        if !self.rules.follows_all_rows {
            return Ok(None);
        }
        let list = [Number::File, Number::Origin].map(number).to_vec();
        let (batches, origins) =
            self.read(&self.changes, list, self.changes.files_where(|_, _| true, Vec::new())).await?;
        let pairs = Vec::from_iter(self.fold(batches, HashSet::new(), add_origins).await?);
        let keys = pairs.iter().map(|(_, origin)| origins.key(*origin).unwrap_or_default());
        let keys: ArrayRef = Arc::new(StringArray::from_iter_values(keys));
        Ok(Some(pass.keys.find(&[keys])?.into_iter().map(|(pair, _)| pairs[pair].0 as u32).collect()))
    }
}
