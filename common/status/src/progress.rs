//! Converts a statement's completed fraction to figures for display, so that servers and clients show the same ones.

use std::time::Duration;

/// Rounded down, so that 100 means complete.
pub fn percent(fraction: f64) -> u64 {
    // As a double, 100 times 0.29 is just below 29.
    (100.0 * fraction).next_up() as u64
}

/// The estimated remaining time at the rate so far, rounded up. The first percent is too little to estimate the rate.
pub fn seconds_left(fraction: f64, elapsed: Duration) -> Option<u64> {
    (percent(fraction) > 0).then(|| (elapsed.as_secs_f64() * (1.0 - fraction) / fraction).ceil() as u64)
}
