//! Accounts for the memory of the files being written, across all writers of the process.
//!
//! Each file reports what it holds: rows waiting for the encoders, the current row group, and its upload parts. This module
//! reports whether the total exceeds the write share of the budget. Writers never wait for memory, because a waiting writer
//! would hold the memory that it must free and that readers are waiting for. Instead, row groups end early and the rows of many
//! partitions are spilled, which frees most of the memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::RecordBatch;

/// An array's overhead in addition to its buffers, which Arrow does not count. This matters for small batches.
const ARRAY_BYTES: usize = 256;

/// The memory that a batch uses.
pub(super) fn bytes_of(batch: &RecordBatch) -> usize {
    batch.get_array_memory_size() + batch.num_columns() * ARRAY_BYTES
}

/// The share of the memory budget for writing. Cheap to clone; clones refer to the same share.
#[derive(Debug, Clone)]
pub(super) struct WriteMemory(Arc<Share>);

#[derive(Debug)]
struct Share {
    bytes: u64,
    held: AtomicU64,
}

impl WriteMemory {
    pub(super) fn new(bytes: u64) -> Self {
        Self(Arc::new(Share { bytes, held: AtomicU64::new(0) }))
    }

    /// The total size of the share.
    pub(super) fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// The bytes held by all files.
    pub(super) fn held(&self) -> u64 {
        self.0.held.load(Ordering::Relaxed)
    }

    /// Whether the files hold more than the share.
    pub(super) fn is_exceeded(&self) -> bool {
        self.held() > self.0.bytes
    }

    /// Creates an empty account for a file.
    pub(super) fn account(&self) -> Account {
        Account { memory: self.clone(), held: 0 }
    }
}

/// The memory that one file holds, released on drop.
#[derive(Debug)]
pub(super) struct Account {
    memory: WriteMemory,
    held: u64,
}

impl Account {
    pub(super) fn held(&self) -> u64 {
        self.held
    }

    /// Adds `bytes` to the account, and returns the previous total.
    pub(super) fn add(&mut self, bytes: usize) -> u64 {
        let before = self.held;
        self.set(before as usize + bytes);
        before
    }

    /// Sets the account's total to `bytes`.
    pub(super) fn set(&mut self, bytes: usize) {
        let bytes = bytes as u64;
        let all = &self.memory.0.held;
        match bytes.checked_sub(self.held) {
            Some(more) => all.fetch_add(more, Ordering::Relaxed),
            None => all.fetch_sub(self.held - bytes, Ordering::Relaxed),
        };
        self.held = bytes;
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_memory_is_summed_and_released_on_drop() {
        let memory = WriteMemory::new(100);
        let (mut one, mut other) = (memory.account(), memory.account());
        one.set(60);
        other.set(40);
        assert_eq!((memory.held(), memory.is_exceeded()), (100, false));
        one.set(61);
        assert!(memory.is_exceeded());
        one.set(10);
        assert_eq!(memory.held(), 50);
        drop(other);
        assert_eq!(memory.held(), 10);
        drop(one);
        assert_eq!(memory.held(), 0);
    }
}
