//! Lets a scan that looks up values, as in `WHERE id = 7`, decode its other columns only for the matching rows.
//!
//! Other conditions often match many rows, for which two passes and two requests would be slower. The filter above the scan stays.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::datasource::physical_plan::{FileScanConfig, FileSource, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use stevedore_compute::execution::wrapped_exec::Plan;

use super::row_filter::cannot_fail;

/// Takes an optimized plan, because the optimizer would also have such a scan evaluate the dynamic filters of joins and sorts.
pub(crate) fn decode_filter_first(plan: Plan) -> DfResult<Plan> {
    let changed = plan.transform_up(|operator| {
        Ok(filtering_scan(&operator).map_or(Transformed::no(operator), Transformed::yes))
    });
    changed.data()
}

fn filtering_scan(operator: &Plan) -> Option<Plan> {
    let scan = operator.as_any().downcast_ref::<DataSourceExec>()?;
    let config = scan.data_source().as_any().downcast_ref::<FileScanConfig>()?;
    let source = config.file_source.as_any().downcast_ref::<ParquetSource>()?;
    let condition = source.filter()?;
    let reads_other_columns = source.projection()?.column_indices().len() > collect_columns(&condition).len();
    let is_worthwhile = reads_other_columns && split_conjunction(&condition).into_iter().any(is_lookup);
    if !is_worthwhile || !cannot_fail(&condition, source.table_schema().table_schema()) {
        return None;
    }
    let mut config = config.clone();
    config.file_source = Arc::new(source.clone().with_pushdown_filters(true));
    Some(DataSourceExec::from_data_source(config))
}

/// DataFusion plans a short IN list with OR.
fn is_lookup(condition: &Arc<dyn PhysicalExpr>) -> bool {
    if let Some(list) = condition.as_any().downcast_ref::<InListExpr>() {
        return !list.negated() && list.expr().as_any().is::<Column>();
    }
    let Some(binary) = condition.as_any().downcast_ref::<BinaryExpr>() else { return false };
    match binary.op() {
        Operator::Or => is_lookup(binary.left()) && is_lookup(binary.right()),
        Operator::Eq => binary.left().as_any().is::<Column>() && binary.right().as_any().is::<Literal>(),
        _ => false,
    }
}
