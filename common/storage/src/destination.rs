//! Where a purged file is moved to. A move never replaces a file.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use stevedore_types::Error;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::split_directory;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// The locks of the paths that files are being moved to, each after the name of its store.
static LOCKS: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Clone)]
pub(crate) struct Destination {
    pub(crate) path: String,
    /// Used if `path` is taken. It depends only on the file and its version, so a repeated move finds its earlier copy.
    fallback: String,
}

impl Destination {
    pub(crate) fn new(path: String, file: &FileEntry) -> Self {
        let FileVersion { size, etag, last_modified_ms, .. } = &file.version;
        // Listings are more precise than HTTP dates.
        let seconds = last_modified_ms.div_euclid(1_000);
        let identity = format!("{}/{size}/{seconds}/{}", file.path, etag.as_deref().unwrap_or_default());
        let suffix = hex::encode(&Sha256::digest(identity)[..6]);
        Self { fallback: with_suffix(&path, &suffix), path }
    }

    /// In the order in which they are tried.
    pub(crate) fn candidates(&self) -> [&str; 2] {
        [&self.path, &self.fallback]
    }

    pub(crate) fn taken_error(&self) -> Error {
        Error::already_exists(format!("both '{}' and '{}' already exist", self.path, self.fallback))
    }

    /// Keeps two moves from finding the same name free. Not every store can refuse to replace a file.
    pub(crate) async fn lock(&self, store: &str) -> OwnedMutexGuard<()> {
        let name = format!("{store}/{}", self.path);
        let lock = {
            let mut locks = LOCKS.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(&name).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(name, Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}

/// Adds a suffix before the extensions, which tell the format and the compression: `a.csv.gz` becomes `a-suffix.csv.gz`.
pub(crate) fn with_suffix(path: &str, suffix: &str) -> String {
    let (directory, name) = split_directory(path);
    let (stem, extensions) = name.split_at(name.find('.').unwrap_or(name.len()));
    format!("{directory}{stem}-{suffix}{extensions}")
}
