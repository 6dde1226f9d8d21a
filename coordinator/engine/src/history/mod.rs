//! Table history: which snapshot a statement refers to, and the position of a stream in that history.

use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_tables::committer::Committer;
pub(crate) mod snapshots;
pub(crate) mod stream_summaries;
pub(crate) mod streams;

/// Resolves points in time to snapshots, and finds the status of streams.
pub(crate) struct History {
    pub(crate) replica: Replica,
    pub(crate) committer: Committer,
    pub(crate) workers: Arc<WorkerDirectory>,
    pub(crate) stream_summaries: Mutex<stream_summaries::KnownSummaries>,
}
