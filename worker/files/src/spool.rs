//! Holds bytes until they are needed: in memory while the read budget is less than half used, otherwise in a file. The file has
//! no name, so it does not outlive the process.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use stevedore_types::Result;

use crate::health::on_disk;
use crate::read::{MemoryBudget, Reservation};

pub struct Spool {
    budget: MemoryBudget,
    folder: PathBuf,
    /// The file and its size.
    file: Option<(Arc<File>, u64)>,
}

/// Bytes in a [`Spool`]. Their space is freed with the last clone.
#[derive(Clone)]
pub enum Spooled {
    Memory { bytes: Bytes, _reserved: Arc<Reservation> },
    Disk { file: Arc<File>, range: Range<u64> },
}

impl Spool {
    pub fn new(budget: MemoryBudget, folder: &Path) -> Self {
        Self { budget, folder: folder.to_owned(), file: None }
    }

    /// # Errors
    /// The file cannot be written.
    pub async fn push(&mut self, bytes: Bytes) -> Result<Spooled> {
        let length = bytes.len() as u64;
        if self.budget.used() + length <= self.budget.bytes() / 2
            && let Some(reserved) = self.budget.try_reserve(length)
        {
            return Ok(Spooled::Memory { bytes, _reserved: Arc::new(reserved) });
        }
        let known = self.file.clone();
        let write = move |folder: &Path| {
            let (file, start) = match known {
                Some(known) => known,
                None => {
                    std::fs::create_dir_all(folder)?;
                    (Arc::new(tempfile::tempfile_in(folder)?), 0)
                }
            };
            file.write_all_at(&bytes, start)?;
            Ok((file, start))
        };
        let (file, start) = on_disk(&self.folder, write).await?;
        self.file = Some((file.clone(), start + length));
        Ok(Spooled::Disk { file, range: start..start + length })
    }
}

impl Spooled {
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Memory { bytes, .. } => bytes.len() as u64,
            Self::Disk { range, .. } => range.end - range.start,
        }
    }

    pub(crate) fn read_blocking(&self) -> io::Result<Bytes> {
        match self {
            Self::Memory { bytes, .. } => Ok(bytes.clone()),
            Self::Disk { file, range } => {
                let mut bytes = vec![0; self.bytes() as usize];
                file.read_exact_at(&mut bytes, range.start)?;
                Ok(bytes.into())
            }
        }
    }

    /// Concatenates one range of each piece. `folder` is the spool's directory, for the error.
    pub async fn read_ranges(pieces: Vec<(Self, Range<usize>)>, folder: &Path) -> Result<Vec<u8>> {
        let read = move |_: &Path| {
            let mut all = Vec::with_capacity(pieces.iter().map(|(_, wanted)| wanted.len()).sum());
            for (piece, wanted) in pieces {
                match piece {
                    Self::Memory { bytes, .. } => all.extend_from_slice(&bytes[wanted]),
                    Self::Disk { file, range } => {
                        let start = all.len();
                        all.resize(start + wanted.len(), 0);
                        file.read_exact_at(&mut all[start..], range.start + wanted.start as u64)?;
                    }
                }
            }
            Ok(all)
        };
        on_disk(folder, read).await
    }

    /// `folder` is the spool's directory, for the error.
    pub async fn read(self, folder: &Path) -> Result<Bytes> {
        match self {
            Self::Memory { bytes, .. } => Ok(bytes),
            Self::Disk { .. } => on_disk(folder, move |_| Ok(self.read_blocking()?)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn bytes_round_trip_in_memory_and_on_disk() {
        let (folder, budget) = (tempfile::tempdir().unwrap(), MemoryBudget::new(1 << 20));
        let mut spool = Spool::new(budget.clone(), folder.path());
        let mut held = Vec::new();
        for n in 0..10 {
            held.push(spool.push(vec![n; 200 << 10].into()).await.unwrap());
        }
        assert_eq!(budget.used(), 400 << 10);
        for (n, piece) in (0..).zip(held) {
            assert!(piece.read(folder.path()).await.unwrap() == vec![n; 200 << 10], "{n}");
        }
        assert_eq!(budget.used(), 0);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_directory_that_cannot_be_used_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let in_the_way = folder.path().join("spill");
        std::fs::write(&in_the_way, "").unwrap();
        let mut spool = Spool::new(MemoryBudget::new(1 << 20), &in_the_way);
        let error = spool.push(vec![0; 1 << 20].into()).await.err().unwrap().to_string();
        assert!(error.contains(in_the_way.to_str().unwrap()) && error.contains("data_dir"), "{error}");
    }
}
