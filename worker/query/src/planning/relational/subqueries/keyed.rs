//! Computes a correlated subquery for all outer rows at once. Key columns tell which rows belong to an outer row, and every
//! operator that combines rows does so for each key separately.
//!
//! Where possible, the keys are the inner operands of the correlated conditions, which become the conditions of the join.
//! Otherwise they come from a [`Domain`].

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, GroupingSet, Join, Limit, LogicalPlan, SortExpr, grouping_set, ident, lit,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;

use super::correlation::Correlation;
use super::domain::Domain;
use super::{Planner, unsupported};
use crate::flatten::FlattenNode;
use crate::planning::relational::nodes::{self, columns};
use crate::planning::rewriting::rewrite_expressions;

/// A plan with the columns of a subquery, and additional columns that have unique, unqualified names.
#[derive(Clone)]
pub(super) struct Keyed {
    pub(super) plan: LogicalPlan,
    pub(super) keys: Vec<Expr>,
    /// Conditions on keys and outer columns that select the rows for an outer row.
    pub(super) conditions: Vec<Expr>,
    /// The subquery's ORDER BY, as additional columns. The plan is not sorted.
    pub(super) order: Vec<SortExpr>,
}

impl Keyed {
    pub(super) fn new(plan: LogicalPlan, keys: Vec<Expr>) -> Self {
        Self { plan, keys, conditions: Vec::new(), order: Vec::new() }
    }

    fn additional_columns(&self) -> Vec<Expr> {
        self.keys.iter().chain(self.order.iter().map(|key| &key.expr)).cloned().collect()
    }

    /// Replaces the subquery's columns. They come last, where FLATTEN expects its arguments.
    pub(super) fn select(self, items: Vec<Expr>) -> DfResult<Self> {
        let all = self.additional_columns().into_iter().chain(items);
        Ok(Self { plan: nodes::project(self.plan, all)?, ..self })
    }

    pub(super) fn group(self, keys: Vec<Expr>, calls: Vec<Expr>) -> DfResult<Self> {
        let plan = nodes::aggregate(self.plan, [self.keys.clone(), keys].concat(), calls)?;
        Ok(Self { plan, order: Vec::new(), ..self })
    }

    fn below(self, node: LogicalPlan) -> DfResult<Self> {
        Ok(Self { plan: nodes::with_input(node, &self.plan)?.recompute_schema()?, ..self })
    }

    fn aliased(self, alias: LogicalPlan) -> DfResult<Self> {
        let (additional, before) = (self.additional_columns(), columns(&self.plan));
        let rows = self.below(alias)?;
        let items = rows.plan.schema().columns().into_iter().zip(before).map(|(column, before)| {
            let name = column.name.clone();
            if additional.contains(&before) { Expr::Column(column).alias(name) } else { column.into() }
        });
        Ok(Self { plan: nodes::project(rows.plan, items)?, ..rows })
    }

    fn windowed(self, window: LogicalPlan) -> DfResult<Self> {
        let partition = |expr| {
            let Expr::WindowFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
            call.params.partition_by.extend(self.keys.clone());
            Ok(Transformed::yes(Expr::WindowFunction(call)))
        };
        let window = rewrite_expressions(window, &|expr| expr.transform_up(partition))?.data;
        self.below(window)
    }
}

pub(super) struct Decorrelator<'a> {
    pub(super) planner: &'a Planner,
    pub(super) correlation: &'a Correlation,
    /// Required unless [`Correlation::can_defer`] holds.
    pub(super) domain: Option<&'a Domain<'a>>,
}

