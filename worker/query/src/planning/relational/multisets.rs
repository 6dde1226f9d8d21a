//! EXCEPT ALL and INTERSECT ALL.
//!
//! DataFusion plans them as anti and semi joins, which ignore how often a row occurs. This rule numbers the occurrences on both
//! sides and makes the number a key of the join.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Distinct, Join, LogicalPlan, ident};
use datafusion::optimizer::AnalyzerRule;

use super::nodes;

const LEFT_NUMBER: &str = "__left_occurrence";
const RIGHT_NUMBER: &str = "__right_occurrence";

#[derive(Debug)]
pub(super) struct Multisets;

impl AnalyzerRule for Multisets {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| match node {
            LogicalPlan::Join(join) if ignores_occurrences(&join) => {
                match_occurrences(join).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(node)),
        });
        rewritten.data()
    }

    fn name(&self) -> &str {
        "multisets"
    }
}

/// Before optimization, only set operations have keys for which NULL equals NULL. One with other columns is already rewritten.
fn ignores_occurrences(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && join.on.len() == join.left.schema().fields().len()
        && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
        && !join.schema.has_column_with_unqualified_name(LEFT_NUMBER)
}

fn match_occurrences(mut join: Join) -> DfResult<LogicalPlan> {
    let output = nodes::columns(&join.left);
    let (left_keys, right_keys) = join.on.iter().cloned().unzip();
    join.left =
        nodes::number_rows(Arc::unwrap_or_clone(join.left), left_keys, Vec::new(), LEFT_NUMBER)?.into();
    join.right =
        nodes::number_rows(Arc::unwrap_or_clone(join.right), right_keys, Vec::new(), RIGHT_NUMBER)?.into();
    join.on.push((ident(LEFT_NUMBER), ident(RIGHT_NUMBER)));
    nodes::project(LogicalPlan::Join(join).recompute_schema()?, output)
}
