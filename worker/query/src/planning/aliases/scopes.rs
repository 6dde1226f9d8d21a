//! Finds the column names that each SELECT of a statement can see. In doubt, a name counts as a column.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Query, Select, SelectItem, SetExpr, SetQuantifier, Statement, TableAlias, TableFactor,
    TableWithJoins, VisitMut, VisitorMut,
};
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use crate::flatten::syntax::Call;
use crate::planning::names::{Relations, is_star, last_part};

/// Receives a SELECT, and a test for whether a name in lower case is a column there.
type Action<'a> = &'a mut dyn FnMut(&mut Select, &dyn Fn(&str) -> bool) -> Result<()>;

/// Visits subqueries before the SELECT that contains them.
pub(super) fn for_each_select(
    statement: &mut Statement,
    relations: &Relations,
    action: Action<'_>,
) -> Result<()> {
    Scopes { relations, action, ctes: Vec::new(), visible: Vec::new() }.subqueries(statement)
}

/// The columns of the FLATTEN and `unnest` calls in FROM.
pub(super) fn element_columns(select: &Select) -> Vec<String> {
    let factors = select
        .from
        .iter()
        .flat_map(|from| from.joins.iter().map(|join| &join.relation).chain([&from.relation]));
    factors.filter_map(Call::of).flat_map(|call| call.columns).map(|(name, _)| name).collect()
}

/// Column names in lower case.
#[derive(Clone, Default)]
struct Columns {
    names: HashSet<String>,
    /// There may be others.
    is_open: bool,
}

impl Columns {
    fn of(names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self { names: names.into_iter().map(|name| name.as_ref().to_lowercase()).collect(), is_open: false }
    }

    fn unknown() -> Self {
        Self { is_open: true, ..Self::default() }
    }

    fn add(&mut self, other: &Self) {
        self.names.extend(other.names.iter().cloned());
        self.is_open |= other.is_open;
    }

    fn renamed(self, alias: Option<&TableAlias>) -> Self {
        let alias = alias.filter(|alias| !alias.columns.is_empty());
        alias.map_or(self, |alias| Self::of(alias.columns.iter().map(|column| &column.name.value)))
    }
}

struct Scopes<'r, 'a> {
    relations: &'r Relations,
    action: Action<'a>,
    /// The WITH queries in scope, innermost last.
    ctes: Vec<(String, Columns)>,
    /// The tables of the enclosing FROM clauses.
    visible: Vec<Columns>,
}

impl Scopes<'_, '_> {
    fn subqueries(&mut self, part: &mut impl VisitMut) -> Result<()> {
        let mut visitor = Outermost { visit: &mut |query| self.query(query).map(drop), depth: 0 };
        walk_mut(part, &mut visitor).break_value().map_or(Ok(()), Err)
    }

    /// Returns the output columns, like `body` and `select`.
    fn query(&mut self, query: &mut Query) -> Result<Columns> {
        let outer = self.ctes.len();
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            let columns = self.query(&mut cte.query)?.renamed(Some(&cte.alias));
            self.ctes.push((cte.alias.name.value.clone(), columns));
        }
        let columns = self.body(&mut query.body);
        self.ctes.truncate(outer);
        columns
    }

    fn body(&mut self, body: &mut SetExpr) -> Result<Columns> {
        use SetQuantifier::{AllByName, ByName, DistinctByName};
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                let (mut columns, others) = (self.body(left)?, self.body(right)?);
                if matches!(set_quantifier, ByName | AllByName | DistinctByName) {
                    columns.add(&others);
                }
                Ok(columns)
            }
            SetExpr::Values(values) => {
                Ok(Columns::of((1..=values.rows.first().map_or(0, Vec::len)).map(|n| format!("column{n}"))))
            }
            _ => Ok(Columns::unknown()),
        }
    }

    fn select(&mut self, select: &mut Select) -> Result<Columns> {
        let outer = self.visible.len();
        select.from.iter_mut().try_for_each(|from| self.joins(from, outer))?;
        let from = std::mem::take(&mut select.from);
        self.subqueries(select)?;
        select.from = from;
        (self.action)(select, &|name| {
            self.visible.iter().any(|table| table.is_open || table.names.contains(name))
        })?;
        let tables = self.visible.split_off(outer);
        let mut outputs = Columns::of(select.projection.iter().filter_map(output_name));
        if select.projection.iter().any(is_star) {
            tables.iter().for_each(|table| outputs.add(table));
        }
        Ok(outputs)
    }

    /// Makes the joined tables visible. The first `outer` visible tables belong to enclosing queries.
    fn joins(&mut self, from: &mut TableWithJoins, outer: usize) -> Result<()> {
        self.table(&mut from.relation, outer)?;
        from.joins.iter_mut().try_for_each(|join| {
            self.table(&mut join.relation, outer)?;
            self.subqueries(&mut join.join_operator)
        })
    }

    fn table(&mut self, factor: &mut TableFactor, outer: usize) -> Result<()> {
        let columns = match (Call::of(factor).map(|call| call.columns), factor) {
            (Some(columns), _) => Columns::of(columns.iter().map(|(name, _)| name)),
            (_, TableFactor::Table { name, alias, .. }) => {
                self.named(&last_part(name).unwrap_or_default()).renamed(alias.as_ref())
            }
            (_, TableFactor::Derived { lateral, subquery, alias, .. }) => {
                let siblings = if *lateral { Vec::new() } else { self.visible.split_off(outer) };
                let columns = self.query(subquery)?;
                self.visible.extend(siblings);
                columns.renamed(alias.as_ref())
            }
            (_, TableFactor::NestedJoin { table_with_joins, alias }) => {
                self.joins(table_with_joins, outer)?;
                Columns::default().renamed(alias.as_ref())
            }
            _ => Columns::unknown(),
        };
        self.visible.push(columns);
        Ok(())
    }

    fn named(&self, name: &str) -> Columns {
        match (self.ctes.iter().rfind(|(cte, _)| cte == name), self.relations.get(name)) {
            (Some((_, columns)), _) => columns.clone(),
            (_, Some(relation)) => Columns::of(&relation.columns),
            _ if matches!(name, "range" | "generate_series") => Columns::of(["value"]),
            _ => Columns::unknown(),
        }
    }
}

fn output_name(item: &SelectItem) -> Option<&str> {
    let SelectItem::UnnamedExpr(expr) = item else { return super::alias_of(item) };
    let mut expr = expr;
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => Some(&parts.last()?.value),
        _ => None,
    }
}

/// Visits the queries that no other query of the tree encloses.
struct Outermost<'a> {
    visit: &'a mut dyn FnMut(&mut Query) -> Result<()>,
    depth: usize,
}

impl VisitorMut for Outermost<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        let visited = if self.depth == 0 { (self.visit)(query) } else { Ok(()) };
        visited.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
