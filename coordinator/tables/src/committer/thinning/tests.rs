#![allow(clippy::unwrap_used)]
//! Simulates days of commits and expiry on table metadata.

use iceberg::spec::Operation::{self, Append, Delete, Overwrite, Replace};
use serde_json::{Value, json};
use stevedore_iceberg::row_lineage::{LineageGap, explained_ranges};

use super::*;
use crate::committer::options::retention;
use crate::committer::pending::apply_updates;

/// Midnight.
const START_MS: i64 = 19_000 * DAY_MS;

/// Snapshot n has the sequence number n, adds a row, and is committed n intervals after the start.
struct Table {
    metadata: TableMetadata,
    retention: Retention,
    interval_ms: i64,
}

impl Table {
    fn new(interval_ms: i64) -> Self {
        let json = json!({
            "format-version": 2, "table-uuid": uuid::Uuid::nil(), "location": "/t", "last-sequence-number": 0,
            "last-updated-ms": START_MS, "last-column-id": 0, "last-partition-id": 999,
            "current-schema-id": 0, "schemas": [{"schema-id": 0, "type": "struct", "fields": []}],
            "default-spec-id": 0, "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-sort-order-id": 0, "sort-orders": [{"order-id": 0, "fields": []}],
        });
        Self {
            metadata: serde_json::from_value(json).unwrap(),
            retention: retention(&[].into()),
            interval_ms,
        }
    }

    fn head(&self) -> i64 {
        self.metadata.last_sequence_number()
    }

    fn time_of(&self, id: i64) -> UnixMillis {
        START_MS + id * self.interval_ms
    }

    /// Edits the JSON, since the library's builder takes one pass over the history for each commit.
    fn commit(&mut self, operation: Operation, count: i64) {
        let mut json = serde_json::to_value(&self.metadata).unwrap();
        let mut push = |list: &str, item: Value| match json[list].as_array_mut() {
            Some(items) => items.push(item),
            None => json[list] = json!([item]),
        };
        let head = self.head() + count;
        for id in self.head() + 1..=head {
            let snapshot = json!({
                "snapshot-id": id, "parent-snapshot-id": (id > 1).then_some(id - 1), "sequence-number": id,
                "timestamp-ms": self.time_of(id), "manifest-list": "",
                "summary": {"operation": operation, "added-records": "1"},
            });
            push("snapshots", snapshot);
            push("snapshot-log", json!({"snapshot-id": id, "timestamp-ms": self.time_of(id)}));
        }
        json["refs"] = json!({"main": {"snapshot-id": head, "type": "branch"}});
        json["current-snapshot-id"] = head.into();
        json["last-sequence-number"] = head.into();
        json["last-updated-ms"] = self.time_of(head).into();
        self.metadata = serde_json::from_value(json).unwrap();
    }

    fn remove(&mut self, snapshot_ids: Vec<i64>) {
        let mut updates = record_gaps(&self.metadata, &snapshot_ids).unwrap().to_vec();
        updates.push(TableUpdate::RemoveSnapshots { snapshot_ids });
        self.metadata = apply_updates(&self.metadata, None, &updates).unwrap().metadata;
    }

    /// Expires snapshots while the oldest reader has the snapshot `read`.
    fn thin(&mut self, read: i64, offsets: &[Option<i64>]) {
        let moment = Moment { now_ms: self.time_of(self.head()), unread_ms: self.time_of(read) + 1 };
        self.remove(self.retention.thinned(&self.metadata, moment, offsets));
    }

    /// Appends and thins for some time. Returns the largest number of snapshots that remained.
    fn run(&mut self, duration_ms: i64, offsets: &[Option<i64>]) -> usize {
        const BATCH: i64 = 720;
        let rounds = duration_ms / self.interval_ms / BATCH;
        let round = |_| {
            self.commit(Append, BATCH);
            self.thin(self.head(), offsets);
            self.metadata.snapshots().len()
        };
        (0..rounds).map(round).max().unwrap()
    }

    fn has(&self, id: i64) -> bool {
        self.metadata.snapshot_by_id(id).is_some()
    }

    fn ranges(&self, from: i64, only_inserts: bool) -> Result<Vec<(i64, i64)>, LineageGap> {
        explained_ranges(&self.metadata, (from, self.head()), only_inserts)
    }
}

