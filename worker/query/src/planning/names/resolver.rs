//! Walks the queries of a statement, tracks their scopes, and binds each reference to its column.

use std::collections::HashMap;
use std::mem::{replace, swap, take};

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, LimitClause, OrderBy, OrderByExpr, OrderByKind, Query, Select, SelectItem,
    SetExpr, SetOperator, SetQuantifier, TableAlias, TableFactor, VisitMut,
};
use stevedore_compute::error::ambiguous_column;
use stevedore_proto::internal::OuterName;
use stevedore_types::Result;

use super::clauses::{Renamed, number_sort_keys};
use super::from::FromClause;
use super::references::{Consumer, Node, table_and_column, visit_nodes};
use super::scope::{Column, Origin, Role, find_columns, has_column, with_alias};
use super::{Relations, synonyms, wildcards};
use crate::planning::aliases::Expander;
use crate::planning::relational::syntax::{self, column_name, quoted};
use crate::planning::values::align_variants;

/// What reads the columns of a query.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Level {
    Result,
    /// They name the result, but a set operation or another ORDER BY reads them first.
    Operand,
    Subquery,
}

/// The ORDER BY and LIMIT of a query.
#[derive(Default)]
struct Tail {
    order: Option<OrderBy>,
    limit: Option<LimitClause>,
}

/// A WITH query.
pub(super) struct Cte {
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    pub(super) reads_files: bool,
}

