//! What the policy knows about a job, and for how long the job's slices may keep an extra slot.

use std::time::Duration;

use stevedore_types::ids::TableId;

/// An express slot is safe from interruption for this long.
const EXPRESS_TIME: Duration = Duration::from_secs(1);
const OVERFLOW_TIME: Duration = Duration::from_secs(10);
/// Each overrun multiplies a job's time in an overflow slot by this, so it finishes eventually and repeats little work.
const GROWTH: u32 = 4;
/// Input earns a slice more time at this rate, which is far below that of a worker.
const BYTES_PER_MS: u64 = 1 << 10;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Class {
    /// A small job that takes less time to run than to lease and report.
    Tiny,
    Small,
    /// A pipe's batch that is not small.
    Batch,
    #[default]
    Large,
}

impl Class {
    pub(crate) fn is_small(self) -> bool {
        matches!(self, Self::Tiny | Self::Small)
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Profile {
    pub(crate) class: Class,
    /// The input of an average slice.
    pub(crate) bytes: u64,
    pub(crate) table: Option<TableId>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Demand {
    pub(super) profile: Profile,
    /// When it became runnable, or one of its slices last started or ended.
    pub(super) waiting_since: Duration,
    /// The number of its slices that workers hold.
    pub(super) held: u32,
    pub(super) was_interrupted: bool,
    /// How often it was interrupted in an overflow slot.
    pub(super) overruns: u32,
}

impl Demand {
    pub(super) fn input_time(&self) -> Duration {
        Duration::from_millis(self.profile.bytes / BYTES_PER_MS)
    }

    /// A small job that takes longer is slow.
    pub(super) fn expected_time(&self) -> Duration {
        EXPRESS_TIME + self.input_time()
    }

    pub(super) fn overflow_time(&self) -> Duration {
        (OVERFLOW_TIME + self.input_time()).saturating_mul(GROWTH.saturating_pow(self.overruns))
    }

    /// For how long it keeps an express slot that `waiter` wants. Loads of similar size gain nothing by displacing each other.
    pub(super) fn express_time(&self, waiter: &Self) -> Duration {
        let is_much_larger = self.profile.bytes / 4 >= waiter.profile.bytes;
        if is_much_larger { EXPRESS_TIME } else { self.expected_time() }
    }

    pub(super) fn may_use_express(&self) -> bool {
        self.profile.class.is_small() && !self.was_interrupted
    }
}
