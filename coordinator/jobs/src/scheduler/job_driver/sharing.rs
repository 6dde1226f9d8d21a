//! The driver's side of the [`Policy`]: it describes jobs and workers, and interrupts slices.

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::workers::WorkerView;
use stevedore_state::jobs::{self, Job, JobKind};
use stevedore_state::view::ReadView;
use stevedore_types::extra_slots::SMALL_BYTES;
use stevedore_types::ids::SliceKey;

use super::Driver;
use crate::planner::plan::{JobPlan, QueryInput};
use crate::scheduler::decide::{Assignment, JobView};
use crate::scheduler::policy::{Class, Held, Policy, Profile};

const TINY_BYTES: u64 = 64 << 10;
const INTERRUPTED: &str = "it ran long for its size, and another job needed its slot";

impl Driver {
    /// Returns the slices to lease, after stopping those whose slots they take.
    pub(super) fn share_slots(
        self: &Arc<Self>,
        policy: &mut Policy,
        now: Duration,
        jobs: &[JobView],
    ) -> Vec<Assignment> {
        let workers = self.workers.views(|_| false).into_iter().map(|worker| self.with_held(worker));
        let decision = policy.decide(now, jobs, workers.collect());
        decision.interruptions.into_iter().for_each(|slice| self.interrupt(slice));
        decision.assignments
    }

    fn with_held(&self, worker: WorkerView) -> (WorkerView, Held) {
        let slices = self.workers.slices_of(&worker.id);
        let leasing = self.leasing.lock();
        (worker, slices.into_iter().map(|slice| (slice, !leasing.contains(&slice))).collect())
    }

    fn interrupt(self: &Arc<Self>, slice: SliceKey) {
        for attempt in
            self.workers.attempts_of(slice.job).into_iter().filter(|attempt| attempt.slice == slice)
        {
            tracing::info!(%attempt, reason = INTERRUPTED, "interrupting a slice");
            self.cancel(attempt, INTERRUPTED);
            self.release(attempt, INTERRUPTED);
        }
    }
}

pub(super) fn profile(view: &dyn ReadView, job: &Job) -> Profile {
    let is_batch = || jobs::load_options(view, job.id).is_ok_and(|options| options.pipe.is_some());
    let plan = || JobPlan::inline(&jobs::job_spec(view, job.id).ok()??.plan);
    let has_values = || matches!(plan(), Some(JobPlan::Query(query)) if query.input() == QueryInput::Values);
    let class = match job.kind {
        JobKind::Copy if job.slices == 1 && job.bytes <= TINY_BYTES => Class::Tiny,
        JobKind::Copy if job.slices == 1 && job.bytes <= SMALL_BYTES => Class::Small,
        JobKind::Copy if is_batch() => Class::Batch,
        JobKind::Insert if has_values() => Class::Tiny,
        _ => Class::Large,
    };
    Profile { class, bytes: job.bytes / u64::from(job.slices.max(1)), table: job.table }
}
