//! Opens sled databases and makes their writes durable.
//!
//! On Linux, sled's `flush` ends in `sync_file_range`, which survives a process crash but not a machine crash. We therefore
//! call `sync_data` on the database file afterwards. Pages larger than a quarter of a segment would go to blob files, which
//! sled never syncs, so segments are large and callers limit the size of values. Opening never repairs a database.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use stevedore_types::diagnostic::Code;
use stevedore_types::error::ResultExt as _;
use stevedore_types::{Error, Result};

/// With values under 64 KiB, a leaf (16 values, plus up to ten updates before it is rewritten) stays under a quarter of this
/// size, so it never becomes a blob.
const SEGMENT_BYTES: usize = 8 * 1024 * 1024;

/// How long to wait for a locked database.
const LOCKED_FOR: Duration = Duration::from_secs(2);

/// A sled database and the file handle that makes it durable.
#[derive(Debug, Clone)]
pub(crate) struct DurableDb {
    pub(crate) db: sled::Db,
    file: std::sync::Arc<File>,
    folder: PathBuf,
}

impl DurableDb {
    /// Everything written so far is on disk when this returns.
    pub(crate) fn sync(&self) -> Result<()> {
        self.db.flush().map_err(|e| self.failed("flushing", &e))?;
        self.file.sync_data().map_err(|e| self.failed("syncing", &e))
    }

    /// Builds the error for a failed operation on this store.
    pub(crate) fn failed(&self, doing: &str, error: &dyn std::fmt::Display) -> Error {
        Error::storage(format!("{doing} the store in '{}' failed: {error}", self.folder.display()))
            .hint(recovery_hint(&self.folder))
    }

    /// Builds the error for stored data that cannot be read back.
    pub(crate) fn damaged(&self, what: impl std::fmt::Display) -> Error {
        damaged(&self.folder, what)
    }
}

fn recovery_hint(folder: &Path) -> String {
    format!(
        "if the disk is healthy, restart; otherwise move '{}' and its sibling directories away and join the \
         cluster again as a new member",
        folder.display()
    )
}

fn damaged(folder: &Path, what: impl std::fmt::Display) -> Error {
    Error::bad_data(format!("the store in '{}' is damaged: {what}", folder.display())).hint(format!(
        "it is not repaired automatically: move '{}' and its sibling directories away and join the cluster \
         again as a new member, or restore all of them from a backup",
        folder.display()
    ))
}

/// The result of opening a database. The outer error is a panic in sled.
type Opened = std::thread::Result<sled::Result<sled::Db>>;

fn is_locked(opened: &Opened) -> bool {
    matches!(opened, Ok(Err(sled::Error::Io(e))) if e.to_string().contains("could not acquire lock"))
}

/// Deletes snapshots that sled did not finish writing, for example on a full disk, because sled would mistake such a file for
/// the newest snapshot. All their data is also in `db`. Returns whether there were any.
fn remove_unfinished_snapshots(folder: &Path) -> Result<bool> {
    let remove = || {
        let mut found = false;
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "generating") {
                std::fs::remove_file(path)?;
                found = true;
            }
        }
        Ok::<_, Error>(found)
    };
    remove().context(|| format!("deleting unfinished snapshots in '{}'", folder.display()))
}

