//! Packs the files of a COPY into slices, one file at a time. Pure logic.
//!
//! Takes the claimed files in order, with their sizes, whether their format can be split, and which parts already have
//! slices. Emits slices of file parts as soon as they are full. It reads no files: a part is a byte range, and the worker
//! takes the records (or row groups) that begin in it.
//!
//! Slices should have similar input sizes, so that no worker is left with a long tail, but there should not be so many that
//! their data files are small. The packer aims for an equal share per slot, between [`MIN_SLICE_BYTES`] and the configured
//! size (which takes precedence). It fills slices in file order, and splits files above the split size.
//!
//! Where allowed, slices are lanes: large enough to produce data files of a good size. Idle workers help with a lane (see
//! `worker/src/slice/lane`), so there is no need for a slice per worker. A single worker reads the files of a slice on all its
//! cores, but one slice does not keep many cores busy. It therefore gets at least as many slices as the load's
//! [effective slots](super::slots).

use std::convert::Infallible;

use stevedore_cluster::config::MIN_SLICE_BYTES;
use stevedore_types::ids::FileIndex;

/// The maximum number of files in a lane, limited by the size of their names in one message to a worker.
const MAX_LANE_FILES: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PackFile {
    /// Its index within the job.
    pub file: FileIndex,
    /// In bytes.
    pub size: u64,
    /// Whether its byte ranges can be read independently: the format allows it, it is not compressed, and the store pins its
    /// version.
    pub splittable: bool,
}

/// The byte range `[start, end)` of a file. Both are 0 for a whole file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilePart {
    pub file: FileIndex,
    pub start: u64,
    pub end: u64,
    /// Number of this part, from 0.
    pub part: u32,
    /// Number of parts.
    pub parts: u32,
}

/// A slice to run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PackedSlice {
    /// What it reads.
    pub parts: Vec<FilePart>,
    /// Input bytes.
    pub bytes: u64,
}

/// The parameters of packing.
#[derive(Debug, Clone, Copy)]
pub struct PackRule {
    /// Slices that can run concurrently, across all workers.
    pub slots: u32,
    /// The maximum target size of a slice, in bytes.
    pub slice_bytes: u64,
    /// The maximum number of files per slice.
    pub slice_files: usize,
    /// Files larger than this are split if possible.
    pub split_above_bytes: u64,
    pub workers: u32,
    /// The target input size of a lane. If `None`, slices have at most `slice_bytes`.
    pub lane_bytes: Option<u64>,
}

impl PackRule {
    /// The target slice size, if the files total `bytes`.
    fn target_slice_bytes(&self, bytes: u64) -> u64 {
        let share = bytes.div_ceil(u64::from(self.slots.max(1)));
        // A configured size below the minimum takes precedence.
        let max = self.slice_bytes.max(1);
        share.clamp(MIN_SLICE_BYTES.min(max), max)
    }

    /// Whether a file is split into parts, if the files total `bytes`.
    pub(crate) fn is_cut(&self, bytes: u64, file: &PackFile) -> bool {
        file.splittable && file.size > self.split_above_bytes.max(self.target_slice_bytes(bytes))
    }

    /// The target size and the file limit of slices. `target_slice_bytes` is the target size without lanes.
    fn lanes(&self, whole: u64, aim: u64) -> (u64, usize) {
        let Some(lane) = self.lane_bytes.map(|bytes| bytes.max(1)) else { return (aim, self.slice_files) };
        let mut lanes = whole.div_ceil(lane);
        if self.workers <= 1 {
            lanes = lanes.max(whole.div_ceil(aim).min(u64::from(self.slots)));
        }
        (whole.div_ceil(lanes.max(1)).max(1), MAX_LANE_FILES)
    }
}

/// The leading parts of a file that already have slices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedParts {
    /// The number of parts that have slices.
    pub planned: u32,
    /// The total number of parts.
    pub parts: u32,
}

/// Packs files into slices incrementally.
#[derive(Debug)]
pub struct Packer {
    rule: PackRule,
    bytes: u64,
    lane_aim: u64,
    /// By how much the lanes so far exceed their target.
    excess: i64,
    max_files: usize,
    open: PackedSlice,
    /// The number of runs of consecutive files in the current slice.
    runs: usize,
}

impl Packer {
    /// `bytes` is the total size of the files, and `whole` is the size that is divided into lanes.
    pub fn new(rule: PackRule, bytes: u64, whole: u64) -> Self {
        let (lane_aim, max_files) = rule.lanes(whole, rule.target_slice_bytes(bytes));
        Self { rule, bytes, lane_aim, excess: 0, max_files, open: PackedSlice::default(), runs: 0 }
    }

