//! An injectable clock. Code that needs wall-clock time takes a [`Clock`], so that tests and the simulation can control it. The
//! state machine's `apply` never uses one, because the leader timestamps commands.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Milliseconds since the Unix epoch.
pub type UnixMillis = i64;

pub const DAY_MS: i64 = 24 * 3_600_000;

/// A source of wall-clock time.
pub trait Clock: fmt::Debug + Send + Sync {
    /// The current time, in milliseconds since the Unix epoch.
    fn now_ms(&self) -> UnixMillis;

    /// How far a test has advanced this clock beyond real time. Never decreases. Unlike a step of the wall clock, skipped time
    /// counts towards waits.
    fn skipped(&self) -> Duration {
        Duration::ZERO
    }

    /// Completes when the skipped time exceeds the given value.
    fn wait_for_skip(&self, _skipped: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::pending())
    }

    /// What this clock showed at a real time, such as a file's modification time.
    fn to_clock_ms(&self, real_ms: UnixMillis) -> UnixMillis {
        real_ms
    }

    /// The real time at which this clock reaches `clock_ms`.
    fn to_real_ms(&self, clock_ms: UnixMillis) -> UnixMillis {
        clock_ms
    }
}

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> UnixMillis {
        chrono::Utc::now().timestamp_millis()
    }
}

/// A clock that advances only manually.
#[derive(Debug, Clone, Default)]
pub struct ManualClock(Arc<AtomicI64>);

impl ManualClock {
    /// Creates a clock set to `now_ms`.
    pub fn at(now_ms: UnixMillis) -> Self {
        Self(Arc::new(AtomicI64::new(now_ms)))
    }

    /// Moves the clock forward.
    pub fn advance_ms(&self, ms: i64) {
        self.0.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> UnixMillis {
        self.0.load(Ordering::SeqCst)
    }
}