#[test]
fn a_week_of_commits_leaves_round_times_of_the_whole_retention_period() {
    let mut table = Table::new(13_000);
    assert_eq!(table.run(7 * DAY_MS, &[]), 500);
    let (now_ms, periods) = (table.time_of(table.head()), timeline::periods(&table.metadata));
    assert_eq!(periods.len(), 500);
    for period in &periods[..499] {
        let expected = (table.time_of(period.snapshot), table.time_of(period.snapshot + 1));
        assert_eq!((period.from_ms, period.until_ms), expected);
    }
    for (interval_ms, count) in [(HOUR_MS, 120), (600_000, 60), (60_000, 80)] {
        for time_ms in (0..count).map(|back| (now_ms / interval_ms - back) * interval_ms) {
            assert!(table.has((time_ms - START_MS) / table.interval_ms), "{} ms ago", now_ms - time_ms);
        }
    }
    assert!((0..250).all(|back| table.has(table.head() - back)));
    assert_eq!((now_ms - periods[0].from_ms) / HOUR_MS, 120);
}

#[test]
fn streams_that_lag_by_a_day_hold_few_snapshots_and_know_their_lag() {
    let mut table = Table::new(3_000);
    assert!(table.run(DAY_MS, &[Some(7), Some(333)]) < 800);
    for offset in [7, 333] {
        assert_eq!(table.ranges(offset, false), Ok(vec![(offset, table.head())]));
        assert!(
            table.time_of(table.head())
                <= table.retention.nearly_lost_after_ms(&table.metadata, Some(offset))
        );
        let ancestry = Ancestry::of(&table.metadata);
        let steps =
            ancestry.steps_to(Some(table.head())).take_while(|step| step.snapshot.snapshot_id() != offset);
        let rows: Vec<u64> = steps.map(|step| step.changes().inserted_rows).collect();
        let lag = (table.head() - offset).unsigned_abs();
        assert_eq!(rows.iter().sum::<u64>(), lag);
        assert!(rows.iter().all(|rows| *rows <= lag / 16));
    }
    table.thin(table.head(), &[]);
    assert_eq!(table.metadata.snapshots().len(), 500);
}

#[test]
fn an_abandoned_stream_holds_nothing_after_ten_retention_periods() {
    let mut table = Table::new(600_000);
    table.run(50 * DAY_MS, &[Some(7)]);
    assert!(table.ranges(7, false).is_ok());
    table.run(5 * DAY_MS, &[Some(7)]);
    assert_eq!(table.ranges(7, false), Err(LineageGap::FromGone(7)));
}

#[test]
fn the_end_of_a_running_read_does_not_expire() {
    let mut table = Table::new(1_000);
    table.commit(Append, 2_000);
    let stops = table.metadata.snapshots().filter(|snapshot| table.retention.is_stream_stop(snapshot, 2_000));
    let stops: Vec<i64> = stops.map(|snapshot| snapshot.snapshot_id()).collect();
    table.commit(Append, 1_000);
    for oldest_read in [1_200, 2_000] {
        table.thin(oldest_read, &[Some(1)]);
        assert!(stops.iter().all(|id| table.has(*id)));
    }
    table.thin(3_000, &[Some(1)]);
    assert!(!stops.iter().all(|id| table.has(*id)));
}

#[test]
fn thinning_does_not_change_how_streams_see_commits_without_lineage() {
    for operation in [Replace, Delete, Overwrite] {
        let mut table = Table::new(1_000);
        table.commit(Append, 102);
        table.commit(operation, 1);
        table.commit(Append, 1_000);
        let ranges = |table: &Table| [true, false].map(|only_inserts| table.ranges(1, only_inserts));
        let before = ranges(&table);
        table.thin(table.head(), &[Some(1)]);
        assert!(!table.has(101));
        assert_eq!(ranges(&table), before);
        // Without a stream, they expire. One that is created later must not read across them.
        table.remove(vec![102]);
        assert!(table.ranges(1, false).is_err());
        table.remove(vec![103]);
        assert!(ranges(&table).iter().all(Result::is_err));
    }
}

#[test]
fn a_table_within_its_limit_is_not_thinned_and_a_small_limit_keeps_only_the_newest() {
    let mut table = Table::new(1_000);
    table.commit(Append, 500);
    table.thin(500, &[]);
    assert_eq!(table.metadata.history().len(), 500);
    table.run(HOUR_MS / 5, &[]);
    assert_eq!(table.metadata.properties().len(), 2);
    table.retention = Retention { at_least: 10, at_most: 10, ..table.retention };
    table.thin(table.head(), &[]);
    assert_eq!((table.metadata.history().len(), table.metadata.snapshots().len()), (10, 10));
    assert!(table.metadata.properties().is_empty());
}
