//! Keeps INSERT OVERWRITE and CREATE OR REPLACE TABLE … AS from erasing commits that their query did not see.
//!
//! The check is made on the version that the commit expects, so the two are atomic.

use iceberg::spec::TableMetadata;
use serde::Deserialize;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::{Command, JobEnding};
use stevedore_tables::context::Context;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::planner::plan::{QueryPlan, RelationTarget};

pub(super) const PAUSE_HINT: &str =
    "if a pipe loads the table, pause it first with ALTER PIPE … SET PIPE_EXECUTION_PAUSED = TRUE";

/// The relations of a query whose result replaces a table. Views and subqueries are already expanded.
#[derive(Default)]
pub(super) struct ReadSet(Vec<RelationTarget>);

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct CurrentSnapshot {
    current_snapshot_id: Option<i64>,
}

impl ReadSet {
    pub(super) fn of(plan: &QueryPlan) -> Self {
        Self(plan.relations.iter().map(|relation| relation.target.clone()).collect())
    }

    /// The tables that are read without time travel, each with the metadata that was read.
    fn tables(&self, context: &Context) -> Result<Vec<(Table, &str)>> {
        let (view, mut tables) = (context.replica.local(), Vec::new());
        for relation in &self.0 {
            if let RelationTarget::Table { table, metadata_location, snapshot_id: None, .. }
            | RelationTarget::Stream { table, metadata_location, .. } = relation
            {
                tables.extend(
                    catalog::table_by_id(&*view, *table)?.map(|table| (table, metadata_location.as_str())),
                );
            }
        }
        Ok(tables)
    }

    /// The snapshots that the query took for the current one of a table. Empty if it did not read the table.
    pub(super) async fn snapshots_of(&self, context: &Context, table: Uuid) -> Result<Vec<Option<i64>>> {
        let mut snapshots = Vec::new();
        for (read, location) in self.tables(context)? {
            if read.uuid == table {
                snapshots.push(context.committer.head(location).await?.current_snapshot_id());
            }
        }
        for relation in &self.0 {
            // An external catalog may be this cluster's own.
            if let RelationTarget::ExternalTable { uuid, metadata, snapshot_id: None, .. } = relation
                && *uuid == table
            {
                let read: CurrentSnapshot = serde_json::from_str(metadata)
                    .map_err(|e| Error::internal(format!("a job's plan cannot be read: {e}")))?;
                snapshots.push(read.current_snapshot_id.filter(|id| *id != -1));
            }
        }
        Ok(snapshots)
    }

    /// Whether the query read another table of this name, which has been replaced since.
    pub(super) fn has_predecessor_of(&self, context: &Context, table: &Table) -> Result<bool> {
        let is_predecessor = |read: &Table| {
            read.id != table.id && (read.database, &read.name) == (table.database, &table.name)
        };
        Ok(self.tables(context)?.iter().any(|(read, _)| is_predecessor(read)))
    }
}

/// Whether rows have changed since any of the snapshots.
pub(super) fn is_stale(read: &[Option<i64>], current: &TableMetadata) -> bool {
    read.iter().any(|snapshot| !Ancestry::of(current).has_rows_of(*snapshot))
}

/// Ends a job whose query has missed a commit.
pub(super) async fn abort(context: &Context, job: JobId) -> Result<()> {
    let table = context.spec(job)?.table_name;
    let error = Error::conflict(format!(
        "table '{table}' was changed by another commit after the statement read it, and replacing its rows would undo that commit"
    ))
    .hint(format!("nothing was changed; run the statement again; {PAUSE_HINT}"));
    context
        .replica
        .propose(Command::EndJob { job, end: JobEnding::Aborted(error.retryable(true)) })
        .await
        .map(drop)
}
