//! Rewrites two kinds of valid references that DataFusion cannot resolve.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, Ident, Join, JoinConstraint, JoinOperator, OrderByKind, Query, Select, SelectItem,
    SetExpr, TableFactor, Value, VisitorMut,
};
use stevedore_walk::walk_mut;

use super::names::{last_part, mentioned};

/// In `SELECT DISTINCT f(a) … ORDER BY f(a)`, replaces the sort key with its position.
pub(super) fn number_distinct_keys(query: &mut Query) {
    let (SetExpr::Select(select), Some(order_by)) = (query.body.as_ref(), &mut query.order_by) else {
        return;
    };
    let (Some(Distinct::Distinct), OrderByKind::Expressions(keys)) = (&select.distinct, &mut order_by.kind)
    else {
        return;
    };
    let (mut items, mut aliases) = (Vec::new(), Vec::new());
    for item in &select.projection {
        match item {
            SelectItem::UnnamedExpr(expr) => items.push(expr),
            SelectItem::ExprWithAlias { expr, alias } => {
                items.push(expr);
                aliases.push(&alias.value);
            }
            _ => return,
        }
    }
    for key in keys {
        // In ORDER BY, an alias hides a column of the same name.
        let columns = mentioned(&key.expr);
        if !columns.is_empty()
            && !aliases.iter().any(|alias| columns.contains(*alias))
            && let Some(index) = items.iter().position(|item| **item == key.expr)
        {
            key.expr = Expr::value(Value::Number((index + 1).to_string(), false));
        }
    }
}

/// In WHERE, qualifies the columns that every join names in USING. After inner and left joins, they are the first table's.
pub(super) fn qualify_using_columns(select: &mut Select) {
    let [from] = select.from.as_slice() else { return };
    let table = match &from.relation {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(&alias.name)
        }
        TableFactor::Table { name, args: None, .. } => name.0.last().and_then(|part| part.as_ident()),
        _ => None,
    };
    if let Some(table) = table.filter(|_| !from.joins.is_empty()) {
        let _ = walk_mut(&mut select.selection, &mut Qualifier { table, joins: &from.joins, depth: 0 });
    }
}

fn is_joined_by(join: &Join, column: &Ident) -> bool {
    use JoinOperator as J;
    let (J::Join(on) | J::Inner(on) | J::Left(on) | J::LeftOuter(on)) = &join.join_operator else {
        return false;
    };
    let JoinConstraint::Using(names) = on else { return false };
    names.iter().filter_map(last_part).any(|name| name == column.value)
}

struct Qualifier<'a> {
    table: &'a Ident,
    joins: &'a [Join],
    /// The number of subqueries that enclose the current expression.
    depth: usize,
}

impl VisitorMut for Qualifier<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Identifier(column) = expr
            && self.depth == 0
            && self.joins.iter().all(|join| is_joined_by(join, column))
        {
            *expr = Expr::CompoundIdentifier(vec![self.table.clone(), column.clone()]);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
