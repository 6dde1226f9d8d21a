//! Collects positions that arrive in random order, which is slow in a compressed set.

use datafusion::execution::memory_pool::MemoryReservation;
use parking_lot::Mutex;
use stevedore_query::scans::positions::{Position, Positions};
use stevedore_types::Result;

use super::memory::reserve;

pub(super) struct RowMarks {
    /// By file, one bit for each row up to the last marked one.
    bitmaps: Mutex<Vec<Vec<u8>>>,
    memory: MemoryReservation,
}

impl RowMarks {
    pub(super) fn new(files: usize, memory: MemoryReservation) -> Self {
        Self { bitmaps: Mutex::new(vec![Vec::new(); files]), memory }
    }

    /// Takes the first position and the length of each run of rows.
    pub(super) fn mark(&self, runs: &[(Position, u16)]) -> Result<()> {
        let mut bitmaps = self.bitmaps.lock();
        let mut bytes = self.memory.size();
        for (first, rows) in runs {
            let bitmap = &mut bitmaps[first.file() as usize];
            let start = first.row() as usize;
            let end = start + usize::from(*rows);
            if bitmap.len() < end.div_ceil(8) {
                bytes += end.div_ceil(8) - bitmap.len();
                bitmap.resize(end.div_ceil(8), 0);
            }
            for row in start..end {
                bitmap[row / 8] |= 1 << (row % 8);
            }
        }
        reserve(&self.memory, bytes)
    }

    /// Returns the marked rows, and clears the marks.
    pub(super) fn take(&self) -> Positions {
        let mut bitmaps = self.bitmaps.lock();
        Positions::from_bitmaps(bitmaps.iter_mut().map(std::mem::take))
    }
}
