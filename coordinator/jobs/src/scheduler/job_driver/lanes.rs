//! The driver's side of lanes: which slices are lanes, and the messages that tell their holders about [`helpers`].

use stevedore_proto::v1::{LaneHelpers, SliceSpec, coordinator_message};
use stevedore_state::jobs::{Job, JobKind, Slice};
use stevedore_types::ids::{AttemptKey, JobId, SliceKey, WorkerId};

use super::Driver;
use crate::planner::spec;
use crate::scheduler::helpers::{LaneView, helpers_usable};

impl Driver {
    /// Records how many helpers a running slice can still use.
    pub fn set_helpers_wanted(&self, slice: SliceKey, wanted: u32) {
        if self.helpers.lock().set_wanted(slice, wanted) {
            self.wake();
        }
    }

    /// The view of a slice that can have helpers.
    pub(super) fn lane(
        &self,
        job: &Job,
        slice: SliceKey,
        record: &Slice,
        holder: &WorkerId,
        attempt: Option<AttemptKey>,
    ) -> Option<LaneView> {
        let scheduling = &self.context.scheduling;
        let usable = helpers_usable(record, scheduling.portion_bytes());
        let is_lane = job.kind == JobKind::Copy && usable > 0 && scheduling.lane_bytes().is_some();
        is_lane.then(|| LaneView { slice, holder: holder.clone(), group: job.group.clone(), attempt, usable })
    }

    pub(super) fn lend_helpers(&self, lanes: Vec<LaneView>, is_tiny: impl Fn(JobId) -> bool) {
        let (workers, mut helpers) = (self.workers.views(is_tiny), self.helpers.lock());
        helpers.update(lanes, |slice| self.leasing.lock().contains(slice), &workers);
        helpers.send_changes(
            |attempt, holder, helpers| self.helper_list(attempt, holder, helpers),
            |holder, list| self.workers.send(holder, coordinator_message::Message::Helpers(list)),
        );
    }

    /// Completes the spec of a slice that is a lane.
    pub(super) fn add_helpers(
        &self,
        spec: &mut SliceSpec,
        attempt: AttemptKey,
        holder: &WorkerId,
        job: &Job,
    ) {
        let Some(helpers) = self.helpers.lock().of(attempt.slice) else { return };
        let lane = self.helper_list(attempt, holder, &helpers);
        let cores = lane.holder.as_ref().map_or(1, |holder| holder.cores);
        spec.solo_bytes = self.context.scheduling.solo_bytes(self.workers.fleet(&job.group).workers, cores);
        spec.lane = Some(lane);
    }

    fn helper_list(&self, attempt: AttemptKey, holder: &WorkerId, helpers: &[WorkerId]) -> LaneHelpers {
        LaneHelpers {
            slice: Some(spec::slice_ref(attempt)),
            holder: self.workers.peers(std::slice::from_ref(holder)).pop(),
            helpers: self.workers.peers(helpers),
        }
    }
}
