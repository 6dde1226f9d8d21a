//! The status of a stream: the snapshots after its offset and how much they changed, or why that cannot be determined.
//!
//! Everything is derived from the table's metadata alone.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema};
use iceberg::spec::{Operation, SnapshotRef, TableMetadata};
use stevedore_iceberg::ancestry::{Ancestry, Step};
use stevedore_iceberg::row_lineage;
use stevedore_state::catalog::{self, Table};
use stevedore_state::streams::Stream;
use stevedore_state::transactions;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::Retention;
use stevedore_types::ids::TransactionId;
use stevedore_types::quote::table_name;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::History;

pub(super) const TABLE_DROPPED: &str = "its table was dropped or replaced";

/// The columns of a stream on a table.
pub(crate) fn with_change_columns(table: &TableSchema) -> Schema {
    let mut fields = table.to_arrow().fields().to_vec();
    let types = [DataType::Utf8, DataType::Boolean, DataType::Utf8];
    let more = stevedore_types::schema::CHANGE_COLUMNS.into_iter().zip(types);
    fields.extend(more.map(|(name, ty)| Arc::new(Field::new(name, ty, true))));
    Schema::new(fields)
}

/// The rows and files that a snapshot changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Lag {
    pub(crate) snapshots: u64,
    pub(crate) files: u64,
    pub(crate) rows: u64,
}

impl Lag {
    /// The changes that a step contributes to a stream.
    fn of(step: &Step, append_only: bool) -> Self {
        let changes = step.changes();
        let (files, rows) = match append_only {
            true => (changes.added_files, changes.inserted_rows),
            false => (changes.changed_files, changes.changed_rows),
        };
        Self { snapshots: changes.snapshots, files, rows }
    }

    /// The rows and files that a snapshot inherited from earlier ones.
    fn taken_over(snapshot: &SnapshotRef) -> Self {
        let summary = &snapshot.summary().additional_properties;
        let number = |key: &str| summary.get(key).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let rest =
            |what: &str| number(&format!("total-{what}")).saturating_sub(number(&format!("added-{what}")));
        Self { snapshots: 0, files: rest("data-files"), rows: rest("records") }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            snapshots: self.snapshots.saturating_add(other.snapshots),
            files: self.files.saturating_add(other.files),
            rows: self.rows.saturating_add(other.rows),
        }
    }
}

/// The snapshots after one snapshot up to another, oldest first, or the reason why their changes cannot be determined.
pub(crate) fn between(
    metadata: &TableMetadata,
    from: Option<i64>,
    to: Option<i64>,
    append_only: bool,
) -> std::result::Result<Vec<Step>, String> {
    row_lineage::explained_ranges(metadata, (from.unwrap_or(0), to.unwrap_or(0)), append_only)
        .map_err(|why| why.to_string())?;
    let mut steps: Vec<Step> = Ancestry::of(metadata)
        .steps_to(to)
        .take_while(|step| Some(step.snapshot.snapshot_id()) != from)
        .collect();
    steps.reverse();
    Ok(steps)
}

/// The snapshot up to which a stream is read: the newest, or the last one within `max` rows that thinning will not remove.
///
/// Another engine's compaction gives rows new identities, so changes before it cannot be combined with updates and deletes after
/// it. Those are left for the next read.
pub(crate) fn read_up_to(
    behind: &[Step],
    retention: Retention,
    from: Option<i64>,
    append_only: bool,
    max: Option<u64>,
) -> Option<i64> {
    let mut rows = 0_u64;
    let mut to = from;
    let (mut has_changes, mut has_new_identities) = (false, false);
    let head = behind.last().map_or(0, |step| step.snapshot.sequence_number());
    for step in behind {
        if step.changes().removes_rows && has_new_identities && from.is_some() && !append_only {
            break;
        }
        let is_compaction = step.snapshot.summary().operation == Operation::Replace;
        let changes_identities = is_compaction && !row_lineage::is_explained(&step.snapshot);
        has_changes |= !is_compaction || step.gap.snapshots > 0;
        has_new_identities |= has_changes && changes_identities;
        rows = rows.saturating_add(Lag::of(step, append_only).rows);
        if to != from && max.is_some_and(|max| rows > max) {
            break;
        }
        if changes_identities || retention.is_stream_stop(&step.snapshot, head) {
            to = Some(step.snapshot.snapshot_id());
        }
    }
    to
}

/// The error for a stream whose changes cannot be determined.
pub(crate) fn unreadable(database: &str, name: &str, why: &str) -> Error {
    let stream = table_name(database, name);
    Error::conflict(format!("stream '{database}.{name}' cannot be read: {why}"))
        .about(name)
        .hint(format!("CREATE OR REPLACE STREAM {stream} … recreates it from a point that you choose"))
}

/// A stream and its pending changes.
pub(crate) struct StreamStatus {
    pub(crate) stream: Stream,
    pub(crate) table: Option<Table>,
    pub(crate) metadata: Option<Arc<TableMetadata>>,
    /// The snapshots after its offset, oldest first, or the reason why it cannot be read.
    pub(crate) behind: std::result::Result<Vec<Step>, String>,
}

impl StreamStatus {
    pub(crate) fn lag(&self) -> Lag {
        let of = |step| Lag::of(step, self.stream.append_only);
        let lag = self.behind.iter().flatten().map(of).fold(Lag::default(), Lag::plus);
        // For a stream that started before the first row, rows from expired snapshots are new too.
        let oldest = self.behind.iter().flatten().next().filter(|_| self.stream.offset.is_none());
        oldest.map_or(lag, |oldest| lag.plus(Lag::taken_over(&oldest.snapshot)))
    }

