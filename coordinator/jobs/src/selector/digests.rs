//! Finds out as much of the content of a load's files as it takes to compare them with each other and with the ledger.
//!
//! The listing and the workers' checksums cost nothing. A file is read only if they do not suffice, and another file has its size.

use std::collections::HashMap;
use std::ops::Range;

use stevedore_state::ledger::contents::{Content, ContentIndex, listed_digest};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::FileIndex;

use super::duplicates::{MAX_REMEMBERED, Timing};
use super::{Load, SelectedFiles};
use crate::planner::content::{self, ChecksumRead};

const PAGE: usize = 1_000;

/// Bytes that may be read. Each file counts with at least `min_file_bytes`.
struct Budget {
    bytes: u64,
    min_file_bytes: u64,
}

/// For local files, if ON_WARNING does not depend on the result.
const BUDGET_FOR_NOTES: Budget = Budget { bytes: 64 << 20, min_file_bytes: 1 << 20 };
/// For unread files whose listed hashes differ, which most likely are no copies.
const BUDGET_FOR_HASHED_FILES: Budget = Budget { bytes: 256 << 20, min_file_bytes: 64 << 10 };

impl Budget {
    fn take(&mut self, size: u64) -> bool {
        let Some(rest) = self.bytes.checked_sub(size.max(self.min_file_bytes)) else { return false };
        self.bytes = rest;
        true
    }
}

/// The files of a load that have one size.
struct SameSize {
    files: u32,
    /// What their checksums cover, unless that differs or one of them has none.
    ranges: Option<Vec<Range<u64>>>,
}

pub(super) struct Digests<'a> {
    load: &'a Load,
    files: &'a SelectedFiles,
    timing: Timing,
    ledger: TableLedger,
    index: Option<ContentIndex>,
    has_partial_checksums: bool,
    budget: Budget,
    /// Counted when the first file lacks a whole checksum.
    sizes: Option<HashMap<u64, SameSize>>,
}

impl<'a> Digests<'a> {
    pub(super) fn open(
        load: &'a Load,
        files: &'a SelectedFiles,
        timing: Timing,
        index: Option<ContentIndex>,
    ) -> Result<Self> {
        let ledger = TableLedger::of(&load.table);
        Ok(Self {
            load,
            files,
            timing,
            ledger,
            index,
            has_partial_checksums: ledger.has_partial_checksums(&*load.replica.local())?,
            budget: if load.stops_copies() { BUDGET_FOR_HASHED_FILES } else { BUDGET_FOR_NOTES },
            sizes: None,
        })
    }

    /// Takes files in the order of their indexes, and returns the content of each.
    pub(super) async fn of_files(&mut self, files: &[(FileIndex, FileEntry)]) -> Result<Vec<Content>> {
        let mut contents = Vec::with_capacity(files.len());
        let (mut reads, mut positions) = (Vec::new(), Vec::new());
        let mut of_ledger = HashMap::new();
        let reported = self.reported(&*self.load.replica.local(), files)?;
        for (position, ((_, file), reported)) in files.iter().zip(reported).enumerate() {
            let listed = listed_digest(&file.path, &file.version);
            for ranges in self.missing_coverages(file.version.size, reported.as_ref(), &mut of_ledger).await?
            {
                if self.may_read(file.version.size, listed) {
                    reads.push(ChecksumRead { file: file.clone(), ranges });
                    positions.push(position);
                }
            }
            let checksums = reported.into_iter().map(|checksum| checksum.value).collect();
            contents.push(Content { size: file.version.size, listed, checksums });
            tokio::task::consume_budget().await;
        }
        let source = &self.load.source;
        for (position, checksum) in
            positions.into_iter().zip(content::checksums(&source.store, &reads).await?)
        {
            match checksum {
                Ok(checksum) => contents[position].checksums.push(checksum),
                Err(error) if self.load.stops_copies() && error.is_retryable() => {
                    return Err(error.with_file(source.name_of(&files[position].1.path)));
                }
                // The file has changed or vanished. If the load is yet to read it, it reports that under its ON_ERROR.
                Err(_) => {}
            }
        }
        Ok(contents)
    }

