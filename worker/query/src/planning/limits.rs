//! Rejects queries whose plan would be far larger than their text, before any of it is built.
//!
//! A WITH query is planned once for each reference, COALESCE and BETWEEN repeat their operands, and CUBE doubles with each
//! column.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Join, JoinOperator, ObjectName, Query, Select, SetExpr, Statement, TableFactor,
    TableWithJoins, Visitor,
};
use stevedore_types::schema::check_column_count;
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

/// Per FROM clause.
const MAX_JOINS: usize = 256;
/// Inner joins are reordered in one step that cannot be cancelled, which takes about a second at this limit.
const MAX_INNER_JOINS: usize = 128;
const MAX_GROUPING_SETS: usize = 4096;
/// The next three limits apply after each reference to a WITH query or view is expanded.
const MAX_RELATIONS: usize = 10_000;
const MAX_QUERY_DEPTH: usize = 256;
const MAX_TERMS: usize = 2_000_000;
/// The maximum number of terms that one expression may gain by repeating operands.
const MAX_REPEATED_TERMS: usize = 25_000;

const STORE_HINT: &str = "store an intermediate result: CREATE TABLE … AS SELECT";

/// Functions that are planned as a CASE with two copies of each argument but the last.
const REPEATING_FUNCTIONS: [&str; 3] = ["coalesce", "nvl", "ifnull"];
/// A list of up to this length is planned as one comparison for each element.
const SHORT_LIST: usize = 3;

/// # Errors
/// Returns a resource-exhausted error that names the limit.
pub(crate) fn check(statement: &Statement) -> Result<()> {
    walk(statement, &mut Measure::default()).break_value().map_or(Ok(()), Err)
}

/// The size of a query or expression in the plan.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    terms: usize,
    /// How many of the terms are copies.
    repeated: usize,
    relations: usize,
    depth: usize,
}

/// A query or expression whose parts are being visited.
#[derive(Default)]
struct Open {
    size: Size,
    /// The term counts of its first and last parts.
    first: Option<usize>,
    last: usize,
}

#[derive(Default)]
struct Measure {
    open: Vec<Open>,
    /// The names of WITH queries that are not measured yet, by the address of their syntax tree.
    unmeasured: HashMap<*const Query, String>,
    /// Keyed by lower-case name. If several share a name, the largest is kept.
    with_queries: HashMap<String, Size>,
}

fn at_most(count: usize, limit: usize, error: impl FnOnce() -> Error) -> ControlFlow<Error> {
    if count > limit { ControlFlow::Break(error()) } else { ControlFlow::Continue(()) }
}

fn too_large(what: String) -> Error {
    Error::exhausted(format!("the statement {what}, counting WITH queries and views once for each reference"))
        .hint(STORE_HINT)
}

impl Measure {
    fn add(&mut self, part: Size) -> ControlFlow<Error> {
        let Some(Open { size, first, last }) = self.open.last_mut() else { return ControlFlow::Continue(()) };
        size.terms += part.terms;
        size.repeated += part.repeated;
        size.relations += part.relations;
        size.depth = size.depth.max(part.depth);
        first.get_or_insert(part.terms);
        *last = part.terms;
        at_most(size.relations, MAX_RELATIONS, || {
            too_large(format!("reads more than {MAX_RELATIONS} tables"))
        })?;
        at_most(size.terms, MAX_TERMS, || {
            too_large(format!("has more than {MAX_TERMS} operators and operands"))
        })
    }
}

impl Visitor for Measure {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.unmeasured.insert(&raw const *cte.query, cte.alias.name.value.to_lowercase());
        }
        self.open.push(Open::default());
        let mut bodies = vec![query.body.as_ref()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Select(select) => check_select(select)?,
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_ref(), right.as_ref()]),
                SetExpr::Values(values) => check_columns(values.rows.first().map_or(0, |row| row.len()))?,
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        let inner = self.open.pop().unwrap_or_default().size;
        let size = Size { repeated: 0, depth: inner.depth + 1, ..inner };
        at_most(size.depth, MAX_QUERY_DEPTH, || {
            too_large(format!("nests more than {MAX_QUERY_DEPTH} queries"))
        })?;
        let Some(name) = self.unmeasured.remove(&std::ptr::from_ref(query)) else { return self.add(size) };
        let known = self.with_queries.entry(name).or_default();
        known.terms = known.terms.max(size.terms);
        known.relations = known.relations.max(size.relations);
        known.depth = known.depth.max(size.depth);
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Error> {
        let name = name.0.last().and_then(|part| part.as_ident()).map(|name| name.value.to_lowercase());
        let size = name.and_then(|name| self.with_queries.get(&name)).copied().unwrap_or_default();
        self.add(Size { relations: size.relations.max(1), ..size })
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.open.push(Open::default());
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        let Open { size, first, last } = self.open.pop().unwrap_or_default();
        let copies = match expr {
            Expr::Between { .. } => first.unwrap_or(0),
            Expr::InList { list, .. } if list.len() <= SHORT_LIST => {
                first.unwrap_or(0) * list.len().saturating_sub(1)
            }
            Expr::Function(function) if repeats_arguments(&function.name) => size.terms - last,
            _ => 0,
        };
        let size = Size { terms: size.terms + copies + 1, repeated: size.repeated + copies, ..size };
        at_most(size.repeated, MAX_REPEATED_TERMS, || {
            Error::exhausted(
                "an expression nests COALESCE, NVL, BETWEEN or IN too deeply in their first operands",
            )
            .hint("write coalesce(a, b, c) instead of coalesce(coalesce(a, b), c)")
        })?;
        self.add(size)
    }
}

