//! Records when the node's thread last ticked, so that other threads can detect that it is stuck.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Shared by the thread and its handles.
#[derive(Debug)]
pub(crate) struct Liveness {
    last: Mutex<Instant>,
    /// The thread does not tick while it installs a snapshot. That may take a long time and is not a fault.
    is_installing: AtomicBool,
}

impl Default for Liveness {
    fn default() -> Self {
        Self { last: Mutex::new(Instant::now()), is_installing: AtomicBool::new(false) }
    }
}

impl Liveness {
    pub(crate) fn beat(&self) {
        *self.last.lock() = Instant::now();
    }

    pub(crate) fn set_installing(&self, is_installing: bool) {
        self.beat();
        self.is_installing.store(is_installing, Ordering::Relaxed);
    }

    pub(crate) fn is_alive_within(&self, patience: Duration) -> bool {
        self.is_installing.load(Ordering::Relaxed) || self.last.lock().elapsed() <= patience
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_installs_a_snapshot_is_not_stuck() {
        let pulse = Liveness::default();
        let within = |patience| pulse.is_alive_within(patience);
        assert!(within(Duration::from_secs(3600)));
        std::thread::sleep(Duration::from_millis(2));
        assert!(!within(Duration::ZERO));
        pulse.set_installing(true);
        std::thread::sleep(Duration::from_millis(2));
        assert!(within(Duration::ZERO));
        pulse.set_installing(false);
        std::thread::sleep(Duration::from_millis(2));
        assert!(!within(Duration::ZERO));
    }
}
