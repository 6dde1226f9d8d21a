//! Finds the columns of a FROM clause.

use std::collections::VecDeque;
use std::mem::take;

use datafusion::common::JoinType;
use datafusion::sql::sqlparser::ast::{
    JoinConstraint, Query, Select, TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins,
};
use stevedore_types::Result;

use super::last_part;
use super::resolver::Resolver;
use super::scope::{Column, Origin, Visibility, in_table, with_alias};
use super::using::{constraint_of, merge_keys, merges_keys};
use crate::flatten::syntax::Call;
use crate::planning::relational::syntax::{self, alias_of};

pub(super) struct FromClause {
    /// Whether a join has USING or NATURAL.
    pub(super) merges_keys: bool,
    pub(super) has_natural_join: bool,
    /// The names that the scope has for the tables without an alias, in order.
    implicit_names: VecDeque<String>,
}

impl FromClause {
    pub(super) fn new(select: &mut Select) -> Self {
        Self {
            merges_keys: select.from.iter_mut().any(merges_keys),
            has_natural_join: false,
            implicit_names: VecDeque::new(),
        }
    }

    /// Gives each table an alias, so that all columns can be qualified.
    pub(super) fn name_tables(&mut self, joined: &mut TableWithJoins) {
        let others = joined.joins.iter_mut().map(|join| &mut join.relation);
        for factor in [&mut joined.relation].into_iter().chain(others) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
                self.name_tables(table_with_joins);
            } else if let Some(alias @ None) = table_alias(factor) {
                *alias = self.implicit_names.pop_front().as_deref().map(syntax::alias);
            }
        }
    }
}

impl Resolver<'_> {
    /// Rewrites joined tables and returns their columns. `before` has the other columns that a lateral relation sees.
    pub(super) fn joins(
        &mut self,
        joined: &mut TableWithJoins,
        before: &[Column],
        from: &mut FromClause,
    ) -> Result<Vec<Column>> {
        let mut left = self.factor(&mut joined.relation, before, from)?;
        for mut join in take(&mut joined.joins) {
            let mut right = self.factor(&mut join.relation, &[before, &left].concat(), from)?;
            let mut keys = None;
            if let Some((kind, constraint)) = constraint_of(&mut join) {
                from.has_natural_join |= matches!(constraint, JoinConstraint::Natural);
                self.bind(constraint, [left.as_slice(), &right].concat())?;
                keys = merge_keys(kind, constraint, &mut left, &mut right, &self.new_table_name())?;
                match kind {
                    JoinType::LeftSemi | JoinType::LeftAnti => right.clear(),
                    JoinType::RightSemi | JoinType::RightAnti => left.clear(),
                    _ => {}
                }
            }
            left.extend(right);
            joined.joins.extend([join].into_iter().chain(keys));
        }
        Ok(left)
    }

    fn factor(
        &mut self,
        factor: &mut TableFactor,
        before: &[Column],
        from: &mut FromClause,
    ) -> Result<Vec<Column>> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            let Some(name) = alias else { return self.joins(table_with_joins, before, from) };
            if !merges_keys(table_with_joins) {
                return Ok(with_alias(self.joins(table_with_joins, before, from)?, name));
            }
            let alias = alias.take();
            let subquery = syntax::select_all(factor.clone())?;
            *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
        }
        let (own_name, columns) = self.relation(factor, before)?;
        let Some(alias) = table_alias(factor) else { return Ok(Vec::new()) };
        let Some(alias) = alias else {
            from.implicit_names.push_back(own_name.clone());
            return Ok(in_table(columns, &own_name));
        };
        let columns = with_alias(columns, alias);
        // DataFusion requires a column list to include the hidden columns.
        let unlisted = &columns[alias.columns.len()..];
        if !alias.columns.is_empty() && unlisted.iter().all(Column::is_hidden) {
            alias.columns.extend(unlisted.iter().map(|column| TableAliasColumnDef::from_name(&column.name)));
        }
        Ok(columns)
    }

    /// Rewrites a relation, and returns its name and columns without its alias.
    fn relation(&mut self, factor: &mut TableFactor, before: &[Column]) -> Result<(String, Vec<Column>)> {
        if let TableFactor::Derived { lateral, subquery, .. } = factor {
            self.scopes.push(if *lateral { before.to_vec() } else { Vec::new() });
            let columns = self.table_query(subquery, None)?;
            self.scopes.pop();
            let name =
                inherited_name(subquery).filter(|name| before.iter().all(|column| column.table != *name));
            return Ok((name.unwrap_or_else(|| self.new_table_name()), columns));
        }
        self.bind(factor, before.to_vec())?;
        Ok(match (Call::of(factor), &*factor) {
            (Some(call), _) => {
                let columns = call.columns.into_iter().map(|(name, _)| Column::new(name, Origin::Relation));
                (call.alias.to_owned(), columns.collect())
            }
            (_, TableFactor::Table { name, args: None, .. }) => {
                let name = last_part(name).unwrap_or_default();
                (name.clone(), self.read_table(&name))
            }
            // `range` and `generate_series`.
            _ => (self.new_table_name(), vec![Column::new("value", Origin::Subquery)]),
        })
    }

    /// Returns the columns of a WITH query or relation, and counts it in `file_reads`.
    fn read_table(&mut self, table: &str) -> Vec<Column> {
        if let Some(cte) = self.ctes.iter().rfind(|cte| cte.name == table) {
            self.file_reads += usize::from(cte.reads_files);
            return cte.columns.clone();
        }
        let Some(relation) = self.relations.get(table) else { return Vec::new() };
        self.file_reads += usize::from(relation.is_of_files);
        let column = |name: &String| {
            let visibility =
                if relation.hidden.contains(name) { Visibility::Hidden } else { Visibility::Visible };
            Column { visibility, ..Column::new(name, Origin::Relation) }
        };
        relation.columns.iter().map(column).collect()
    }

    fn new_table_name(&mut self) -> String {
        self.generated_tables += 1;
        format!("__joined_{}", self.generated_tables)
    }
}

fn table_alias(factor: &mut TableFactor) -> Option<&mut Option<TableAlias>> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::UNNEST { alias, .. } => Some(alias),
        _ => None,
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
    let has_aliases = select.projection.iter().any(|item| alias_of(item).is_some());
    (joins.is_empty() && !has_aliases).then(|| alias.name.value.clone())
}
