//! Reads a file that never changes and whose size is known, such as a table's data file, without asking for its version first.

use std::ops::Range;

use bytes::Bytes;
use stevedore_types::Result;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::store_kind::StoreKind;
use tokio::sync::OnceCell;

use crate::{PinnedFile, Store};

#[derive(Debug)]
pub struct ImmutableFile {
    store: Store,
    uri: String,
    path: String,
    size: u64,
    /// Set for a local file, and after a failed read.
    pinned: OnceCell<PinnedFile>,
}

impl ImmutableFile {
    /// Sends no request. Fails if the URI is outside the store's root.
    pub fn new(store: &Store, uri: &str, size: u64) -> Result<Self> {
        let path = store.path_of_uri(uri)?;
        Ok(Self { store: store.clone(), uri: uri.to_owned(), path, size, pinned: OnceCell::new() })
    }

    pub fn uri(&self) -> &str {
        &self.uri
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    /// Takes one request, unless that fails or the file has another size.
    pub async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let is_within = !range.is_empty() && range.end <= self.size;
        if is_within && self.store.root.kind() != StoreKind::Fs && !self.pinned.initialized() {
            match self.read_unpinned(range.clone()).await {
                Ok(bytes) if bytes.len() as u64 == range.end - range.start => return Ok(bytes),
                // A pinned read retries, and explains what is wrong with the file.
                Ok(_) => tracing::debug!(uri = self.uri, "a read returned another range"),
                Err(error) => tracing::debug!(uri = self.uri, %error, "a read failed"),
            }
        }
        let file = self.pinned.get_or_try_init(|| self.store.open_current(&self.path)).await?;
        file.read_range(range).await
    }

    async fn read_unpinned(&self, range: Range<u64>) -> Result<Bytes> {
        let version = FileVersion { size: self.size, etag: None, version: None, last_modified_ms: 0 };
        let path = self.store.path_to_read(&self.path).await?;
        self.store.backend.open(&path, &version).await?.read(range).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::ErrorKind;

    use super::*;

    #[tokio::test]
    async fn only_a_failed_read_asks_for_the_version() {
        let store = Store::in_memory();
        store.put("a", "0123".into()).await.unwrap();
        let open = |path, size| ImmutableFile::new(&store, &store.uri(path), size).unwrap();
        let intact = open("a", 4);
        assert_eq!(intact.read(1..3).await.unwrap(), "12");
        assert!(!intact.pinned.initialized());
        assert_eq!(open("a", 9).read(2..9).await.unwrap_err().kind(), ErrorKind::BadData);
        assert_eq!(open("b", 4).read(0..4).await.unwrap_err().kind(), ErrorKind::NotFound);
    }
}
