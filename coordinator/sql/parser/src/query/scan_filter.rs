//! The part of a query that can be applied to a relation batch by batch, for relations that are too large to send whole.
//!
//! The query itself still runs on what remains, so a filter may keep too many rows, but never too few.

use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Expr, LimitClause, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, Value,
    Visitor,
};
use sqlparser::parser::Parser;
use stevedore_walk::walk;

use super::aliases;
use super::dialect::QueryDialect;
use super::repeatable::is_volatile;
use super::row_by_row::is_row_by_row;

/// Which rows of a relation a query can use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanFilter {
    /// A query that returns those rows of any part of the relation, with all columns; `None`: no row can be ruled out.
    pub sql: Option<String>,
    /// The maximum number of rows that the query uses.
    pub limit: Option<u64>,
    /// Whether an ORDER BY determines which rows are within the limit; `sql` then applies both. Otherwise any rows will do.
    pub is_top_k: bool,
    /// Conditions `column = 'value'` that all rows must meet.
    pub equalities: Vec<(String, String)>,
}

impl ScanFilter {
    /// The filter of a relation in a rendered query. It is empty unless exactly one SELECT reads the relation, without a
    /// join.
    pub fn of(sql: &str, relation: &str) -> Self {
        let dialect = QueryDialect::new(sql.len());
        let parsed = Parser::new(&dialect).try_with_sql(sql).and_then(|mut parser| parser.parse_query());
        let Ok(query) = parsed else { return Self::default() };
        let mut search = Search { relation, mentions: 0, filter: Self::default() };
        let _ = walk(&query, &mut search);
        if search.mentions == 1 { search.filter } else { Self::default() }
    }
}

struct Search<'a> {
    relation: &'a str,
    mentions: usize,
    filter: ScanFilter,
}

impl Search<'_> {
    fn is_relation(&self, factor: &TableFactor) -> bool {
        let TableFactor::Table { name, .. } = factor else { return false };
        matches!(name.0.as_slice(), [part] if part.as_ident().is_some_and(|name| name.value == self.relation))
    }

    fn search(&mut self, body: &SetExpr, query: Option<&Query>) {
        match body {
            SetExpr::Select(select) => {
                if let [from] = select.from.as_slice()
                    && from.joins.is_empty()
                    && self.is_relation(&from.relation)
                {
                    self.filter = filter_of(select, &from.relation, query);
                }
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.search(left, None);
                self.search(right, None);
            }
            _ => {}
        }
    }
}

impl Visitor for Search<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.search(&query.body, Some(query));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.mentions += usize::from(self.is_relation(factor));
        ControlFlow::Continue(())
    }
}

/// `query` is the query whose body is this SELECT, or `None` if the SELECT is part of a set operation.
fn filter_of(select: &Select, relation: &TableFactor, query: Option<&Query>) -> ScanFilter {
    let TableFactor::Table { alias, sample: None, .. } = relation else { return ScanFilter::default() };
    if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
        return ScanFilter::default();
    }
    let mut conditions = select.selection.as_ref().map(conjuncts).unwrap_or_default();
    let all = conditions.len();
    conditions.retain(|condition| walk(*condition, &mut NeedsWholeQuery).is_continue());
    let reused = aliases::reused(select);
    conditions.retain(|condition| aliases::names_in(*condition).is_disjoint(&reused));
    let query = query.filter(|query| conditions.len() == all && keeps_rows(query));
    let limit = query.and_then(|query| row_limit(query).filter(|_| orders_by_columns(query, select)));
    let top_k = limit.zip(query.and_then(|query| query.order_by.as_ref()));

    let mut sql = format!("SELECT * FROM {relation}");
    for (index, condition) in conditions.iter().enumerate() {
        sql = format!("{sql} {} ({condition})", if index == 0 { "WHERE" } else { "AND" });
    }
    if let Some((limit, order_by)) = top_k {
        sql = format!("{sql} {order_by} LIMIT {limit}");
    }
    ScanFilter {
        sql: (!conditions.is_empty() || top_k.is_some()).then_some(sql),
        limit,
        is_top_k: top_k.is_some(),
        equalities: conditions.into_iter().filter_map(equality).collect(),
    }
}

