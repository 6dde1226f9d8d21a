//! Finds a name that is meant for the files of a subquery, but binds to an outer query because the files lack it.
//!
//! After one renamed header, `id IN (SELECT id FROM @ids)` is true for every row. A correlated subquery also reads outer
//! columns by their bare names, so a name is reported only where an outer column makes no sense:
//!
//! | The name is in | Example |
//! |---|---|
//! | a select item that reads no column of the subquery | `(SELECT coalesce(id, 0) FROM @f)` |
//! | a select item that is compared with the same column | `a + id IN (SELECT a + id FROM @f)` |
//! | a comparison with the same column, qualified | `(… FROM @f WHERE lower(id) = t.id)` |
//! | an equality with a qualified outer column, and no column of the subquery | `(… FROM @f WHERE id = t.parent)` |
//! | the WHERE of a subquery that reads none of its own columns | `EXISTS (SELECT * FROM @f WHERE id = 1)` |

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Query, Select, SelectItem, TableWithJoins, VisitMut, VisitorMut,
};
use stevedore_proto::internal::OuterName;
use stevedore_types::Result;
use stevedore_walk::walk_mut;

use super::references::{Consumer, Node, table_and_column, visit_nodes};
use super::resolver::Resolver;
use super::scope::{Column, find_columns, is_same_name};

/// Where the references in a part of a subquery bind.
#[derive(Default)]
struct Bindings {
    /// It reads a column of the subquery, or has a nested subquery that may.
    reads_own_column: bool,
    /// It qualifies a column of the subquery, so its bare names are meant for the outer query.
    qualifies_own_column: bool,
    bare_outer_names: Vec<String>,
    qualified_outer_names: Vec<String>,
}

impl Bindings {
    /// The outer names that may be meant for the subquery.
    fn doubtful_names(&self) -> &[String] {
        if self.qualifies_own_column { &[] } else { &self.bare_outer_names }
    }

    /// An outer name, if there are only outer names.
    fn name_without_own_columns(&self) -> Option<&String> {
        if self.reads_own_column { None } else { self.bare_outer_names.first() }
    }

    fn doubtful_name_among<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Option<&String> {
        names
            .into_iter()
            .find_map(|other| self.doubtful_names().iter().find(|name| is_same_name(name, other)))
    }
}

impl Resolver<'_> {
    /// Takes a SELECT over files whose own references are not rewritten yet, its FROM clause, and the columns of that clause.
    pub(super) fn find_outer_name(
        &self,
        select: &mut Select,
        tables: &mut Vec<TableWithJoins>,
        scope: &[Column],
    ) -> Result<Option<OuterName>> {
        if self.scopes.iter().all(Vec::is_empty) {
            return Ok(None);
        }
        if let Some(name) = self.outer_name_in_items(&mut select.projection, scope)? {
            let is_compared = matches!(self.consumer, Consumer::Comparison(_));
            return Ok(Some(OuterName { name, is_selected_for_in: is_compared }));
        }
        let mut comparisons = Comparisons { resolver: self, scope, subqueries: 0 };
        let name = match walk_mut(&mut select.selection, &mut comparisons) {
            ControlFlow::Break(found) => Some(found?),
            ControlFlow::Continue(()) if self.reads_own_column(select, tables, scope)? => None,
            ControlFlow::Continue(()) => self.bindings(&mut select.selection, scope)?.bare_outer_names.pop(),
        };
        Ok(name.map(|name| OuterName { name, is_selected_for_in: false }))
    }

    fn outer_name_in_items(&self, items: &mut [SelectItem], scope: &[Column]) -> Result<Option<String>> {
        for item in items {
            let bindings = self.bindings(item, scope)?;
            let found = match &self.consumer {
                Consumer::Exists => None,
                Consumer::Other => bindings.name_without_own_columns(),
                Consumer::Comparison(operand) => {
                    bindings.name_without_own_columns().or(bindings.doubtful_name_among(operand))
                }
            };
            if found.is_some() {
                return Ok(found.cloned());
            }
        }
        Ok(None)
    }

    fn outer_name_in_comparison(
        &self,
        [left, right]: [&mut Expr; 2],
        is_equality: bool,
        scope: &[Column],
    ) -> Result<Option<String>> {
        let left = self.bindings(left, scope)?;
        let right = self.bindings(right, scope)?;
        for (side, other) in [(&left, &right), (&right, &left)] {
            let mut found = side.doubtful_name_among(&other.qualified_outer_names);
            if is_equality && !other.reads_own_column && !other.qualified_outer_names.is_empty() {
                found = found.or(side.name_without_own_columns());
            }
            if found.is_some() {
                return Ok(found.cloned());
            }
        }
        Ok(None)
    }

    fn reads_own_column(
        &self,
        select: &mut Select,
        tables: &mut Vec<TableWithJoins>,
        scope: &[Column],
    ) -> Result<bool> {
        let has_star = select
            .projection
            .iter()
            .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        Ok(has_star && !matches!(self.consumer, Consumer::Exists)
            || self.bindings(select, scope)?.reads_own_column
            || self.bindings(tables, scope)?.reads_own_column)
    }

    fn bindings(&self, part: &mut impl VisitMut, scope: &[Column]) -> Result<Bindings> {
        let mut bindings = Bindings::default();
        visit_nodes(part, self.state, &mut |node| {
            match node {
                Node::Reference { expr, .. } => self.add_binding(expr, scope, &mut bindings),
                Node::Subquery(..) => bindings.reads_own_column = true,
                Node::Aggregate => {}
            }
            Ok(())
        })?;
        Ok(bindings)
    }

    fn add_binding(&self, reference: &Expr, scope: &[Column], bindings: &mut Bindings) {
        let Some((table, name)) = table_and_column(reference) else { return };
        if !find_columns(scope, table, name).is_empty() {
            bindings.reads_own_column = true;
            bindings.qualifies_own_column |= table.is_some();
        } else if self.scopes.iter().any(|outer| !find_columns(outer, table, name).is_empty()) {
            match table {
                Some(_) => bindings.qualified_outer_names.push(name.to_owned()),
                None => bindings.bare_outer_names.push(name.to_owned()),
            }
        }
    }
}

/// Stops at the first comparison of one query level that has an outer name.
struct Comparisons<'a> {
    resolver: &'a Resolver<'a>,
    scope: &'a [Column],
    subqueries: usize,
}

impl VisitorMut for Comparisons<'_> {
    type Break = Result<String>;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Self::Break> {
        self.subqueries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Self::Break> {
        self.subqueries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq, Spaceship};
        let (left, right, is_equality) = match expr {
            _ if self.subqueries > 0 => return ControlFlow::Continue(()),
            Expr::BinaryOp { left, right, op: Eq | Spaceship } | Expr::IsNotDistinctFrom(left, right) => {
                (left, right, true)
            }
            Expr::BinaryOp { left, right, op: NotEq | Lt | LtEq | Gt | GtEq }
            | Expr::IsDistinctFrom(left, right)
            | Expr::Like { expr: left, pattern: right, .. }
            | Expr::ILike { expr: left, pattern: right, .. } => (left, right, false),
            _ => return ControlFlow::Continue(()),
        };
        let found =
            self.resolver.outer_name_in_comparison([&mut **left, &mut **right], is_equality, self.scope);
        found.transpose().map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}
