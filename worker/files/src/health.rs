//! Monitors the worker's disk and memory, so that it gets only work that it can do.
//!
//! Owns the directory to which slices and queries spill, and the result of the last check. Provides the [`WorkerHealth`] sent
//! with each heartbeat, and the errors for that directory. The leader prefers healthy workers; the worker makes no decision
//! itself. An unresponsive disk must never block the session, so checks run on a separate thread.

use std::fs::{File, TryLockError};
use std::io::{Error as IoError, ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arrow::error::ArrowError;
use parking_lot::Mutex;
use stevedore_server::{container, platform};
use stevedore_types::local_file::create_private_directory;
use stevedore_types::{Error, Result};

use crate::range_cache::{CachedRanges, RangeCache};

/// The interval between checks.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// A disk whose check takes longer is reported as unresponsive.
const TIMEOUT: Duration = Duration::from_secs(10);
/// With fewer free bytes than this, a slice that spills is likely to fail.
const MIN_DISK: u64 = 256 << 20;
/// The name prefix of DataFusion's spill directories.
const OF_QUERIES: &str = "datafusion-";
/// With fewer free bytes than this, the operating system is about to kill processes.
const MIN_MEMORY: u64 = 64 << 20;

/// The result of checking a worker's disk and memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerHealth {
    /// Free bytes in the spill directory, if known.
    pub disk_free: Option<u64>,
    /// Free bytes of memory on the machine or in the worker's container.
    pub memory_free: Option<u64>,
    /// Why other workers should be preferred, if there is a reason.
    pub trouble: Option<String>,
}

/// The spill directory and the result of its last check.
#[derive(Debug)]
pub struct WorkFolder {
    path: PathBuf,
    found: Mutex<WorkerHealth>,
    /// Held for the lifetime of the process.
    lock: Mutex<Option<File>>,
    ranges: RangeCache,
}

impl WorkFolder {
    /// The directory is not checked yet.
    pub fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            path,
            found: Mutex::default(),
            lock: Mutex::default(),
            ranges: RangeCache::default(),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens an owner's part of the disk cache, which grows to `max_bytes` or a quarter of the free space. `None` if the last check
    /// found no usable disk.
    pub async fn cached_ranges(&self, owner: &str, max_bytes: u64) -> Option<CachedRanges> {
        let free_bytes = self.condition().disk_free?;
        self.ranges.open(&self.path, owner, max_bytes.min(free_bytes / 4)).await
    }

    /// Locks the directory for this process, and removes the query spill files left by a killed process.
    pub async fn take(&self) {
        let path = self.path.clone();
        let taken = tokio::task::spawn_blocking(move || take(&path)).await;
        match taken.unwrap_or_else(|ended| Err(IoError::other(ended))) {
            Ok(Some(lock)) => *self.lock.lock() = Some(lock),
            Ok(None) => {
                let folder = self.path.display();
                tracing::warn!(%folder, "another worker uses this directory: give each worker its own data_dir");
            }
            Err(error) => tracing::warn!("{}", unwritable(&self.path, &error)),
        }
    }

    /// The result of the last check.
    pub fn condition(&self) -> WorkerHealth {
        self.found.lock().clone()
    }

