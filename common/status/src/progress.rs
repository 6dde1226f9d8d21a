//! What the share of a statement that is done means to people. Servers and clients show the same.

use std::time::Duration;

/// Rounded down, so that 100 is all.
pub fn percent(fraction: f64) -> u64 {
    // As a double, 100 times 0.29 is just below 29.
    (100.0 * fraction).next_up() as u64
}

/// How long the rest takes at the rate so far, rounded up. The first percent says nothing of the rate.
pub fn seconds_left(fraction: f64, elapsed: Duration) -> Option<u64> {
    (percent(fraction) > 0).then(|| (elapsed.as_secs_f64() * (1.0 - fraction) / fraction).ceil() as u64)
}
