//! Decides which lane writes the next rows of a partition. An unload without PARTITION BY has one partition.

use std::collections::HashMap;

/// A partition uses another lane for every this many bytes of its rows.
const LANE_BYTES: u64 = 32 << 20;

/// The consecutive lanes that take turns for one partition.
#[derive(Default)]
struct Route {
    first_lane: usize,
    lanes: usize,
    turn: usize,
    bytes: u64,
}

pub(super) struct Routes {
    lanes: usize,
    by_path: HashMap<String, Route>,
}

impl Routes {
    pub(super) fn new(lanes: usize) -> Self {
        Self { lanes, by_path: HashMap::new() }
    }

    /// Returns the lane for rows of this size.
    pub(super) fn assign(&mut self, path: &str, bytes: u64) -> usize {
        let first_lane = self.by_path.len();
        let route = self.by_path.entry(path.to_owned()).or_insert(Route { first_lane, ..Route::default() });
        route.bytes += bytes;
        if route.lanes < self.lanes && route.lanes as u64 <= route.bytes / LANE_BYTES {
            route.lanes += 1;
        }
        route.turn = (route.turn + 1) % route.lanes;
        (route.first_lane + route.turn) % self.lanes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_partition_uses_several_lanes() {
        let mut routes = Routes::new(3);
        let mut lanes = |path: &str, bytes| [(); 5].map(|()| routes.assign(path, bytes));
        assert_eq!(lanes("a", 100), [0; 5]);
        assert_eq!(lanes("b", 100), [1; 5]);
        assert_eq!(lanes("c", LANE_BYTES), [2, 0, 1, 2, 0]);
    }
}
