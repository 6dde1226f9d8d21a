//! Rounds that change a live table. Any [`CYCLE`] consecutive seeds have each of them.

use rand::RngExt;

use super::{Generator, Round};
use crate::model::operations::{Op, Opt, Request, Route};

/// Shares no factor with the periods of the other choices that depend on the seed.
pub const CYCLE: u64 = 7;

/// For any table, with or without keyed tables.
pub(super) const ALTERATIONS: &[Round] = &[
    // Layout
    Generator::repartition,
    Generator::cluster,
    Generator::uncluster,
    // NOT NULL
    Generator::forbid_nulls,
    Generator::forbid_and_allow_nulls,
    // Reloads
    Generator::correct_transform,
    Generator::disturbed_reload,
];

/// Keyed tables would stay with the old table.
const REBUILDS: &[Round] = &[
    Generator::swap_after_load,
    Generator::swap_during_load,
    Generator::adopt_history,
    Generator::adopt_without_history,
];

impl Generator {
    /// The seed's share, and sometimes another, so that all pairs can meet.
    pub(super) fn alterations(&mut self, seed: u64) -> Vec<Round> {
        let all = [ALTERATIONS, REBUILDS].concat();
        let share = all.iter().skip((seed % CYCLE) as usize).step_by(CYCLE as usize);
        let mut rounds: Vec<Round> = share.copied().collect();
        if self.chance(0.3) {
            rounds.push(self.pick(&all));
        }
        rounds
    }

    /// Runs a statement alone, or lets it meet a load, a transaction, a crash or a fault of the store.
    pub(super) fn disturbed(&mut self, op: Op) -> Vec<Op> {
        let load = self.load();
        let request = self.pick(&[Request::Write, Request::Commit]);
        match self.random.random_range(0..7) {
            0 => vec![op],
            1 | 2 => self.during_load(request, load, op),
            3 => {
                let load = Op::Load(Route::Copy, vec![Opt::Continue, Opt::InTransaction]);
                self.during_load(request, load, op)
            }
            4 => vec![Op::During(request, op.into(), self.with_deliveries(load))],
            5 => vec![Op::During(request, op.into(), vec![self.pick(&[Op::Restart, Op::Restore])])],
            _ => vec![Op::Failing(request, self.refusal(request), op.into())],
        }
    }

    pub(super) fn during_load(&mut self, request: Request, load: Op, op: Op) -> Vec<Op> {
        let mut ops = self.deliveries(&load);
        ops.push(Op::During(request, load.into(), vec![op]));
        ops
    }
}
