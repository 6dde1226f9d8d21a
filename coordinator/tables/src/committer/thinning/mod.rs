//! Snapshot thinning: the retention policy from feature level 2. It does no I/O.
//!
//! A table with more commits than it may have snapshots keeps the newest, samples of the others for time travel, and those that
//! its streams need. A stream compares two snapshots, so it needs few of those between them.

use std::collections::HashSet;

use iceberg::TableUpdate;
use iceberg::spec::{SnapshotRef, TableMetadata};
use serde::Serialize;
use stevedore_iceberg::ancestry::{Ancestry, GAPS};
use stevedore_iceberg::row_lineage::is_explained;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::{Error, Result};

use super::history::{newest_first, sequence_of};
use super::options::{HOUR_MS, MIN_KEPT_SNAPSHOTS};
use super::timeline::{self, PERIODS, Period};
use super::{Moment, Retention};

/// The intervals between samples. Each divides the next, so the samples of one include those of all longer ones.
const INTERVALS_MS: [i64; 10] =
    [1_000, 10_000, 60_000, 600_000, HOUR_MS, 6 * HOUR_MS, DAY_MS, 4 * DAY_MS, 32 * DAY_MS, 256 * DAY_MS];
/// How many more snapshots a stream holds each time that its lag doubles.
const STOPS_PER_DOUBLING: i64 = 16;

impl Retention {
    /// The snapshots to expire. `offsets` are those of the table's streams.
    pub fn thinned(&self, metadata: &TableMetadata, moment: Moment, offsets: &[Option<i64>]) -> Vec<i64> {
        let snapshots = newest_first(metadata);
        let retained: Vec<i64> = snapshots
            .iter()
            .filter(|(index, _, replaced_ms)| {
                *index < self.at_least || *replaced_ms >= moment.now_ms - self.age_ms
            })
            .map(|(_, snapshot, _)| snapshot.snapshot_id())
            .collect();
        let mut kept = self.for_time_travel(metadata, &retained);
        kept.extend(self.for_streams(metadata, moment, offsets));
        kept.extend(metadata.current_snapshot_id());
        let unread = snapshots.iter().filter(|(_, _, replaced_ms)| *replaced_ms < moment.unread_ms);
        let expired = unread.map(|(_, snapshot, _)| snapshot.snapshot_id()).filter(|id| !kept.contains(id));
        self.consecutive().unreferenced(metadata, moment.now_ms, expired.collect())
    }

    /// The part of the history that is never thinned.
    pub fn consecutive(&self) -> Self {
        Self { at_most: self.at_most.div_ceil(2).max(self.at_least).min(self.at_most), ..*self }
    }

    /// Whether a stream's read may end at a snapshot, when the current one has the sequence number `head`.
    ///
    /// That snapshot becomes the stream's offset, so it must not expire during the read. As `head` grows, a snapshot can only
    /// cease to be a stop. It is therefore enough to keep the stops of the oldest version that may have a reader.
    pub fn is_stream_stop(&self, snapshot: &SnapshotRef, head: i64) -> bool {
        let distance = head.saturating_sub(snapshot.sequence_number());
        distance < self.at_most.max(MIN_KEPT_SNAPSHOTS) as i64
            || snapshot.sequence_number().trailing_zeros() >= (distance / STOPS_PER_DOUBLING).ilog2()
    }

    /// Selects up to `at_most` of the snapshots in the retention period, which are given newest first.
    fn for_time_travel(&self, metadata: &TableMetadata, retained: &[i64]) -> HashSet<i64> {
        let consecutive = self.consecutive().at_most;
        let older: HashSet<&i64> = retained.iter().skip(consecutive).collect();
        let mut periods = timeline::periods(metadata);
        periods.retain(|period| older.contains(&period.snapshot));
        let mut kept = samples(&periods, self.at_most - consecutive);
        for id in retained {
            if kept.len() < self.at_most {
                kept.insert(*id);
            }
        }
        kept
    }

    /// The offsets of streams, and after them the stops and both sides of each commit without row lineage.
    pub fn for_streams(&self, metadata: &TableMetadata, moment: Moment, offsets: &[Option<i64>]) -> Vec<i64> {
        let snapshots = newest_first(metadata);
        let from = offsets.iter().filter_map(|offset| sequence_of(metadata, *offset)).min();
        let read = snapshots.iter().filter(|(_, _, replaced_ms)| *replaced_ms >= moment.unread_ms);
        let read = read.map(|(_, snapshot, _)| *snapshot).chain(metadata.current_snapshot());
        let head = read.map(|snapshot| snapshot.sequence_number()).min();
        let (Some(from), Some(head)) = (from, head) else { return Vec::new() };
        let mut kept = Vec::new();
        for (index, snapshot, replaced_ms) in &snapshots {
            if snapshot.sequence_number() < from || *replaced_ms < moment.now_ms - self.held_ms() {
                continue;
            }
            let id = snapshot.snapshot_id();
            if offsets.contains(&Some(id)) || self.is_stream_stop(snapshot, head) {
                kept.push(id);
            }
            if !is_explained(snapshot) && snapshot.sequence_number() > from && *index < self.held() {
                kept.push(id);
                kept.extend(snapshot.parent_snapshot_id());
            }
        }
        kept
    }
}

/// Selects up to `budget` snapshots: the oldest, and those that were current at multiples of an interval.
///
/// Half of the budget covers all periods, at the shortest interval for which it suffices. Each shorter interval gets half of the
/// rest, for its newest samples.
fn samples(periods: &[Period], budget: usize) -> HashSet<i64> {
    let at_multiples = |interval_ms: i64| {
        let last_before = move |time_ms: UnixMillis| time_ms.saturating_sub(1).div_euclid(interval_ms);
        periods.iter().rev().filter(move |period| last_before(period.from_ms) < last_before(period.until_ms))
    };
    let mut quota = budget / 2;
    let longest = INTERVALS_MS.iter().position(|interval_ms| at_multiples(*interval_ms).count() <= quota);
    let mut samples: Vec<&Period> = periods.iter().take(budget.min(1)).collect();
    for interval_ms in INTERVALS_MS[..longest.map_or(INTERVALS_MS.len(), |index| index + 1)].iter().rev() {
        samples.extend(at_multiples(*interval_ms).take(quota));
        quota /= 2;
    }
    samples.into_iter().map(|period| period.snapshot).collect()
}

/// The updates that preserve the ancestry and the periods of the snapshots that remain when these expire.
pub fn record_gaps(metadata: &TableMetadata, expired: &[i64]) -> Result<[TableUpdate; 2]> {
    let expired: HashSet<i64> = expired.iter().copied().collect();
    Ok([
        property(GAPS, &Ancestry::of(metadata).gaps_without(&expired))?,
        property(PERIODS, &timeline::unlogged_without(metadata, &expired))?,
    ])
}

/// Sets a table property to a value as JSON, or removes it if the value is empty.
fn property<T: Serialize + Default + PartialEq>(name: &str, value: &T) -> Result<TableUpdate> {
    if *value == T::default() {
        return Ok(TableUpdate::RemoveProperties { removals: vec![name.to_owned()] });
    }
    let json = serde_json::to_string(value).map_err(|e| Error::internal(format!("encoding {name}: {e}")))?;
    Ok(TableUpdate::SetProperties { updates: [(name.to_owned(), json)].into() })
}

#[cfg(test)]
mod tests;
