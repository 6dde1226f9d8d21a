//! Rounds that put another table in the place of `t`, and give it the load history.

use super::Generator;
use crate::model::operations::{Adoption, Op, Request};

impl Generator {
    /// The copy lacks the files that are loaded before the swap.
    pub(super) fn swap_after_load(&mut self) -> Vec<Op> {
        let mut ops = vec![Op::CopyToSpare];
        let load = self.load();
        ops.extend(self.with_deliveries(load));
        if self.chance(0.3) {
            ops.push(Op::Restart);
        }
        ops.push(Op::SwapWith);
        ops
    }

    pub(super) fn swap_during_load(&mut self) -> Vec<Op> {
        let request = self.pick(&[Request::Read, Request::Write, Request::Commit]);
        let load = self.load();
        [vec![Op::CopyToSpare], self.during_load(request, load, Op::SwapWith)].concat()
    }

    pub(super) fn adopt_history(&mut self) -> Vec<Op> {
        vec![self.pick(&[Op::Rebuild, Op::Swap]), Op::AdoptOnTable(Adoption::History)]
    }

    pub(super) fn adopt_without_history(&mut self) -> Vec<Op> {
        let adoption = self.pick(&[Adoption::Files, Adoption::Nothing]);
        vec![self.pick(&[Op::Rebuild, Op::Swap]), Op::AdoptOnTable(adoption)]
    }
}
