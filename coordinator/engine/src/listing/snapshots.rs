//! The snapshots of a table: `system.snapshots('t')`.

use arrow::array::RecordBatch;
use iceberg::spec::{Snapshot, TableMetadata};
use stevedore_bind::columns::system::SNAPSHOTS;
use stevedore_bind::results::Value;
use stevedore_bind::rows::{MAX_ROWS, RowBuffer};
use stevedore_iceberg::position_deletes::{live_rows, removed_rows};
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_parser::ast::ObjectRef;
use stevedore_tables::committer::{EXTERNAL_JOB_IDS, JOB_IDS};
use stevedore_types::quote::literal;
use stevedore_types::{Error, Result};

fn row_of(metadata: &TableMetadata, snapshot: &Snapshot) -> Vec<Value> {
    let summary = snapshot.summary();
    let text = |key: &str| summary.additional_properties.get(key).cloned();
    let total = |key: &str| text(key).and_then(|number| number.parse::<u64>().ok());
    // A summary omits counts that did not change.
    let change =
        |key: &str| -> Value { text(key).map_or(Some(0), |number| number.parse::<u64>().ok()).into() };
    vec![
        snapshot.snapshot_id().to_string().into(),
        snapshot.parent_snapshot_id().map(|id| id.to_string()).into(),
        snapshot.timestamp_ms().into(),
        summary.operation.as_str().into(),
        total("total-records")
            .map(|records| live_rows(records, total("total-position-deletes").unwrap_or(0)))
            .into(),
        total("total-data-files").into(),
        total("total-files-size").into(),
        change("added-records"),
        removed_rows(summary).into(),
        change("added-data-files"),
        change("deleted-data-files"),
        [JOB_ID, JOB_IDS, EXTERNAL_JOB_IDS].into_iter().find_map(text).into(),
        (metadata.current_snapshot_id() == Some(snapshot.snapshot_id())).into(),
        snapshot.manifest_list().into(),
    ]
}

/// The rows of `system.snapshots`: all of them, or the newest `limit`.
pub(crate) fn rows(
    metadata: &TableMetadata,
    table: &ObjectRef,
    limit: Option<u64>,
) -> Result<Vec<RecordBatch>> {
    let mut snapshots: Vec<&Snapshot> = metadata.snapshots().map(AsRef::as_ref).collect();
    snapshots
        .sort_by_key(|snapshot| std::cmp::Reverse((snapshot.sequence_number(), snapshot.timestamp_ms())));
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let mut rows = RowBuffer::new(SNAPSHOTS, MAX_ROWS);
    for snapshot in snapshots.into_iter().take(limit) {
        if !rows.push(row_of(metadata, snapshot))? {
            return Err(Error::exhausted(format!(
                "table '{}' has more snapshots than one statement may read",
                table.name
            ))
            .hint(format!(
                "read the newest: system.snapshots({}, result_limit => 1000)",
                literal(&table.in_sql())
            )));
        }
    }
    rows.finish()
}
