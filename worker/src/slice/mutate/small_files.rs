//! Decides which small files of a merge-on-read table are rewritten, so that a change writes about as much as it changes.

/// Rewriting this much once costs less than opening delete files in every scan.
pub(super) const SMALL_FILE_BYTES: u64 = 1 << 20;
/// A file of up to this size is merged with any others.
const TINY_FILE_BYTES: u64 = 64 << 10;
/// The least number of a partition's files that are merged.
const MANY_SMALL_FILES: usize = 8;
/// The limits of the merging in one slice.
const MAX_MERGED_FILES: usize = 1_000;
const MAX_MERGED_BYTES: u64 = 64 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SizedFile {
    pub(super) bytes: u64,
    pub(super) index: u32,
}

/// The indexes of the first files, as long as their total size is below the limit.
fn first_within(files: impl Iterator<Item = SizedFile>, max_bytes: u64) -> impl Iterator<Item = u32> {
    files.scan(0_u64, move |total, file| {
        *total = total.saturating_add(file.bytes);
        (*total < max_bytes).then_some(file.index)
    })
}

/// Of the files that could get a delete file, those that are rewritten instead.
pub(super) fn cheap_to_rewrite(mut files: Vec<SizedFile>) -> impl Iterator<Item = u32> {
    files.sort_unstable();
    first_within(files.into_iter(), SMALL_FILE_BYTES)
}

/// Takes the small files of each partition, and returns those to merge.
pub(super) fn worth_merging(partitions: impl Iterator<Item = Vec<SizedFile>>) -> impl Iterator<Item = u32> {
    let groups = partitions.map(without_dominant_files).filter(|files| files.len() >= MANY_SMALL_FILES);
    first_within(groups.flatten().take(MAX_MERGED_FILES), MAX_MERGED_BYTES)
}

/// Drops the largest file while it exceeds the others together. A merge then at least doubles the file that a row is in.
fn without_dominant_files(mut files: Vec<SizedFile>) -> Vec<SizedFile> {
    files.sort_unstable();
    let mut total: u64 = files.iter().map(|file| file.bytes).sum();
    while let Some(largest) = files.pop_if(|file| file.bytes > TINY_FILE_BYTES.max(total - file.bytes)) {
        total -= largest.bytes;
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(kib: &[u64]) -> Vec<SizedFile> {
        (0..).zip(kib).map(|(index, kib)| SizedFile { bytes: kib << 10, index }).collect()
    }

    #[test]
    fn the_smallest_files_are_rewritten_up_to_a_total() {
        let rewritten = |kib: &[u64]| Vec::from_iter(cheap_to_rewrite(files(kib)));
        assert_eq!(rewritten(&[700, 5, 600, 9]), [1, 3, 2]);
        assert_eq!(rewritten(&[700; 100]), [0]);
        assert!(rewritten(&[1024]).is_empty());
    }

    #[test]
    fn a_file_is_not_merged_with_far_smaller_ones() {
        let merged = |kib: &[u64]| worth_merging([files(kib)].into_iter()).count();
        assert_eq!(merged(&[700, 4, 4, 4, 4, 4, 4, 4]), 0);
        assert_eq!(merged(&[700, 200, 60, 4, 4, 4, 4, 4, 4, 4]), 8);
        assert_eq!(merged(&[700, 100, 100, 100, 100, 100, 100, 100]), 8);
    }
}