fn repeats_arguments(function: &ObjectName) -> bool {
    let name = function.0.last().and_then(|part| part.as_ident());
    name.is_some_and(|name| REPEATING_FUNCTIONS.iter().any(|known| known.eq_ignore_ascii_case(&name.value)))
}

fn check_columns(count: usize) -> ControlFlow<Error> {
    check_column_count("query", count).map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

fn check_select(select: &Select) -> ControlFlow<Error> {
    check_columns(select.projection.len())?;
    let is_inner = |join: &Join| {
        matches!(
            join.join_operator,
            JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_)
        )
    };
    check_joins(&select.from, "joins", MAX_JOINS, |_| true)?;
    check_joins(&select.from, "inner and cross joins", MAX_INNER_JOINS, is_inner)?;
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return ControlFlow::Continue(()) };
    at_most(keys.iter().map(grouping_sets).fold(1, usize::saturating_mul), MAX_GROUPING_SETS, || {
        Error::exhausted(format!("GROUP BY has more than {MAX_GROUPING_SETS} grouping sets"))
            .hint("a CUBE can have 12 columns; list the combinations that you need in GROUPING SETS")
    })
}

fn check_joins(
    from: &[TableWithJoins],
    kind: &str,
    limit: usize,
    is_of_kind: fn(&Join) -> bool,
) -> ControlFlow<Error> {
    let (mut joins, mut lists) = (from.len().saturating_sub(1), Vec::from_iter(from));
    while let Some(list) = lists.pop() {
        joins += list.joins.iter().filter(|join| is_of_kind(join)).count();
        for factor in list.joins.iter().map(|join| &join.relation).chain([&list.relation]) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
                lists.push(table_with_joins);
            }
        }
    }
    at_most(joins, limit, || {
        Error::exhausted(format!("a FROM clause has {joins} {kind}; at most {limit} are allowed"))
            .hint(STORE_HINT)
    })
}

fn grouping_sets(key: &Expr) -> usize {
    match key {
        Expr::Cube(columns) => 2_usize.saturating_pow(u32::try_from(columns.len()).unwrap_or(u32::MAX)),
        Expr::Rollup(columns) => columns.len() + 1,
        Expr::GroupingSets(sets) => sets.len(),
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::planning::parse;

    fn list(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
        (1..=count).map(item).collect::<Vec<_>>().join(separator)
    }

    fn with_chain(count: usize, first: &str, query: impl Fn(usize) -> String) -> String {
        let queries = list(count, ", ", |n| format!("c{n} AS ({})", query(n - 1)));
        format!("WITH c0 AS (SELECT {first}), {queries} SELECT * FROM C{count}")
    }

    /// Asserts that `largest` is the largest query size that is accepted.
    fn assert_limit(largest: usize, why: &str, query: impl Fn(usize) -> String) {
        let checked = |size| parse(&query(size)).map(drop);
        assert_eq!(checked(largest), Ok(()), "{why}");
        let error = checked(largest + 1).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }

    #[test]
    fn each_limit_accepts_its_largest_query_and_refuses_the_next() {
        let twice = |n| format!("SELECT * FROM c{n} UNION ALL SELECT * FROM c{n}");
        let columns = |count| list(count, ", ", |n| format!("a{n}"));
        assert_limit(13, "10000 tables", |size| with_chain(size, "1", twice));
        assert_limit(10, "operators and operands", |size| with_chain(size, &columns(1000), twice));
        assert_limit(254, "256 queries", |size| with_chain(size, "1", |n| format!("SELECT * FROM c{n}")));
        assert_limit(32_768, "columns", |size| format!("SELECT {}", columns(size)));
        assert_limit(256, "257 joins", |size| {
            format!("SELECT 1 FROM t, (a0 LEFT JOIN {})", columns(size - 1).replace(',', " LEFT JOIN"))
        });
        assert_limit(128, "129 inner", |size| format!("SELECT 1 FROM t JOIN u, {}", columns(size - 1)));
        assert_limit(11, "grouping sets", |size| {
            format!("SELECT 1 GROUP BY ROLLUP (b), CUBE ({})", columns(size))
        });
        assert_limit(13, "COALESCE", |size| {
            format!("SELECT {}a{}", "coalesce(".repeat(size), ", b)".repeat(size))
        });
    }

    #[test]
    fn the_last_argument_of_coalesce_is_not_repeated() {
        let sql = format!("SELECT {}a{}", "coalesce(b, ".repeat(20), ")".repeat(20));
        assert_eq!(parse(&sql).map(drop), Ok(()));
    }
}
