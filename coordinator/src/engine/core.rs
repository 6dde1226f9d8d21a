//! What all parts of the engine share: the state, the stores, the committer, the workers, and the result type of statements.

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

/// A change that a statement makes to the client's session.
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
    /// An anonymous caller created the first user, and continues as that user.
    SignedIn(String),
}

/// Applies a statement's SET and UNSET changes to a session's values.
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
    /// The number of rows inserted or loaded, for statements that change rows.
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

    /// A result with rows that are already computed.
    pub(super) fn rows(columns: Columns, rows: &[Vec<Value>]) -> Result<Self> {
        let batch = batch_of(columns, rows)?;
        Ok(Self {
            schema: schema_of(columns),
            batches: futures::stream::iter([Ok(batch)]).boxed(),
            affected: None,
            session_change: None,
        })
    }

    /// A result with no rows and a session change.
    pub(super) fn changing(change: SessionChange) -> Self {
        Self { session_change: Some(change), ..Self::nothing() }
    }

    pub(super) fn with_affected(mut self, affected: i64) -> Self {
        self.affected = Some(affected);
        self
    }
}

/// The statement engine of one coordinator.
pub struct Engine {
    pub(super) replica: Replica,
    pub(super) stores: Arc<Stores>,
    pub(super) committer: Committer,
    pub(super) workers: Arc<WorkerDirectory>,
    pub(super) progress: LiveProgress,
    pub(super) scheduling: Scheduling,
    /// The queue of pending commits for each table.
    pub(super) queues: Arc<TableQueues>,
    /// The queries running here, for listing and cancellation. Each has its own key, since a ticket may run twice concurrently.
    pub(super) running: Arc<DashMap<Uuid, RunningQuery>>,
    /// Transactions with a failed statement whose failure could not be recorded in the state.
    pub(super) failed: Unrecorded,
    pub(super) result_columns: ResultColumns,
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

/// Failures that could not be recorded. A commit must not proceed until they are.
pub(super) type Unrecorded = Arc<DashMap<TransactionId, Error>>;

impl Engine {
    /// Creates an engine from the context that job phases use.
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

    /// Returns a state that includes everything committed before the statement arrived. Contacts the leader once per statement.
    pub(super) async fn state_for(&self, handle: &StatementHandle) -> Result<Arc<dyn ReadView>> {
        // The statement may have begun its transaction since it caught up.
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

    /// The job progress that running slices report, in addition to what the state has accepted.
    pub fn progress(&self) -> &LiveProgress {
        &self.progress
    }

    /// The context for commits.
    pub(crate) fn context(&self) -> Context {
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