    /// When the first change that the stream shows was committed.
    pub(crate) fn oldest_change_ms(&self) -> Option<i64> {
        let steps = self.behind.as_ref().ok().filter(|_| self.lag().rows > 0)?;
        let first = steps.iter().find(|step| Lag::of(step, self.stream.append_only).rows > 0);
        first.or(steps.first()).map(|step| step.snapshot.timestamp_ms())
    }
}

impl History {
    /// Within a transaction, a stream ends where the transaction began and excludes the transaction's changes. Their position
    /// in the table's history is known only after the commit.
    pub(crate) async fn status_of_stream(
        &self,
        view: &dyn ReadView,
        stream: Stream,
        transaction: Option<TransactionId>,
    ) -> Result<StreamStatus> {
        let table = catalog::table_by_id(view, stream.table)?;
        let Some(table) = table.filter(|table| table.dropped_on_ms.is_none()) else {
            return Ok(StreamStatus {
                stream,
                table: None,
                metadata: None,
                behind: Err(TABLE_DROPPED.to_owned()),
            });
        };
        let transaction = transaction.map(|id| transactions::transaction(view, id)).transpose()?.flatten();
        let table = match transaction {
            Some(transaction) => transactions::version_at_begin(view, &transaction, table)?,
            None => table,
        };
        let metadata = self.committer.load(&table.metadata_location).await?;
        let behind = between(&metadata, stream.offset, table.snapshot_id, stream.append_only);
        Ok(StreamStatus { stream, table: Some(table), metadata: Some(metadata), behind })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::HashMap;

    use iceberg::spec::{Snapshot, Summary};
    use stevedore_iceberg::ancestry::{Changes, INSERTED_ROWS};
    use stevedore_tables::committer::options::retention;

    use super::*;

    fn snapshot(id: i64, operation: Operation, numbers: &[(&str, u64)]) -> Step {
        let additional_properties: HashMap<String, String> =
            numbers.iter().map(|(name, number)| ((*name).to_owned(), number.to_string())).collect();
        let summary = Summary { operation, additional_properties };
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_sequence_number(id)
            .with_timestamp_ms(id)
            .with_manifest_list(format!("{id}.avro"))
            .with_summary(summary);
        Step { snapshot: Arc::new(snapshot.build()), previous: None, gap: Changes::default() }
    }

    fn appended(id: i64, rows: u64) -> Step {
        snapshot(id, Operation::Append, &[("added-records", rows), ("added-data-files", 1)])
    }

    fn read_up_to(behind: &[Step], from: Option<i64>, append_only: bool, max: Option<u64>) -> Option<i64> {
        super::read_up_to(behind, retention(&[].into()), from, append_only, max)
    }

    #[test]
    fn a_read_far_behind_ends_only_at_snapshots_that_thinning_keeps() {
        let behind: Vec<Step> = (2..=1_000).map(|id| appended(id, 1)).collect();
        assert_eq!(
            [1, 70, 600].map(|max| read_up_to(&behind, Some(1), true, Some(max))),
            [32, 64, 601].map(Some)
        );
        let gap = Changes { snapshots: 900, removes_rows: true, ..Changes::default() };
        let behind = [appended(2, 1), snapshot(3, Operation::Replace, &[]), Step { gap, ..appended(904, 1) }];
        assert_eq!(read_up_to(&behind, Some(1), false, None), Some(3));
    }

    #[test]
    fn a_read_ends_before_an_update_that_follows_another_engines_compaction() {
        let (compacted, updated) =
            (snapshot(3, Operation::Replace, &[]), snapshot(5, Operation::Overwrite, &[]));
        let behind = [appended(2, 1), compacted, appended(4, 1), updated];
        assert_eq!(read_up_to(&behind, Some(1), false, None), Some(4));
        assert_eq!(read_up_to(&behind, Some(1), true, None), Some(5));
        assert_eq!(read_up_to(&behind[1..], Some(2), false, None), Some(5));
    }

    #[test]
    fn a_stream_is_read_up_to_the_last_commit_within_the_limit_and_one_at_least() {
        let behind = [appended(2, 10), appended(3, 10), appended(4, 10)];
        let up_to = |max| read_up_to(&behind, Some(1), false, max);
        assert_eq!(up_to(None), Some(4));
        assert_eq!(up_to(Some(25)), Some(3));
        assert_eq!(up_to(Some(20)), Some(3));
        assert_eq!(up_to(Some(5)), Some(2));
        assert_eq!(read_up_to(&[], Some(1), false, Some(5)), Some(1));
    }

    #[test]
    fn a_stream_lags_by_what_commits_changed_and_not_by_compactions() {
        let changed = snapshot(
            2,
            Operation::Overwrite,
            &[
                ("added-records", 8),
                ("deleted-records", 5),
                ("added-data-files", 1),
                ("deleted-data-files", 2),
                (INSERTED_ROWS, 3),
            ],
        );
        assert_eq!(Lag::of(&changed, false), Lag { snapshots: 1, files: 3, rows: 13 });
        assert_eq!(Lag::of(&changed, true), Lag { snapshots: 1, files: 1, rows: 3 });
        let compacted = snapshot(3, Operation::Replace, &[("added-records", 8), ("deleted-records", 8)]);
        assert_eq!(Lag::of(&compacted, false), Lag { snapshots: 1, files: 0, rows: 0 });
    }
}
