//! Rewrites VALUES that contain subqueries.
//!
//! Workers cannot plan a subquery inside VALUES, so the rows become a union of SELECTs. Rows without a subquery stay in VALUES.
//! The columns keep the names that VALUES gives them.

use std::ops::ControlFlow;

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Expr, GroupByExpr, Query, Select, SelectFlavor, SelectItem, SetExpr, SetOperator, SetQuantifier, Values,
    Visitor,
};
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::names::quoted;

/// Each part adds a level of recursion to planning.
const MAX_PARTS: usize = 200;

/// Returns the union if the values contain a subquery.
pub(super) fn union_of(values: &mut Values) -> Result<Option<SetExpr>> {
    if !values.rows.iter().any(|row| has_query(row)) {
        return Ok(None);
    }
    let mut parts: Vec<SetExpr> = Vec::new();
    for row in std::mem::take(&mut values.rows) {
        match parts.last_mut() {
            _ if has_query(&row) => parts.push(SetExpr::Select(Box::new(select(row.content)))),
            Some(SetExpr::Values(plain)) => plain.rows.push(row),
            _ => parts.push(SetExpr::Values(Values { rows: vec![row], ..values.clone() })),
        }
    }
    if parts.len() > MAX_PARTS {
        return Err(Error::exhausted(format!("VALUES has subqueries in more than {MAX_PARTS} places"))
            .hint("write several statements, or a SELECT with a join"));
    }
    Ok(parts.into_iter().reduce(|left, right| SetExpr::SetOperation {
        op: SetOperator::Union,
        set_quantifier: SetQuantifier::All,
        left: Box::new(left),
        right: Box::new(right),
    }))
}

fn has_query(row: &[Expr]) -> bool {
    row.iter().any(|value| walk(value, &mut Queries).is_break())
}

struct Queries;

impl Visitor for Queries {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }
}

/// Builds the SELECT for one row.
fn select(row: Vec<Expr>) -> Select {
    let item =
        |(index, expr)| SelectItem::ExprWithAlias { expr, alias: quoted(&format!("column{}", index + 1)) };
    Select {
        select_token: AttachedToken::empty(),
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection: row.into_iter().enumerate().map(item).collect(),
        exclude: None,
        into: None,
        from: Vec::new(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    }
}
