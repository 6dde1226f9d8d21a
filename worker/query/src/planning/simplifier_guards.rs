//! Hides expressions from those rules of DataFusion 53's simplifier that change their value.
//!
//! - It merges two IN lists as sets and forgets NULL: `x NOT IN (1, 2) OR x NOT IN (3, 4)` becomes true. A cast from BOOLEAN to
//!   BOOLEAN keeps them apart, and is gone in the physical plan.
//! - It repeats the operand of BETWEEN and the conditions of a CASE, even if they call `random()`. They become a function call and
//!   `CASE TRUE WHEN …`.
//! - The physical planner takes an IN list for constant if its items yield scalars for no rows, as a CASE can. Items that read
//!   columns pass through a function that returns an array.

use std::sync::Arc;

use arrow::compute::and_kleene;
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    Between, BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, Volatility, cast,
    create_udf, lit,
};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::canonical;

use super::opaque::{OPAQUE, opaque};
use super::rewriting::rewrite_expressions;

#[derive(Debug)]
pub(crate) struct SimplifierGuards;

impl AnalyzerRule for SimplifierGuards {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        plan.transform_up_with_subqueries(guard_node).data()
    }

    fn name(&self) -> &str {
        "simplifier_guards"
    }
}

pub(super) fn guard_node(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let inputs: Vec<_> = node.inputs().into_iter().map(|input| Arc::clone(input.schema())).collect();
    let guard_part = |expr| match expr {
        Expr::Between(test) if test.expr.is_volatile() => between_once(test, &inputs).map(Transformed::yes),
        Expr::InList(mut test) if test.list.iter().any(may_seem_constant) => {
            for item in test.list.iter_mut().filter(|item| may_seem_constant(item)) {
                *item = opaque(vec![std::mem::take(item)], Volatility::Immutable);
            }
            Ok(Transformed::yes(guard(Expr::InList(test)).data))
        }
        _ => Ok(guard(expr)),
    };
    rewrite_expressions(node, &|expr| expr.transform_up(guard_part))
}

fn may_seem_constant(item: &Expr) -> bool {
    (item.any_column_refs() || item.is_volatile())
        && !matches!(item, Expr::ScalarFunction(call) if call.name() == OPAQUE)
}

fn between_once(test: Between, inputs: &[DFSchemaRef]) -> DfResult<Expr> {
    let mut schema = DFSchema::empty();
    inputs.iter().for_each(|input| schema.merge(input));
    let compare = |operands: &[ColumnarValue]| {
        let operands = ColumnarValue::values_to_arrays(operands)?;
        let holds = and_kleene(&gt_eq(&operands[0], &operands[1])?, &lt_eq(&operands[0], &operands[2])?)?;
        Ok(ColumnarValue::Array(Arc::new(holds)))
    };
    let ty = test.expr.get_type(&schema)?;
    let operands = [*test.expr, *test.low, *test.high]
        .map(|operand| if ty.is_floating() { canonical::call(operand) } else { operand });
    let function =
        create_udf("__between", vec![ty; 3], DataType::Boolean, Volatility::Immutable, Arc::new(compare));
    let call = function.call(operands.into());
    Ok(if test.negated { !call } else { call })
}

fn guard(mut expr: Expr) -> Transformed<Expr> {
    use Operator::{And, Or};
    let changed = match &mut expr {
        Expr::Case(case)
            if case.expr.is_none() && case.when_then_expr.iter().any(|(when, _)| when.is_volatile()) =>
        {
            case.expr = Some(Box::new(lit(true)));
            true
        }
        // A list that was already hidden.
        Expr::Cast(Cast { expr: inner, data_type: DataType::Boolean })
            if matches!(**inner, Expr::Cast(Cast { data_type: DataType::Boolean, .. })) =>
        {
            expr = std::mem::take(inner);
            true
        }
        // Pushdown can put such a list next to any other.
        Expr::InList(list) if !list.list.iter().all(is_non_null_constant) => hide(&mut expr),
        Expr::BinaryExpr(BinaryExpr { left, op: And | Or, right }) => {
            may_become_list(right)
                && may_become_list(left)
                && left.column_refs() == right.column_refs()
                && hide(right)
        }
        _ => false,
    };
    Transformed::new_transformed(expr, changed)
}

fn hide(condition: &mut Expr) -> bool {
    *condition = cast(std::mem::take(condition), DataType::Boolean);
    true
}

fn is_non_null_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => !value.is_null(),
        Expr::Cast(cast) => is_non_null_constant(&cast.expr),
        _ => false,
    }
}

/// The simplifier also turns `x = 1 OR x = 2` into a list.
fn may_become_list(expr: &Expr) -> bool {
    let is_element = |expr: &Expr| {
        matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, .. })) || may_become_list(expr)
    };
    match expr {
        Expr::InList(_) => true,
        Expr::Not(inner) => may_become_list(inner),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            is_element(right) && is_element(left)
        }
        _ => false,
    }
}
