//! Hides expressions from those rules of DataFusion 53's simplifier that change their value.
//!
//! - It merges two IN lists as sets and forgets NULL: `x NOT IN (1, 2) OR x NOT IN (3, 4)` becomes true. A cast from BOOLEAN to
//!   BOOLEAN keeps them apart, and is gone in the physical plan.
//! - It turns simple regular expressions into LIKE or `=`, without escaping backslashes or keeping the flag `i`, and `.*` into
//!   IS NOT NULL. An empty group before the pattern prevents that.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, cast};
use datafusion::optimizer::AnalyzerRule;

use super::rewriting::rewrite_expressions;

#[derive(Debug)]
pub(crate) struct SimplifierGuards;

impl AnalyzerRule for SimplifierGuards {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        let guard_all = |expr: Expr| expr.transform_up(|expr| Ok(guard(expr)));
        plan.transform_up_with_subqueries(|plan| rewrite_expressions(plan, &guard_all)).data()
    }

    fn name(&self) -> &str {
        "simplifier_guards"
    }
}

fn guard(mut expr: Expr) -> Transformed<Expr> {
    use Operator::{And, Or, RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    let changed = match &mut expr {
        // Pushdown can put such a list next to any other.
        Expr::InList(list) if !list.list.iter().all(is_non_null_constant) => hide(&mut expr),
        Expr::BinaryExpr(BinaryExpr { left, op: And | Or, right }) => {
            may_become_list(right)
                && may_become_list(left)
                && left.column_refs() == right.column_refs()
                && hide(right)
        }
        Expr::BinaryExpr(BinaryExpr { op: RegexMatch | RegexNotMatch, right, .. }) => {
            guard_pattern(right, false)
        }
        Expr::BinaryExpr(BinaryExpr { op: RegexIMatch | RegexNotIMatch, right, .. }) => {
            guard_pattern(right, true)
        }
        Expr::ScalarFunction(call) if call.name() == "regexp_like" => {
            let has_flags = call.args.len() > 2;
            call.args.get_mut(1).is_some_and(|pattern| guard_pattern(pattern, has_flags))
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

fn guard_pattern(pattern: &mut Expr, has_flags: bool) -> bool {
    match pattern {
        Expr::Cast(cast) => guard_pattern(&mut cast.expr, has_flags),
        Expr::Literal(ScalarValue::Utf8(Some(text)), _)
            if (has_flags || text.contains('\\') || text == ".*") && !text.starts_with("()") =>
        {
            text.insert_str(0, "()");
            true
        }
        _ => false,
    }
}
