//! Writes a data file to the local file system. Data is synced to disk while the rest is still being encoded, so the final sync
//! is short. All functions block.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use stevedore_storage::early_sync::EarlySync;

/// A file that does not have its final name yet. It is removed if dropped in this state.
pub(super) struct LocalFile {
    file: File,
    /// The temporary name until the file is finished.
    staged: Option<PathBuf>,
    target: PathBuf,
    sync: EarlySync,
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
        Ok(Self { file, staged: Some(staged), target, sync: EarlySync::default() })
    }

    pub(super) fn write(&mut self, part: &[u8]) -> io::Result<()> {
        self.file.write_all(part)?;
        self.sync.count(&self.file, part.len())
    }

    /// Writes the last part and gives the file its final name. Both survive a power failure, as a commit requires.
    pub(super) fn finish(mut self, part: &[u8]) -> io::Result<()> {
        self.file.write_all(part)?;
        if let Some(staged) = &self.staged {
            fs::rename(staged, &self.target)?;
            self.staged = None;
        }
        self.sync.finish(&self.file)?;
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
