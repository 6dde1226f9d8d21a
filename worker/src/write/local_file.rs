//! A data file on this machine's file system: on its way to the disk while the rest is encoded, so that little is left to wait
//! for at the end. All of it blocks.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread::JoinHandle;

/// Bytes that are worth a sync of their own.
const SYNC_BYTES: usize = 2 << 20;

/// A file that does not have its name yet; removed when it is dropped so.
pub(super) struct LocalFile {
    file: File,
    /// Its name until it is finished.
    staged: Option<PathBuf>,
    target: PathBuf,
    /// Written since the last sync began.
    unsynced: usize,
    syncing: Option<JoinHandle<io::Result<()>>>,
}

impl LocalFile {
    pub(super) fn create(target: PathBuf) -> io::Result<Self> {
        // As `object_store` names its unfinished files, which listings leave out.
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

    /// Waits for the sync under way. Its failure counts, since the system tells of a lost write only once.
    fn synced(&mut self) -> io::Result<()> {
        let Some(syncing) = self.syncing.take() else { return Ok(()) };
        syncing.join().map_err(|_| io::Error::other("syncing the file panicked"))?
    }

    /// Gives it its last part and its name. Both outlive a power failure, as a commit must.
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
