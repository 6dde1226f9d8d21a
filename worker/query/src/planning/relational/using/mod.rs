//! Rewrites joins with USING and NATURAL into joins with ON.
//!
//! DataFusion keeps the key of whichever table sorts first by name, even where it is NULL. Here the two keys become one column at
//! the position of the left one. Its value is the left key, the right key in a right join, and either in a full join.

pub(crate) mod key_position;
mod scope;
mod wildcards;

use std::mem::take;
use std::ops::ControlFlow;

use datafusion::common::JoinType;
use datafusion::sql::sqlparser::ast::{
    Expr, Join, JoinConstraint, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, SetQuantifier,
    Statement, TableAlias, TableFactor, TableWithJoins, VisitMut, VisitorMut,
};
use stevedore_compute::error::ambiguous_column;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use self::key_position::KeyPosition;
use self::scope::{Column, Name, Role, constraint_of, merge_keys, table_columns};
use super::syntax::{self, item_name};
use crate::flatten::syntax::Call;
use crate::planning::names::{Relations, last_part};

/// The table of the names that a select list defines.
const OUTPUT: &str = "";

/// Rewrites a statement whose names are resolved.
pub(super) fn rewrite(
    statement: &mut Statement,
    relations: &Relations,
    has_mixed_versions: bool,
) -> Result<()> {
    if walk_mut(statement, &mut Search { finds_subqueries: true }).is_continue() {
        return Ok(());
    }
    let mut binder = Binder {
        relations,
        ctes: Vec::new(),
        scopes: Vec::new(),
        generated_tables: 0,
        has_mixed_versions,
        key_position: KeyPosition::Left,
    };
    binder.bind(statement, &[])
}

/// Whether a statement has a join with USING or NATURAL.
pub(crate) fn joins_by_name(statement: &mut Statement) -> bool {
    walk_mut(statement, &mut Search { finds_subqueries: false }).is_break()
}

/// Breaks at a join with USING or NATURAL.
struct Search {
    /// Also at a subquery that can refer to an outer query.
    finds_subqueries: bool,
}

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } if self.finds_subqueries => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            if let SetExpr::SetOperation { left, right, .. } = body {
                bodies.extend([left.as_mut(), right.as_mut()]);
            } else if let SetExpr::Select(select) = body
                && select.from.iter_mut().any(merges_keys)
            {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

fn merges_keys(from: &mut TableWithJoins) -> bool {
    let is_inside = |factor: &mut TableFactor| match factor {
        TableFactor::NestedJoin { table_with_joins, .. } => merges_keys(table_with_joins),
        _ => false,
    };
    is_inside(&mut from.relation)
        || from.joins.iter_mut().any(|join| {
            matches!(constraint_of(join), Some((_, JoinConstraint::Using(_) | JoinConstraint::Natural)))
                || is_inside(&mut join.relation)
        })
}

struct Binder<'a> {
    relations: &'a Relations,
    /// The WITH queries in scope and their columns, innermost last.
    ctes: Vec<(String, Vec<Name>)>,
    /// The columns of the enclosing FROM clauses, innermost last.
    scopes: Vec<Vec<Column>>,
    generated_tables: usize,
    has_mixed_versions: bool,
    /// That of the SELECT whose FROM is being rewritten.
    key_position: KeyPosition,
}