    /// Checks periodically until the future is dropped.
    pub async fn watch(self: Arc<Self>) {
        loop {
            self.look().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs one check. No second check starts while one is outstanding.
    pub async fn look(&self) {
        let path = self.path.clone();
        let mut looking = tokio::task::spawn_blocking(move || look(&path));
        let found = match tokio::time::timeout(TIMEOUT, &mut looking).await {
            Ok(found) => found,
            Err(_) => {
                let trouble = format!("directory '{}' is not responding", self.path.display());
                self.note(WorkerHealth { trouble: Some(trouble), ..WorkerHealth::default() });
                looking.await
            }
        };
        // A check that panicked yields no findings.
        self.note(found.unwrap_or_default());
    }

    fn note(&self, condition: WorkerHealth) {
        let mut found = self.found.lock();
        match (&found.trouble, &condition.trouble) {
            (None, Some(trouble)) => {
                tracing::warn!(trouble, "the worker is degraded; other workers are preferred for new work")
            }
            (Some(_), None) => tracing::info!("the worker has enough disk space and memory again"),
            _ => {}
        }
        *found = condition;
    }
}

/// Locks the directory. Returns `None` if another process holds the lock.
fn take(folder: &Path) -> Result<Option<File>, IoError> {
    create_private_directory(folder)?;
    let lock = File::create(folder.join("lock"))?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(None),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(OF_QUERIES) {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(Some(lock))
}

fn look(folder: &Path) -> WorkerHealth {
    let disk_free = try_to_write(folder).and_then(|()| {
        let disk = rustix::fs::statvfs(folder)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    });
    let memory_free = free_memory();
    let trouble = match &disk_free {
        Err(error) => Some(unwritable(folder, error).to_string()),
        Ok(free) => resource_shortage(folder, *free, memory_free),
    };
    WorkerHealth { disk_free: disk_free.ok(), memory_free, trouble }
}

/// Recreates the directory first, because a cleaner of old files may have removed it.
fn try_to_write(folder: &Path) -> Result<(), IoError> {
    create_private_directory(folder)?;
    tempfile::tempfile_in(folder)?.write_all(&[0; 4096])
}

fn resource_shortage(folder: &Path, disk: u64, memory: Option<u64>) -> Option<String> {
    let mib = |bytes: u64| bytes >> 20;
    if disk < MIN_DISK {
        let folder = folder.display();
        return Some(format!(
            "directory '{folder}' has {} MiB left, less than {}; free space there, or set data_dir to a \
             larger disk",
            mib(disk),
            mib(MIN_DISK)
        ));
    }
    let memory = memory.filter(|memory| *memory < MIN_MEMORY)?;
    Some(format!(
        "the machine has {} MiB of memory left, less than {}; lower memory_budget, or stop other programs",
        mib(memory),
        mib(MIN_MEMORY)
    ))
}

/// Converts a failure to write spilled rows into an error that names the directory.
pub fn unwritable(folder: &Path, error: &IoError) -> Error {
    let folder = folder.display();
    match error.kind() {
        IoKind::StorageFull | IoKind::QuotaExceeded => {
            Error::exhausted(format!("no space left in spill directory '{folder}'"))
                .hint("free space there, or set the worker's data_dir to a larger disk")
        }
        _ => Error::exhausted(format!("cannot use spill directory '{folder}': {error}"))
            .hint("fix the directory, or set the worker's data_dir to another one"),
    }
}

/// Runs file I/O in the spill directory, off the core threads.
pub(crate) async fn on_disk<T: Send + 'static>(
    folder: &Path,
    work: impl FnOnce(&Path) -> Result<T, ArrowError> + Send + 'static,
) -> Result<T> {
    let folder = folder.to_owned();
    let work = move || {
        work(&folder).map_err(|error| match error {
            ArrowError::IoError(_, error) => unwritable(&folder, &error),
            other => Error::from(other).context("spilling rows to disk"),
        })
    };
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| Error::internal(format!("spilling rows failed: {e}")))?
}

/// The free memory of the machine, or of the container if that is less.
fn free_memory() -> Option<u64> {
    platform::free_memory().into_iter().chain(container::memory().map(|memory| memory.free)).min()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn deleted_directory_is_recreated_or_reported_as_degraded() {
        let root = tempfile::tempdir().unwrap();
        let folder = WorkFolder::new(root.path().join("spill"));
        folder.look().await;
        assert!(folder.condition().disk_free.is_some());
        std::fs::remove_dir(folder.path()).unwrap();
        folder.look().await;
        assert!(folder.path().is_dir());
        std::fs::remove_dir(folder.path()).unwrap();
        std::fs::write(folder.path(), "in the way").unwrap();
        folder.look().await;
        let WorkerHealth { disk_free, trouble, .. } = folder.condition();
        assert_eq!(disk_free, None);
        let trouble = trouble.unwrap();
        let named = format!("cannot use spill directory '{}'", folder.path().display());
        assert!(trouble.starts_with(&named) && trouble.contains("data_dir"), "{trouble}");
    }

    #[tokio::test]
    async fn cleanup_removes_only_files_of_dead_workers() {
        let root = tempfile::tempdir().unwrap();
        let (first, second) = (WorkFolder::new(root.path().into()), WorkFolder::new(root.path().into()));
        let spilled = root.path().join("datafusion-x1/.tmp1");
        let spill = || {
            std::fs::create_dir_all(spilled.parent().unwrap()).unwrap();
            std::fs::write(&spilled, "rows").unwrap();
        };
        spill();
        first.take().await;
        assert!(!spilled.exists());
        spill();
        second.take().await;
        assert!(spilled.exists());
        drop(first);
        second.take().await;
        assert!(!spilled.exists());
    }

    #[test]
    fn low_disk_or_memory_degrades_the_worker() {
        let trouble = |disk, memory| resource_shortage(Path::new("/data/spill"), disk, memory);
        assert_eq!(trouble(MIN_DISK, Some(MIN_MEMORY)), None);
        assert_eq!(trouble(MIN_DISK, None), None);
        let disk = trouble(12 << 20, Some(0)).unwrap();
        assert!(disk.starts_with("directory '/data/spill' has 12 MiB left, less than 256; "), "{disk}");
        let memory = trouble(MIN_DISK, Some(3 << 20)).unwrap();
        assert!(memory.starts_with("the machine has 3 MiB of memory left, less than 64; "), "{memory}");
    }

    #[test]
    fn full_disk_error_names_the_directory_and_the_fix() {
        let error = unwritable(Path::new("/data/spill"), &IoError::from(IoKind::StorageFull));
        let text = "no space left in spill directory '/data/spill'; free space there, \
                    or set the worker's data_dir to a larger disk";
        assert_eq!(error.to_string(), text);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn free_memory_is_read_from_the_system() {
        assert_eq!(
            container::number_behind("MemFree: 1 kB\nMemAvailable:   12345 kB\n", "MemAvailable:"),
            Some(12345)
        );
        assert!(free_memory().is_some());
    }
}
