//! Syncs a local file while it is still being written, so that its final sync is short. All functions block.

use std::fs::File;
use std::io;
use std::thread::JoinHandle;

/// The number of unsynced bytes that triggers a sync.
const SYNC_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
pub struct EarlySync {
    /// Bytes written since the last sync began.
    unsynced: usize,
    syncing: Option<JoinHandle<io::Result<()>>>,
}

impl EarlySync {
    /// Call this after each write.
    ///
    /// # Errors
    /// An earlier sync has failed, or the next one cannot start.
    pub fn count(&mut self, file: &File, bytes: usize) -> io::Result<()> {
        self.unsynced += bytes;
        if self.unsynced >= SYNC_BYTES && self.syncing.as_ref().is_none_or(JoinHandle::is_finished) {
            self.wait()?;
            // Writeback alone would leave the bytes in the disk's cache.
            let file = file.try_clone()?;
            self.syncing =
                Some(std::thread::Builder::new().name("sync".to_owned()).spawn(move || file.sync_data())?);
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Makes all of the file durable.
    ///
    /// # Errors
    /// This sync or an earlier one has failed.
    pub fn finish(&mut self, file: &File) -> io::Result<()> {
        file.sync_all()?;
        self.wait()
    }

    /// The error of a sync must be propagated, because the operating system reports a lost write only once.
    fn wait(&mut self) -> io::Result<()> {
        let Some(syncing) = self.syncing.take() else { return Ok(()) };
        syncing.join().map_err(|_| io::Error::other("syncing the file panicked"))?
    }
}
