//! Finds out what other engines have done to an external keyed table since its last refresh.
//!
//! Each refresh describes itself in a table property, in the commit of its rows. So the description stays true if the catalog or
//! the cluster is restored, or RESOLVE JOB states the wrong outcome.

use iceberg::TableUpdate;
use iceberg::spec::{Operation, Summary, TableMetadata};
use serde::{Deserialize, Serialize};
use stevedore_types::{Error, Result};

use crate::committer::PendingCommit;

/// Another cluster's catalog accepts this prefix.
const PROPERTY: &str = "stevedore.commit.refresh";

/// Whether a table still has the rows of an earlier version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drift {
    None,
    /// Rows were added or removed, or the table was rolled back.
    RowsChanged,
    /// The metadata does not prove either.
    Unknown,
}

impl Drift {
    /// Compares the table with a snapshot, or with its state before the first one.
    pub fn since(table: &TableMetadata, snapshot: Option<i64>) -> Self {
        let mut next = table.current_snapshot_id();
        if next.is_none() && snapshot.is_some() {
            return Self::RowsChanged;
        }
        // Damaged metadata could contain a cycle.
        for _ in 0..=table.snapshots().len() {
            if next == snapshot {
                return Self::None;
            }
            match next.and_then(|id| table.snapshot_by_id(id)) {
                Some(later) if keeps_rows(later.summary()) => next = later.parent_snapshot_id(),
                Some(_) => return Self::RowsChanged,
                None => break,
            }
        }
        Self::Unknown
    }
}

/// True of a compaction, of an empty append such as a fence, and of Spark's DELETE or UPDATE that matches no row.
fn keeps_rows(summary: &Summary) -> bool {
    let count = |key: &str| summary.additional_properties.get(key);
    match summary.operation {
        Operation::Replace => true,
        // Some engines omit all counts.
        Operation::Append => {
            count("total-records").is_some() && count("added-records").is_none_or(|added| added == "0")
        }
        Operation::Overwrite | Operation::Delete => {
            let is_change =
                |key: &str| ["added-", "deleted-", "removed-"].iter().any(|prefix| key.starts_with(prefix));
            count("changed-partition-count").is_some_and(|partitions| partitions == "0")
                && summary.additional_properties.iter().all(|(key, value)| !is_change(key) || value == "0")
        }
    }
}

/// The default describes a new table.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct LastRefresh {
    /// The snapshot of the change table that the rows reflect.
    pub offset: Option<i64>,
    snapshot: Option<i64>,
    schema: Option<i32>,
    /// The highest field id in its files, if it has added its schema. A catalog may have assigned other ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_field: Option<i32>,
}

impl LastRefresh {
    pub fn of(table: &TableMetadata) -> Self {
        table.properties().get(PROPERTY).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Adds the property to the commit of a refresh that wrote with this schema.
    pub fn record(pending: &mut PendingCommit, offset: Option<i64>, schema: i32) -> Result<()> {
        let last_field = pending.updates.iter().find_map(|update| match update {
            TableUpdate::AddSchema { schema } => Some(schema.highest_field_id()),
            _ => None,
        });
        let refresh = Self { offset, snapshot: pending.snapshot_id(), schema: Some(schema), last_field };
        let json = serde_json::to_string(&refresh)
            .map_err(|e| Error::internal(format!("a refresh cannot be encoded: {e}")))?;
        pending.updates.push(TableUpdate::SetProperties { updates: [(PROPERTY.to_owned(), json)].into() });
        Ok(())
    }

    pub fn drift(&self, table: &TableMetadata) -> Drift {
        match Drift::since(table, self.snapshot) {
            Drift::None if !self.has_same_fields(table) => Drift::Unknown,
            drift => drift,
        }
    }

    /// A column that was dropped and added again has lost its values without a snapshot.
    fn has_same_fields(&self, table: &TableMetadata) -> bool {
        let Some(schema) = self.schema else { return true };
        let is_same = |(id, name): (&i32, &String)| {
            table.current_schema().field_id_by_name(name).is_none_or(|current| current == *id)
        };
        table.schema_by_id(schema).is_some_and(|written| {
            written.field_id_to_name_map().iter().all(is_same)
                && self.last_field.is_none_or(|id| id == written.highest_field_id())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_keeps_the_rows_only_if_its_counts_prove_it() {
        let keeps = |counts: &[(&str, &str)]| {
            let counts = counts.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            keeps_rows(&Summary { operation: Operation::Delete, additional_properties: counts.collect() })
        };
        assert!(keeps(&[("changed-partition-count", "0"), ("total-records", "5")]));
        assert!(!keeps(&[("changed-partition-count", "0"), ("added-position-deletes", "1")]));
        assert!(!keeps(&[("changed-partition-count", "1")]));
        assert!(!keeps(&[("total-records", "5")]));
    }
}
