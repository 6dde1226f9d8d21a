//! Tells an outage of a pipe's store from a fault of one object.
//!
//! An outage stalls the pipe, which is one problem. Its files are retried, and none of them is reported as failed.

use std::time::Duration;

use stevedore_state::pipes::{ALERT_AT_ATTEMPT, FileState, FileUpdate};
use stevedore_storage::{Store, timeout_unless_throttled};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::location::directory_of;
use stevedore_types::{Error, ErrorKind};

/// Ends the retries of the store's client.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
const PROBE_PREFIX: &str = "stevedore-probe-";

/// Requests an object that does not exist, beside one that the store has failed to deliver. A store that works refuses that at
/// once. Returns the error of the outage, if there is one.
pub(crate) async fn detect(store: &Store, failed_path: &str) -> Option<Error> {
    let directory = directory_of(failed_path);
    let path = format!("{directory}{PROBE_PREFIX}{}", &failed_path[directory.len()..]);
    let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
    let read = async { store.open(&path, &version).await?.read_all(version.size).await };
    match timeout_unless_throttled(PROBE_TIMEOUT, read).await {
        Some(Ok(_)) => None,
        Some(Err(error)) if !matches!(error.kind(), ErrorKind::Storage | ErrorKind::Unavailable) => None,
        Some(Err(_)) | None => {
            let error = Error::unavailable("the store of its files keeps failing or does not respond");
            Some(error.diagnosed(Code::STORE_UNAVAILABLE).hint("the files load when it is available again"))
        }
    }
}

/// Keeps the attempts that an outage has caused below the number at which a file is reported.
pub(crate) fn excuse(updates: &mut [FileUpdate]) {
    for update in updates {
        if let FileUpdate::Put(file) = update
            && file.state == FileState::Retrying
        {
            file.attempts = file.attempts.min(ALERT_AT_ATTEMPT - 1);
        }
    }
}
