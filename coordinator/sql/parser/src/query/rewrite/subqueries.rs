//! Rewrites subqueries that the engine cannot plan as written: EXISTS as a value, and `(a, b) IN (SELECT …)`.
//!
//! Takes a query whose parts are already rewritten, and converts these subqueries to forms that the engine can plan.

use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Query, SelectItem, SetExpr, TableFactor, Value, VisitorMut,
};
use sqlparser::dialect::GenericDialect;
use sqlparser::parser::Parser;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::call;
use crate::query::names::quoted;

/// The maximum number of values that `(a, b, …) IN (SELECT …)` may compare. Each adds a level to the tree.
const MAX_VALUES: usize = 100;

/// Rewrites the SELECTs of one query, but not its nested queries.
pub(super) fn rewrite(query: &mut Query) -> Result<()> {
    let mut bodies = vec![query.body.as_mut()];
    while let Some(body) = bodies.pop() {
        match body {
            SetExpr::Select(select) => {
                if let ControlFlow::Break(error) =
                    walk_mut(&mut select.projection, &mut ExistsAsValue { within: 0 })
                {
                    return Err(error);
                }
                select.selection.iter_mut().try_for_each(rows_in)?;
            }
            SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_mut(), right.as_mut()]),
            _ => {}
        }
    }
    Ok(())
}

/// `SELECT item FROM (rows) AS alias [WHERE filter]`.
fn select_from(item: &str, rows: &mut Query, alias: &str, filter: Option<Expr>) -> Result<Box<Query>> {
    let text = format!("SELECT {item} FROM (SELECT 1) AS {alias}");
    if let Ok(mut query) =
        Parser::new(&GenericDialect).try_with_sql(&text).and_then(|mut parser| parser.parse_query())
        && let SetExpr::Select(select) = query.body.as_mut()
        && let Some(TableFactor::Derived { subquery, .. }) =
            select.from.first_mut().map(|from| &mut from.relation)
    {
        std::mem::swap(subquery.as_mut(), rows);
        select.selection = filter;
        return Ok(query);
    }
    Err(Error::internal("a subquery cannot be rewritten"))
}

/// Builds a query that counts the rows of another. The engine resolves correlated columns only in a plain SELECT, so a plain
/// SELECT is not wrapped.
fn count_of(rows: &mut Query) -> Result<Box<Query>> {
    let is_plain = |item: &SelectItem| {
        matches!(
            item,
            SelectItem::Wildcard(_)
                | SelectItem::UnnamedExpr(Expr::Value(_) | Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        )
    };
    if let (None, None, None, SetExpr::Select(select)) =
        (&rows.order_by, &rows.limit_clause, &rows.fetch, rows.body.as_mut())
        && let (None, None, None) = (&select.distinct, &select.having, &select.qualify)
        && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && select.projection.iter().all(is_plain)
    {
        select.projection = vec![SelectItem::UnnamedExpr(call("count", vec![number("1")]))];
        return Ok(Box::new(rows.clone()));
    }
    select_from("count(*)", rows, "__rows", None)
}

fn number(digits: &str) -> Expr {
    Expr::value(Value::Number(digits.to_owned(), false))
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

/// Rewrites `(a, b) IN (…)` to EXISTS, which returns false where IN returns NULL. This is done only under AND and OR in a WHERE
/// clause, where false and NULL are equivalent.
fn rows_in(condition: &mut Expr) -> Result<()> {
    match condition {
        Expr::Nested(inner) => rows_in(inner)?,
        Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            rows_in(left)?;
            rows_in(right)?;
        }
        Expr::InSubquery { expr, subquery, negated: false } => {
            let Expr::Tuple(values) = expr.as_mut() else { return Ok(()) };
            if values.len() > MAX_VALUES {
                return Err(Error::exhausted(format!(
                    "(…) IN (SELECT …) compares more than {MAX_VALUES} values"
                ))
                .hint("write a join"));
            }
            let names: Vec<String> = (0..values.len()).map(|index| format!("__col_{index}")).collect();
            let equal = |(value, name): (Expr, &String)| {
                binary(Expr::Identifier(quoted(name)), BinaryOperator::Eq, Expr::Nested(Box::new(value)))
            };
            let filter =
                values.drain(..).zip(&names).map(equal).reduce(|a, b| binary(a, BinaryOperator::And, b));
            let subquery = select_from("1", subquery, &format!("__rows ({})", names.join(", ")), filter)?;
            *condition = Expr::Exists { subquery, negated: false };
        }
        _ => {}
    }
    Ok(())
}

/// EXISTS among the items of a SELECT becomes a count.
struct ExistsAsValue {
    /// The number of subqueries that enclose the current node.
    within: usize,
}

impl VisitorMut for ExistsAsValue {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.within += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.within -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let (0, Expr::Exists { subquery, negated }) = (self.within, &mut *expr) {
            let op = if *negated { BinaryOperator::Eq } else { BinaryOperator::Gt };
            match count_of(subquery) {
                Ok(count) => {
                    *expr = Expr::Nested(Box::new(binary(Expr::Subquery(count), op, number("0"))));
                }
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }
}
