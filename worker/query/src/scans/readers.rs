//! Tracks when each query started reading tables. The files that a table had at that time must be kept until the query ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The queries that are being planned or run.
#[derive(Debug, Default)]
pub(crate) struct Readers(Mutex<Running>);

#[derive(Debug, Default)]
struct Running {
    next: u64,
    since: BTreeMap<u64, Instant>,
}

impl Readers {
    pub(crate) fn begin(self: &Arc<Self>) -> Reader {
        let mut running = self.0.lock();
        running.next += 1;
        let number = running.next;
        running.since.insert(number, Instant::now());
        Reader { readers: Arc::clone(self), number }
    }

    /// How long the oldest query has been reading, or zero if there is none.
    pub(crate) fn oldest(&self) -> Duration {
        self.0.lock().since.first_key_value().map(|(_, since)| since.elapsed()).unwrap_or_default()
    }
}

/// Keeps a query registered until it is dropped.
#[derive(Debug)]
pub(crate) struct Reader {
    readers: Arc<Readers>,
    number: u64,
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.readers.0.lock().since.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_reader_counts_until_it_has_ended() {
        let readers = Arc::new(Readers::default());
        assert_eq!(readers.oldest(), Duration::ZERO);
        let first = readers.begin();
        std::thread::sleep(Duration::from_millis(5));
        let second = readers.begin();
        assert!(readers.oldest() >= Duration::from_millis(5));
        let both = readers.oldest();
        drop(first);
        assert!(readers.oldest() < both);
        drop(second);
        assert_eq!(readers.oldest(), Duration::ZERO);
    }
}
