//! The one path by which tables change: lock, plan, commit, delete unused files, and retry after a conflict.
//!
//! Files are deleted only if the catalog certainly does not refer to them. After an unknown outcome they stay, and orphan
//! file cleanup deletes those that the table does not need.

use std::collections::BTreeSet;

use async_trait::async_trait;
use stevedore_state::result::CommitSummary;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use crate::catalog::{
    CommitOutcome, Conflict, Effects, Rejection, ReplicatedCatalog, TableCatalog, TableChanges,
};
use crate::committer::Committer;
use crate::context::Context;
use crate::locks::{self, TableLock};

/// A commit gives up after losing this many races.
const MAX_CONFLICTS: u32 = 50;

/// A change that can be planned again on newer versions of its tables.
#[async_trait]
pub trait Operation: Send {
    /// Adds the changes of tables to `attempt`, and returns their effects. `None`: there is nothing to commit.
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>>;
}

pub struct Attempt<'a> {
    pub catalog: &'a dyn TableCatalog,
    /// Counts from 1.
    pub number: u32,
    /// Why the previous attempt failed.
    pub conflict: Option<Conflict>,
    /// The files of these changes are deleted if planning fails later.
    pub tables: Vec<TableChanges>,
}

/// Locks only avoid conflicts. The catalog checks every commit regardless.
#[derive(Debug, Clone, Copy)]
pub enum Locking {
    /// For a version that nobody else writes.
    None,
    /// For the leader's own jobs: the table's lock, without a time limit.
    Leader(TableId),
    /// For any coordinator: the table's lock, requested from the leader for each attempt.
    Table(TableId),
    /// For transactions: the locks of those tables on which an earlier attempt had a conflict.
    AfterConflict,
}

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Finished {
    /// With a summary for each job that ended.
    Committed(Vec<CommitSummary>),
    NothingToCommit,
    /// The job was aborted, or the transaction rolled back, for this reason.
    Ended(Error),
    TooManyConflicts,
}

impl Finished {
    /// Turns too many conflicts on `table` into a retryable error.
    pub fn or_conflict(self, table: &str) -> Result<Self> {
        match self {
            Self::TooManyConflicts => {
                Err(Error::conflict(format!("table '{table}' changes too often")).retryable(true))
            }
            finished => Ok(finished),
        }
    }
}

/// Runs commits, and holds their locks until it is dropped.
pub struct CommitRunner<'a> {
    context: &'a Context,
    locking: Locking,
    held: Vec<TableLock>,
    /// Ordered by id, so that two transactions never wait for each other.
    contended: BTreeSet<TableId>,
}

impl<'a> CommitRunner<'a> {
    pub fn new(context: &'a Context, locking: Locking) -> Self {
        Self { context, locking, held: Vec::new(), contended: BTreeSet::new() }
    }

    /// Waits for the locks of an attempt after `conflicts` lost races. It is safe to cancel. [`Self::run`] calls it.
    pub async fn lock(&mut self, conflicts: u32) {
        let tables = match self.locking {
            Locking::None => return,
            Locking::Leader(table) => {
                if self.held.is_empty() {
                    self.held.push(locks::for_leader(self.context, table).await);
                }
                return;
            }
            Locking::Table(table) => BTreeSet::from([table]),
            Locking::AfterConflict => self.contended.clone(),
        };
        self.held.clear();
        for table in tables {
            self.held.push(locks::to_commit(self.context, table, conflicts).await);
        }
    }

    /// Commits an operation, planning it again after each conflict.
    ///
    /// # Errors
    /// Planning errors; a rejection by the catalog; outcome unknown.
    pub async fn run(&mut self, operation: &mut dyn Operation) -> Result<Finished> {
        let Context { replica, committer, .. } = self.context;
        self.run_in(&ReplicatedCatalog { replica, committer }, operation).await
    }

    /// Like [`Self::run`], in any catalog.
    pub async fn run_in(
        &mut self,
        catalog: &dyn TableCatalog,
        operation: &mut dyn Operation,
    ) -> Result<Finished> {
        let Context { replica, committer, .. } = self.context;
        let (mut conflicts, mut conflict) = (0, None);
        while conflicts < MAX_CONFLICTS {
            self.lock(conflicts).await;
            let attempt = Attempt { catalog, number: conflicts + 1, conflict, tables: Vec::new() };
            conflict = match attempt.run(operation, committer, || replica.now_ms()).await? {
                Ok(finished) => return Ok(finished),
                Err(conflict) => Some(conflict),
            };
            if let Some(Conflict::StaleBase(table)) = conflict {
                self.contended.extend(table);
                conflicts += 1;
            }
        }
        Ok(Finished::TooManyConflicts)
    }
}