    /// Packs the parts of the next file that have no slice yet, and passes each full slice to `add`.
    ///
    /// # Errors
    /// Those of `add`.
    pub fn push<E>(
        &mut self,
        file: PackFile,
        planned: Option<PlannedParts>,
        add: &mut impl FnMut(PackedSlice) -> Result<(), E>,
    ) -> Result<(), E> {
        match planned {
            Some(PlannedParts { planned, parts }) => add_parts(file, planned, parts, add),
            None if self.rule.is_cut(self.bytes, &file) && file.size > self.lane_aim => {
                let parts = file.size.div_ceil(self.lane_aim);
                add_parts(file, 0, u32::try_from(parts).unwrap_or(u32::MAX), add)
            }
            None => self.push_whole(file, add),
        }
    }

    fn push_whole<E>(
        &mut self,
        file: PackFile,
        add: &mut impl FnMut(PackedSlice) -> Result<(), E>,
    ) -> Result<(), E> {
        let last = self.open.parts.last();
        let follows = last.is_some_and(|last| last.file.0.checked_add(1) == Some(file.file.0));
        // Lanes make up for each other's excess, so that they come out even and in the planned number.
        let is_too_large = match self.rule.lane_bytes {
            Some(_) => (self.open.bytes + file.size / 2).saturating_add_signed(self.excess) > self.lane_aim,
            None => self.open.bytes + file.size > self.lane_aim + self.lane_aim / 8,
        };
        let full = !self.open.parts.is_empty()
            && (is_too_large
                || self.open.parts.len() >= self.max_files.max(1)
                // A run of files is encoded as its first index and its length. The list of runs must stay small.
                || (!follows && self.runs >= self.rule.slice_files.max(1)));
        if full {
            let (aim, bytes) = (self.lane_aim as i64, self.open.bytes as i64);
            (self.runs, self.excess) = (0, (self.excess + bytes - aim).clamp(-aim / 2, aim / 2));
            add(std::mem::take(&mut self.open))?;
        }
        self.runs += usize::from(!follows || self.open.parts.is_empty());
        self.open.parts.push(FilePart { file: file.file, start: 0, end: 0, part: 0, parts: 1 });
        self.open.bytes += file.size;
        Ok(())
    }

    /// Passes the remaining slice to `add`.
    ///
    /// # Errors
    /// Those of `add`.
    pub fn finish<E>(self, add: &mut impl FnMut(PackedSlice) -> Result<(), E>) -> Result<(), E> {
        if self.open.parts.is_empty() { Ok(()) } else { add(self.open) }
    }
}

/// Adds one slice for each part of a file, starting at part `from`.
fn add_parts<E>(
    file: PackFile,
    from: u32,
    parts: u32,
    add: &mut impl FnMut(PackedSlice) -> Result<(), E>,
) -> Result<(), E> {
    for part in from..parts {
        // The quotient fits: it is at most the file's size.
        let border = |n: u64| (u128::from(file.size) * u128::from(n) / u128::from(parts)) as u64;
        let (start, end) = (border(u64::from(part)), border(u64::from(part) + 1));
        let bytes = end - start;
        add(PackedSlice { parts: vec![FilePart { file: file.file, start, end, part, parts }], bytes })?;
    }
    Ok(())
}

