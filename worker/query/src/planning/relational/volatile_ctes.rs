//! Evaluates a WITH query once if it calls a function such as `uuid()` and is read more than once.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::error::Result as DfResult;
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::sql::sqlparser::ast::{self, ObjectName, Query, Statement, TableFactor, VisitorMut, With};
use stevedore_types::{Error, Result, quote};
use stevedore_walk::walk_mut;

use super::nodes::{has_expression, has_node};
use super::{shared, syntax};
use crate::planning::names::last_part;

/// The alias by which the planner recognizes a candidate.
const MARK: &str = "__shared";

/// Marks the WITH queries that may need it.
pub(super) fn mark(statement: &mut Statement, state: &SessionState) -> Result<()> {
    let mut marker = Marker { state, is_volatile: false, references: HashMap::new() };
    walk_mut(statement, &mut marker).break_value().map_or(Ok(()), Err)
}

struct Marker<'a> {
    state: &'a SessionState,
    /// Whether a volatile function has been visited.
    is_volatile: bool,
    references: HashMap<String, usize>,
}

impl Marker<'_> {
    /// `c AS (…)` becomes `c AS (SELECT * FROM (WITH c AS (…) SELECT * FROM c) AS __shared)`, which may be recursive.
    fn mark(&mut self, with: &mut With) -> Result<()> {
        for cte in &mut with.cte_tables {
            let references = self.references.remove(&cte.alias.name.value).unwrap_or(0);
            // A recursive step reads its tables in each iteration.
            if self.is_volatile && (references > 1 || with.recursive) {
                // An `Ident` would not escape quotes that already look escaped.
                let mut subquery =
                    syntax::parse(&format!("SELECT * FROM {}", quote::name(&cte.alias.name.value)))?;
                subquery.with = Some(With {
                    with_token: with.with_token.clone(),
                    recursive: with.recursive,
                    cte_tables: vec![cte.clone()],
                });
                let alias = Some(syntax::alias(MARK));
                cte.query = syntax::select_all(TableFactor::Derived {
                    lateral: false,
                    subquery,
                    alias,
                    sample: None,
                })?;
                cte.alias.columns.clear();
            }
        }
        Ok(())
    }
}

impl VisitorMut for Marker<'_> {
    type Break = Error;

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<Error> {
        *self.references.entry(last_part(name).unwrap_or_default()).or_default() += 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        if let ast::Expr::Function(call) = expr
            && let Some(name) = last_part(&call.name)
            && let Some(function) = self.state.scalar_functions().get(&name.to_lowercase())
        {
            self.is_volatile |= function.signature().volatility == Volatility::Volatile;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        query
            .with
            .iter_mut()
            .try_for_each(|with| self.mark(with))
            .map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

#[derive(Debug)]
pub(super) struct VolatileCtes;

impl RelationPlanner for VolatileCtes {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        if let TableFactor::Derived { alias, .. } = &mut relation
            && alias.take_if(|alias| alias.name.value == MARK).is_some()
        {
            let plan = context.plan(relation)?;
            let is_volatile = has_node(&plan, |node| has_expression(node, Expr::is_volatile_node));
            let plan = if is_volatile { shared::share(plan) } else { plan };
            return Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))));
        }
        Ok(RelationPlanning::Original(Box::new(relation)))
    }
}
