//! Lets fault tests stop a coordinator at a step that makes no request they could hold.
//!
//! If `STEVEDORE_TEST_PAUSE_DIR` names a directory, work waits at a pause point while a file with the point's name exists
//! there, and panics if that file contains `panic`. Without the variable, a pause point does nothing.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

static DIRECTORY: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("STEVEDORE_TEST_PAUSE_DIR").map(PathBuf::from));

pub async fn pause_point(name: &str) {
    let Some(directory) = &*DIRECTORY else { return };
    while let Ok(content) = tokio::fs::read(directory.join(name)).await {
        assert!(content != b"panic", "a test requested a panic at '{name}'");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
