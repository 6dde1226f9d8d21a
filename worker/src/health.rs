//! How a worker finds its disk and memory, so that it gets only work that it can do.
//!
//! Owns: the folder to which slices and queries write what their memory does not hold, and what was last found of it.
//! Goes out: [`WorkerHealth`], with each heartbeat, and the errors of that folder. The leader gives work to workers
//! without a trouble first; a worker decides nothing itself. A disk that does not answer must never be in the way of
//! the session: it is looked at by a thread of its own.

use std::fs::{File, TryLockError};
use std::io::{Error as IoError, ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arrow::error::ArrowError;
use parking_lot::Mutex;
use stevedore_server::container;
use stevedore_server::container::number_behind;
use stevedore_types::{Error, Result};

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// A disk that takes longer is said not to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// With less space than this a slice that holds rows on disk is likely to fail, bytes.
const MIN_DISK: u64 = 256 << 20;
/// How the folders begin that DataFusion spills to.
const OF_QUERIES: &str = "datafusion-";
/// With less than this the system is about to end processes, bytes.
const MIN_MEMORY: u64 = 64 << 20;

/// What a worker works with, as it finds it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerHealth {
    /// Bytes that it can still write to its folder; `None` where that is not known.
    pub disk_free: Option<u64>,
    /// Bytes that the machine, or the worker's container, has left.
    pub memory_free: Option<u64>,
    /// Why work had better go to other workers.
    pub trouble: Option<String>,
}

/// The folder, and the last look at it.
#[derive(Debug)]
pub struct WorkFolder {
    path: PathBuf,
    found: Mutex<WorkerHealth>,
    /// Held as long as the process lives.
    lock: Mutex<Option<File>>,
}

impl WorkFolder {
    /// A folder that was not looked at yet.
    pub fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self { path, found: Mutex::default(), lock: Mutex::default() })
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Takes the folder for this process, and removes the files of queries that one which was killed has left there.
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

    /// What the last look found.
    pub fn condition(&self) -> WorkerHealth {
        self.found.lock().clone()
    }

    /// Looks again and again, until it is dropped.
    pub async fn watch(self: Arc<Self>) {
        loop {
            self.look().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Looks once. While a look has no answer there is no second one.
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
        // A look that panicked has found nothing.
        self.note(found.unwrap_or_default());
    }

    fn note(&self, condition: WorkerHealth) {
        let mut found = self.found.lock();
        match (&found.trouble, &condition.trouble) {
            (None, Some(trouble)) => tracing::warn!(trouble, "the worker is degraded; other workers are preferred for new work"),
            (Some(_), None) => tracing::info!("the worker has enough disk space and memory again"),
            _ => {}
        }
        *found = condition;
    }
}

/// The lock of the folder; `None` where somebody has it.
fn take(folder: &Path) -> Result<Option<File>, IoError> {
    std::fs::create_dir_all(folder)?;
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
        Ok(free) => scarce(folder, *free, memory_free),
    };
    WorkerHealth { disk_free: disk_free.ok(), memory_free, trouble }
}

/// What clears old files away may have taken the folder as well: it is made again.
fn try_to_write(folder: &Path) -> Result<(), IoError> {
    std::fs::create_dir_all(folder)?;
    tempfile::tempfile_in(folder)?.write_all(&[0; 4096])
}

fn scarce(folder: &Path, disk: u64, memory: Option<u64>) -> Option<String> {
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

/// What went wrong as rows were written to a worker's folder.
pub(crate) fn unwritable(folder: &Path, error: &IoError) -> Error {
    let folder = folder.display();
    match error.kind() {
        IoKind::StorageFull | IoKind::QuotaExceeded => Error::exhausted(format!(
            "no space left in spill directory '{folder}'"
        ))
        .hint("free space there, or set the worker's data_dir to a larger disk"),
        _ => Error::exhausted(format!(
            "cannot use spill directory '{folder}': {error}"
        ))
        .hint("fix the directory, or set the worker's data_dir to another one"),
    }
}

/// Works with a file of the folder, off the core threads.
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

/// What the machine has left, or the container if that is less.
#[cfg(target_os = "linux")]
fn free_memory() -> Option<u64> {
    let machine = std::fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|text| number_behind(&text, "MemAvailable:"));
    let machine = machine.map(|kib| kib.saturating_mul(1024));
    machine.into_iter().chain(container::memory().map(|memory| memory.free)).min()
}

/// Other systems do not say.
#[cfg(not(target_os = "linux"))]
fn free_memory() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn a_folder_that_was_cleared_away_is_made_again_and_one_that_cannot_be_is_a_trouble() {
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
        let named = format!("folder '{}' cannot be used", folder.path().display());
        assert!(trouble.starts_with(&named) && trouble.contains("data_dir"), "{trouble}");
    }

    #[tokio::test]
    async fn what_a_killed_worker_left_goes_and_what_a_living_one_has_stays() {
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
    fn little_space_and_little_memory_are_troubles() {
        let trouble = |disk, memory| scarce(Path::new("/data/spill"), disk, memory);
        assert_eq!(trouble(MIN_DISK, Some(MIN_MEMORY)), None);
        assert_eq!(trouble(MIN_DISK, None), None);
        let disk = trouble(12 << 20, Some(0)).unwrap();
        assert!(disk.starts_with("folder '/data/spill' has 12 MiB left, less than 256; "), "{disk}");
        let memory = trouble(MIN_DISK, Some(3 << 20)).unwrap();
        assert!(memory.starts_with("the machine has 3 MiB of memory left, less than 64; "), "{memory}");
    }

    #[test]
    fn a_full_disk_is_said_with_its_folder_and_the_way_out() {
        let error = unwritable(Path::new("/data/spill"), &IoError::from(IoKind::StorageFull));
        let text = "no space left in folder '/data/spill' for rows that the memory does not hold; free space there, \
                    or set data_dir of the worker to a larger disk";
        assert_eq!(error.to_string(), text);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_system_says_what_memory_is_left() {
        assert_eq!(number_behind("MemFree: 1 kB\nMemAvailable:   12345 kB\n", "MemAvailable:"), Some(12345));
        assert!(free_memory().is_some());
    }
}
