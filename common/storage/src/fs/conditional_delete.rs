//! Deletes one version of a local file, and never a later one. All functions block.
//!
//! File systems have no conditional delete. The file is renamed to a hidden name, where no delivery can replace it, and then
//! checked: it is deleted or moved back. The hidden name depends only on the file's name and version, so the next attempt finds it
//! after a crash. Nothing protects a writer that keeps the file open.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use sha2::{Digest, Sha256};
use stevedore_types::file_identity::FileVersion;
use uuid::Uuid;

use super::version_of;
use crate::list::UNFINISHED;

/// Loads into two tables may purge the same version at the same time.
static LOCKS: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];

fn lock_hidden_name(file: &Path, version: &FileVersion) -> (PathBuf, MutexGuard<'static, ()>) {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let digest = Sha256::digest(format!("{name}/{}", version.etag.as_deref().unwrap_or_default()));
    let hidden = file.with_file_name(format!("{UNFINISHED}purge-{}", hex::encode(&digest[..16])));
    (hidden, LOCKS[usize::from(digest[0])].lock())
}

/// Returns false if the file has another version, and is kept.
pub(super) fn delete(file: &Path, version: &FileVersion) -> Result<bool> {
    let (hidden, _lock) = lock_hidden_name(file, version);
    match rename_new(file, &hidden) {
        Ok(()) => delete_or_move_back(&hidden, file, version),
        // A full disk, or a mounted bucket, may allow only the deletion.
        Err(_) => check_and_delete(file, version),
    }
}

/// Finishes a [`delete`] that was interrupted, if there was one.
pub(super) fn resume(file: &Path, version: &FileVersion) -> Result<()> {
    let (hidden, _lock) = lock_hidden_name(file, version);
    if hidden.symlink_metadata().is_ok() {
        delete_or_move_back(&hidden, file, version)?;
    }
    Ok(())
}

fn check_and_delete(file: &Path, version: &FileVersion) -> Result<bool> {
    let deleted = match file.metadata() {
        Ok(meta) if !version_of(&meta).same_content(version) => return Ok(false),
        // A link whose target was purged first is deleted too.
        Err(e) if e.kind() != ErrorKind::NotFound || !file.is_symlink() => Err(e),
        _ => std::fs::remove_file(file),
    };
    match deleted {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
        _ => Ok(true),
    }
}

fn delete_or_move_back(hidden: &Path, file: &Path, version: &FileVersion) -> Result<bool> {
    let deleted = check_and_delete(hidden, version);
    if matches!(deleted, Ok(true)) {
        return deleted;
    }
    match rename_new(hidden, file) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists && deleted.is_ok() => {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let (stem, extensions) = name.split_at(name.find('.').unwrap_or(name.len()));
            let kept =
                file.with_file_name(format!("{stem}-{:08x}{extensions}", Uuid::new_v4().as_fields().0));
            tracing::warn!(file = %kept.display(), "two files of one name arrived during PURGE; the first was renamed");
            rename_new(hidden, &kept)?;
        }
        moved => moved?,
    }
    deleted
}

/// Renames a file, unless `to` exists.
fn rename_new(from: &Path, to: &Path) -> Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Ok(()) => Ok(()),
        Err(_) if to.symlink_metadata().is_ok() => Err(ErrorKind::AlreadyExists.into()),
        // NFS does not support the flag.
        Err(_) => std::fs::rename(from, to),
    }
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
        assert!(!delete(&file, &first).unwrap());
        assert_eq!(contents(directory.path()), ["22"]);
        assert!(delete(&file, &second).unwrap());
        assert!(contents(directory.path()).is_empty());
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
                resume(&file, &loaded).unwrap();
                assert_eq!(contents(directory.path()), Vec::from_iter(before.into_iter().chain(after)));
            }
        }
    }
}
