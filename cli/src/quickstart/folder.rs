//! The tour's directory: creates it, recognizes it by its marker file, and empties it for the next tour.
//!
//! Never modifies a directory that has other contents but no marker, and removes only the two subdirectories that a tour
//! creates.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result, local_file};

const MARKER: &str = ".stevedore-quickstart";
const MARKER_TEXT: &str =
    "Created by 'stevedore quickstart'. Running it again empties 'files' and 'instance' in this directory.\n";
const FILES: &str = "files";
const INSTANCE: &str = "instance";

/// A directory that the tour owns exclusively until this is dropped.
#[derive(Debug)]
pub(super) struct TourFolder {
    root: PathBuf,
    /// Locked, so that one tour cannot empty the directory of another.
    _marker: File,
}

impl TourFolder {
    /// Creates the directory, or empties it if an earlier tour created it.
    ///
    /// # Errors
    /// Invalid input if the directory has other contents; conflict if another tour is running in it; I/O errors.
    pub(super) fn prepare(data_dir: &Path) -> Result<Self> {
        let named = || format!("directory '{}'", data_dir.display());
        stevedore_types::local_file::create_private_directory(data_dir).context(named)?;
        let root = data_dir.canonicalize().context(named)?;
        let marker_path = root.join(MARKER);
        if !marker_path.is_file() {
            if fs::read_dir(&root).context(named)?.next().is_some() {
                return Err(Error::invalid(format!(
                    "'{}' is not empty and was not created by the quickstart, so it was left unchanged",
                    root.display()
                ))
                .hint("specify an empty or new directory with --data-dir"));
            }
            local_file::write(&marker_path, MARKER_TEXT)?;
        }
        let marker = File::open(&marker_path).context(named)?;
        match marker.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(Error::conflict(format!(
                    "another quickstart is running in '{}'",
                    root.display()
                ))
                .hint("wait for it to finish, or specify another directory with --data-dir"));
            }
            // The tour still runs on a file system without locks.
            Err(TryLockError::Error(_)) => {}
        }
        for name in [FILES, INSTANCE] {
            let old = root.join(name);
            match fs::remove_dir_all(&old) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(Error::from(error).context(format!("removing '{}'", old.display())));
                }
                _ => fs::create_dir(&old).context(|| format!("directory '{}'", old.display()))?,
            }
        }
        if root.to_str().is_none() {
            return Err(Error::invalid(format!("the path '{}' is not valid UTF-8", root.display()))
                .hint("specify another directory with --data-dir"));
        }
        Ok(Self { root, _marker: marker })
    }

    /// The absolute path of the directory.
    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// The directory of the sample files.
    pub(super) fn files(&self) -> PathBuf {
        self.root.join(FILES)
    }

    /// The instance's data directory.
    pub(super) fn instance(&self) -> PathBuf {
        self.root.join(INSTANCE)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn a_new_folder_becomes_the_tours_and_a_second_tour_starts_clean() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("tour");
        let first = TourFolder::prepare(&root).unwrap();
        fs::write(first.files().join("old.csv"), "1").unwrap();
        fs::write(root.join("mine.txt"), "kept").unwrap();
        let busy = TourFolder::prepare(&root).unwrap_err().to_string();
        assert!(busy.contains("another quickstart"), "{busy}");
        drop(first);
        let second = TourFolder::prepare(&root).unwrap();
        assert_eq!(fs::read_dir(second.files()).unwrap().count(), 0);
        assert_eq!(fs::read_dir(second.instance()).unwrap().count(), 0);
        assert!(root.join("mine.txt").exists());
    }

    #[test]
    fn a_foreign_folder_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(FILES)).unwrap();
        fs::write(dir.path().join(FILES).join("precious.csv"), "1").unwrap();
        let error = TourFolder::prepare(dir.path()).unwrap_err().to_string();
        assert!(error.contains("not empty") && error.contains("--data-dir"), "{error}");
        assert!(dir.path().join(FILES).join("precious.csv").exists());
        assert!(!dir.path().join(MARKER).exists());
    }
}
