//! Holds the [tails](super::table_files) of the files that a statement is about to open, so that the requests in flight are
//! bounded by memory and not by cores.
//!
//! The statements of a worker share one budget, and none waits for it: a tail that does not fit is fetched when its file is
//! opened. Dropping the statement cancels its requests.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_types::Result;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

/// The least memory that a request counts as, for the buffers of its connection.
pub(super) const REQUEST_BYTES: usize = 256 << 10;

pub(super) type Fetch = AbortOnDropHandle<Result<Bytes>>;

#[derive(Debug)]
pub(super) enum HeldTail {
    Requested(Fetch),
    Kept(Bytes),
}

#[derive(Debug)]
pub(super) struct ReadAhead {
    /// One permit for each byte.
    budget: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The sizes of the expected files that are neither requested nor opened yet.
    waiting: HashMap<String, u64>,
    /// May still list files that have left `waiting`.
    order: VecDeque<String>,
    requested: Held<Fetch>,
    /// Counted separately, so that tails that are never taken do not stop the requests.
    kept: Held<Bytes>,
}

#[derive(Debug)]
struct Held<T> {
    by_location: HashMap<String, (T, OwnedSemaphorePermit)>,
    bytes: usize,
}

impl<T> Default for Held<T> {
    fn default() -> Self {
        Self { by_location: HashMap::new(), bytes: 0 }
    }
}

impl<T> Held<T> {
    /// Returns false if the tail does not fit. As much of the budget as is held here stays free for other statements.
    fn insert(
        &mut self,
        location: &str,
        bytes: usize,
        budget: &Arc<Semaphore>,
        tail: impl FnOnce() -> T,
    ) -> bool {
        if self.by_location.contains_key(location) {
            return true;
        }
        if self.bytes + 2 * bytes > budget.available_permits() {
            return false;
        }
        let Ok(permits) = u32::try_from(bytes) else { return false };
        let Ok(permit) = Arc::clone(budget).try_acquire_many_owned(permits) else { return false };
        self.bytes += bytes;
        self.by_location.insert(location.to_owned(), (tail(), permit));
        true
    }

    fn remove(&mut self, location: &str) -> Option<T> {
        let (tail, permit) = self.by_location.remove(location)?;
        self.bytes -= permit.num_permits();
        Some(tail)
    }
}

impl ReadAhead {
    pub(super) fn new(budget: Arc<Semaphore>) -> Self {
        Self { budget, state: Mutex::default() }
    }

    pub(super) fn empty_sibling(&self) -> Self {
        Self::new(Arc::clone(&self.budget))
    }

    /// Queues a file behind those that will be opened before it.
    pub(super) fn expect(&self, location: &str, size: u64) {
        let mut state = self.state.lock();
        if state.waiting.insert(location.to_owned(), size).is_none() {
            state.order.push_back(location.to_owned());
        }
    }

    /// Requests the tails of the next files that fit. Both functions take the size of a file.
    pub(super) fn advance(&self, tail_bytes: impl Fn(u64) -> u64, fetch: impl Fn(&str, u64) -> Fetch) {
        let State { waiting, order, requested, kept } = &mut *self.state.lock();
        while let Some(location) = order.front() {
            if let Some(&size) = waiting.get(location)
                && !kept.by_location.contains_key(location)
            {
                let bytes = REQUEST_BYTES.max(tail_bytes(size) as usize);
                if !requested.insert(location, bytes, &self.budget, || fetch(location, size)) {
                    return;
                }
            }
            waiting.remove(location);
            order.pop_front();
        }
    }

    /// Holds a tail that was read for its footer, until the file is opened for its rows.
    pub(super) fn keep(&self, location: &str, tail: &[u8]) {
        let bytes = location.len() + tail.len();
        // A copy, because a response can keep a much larger network buffer alive.
        self.state.lock().kept.insert(location, bytes, &self.budget, || Bytes::copy_from_slice(tail));
    }

    /// The file is no longer expected afterwards.
    pub(super) fn take(&self, location: &str) -> Option<HeldTail> {
        let mut state = self.state.lock();
        state.waiting.remove(location);
        let requested = state.requested.remove(location).map(HeldTail::Requested);
        state.kept.remove(location).map(HeldTail::Kept).or(requested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expecting(files: usize, budget: &Arc<Semaphore>) -> ReadAhead {
        let ahead = ReadAhead::new(Arc::clone(budget));
        (0..files).for_each(|file| ahead.expect(&file.to_string(), 1));
        ahead
    }

    fn advance(ahead: &ReadAhead) -> Vec<String> {
        let requested = Mutex::new(Vec::new());
        ahead.advance(std::convert::identity, |location, _| {
            requested.lock().push(location.to_owned());
            AbortOnDropHandle::new(tokio::spawn(std::future::pending()))
        });
        requested.into_inner()
    }

    #[tokio::test]
    async fn a_statement_takes_half_of_the_free_budget_and_returns_it() {
        let budget = Arc::new(Semaphore::new(8 * REQUEST_BYTES));
        let first = expecting(100, &budget);
        assert_eq!(advance(&first), ["0", "1", "2", "3"]);
        assert_eq!(advance(&expecting(100, &budget)), ["0", "1"]);
        assert!(advance(&first).is_empty());
        assert!(matches!(first.take("1"), Some(HeldTail::Requested(_))));
        assert_eq!(advance(&first), ["4"]);
        drop(first);
        assert_eq!(budget.available_permits(), 8 * REQUEST_BYTES);
    }

    #[tokio::test]
    async fn opened_and_kept_files_are_not_requested() {
        let ahead = expecting(3, &Arc::new(Semaphore::new(100 * REQUEST_BYTES)));
        assert!(ahead.take("0").is_none());
        ahead.keep("2", b"tail");
        assert_eq!(advance(&ahead), ["1"]);
        assert!(matches!(ahead.take("2"), Some(HeldTail::Kept(tail)) if tail == "tail"));
    }
}
