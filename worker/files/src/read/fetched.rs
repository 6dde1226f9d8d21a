//! Hashes the ranges that the reader of a Parquet, ORC or Arrow file fetches, so that a checksum needs no further request.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_decode::findings::FileKey;
use stevedore_proto::v1::{FileTask, RangeChecksum};
use stevedore_storage::PinnedFile;
use stevedore_types::checksum::Checksum;
use stevedore_types::{Error, Result};

use super::findings_key;

/// Some writers put metadata after each column chunk. Hashing it too keeps the list of ranges short.
const MAX_GAP_BYTES: u64 = 4 << 10;
/// A file or part with more ranges is read again instead.
const MAX_RANGES: usize = 4_096;

/// What was fetched of each file or part that has been read to its end and has no [`FileTotals::checksum`](super::FileTotals).
#[derive(Debug, Clone, Default)]
pub struct FetchedRanges(Arc<Mutex<HashMap<FileKey, Vec<RangeChecksum>>>>);

impl FetchedRanges {
    /// In order and without overlaps. Empty if nothing is known.
    pub fn take(&self, task: &FileTask) -> Vec<RangeChecksum> {
        self.0.lock().remove(&findings_key(task)).unwrap_or_default()
    }
}

/// Hashes the reads of one file or part.
#[derive(Debug)]
pub(super) struct RangeHasher {
    results: FetchedRanges,
    /// The end of each range by its start, and its checksum once that is computed.
    ranges: Mutex<BTreeMap<u64, (u64, Option<u64>)>>,
}

impl RangeHasher {
    pub(super) fn new(results: FetchedRanges) -> Self {
        Self { results, ranges: Mutex::default() }
    }

    pub(super) async fn read(&self, file: &PinnedFile, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let spans = spans(ranges);
        let fetched: Vec<(Range<u64>, Bytes)> =
            spans.iter().cloned().zip(file.read_ranges(&spans).await?).collect();
        let mut unhashed = Vec::new();
        for span in spans {
            unhashed
                .extend(self.reserve(span).into_iter().map(|range| (range.start, slice(&fetched, &range))));
        }
        let hash = move || unhashed.iter().map(|(start, bytes)| (*start, Checksum::of(bytes))).collect();
        // Not on the CPU pool, whose threads wait for the reads of a row group that does not fit in memory.
        let hashed: Vec<(u64, u64)> = tokio::task::spawn_blocking(hash)
            .await
            .map_err(|e| Error::internal(format!("hashing a file: {e}")))?;
        let mut known = self.ranges.lock();
        for (start, checksum) in hashed {
            known.entry(start).and_modify(|(_, value)| *value = Some(checksum));
        }
        Ok(ranges.iter().map(|range| slice(&fetched, range)).collect())
    }

    /// Returns the parts of a range that no earlier read has had.
    fn reserve(&self, range: Range<u64>) -> Vec<Range<u64>> {
        let mut known = self.ranges.lock();
        let mut new = Vec::new();
        if known.len() > MAX_RANGES {
            return new;
        }
        let earlier_end = known.range(..range.start).next_back().map_or(0, |(_, (end, _))| *end);
        let mut next = range.start.max(earlier_end);
        for (start, (end, _)) in known.range(range.clone()) {
            new.push(next..*start);
            next = *end;
        }
        new.push(next..range.end);
        new.retain(|range| !range.is_empty());
        known.extend(new.iter().map(|range| (range.start, (range.end, None))));
        new
    }

    /// Hands over the checksums, and returns whether they cover all that was read.
    pub(super) fn finish(&self, task: &FileTask) -> bool {
        let known = std::mem::take(&mut *self.ranges.lock());
        if known.is_empty() || known.len() > MAX_RANGES {
            return false;
        }
        let ranges = known
            .into_iter()
            .map(|(start, (end, checksum))| Some(RangeChecksum { start, end, checksum: checksum? }));
        let Some(ranges) = ranges.collect() else { return false };
        self.results.0.lock().insert(findings_key(task), ranges);
        true
    }
}

/// Sorts ranges, and joins those that almost touch.
fn spans(ranges: &[Range<u64>]) -> Vec<Range<u64>> {
    let mut spans: Vec<Range<u64>> = ranges.iter().filter(|range| !range.is_empty()).cloned().collect();
    spans.sort_by_key(|range| range.start);
    spans.dedup_by(|next, last| {
        let is_near = next.start <= last.end.saturating_add(MAX_GAP_BYTES);
        if is_near {
            last.end = last.end.max(next.end);
        }
        is_near
    });
    spans
}

/// `range` is empty, or lies within one of the spans.
fn slice(spans: &[(Range<u64>, Bytes)], range: &Range<u64>) -> Bytes {
    if range.is_empty() {
        return Bytes::new();
    }
    let (span, bytes) = &spans[spans.partition_point(|(span, _)| span.end <= range.start)];
    bytes.slice((range.start - span.start) as usize..(range.end - span.start) as usize)
}
