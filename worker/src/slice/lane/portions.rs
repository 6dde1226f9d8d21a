//! Divides the files of a slice into portions, from the front and at the size that each caller asks for. Pure logic.
//!
//! Work is measured in bytes of uncompressed text, plus a fixed amount per file.

use std::ops::Range;

use stevedore_decode::blocks::MAX_FOOTER_BYTES;
use stevedore_proto::v1::FileTask;

/// A columnar file is cut into at most this many parts. Each part reads the footer, and finds nothing to do unless a row group
/// starts in it.
const INDEXED_PARTS: u64 = 32;
/// Enough for the largest footer and some records above it.
const FOOTER_PART_BYTES: u64 = 2 * MAX_FOOTER_BYTES as u64;

/// A file task of the slice.
#[derive(Debug, Clone)]
pub(super) struct LaneFile {
    pub(super) range: Range<u64>,
    /// The work per byte.
    pub(super) factor: u64,
    pub(super) split: Split,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Split {
    Never,
    Anywhere,
    /// Anywhere before the last [`FOOTER_PART_BYTES`], which are a part of their own.
    AboveFooter,
    Indexed,
}

/// The byte range of a file task.
pub(super) fn range_of(task: &FileTask) -> Range<u64> {
    if task.range_end > 0 { task.range_start..task.range_end } else { 0..task.size }
}

/// Files are indexes into the slice's file tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Portion {
    Files(Range<usize>),
    Part { file: usize, range: Range<u64> },
}

impl Portion {
    pub(super) fn first_file(&self) -> usize {
        match self {
            Self::Files(files) => files.start,
            Self::Part { file, .. } => *file,
        }
    }
}

#[derive(Debug)]
pub(super) struct Portions {
    files: Vec<LaneFile>,
    file_work: u64,
    /// The next file, and the number of its bytes that are in earlier portions.
    next: usize,
    taken: u64,
    work_left: u64,
}

impl Portions {
    pub(super) fn new(files: Vec<LaneFile>, file_work: u64) -> Self {
        let mut portions = Self { files, file_work, next: 0, taken: 0, work_left: 0 };
        portions.work_left = portions.files.iter().map(|file| portions.work_of(file, 0)).sum();
        portions
    }

    fn work_of(&self, file: &LaneFile, taken: u64) -> u64 {
        (file.range.end - file.range.start - taken) * file.factor + self.file_work
    }

    pub(super) fn work_left(&self) -> u64 {
        self.work_left
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next == self.files.len()
    }

    /// About how many portions of size `work` are left, counting no further than `most`.
    pub(super) fn count(&self, work: u64, most: u64) -> u64 {
        let (mut total, mut taken) = (0u64, self.taken);
        for file in &self.files[self.next..] {
            let of_file = self.work_of(file, std::mem::take(&mut taken));
            total += if file.split == Split::Never { of_file.min(work) } else { of_file };
            if total / work >= most {
                return most;
            }
        }
        total.div_ceil(work)
    }

    /// Drops what is left of a file whose first parts were taken.
    pub(super) fn skip_rest(&mut self, file: usize) {
        if self.next == file {
            self.work_left -= self.work_of(&self.files[file], self.taken);
            (self.next, self.taken) = (file + 1, 0);
        }
    }

    /// Takes the next portion of about this much work. Returns it with its actual work.
    pub(super) fn take(&mut self, work: u64) -> Option<(Portion, u64)> {
        let file = self.files.get(self.next)?.clone();
        let (first, left) = (self.next, self.work_of(&file, self.taken));
        let mut bytes = (work / file.factor).max(1);
        if file.split == Split::Indexed {
            bytes = bytes.max((file.range.end - file.range.start) / INDEXED_PARTS);
        }
        let start = file.range.start + self.taken;
        // A remainder of less than half a portion stays with the last part.
        let mut is_cut =
            file.split != Split::Never && file.range.end - start > bytes.saturating_add(bytes / 2);
        if file.split == Split::AboveFooter && (is_cut || self.taken > 0) {
            let above = (file.range.end - start).saturating_sub(FOOTER_PART_BYTES);
            bytes = if is_cut { bytes.min(above) } else { above };
            is_cut = bytes > 0;
        }
        let taken = if is_cut {
            self.taken += bytes;
            (Portion::Part { file: first, range: start..start + bytes }, bytes * file.factor)
        } else if self.taken > 0 {
            (self.next, self.taken) = (first + 1, 0);
            (Portion::Part { file: first, range: start..file.range.end }, left)
        } else {
            let mut total = left;
            self.next += 1;
            while let Some(more) = self.files.get(self.next).map(|file| self.work_of(file, 0))
                && total + more / 2 <= work
                && more <= work
            {
                (total, self.next) = (total + more, self.next + 1);
            }
            (Portion::Files(first..self.next), total)
        };
        self.work_left -= taken.1;
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn files(sizes: &[u64], split: Split) -> Vec<LaneFile> {
        sizes.iter().map(|size| LaneFile { range: 0..*size, factor: 1, split }).collect()
    }

    #[test]
    fn small_files_are_grouped_and_large_ones_cut() {
        let mut portions = Portions::new(files(&[4, 4, 4, 26, 1], Split::Anywhere), 0);
        assert_eq!(portions.count(8, 100), 5);
        let all: Vec<Portion> = std::iter::from_fn(|| Some(portions.take(8)?.0)).collect();
        let part = |range| Portion::Part { file: 3, range };
        let (pair, one, last) = (Portion::Files(0..2), Portion::Files(2..3), Portion::Files(4..5));
        assert_eq!(all, [pair, one, part(0..8), part(8..16), part(16..26), last]);
        assert_eq!(Portions::new(files(&[800, 800], Split::Never), 0).count(8, 100), 2);
    }

    proptest! {
        #[test]
        fn every_byte_is_in_one_portion_in_order(
            sizes in proptest::collection::vec(0u64..500, 0..30),
            works in proptest::collection::vec(1u64..300, 1..10),
            split in proptest::sample::select(vec![Split::Never, Split::Anywhere, Split::Indexed]),
        ) {
            let mut portions = Portions::new(files(&sizes, split), 3);
            let (mut next, mut offset) = (0, 0);
            for work in works.iter().cycle() {
                match portions.take(*work) {
                    None => break,
                    Some((Portion::Files(files), _)) => {
                        prop_assert_eq!((files.start, 0), (next, offset));
                        next = files.end;
                    }
                    Some((Portion::Part { file, range }, _)) => {
                        prop_assert_eq!((file, range.start), (next, offset));
                        (next, offset) = if range.end == sizes[file] { (next + 1, 0) } else { (next, range.end) };
                    }
                }
            }
            prop_assert_eq!((next, portions.work_left()), (sizes.len(), 0));
        }
    }
}