impl Binder<'_> {
    /// Rewrites the references and subqueries in a part of a query that sees these columns.
    fn bind(&mut self, part: &mut impl VisitMut, scope: &[Column]) -> Result<()> {
        self.scopes.push(scope.to_vec());
        let visited = walk_mut(part, &mut References { binder: self, depth: 0 });
        self.scopes.pop();
        visited.break_value().map_or(Ok(()), Err)
    }

    /// The value of an unqualified name, if it refers to a merged key.
    fn key(&self, name: &str) -> Result<Option<Expr>> {
        let mut scopes =
            self.scopes.iter().rev().filter(|scope| scope.iter().any(|column| column.is_called(name)));
        let found: Vec<_> =
            scopes.next().into_iter().flatten().filter(|column| column.is_called(name)).collect();
        match found.as_slice() {
            [column] if column.role != Role::Plain => Ok(Some(column.value())),
            // DataFusion would silently take the column of the outer query.
            [_, .., last] if last.table != OUTPUT && scopes.next().is_some() => Err(ambiguous_column(name)),
            _ => Ok(None),
        }
    }

    fn new_table_name(&mut self) -> String {
        self.generated_tables += 1;
        format!("__joined_{}", self.generated_tables)
    }

    /// Rewrites a query and returns its columns. `recursive` is the name by which it may read itself.
    fn query(&mut self, query: &mut Query, recursive: Option<&TableAlias>) -> Result<Vec<Name>> {
        let outer_ctes = self.ctes.len();
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            let columns = self.query(&mut cte.query, is_recursive.then_some(&cte.alias))?;
            self.ctes.push((cte.alias.name.value.clone(), renamed(columns, &cte.alias)));
        }
        let columns = match (query.body.as_mut(), recursive) {
            (SetExpr::SetOperation { left: anchor, right: step, .. }, Some(alias)) => {
                let columns = self.body(anchor, &mut None)?;
                self.ctes.push((alias.name.value.clone(), renamed(columns.clone(), alias)));
                self.body(step, &mut None)?;
                columns
            }
            (body, _) => self.body(body, &mut query.order_by)?,
        };
        self.ctes.truncate(outer_ctes);
        Ok(columns)
    }

    fn body(&mut self, body: &mut SetExpr, order: &mut Option<OrderBy>) -> Result<Vec<Name>> {
        let columns = match body {
            SetExpr::Select(select) => return self.select(select, order),
            SetExpr::Query(query) => self.query(query, None)?,
            SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                let (left, mut right) = (self.body(left, &mut None)?, self.body(right, &mut None)?);
                let by_name = matches!(
                    set_quantifier,
                    SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName
                );
                right.retain(|name| by_name && !left.contains(name));
                [left, right].concat()
            }
            SetExpr::Values(values) => {
                self.bind(values, &[])?;
                (1..=values.rows.first().map_or(0, Vec::len))
                    .map(|n| Name::Known(format!("column{n}")))
                    .collect()
            }
            _ => Vec::new(),
        };
        self.bind(order, &table_columns(OUTPUT, columns.clone()))?;
        Ok(columns)
    }

    fn select(&mut self, select: &mut Select, order: &mut Option<OrderBy>) -> Result<Vec<Name>> {
        let (mut from, mut scope) = (take(&mut select.from), Vec::new());
        let merges = from.iter_mut().any(merges_keys);
        let outer_position = self.key_position;
        self.key_position = KeyPosition::for_select(select, self.has_mixed_versions);
        for tables in &mut from {
            scope.extend(self.joins(tables, &scope, merges)?);
        }
        self.key_position = outer_position;
        let mut conditions = vec![select.having.take(), select.qualify.take()];
        self.bind(select, &scope)?;
        let columns =
            select.projection.iter().flat_map(|item| wildcards::output_names(item, &scope)).collect();
        if merges {
            select.projection = wildcards::expand(take(&mut select.projection), &scope)?;
        }
        sort_by_items(order, &select.projection);
        // In the remaining clauses, an alias hides a key.
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                scope.extend(table_columns(OUTPUT, vec![Name::Known(alias.value.clone())]));
            }
        }
        self.bind(&mut conditions, &scope)?;
        self.bind(order, &scope)?;
        (select.from, select.having, select.qualify) = (from, conditions[0].take(), conditions[1].take());
        Ok(columns)
    }

    /// `before` has the columns that a lateral relation sees. With `needs_aliases`, each relation gets a name.
    fn joins(
        &mut self,
        from: &mut TableWithJoins,
        before: &[Column],
        needs_aliases: bool,
    ) -> Result<Vec<Column>> {
        let mut columns = self.factor(&mut from.relation, before, needs_aliases)?;
        for mut join in take(&mut from.joins) {
            let right = self.factor(&mut join.relation, &[before, &columns].concat(), needs_aliases)?;
            let keys = self.join(&mut join, &mut columns, right)?;
            from.joins.extend([join].into_iter().chain(keys));
        }
        Ok(columns)
    }

    /// Updates `left` to the columns of the join. Returns the result of [`merge_keys`].
    fn join(
        &mut self,
        join: &mut Join,
        left: &mut Vec<Column>,
        mut right: Vec<Column>,
    ) -> Result<Option<Join>> {
        let Some((kind, constraint)) = constraint_of(join) else {
            left.extend(right);
            return Ok(None);
        };
        self.bind(constraint, &[left.as_slice(), &right].concat())?;
        let keys = merge_keys(kind, constraint, left, &mut right, &self.new_table_name(), self.key_position)?;
        match kind {
            JoinType::LeftSemi | JoinType::LeftAnti => {}
            JoinType::RightSemi | JoinType::RightAnti => *left = right,
            _ => left.extend(right),
        }
        Ok(keys)
    }

    fn factor(
        &mut self,
        factor: &mut TableFactor,
        before: &[Column],
        needs_alias: bool,
    ) -> Result<Vec<Column>> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            let alias = alias.take();
            if alias.is_none() {
                return self.joins(table_with_joins, before, needs_alias);
            }
            *factor = TableFactor::Derived {
                lateral: false,
                subquery: syntax::select_all(factor.clone())?,
                alias,
                sample: None,
            };
        }
        let (own_name, names) = self.relation(factor, before)?;
        let (TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::UNNEST { alias, .. }) = factor
        else {
            return Ok(Vec::new());
        };
        if alias.is_none() && needs_alias {
            *alias = Some(syntax::alias(&own_name));
        }
        Ok(match alias {
            Some(alias) => table_columns(&alias.name.value, renamed(names, alias)),
            None => table_columns(&own_name, names),
        })
    }

    /// Rewrites a relation, and returns its name and columns without its alias.
    fn relation(&mut self, factor: &mut TableFactor, before: &[Column]) -> Result<(String, Vec<Name>)> {
        if let TableFactor::Derived { lateral, subquery, .. } = factor {
            self.scopes.push(if *lateral { before.to_vec() } else { Vec::new() });
            let names = self.query(subquery, None)?;
            self.scopes.pop();
            let name =
                inherited_name(subquery).filter(|name| before.iter().all(|column| column.table != *name));
            return Ok((name.unwrap_or_else(|| self.new_table_name()), names));
        }
        self.bind(factor, before)?;
        Ok(match (Call::of(factor), &*factor) {
            (Some(call), _) => {
                (call.alias.to_owned(), call.columns.into_iter().map(|(name, _)| Name::Known(name)).collect())
            }
            (_, TableFactor::Table { name, args: None, .. }) => {
                let name = last_part(name).unwrap_or_default();
                (name.clone(), self.columns_of(&name))
            }
            // `range` and `generate_series`.
            _ => (self.new_table_name(), vec![Name::Known("value".to_owned())]),
        })
    }

    fn columns_of(&self, table: &str) -> Vec<Name> {
        if let Some((_, names)) = self.ctes.iter().rfind(|(name, _)| name == table) {
            return names.clone();
        }
        let Some(relation) = self.relations.get(table) else { return Vec::new() };
        let name =
            |name| if relation.hidden.contains(&name) { Name::Hidden(name) } else { Name::Known(name) };
        relation.columns.iter().cloned().map(name).collect()
    }
}

