//! How a load spreads over the workers: the size of its lanes, and the number of workers that it can keep busy. Pure logic.

use stevedore_types::splitting::{MAX_HELPERS, PORTION_FILES};

use super::slices::PackRule;

/// A holder appends the output of about this many workers before it becomes the bottleneck.
const WORKERS_PER_LANE: u64 = 8;

/// Fits the lanes to the workers, for a load of `bytes` whose estimated work is `work`.
///
/// More workers get up to twice as many lanes, as long as each keeps half its usual work, so data files stay large. If that
/// gives every worker a lane, all get the same number.
pub fn fitted(rule: PackRule, bytes: u64, work: u64) -> PackRule {
    let Some(lane_bytes) = rule.lane_bytes.map(|bytes| bytes.max(1)).filter(|_| rule.workers > 1) else {
        return rule;
    };
    let (fewest, workers) = (bytes.div_ceil(lane_bytes).max(1), u64::from(rule.workers));
    let max = (2 * fewest).min(work.saturating_mul(2) / lane_bytes).max(fewest);
    let lanes = match fewest.next_multiple_of(workers) {
        even if even <= max && fewest > 1 => even,
        _ => workers.div_ceil(WORKERS_PER_LANE).clamp(fewest, max),
    };
    PackRule { lane_bytes: Some(bytes.div_ceil(lanes)), ..rule }
}

/// Estimates how many workers a load can keep busy.
#[derive(Debug, Default)]
pub struct Spread {
    work: u64,
    /// The file that takes one worker the longest: its work, its name and why it is not split.
    longest: Option<(u64, String, &'static str)>,
}

impl Spread {
    pub fn add(&mut self, name: &str, work: u64, obstacle: Option<&'static str>) {
        self.work = self.work.saturating_add(work);
        if let Some(obstacle) = obstacle
            && self.longest.as_ref().is_none_or(|(longest, ..)| work > *longest)
        {
            self.longest = Some((work, name.to_owned(), obstacle));
        }
    }

    pub fn work(&self) -> u64 {
        self.work
    }

    /// The number of workers and what limits it. `None` for a load that is too small to share. `portion_bytes` is `None` if
    /// slices get no helpers.
    pub fn limit(&self, files: u64, slices: u64, portion_bytes: Option<u64>) -> Option<(u64, String)> {
        let Some(portion_bytes) = portion_bytes else {
            return (slices > 1).then(|| (slices, "limited by the number of slices".to_owned()));
        };
        let work = self.work.saturating_add(files * (portion_bytes / PORTION_FILES));
        let by_size = (work / portion_bytes, "limited by the size of the load".to_owned());
        let per_slice = u64::from(MAX_HELPERS) + 1;
        let by_slices =
            (slices * per_slice, format!("limited by the number of slices, with {per_slice} workers each"));
        let by_file = self.longest.as_ref().map(|(longest, name, obstacle)| {
            (work / (*longest).max(1), format!("limited by file '{name}': {obstacle}"))
        });
        let is_shared = by_size.0 > 1;
        [by_size, by_slices]
            .into_iter()
            .chain(by_file)
            .min_by_key(|(workers, _)| *workers)
            .filter(|_| is_shared)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const MB: u64 = 1_000_000;

    fn lanes(megabytes: u64, factor: u64, workers: u32) -> u64 {
        let lane_bytes = Some(512 * MB);
        let rule = PackRule {
            slots: workers,
            slice_bytes: 128 * MB,
            slice_files: 1000,
            split_above_bytes: 0,
            workers,
            lane_bytes,
        };
        (megabytes * MB).div_ceil(fitted(rule, megabytes * MB, factor * megabytes * MB).lane_bytes.unwrap())
    }

    #[test]
    fn more_workers_get_at_most_twice_the_lanes() {
        assert_eq!([1, 2, 4, 16, 1000].map(|workers| lanes(730, 1, workers)), [2, 2, 2, 2, 2]);
        assert_eq!([1, 4, 16, 100, 1000].map(|workers| lanes(7300, 1, workers)), [15, 16, 16, 15, 28]);
        // Compressed files are more work than their size suggests.
        assert_eq!([lanes(250, 1, 16), lanes(250, 4, 16), lanes(250, 4, 2)], [1, 2, 1]);
    }

    #[test]
    fn the_limit_names_its_cause() {
        let mut spread = Spread::default();
        spread.add("a.csv", 10 * MB, None);
        assert_eq!(spread.limit(1, 1, Some(8 * MB)), None);
        spread.add("b.csv", 90 * MB, None);
        assert_eq!(spread.limit(2, 1, Some(8 * MB)).unwrap(), (12, "limited by the size of the load".into()));
        assert_eq!(spread.limit(2, 1, Some(MB)).unwrap().0, 33);
        spread.add("c.csv.gz", 400 * MB, Some("why"));
        assert_eq!(spread.limit(3, 1, Some(8 * MB)).unwrap(), (1, "limited by file 'c.csv.gz': why".into()));
    }
}
