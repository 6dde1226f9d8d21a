//! Rewrites sort keys that DataFusion cannot resolve.

use datafusion::sql::sqlparser::ast::{Distinct, Expr, OrderByKind, Query, SelectItem, SetExpr, Value};

use super::names::mentioned;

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
