//! Source files for tests.
#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;

/// Writes a file and returns a task that reads it.
pub(crate) async fn put(store: &Store, index: u32, path: &str, content: impl Into<Bytes>) -> FileTask {
    store.put(path, content.into()).await.unwrap();
    let version = store.head(path).await.unwrap().version;
    FileTask {
        file: index,
        path: path.into(),
        name: path.into(),
        size: version.size,
        etag: version.etag.unwrap_or_default(),
        version: version.version.unwrap_or_default(),
        last_modified_ms: version.last_modified_ms,
        parts: 1,
        ..FileTask::default()
    }
}
