//! Progress counters of a restore.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The progress of a restore. It can be displayed at any time while the restore runs.
#[derive(Debug, Default)]
pub struct Progress {
    pub(super) tables: Counter,
    /// The total grows as the tables' directories are listed.
    pub(super) commits: Counter,
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    done: AtomicUsize,
    total: AtomicUsize,
}

impl Counter {
    pub(super) fn add_total(&self, count: usize) {
        self.total.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn advance(&self) {
        self.done.fetch_add(1, Ordering::Relaxed);
    }
}

impl fmt::Display for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.tables.total.load(Ordering::Relaxed) {
            0 => f.write_str("reading the backup"),
            _ => write!(f, "{} tables restored, {} commits read", self.tables, self.commits),
        }
    }
}