impl Attempt<'_> {
    async fn run(
        mut self,
        operation: &mut dyn Operation,
        committer: &Committer,
        now_ms: impl Fn() -> UnixMillis,
    ) -> Result<Result<Finished, Conflict>> {
        let result = match operation.plan(&mut self).await {
            Ok(Some(effects)) => match self.catalog.commit(&mut self.tables, effects).await {
                CommitOutcome::Committed(receipt) => {
                    committer.discard_files(&receipt.unused).await;
                    committer.note_unused(now_ms(), 0, receipt.outdated);
                    return Ok(Ok(Finished::Committed(receipt.summaries)));
                }
                CommitOutcome::Unknown(conflict) => return conflict.map(Err),
                CommitOutcome::Conflict(conflict) => Ok(Err(conflict)),
                CommitOutcome::Rejected(Rejection::Ended(reason)) => Ok(Ok(Finished::Ended(reason))),
                CommitOutcome::Rejected(Rejection::Failed(error)) => Err(error),
            },
            Ok(None) => Ok(Ok(Finished::NothingToCommit)),
            Err(error) => Err(error),
        };
        let files: Vec<String> = self.tables.iter().flat_map(TableChanges::files).collect();
        self.catalog.committer().as_ref().unwrap_or(committer).discard_files(&files).await;
        result
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use iceberg::io::FileIO;
    use parking_lot::Mutex;
    use stevedore_state::catalog::Table;
    use stevedore_types::ids::{JobId, TableId};
    use stevedore_types::schema::{Column, TableSchema};
    use stevedore_types::sql_type::SqlType;

    use super::*;
    use crate::catalog::{Receipt, TableVersion};
    use crate::committer::NewTable;

    /// Returns the outcome that a test has chosen.
    struct Scripted(Mutex<Option<CommitOutcome>>);

    #[async_trait]
    impl TableCatalog for Scripted {
        async fn load(&self, _: &Table) -> Result<TableVersion> {
            Err(Error::internal("the test has the version"))
        }

        async fn commit(&self, _: &mut [TableChanges], _: Effects) -> CommitOutcome {
            self.0.lock().take().unwrap()
        }
    }

    /// Changes that are written already, and how their planning ends.
    struct Planned(Option<TableChanges>, Result<()>);

    #[async_trait]
    impl Operation for Planned {
        async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
            attempt.tables.extend(self.0.take());
            let shape = stevedore_state::transactions::TableChangeShape::Appended;
            self.1
                .clone()
                .map(|()| Some(Effects::Prepare { job: JobId::generate(), table: TableId(1), shape }))
        }
    }

    #[tokio::test]
    async fn files_are_deleted_only_if_the_commit_certainly_did_not_happen() {
        let folder = tempfile::tempdir().unwrap();
        let committer = Committer::new(FileIO::new_with_fs());
        let column = Column {
            id: 0,
            name: "n".into(),
            ty: SqlType::Int32,
            nullable: true,
            default: None,
            comment: None,
        };
        let table = NewTable {
            location: format!("{}/t", folder.path().display()),
            schema: TableSchema { columns: vec![column] },
            partition_by: Vec::new(),
            properties: [].into(),
        };
        let created = committer.create_table(&table, &[]).await.unwrap();
        let base = TableVersion { location: created.metadata_location, metadata: created.metadata.into() };
        let (error, conflict) = (|| Error::unavailable("no leader"), || Conflict::StaleBase(None));
        for (planned, outcome, is_kept) in [
            (Ok(()), CommitOutcome::Committed(Receipt::default()), true),
            (Ok(()), CommitOutcome::Unknown(Ok(conflict())), true),
            (Ok(()), CommitOutcome::Unknown(Err(error())), true),
            (Ok(()), CommitOutcome::Conflict(conflict()), false),
            (Ok(()), CommitOutcome::Rejected(Rejection::Ended(error())), false),
            (Ok(()), CommitOutcome::Rejected(Rejection::Failed(error())), false),
            (Err(error()), CommitOutcome::Committed(Receipt::default()), false),
        ] {
            let case = format!("{planned:?}, {outcome:?}");
            let pending = committer.plan_truncate(&base.metadata, "job", "commit", 0).await.unwrap();
            let files = pending.written.clone();
            let mut operation = Planned(Some(TableChanges::new(base.clone(), pending)), planned);
            let catalog = &Scripted(Mutex::new(Some(outcome)));
            let attempt = Attempt { catalog, number: 1, conflict: None, tables: Vec::new() };
            let _ = attempt.run(&mut operation, &committer, || 0).await;
            assert!(!files.is_empty());
            for file in &files {
                assert_eq!(committer.file_io().exists(file).await.unwrap(), is_kept, "{case}: {file}");
            }
        }
    }
}
