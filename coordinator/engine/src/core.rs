//! What all parts of the engine share: the state, the stores, the committer, the workers, and the services built on them.

use std::sync::Arc;
use std::time::Duration;

use dashmap::DashMap;
use stevedore_access::Authorizer;
use stevedore_bind::external::TableResolver;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::config::Scheduling;
use stevedore_cluster::node_stats::NodeStats;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::AuditLog;
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_jobs::progress::LiveProgress;
use stevedore_problems::Surveyor;
use stevedore_tables::committer::Committer;
use stevedore_tables::context::Context;
use stevedore_tables::stores::Stores;
use stevedore_tables::table_queues::TableQueues;
use stevedore_types::Error;
use stevedore_types::ids::TransactionId;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::accounts::AccountStatements;
use crate::history::History;
use crate::listing::Listings;
use crate::registration::TableRegistrar;
use crate::result_columns::ResultColumns;
use crate::statement_results::Proposer;

/// The statement engine of one coordinator.
#[derive(Clone)]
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
    pub(crate) result_columns: Arc<ResultColumns>,
    pub(crate) audit: AuditLog,
    pub access: Arc<Authorizer>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) tables: Arc<TableResolver>,
    pub(crate) history: Arc<History>,
    pub listings: Arc<Listings>,
    pub(crate) accounts: Arc<AccountStatements>,
    pub(crate) registrar: Arc<TableRegistrar>,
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
    pub fn new(context: Context, progress: LiveProgress, audit: AuditLog, node_stats: NodeStats) -> Self {
        let Context { replica, stores, directory: workers, committer, scheduling, queues } = context.clone();
        let access = Arc::new(Authorizer { replica: replica.clone(), stores: stores.clone() });
        let proposer = Arc::new(Proposer { replica: replica.clone() });
        let tables = Arc::new(TableResolver { context: context.clone() });
        let history = Arc::new(History {
            replica: replica.clone(),
            committer: committer.clone(),
            workers: workers.clone(),
            stream_summaries: Default::default(),
        });
        let listings = Arc::new(Listings {
            progress: progress.clone(),
            audit: audit.clone(),
            context: context.clone(),
            access: access.clone(),
            tables: tables.clone(),
            history: history.clone(),
            surveyor: Arc::new(Surveyor::new(context.clone(), node_stats, history.clone())),
        });
        let accounts = Arc::new(AccountStatements {
            replica: replica.clone(),
            stores: stores.clone(),
            access: access.clone(),
            proposer: proposer.clone(),
        });
        let registrar = Arc::new(TableRegistrar {
            replica: replica.clone(),
            stores: stores.clone(),
            committer: committer.clone(),
            proposer: proposer.clone(),
        });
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
            result_columns: Arc::default(),
            audit,
            access,
            proposer,
            tables,
            history,
            listings,
            accounts,
            registrar,
        }
    }

    /// The replicated state.
    pub fn replica(&self) -> &Replica {
        &self.replica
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
