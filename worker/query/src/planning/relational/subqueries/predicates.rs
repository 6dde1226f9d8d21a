//! EXISTS, IN, ANY and ALL.
//!
//! IN is `= ANY`, and `x < ALL (…)` is `NOT (x >= ANY (…))`. If no comparison is true, ANY is NULL when one of them is NULL.

use std::mem::take;

use datafusion::common::{JoinType, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::expr_fn::{count, max, min};
use datafusion::logical_expr::expr::SetQuantifier;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, ident, lit, not,
};

use super::keyed::{Keyed, bounds};
use super::outer::Outer;
use super::{is_subquery, unsupported};
use crate::planning::recursive_cte::reads_work_table;
use crate::planning::relational::{nodes, shared};

pub(super) struct Predicate<'a> {
    subquery: &'a LogicalPlan,
    /// The left operand and the operator of ANY, or `None` for EXISTS.
    comparison: Option<(&'a Expr, Operator)>,
    negated: bool,
}

impl<'a> Predicate<'a> {
    pub(super) fn of(expr: &'a Expr) -> DfResult<Option<Self>> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let (subquery, comparison, negated) = match expr {
            Expr::Not(inner) if is_subquery(inner) => {
                return Ok(Self::of(inner)?.map(|test| Self { negated: !test.negated, ..test }));
            }
            Expr::Exists(test) => (without_irrelevant_nodes(&test.subquery.subquery), None, test.negated),
            Expr::InSubquery(test) => (&*test.subquery.subquery, Some((&*test.expr, Eq)), test.negated),
            Expr::SetComparison(test) => {
                let is_all = test.quantifier == SetQuantifier::All;
                let Some(opposite @ (Eq | NotEq | Lt | LtEq | Gt | GtEq)) = test.op.negate() else {
                    return Err(unsupported(&format!("{} with ANY or ALL", test.op)));
                };
                (
                    &*test.subquery.subquery,
                    Some((&*test.expr, if is_all { opposite } else { test.op })),
                    is_all,
                )
            }
            _ => return Ok(None),
        };
        Ok(Some(Self { subquery, comparison, negated }))
    }
}

/// Skips the nodes that do not affect whether there is a row.
fn without_irrelevant_nodes(plan: &LogicalPlan) -> &LogicalPlan {
    use LogicalPlan as P;
    let is_irrelevant = match plan {
        P::Projection(_) | P::SubqueryAlias(_) | P::Sort(_) | P::Distinct(Distinct::All(_)) => true,
        P::Limit(limit) => matches!(bounds(limit), Ok((0, None | Some(1..)))),
        _ => false,
    };
    if is_irrelevant { without_irrelevant_nodes(plan.inputs()[0]) } else { plan }
}

impl Outer<'_> {
    /// Applies a conjunct of a WHERE as a semi or anti join. Returns false if it has no such form.
    pub(super) fn filter_by_join(&mut self, condition: &Expr) -> DfResult<bool> {
        let Some(Predicate { subquery, comparison, negated }) = Predicate::of(condition)? else {
            return Ok(false);
        };
        let rows = match comparison {
            None if self.correlation.is_in_plan(subquery) => self.rows(subquery, false)?.select(Vec::new())?,
            Some((operand, Operator::Eq)) if !negated || !self.may_be_null(operand, subquery)? => {
                let (mut rows, value) = self.values(subquery, false)?;
                rows.conditions.push(self.compute(operand)?.eq(value));
                rows
            }
            _ => return Ok(false),
        };
        let kind = if negated { JoinType::LeftAnti } else { JoinType::LeftSemi };
        self.plan = nodes::join(take(&mut self.plan), kind, rows.plan, rows.conditions)?;
        Ok(true)
    }

    /// Returns the value of a predicate: true, false or NULL.
    pub(super) fn truth(&mut self, predicate: &Predicate<'_>) -> DfResult<Expr> {
        let holds = match predicate.comparison {
            None if reads_work_table(&self.plan) && !self.correlation.can_defer(predicate.subquery, true) => {
                self.mark(predicate.subquery)?
            }
            None => {
                let rows = self.rows(predicate.subquery, true)?;
                self.exists(rows)?
            }
            Some((operand, Operator::Eq)) => self.equals_any(operand, predicate.subquery)?,
            Some((operand, op)) => self.compares_with_any(operand, op, predicate.subquery)?,
        };
        Ok(if predicate.negated { not(holds) } else { holds })
    }

    fn may_be_null(&self, operand: &Expr, subquery: &LogicalPlan) -> DfResult<bool> {
        Ok(nodes::contains(operand, |part| {
            is_subquery(part) || matches!(part, Expr::OuterReferenceColumn(..))
        }) || operand.nullable(self.plan.schema())?
            || subquery.schema().fields().iter().any(|field| field.is_nullable()))
    }

    fn exists(&mut self, mut rows: Keyed) -> DfResult<Expr> {
        if rows.keys.is_empty() {
            rows.plan = LogicalPlanBuilder::from(rows.plan).limit(0, Some(1))?.build()?;
        }
        Ok(self.summarize(rows, vec![count(lit(1_i64))])?.remove(0).gt(lit(0_i64)))
    }

    /// EXISTS without a second read of the outer rows. DataFusion fails to optimize many plans with such a join.
    fn mark(&mut self, subquery: &LogicalPlan) -> DfResult<Expr> {
        let (rows, name) = (self.rows(subquery, false)?.select(Vec::new())?, self.planner.new_name());
        let output = nodes::columns(&self.plan).into_iter().chain([ident("mark").alias(&name)]);
        let marked = nodes::join(take(&mut self.plan), JoinType::LeftMark, rows.plan, rows.conditions)?;
        self.plan = nodes::project(marked, output)?;
        Ok(ident(name))
    }

    fn equals_any(&mut self, operand: &Expr, subquery: &LogicalPlan) -> DfResult<Expr> {
        let operand = self.compute(operand)?;
        let (mut rows, value) = self.values(subquery, true)?;
        let mut otherwise = lit(false);
        if self.may_be_null(&operand, subquery)? {
            if !shared::is_repeatable(&rows.plan) {
                rows.plan = shared::share(rows.plan);
            }
            let again = Keyed { plan: self.planner.copy(&rows.plan)?, ..rows.clone() };
            let counts = self.summarize(again, vec![count(lit(1_i64)), count(value.clone())])?;
            otherwise = without_match(&operand, &counts[0], &counts[1]);
        }
        rows.conditions.push(operand.eq(value.clone()));
        rows.keys.push(value);
        Ok(self.exists(rows)?.or(otherwise))
    }

    /// An inequality holds for some value if it holds for the least or the greatest.
    fn compares_with_any(&mut self, operand: &Expr, op: Operator, subquery: &LogicalPlan) -> DfResult<Expr> {
        let operand = self.compute(operand)?;
        let (rows, value) = self.values(subquery, true)?;
        let calls = vec![count(lit(1_i64)), count(value.clone()), min(value.clone()), max(value)];
        let results = self.summarize(rows, calls)?;
        let holds = |extreme: &Expr| binary_expr(operand.clone(), op, extreme.clone()).is_true();
        Ok(holds(&results[2]).or(holds(&results[3])).or(without_match(&operand, &results[0], &results[1])))
    }
}

/// The value of ANY if no comparison is true, given the numbers of rows and of values that are not NULL.
fn without_match(operand: &Expr, rows: &Expr, values: &Expr) -> Expr {
    let compares_null = operand.clone().is_null().and(rows.clone().gt(lit(0_i64)));
    compares_null.or(rows.clone().gt(values.clone())).and(lit(ScalarValue::Boolean(None)))
}
