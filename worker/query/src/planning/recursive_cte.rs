//! Finds the table from which the step of a recursive CTE reads the rows of the previous iteration.

use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::LogicalPlan;

pub(super) fn is_work_table(plan: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = plan else { return false };
    source_as_provider(&scan.source).is_ok_and(|table| table.is::<CteWorkTable>())
}

/// Whether a part of a step reads the rows of the previous iteration, which it can do only once.
pub(super) fn reads_work_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(_) => is_work_table(plan),
        LogicalPlan::RecursiveQuery(_) => false,
        _ => plan.inputs().into_iter().any(reads_work_table),
    }
}
