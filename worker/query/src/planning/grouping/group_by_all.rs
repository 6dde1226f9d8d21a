//! `GROUP BY ALL`: groups by the select items that use a column and contain no aggregate or window function.
//!
//! DataFusion also groups by constants, and then returns no row for an empty input.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Query, Select, SelectItem, Value, Visitor};
use stevedore_walk::walk;

/// Replaces a `GROUP BY ALL` with the positions of its keys. `is_aggregate` takes a lower-case function name.
pub(super) fn expand(select: &mut Select, is_aggregate: &dyn Fn(&str) -> bool) {
    let GroupByExpr::All(modifiers) = &mut select.group_by else { return };
    let items: Vec<Option<&mut Expr>> = select.projection.iter_mut().map(expression_of).collect();
    if items.iter().any(Option::is_none) {
        // Only the planner knows the columns of a `*`.
        return;
    }
    let keys = (1usize..).zip(items.into_iter().flatten()).filter(|(_, item)| is_key(item, is_aggregate));
    let positions = keys.map(|(position, _)| number(position)).collect();
    select.group_by = GroupByExpr::Expressions(positions, std::mem::take(modifiers));
}

fn is_key(item: &Expr, is_aggregate: &dyn Fn(&str) -> bool) -> bool {
    let mut search = KeySearch { is_aggregate, depth: 0, uses_column: false };
    walk(item, &mut search).is_continue() && search.uses_column
}

fn expression_of(item: &mut SelectItem) -> Option<&mut Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

fn number(value: usize) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

/// Breaks at an aggregate or window function outside of subqueries.
struct KeySearch<'a> {
    is_aggregate: &'a dyn Fn(&str) -> bool,
    /// The number of subqueries that enclose the current expression.
    depth: usize,
    uses_column: bool,
}

impl Visitor for KeySearch<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            _ if self.depth > 0 => {}
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => self.uses_column = true,
            Expr::Function(function) => {
                let name = function.name.0.last().and_then(|part| part.as_ident());
                if function.over.is_some()
                    || name.is_some_and(|name| (self.is_aggregate)(&name.value.to_lowercase()))
                {
                    return ControlFlow::Break(());
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
