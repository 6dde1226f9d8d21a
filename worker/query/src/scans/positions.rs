//! Sets of rows of a numbered scan, by which a later scan of the same files reads only those rows.

use std::collections::BTreeMap;
use std::ops::Range;

use datafusion::logical_expr::Expr;
use roaring::{RoaringBitmap, RoaringTreemap};

use super::row_set::RowSet;

const ROW_BITS: u32 = 40;
/// The bits of the row that are in the key of a 32-bit bitmap.
const HIGH_ROW_BITS: u32 = ROW_BITS - 32;
/// The size of an uncompressed 32-bit bitmap.
const BITMAP_BYTES: usize = 1 << 29;

/// The index of a file and a position in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u64);

impl Position {
    #[inline]
    pub fn new(file: u32, row: u64) -> Self {
        Self(u64::from(file) << ROW_BITS | row)
    }

    #[inline]
    pub fn file(self) -> u32 {
        (self.0 >> ROW_BITS) as u32
    }

    #[inline]
    pub fn row(self) -> u64 {
        self.0 % (1 << ROW_BITS)
    }

    /// Ordered like the positions, and consecutive within a file.
    #[inline]
    pub fn to_bits(self) -> u64 {
        self.0
    }

    #[inline]
    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }
}

/// Takes at most one bit per row of the table, and almost nothing for consecutive rows.
#[derive(Debug, Clone, Default)]
pub struct Positions(RoaringTreemap);

impl Positions {
    /// Takes one bitmap for each file, whose least significant bit is the first row.
    pub fn from_bitmaps(files: impl Iterator<Item = Vec<u8>>) -> Self {
        let mut bitmaps = Vec::new();
        for (file, bytes) in (0_u32..).zip(files) {
            for (high, bytes) in (file << HIGH_ROW_BITS..).zip(bytes.chunks(BITMAP_BYTES)) {
                let mut rows = RoaringBitmap::from_lsb0_bytes(0, bytes);
                rows.optimize();
                if !rows.is_empty() {
                    bitmaps.push((high, rows));
                }
            }
        }
        Self(RoaringTreemap::from_bitmaps(bitmaps))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.0.serialized_size()
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The indexes of the files that have rows in the set, ascending.
    pub fn files(&self) -> Vec<u32> {
        let mut files: Vec<u32> = self.0.bitmaps().map(|(high, _)| high >> HIGH_ROW_BITS).collect();
        files.dedup();
        files
    }

    /// Whether the set has both rows and all between them.
    pub fn covers(&self, first: Position, last: Position) -> bool {
        self.0.contains_range(first.0..=last.0)
    }

    pub fn add(&mut self, other: &Self) {
        self.0 |= &other.0;
    }

    pub fn without(self, other: &Self) -> Self {
        Self(self.0 - &other.0)
    }

    pub fn within(self, other: &Self) -> Self {
        Self(self.0 & &other.0)
    }

    pub fn in_files(&self, is_wanted: impl Fn(u32) -> bool) -> Self {
        let wanted = self.0.bitmaps().filter(|(high, _)| is_wanted(high >> HIGH_ROW_BITS));
        Self(RoaringTreemap::from_bitmaps(wanted.map(|(high, rows)| (high, rows.clone()))))
    }

    pub fn by_file(&self) -> impl Iterator<Item = (u32, RowSet)> {
        let mut files: BTreeMap<u32, Vec<_>> = BTreeMap::new();
        for (high, rows) in self.0.bitmaps() {
            files.entry(high >> HIGH_ROW_BITS).or_default().push((high % (1 << HIGH_ROW_BITS), rows.clone()));
        }
        files.into_iter().map(|(file, rows)| (file, RoaringTreemap::from_bitmaps(rows).into()))
    }

    pub fn insert_rows(&mut self, file: u32, rows: Range<u64>) {
        self.insert_run(Position::new(file, rows.start).0..Position::new(file, rows.end).0);
    }

    fn insert_run(&mut self, run: Range<u64>) {
        match run.end - run.start {
            0 => {}
            1 => _ = self.0.insert(run.start),
            _ => _ = self.0.insert_range(run),
        }
    }
}

impl Extend<Position> for Positions {
    fn extend<I: IntoIterator<Item = Position>>(&mut self, positions: I) {
        let mut run = 0..0;
        for Position(position) in positions {
            if position != run.end {
                self.insert_run(std::mem::replace(&mut run, position..position));
            }
            run.end += 1;
        }
        self.insert_run(run);
    }
}

impl FromIterator<Position> for Positions {
    fn from_iter<I: IntoIterator<Item = Position>>(positions: I) -> Self {
        let mut set = Self::default();
        set.extend(positions);
        set
    }
}

/// Limits the numbered scan of a query.
#[derive(Debug)]
pub enum ScanScope {
    /// The files with these ascending indexes, unless their statistics contradict one of the conditions.
    Files(Vec<u32>, Vec<Expr>),
    /// Exactly these rows, even if a delete file has removed them.
    Rows(Positions),
}

impl ScanScope {
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Files(files, _) => files.is_empty(),
            Self::Rows(rows) => rows.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const SEEDS: u64 = 6;

