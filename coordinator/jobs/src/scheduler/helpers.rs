//! Lends idle workers to running lanes, as helpers.
//!
//! Takes the lanes and the workers of each scheduling pass. Idle workers of a group are shared equally between its lanes, up to
//! the number that each can use, and a helper moves only if another lane needs it more. So workers that join a long load get
//! work, and those that finish early help the others. Nothing here is replicated: a wrong or outdated list only costs time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::workers::WorkerView;
use stevedore_proto::v1::LaneHelpers;
use stevedore_state::jobs::Slice;
use stevedore_types::ids::{AttemptKey, SliceKey, WorkerId};
use stevedore_types::splitting::{MAX_HELPERS, MAX_WORK_FACTOR, PORTION_FILES};
use stevedore_types::worker_group::WorkerGroup;

/// A slice of files that is running or being leased.
#[derive(Debug, Clone)]
pub(super) struct LaneView {
    pub(super) slice: SliceKey,
    pub(super) holder: WorkerId,
    pub(super) group: WorkerGroup,
    /// Set once its holder has the spec.
    pub(super) attempt: Option<AttemptKey>,
    /// From [`helpers_usable`].
    pub(super) usable: u32,
}

/// The most helpers that a slice can use, judging by its size alone. Its holder reports a better figure later.
pub(super) fn helpers_usable(slice: &Slice, portion_bytes: u64) -> u32 {
    let portions =
        slice.bytes.saturating_mul(MAX_WORK_FACTOR) / portion_bytes + u64::from(slice.tasks) / PORTION_FILES;
    portions.saturating_sub(1).min(MAX_HELPERS.into()) as u32
}

#[derive(Debug)]
struct Lane {
    view: LaneView,
    wanted: u32,
    helpers: Vec<WorkerId>,
    /// The last list that was sent to its holder.
    sent: Option<LaneHelpers>,
}

#[derive(Debug, Default)]
pub(super) struct Helpers {
    lanes: BTreeMap<SliceKey, Lane>,
}

impl Helpers {
    /// Replaces the lanes with `views`, except those that are still being leased, and shares out the idle workers.
    pub(super) fn update(
        &mut self,
        views: Vec<LaneView>,
        is_leasing: impl Fn(&SliceKey) -> bool,
        workers: &[WorkerView],
    ) {
        let mut before = std::mem::take(&mut self.lanes);
        for view in views {
            let lane = match before.remove(&view.slice).filter(|lane| lane.view.holder == view.holder) {
                Some(lane) => Lane { view, ..lane },
                None => Lane { wanted: view.usable, view, helpers: Vec::new(), sent: None },
            };
            self.lanes.insert(lane.view.slice, lane);
        }
        self.lanes.extend(before.into_iter().filter(|(slice, _)| is_leasing(slice)));
        let holders: BTreeSet<WorkerId> = self.lanes.values().map(|lane| lane.view.holder.clone()).collect();
        let mut groups: BTreeMap<WorkerGroup, Vec<&mut Lane>> = BTreeMap::new();
        for lane in self.lanes.values_mut() {
            groups.entry(lane.view.group.clone()).or_default().push(lane);
        }
        for (group, lanes) in groups {
            // Helpers receive the holder's spec, parts of which an older worker would ignore.
            let holding =
                workers.iter().filter(|worker| worker.group == group && holders.contains(&worker.id));
            let level = holding.map(|worker| worker.level).max().unwrap_or_default();
            let can_help =
                |worker: &&WorkerView| worker.group == group && worker.level >= level && !worker.is_troubled;
            let idle = workers
                .iter()
                .filter(can_help)
                .filter(|worker| worker.running == 0 && !holders.contains(&worker.id));
            share(lanes, idle.map(|worker| worker.id.clone()).collect());
        }
    }

    /// Records how many helpers a lane can still use. Returns whether that has changed.
    pub(super) fn set_wanted(&mut self, slice: SliceKey, wanted: u32) -> bool {
        let wanted = wanted.min(MAX_HELPERS);
        self.lanes.get_mut(&slice).is_some_and(|lane| std::mem::replace(&mut lane.wanted, wanted) != wanted)
    }

    /// The helpers of a slice; `None` if it is not a lane.
    pub(super) fn of(&self, slice: SliceKey) -> Option<Vec<WorkerId>> {
        self.lanes.get(&slice).map(|lane| lane.helpers.clone())
    }

