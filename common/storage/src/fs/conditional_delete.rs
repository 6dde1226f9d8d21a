//! Deletes or moves one version of a local file, and never a later one. All functions block.
//!
//! File systems have no conditional delete. The file is renamed to a hidden name, where no delivery can replace it, and then
//! checked: it is removed or renamed back. The hidden name depends only on the file's name and version, so the next attempt finds it
//! after a crash. Nothing protects a writer that keeps the file open.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest, Sha256};
use stevedore_types::file_identity::FileVersion;
use uuid::Uuid;

use super::moves::{move_to_first_free, rename_new};
use super::version_of;
use crate::destination::with_suffix;
use crate::list::UNFINISHED;

/// Loads into two tables may purge the same version at the same time.
static LOCKS: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];

/// What becomes of a file that still has its version.
pub(super) enum Fate {
    Delete,
    /// It gets the first of these paths that is free.
    MoveTo([PathBuf; 2]),
}

fn lock_hidden_name(file: &Path, version: &FileVersion) -> (PathBuf, MutexGuard<'static, ()>) {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let digest = Sha256::digest(format!("{name}/{}", version.etag.as_deref().unwrap_or_default()));
    let hidden = file.with_file_name(format!("{UNFINISHED}purge-{}", hex::encode(&digest[..16])));
    (hidden, LOCKS[usize::from(digest[0])].lock())
}

/// Returns false if the file has another version, and is kept.
pub(super) fn remove(file: &Path, version: &FileVersion, fate: &Fate) -> Result<bool> {
    let (hidden, _lock) = lock_hidden_name(file, version);
    match rename_new(file, &hidden) {
        Ok(()) => remove_or_rename_back(&hidden, file, version, fate),
        // A full disk, or a mounted bucket, may allow only the deletion.
        Err(_) => check_and_remove(file, version, fate),
    }
}

/// Finishes a [`remove`] that was interrupted, if there was one.
pub(super) fn resume(file: &Path, version: &FileVersion, fate: &Fate) -> Result<()> {
    let (hidden, _lock) = lock_hidden_name(file, version);
    if hidden.symlink_metadata().is_ok() {
        remove_or_rename_back(&hidden, file, version, fate)?;
    }
    Ok(())
}

fn check_and_remove(file: &Path, version: &FileVersion, fate: &Fate) -> Result<bool> {
    let removed = match (file.metadata(), fate) {
        (Ok(meta), _) if !version_of(&meta).same_content(version) => return Ok(false),
        (Ok(_), Fate::MoveTo(paths)) => return move_to_first_free(file, paths).map(|()| true),
        // A link whose target was purged first is deleted too.
        (Err(e), _) if e.kind() != ErrorKind::NotFound || !file.is_symlink() => Err(e),
        _ => std::fs::remove_file(file),
    };
    match removed {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
        _ => Ok(true),
    }
}

fn remove_or_rename_back(hidden: &Path, file: &Path, version: &FileVersion, fate: &Fate) -> Result<bool> {
    let removed = check_and_remove(hidden, version, fate);
    if matches!(removed, Ok(true)) {
        return removed;
    }
    match rename_new(hidden, file) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists && removed.is_ok() => {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let kept =
                file.with_file_name(with_suffix(&name, &format!("{:08x}", Uuid::new_v4().as_fields().0)));
            tracing::warn!(file = %kept.display(), "two files of one name arrived during PURGE; the first was renamed");
            rename_new(hidden, &kept)?;
        }
        // The next attempt finds the hidden file.
        Err(_) if removed.is_err() => {}
        renamed => renamed?,
    }
    removed
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn deliver(file: &Path, text: &str) -> FileVersion {
        std::fs::write(file, text).unwrap();
        version_of(&file.metadata().unwrap())
    }

    /// The contents of the files in a directory, all of which must be visible CSV files.
    fn contents(directory: &Path) -> Vec<String> {
        let mut files: Vec<_> = directory.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        assert!(files.iter().all(|file| file.extension() == Some("csv".as_ref())), "{files:?}");
        files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect()
    }

    #[test]
    fn a_version_that_arrives_after_the_check_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.csv");
        let (first, second) = (deliver(&file, "1"), deliver(&file, "22"));
        assert!(!remove(&file, &first, &Fate::Delete).unwrap());
        assert_eq!(contents(directory.path()), ["22"]);
        assert!(remove(&file, &second, &Fate::Delete).unwrap());
        assert!(contents(directory.path()).is_empty());
    }

    #[test]
    fn a_move_is_finished_after_a_crash_and_replaces_nothing() {
        let (inbox, archive) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let file = inbox.path().join("a.csv");
        let fate = Fate::MoveTo(["a.csv", "b.csv"].map(|name| archive.path().join(name)));
        let first = deliver(&file, "1");
        std::fs::rename(&file, lock_hidden_name(&file, &first).0).unwrap();
        let second = deliver(&file, "22");
        resume(&file, &first, &fate).unwrap();
        assert!(!remove(&file, &first, &fate).unwrap());
        assert!(remove(&file, &second, &fate).unwrap());
        let third = deliver(&file, "333");
        assert_eq!(remove(&file, &third, &fate).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(contents(inbox.path()), ["333"]);
        assert_eq!(contents(archive.path()), ["1", "22"]);
    }

    #[test]
    fn a_crash_after_the_rename_loses_only_the_loaded_version() {
        for before in [None, Some("22")] {
            for after in [None, Some("333")] {
                let directory = tempfile::tempdir().unwrap();
                let file = directory.path().join("a.csv");
                let loaded = deliver(&file, "1");
                before.iter().for_each(|text| drop(deliver(&file, text)));
                std::fs::rename(&file, lock_hidden_name(&file, &loaded).0).unwrap();
                after.iter().for_each(|text| drop(deliver(&file, text)));
                resume(&file, &loaded, &Fate::Delete).unwrap();
                assert_eq!(contents(directory.path()), Vec::from_iter(before.into_iter().chain(after)));
            }
        }
    }
}
