//! Shortens long chains of DataFusion's own operators. It derives the type of each operator from all the operands below it, which
//! takes quadratic time. Chains of our functions become one call instead: see [`stevedore_compute::functions::flatten`].

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, cast};

use super::Context;
use crate::planning::relational::nodes::contains;

/// Shorter chains stay as they are. This exceeds the depth of every balanced chain.
const MIN_OPERATORS: usize = 16;

fn as_operation(expr: &Expr) -> Option<&BinaryExpr> {
    if let Expr::BinaryExpr(binary) = expr { Some(binary) } else { None }
}

/// The operations of a chain, from last to first.
fn operations(expr: &Expr) -> impl Iterator<Item = &BinaryExpr> {
    std::iter::successors(as_operation(expr), |operation| as_operation(&operation.left))
}

pub(super) fn is_concatenation(expr: &Expr) -> bool {
    as_operation(expr).is_some_and(|operation| operation.op == Operator::StringConcat)
}

/// States the type of a long chain of DOUBLE arithmetic by a cast, which is gone in the physical plan. Rounding forbids regrouping it.
pub(super) fn with_stated_type(chain: Expr, ty: &DataType) -> Expr {
    let is_long = *ty == DataType::Float64 && operations(&chain).nth(MIN_OPERATORS).is_some();
    // The value of a parameter can change the type.
    if is_long && !contains(&chain, |part| matches!(part, Expr::Placeholder(_))) {
        return cast(chain, DataType::Float64);
    }
    chain
}

/// Regroups each long concatenation of strings as a balanced tree.
pub(super) fn balance(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    let is_string = |operand: &&Expr| cx.type_of(operand) == Some(DataType::Utf8);
    let regrouped = expr.transform_down(|expr| {
        let chain =
            Vec::from_iter(operations(&expr).take_while(|operation| operation.op == Operator::StringConcat));
        let Some(first) = chain.last().filter(|_| chain.len() >= MIN_OPERATORS) else {
            return Ok(Transformed::no(expr));
        };
        let mut operands = vec![first.left.as_ref()];
        operands.extend(chain.iter().rev().map(|operation| operation.right.as_ref()));
        Ok(if operands.iter().all(is_string) {
            Transformed::yes(balanced(&operands))
        } else {
            Transformed::no(expr)
        })
    });
    regrouped.data()
}

fn balanced(operands: &[&Expr]) -> Expr {
    if let [only] = operands {
        return Expr::clone(only);
    }
    let (left, right) = operands.split_at(operands.len() / 2);
    binary_expr(balanced(left), Operator::StringConcat, balanced(right))
}
