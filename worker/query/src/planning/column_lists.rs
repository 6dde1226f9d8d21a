//! Renames the columns of `(SELECT …) AS t (a, b)` by position.
//!
//! DataFusion looks up the old names as SQL identifiers, which fails if they repeat or contain capitals or dots.

use datafusion::error::Result as DfResult;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::TableFactor;

#[derive(Debug)]
pub(crate) struct ColumnLists;

impl RelationPlanner for ColumnLists {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        let alias = match &mut relation {
            TableFactor::Derived { lateral: false, alias, .. } => {
                alias.take_if(|alias| !alias.columns.is_empty())
            }
            _ => None,
        };
        let Some(mut alias) = alias else { return Ok(RelationPlanning::Original(Box::new(relation))) };
        let mut plan = context.plan(relation)?;
        let columns = plan.schema().columns();
        // DataFusion reports a list of another length.
        if columns.len() == alias.columns.len() {
            let names = alias.columns.drain(..).map(|column| context.normalize_ident(column.name));
            let renamed =
                columns.into_iter().zip(names).map(|(column, name)| Expr::Column(column).alias(name));
            plan = LogicalPlanBuilder::from(plan).project(renamed)?.build()?;
        }
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, Some(alias)))))
    }
}