impl Decorrelator<'_> {
    pub(super) fn rewrite(&self, plan: &LogicalPlan) -> DfResult<Keyed> {
        let is_correlated = self.correlation.is_in_plan(plan);
        match (plan, self.domain, plan.inputs().as_slice()) {
            (_, None, _) if !is_correlated => Ok(Keyed::new(plan.clone(), Vec::new())),
            (_, Some(domain), _) if !is_correlated => domain.repeat(plan),
            (LogicalPlan::Distinct(Distinct::On(distinct)), ..)
                if distinct.on_expr.iter().any(Expr::contains_outer) =>
            {
                Err(unsupported("DISTINCT ON a column of an outer query"))
            }
            (LogicalPlan::Join(join), None, _) => self.join(join),
            (LogicalPlan::Join(join), Some(domain), _) => domain.join(self, join),
            (LogicalPlan::Union(union), Some(domain), _) => domain.union(self, union),
            (_, None, [input]) => self.apply(plan.clone(), self.rewrite(input)?),
            (_, Some(domain), [input]) => {
                let rows = self.rewrite(input)?;
                self.apply(domain.bind(plan.clone(), &rows.keys)?, rows)
            }
            _ => Err(unsupported("a column of an outer query in VALUES or in a recursive query")),
        }
    }

    /// Applies a node to its rewritten input.
    fn apply(&self, node: LogicalPlan, rows: Keyed) -> DfResult<Keyed> {
        match node {
            LogicalPlan::Filter(filter) => self.filter(rows, filter.predicate),
            LogicalPlan::Projection(projection) => rows.select(projection.expr),
            LogicalPlan::SubqueryAlias(_) => rows.aliased(node),
            LogicalPlan::Window(_) => rows.windowed(node),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(rows, aggregate),
            LogicalPlan::Distinct(Distinct::All(input)) => rows.group(columns(&input), Vec::new()),
            LogicalPlan::Distinct(Distinct::On(distinct)) => {
                let sorted = self.sort(rows, distinct.sort_expr.unwrap_or_default())?;
                self.limit(sorted, distinct.on_expr, (0, Some(1)))?.select(distinct.select_expr)
            }
            LogicalPlan::Sort(sort) => self.sort(rows, sort.expr),
            LogicalPlan::Limit(limit) => self.limit(rows, Vec::new(), bounds(&limit)?),
            LogicalPlan::Subquery(_) => Ok(rows),
            LogicalPlan::Unnest(_) => rows.below(node),
            _ if FlattenNode::of(&node).is_some() => rows.below(node),
            _ => Err(unsupported("a correlated subquery that reads random or arbitrarily chosen rows twice")),
        }
    }

    /// Defers the correlated conditions. Their largest inner operands become keys.
    fn filter(&self, mut rows: Keyed, condition: Expr) -> DfResult<Keyed> {
        let (correlated, plain): (Vec<_>, _) =
            split_conjunction_owned(condition).into_iter().partition(|part| self.correlation.is_in(part));
        let mut operands = Vec::new();
        for condition in correlated {
            let deferred = self.name_operands(condition, &mut operands)?;
            rows.conditions.push(self.correlation.as_columns(deferred)?);
        }
        rows.keys.extend(operands.iter().map(|(name, _)| ident(name)));
        let operands = operands.into_iter().map(|(name, operand)| operand.alias(name));
        Ok(Keyed { plan: nodes::extend(nodes::filter(rows.plan, plain)?, operands)?, ..rows })
    }

    /// Operands that may be skipped, as in a CASE, can fail. They stay in the condition, and only their columns are named.
    fn name_operands(&self, condition: Expr, operands: &mut Vec<(String, Expr)>) -> DfResult<Expr> {
        let is_strict = self.correlation.selects_one_key(&condition);
        let named = condition.transform_down(|part| {
            let is_operand = matches!(part, Expr::Column(_))
                || is_strict && part.any_column_refs() && !self.correlation.is_in(&part);
            if !is_operand {
                return Ok(Transformed::no(part));
            }
            let name = self.planner.new_name();
            operands.push((name.clone(), part));
            Ok(Transformed::new(ident(name), true, TreeNodeRecursion::Jump))
        })?;
        Ok(named.data)
    }

    fn aggregate(&self, rows: Keyed, aggregate: Aggregate) -> DfResult<Keyed> {
        match (aggregate.group_expr.as_slice(), self.domain) {
            ([Expr::GroupingSet(GroupingSet::GroupingSets(sets))], _) => {
                // With the keys first, each set keeps its id.
                let sets = sets.iter().map(|set| [rows.keys.as_slice(), set].concat()).collect();
                let plan = nodes::aggregate(rows.plan, vec![grouping_set(sets)], aggregate.aggr_expr)?;
                Ok(Keyed { plan, order: Vec::new(), ..rows })
            }
            ([], Some(domain)) => domain.aggregate(rows, aggregate.aggr_expr),
            _ => rows.group(aggregate.group_expr, aggregate.aggr_expr),
        }
    }

    fn sort(&self, rows: Keyed, mut order: Vec<SortExpr>) -> DfResult<Keyed> {
        let values = order.iter_mut().map(|key| {
            let name = self.planner.new_name();
            std::mem::replace(&mut key.expr, ident(&name)).unalias().alias(name)
        });
        Ok(Keyed { plan: nodes::extend(rows.plan, values)?, order, ..rows })
    }

    fn limit(&self, rows: Keyed, per: Vec<Expr>, (skip, fetch): (u64, Option<u64>)) -> DfResult<Keyed> {
        let name = self.planner.new_name();
        let numbered =
            nodes::number_rows(rows.plan, [rows.keys.clone(), per].concat(), rows.order.clone(), &name)?;
        let mut range = vec![ident(&name).gt(lit(skip))];
        range.extend(fetch.map(|fetch| ident(&name).lt_eq(lit(skip + fetch))));
        Ok(Keyed { plan: nodes::filter(numbered, range)?, ..rows })
    }

    fn join(&self, join: &Join) -> DfResult<Keyed> {
        let (left, right) = (self.rewrite(&join.left)?, self.rewrite(&join.right)?);
        let join = Join { left: left.plan.into(), right: right.plan.into(), ..join.clone() };
        let rows = Keyed::new(LogicalPlan::Join(join).recompute_schema()?, [left.keys, right.keys].concat());
        Ok(Keyed { conditions: [left.conditions, right.conditions].concat(), ..rows })
    }
}

/// The values of OFFSET and LIMIT.
pub(super) fn bounds(limit: &Limit) -> DfResult<(u64, Option<u64>)> {
    let value = |expr: &Option<Box<Expr>>| {
        let Some(expr) = expr.as_deref() else { return Ok(None) };
        match ExprSimplifier::new(SimplifyContext::default()).simplify(expr.clone())? {
            Expr::Literal(ScalarValue::Int64(count @ (None | Some(0..))), _) => {
                Ok(count.map(i64::unsigned_abs))
            }
            _ => Err(unsupported("a LIMIT or OFFSET that is negative or not constant")),
        }
    };
    Ok((value(&limit.skip)?.unwrap_or(0), value(&limit.fetch)?))
}
