//! Writes a data file to the local file system. Data is synced to disk while the rest is still being encoded, so the final sync
//! is short. All functions block.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread::JoinHandle;

/// The number of unsynced bytes that triggers a sync.
const SYNC_BYTES: usize = 2 << 20;

/// A file that does not have its final name yet. It is removed if dropped in this state.
pub(super) struct LocalFile {
    file: File,
    /// The temporary name until the file is finished.
    staged: Option<PathBuf>,
    target: PathBuf,
    /// Bytes written since the last sync began.
    unsynced: usize,
    syncing: Option<JoinHandle<io::Result<()>>>,
}

impl LocalFile {
    pub(super) fn create(target: PathBuf) -> io::Result<Self> {
        // `object_store` uses this pattern for unfinished files, which listings skip.
        let staged = target.with_extension("parquet#1");
        let file = File::create_new(&staged).or_else(|error| match target.parent() {
            Some(folder) if error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(folder).and_then(|()| File::create_new(&staged))
            }
            _ => Err(error),
        })?;
        Ok(Self { file, staged: Some(staged), target, unsynced: 0, syncing: None })
    }

    pub(super) fn write(&mut self, part: &[u8]) -> io::Result<()> {
        self.file.write_all(part)?;
        self.unsynced += part.len();
        if self.unsynced >= SYNC_BYTES && self.syncing.as_ref().is_none_or(JoinHandle::is_finished) {
            self.synced()?;
            // Writeback alone would leave the bytes in the disk's cache.
            let file = self.file.try_clone()?;
            self.syncing =
                Some(std::thread::Builder::new().name("sync".to_owned()).spawn(move || file.sync_data())?);
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Waits for the sync in progress. Its error must be propagated, because the operating system reports a lost write only
    /// once.
    fn synced(&mut self) -> io::Result<()> {
        let Some(syncing) = self.syncing.take() else { return Ok(()) };
        syncing.join().map_err(|_| io::Error::other("syncing the file panicked"))?
    }

    /// Writes the last part and gives the file its final name. Both survive a power failure, as a commit requires.
    pub(super) fn finish(mut self, part: &[u8]) -> io::Result<()> {
        self.file.write_all(part)?;
        if let Some(staged) = &self.staged {
            fs::rename(staged, &self.target)?;
            self.staged = None;
        }
        self.file.sync_all()?;
        self.synced()?;
        self.target.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    }
}

impl Drop for LocalFile {
    fn drop(&mut self) {
        if let Some(staged) = &self.staged {
            let _ = fs::remove_file(staged);
        }
    }
}