    /// The checksums that workers have reported.
    fn reported(
        &self,
        view: &dyn ReadView,
        files: &[(FileIndex, FileEntry)],
    ) -> Result<Vec<Option<FileChecksum>>> {
        let (Timing::AfterLoad(job), Some((first, _)), Some((last, _))) =
            (self.timing, files.first(), files.last())
        else {
            return Ok(vec![None; files.len()]);
        };
        let whole = self.ledger.checksums_between(view, job, *first, *last)?;
        let mut reported = Vec::with_capacity(files.len());
        for (index, file) in files {
            reported.push(match whole.get(&index.0) {
                Some(&value) => {
                    Some(FileChecksum { value, ranges: FileChecksum::whole_file(file.version.size) })
                }
                None => self.ledger.partial_checksum(view, LoadId { job, file: *index })?,
            });
        }
        Ok(reported)
    }

    /// The ranges over which a file must be hashed, so that it can be compared with every file of its size. `of_ledger` keeps what
    /// the ledger has for each size.
    async fn missing_coverages(
        &mut self,
        size: u64,
        reported: Option<&FileChecksum>,
        of_ledger: &mut HashMap<u64, Vec<Vec<Range<u64>>>>,
    ) -> Result<Vec<Vec<Range<u64>>>> {
        let whole = FileChecksum::whole_file(size);
        let is_whole = reported.is_some_and(|checksum| checksum.ranges == whole);
        if size == 0 || !self.reads_files() || (is_whole && !self.has_partial_checksums) {
            return Ok(Vec::new());
        }
        if let Some(index) = &self.index
            && !of_ledger.contains_key(&size)
        {
            of_ledger.insert(size, index.coverages(&*self.load.replica.local(), size)?);
        }
        let mut missing = of_ledger.get(&size).cloned().unwrap_or_default();
        if !is_whole && !missing.contains(&whole) && self.has_incomparable_files(size).await? {
            missing.push(whole);
        }
        missing.retain(|ranges| reported.is_none_or(|checksum| checksum.ranges != *ranges));
        Ok(missing)
    }

    fn reads_files(&self) -> bool {
        self.timing != Timing::AtClaim
            && (self.load.stops_copies() || (self.load.is_local() && self.budget.bytes > 0))
    }

    fn may_read(&mut self, size: u64, listed: Option<u64>) -> bool {
        let is_needed = self.load.stops_copies() && (listed.is_none() || self.timing != Timing::Prediction);
        is_needed || self.budget.take(size)
    }

    /// Whether the load has several files of a size, and no checksums over the same ranges for all of them.
    async fn has_incomparable_files(&mut self, size: u64) -> Result<bool> {
        if self.sizes.is_none() {
            self.sizes = Some(self.count_sizes().await?);
        }
        let same = self.sizes.as_ref().and_then(|sizes| sizes.get(&size));
        Ok(same.is_some_and(|same| same.files > 1 && same.ranges.is_none()))
    }

    async fn count_sizes(&self) -> Result<HashMap<u64, SameSize>> {
        let mut sizes: HashMap<u64, SameSize> = HashMap::new();
        let mut after = None;
        loop {
            let page = self.files.entries(&*self.load.replica.local(), after, PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(sizes) };
            after = Some(*last);
            for ((_, file), reported) in page.iter().zip(self.reported(&*self.load.replica.local(), &page)?) {
                let ranges = reported.map(|checksum| checksum.ranges);
                if let Some(same) = sizes.get_mut(&file.version.size) {
                    same.files += 1;
                    same.ranges.take_if(|known| Some(&*known) != ranges.as_ref());
                } else if sizes.len() < MAX_REMEMBERED {
                    sizes.insert(file.version.size, SameSize { files: 1, ranges });
                }
            }
            tokio::task::yield_now().await;
        }
    }
}
