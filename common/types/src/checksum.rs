//! The checksum of a file's stored bytes, which shows whether a file with a new ETag or modification time has changed.
//!
//! The algorithm is CRC-64/NVME. Values are stored in the ledger, so it must never change. It detects accidental differences,
//! not forged ones.

use std::ops::Range;

use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Serialize};

const ALGORITHM: CrcAlgorithm = CrcAlgorithm::Crc64Nvme;

/// A running checksum. The checksum of no bytes is 0.
#[derive(Debug, Clone)]
pub struct Checksum(Digest);

impl Default for Checksum {
    fn default() -> Self {
        Self(Digest::new(ALGORITHM))
    }
}

impl Checksum {
    /// Returns the checksum of `bytes`.
    pub fn of(bytes: &[u8]) -> u64 {
        crc_fast::checksum(ALGORITHM, bytes)
    }

    /// Returns the checksum of two adjacent byte ranges, given the checksum of each and the length of the second.
    pub fn combine(first: u64, second: u64, second_bytes: u64) -> u64 {
        crc_fast::checksum_combine(ALGORITHM, first, second, second_bytes)
    }

    /// Appends bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of the bytes so far.
    pub fn value(&self) -> u64 {
        self.0.finalize()
    }
}

/// The checksum of a whole file, or of the part of it that a load has fetched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChecksum {
    /// Of the bytes in `ranges`, joined.
    pub value: u64,
    /// In order, and none touches the next. So they are the same however the file was split among its readers.
    pub ranges: Vec<Range<u64>>,
}

impl FileChecksum {
    /// The ranges of a checksum that covers a whole file.
    pub fn whole_file(size: u64) -> Vec<Range<u64>> {
        std::iter::once(0..size).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_algorithm_is_crc_64_nvme() {
        assert_eq!(Checksum::of(b"123456789"), 0xae8b_1486_0a79_9888);
        assert_eq!(Checksum::default().value(), 0);
    }

    #[test]
    fn the_value_does_not_depend_on_how_the_bytes_are_divided() {
        let bytes: Vec<u8> = (0..=255).cycle().take(1000).collect();
        for at in [0, 1, 333, 1000] {
            let (first, second) = bytes.split_at(at);
            let mut running = Checksum::default();
            running.update(first);
            running.update(second);
            let combined = Checksum::combine(Checksum::of(first), Checksum::of(second), second.len() as u64);
            assert_eq!([running.value(), combined], [Checksum::of(&bytes); 2]);
        }
    }
}
