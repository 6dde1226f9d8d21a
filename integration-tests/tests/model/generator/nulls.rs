//! Rounds that forbid NULL in the column `note`, which no file has.

use super::Generator;
use crate::model::operations::Op;

impl Generator {
    /// Only the rows of a load that it meets can make it fail.
    pub(super) fn forbid_nulls(&mut self) -> Vec<Op> {
        let forbid = Op::SetNotNull { with_modify: self.chance(0.6) };
        [vec![Op::FillNulls], self.disturbed(forbid), vec![Op::SendNull]].concat()
    }

    /// The first attempt meets the NULLs of earlier loads. The constraint must outlast a rewrite or a crash.
    pub(super) fn forbid_and_allow_nulls(&mut self) -> Vec<Op> {
        let forbid = Op::SetNotNull { with_modify: false };
        let other = self.pick(&[Op::RewriteFiles, Op::NumberColumn, Op::Restart, Op::Restore]);
        vec![forbid.clone(), Op::FillNulls, forbid, other, Op::SendNull, Op::DropNotNull, Op::SendNull]
    }
}
