//! `WITH RECURSIVE r(a, b) AS (anchor UNION ALL step)`: makes the column names visible in the step.
//!
//! DataFusion applies them to the finished result only, and gives the step the names of the anchor. So the anchor becomes
//! `SELECT * FROM (anchor) AS __anchor(a, b)`. That alias also stops DataFusion from pruning the columns of the CTE, which would
//! drop those that only the step or a UNION without ALL needs; so anchors without a column list get it too.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Cte, Ident, Query, SetExpr, SetOperator, Statement, TableAlias, TableFactor, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::relational::repeated_items::name_by_position;

/// Rewrites all recursive CTEs of a statement.
pub(crate) fn name_columns(statement: &mut Statement) -> Result<()> {
    walk_mut(statement, &mut RecursiveCtes).break_value().map_or(Ok(()), Err)
}

struct RecursiveCtes;

impl VisitorMut for RecursiveCtes {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let mut ctes =
            query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables);
        let named = ctes.try_for_each(name_anchor);
        named.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

fn name_anchor(cte: &mut Cte) -> Result<()> {
    let SetExpr::SetOperation { op: SetOperator::Union, left: anchor, .. } = cte.query.body.as_mut() else {
        return Ok(());
    };
    if let (false, SetExpr::Select(select)) = (cte.alias.columns.is_empty(), anchor.as_mut()) {
        name_by_position(select);
    }
    let parser = Parser::new(&GenericDialect).try_with_sql("SELECT * FROM (SELECT 1)");
    if let Ok(mut named) = parser.and_then(|mut parser| parser.parse_query())
        && let SetExpr::Select(select) = named.body.as_mut()
        && let Some(TableFactor::Derived { subquery, alias, .. }) =
            select.from.first_mut().map(|from| &mut from.relation)
    {
        std::mem::swap(&mut subquery.body, anchor);
        *alias = Some(TableAlias { name: Ident::new("__anchor"), ..cte.alias.clone() });
        *anchor = named.body;
        return Ok(());
    }
    Err(Error::internal("the anchor of a recursive query cannot be rewritten"))
}
