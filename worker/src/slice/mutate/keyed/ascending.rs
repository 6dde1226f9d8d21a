//! A fast path for rebuilds. If the keys ascend in each batch and no two batches overlap, as in an export in key order, then
//! every key has one change, which wins.

use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use futures::TryStreamExt;
use stevedore_query::planning::optimizer::optimizes_scans;
use stevedore_query::scans::positions::{Positions, ScanScope};
use stevedore_types::Result;

use super::Keyed;
use super::bounds::Bounds;
use super::columns::Rules;
use super::encoding::encode;
use super::memory::reserve;
use crate::slice::missing;

/// The first and the last key of a batch, encoded.
type KeyRange = [Box<[u8]>; 2];

struct Ascending {
    rules: Arc<Rules>,
    ranges: Vec<KeyRange>,
    range_bytes: usize,
    bounds: Vec<Bounds>,
    /// The rows that are not deletes.
    rows: Positions,
}

impl Ascending {
    /// Returns whether the keys of the batch ascend.
    fn add(&mut self, batch: &RecordBatch) -> Result<bool> {
        let Some(last) = batch.num_rows().checked_sub(1) else { return Ok(true) };
        let rows = self.rules.keyed(batch)?;
        let keys = encode(&rows.keys)?;
        if !keys.iter().is_sorted_by(|key, next| key < next) {
            return Ok(false);
        }
        let range: KeyRange = [0, last].map(|row| keys.row(row).data().into());
        self.range_bytes += size_of::<KeyRange>() + range[0].len() + range[1].len();
        self.ranges.push(range);
        self.bounds.iter_mut().zip(&rows.keys).try_for_each(|(bounds, values)| bounds.extend(values))?;
        let deletes = rows.rest.first().and_then(|flags| flags.as_boolean_opt());
        let deletes = deletes.ok_or_else(|| missing("the deletes among its rows"))?;
        self.rows.extend((0..=last).filter(|row| !deletes.value(*row)).map(|row| rows.position(row)));
        Ok(true)
    }

    fn has_overlaps(&mut self) -> bool {
        self.ranges.sort_unstable();
        !self.ranges.is_sorted_by(|[_, last], [first, _]| last < first)
    }
}

impl Keyed<'_> {
    /// The winners in the slice's share of the change table. `None` if a key may have several changes.
    pub(super) async fn winners_if_ascending(&self) -> Result<Option<Positions>> {
        if !optimizes_scans(&self.query.settings) {
            return Ok(None);
        }
        let seen = Ascending {
            rules: Arc::clone(&self.rules),
            ranges: Vec::new(),
            range_bytes: 0,
            bounds: self.rules.keys.iter().map(Bounds::new).collect::<Result<_>>()?,
            rows: Positions::default(),
        };
        let own = self.changes.files_where(|file, _| self.share.has(file), Vec::new());
        let Some(mut seen) = self.scan_ascending(seen, own).await? else { return Ok(None) };
        let winners = std::mem::take(&mut seen.rows);
        if winners.is_empty() {
            return Ok(Some(winners));
        }
        reserve(&self.result_memory, winners.bytes())?;
        let bounds = seen.bounds.iter_mut().filter_map(|bounds| bounds.conditions(&self.changes.schema));
        let others = self.changes.files_where(|file, _| !self.share.has(file), bounds.flatten().collect());
        Ok(self.scan_ascending(seen, others).await?.map(|_| winners))
    }

    async fn scan_ascending(&self, mut seen: Ascending, scope: ScanScope) -> Result<Option<Ascending>> {
        let (mut batches, _) = self.read(&self.changes, self.rules.select_deletes(), scope).await?;
        while let Some(batch) = batches.try_next().await? {
            let ascends;
            (seen, ascends) = self.on_cpu(seen, move |seen| seen.add(&batch)).await?;
            if !ascends || seen.range_bytes > self.own_memory() {
                return Ok(None);
            }
            reserve(&self.pass_memory, seen.range_bytes)?;
        }
        let (seen, overlaps) = self.on_cpu(seen, |seen| Ok(seen.has_overlaps())).await?;
        Ok((!overlaps).then_some(seen))
    }
}
