//! `WITH RECURSIVE r(a, b) AS (anchor UNION ALL step)`: makes the column names visible in the step.
//!
//! DataFusion applies them to the finished result only, and gives the step the names of the anchor. So the anchor becomes
//! `SELECT * FROM (anchor) AS __anchor(a, b)`. That alias also stops DataFusion from pruning the columns of the CTE, which would
//! drop those that only the step or a UNION without ALL needs; so anchors without a column list get it too.

use std::ops::ControlFlow;

use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::sql::sqlparser::ast::{
    Cte, Ident, Query, SetExpr, SetOperator, Statement, TableAlias, TableFactor, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::opaque::opaque;
use super::relational::nodes;
use super::relational::repeated_items::name_by_position;

const ANCHOR: &str = "__anchor";

/// Rewrites all recursive CTEs of a statement.
pub(crate) fn name_columns(statement: &mut Statement) -> Result<()> {
    walk_mut(statement, &mut RecursiveCtes).break_value().map_or(Ok(()), Err)
}

struct RecursiveCtes;

impl VisitorMut for RecursiveCtes {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let mut ctes =
            query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables);
        let named = ctes.try_for_each(name_anchor);
        named.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

fn name_anchor(cte: &mut Cte) -> Result<()> {
    let SetExpr::SetOperation { op: SetOperator::Union, left: anchor, .. } = cte.query.body.as_mut() else {
        return Ok(());
    };
    if let (false, SetExpr::Select(select)) = (cte.alias.columns.is_empty(), anchor.as_mut()) {
        name_by_position(select);
    }
    let parser = Parser::new(&GenericDialect).try_with_sql("SELECT * FROM (SELECT 1)");
    if let Ok(mut named) = parser.and_then(|mut parser| parser.parse_query())
        && let SetExpr::Select(select) = named.body.as_mut()
        && let Some(TableFactor::Derived { subquery, alias, .. }) =
            select.from.first_mut().map(|from| &mut from.relation)
    {
        std::mem::swap(&mut subquery.body, anchor);
        *alias = Some(TableAlias { name: Ident::new(ANCHOR), ..cte.alias.clone() });
        *anchor = named.body;
        return Ok(());
    }
    Err(Error::internal("the anchor of a recursive query cannot be rewritten"))
}

/// Declares the columns of each anchor nullable. DataFusion assumes that the step returns no NULL where the anchor has none.
#[derive(Debug)]
pub(super) struct NullableAnchors;

impl RelationPlanner for NullableAnchors {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        if let TableFactor::Derived { alias, .. } = &mut relation
            && let Some(alias) = alias.take_if(|alias| alias.name.value == ANCHOR)
        {
            let plan = nullable(context.plan(relation)?)?;
            return Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, Some(alias)))));
        }
        Ok(RelationPlanning::Original(Box::new(relation)))
    }
}

fn nullable(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    // Volatile, so that a call is not folded into a constant that is not NULL.
    let items = plan.schema().iter().map(|(table, field)| {
        opaque(vec![Expr::from((table, field))], Volatility::Volatile)
            .alias_qualified(table.cloned(), field.name())
    });
    let items: Vec<_> = items.collect();
    nodes::project(plan, items)
}

pub(super) fn is_work_table(plan: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = plan else { return false };
    source_as_provider(&scan.source).is_ok_and(|table| table.as_any().is::<CteWorkTable>())
}

/// Whether a part of a step reads the rows of the previous iteration, which it can do only once.
pub(super) fn reads_work_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(_) => is_work_table(plan),
        LogicalPlan::RecursiveQuery(_) => false,
        _ => plan.inputs().into_iter().any(reads_work_table),
    }
}