/// Packs files into slices.
pub fn pack(files: &[PackFile], rule: PackRule) -> Vec<PackedSlice> {
    let bytes = files.iter().map(|file| file.size).sum();
    let mut packer = Packer::new(rule, bytes, bytes);
    let mut slices = Vec::new();
    let mut add = |slice| {
        slices.push(slice);
        Ok::<(), Infallible>(())
    };
    for file in files {
        let Ok(()) = packer.push(*file, None, &mut add);
    }
    let Ok(()) = packer.finish(&mut add);
    slices
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn rule(slots: u32) -> PackRule {
        PackRule {
            slots,
            slice_bytes: 128 * MIB,
            slice_files: 1000,
            split_above_bytes: 512 * MIB,
            workers: 2,
            lane_bytes: None,
        }
    }

    fn files(sizes: &[u64], splittable: bool) -> Vec<PackFile> {
        let file = |(i, size): (usize, &u64)| PackFile { file: FileIndex(i as u32), size: *size, splittable };
        sizes.iter().enumerate().map(file).collect()
    }

    #[test]
    fn small_files_make_lanes_of_a_good_size() {
        let small = files(&[50_000; 10_000], false);
        let lanes = |workers, slots| PackRule { workers, lane_bytes: Some(512 * MIB), ..rule(slots) };
        // Two workers share one lane. A single worker gets one lane per slot.
        assert_eq!(pack(&small, lanes(2, 4)).len(), 1);
        assert_eq!(pack(&small, lanes(1, 2)).len(), 2);
        // A single worker gets no more lanes than there would be slices of the minimum size.
        assert_eq!(pack(&files(&[50_000; 1_000], false), lanes(1, 16)).len(), 2);
        let large = files(&[50 * MIB; 100], false);
        assert_eq!(pack(&large, lanes(2, 4)).len(), 10);
        // The parts of a file are lanes too.
        let parts = pack(&files(&[4096 * MIB], true), lanes(2, 4));
        assert_eq!(parts.len(), 8);
    }

    #[test]
    fn a_list_of_files_that_do_not_follow_each_other_stays_short() {
        let mut small = files(&[1; 5_000], false);
        small.iter_mut().for_each(|file| file.file.0 *= 2);
        let slices = pack(&small, PackRule { lane_bytes: Some(512 * MIB), ..rule(4) });
        assert!(slices.iter().all(|slice| slice.parts.len() <= 1_000));
    }

    #[test]
    fn every_slot_gets_an_equal_share() {
        let slices = pack(&files(&[27 * MIB; 8], false), rule(2));
        assert_eq!(slices.iter().map(|s| s.parts.len()).collect::<Vec<_>>(), [4, 4]);
    }

    #[test]
    fn small_files_are_packed_together() {
        let slices = pack(&files(&[50_000; 2_500], false), rule(4));
        assert!(slices.len() <= 4, "{}", slices.len());
        assert_eq!(slices.iter().map(|s| s.parts.len()).sum::<usize>(), 2_500);
    }

    #[test]
    fn a_large_file_is_split_only_where_it_can_be() {
        let sizes = [2048 * MIB];
        assert_eq!(pack(&files(&sizes, false), rule(4)).len(), 1);
        let slices = pack(&files(&sizes, true), rule(4));
        assert_eq!(slices.len(), 16);
        assert_eq!(
            slices[0].parts[0],
            FilePart { file: FileIndex(0), start: 0, end: 128 * MIB, part: 0, parts: 16 }
        );
        assert_eq!(slices[15].parts[0].end, 2048 * MIB);
    }

    #[test]
    fn replanning_keeps_existing_slices_and_uses_current_workers() {
        let all = [files(&[2048 * MIB], true), files(&[1; 6], false)].concat();
        let all: Vec<PackFile> =
            (0..).zip(all).map(|(n, file)| PackFile { file: FileIndex(n), ..file }).collect();
        // The first file was split into 16 parts for the earlier workers, and ten of them are planned. The last file is not
        // planned.
        let planned = |file: u32| match file {
            0 => Some(PlannedParts { planned: 10, parts: 16 }),
            1..6 => Some(PlannedParts { planned: 1, parts: 1 }),
            _ => None,
        };
        let mut packer = Packer::new(PackRule { slots: 100, ..rule(100) }, 2048 * MIB + 6, 6);
        let mut rest = Vec::new();
        let mut add = |slice: PackedSlice| {
            rest.extend(slice.parts);
            Ok::<(), Infallible>(())
        };
        for file in &all {
            packer.push(*file, planned(file.file.0), &mut add).unwrap();
        }
        packer.finish(&mut add).unwrap();
        let before = pack(&all, rule(4));
        let before: Vec<FilePart> = before.into_iter().flat_map(|slice| slice.parts).collect();
        assert_eq!(rest[..6], before[10..16]);
        assert_eq!(rest[6..], [FilePart { file: FileIndex(6), start: 0, end: 0, part: 0, parts: 1 }]);
    }

    proptest! {
        #[test]
        fn every_byte_of_every_file_is_in_exactly_one_slice(
            sizes in proptest::collection::vec(0u64..3_000_000_000, 0..60), slots in 1u32..20, splittable: bool
        ) {
            let files = files(&sizes, splittable);
            let slices = pack(&files, rule(slots));
            let mut parts: Vec<FilePart> = slices.iter().flat_map(|s| s.parts.iter().copied()).collect();
            parts.sort_by_key(|p| (p.file, p.part));
            for file in &files {
                let of: Vec<_> = parts.iter().filter(|p| p.file == file.file).collect();
                prop_assert_eq!(of.len() as u32, of[0].parts);
                if of.len() > 1 {
                    prop_assert_eq!(of[0].start, 0);
                    prop_assert!(of.windows(2).all(|w| w[0].end == w[1].start));
                    prop_assert_eq!(of[of.len() - 1].end, file.size);
                }
            }
        }
    }
}