/// Opens or creates a database. Blocks for a limited time if it is locked. If it is damaged, the error names the directory and
/// explains how to recover.
///
/// With `reclaim_every_ms`, sled also frees sparse segments in the background, instead of only one page at a time during writes.
pub(crate) fn open_sled(folder: &Path, cache_bytes: u64, reclaim_every_ms: Option<u64>) -> Result<DurableDb> {
    let fresh = !folder.join("db").exists();
    std::fs::create_dir_all(folder)
        .map_err(Error::from)
        .context(|| format!("creating the directory '{}'", folder.display()))?;
    if !fresh && !folder.join("conf").exists() {
        return Err(damaged(folder, "its file 'conf' is missing"));
    }
    let config = sled::Config::new()
        .path(folder)
        .segment_size(SEGMENT_BYTES)
        .cache_capacity(cache_bytes)
        .flush_every_ms(reclaim_every_ms);
    // sled asserts on some kinds of damage instead of returning an error.
    let try_open = || catch_unwind(AssertUnwindSafe(|| config.open()));
    let open = || {
        let mut opened = try_open();
        // sled's background threads release a store shortly after its last user in this process drops it.
        let given_up = Instant::now() + LOCKED_FOR;
        while is_locked(&opened) && Instant::now() < given_up {
            std::thread::sleep(LOCKED_FOR / 20);
            opened = try_open();
        }
        opened
    };
    let mut opened = open();
    if !matches!(opened, Ok(Ok(_))) && !is_locked(&opened) && remove_unfinished_snapshots(folder)? {
        opened = open();
    }
    let db = match opened {
        Ok(Ok(db)) => db,
        locked if is_locked(&locked) => {
            return Err(Error::conflict(format!("another process uses the store in '{}'", folder.display()))
                .diagnosed(Code::DATA_DIRECTORY_IN_USE)
                .hint("stop it, or give this process its own data directory"));
        }
        Ok(Err(sled::Error::Io(e))) => {
            return Err(Error::from(e)
                .context(format!("opening the store in '{}'", folder.display()))
                .hint(recovery_hint(folder)));
        }
        Ok(Err(e)) => return Err(damaged(folder, e)),
        Err(_) => return Err(damaged(folder, "its file 'db' cannot be read")),
    };
    let file = File::options()
        .read(true)
        .write(true)
        .open(folder.join("db"))
        .map_err(Error::from)
        .context(|| format!("opening the store in '{}'", folder.display()))?;
    let opened = DurableDb { db, file: std::sync::Arc::new(file), folder: folder.to_owned() };
    if fresh {
        opened.sync()?;
        File::open(folder.join("conf"))
            .and_then(|f| f.sync_all())
            .map_err(|e| opened.failed("syncing", &e))?;
        sync_folder(folder)?;
        if let Some(parent) = folder.parent() {
            sync_folder(parent)?;
        }
    }
    Ok(opened)
}

/// Makes a directory's entries durable.
pub(crate) fn sync_folder(folder: &Path) -> Result<()> {
    File::open(folder)
        .and_then(|f| f.sync_all())
        .map_err(Error::from)
        .context(|| format!("syncing the directory '{}'", folder.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn a_store_that_cannot_be_read_names_its_folder_and_the_way_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        {
            let store = open_sled(&path, 1 << 20, None).unwrap();
            for i in 0..2_000_u32 {
                store.db.insert(i.to_be_bytes(), vec![7_u8; 4_000]).unwrap();
            }
            store.sync().unwrap();
        }
        std::fs::remove_file(path.join("conf")).unwrap();

        let error = open_sled(&path, 1 << 20, None).unwrap_err();

        assert!(error.to_string().contains(&path.display().to_string()), "{error}");
        assert!(error.hint_text().unwrap().contains("join the cluster again as a new member"));
    }

    #[test]
    fn a_snapshot_that_a_full_disk_cut_short_does_not_damage_the_store() {
        let folder = tempfile::tempdir().unwrap();
        let store = open_sled(folder.path(), 1 << 20, None).unwrap();
        store.db.insert("key", "value").unwrap();
        store.sync().unwrap();
        drop(store);
        for length in [0, 100] {
            std::fs::write(folder.path().join("snap.00000000FFFFFFFF.generating"), vec![7; length]).unwrap();
            let store = open_sled(folder.path(), 1 << 20, None).unwrap();
            assert_eq!(store.db.get("key").unwrap().unwrap(), "value");
        }
    }

    #[test]
    fn a_store_in_use_is_not_opened_twice() {
        let folder = tempfile::tempdir().unwrap();
        let _held = open_sled(folder.path(), 1 << 20, None).unwrap();
        let error = open_sled(folder.path(), 1 << 20, None).unwrap_err();
        assert!(error.to_string().contains("another process"), "{error}");
    }
}
