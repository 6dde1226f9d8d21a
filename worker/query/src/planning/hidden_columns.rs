//! Hides the `source$…` columns of tables from everything but a reference by name.
//!
//! DataFusion has no hidden columns. So each table is replaced by a subquery that has only the hidden columns to which the
//! statement refers, and `*` excludes those. EXCLUDE and NATURAL JOIN match columns by their unqualified names, so in a join
//! that uses either, the columns also get unique names.
//!
//! A visible column of any table in the same FROM clause takes precedence over a hidden one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator, OrderByKind, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor,
    TableWithJoins, VisitorMut, WildcardAdditionalOptions,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use stevedore_compute::error::ambiguous_column;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::names::{Relations, last_part};
use super::relational::syntax::{excluded, omitted, parse, quoted};

/// Some of [`SOURCE_COLUMNS`]. No other names matter here.
pub(crate) type Names = BTreeSet<&'static str>;

/// Rewrites a statement whose names are resolved. `hidden` has the hidden columns of each relation, which must be its last.
///
/// # Errors
/// Invalid input for an ambiguous reference.
pub(super) fn bind(
    statement: &mut Statement,
    relations: &Relations,
    hidden: &HashMap<String, Names>,
) -> Result<()> {
    let mut binder = Binder { relations, hidden, ctes: Vec::new(), scopes: Vec::new() };
    walk_mut(statement, &mut binder).break_value().map_or(Ok(()), Err)
}

/// A table or subquery in a FROM clause.
#[derive(Default)]
struct Table {
    /// Its own alias, then those of the parenthesized joins around it.
    aliases: Vec<String>,
    visible: Names,
    hidden: Names,
    /// The hidden columns that are referenced, and their names in the plan.
    referenced: BTreeMap<&'static str, String>,
    /// Whether it only filters the other side of a semi or anti join.
    only_filters: bool,
}

impl Table {
    fn matches(&self, qualifier: Option<&String>) -> bool {
        qualifier.is_none_or(|qualifier| self.aliases.contains(qualifier))
    }
}

/// The FROM clause of a query.
#[derive(Default)]
struct Scope {
    tables: Vec<Table>,
    needs_unique_names: bool,
    /// The positions of the ORDER BY keys that name an output column.
    output_keys: Vec<Span>,
    /// The number of common table expressions that enclosing queries define.
    outer_ctes: usize,
}

impl Scope {
    /// The tables whose columns a wildcard selects.
    fn selected(&self, qualifier: Option<String>) -> impl Iterator<Item = &Table> {
        self.tables.iter().filter(move |table| !table.only_filters && table.matches(qualifier.as_ref()))
    }

    fn wildcard_columns(&self, select: &mut Select) -> Names {
        let mut columns = Names::new();
        for (qualifier, options) in select.projection.iter_mut().filter_map(wildcard) {
            let omitted: Names = omitted(options).filter_map(source_name).collect();
            columns.extend(self.selected(qualifier).flat_map(|table| table.visible.difference(&omitted)));
        }
        columns
    }

    /// Keeps the output names of columns that may be renamed, and numbers those that a wildcard repeats.
    fn name_outputs(&self, select: &mut Select) {
        let in_wildcards = self.wildcard_columns(select);
        let mut taken: BTreeSet<String> = in_wildcards.iter().map(|name| (*name).to_owned()).collect();
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                taken.insert(alias.value.clone());
            }
        }
        for item in &mut select.projection {
            if let Some(name) = output_name(item)
                && let SelectItem::UnnamedExpr(expr) = item
                && (self.needs_unique_names || in_wildcards.contains(name))
            {
                let numbered = (2u32..).map(|number| format!("{name}_{number}"));
                let alias =
                    [name.to_owned()].into_iter().chain(numbered).find(|alias| taken.insert(alias.clone()));
                *item = SelectItem::ExprWithAlias {
                    expr: expr.clone(),
                    alias: quoted(&alias.unwrap_or_default()),
                };
            }
        }
    }

    fn exclude_from_wildcards(&self, select: &mut Select) {
        for (qualifier, options) in select.projection.iter_mut().filter_map(wildcard) {
            let mut names = excluded(options).to_vec();
            for table in self.selected(qualifier) {
                let hidden = table.referenced.iter().filter(|(name, _)| !table.visible.contains(*name));
                names.extend(hidden.map(|(_, planned)| quoted(planned)));
            }
            options.opt_exclude = (!names.is_empty()).then_some(ExcludeSelectItem::Multiple(names));
        }
    }
}

struct Binder<'a> {
    relations: &'a Relations,
    hidden: &'a HashMap<String, Names>,
    /// The common table expressions in scope and their columns, innermost last.
    ctes: Vec<(String, Names)>,
    scopes: Vec<Scope>,
}

