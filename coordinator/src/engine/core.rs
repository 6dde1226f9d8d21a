//! What every part of the engine has: the state, the stores, the committer and the workers, and how a statement answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use dashmap::DashMap;
use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_state::view::ReadView;
use stevedore_types::ids::TransactionId;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::result_columns::ResultColumns;
use super::session::handle::StatementHandle;
use crate::cluster::replica::Replica;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::config::Scheduling;
use crate::context::Context;
use crate::engine::results::{Columns, Value, batch_of, schema_of};
use crate::jobs::progress::LiveProgress;
use crate::security::audit::AuditLog;
use crate::tables::committer::Committer;
use crate::tables::stores::Stores;
use crate::tables::table_queues::TableQueues;

/// A change of the client's session that a statement asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionChange {
    /// USE.
    Database(String),
    /// SET, or UNSET.
    Settings(Vec<(String, Option<String>)>),
    /// SET VARIABLE, or UNSET VARIABLE.
    Variables(Vec<(String, Option<String>)>),
    /// SET ROLE.
    Role(String),
    /// SET SECONDARY ROLES: all, or none.
    SecondaryRoles(bool),
    /// CREATE USER by nobody: who makes the first user goes on as this one.
    SignedIn(String),
}

/// Puts what a statement sets into a session, and takes out what it unsets.
pub fn change_values(values: &mut BTreeMap<String, String>, changes: &[(String, Option<String>)]) {
    for (name, value) in changes {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
}

/// A running statement.
pub struct Execution {
    /// The schema of its rows; empty for DDL.
    pub schema: SchemaRef,
    /// Its rows.
    pub batches: BoxStream<'static, Result<RecordBatch>>,
    /// Rows inserted or loaded, where it changes rows.
    pub affected: Option<i64>,
    /// What it changes in the session.
    pub session_change: Option<SessionChange>,
}

impl Execution {
    /// No rows.
    pub(super) fn nothing() -> Self {
        Self {
            schema: Arc::new(Schema::empty()),
            batches: futures::stream::empty().boxed(),
            affected: None,
            session_change: None,
        }
    }

    /// Rows that are there already.
    pub(super) fn rows(columns: Columns, rows: &[Vec<Value>]) -> Result<Self> {
        let batch = batch_of(columns, rows)?;
        Ok(Self {
            schema: schema_of(columns),
            batches: futures::stream::iter([Ok(batch)]).boxed(),
            affected: None,
            session_change: None,
        })
    }

    /// No rows, and a change of the session.
    pub(super) fn changing(change: SessionChange) -> Self {
        Self { session_change: Some(change), ..Self::nothing() }
    }

    pub(super) fn with_affected(mut self, affected: i64) -> Self {
        self.affected = Some(affected);
        self
    }
}

/// The statements' engine of one coordinator.
pub struct Engine {
    pub(super) replica: Replica,
    pub(super) stores: Arc<Stores>,
    pub(super) committer: Committer,
    pub(super) workers: Arc<WorkerDirectory>,
    pub(super) progress: LiveProgress,
    pub(super) scheduling: Scheduling,
    /// Who waits to commit to which table.
    pub(super) queues: Arc<TableQueues>,
    /// Queries that run here, to list and cancel them. Each has a key of its own: a ticket may run twice at once.
    pub(super) running: Arc<DashMap<Uuid, RunningQuery>>,
    /// Transactions of which a statement failed, where the state could not be told.
    pub(super) failed: Unrecorded,
    pub(super) result_columns: ResultColumns,
    /// Who did what.
    pub(super) audit: AuditLog,
}

/// A query that this coordinator relays.
#[derive(Clone)]
pub(super) struct RunningQuery {
    pub(super) handle: Arc<StatementHandle>,
    pub(super) started: std::time::Instant,
    pub(super) token: CancellationToken,
    pub(super) progress: Arc<parking_lot::Mutex<stevedore_proto::v1::Progress>>,
}

/// Failures that could not be recorded: no commit may go on without them.
pub(super) type Unrecorded = Arc<DashMap<TransactionId, Error>>;

impl Engine {
    /// An engine over what the phases of jobs need.
    pub fn new(context: Context, progress: LiveProgress, audit: AuditLog) -> Self {
        let Context { replica, stores, directory: workers, committer, scheduling, queues } = context;
        Self {
            replica,
            stores,
            committer,
            workers,
            progress,
            scheduling,
            queues,
            running: Arc::default(),
            failed: Arc::default(),
            result_columns: ResultColumns::default(),
            audit,
        }
    }

    /// The replicated state.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The state with all that was committed before a statement came. The leader is asked once for a statement.
    pub(super) async fn state_for(&self, handle: &StatementHandle) -> Result<Arc<dyn ReadView>> {
        // A statement may have begun its transaction since.
        if handle.is_caught_up && handle.transaction.is_none() {
            return Ok(self.replica.local());
        }
        self.replica.read().await
    }

    /// Waits until there is a worker.
    pub async fn has_worker(&self) {
        while self.workers.listed().await.is_ok_and(|workers| workers.is_empty()) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// The audit log of this coordinator.
    pub fn audit(&self) -> &AuditLog {
        &self.audit
    }

    /// What running slices say of a job, beside what the state has accepted.
    pub fn progress(&self) -> &LiveProgress {
        &self.progress
    }

    /// What a commit takes.
    pub(super) fn context(&self) -> Context {
        Context {
            replica: self.replica.clone(),
            stores: self.stores.clone(),
            directory: self.workers.clone(),
            committer: self.committer.clone(),
            scheduling: self.scheduling.clone(),
            queues: self.queues.clone(),
        }
    }
}
