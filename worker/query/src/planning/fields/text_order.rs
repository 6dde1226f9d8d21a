//! Notes when a query orders the fields of a text file as strings although they hold numbers, so that 9 is greater than 10.

use std::mem::take;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Operator, SortExpr};
use stevedore_compute::execution::order_watch::{OrderNotes, OrderWatch};
use stevedore_types::sql_type::SqlType;

use super::origin::{Origin, Scope};
use crate::planning::rewriting::rewrite_expressions;

pub(super) struct TextOrder<'a> {
    pub(super) scope: &'a Scope,
    pub(super) notes: Arc<OrderNotes>,
}

impl TextOrder<'_> {
    pub(super) fn watch_plan(&self, mut plan: LogicalPlan) -> DfResult<LogicalPlan> {
        match &mut plan {
            LogicalPlan::Sort(node) => self.watch_keys(&mut node.expr),
            LogicalPlan::Distinct(Distinct::On(node)) => {
                self.watch_keys(node.sort_expr.iter_mut().flatten().skip(node.on_expr.len()))
            }
            _ => false,
        };
        Ok(rewrite_expressions(plan, &|expr| expr.transform_down(|expr| Ok(self.watch_expr(expr))))?.data)
    }

    fn watch_expr(&self, mut expr: Expr) -> Transformed<Expr> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let is_changed = match &mut expr {
            Expr::BinaryExpr(binary) if matches!(binary.op, Lt | LtEq | Gt | GtEq) => {
                self.watch(vec![&mut *binary.left, &mut *binary.right])
            }
            Expr::Between(range) => self.watch(vec![&mut *range.expr, &mut *range.low, &mut *range.high]),
            Expr::ScalarFunction(call) if matches!(call.name(), "least" | "greatest") => {
                self.watch(call.args.iter_mut().collect())
            }
            Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max") => {
                self.watch(call.params.args.iter_mut().collect())
            }
            Expr::WindowFunction(call) => {
                let is_extreme = matches!(call.fun.name(), "min" | "max");
                let has_watched_keys = self.watch_keys(&mut call.params.order_by);
                is_extreme && self.watch(call.params.args.iter_mut().collect()) || has_watched_keys
            }
            _ => false,
        };
        Transformed::new_transformed(expr, is_changed)
    }

    fn watch_keys<'e>(&self, keys: impl IntoIterator<Item = &'e mut SortExpr>) -> bool {
        let mut is_changed = false;
        for key in keys {
            is_changed |= self.watch(vec![&mut key.expr]);
        }
        is_changed
    }

    /// Takes values that are ordered against each other. A cast to VARCHAR is not a column, so it states that text is meant.
    fn watch(&self, operands: Vec<&mut Expr>) -> bool {
        let is_text_field = |operand: &Expr| {
            matches!(operand, Expr::Column(_))
                && matches!(self.scope.origin(operand), Origin::Field(_))
                && self.scope.type_of(operand) == Some(SqlType::String)
        };
        if !operands.iter().all(|operand| is_text_field(operand)) {
            return false;
        }
        let watch = OrderWatch::new(Arc::clone(&self.notes));
        for operand in operands {
            *operand = watch.pass_through(take(operand));
        }
        true
    }
}