impl Binder<'_> {
    /// Brings a query's common table expressions into scope. Returns how many there were before.
    fn define_ctes(&mut self, query: &mut Query) -> usize {
        let outer = self.ctes.len();
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            let columns = column_list(&cte.alias).unwrap_or_else(|| self.query_outputs(&mut cte.query));
            self.ctes.push((cte.alias.name.value.clone(), columns));
        }
        outer
    }

    fn query_outputs(&mut self, query: &mut Query) -> Names {
        let outer = self.define_ctes(query);
        let columns = self.outputs(&mut query.body);
        self.ctes.truncate(outer);
        columns
    }

    fn outputs(&mut self, body: &mut SetExpr) -> Names {
        match body {
            SetExpr::Select(select) => {
                let in_wildcards = self.scope(select).wildcard_columns(select);
                select.projection.iter().filter_map(output_name).chain(in_wildcards).collect()
            }
            SetExpr::Query(query) => self.query_outputs(query),
            SetExpr::SetOperation { left, .. } => self.outputs(left),
            _ => Names::new(),
        }
    }

    fn scope(&mut self, select: &mut Select) -> Scope {
        let mut scope = Scope::default();
        select.from.iter_mut().for_each(|from| self.add_joins(from, &mut scope));
        let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
        scope.needs_unique_names |= has_wildcard && scope.tables.len() > 1;
        scope
    }

    fn add_joins(&mut self, from: &mut TableWithJoins, scope: &mut Scope) {
        use JoinOperator as J;
        let first = scope.tables.len();
        self.add_table(&mut from.relation, scope);
        for join in &mut from.joins {
            let on_the_left = scope.tables.len() - first;
            self.add_table(&mut join.relation, scope);
            let (left, right) = scope.tables[first..].split_at_mut(on_the_left);
            let (constraint, filtering): (_, &mut [Table]) = match &join.join_operator {
                J::Join(on) | J::Inner(on) | J::FullOuter(on) => (on, &mut []),
                J::Left(on) | J::LeftOuter(on) | J::Right(on) | J::RightOuter(on) => (on, &mut []),
                J::Semi(on) | J::LeftSemi(on) | J::Anti(on) | J::LeftAnti(on) => (on, &mut *right),
                J::RightSemi(on) | J::RightAnti(on) => (on, &mut *left),
                _ => continue,
            };
            filtering.iter_mut().for_each(|table| table.only_filters = true);
            match constraint {
                JoinConstraint::Natural => scope.needs_unique_names = true,
                JoinConstraint::Using(keys) => {
                    for name in keys.iter().filter_map(|key| source_name(key.0.last()?.as_ident()?)) {
                        make_visible(left, name);
                        make_visible(right, name);
                    }
                }
                JoinConstraint::On(_) | JoinConstraint::None => {}
            }
        }
    }

    fn add_table(&mut self, factor: &mut TableFactor, scope: &mut Scope) {
        let (mut table, alias) = match factor {
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let first = scope.tables.len();
                self.add_joins(table_with_joins, scope);
                for table in &mut scope.tables[first..] {
                    table.aliases.extend(alias.as_ref().map(|alias| alias.name.value.clone()));
                }
                return;
            }
            TableFactor::Table { name, alias, .. } => {
                (self.named(last_part(name).unwrap_or_default()), alias)
            }
            TableFactor::Derived { subquery, alias, .. } => {
                (Table { visible: self.query_outputs(subquery), ..Table::default() }, alias)
            }
            TableFactor::UNNEST { alias, .. } => (Table::default(), alias),
            _ => return scope.tables.push(Table::default()),
        };
        if let Some(alias) = alias {
            table.aliases = vec![alias.name.value.clone()];
            table.visible = column_list(alias).unwrap_or(table.visible);
        }
        scope.tables.push(table);
    }

    fn named(&self, name: String) -> Table {
        let mut table = Table::default();
        if let Some((_, columns)) = self.ctes.iter().rfind(|(cte, _)| *cte == name) {
            table.visible.clone_from(columns);
        } else if let Some((relation, hidden)) = self.relations.get(&name).zip(self.hidden.get(&name)) {
            let exists = |name: &&str| relation.columns.iter().any(|column| column == name);
            table.visible = &SOURCE_COLUMNS.into_iter().filter(exists).collect::<Names>() - hidden;
            table.hidden.clone_from(hidden);
        }
        Table { aliases: vec![name], ..table }
    }

    fn enter(&mut self, query: &mut Query) -> Result<()> {
        let outer_ctes = self.define_ctes(query);
        let mut output_keys = Vec::new();
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) {
            let outputs = self.outputs(&mut query.body);
            output_keys.extend(keys.iter().filter_map(|key| match &key.expr {
                Expr::Identifier(key) if outputs.contains(key.value.as_str()) => Some(key.span),
                _ => None,
            }));
        }
        let mut scope = Scope::default();
        match query.body.as_mut() {
            SetExpr::Select(select) => {
                scope = self.scope(select);
                scope.name_outputs(select);
            }
            body => parenthesize_operands(body)?,
        }
        self.scopes.push(Scope { output_keys, outer_ctes, ..scope });
        Ok(())
    }

    fn leave(&mut self, query: &mut Query) -> Result<()> {
        let scope = self.scopes.pop().unwrap_or_default();
        self.ctes.truncate(scope.outer_ctes);
        let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
        scope.exclude_from_wildcards(select);
        let mut tables = scope.tables.iter();
        select.from.iter_mut().try_for_each(|from| replace_tables(from, &mut tables))
    }

    /// Binds a reference to a hidden column. Leaves all other references to the planner.
    fn reference(&mut self, qualifier: Option<&String>, column: &mut Ident) -> Result<()> {
        let Some(name) = source_name(column) else { return Ok(()) };
        for scope in self.scopes.iter_mut().rev() {
            let mut tables: Vec<_> =
                scope.tables.iter_mut().filter(|table| table.matches(qualifier)).collect();
            if scope.output_keys.contains(&column.span)
                || tables.iter().any(|table| table.visible.contains(name))
            {
                break;
            }
            tables.retain(|table| table.hidden.contains(name));
            match tables.as_mut_slice() {
                [] => continue,
                [table] => {
                    if scope.needs_unique_names {
                        *column = quoted(&format!("{name} of {}", table.aliases.join(" in ")));
                    }
                    table.referenced.insert(name, column.value.clone());
                    break;
                }
                _ => return Err(ambiguous_column(name)),
            }
        }
        Ok(())
    }
}

