//! Joins the checksums of the ranges that were fetched of a file, so that the result does not depend on how it was split.

use stevedore_proto::v1::{FileReport, RangeChecksum};
use stevedore_types::checksum::Checksum;

/// The ledger keeps the ranges of each file.
const MAX_RANGES: usize = 256;

/// Gives a report its whole or partial checksum, unless the ranges are unusable.
pub(super) fn put(report: &mut FileReport, fetched: Vec<RangeChecksum>, size: u64) {
    let Some(joined) = join(fetched) else { return };
    match joined.as_slice() {
        [whole] if whole.end - whole.start == size => report.checksum = Some(whole.checksum),
        ranges if ranges.len() <= MAX_RANGES => report.fetched = joined,
        _ => {}
    }
}

/// Returns `None` if ranges overlap without being equal.
fn join(mut ranges: Vec<RangeChecksum>) -> Option<Vec<RangeChecksum>> {
    ranges.sort_by_key(|range| range.start);
    // Every part reads the footer.
    ranges.dedup();
    let mut joined: Vec<RangeChecksum> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.start < last.end => return None,
            Some(last) if range.start == last.end => {
                last.checksum = Checksum::combine(last.checksum, range.checksum, range.end - range.start);
                last.end = range.end;
            }
            _ => joined.push(range),
        }
    }
    Some(joined)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashed(ranges: &[(u64, u64)]) -> Vec<RangeChecksum> {
        let file: Vec<u8> = (0..100).collect();
        let hash = |&(start, end): &(u64, u64)| RangeChecksum {
            start,
            end,
            checksum: Checksum::of(&file[start as usize..end as usize]),
        };
        ranges.iter().map(hash).collect()
    }

    #[test]
    fn the_result_depends_only_on_which_bytes_were_fetched() {
        let whole = Some(hashed(&[(0, 100)])[0].checksum);
        for (fetched, checksum, ranges) in [
            (vec![(4, 20), (50, 100)], None, vec![(4, 20), (50, 100)]),
            (vec![(4, 10), (90, 100), (10, 20), (50, 90), (90, 100)], None, vec![(4, 20), (50, 100)]),
            (vec![(90, 100), (0, 90)], whole, vec![]),
            (vec![(4, 20), (19, 30)], None, vec![]),
        ] {
            let mut report = FileReport::default();
            put(&mut report, hashed(&fetched), 100);
            assert_eq!((report.checksum, report.fetched), (checksum, hashed(&ranges)), "{fetched:?}");
        }
    }
}