fn conjuncts(condition: &Expr) -> Vec<&Expr> {
    let (mut found, mut waiting) = (Vec::new(), vec![condition]);
    while let Some(condition) = waiting.pop() {
        match condition {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => waiting.extend([&**right, &**left]),
            Expr::Nested(inner) => waiting.push(inner),
            condition => found.push(condition),
        }
    }
    found
}

/// Breaks at subqueries and volatile functions.
struct NeedsWholeQuery;

impl Visitor for NeedsWholeQuery {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(function) if is_volatile(function) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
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

/// Whether the ORDER BY, if any, names only columns of the relation, and no aliases or positions.
fn orders_by_columns(query: &Query, select: &Select) -> bool {
    let Some(order_by) = &query.order_by else { return true };
    let is_alias = |name: &str| {
        select.projection.iter().any(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => alias.value.eq_ignore_ascii_case(name),
            // REPLACE and RENAME define names too.
            SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => {
                options.opt_replace.is_some() || options.opt_rename.is_some()
            }
            SelectItem::UnnamedExpr(_) => false,
        })
    };
    matches!(&order_by.kind, OrderByKind::Expressions(keys)
        if keys.iter().all(|key| column(&key.expr).is_some_and(|name| !is_alias(name))))
}

fn equality(condition: &Expr) -> Option<(String, String)> {
    // A qualified name may be a column of an enclosing query.
    let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = condition else { return None };
    match (&**left, literal(right)?) {
        (Expr::Identifier(name), Value::SingleQuotedString(value)) => {
            Some((name.value.clone(), value.clone()))
        }
        _ => None,
    }
}

fn column(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => parts.last().map(|name| name.value.as_str()),
        _ => None,
    }
}

fn literal(expr: &Expr) -> Option<&Value> {
    match expr {
        Expr::Value(value) => Some(&value.value),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]

    use super::*;
    use crate::Statement;

    fn filter(sql: &str) -> ScanFilter {
        let Statement::Query(query) = crate::parse(sql).unwrap() else { panic!("not a query: {sql}") };
        ScanFilter::of(&query.sql, "__rel_0")
    }

    #[test]
    fn conditions_apply_before_an_aggregate_and_its_limit_does_not() {
        let found = filter("SELECT count(*) FROM h WHERE t = 'm' AND (e > 0 OR f) LIMIT 5");
        let sql = found.sql.unwrap();
        assert!(sql.ends_with(r#"WHERE ("t" = 'm') AND ("e" > 0 OR "f")"#), "{sql}");
        assert_eq!((found.limit, found.equalities), (None, vec![("t".to_owned(), "m".to_owned())]));
    }

    #[test]
    fn a_limit_counts_its_offset_and_keeps_its_order() {
        assert_eq!(
            filter("SELECT a FROM h LIMIT 5 OFFSET 2"),
            ScanFilter { limit: Some(7), ..Default::default() }
        );
        let top = filter("SELECT a FROM h ORDER BY b DESC LIMIT 3");
        assert!(top.is_top_k && top.sql.unwrap().ends_with("LIMIT 3"));
    }

    #[test]
    fn nothing_is_applied_that_could_lose_a_row() {
        for sql in [
            "SELECT a FROM h ORDER BY 1 LIMIT 3",
            "SELECT -b AS b FROM h ORDER BY b LIMIT 3",
            "SELECT DISTINCT a FROM h LIMIT 3",
            "SELECT sum(a) OVER () FROM h LIMIT 3",
            "SELECT a FROM h WHERE random() < 0.5 LIMIT 3",
            "SELECT a FROM h WHERE a IN (SELECT a FROM other) LIMIT 3",
            "SELECT a FROM h WHERE a = 1 UNION ALL SELECT a FROM h",
            "SELECT * FROM h RIGHT JOIN other USING (a) WHERE b IS NULL",
        ] {
            assert_eq!(filter(sql), ScanFilter::default(), "{sql}");
        }
    }
}
