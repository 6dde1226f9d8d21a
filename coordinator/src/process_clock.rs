//! The clock of a coordinator's process: that of the machine, unless a test advances it from another process.
//!
//! If `STEVEDORE_TEST_CLOCK_FILE` names a file, the clock is ahead by the number of milliseconds in it, which may only grow.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use stevedore_server::timer::TestClock;
use stevedore_types::clock::{Clock, SystemClock};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The system's clock, unless a test controls it through a file.
pub fn process_clock() -> Arc<dyn Clock> {
    let Some(path) = std::env::var_os("STEVEDORE_TEST_CLOCK_FILE") else { return Arc::new(SystemClock) };
    tracing::warn!("STEVEDORE_TEST_CLOCK_FILE is set, so snapshots and history may expire early");
    let clock = Arc::new(TestClock::default());
    catch_up(&clock, path.as_ref());
    let while_used = Arc::downgrade(&clock);
    std::thread::spawn(move || {
        while let Some(clock) = while_used.upgrade() {
            std::thread::sleep(POLL_INTERVAL);
            catch_up(&clock, path.as_ref());
        }
    });
    clock
}

/// A file that is missing or being written changes nothing.
fn catch_up(clock: &TestClock, path: &Path) {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let ahead = Duration::from_millis(text.trim().parse().unwrap_or(0));
    if ahead > clock.skipped() {
        clock.advance(ahead - clock.skipped());
    }
}