impl VisitorMut for Binder<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.enter(query).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.leave(query).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let bound = match expr {
            Expr::Identifier(column) => self.reference(None, column),
            Expr::CompoundIdentifier(parts) => match parts.as_mut_slice() {
                [table, column] => self.reference(Some(&table.value), column),
                _ => Ok(()),
            },
            _ => Ok(()),
        };
        bound.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

/// Makes a USING column an ordinary column of one side of its join.
fn make_visible(side: &mut [Table], name: &'static str) {
    if side.iter().any(|table| table.visible.contains(name)) {
        return;
    }
    for table in side.iter_mut().filter(|table| table.hidden.contains(name)) {
        table.visible.insert(name);
        table.referenced.insert(name, name.to_owned());
    }
}

/// Makes each operand of a set operation a query, so that it is visited with its own scope.
fn parenthesize_operands(body: &mut SetExpr) -> Result<()> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            parenthesize_operands(left)?;
            parenthesize_operands(right)?;
        }
        SetExpr::Select(_) => {
            let mut query = parse("SELECT 1")?;
            std::mem::swap(query.body.as_mut(), body);
            *body = SetExpr::Query(query);
        }
        _ => {}
    }
    Ok(())
}

/// Replaces each table that has hidden columns by a subquery with only the referenced ones.
fn replace_tables(from: &mut TableWithJoins, tables: &mut std::slice::Iter<'_, Table>) -> Result<()> {
    for factor in [&mut from.relation].into_iter().chain(from.joins.iter_mut().map(|join| &mut join.relation))
    {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            replace_tables(table_with_joins, tables)?;
        } else if let Some(table) = tables.next().filter(|table| !table.hidden.is_empty())
            && let TableFactor::Table { name, alias, .. } = factor
        {
            let hidden = Vec::from_iter(table.hidden.iter().copied()).join(", ");
            let item = |(column, planned): (_, &String)| {
                format!(", {column} AS \"{}\"", planned.replace('"', "\"\""))
            };
            let referenced: String = table.referenced.iter().map(item).collect();
            let subquery = parse(&format!("SELECT * EXCLUDE ({hidden}){referenced} FROM {name}"))?;
            let name = quoted(&last_part(name).unwrap_or_default());
            let mut alias = alias.take().unwrap_or(TableAlias { explicit: true, name, columns: Vec::new() });
            if !alias.columns.is_empty() {
                alias.columns.extend(table.referenced.values().map(TableAliasColumnDef::from_name));
            }
            *factor = TableFactor::Derived { lateral: false, subquery, alias: Some(alias), sample: None };
        }
    }
    Ok(())
}

fn source_name(ident: &Ident) -> Option<&'static str> {
    SOURCE_COLUMNS.into_iter().find(|name| *name == ident.value)
}

fn output_name(item: &SelectItem) -> Option<&'static str> {
    match item {
        SelectItem::UnnamedExpr(Expr::Identifier(name)) | SelectItem::ExprWithAlias { alias: name, .. } => {
            source_name(name)
        }
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => source_name(parts.last()?),
        _ => None,
    }
}

/// The columns of an alias such as `t (a, b)`.
fn column_list(alias: &TableAlias) -> Option<Names> {
    let names = alias.columns.iter().filter_map(|column| source_name(&column.name));
    (!alias.columns.is_empty()).then(|| names.collect())
}

/// The qualifier and options of `*` or `t.*`.
fn wildcard(item: &mut SelectItem) -> Option<(Option<String>, &mut WildcardAdditionalOptions)> {
    match item {
        SelectItem::Wildcard(options) => Some((None, options)),
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) => {
            Some((last_part(name), options))
        }
        _ => None,
    }
}
