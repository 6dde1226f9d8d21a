//! The size of a table according to a snapshot's summary, and the number of slices that read it.

use iceberg::spec::TableMetadata;

/// The maximum number of slices that read one table.
const MAX_PARTS: u64 = 64;

/// A total that the summary lacks is 0.
#[derive(Debug, Clone, Copy, Default)]
pub struct TableSize {
    pub(crate) rows: u64,
    bytes: u64,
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
}

#[cfg(test)]
mod tests {
    use super::*;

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
