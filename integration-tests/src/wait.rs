//! Waits for a condition instead of a fixed time, with a deadline that turns a hang into a failure.

use std::time::Duration;

/// Far more than any wait needs on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `condition` until it holds. `what` describes it in the failure message.
pub async fn until<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = tokio::time::timeout(DEADLINE, polling).await;
    assert!(result.is_ok(), "timed out after {DEADLINE:?} waiting until {what}");
}
