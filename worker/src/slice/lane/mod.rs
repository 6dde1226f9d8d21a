//! Lanes: several workers read and encode the files of a slice, and its holder appends the results to a few large data files.
//!
//! The holder divides the slice into [`portions`]: runs of files, or byte ranges of one. The leader names idle workers as
//! helpers, at any time. Helpers and the holder itself take portions from the [`queue`] and run them as [`task`]s, which return
//! finished Parquet row groups. Rows of many partitions are first exchanged between the workers ([`shuffle`]). Both travel
//! over Arrow Flight ([`flight_data`]).
//!
//! Exactly once: a task's output is held back until it is complete, and the [`holder`] accepts one output per portion, in file
//! order. Only the holder writes to the warehouse, under its own attempt, so lanes add nothing to the replicated state. A
//! helper's failure never fails the slice. Whenever an output is in doubt, the holder reads that portion itself, so errors are
//! those of a sequential read. Data files with rows of a skipped file are discarded and written again ([`passes`]).

mod fetched_ranges;
mod flight_data;
mod holder;
mod output;
mod passes;
pub(super) mod peers;
mod portion_sink;
mod portions;
mod queue;
mod readers;
mod reports;
mod retained;
mod rounds;
mod segments;
mod service;
mod shuffle;
mod task;
mod verdict;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use peers::Peers;
use retained::RetainedRows;
use stevedore_files::write::TableLayout;
use stevedore_proto::v1::LaneHelpers;
use stevedore_types::ids::AttemptKey;
use tokio::sync::{Semaphore, watch};

type Layouts = VecDeque<(AttemptKey, Arc<TableLayout>)>;

/// A worker's resources for lanes. Clones share them.
#[derive(Debug, Clone)]
pub struct LaneResources {
    /// Limits how many tasks this worker runs concurrently for other workers.
    pub helping: Arc<Semaphore>,
    peers: Arc<Peers>,
    retained: RetainedRows,
    /// The layouts of the most recent lanes.
    layouts: Arc<Mutex<Layouts>>,
}

impl LaneResources {
    /// Sized for a worker with `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self {
            helping: Arc::new(Semaphore::new(readers::tasks_at_a_time(threads))),
            peers: Arc::default(),
            retained: RetainedRows::default(),
            layouts: Arc::default(),
        }
    }
}

/// What a running slice and the session exchange about helpers.
#[derive(Default)]
pub struct LaneLink {
    /// The leader's latest list. It contains tokens.
    pub(crate) helpers: watch::Sender<Option<LaneHelpers>>,
    /// How many helpers the lane can still keep busy.
    pub(crate) wanted: Mutex<Option<u32>>,
}

impl fmt::Debug for LaneLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaneLink").field("wanted", &self.wanted).finish_non_exhaustive()
    }
}
