//! Sets of row positions in a file. They take at most one bit per row, and almost nothing for consecutive rows.

use std::ops::Range;

use roaring::RoaringTreemap;

/// The number of positions per bitmap container, and the size of a full container in bytes.
const BLOCK: u64 = 1 << 16;
const BLOCK_BYTES: u64 = BLOCK / 8;
/// The size of a container excluding its positions, including its entry in the bitmap.
const BLOCK_OVERHEAD: u64 = 64;
/// The size of a position in a sparse container, whose vector may have twice the needed capacity.
const POSITION_BYTES: u64 = 4;

/// A set of row positions.
#[derive(Debug, Default, Clone)]
pub struct RowSet {
    rows: RoaringTreemap,
    count: u64,
    /// One past the last position.
    end: u64,
}

impl RowSet {
    /// Returns false if the row was already in the set.
    pub fn insert(&mut self, row: u64) -> bool {
        let new = self.rows.insert(row);
        self.count += u64::from(new);
        self.end = self.end.max(row + 1);
        new
    }

    /// Adds consecutive rows.
    pub(crate) fn insert_range(&mut self, rows: Range<u64>) {
        self.end = self.end.max(rows.end);
        self.count += self.rows.insert_range(rows);
    }

    pub fn union(self, other: &Self) -> Self {
        Self::from(self.rows | &other.rows)
    }

    pub(super) fn without(self, other: &Self) -> Self {
        Self::from(self.rows - &other.rows)
    }

    /// In ascending order.
    pub fn into_positions(self) -> impl Iterator<Item = u64> + Send {
        self.rows.into_iter()
    }

    /// Ascending ranges of consecutive rows.
    pub(super) fn runs(&self) -> impl Iterator<Item = Range<u64>> + Send + use<> {
        let blocks =
            self.rows.bitmaps().map(|(high, rows)| (u64::from(high) << 32, rows.clone().into_iter()));
        Vec::from_iter(blocks).into_iter().flat_map(|(first, mut rows)| {
            let runs = std::iter::from_fn(move || rows.next_range());
            runs.map(move |run| first + u64::from(*run.start())..first + u64::from(*run.end()) + 1)
        })
    }

    pub fn contains(&self, row: u64) -> bool {
        self.rows.contains(row)
    }

    /// The rows of the set within a range, in ascending order.
    pub fn within(&self, range: Range<u64>) -> impl Iterator<Item = u64> {
        self.rows.bitmaps().flat_map(move |(high, rows)| {
            let first = u64::from(high) << 32;
            let start = u32::try_from(range.start.saturating_sub(first)).ok();
            let rows = start.into_iter().flat_map(|start| rows.range(start..));
            rows.map(move |row| first + u64::from(row)).take_while(move |row| *row < range.end)
        })
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// An upper bound on its memory use.
    pub fn bytes(&self) -> u64 {
        let blocks = self.end.div_ceil(BLOCK).min(self.count);
        blocks * BLOCK_OVERHEAD + (self.count * POSITION_BYTES).min(blocks * BLOCK_BYTES)
    }
}

impl From<RoaringTreemap> for RowSet {
    fn from(rows: RoaringTreemap) -> Self {
        Self { count: rows.len(), end: rows.max().map_or(0, |last| last.saturating_add(1)), rows }
    }
}

impl FromIterator<u64> for RowSet {
    fn from_iter<I: IntoIterator<Item = u64>>(rows: I) -> Self {
        RoaringTreemap::from_iter(rows).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_counted_once_and_take_a_bit_at_most() {
        let mut rows = RowSet::default();
        assert!(rows.insert(7) && !rows.insert(7));
        rows.insert_range(5..10);
        assert_eq!((rows.count(), rows.contains(9), rows.contains(10)), (5, true, false));
        assert_eq!(Vec::from_iter(rows.within(7..9).chain(rows.within(0..6))), [7, 8, 5]);
        assert_eq!(rows.within(10..u64::MAX).count() + rows.within(1 << 40..u64::MAX).count(), 0);
        assert!(rows.bytes() < 100, "{}", rows.bytes());
        let mut all = RowSet::default();
        (0..1_000_000).for_each(|row| assert!(all.insert(row)));
        assert!((125_000..140_000).contains(&all.bytes()), "{}", all.bytes());
        // A few rows of a huge file do not cost a bit for each row that is absent.
        let mut few = RowSet::default();
        (0..1_000).for_each(|row| assert!(few.insert(row * 1_000_000_000)));
        assert!(few.bytes() < 100_000, "{}", few.bytes());
    }
}
