//! Queries that use only some of the rows that meet their WHERE: those with a LIMIT, and those that only aggregate by MIN and MAX.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, LimitClause, OrderBy, OrderByExpr,
    OrderByKind, Query, SelectItem, SetExpr, Value, Visitor,
};
use stevedore_walk::walk;

use super::RelationFilter;
use super::conditions::Mention;
use crate::query::row_by_row::{is_known_scalar, is_row_by_row};

/// The mention is the only source of the query, and the filter has its whole WHERE.
pub(super) fn add_to(filter: &mut RelationFilter, mention: &Mention<'_>, query: &Query) {
    let Some(limit) = row_limit(query).filter(|_| keeps_rows(query)) else {
        filter.ranking = extremes_clause(mention, query);
        return;
    };
    if let Some(order_by) = &query.order_by {
        let Some(keys) = sort_keys(mention, order_by) else { return };
        filter.ranking = Some(format!("ORDER BY {} LIMIT {limit}", keys.join(", ")));
    }
    filter.limit = Some(limit);
}

/// Whether each row that passes the WHERE becomes one row of the result, before the LIMIT.
fn keeps_rows(query: &Query) -> bool {
    let mut plain = Query { with: None, order_by: None, limit_clause: None, ..query.clone() };
    if let SetExpr::Select(select) = plain.body.as_mut() {
        select.selection = None;
    }
    is_row_by_row(&plain)
}

/// LIMIT plus OFFSET.
fn row_limit(query: &Query) -> Option<u64> {
    let number = |expr: &Expr| match literal(expr)? {
        Value::Number(number, _) => number.parse::<u64>().ok(),
        _ => None,
    };
    match query.limit_clause.as_ref()? {
        LimitClause::LimitOffset { limit: Some(limit), offset, limit_by } if limit_by.is_empty() => {
            number(limit)?.checked_add(offset.as_ref().map_or(Some(0), |offset| number(&offset.value))?)
        }
        _ => None,
    }
}

fn literal(expr: &Expr) -> Option<&Value> {
    match expr {
        Expr::Value(value) => Some(&value.value),
        _ => None,
    }
}

/// `None` unless the ORDER BY names only columns of the relation, and no aliases or positions.
fn sort_keys(mention: &Mention<'_>, order_by: &OrderBy) -> Option<Vec<String>> {
    let is_alias = |name: &str| {
        mention.select.projection.iter().any(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => alias.value.eq_ignore_ascii_case(name),
            // REPLACE and RENAME define names too.
            SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => {
                options.opt_replace.is_some() || options.opt_rename.is_some()
            }
            SelectItem::UnnamedExpr(_) => false,
            SelectItem::ExprWithAliases { .. } => true,
        })
    };
    let OrderByKind::Expressions(keys) = &order_by.kind else { return None };
    let unqualified = |key: &OrderByExpr| {
        let name = mention.own_column(&key.expr).filter(|name| !is_alias(&name.value))?;
        Some(OrderByExpr { expr: Expr::Identifier(name.clone()), ..key.clone() }.to_string())
    };
    keys.iter().map(unqualified).collect()
}

/// Keeps one row for each MIN and MAX, and each combination of the other columns that the query uses. The query's groups are
/// unions of these combinations, however it writes its GROUP BY.
fn extremes_clause(mention: &Mention<'_>, query: &Query) -> Option<String> {
    let select = mention.select;
    let is_wildcard =
        |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    if mention.columns.is_none() || select.projection.iter().any(is_wildcard) {
        return None;
    }
    let mut after_where = select.clone();
    after_where.selection = None;
    let mut search =
        ExtremeSearch { mention, orders: BTreeSet::new(), keys: BTreeSet::new(), is_in_extreme: false };
    walk(&after_where, &mut search).continue_value()?;
    walk(&query.order_by, &mut search).continue_value()?;
    if search.orders.is_empty() {
        return None;
    }
    let keys = Vec::from_iter(search.keys).join(", ");
    let partition = if keys.is_empty() { keys } else { format!("PARTITION BY {keys} ") };
    let is_first = |order: &String| format!("row_number() OVER ({partition}ORDER BY {order} NULLS LAST) = 1");
    Some(format!("QUALIFY {}", search.orders.iter().map(is_first).collect::<Vec<_>>().join(" OR ")))
}

/// Breaks at anything that may combine rows in another way than by the MIN or MAX of a column.
struct ExtremeSearch<'a> {
    mention: &'a Mention<'a>,
    /// The sort keys that put each extreme first.
    orders: BTreeSet<String>,
    /// The columns that are used outside of MIN and MAX.
    keys: BTreeSet<String>,
    /// The next expression is the argument of MIN or MAX.
    is_in_extreme: bool,
}

impl ExtremeSearch<'_> {
    fn order_of(&self, function: &Function) -> Option<String> {
        let direction = match function_name(function)?.as_str() {
            "min" => "ASC",
            "max" => "DESC",
            _ => return None,
        };
        let FunctionArguments::List(list) = &function.args else { return None };
        let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice() else {
            return None;
        };
        let column = self.mention.own_column(argument)?;
        function.over.is_none().then(|| format!("{column} {direction}"))
    }
}

fn function_name(function: &Function) -> Option<String> {
    Some(function.name.0.last()?.as_ident()?.value.to_lowercase())
}

impl Visitor for ExtremeSearch<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if std::mem::take(&mut self.is_in_extreme) {
            return ControlFlow::Continue(());
        }
        if let Some(column) = self.mention.own_column(expr) {
            self.keys.insert(column.to_string());
        }
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        if let Some(order) = self.order_of(function) {
            self.orders.insert(order);
            self.is_in_extreme = true;
        } else if !is_known_scalar(function)
            && !matches!(function_name(function).as_deref(), Some("now" | "__cast"))
        {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}