/// Without an alias, a subquery that selects columns of one table can be referred to by the name of that table.
fn inherited_name(subquery: &Query) -> Option<String> {
    let select = subquery.body.as_select()?;
    let [TableWithJoins { relation: TableFactor::Table { alias: Some(alias), .. }, joins }] =
        select.from.as_slice()
    else {
        return None;
    };
    let has_aliases = select.projection.iter().any(|item| matches!(item, SelectItem::ExprWithAlias { .. }));
    (joins.is_empty() && !has_aliases).then(|| alias.name.value.clone())
}

fn renamed(names: Vec<Name>, alias: &TableAlias) -> Vec<Name> {
    let given = alias.columns.iter().map(|column| Name::Known(column.name.value.clone()));
    given.chain(names.into_iter().skip(alias.columns.len())).collect()
}

/// In `SELECT b.id … ORDER BY id`, the sort key is the select item and not the merged key.
fn sort_by_items(order: &mut Option<OrderBy>, items: &[SelectItem]) {
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order else { return };
    for key in keys {
        let Expr::Identifier(name) = &key.expr else { continue };
        let mut named = items.iter().filter(|item| item_name(item) == Some(&name.value));
        if let (Some(SelectItem::UnnamedExpr(column)), None) = (named.next(), named.next()) {
            key.expr = column.clone();
        }
    }
}

struct References<'b, 'a> {
    binder: &'b mut Binder<'a>,
    /// The number of subqueries that enclose the current expression.
    depth: usize,
}

impl VisitorMut for References<'_, '_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        if self.depth == 0
            && let Err(error) = self.binder.query(query, None)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let (0, Expr::Identifier(name)) = (self.depth, &*expr) {
            match self.binder.key(&name.value) {
                Ok(Some(key)) => *expr = key,
                Ok(None) => {}
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }
}
