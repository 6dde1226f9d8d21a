//! Plans grouping, windows and ordering.
//!
//! `prepare` spells out or rejects the clauses that DataFusion would ignore. `optimize` chooses the implementation of each
//! aggregate and window function last, so that all other rules see the calls as they were written.

mod aggregate_calls;
mod distinct_calls;
mod group_by_all;
mod ignored_clauses;
mod keys;
mod range_frames;
mod window_calls;
mod window_clauses;

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArgumentClause, FunctionArguments, Query, SetExpr, Statement, VisitorMut,
};
pub use ignored_clauses::reject_ignored_clauses;
use stevedore_compute::functions::{aggregates, cast_options};
use stevedore_decode::parse::datetime::Zone;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::limits;

/// Rewrites a statement whose names are resolved.
pub(crate) fn prepare(
    statement: &mut Statement,
    state: &mut SessionState,
    settings: &HashMap<String, String>,
) -> Result<()> {
    if let Some(value) = settings.get("default_order_by_null") {
        state.config_mut().options_mut().sql_parser.default_null_ordering = null_order(value)?.to_owned();
    }
    if Zone::parse(&cast_options(settings)?.timezone).is_ok_and(|zone| zone != Zone::Utc) {
        state.config_mut().set_extension(Arc::new(range_frames::LocalDays));
    }
    let mut selects = Selects { state, has_new_sets: false };
    walk_mut(statement, &mut selects).break_value().map_or(Ok(()), Err)?;
    if selects.has_new_sets {
        limits::check(statement)?;
    }
    reject_ignored_clauses(statement, state)
}

/// DataFusion's name for a value of `default_order_by_null`.
fn null_order(value: &str) -> Result<&'static str> {
    match value.to_ascii_lowercase().as_str() {
        "nulls_first" => Ok("nulls_first"),
        "nulls_last" => Ok("nulls_last"),
        "nulls_first_on_asc_last_on_desc" => Ok("nulls_min"),
        "nulls_last_on_asc_first_on_desc" => Ok("nulls_max"),
        _ => Err(Error::invalid(format!("'{value}' is not a valid value of default_order_by_null"))),
    }
}

/// Rewrites the clauses of each SELECT, innermost first.
struct Selects<'a> {
    state: &'a SessionState,
    has_new_sets: bool,
}

impl Selects<'_> {
    fn rewrite(&mut self, query: &mut Query) -> Result<()> {
        query.order_by.iter_mut().for_each(keys::unwrap_positions);
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Select(select) => {
                    window_clauses::resolve(select, &mut query.order_by)?;
                    group_by_all::expand(select, &|name| self.state.aggregate_functions().contains_key(name));
                    self.has_new_sets |= keys::apply_modifier(&mut select.group_by)?;
                    keys::cast_integer_aliases(select);
                    keys::resolve_positions(select)?;
                    keys::list_irregular_sets(&mut select.group_by);
                }
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_mut(), right.as_mut()]),
                _ => {}
            }
        }
        Ok(())
    }
}

impl VisitorMut for Selects<'_> {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        break_on_error(self.rewrite(query))
    }

    /// Turns `listagg(s) WITHIN GROUP (ORDER BY k)` into `listagg(s ORDER BY k)`, the form that DataFusion accepts.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(call) = expr
            && !call.within_group.is_empty()
            && matches!(call.name.to_string().as_str(), "string_agg" | "array_agg")
            && let FunctionArguments::List(list) = &mut call.args
            && list.clauses.is_empty()
        {
            list.clauses.push(FunctionArgumentClause::OrderBy(std::mem::take(&mut call.within_group)));
        }
        ControlFlow::Continue(())
    }
}

fn break_on_error(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

/// Adds the dialect's aggregates to a session whose other rules are set.
pub(crate) fn configure(mut session: SessionStateBuilder) -> SessionStateBuilder {
    session.aggregate_functions().get_or_insert_default().extend(aggregates::all());
    // This optimization cuts off rows that a negative `lag`, IGNORE NULLS or a second window needs.
    session.config().get_or_insert_default().options_mut().optimizer.enable_window_limits = false;
    // Without its constant keys, a GROUP BY of no rows would return a row.
    session
        .optimizer()
        .get_or_insert_default()
        .rules
        .retain(|rule| rule.name() != "eliminate_group_by_constant");
    let rules = &mut session.analyzer().get_or_insert_default().rules;
    let coercion = rules.iter().position(|rule| rule.name() == "type_coercion").unwrap_or_default();
    rules.insert(coercion, Arc::new(range_frames::RangeOffsets));
    session
}

/// Optimizes an analyzed plan. The result must not be analyzed or optimized again.
pub(crate) fn optimize(
    state: &SessionState,
    plan: LogicalPlan,
    memory_bytes: usize,
) -> DfResult<LogicalPlan> {
    let plan = state.optimize(&plan)?;
    let plan = plan
        .transform_up_with_subqueries(|node| distinct_calls::group_first(node, state, memory_bytes))?
        .data;
    let implemented = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Aggregate(aggregate) => aggregate_calls::implement(aggregate).map(Transformed::yes),
        LogicalPlan::Window(window) => window_calls::implement(window, state).map(Transformed::yes),
        _ => Ok(Transformed::no(node)),
    });
    implemented.data()
}