    /// Sends the lists that have changed. `send` returns whether the message is on its way.
    pub(super) fn send_changes(
        &mut self,
        message: impl Fn(AttemptKey, &WorkerId, &[WorkerId]) -> LaneHelpers,
        send: impl Fn(&WorkerId, LaneHelpers) -> bool,
    ) {
        for Lane { view, helpers, sent, .. } in self.lanes.values_mut() {
            let Some(attempt) = view.attempt else { continue };
            let list = message(attempt, &view.holder, helpers);
            if sent.as_ref() != Some(&list) && send(&view.holder, list.clone()) {
                *sent = Some(list);
            }
        }
    }
}

fn share(mut lanes: Vec<&mut Lane>, mut idle: BTreeSet<WorkerId>) {
    let mut left = idle.len();
    lanes.iter_mut().for_each(|lane| lane.helpers.retain(|helper| idle.remove(helper)));
    // Where workers do not divide evenly, the lanes that have more keep more.
    lanes.sort_by_key(|lane| Reverse(lane.helpers.len()));
    let mut shares = vec![0; lanes.len()];
    for round in 0..MAX_HELPERS {
        for (share, _) in shares.iter_mut().zip(&lanes).filter(|(_, lane)| lane.wanted > round).take(left) {
            (*share, left) = (*share + 1, left - 1);
        }
    }
    let missing: usize = lanes
        .iter()
        .zip(&shares)
        .map(|(lane, share)| usize::saturating_sub(*share, lane.helpers.len()))
        .sum();
    for (lane, share) in lanes.iter_mut().zip(&shares) {
        while lane.helpers.len() > *share && idle.len() < missing {
            idle.extend(lane.helpers.pop());
        }
    }
    for (lane, share) in lanes.iter_mut().zip(shares) {
        lane.helpers
            .extend(std::iter::from_fn(|| idle.pop_first()).take(share.saturating_sub(lane.helpers.len())));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::ids::{JobId, SliceIndex};

    use super::*;

    fn key(slice: u32) -> SliceKey {
        SliceKey { job: JobId(uuid::Uuid::nil()), slice: SliceIndex(slice) }
    }

    fn workers(ids: &str) -> Vec<WorkerView> {
        let worker = |id: char| WorkerView {
            id: WorkerId(id.into()),
            group: WorkerGroup::default(),
            level: stevedore_types::feature_level::KNOWN_LEVEL,
            slots: 2,
            running: 0,
            small: 0,
            is_troubled: false,
        };
        ids.chars().map(worker).collect()
    }

    /// Each holder has one lane. Returns the helpers of each.
    fn pass(helpers: &mut Helpers, holders: &str, workers: &[WorkerView]) -> Vec<String> {
        let lane = |holder: char| LaneView {
            slice: key(holder.into()),
            holder: WorkerId(holder.into()),
            group: WorkerGroup::default(),
            attempt: None,
            usable: 4,
        };
        helpers.update(holders.chars().map(lane).collect(), |_| false, workers);
        let names =
            |holder: char| helpers.of(key(holder.into())).unwrap().iter().map(|id| id.0.clone()).collect();
        holders.chars().map(names).collect()
    }

    #[test]
    fn idle_workers_are_shared_and_move_only_where_they_are_needed() {
        let mut helpers = Helpers::default();
        assert_eq!(pass(&mut helpers, "A", &workers("A")), [""]);
        assert_eq!(pass(&mut helpers, "A", &workers("ABcde")), ["Bcde"]);
        assert_eq!(pass(&mut helpers, "AB", &workers("ABcde")), ["cd", "e"]);
        assert_eq!(pass(&mut helpers, "AB", &workers("ABcdef")), ["cd", "ef"]);
        assert!(helpers.set_wanted(key('A'.into()), 0));
        assert_eq!(pass(&mut helpers, "AB", &workers("ABcdef")), ["", "efcd"]);
        assert!(helpers.set_wanted(key('B'.into()), 1));
        assert_eq!(pass(&mut helpers, "AB", &workers("ABcdef")), ["", "efcd"]);
    }

    #[test]
    fn only_idle_and_healthy_workers_of_the_group_and_of_this_version_help() {
        let mut all = workers("Abcdef");
        (all[1].running, all[2].is_troubled, all[3].level) = (1, true, 1);
        all[4].group = WorkerGroup::parse("etl").unwrap();
        assert_eq!(pass(&mut Helpers::default(), "A", &all), ["f"]);
        all[0].level += 1;
        assert_eq!(pass(&mut Helpers::default(), "A", &all), [""]);
    }
}
