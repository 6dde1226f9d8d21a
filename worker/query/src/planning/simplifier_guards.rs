//! Hides expressions from the simplifier, which repeats the operand of BETWEEN and the conditions of a CASE even if they call
//! `random()`. They become a function call and `CASE TRUE WHEN …`.

use std::sync::Arc;

use arrow::compute::and_kleene;
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    Between, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Volatility, create_udf, lit,
};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::canonical;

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
        Expr::Case(mut case)
            if case.expr.is_none() && case.when_then_expr.iter().any(|(when, _)| when.is_volatile()) =>
        {
            case.expr = Some(Box::new(lit(true)));
            Ok(Transformed::yes(Expr::Case(case)))
        }
        _ => Ok(Transformed::no(expr)),
    };
    rewrite_expressions(node, &|expr| expr.transform_up(guard_part))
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
