//! What all parts of the engine share: the state, the stores, the committer, the workers, and the result type of statements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use dashmap::DashMap;
use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_cluster::config::Scheduling;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::AuditLog;
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_jobs::progress::LiveProgress;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::Committer;
use stevedore_tables::context::Context;
use stevedore_tables::stores::Stores;
use stevedore_tables::table_queues::TableQueues;
use stevedore_types::ids::TransactionId;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::result_columns::ResultColumns;
use crate::results::{Columns, Value, batch_of, schema_of};
use crate::session::handle::StatementHandle;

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
    pub(crate) fn nothing() -> Self {
        Self {
            schema: Arc::new(Schema::empty()),
            batches: futures::stream::empty().boxed(),
            affected: None,
            session_change: None,
        }
    }

    /// A result with rows that are already computed.
    pub(crate) fn rows(columns: Columns, rows: &[Vec<Value>]) -> Result<Self> {
        let batch = batch_of(columns, rows)?;
        Ok(Self {
            schema: schema_of(columns),
            batches: futures::stream::iter([Ok(batch)]).boxed(),
            affected: None,
            session_change: None,
        })
    }

    /// A result with no rows and a session change.
    pub(crate) fn changing(change: SessionChange) -> Self {
        Self { session_change: Some(change), ..Self::nothing() }
    }

    pub(crate) fn with_affected(mut self, affected: i64) -> Self {
        self.affected = Some(affected);
        self
    }
}

/// The statement engine of one coordinator.
pub struct Engine {
    pub(crate) replica: Replica,
    pub(crate) stores: Arc<Stores>,
    pub(crate) committer: Committer,
    pub(crate) workers: Arc<WorkerDirectory>,
    pub(crate) progress: LiveProgress,
    pub(crate) scheduling: Scheduling,
    /// The queue of pending commits for each table.
    pub(crate) queues: Arc<TableQueues>,
    /// The queries running here, for listing and cancellation. Each has its own key, since a ticket may run twice concurrently.
    pub(crate) running: Arc<DashMap<Uuid, RunningQuery>>,
    /// Transactions with a failed statement whose failure could not be recorded in the state.
    pub(crate) failed: Unrecorded,
    pub(crate) result_columns: ResultColumns,
    pub(crate) audit: AuditLog,
}

/// A query that this coordinator relays.
#[derive(Clone)]
pub(crate) struct RunningQuery {
    pub(crate) handle: Arc<StatementHandle>,
    pub(crate) started: std::time::Instant,
    pub(crate) token: CancellationToken,
    pub(crate) progress: Arc<parking_lot::Mutex<stevedore_proto::v1::Progress>>,
}

/// Failures that could not be recorded. A commit must not proceed until they are.
pub(crate) type Unrecorded = Arc<DashMap<TransactionId, Error>>;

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
    pub(crate) async fn state_for(&self, handle: &StatementHandle) -> Result<Arc<dyn ReadView>> {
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
    #[doc(hidden)]
    pub fn context(&self) -> Context {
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
