//! How long a file must stay unchanged before a pipe takes it to be complete.

use stevedore_state::pipes::{FileState, Origin, PipeFile, Scope};
use stevedore_types::sftp;
use stevedore_types::store_kind::StoreKind;

/// A local file is visible while it is being written.
const LOCAL_MS: u64 = 5_000;
/// So is each flush of a file in Azure Data Lake Storage.
const AZURE_MS: u64 = 10_000;
/// An upload to an SFTP server is visible too, and can pause for longer.
const SFTP_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy)]
pub struct Settling {
    /// For a file that no event has announced as complete.
    pub(crate) listed_ms: u64,
    announced_ms: u64,
    is_azure: bool,
}

impl Settling {
    pub fn new(scope: &Scope, settle_time_ms: Option<u64>) -> Self {
        let is_azure = scope.store.kind == StoreKind::Azblob.as_str();
        let (listed_ms, announced_ms) = match settle_time_ms {
            Some(ms) => (ms, ms),
            None if scope.store.kind == StoreKind::Fs.as_str() => (LOCAL_MS, LOCAL_MS),
            None if scope.store.kind == sftp::SCHEME => (SFTP_MS, SFTP_MS),
            None if is_azure && scope.marker_file.is_none() => (AZURE_MS, 0),
            None => (0, 0),
        };
        Self { listed_ms, announced_ms, is_azure }
    }

    pub(crate) fn time_ms(self, file: &PipeFile) -> u64 {
        // In the other states, the event may have been about an earlier version.
        let is_announced =
            file.origin == Origin::Event && matches!(file.state, FileState::Pending | FileState::Retrying);
        if is_announced { self.announced_ms } else { self.listed_ms }
    }

    /// Whether an empty file may get its content without another event. With a hierarchical namespace, Azure announces a
    /// copy when it starts.
    pub(crate) fn may_fill(self, file: &PipeFile) -> bool {
        self.is_azure && file.origin == Origin::Event
    }
}