pub(super) struct Resolver<'a> {
    pub(super) relations: &'a Relations,
    pub(super) state: &'a SessionState,
    /// `None` if the aliases are already expanded.
    pub(super) expander: Option<Expander<'a>>,
    /// The WITH queries in scope, innermost last.
    pub(super) ctes: Vec<Cte>,
    /// The columns of the enclosing FROM clauses, innermost last.
    pub(super) scopes: Vec<Vec<Column>>,
    pub(super) generated_tables: usize,
    /// The aliases of the result as written, by their names in the plan.
    pub(super) result_aliases: HashMap<String, String>,
    /// The number of references to files so far, including those through WITH queries.
    pub(super) file_reads: usize,
    /// What reads the innermost subquery of an expression.
    pub(super) consumer: Consumer,
    /// The first name that seems meant for files, but binds to an outer query.
    pub(super) outer_name: Option<OuterName>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(relations: &'a Relations, state: &'a SessionState) -> Self {
        Self {
            relations,
            state,
            expander: None,
            ctes: Vec::new(),
            scopes: Vec::new(),
            generated_tables: 0,
            result_aliases: HashMap::new(),
            file_reads: 0,
            consumer: Consumer::Other,
            outer_name: None,
        }
    }

    /// Rewrites a query and returns its columns. `recursive` is the name by which it may read itself.
    pub(super) fn query(
        &mut self,
        query: &mut Query,
        level: Level,
        recursive: Option<&TableAlias>,
    ) -> Result<Vec<Column>> {
        let outer_ctes = self.ctes.len();
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            let file_reads = self.file_reads;
            let columns = self.table_query(&mut cte.query, is_recursive.then_some(&cte.alias))?;
            self.define_cte(&cte.alias, columns, self.file_reads > file_reads);
        }
        let mut tail = Tail { order: query.order_by.take(), limit: query.limit_clause.take() };
        let columns = self.body(&mut query.body, &mut tail, level, recursive)?;
        query.order_by = tail.order;
        query.limit_clause = tail.limit;
        self.ctes.truncate(outer_ctes);
        Ok(columns)
    }

    /// Like [`Self::query`], for a WITH query or a subquery in FROM. Its select list matters even within EXISTS.
    pub(super) fn table_query(
        &mut self,
        query: &mut Query,
        recursive: Option<&TableAlias>,
    ) -> Result<Vec<Column>> {
        let consumer = match &self.consumer {
            Consumer::Exists => Consumer::Other,
            other => other.clone(),
        };
        self.subquery(query, consumer, recursive)
    }

    fn subquery(
        &mut self,
        query: &mut Query,
        consumer: Consumer,
        recursive: Option<&TableAlias>,
    ) -> Result<Vec<Column>> {
        let outer_consumer = replace(&mut self.consumer, consumer);
        let columns = self.query(query, Level::Subquery, recursive);
        self.consumer = outer_consumer;
        columns
    }

    fn define_cte(&mut self, alias: &TableAlias, columns: Vec<Column>, reads_files: bool) {
        self.ctes.push(Cte {
            name: alias.name.value.clone(),
            columns: with_alias(columns, alias),
            reads_files,
        });
    }

    fn body(
        &mut self,
        body: &mut SetExpr,
        tail: &mut Tail,
        level: Level,
        recursive: Option<&TableAlias>,
    ) -> Result<Vec<Column>> {
        use SetQuantifier::{AllByName, ByName, DistinctByName};
        let operand_level = if level == Level::Result { Level::Operand } else { level };
        let columns = match body {
            SetExpr::Select(select) => {
                let (columns, renamed) = self.select(select, &mut tail.order, level)?;
                if !renamed.is_empty() {
                    restore_aliases(body, tail, &columns, &renamed)?;
                }
                return Ok(columns);
            }
            SetExpr::Query(query) => {
                self.query(query, if tail.order.is_some() { operand_level } else { level }, None)?
            }
            SetExpr::SetOperation { left, right, op, set_quantifier } => {
                let mut columns = self.body(left, &mut Tail::default(), operand_level, None)?;
                if let Some(alias) = recursive {
                    self.define_cte(alias, columns.clone(), false);
                }
                let mut others = self.body(right, &mut Tail::default(), Level::Subquery, None)?;
                if matches!(set_quantifier, ByName | AllByName | DistinctByName) {
                    others.retain(|other| columns.iter().all(|column| column.name != other.name));
                    columns.extend(others);
                }
                if *op == SetOperator::Union {
                    columns.iter_mut().for_each(|column| column.origin = Origin::Unqualified);
                }
                columns
            }
            SetExpr::Values(values) => {
                align_variants(values);
                self.bind(values, Vec::new())?;
                let width = values.rows.first().map_or(0, |row| row.len());
                (1..=width)
                    .map(|number| Column::new(format!("column{number}"), Origin::Unqualified))
                    .collect()
            }
            _ => Vec::new(),
        };
        self.bind(&mut tail.order, columns)
    }

    fn select(
        &mut self,
        select: &mut Select,
        order: &mut Option<OrderBy>,
        level: Level,
    ) -> Result<(Vec<Column>, Renamed)> {
        let sort_keys = match order {
            Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) => keys.as_mut_slice(),
            _ => &mut [],
        };
        let mut from = FromClause::new(select);
        let mut tables = take(&mut select.from);
        let mut scope = Vec::new();
        let file_reads = self.file_reads;
        for joined in &mut tables {
            scope.extend(self.joins(joined, &scope, &mut from)?);
        }
        number_sort_keys(sort_keys, select, self.state)?;
        let is_column = |name: &str| self.scopes.iter().chain([&scope]).any(|scope| has_column(scope, name));
        if let Some(expander) = &mut self.expander {
            expander.select(select, &is_column)?;
        }
        select.projection.iter_mut().for_each(|item| synonyms::prepare_item(item, &is_column));
        if level == Level::Subquery {
            wildcards::name_fields(&mut select.projection, &is_column);
        }
        qualify_distinct_keys(select, sort_keys);
        if self.file_reads > file_reads && self.outer_name.is_none() {
            self.outer_name = self.find_outer_name(select, &mut tables, &scope)?;
        }

        let group_by = replace(&mut select.group_by, GroupByExpr::All(Vec::new()));
        let filters = (select.having.take(), select.qualify.take());
        let scope = self.bind(select, scope)?;
        select.group_by = group_by;
        (select.having, select.qualify) = filters;

        wildcards::number_source_columns(&mut select.projection, &scope, from.has_natural_join);
        let mut outputs: Vec<_> =
            select.projection.iter().flat_map(|item| wildcards::output_columns(item, &scope)).collect();
        if from.merges_keys || wildcards::repeats_hidden_name(&scope) {
            tables.iter_mut().for_each(|joined| from.name_tables(joined));
            select.projection = wildcards::expand(take(&mut select.projection), &scope)?;
        }
        wildcards::exclude_hidden(&mut select.projection, &scope);
        // DataFusion refuses a `*` that stands for nothing. Only the scan can tell an empty file from an invalid one.
        if outputs.is_empty() && !scope.is_empty() && scope.iter().all(Column::is_hidden) {
            select.projection.clear();
        }
        select.from = tables;

        self.scopes.push(scope);
        let renamed = self.resolve_clauses(select, sort_keys, &mut outputs, level)?;
        self.scopes.pop();
        Ok((outputs, renamed))
    }

    /// Rewrites the references and subqueries in a part of a query that sees these columns, and returns them.
    pub(super) fn bind(&mut self, part: &mut impl VisitMut, scope: Vec<Column>) -> Result<Vec<Column>> {
        self.scopes.push(scope);
        visit_nodes(part, self.state, &mut |node| self.bind_node(node))?;
        Ok(self.scopes.pop().unwrap_or_default())
    }

    pub(super) fn bind_node(&mut self, node: Node<'_>) -> Result<()> {
        let expr = match node {
            Node::Reference { expr, .. } => expr,
            Node::Subquery(query, consumer) => return self.subquery(query, consumer, None).map(drop),
            Node::Aggregate => return Ok(()),
        };
        let Some((table, name)) = table_and_column(expr) else { return Ok(()) };
        let mut bound = self.reference(table, name)?;
        if bound.is_none()
            && let Some(column) = synonyms::change_column(name)
        {
            bound = self.reference(table, column)?;
        }
        if let Some(bound) = bound {
            *expr = bound;
        }
        Ok(())
    }

    /// The expression by which DataFusion finds a column of the innermost scope that has the name.
    fn reference(&self, table: Option<&str>, name: &str) -> Result<Option<Expr>> {
        let candidates = self.scopes.iter().rev().map(|scope| (scope, find_columns(scope, table, name)));
        let mut candidates = candidates.filter(|(_, found)| !found.is_empty());
        let Some((scope, found)) = candidates.next() else { return Ok(None) };
        let column = &scope[found[0]];
        if table.is_some() {
            return Ok(Some(Expr::CompoundIdentifier(vec![quoted(&column.table), quoted(&column.name)])));
        }
        // DataFusion would silently take the column of the outer query.
        if found.len() > 1 && candidates.next().is_some() {
            return Err(ambiguous_column(name));
        }
        let hides_another =
            !column.is_hidden() && scope.iter().any(|other| other.is_hidden() && other.name == column.name);
        let needs_table = found.len() == 1 && (column.role != Role::Plain || hides_another);
        Ok(Some(if needs_table { column.value() } else { Expr::Identifier(quoted(&column.name)) }))
    }
}

