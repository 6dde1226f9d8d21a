//! Rounds that change the partitioning or the sort order, and then move the old files.

use super::Generator;
use crate::model::operations::Op;

/// None has the column `n`, whose type could then not change.
const PARTITIONINGS: &[&str] = &["v", "bucket(2, id)", "truncate(20, id), v", "bucket(2, token)", ""];
const CLUSTER_KEYS: &[&str] = &["id", "v, id", "token"];

impl Generator {
    pub(super) fn repartition(&mut self) -> Vec<Op> {
        let fields = self.pick(PARTITIONINGS);
        self.with_optimize(Op::Partition(fields.to_owned()))
    }

    pub(super) fn cluster(&mut self) -> Vec<Op> {
        let columns = self.pick(CLUSTER_KEYS);
        self.with_optimize(Op::Cluster(columns.to_owned()))
    }

    pub(super) fn uncluster(&mut self) -> Vec<Op> {
        let columns = self.pick(CLUSTER_KEYS);
        [vec![Op::Cluster(columns.to_owned())], self.with_optimize(Op::DropClusterKey)].concat()
    }

    fn with_optimize(&mut self, alteration: Op) -> Vec<Op> {
        let optimize = self.pick(&[Op::Compact, Op::Compact, Op::RewriteFiles]);
        if self.chance(0.5) {
            [self.disturbed(alteration), vec![optimize]].concat()
        } else {
            [vec![alteration], self.disturbed(optimize)].concat()
        }
    }
}
