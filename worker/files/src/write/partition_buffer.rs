//! Lets a writer of other files than a table's use the [`Spill`], and the memory and disk space of all writers.

use std::hash::Hash;
use std::path::PathBuf;

use arrow::array::RecordBatch;
use futures::stream::BoxStream;
use stevedore_types::Result;

use super::Encoders;
use super::memory::Account;
use super::spill::{Drained, Spill};
use super::split::PartitionRows;

/// A buffer may hold this much memory whatever other writers hold.
const MIN_BYTES: u64 = 4 << 20;
/// Limits the memory for the positions of spilled rows to about 16 MiB.
const MAX_PIECES: usize = 1 << 18;

/// The rows of the partitions that have no open file.
pub struct PartitionBuffer<K> {
    encoders: Encoders,
    spill: Spill<K>,
    /// The memory of the owner's open files.
    files: Account,
    /// An estimate of the number of pieces on disk.
    pieces: usize,
}

impl<K: Clone + Eq + Hash + Send + Sync + 'static> PartitionBuffer<K> {
    pub fn new(encoders: Encoders, spill_folder: PathBuf) -> Self {
        let spill = Spill::new(encoders.clone(), spill_folder, None);
        Self { files: encoders.memory().account(), encoders, spill, pieces: 0 }
    }

    /// Reserves memory for one more open file until the buffer is dropped, if half of the writers' memory then remains free.
    pub fn try_reserve_file(&mut self, bytes: u64) -> bool {
        let memory = self.encoders.memory();
        let fits = memory.held() + bytes <= memory.bytes() / 2;
        if fits {
            self.files.add(bytes as usize);
        }
        fits
    }

    pub fn has(&self, partition: &K) -> bool {
        self.spill.has(partition)
    }

    pub fn push(&mut self, partition: K, rows: RecordBatch) {
        self.spill.push(partition, PartitionRows::Batch(rows));
    }

    /// Moves the rows to disk under memory pressure. Returns false if the buffer must be drained before it takes more.
    pub async fn make_room(&mut self) -> bool {
        if !self.encoders.memory().is_exceeded() || self.spill.memory_bytes() <= MIN_BYTES {
            return true;
        }
        self.pieces += self.spill.partitions();
        self.spill.make_room().await && self.pieces < MAX_PIECES
    }

    /// Returns all rows, one partition at a time, and leaves the buffer empty.
    pub fn drain(&mut self) -> BoxStream<'static, Result<Drained<K>>> {
        self.pieces = 0;
        self.spill.drain()
    }
}