    /// Runs of any density, around the boundary between two bitmaps.
    fn random_rows(state: &mut u64) -> (Positions, BTreeSet<(u32, u64)>) {
        let mut below = |end: u64| {
            *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (*state >> 33) % end
        };
        let (mut rows, longest) = (Vec::new(), 1 << below(13));
        for _ in 0..below(40_000 / longest) {
            let (file, first) = (3 * below(2) as u32, (1 << 32) - 8_000 + below(16_000));
            rows.extend((first..=first + below(longest)).map(|row| (file, row)));
        }
        (rows.iter().map(|(file, row)| Position::new(*file, *row)).collect(), rows.into_iter().collect())
    }

    fn assert_same(set: &Positions, model: &BTreeSet<(u32, u64)>) {
        let rows = set.by_file().flat_map(|(file, rows)| rows.runs().flatten().map(move |row| (file, row)));
        assert!(rows.eq(model.iter().copied()) && set.count() == model.len() as u64);
        assert_eq!(BTreeSet::from_iter(set.files()), model.iter().map(|(file, _)| *file).collect());
        for (&(file, row), length) in model.iter().step_by(97).zip(0..) {
            let covers = (row..=row + length).all(|row| model.contains(&(file, row)));
            assert_eq!(set.covers(Position::new(file, row), Position::new(file, row + length)), covers);
        }
    }

    #[test]
    fn bitmaps_of_any_density_become_positions() {
        // With one row in 16, a container is at the limit between two representations.
        let files = [vec![], vec![0; 9], vec![0xff; 8_200], [1_u8, 0].repeat(4_099), vec![0xb5; 2_001]];
        let mut model = BTreeSet::new();
        for (file, bytes) in (0_u32..).zip(&files) {
            let rows = (0..bytes.len() * 8).filter(|row| bytes[row / 8] & (1 << (row % 8)) != 0);
            model.extend(rows.map(|row| (file, row as u64)));
        }
        assert_same(&Positions::from_bitmaps(files.into_iter()), &model);
    }

    #[test]
    fn set_operations_match_a_model() {
        for mut seed in 0..SEEDS {
            let ((mut left, left_model), (right, right_model)) =
                (random_rows(&mut seed), random_rows(&mut seed));
            assert_same(&left.clone().without(&right), &(&left_model - &right_model));
            assert_same(&left.clone().within(&right), &(&left_model & &right_model));
            assert_same(&left.in_files(|file| file == 3), &left_model.range((3, 0)..).copied().collect());
            left.add(&right);
            assert_same(&left, &(&left_model | &right_model));
        }
    }
}
