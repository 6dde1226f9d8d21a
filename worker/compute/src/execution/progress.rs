//! Measures a query's progress by the stored bytes of the files that it scans.
//!
//! This is an estimate. Work after the scans (sorting, joining) is not counted, and a LIMIT may end them early.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::catalog::Session;
use stevedore_proto::v1::QueryNotes;
use stevedore_status::query_notes;
use stevedore_types::diagnostic::Note;

/// The combined progress of all scans of a query, and their notes.
#[derive(Debug, Default)]
pub struct ScanProgress {
    total: AtomicU64,
    done: AtomicU64,
    notes: Mutex<QueryNotes>,
}

impl ScanProgress {
    /// Returns the progress counter of a session.
    pub fn of(state: &dyn Session) -> Arc<Self> {
        state.config().get_extension().unwrap_or_default()
    }

    /// Adds to the number of bytes that will be scanned.
    pub fn plan(&self, bytes: u64) {
        self.total.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts bytes that another scan will add.
    pub fn unplan(&self, bytes: u64) {
        self.total.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Starts scanning a range of the planned bytes.
    pub fn begin(self: &Arc<Self>, left: Range<u64>) -> ScanCursor {
        ScanCursor { progress: Arc::clone(self), left }
    }

    /// A scan must call this before its stream ends.
    pub fn add_notes(&self, notes: impl IntoIterator<Item = Note>) {
        let mut all = self.notes.lock().unwrap_or_else(PoisonError::into_inner);
        notes.into_iter().for_each(|note| query_notes::add(&mut all, &note));
    }

    pub fn notes(&self) -> Option<QueryNotes> {
        Some(self.notes.lock().unwrap_or_else(PoisonError::into_inner).clone())
            .filter(|all| !all.notes.is_empty())
    }

    /// The progress from 0 to 1, or `None` if no file is scanned.
    pub fn fraction(&self) -> Option<f64> {
        let total = self.total.load(Ordering::Relaxed);
        // A recursive query scans its files several times.
        (total > 0).then(|| self.done.load(Ordering::Relaxed).min(total) as f64 / total as f64)
    }
}

/// A position in a byte range. Bytes before it count as done, whether read or skipped. Dropping it marks the whole range as
/// done.
#[derive(Debug)]
pub struct ScanCursor {
    progress: Arc<ScanProgress>,
    left: Range<u64>,
}

impl ScanCursor {
    pub fn advance_to(&mut self, position: u64) {
        self.advance_by(position.saturating_sub(self.left.start));
    }

    pub fn advance_by(&mut self, bytes: u64) {
        let bytes = bytes.min(self.left.end.saturating_sub(self.left.start));
        self.left.start += bytes;
        self.progress.done.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for ScanCursor {
    fn drop(&mut self) {
        self.advance_to(self.left.end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_of_a_range_counts_once() {
        let progress = Arc::<ScanProgress>::default();
        assert_eq!(progress.fraction(), None);
        progress.plan(400);
        let (first, mut second) = (progress.begin(0..200), progress.begin(200..400));
        for (position, fraction) in [(50, 0.0), (300, 0.25), (250, 0.25), (999, 0.5)] {
            second.advance_to(position);
            assert_eq!(progress.fraction(), Some(fraction));
        }
        drop(second);
        assert_eq!(progress.fraction(), Some(0.5));
        drop(first);
        assert_eq!(progress.fraction(), Some(1.0));
    }
}
