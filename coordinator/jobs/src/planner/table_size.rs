//! The size of a table according to a snapshot's summary, and the number of slices that read it.

use iceberg::spec::TableMetadata;
use stevedore_cluster::config::MIN_SLICE_BYTES;

/// The maximum number of slices that read one table.
const MAX_PARTS: u64 = 64;
/// The limits of a slice that compares all keys: its input in ordinary slices, which a failure repeats, and its rows, each of
/// which takes a few bits of memory.
const MAX_KEYED_SLICE_FACTOR: u64 = 64;
const MAX_KEYED_SLICE_ROWS: u64 = 250_000_000;

/// A total that the summary lacks is 0.
#[derive(Debug, Clone, Copy, Default)]
pub struct TableSize {
    pub(crate) rows: u64,
    pub bytes: u64,
    files: u64,
}

impl TableSize {
    /// `None` means the current snapshot.
    pub fn at(metadata: &TableMetadata, snapshot: Option<i64>) -> Self {
        let snapshot = snapshot.or(metadata.current_snapshot_id()).and_then(|id| metadata.snapshot_by_id(id));
        let total = |key| snapshot?.summary().additional_properties.get(key)?.parse().ok();
        let [rows, bytes, files] =
            ["total-records", "total-files-size", "total-data-files"].map(|key| total(key).unwrap_or(0));
        Self { rows, bytes, files }
    }

    pub(crate) fn growth_since(self, earlier: Self) -> Self {
        Self {
            rows: self.rows.saturating_sub(earlier.rows),
            bytes: self.bytes.saturating_sub(earlier.bytes),
            files: self.files.saturating_sub(earlier.files),
        }
    }

    pub fn parts(self, slice_bytes: u64) -> u32 {
        self.bytes.div_ceil(slice_bytes.max(1)).min(self.files).clamp(1, MAX_PARTS) as u32
    }

    /// The number of slices that compare a change table's rows by key. Each uses all cores, and reads the keys of the others
    /// too, so a worker should have only one, unless unusually small slices are configured.
    pub(crate) fn keyed_parts(self, slice_bytes: u64, workers: usize) -> u32 {
        if slice_bytes < MIN_SLICE_BYTES {
            return self.parts(slice_bytes);
        }
        let for_bytes = self.parts(slice_bytes.saturating_mul(MAX_KEYED_SLICE_FACTOR));
        let needed = self.rows.div_ceil(MAX_KEYED_SLICE_ROWS).max(u64::from(for_bytes));
        needed.max(workers as u64).min(u64::from(self.parts(slice_bytes))) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_in_one_slice_per_worker_unless_the_table_is_small_or_huge() {
        let cases = [
            (9, 5_000, 0, 1),
            (9, 5_000, 1, 1),
            (9, 5_000, 4, 4),
            (9, 150, 4, 2),
            (9, 13_000, 1, 3),
            (1_000_000_000, 5_000, 1, 4),
        ];
        for (rows, mebibytes, workers, expected) in cases {
            let size = TableSize { rows, bytes: mebibytes << 20, files: 99 };
            assert_eq!(size.keyed_parts(100 << 20, workers), expected, "{size:?} on {workers} workers");
        }
        assert_eq!(TableSize { rows: 9, bytes: 300, files: 9 }.keyed_parts(100, 1), 3);
    }

    #[test]
    fn a_large_table_is_read_in_parts_and_none_without_a_file() {
        let max = u64::MAX;
        for (bytes, files, expected) in
            [(0, 0, 1), (100, 9, 1), (101, 9, 2), (max, 1, 1), (max, 9, 9), (max, max, 64)]
        {
            assert_eq!(
                TableSize { rows: 0, bytes, files }.parts(100),
                expected,
                "{bytes} bytes in {files} files"
            );
        }
    }
}