/// Encloses a SELECT in one that gives its `renamed` aliases their own names.
fn restore_aliases(body: &mut SetExpr, tail: &mut Tail, columns: &[Column], renamed: &Renamed) -> Result<()> {
    let mut subquery = syntax::parse("SELECT 1")?;
    swap(subquery.body.as_mut(), body);
    subquery.order_by = tail.order.take();
    subquery.limit_clause = tail.limit.take();
    *body =
        *syntax::select_all(TableFactor::Derived { lateral: false, subquery, alias: None, sample: None })?
            .body;
    let item = |column: &Column| match renamed.get(&column.name) {
        Some(planned) => {
            SelectItem::ExprWithAlias { expr: Expr::Identifier(quoted(planned)), alias: quoted(&column.name) }
        }
        None => SelectItem::UnnamedExpr(Expr::Identifier(quoted(&column.name))),
    };
    if let SetExpr::Select(select) = body {
        select.projection = columns.iter().map(item).collect();
    }
    Ok(())
}

/// The leading sort keys repeat the keys of DISTINCT ON. So `DISTINCT ON (g) … ORDER BY t.g` means the column twice, even if `g` is
/// also an alias.
fn qualify_distinct_keys(select: &mut Select, sort_keys: &mut [OrderByExpr]) {
    let Some(Distinct::On(keys)) = &mut select.distinct else { return };
    for (key, OrderByExpr { expr: sort_key, .. }) in keys.iter_mut().zip(sort_keys) {
        match (&*key, &*sort_key) {
            _ if column_name(key) != column_name(sort_key) => {}
            (Expr::Identifier(_), Expr::CompoundIdentifier(_)) => key.clone_from(sort_key),
            (Expr::CompoundIdentifier(_), Expr::Identifier(_)) => sort_key.clone_from(key),
            _ => {}
        }
    }
}
