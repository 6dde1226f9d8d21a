//! The part of a query that can be applied to a relation before the query runs, so that the relation need not be built whole.
//!
//! The query itself still runs on what remains, so a filter may keep too many rows, but never too few.

mod conditions;
mod ranking;
#[cfg(test)]
mod tests;
mod values;

use std::ops::ControlFlow;

use sqlparser::ast::{Query, Select, SetExpr, TableFactor, Visitor};
use sqlparser::parser::Parser;
use stevedore_walk::walk;

use self::conditions::Mention;
pub use self::values::ColumnValues;
use super::dialect::QueryDialect;
use crate::statement_text::with_stack;

/// Which rows of a relation a query can use. The default rules out none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RelationFilter {
    /// A condition on the relation's unqualified columns.
    pub condition: Option<String>,
    /// What the condition implies for VARCHAR columns.
    pub values: ColumnValues,
    /// Clauses to follow the WHERE, which keep only the best rows. Those of the relation are among the best of its parts.
    pub ranking: Option<String>,
    /// The query uses at most this many of the rows that meet the condition. Without a ranking, any will do.
    pub limit: Option<u64>,
}

impl RelationFilter {
    /// The filter of a relation in a rendered query. `parameters` has the values of those that are strings.
    pub fn from_query(sql: &str, relation: &str, columns: &[&str], parameters: &[Option<String>]) -> Self {
        Self::analyze(sql, relation, Some(columns), parameters)
    }

    /// Without `columns`, only a relation that is read once and without a join gets a filter.
    pub(crate) fn analyze(
        sql: &str,
        relation: &str,
        columns: Option<&[&str]>,
        parameters: &[Option<String>],
    ) -> Self {
        with_stack(|| {
            let dialect = QueryDialect::new(sql.len());
            let parsed = Parser::new(&dialect).try_with_sql(sql).and_then(|mut parser| parser.parse_query());
            let Ok(query) = parsed else { return Self::default() };
            let mut search = Search { relation, columns, parameters, mentions: 0, filters: Vec::new() };
            let _ = walk(&query, &mut search);
            if search.filters.len() != search.mentions || (columns.is_none() && search.mentions > 1) {
                return Self::default();
            }
            search.filters.into_iter().reduce(Self::union).unwrap_or_default()
        })
    }

    /// What follows `SELECT … FROM relation` in a query that applies the condition and the ranking.
    pub fn clauses(&self) -> Option<String> {
        match (&self.condition, &self.ranking) {
            (Some(condition), Some(ranking)) => Some(format!("WHERE {condition} {ranking}")),
            (Some(condition), None) => Some(format!("WHERE {condition}")),
            (None, ranking) => ranking.clone(),
        }
    }

    /// All mentions of a relation read the same rows, so these must suffice for each.
    fn union(self, other: Self) -> Self {
        let condition = self.condition.zip(other.condition).map(|(left, right)| format!("{left} OR {right}"));
        Self { condition, values: self.values.or(other.values), ranking: None, limit: None }
    }
}

struct Search<'a> {
    relation: &'a str,
    columns: Option<&'a [&'a str]>,
    parameters: &'a [Option<String>],
    mentions: usize,
    /// One for each mention that is understood.
    filters: Vec<RelationFilter>,
}

impl Search<'_> {
    fn is_relation(&self, factor: &TableFactor) -> bool {
        let TableFactor::Table { name, .. } = factor else { return false };
        matches!(name.0.as_slice(), [part] if part.as_ident().is_some_and(|name| name.value == self.relation))
    }

    /// `query` is the query that has this body, or `None` for a part of a set operation.
    fn search_body(&mut self, body: &SetExpr, query: Option<&Query>) {
        match body {
            SetExpr::Select(select) => self.search_select(select, query),
            SetExpr::SetOperation { left, right, .. } => {
                self.search_body(left, None);
                self.search_body(right, None);
            }
            _ => {}
        }
    }

    fn search_select(&mut self, select: &Select, query: Option<&Query>) {
        for from in &select.from {
            let factors = std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation));
            for (position, factor) in factors.enumerate() {
                if self.is_relation(factor)
                    && let Some(mention) = Mention::new(select, &from.joins, position, factor, self.columns)
                {
                    self.filters.push(filter_of(&mention, query, self.parameters));
                }
            }
        }
    }
}

impl Visitor for Search<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.search_body(&query.body, Some(query));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.mentions += usize::from(self.is_relation(factor));
        ControlFlow::Continue(())
    }
}

fn filter_of(mention: &Mention<'_>, query: Option<&Query>, parameters: &[Option<String>]) -> RelationFilter {
    let mut filter = RelationFilter::default();
    let mut texts = Vec::new();
    for condition in mention.own_conditions() {
        filter.values = filter.values.and(ColumnValues::from_condition(&condition, parameters));
        texts.push(format!("({})", conditions::render(condition)));
    }
    if !texts.is_empty() {
        filter.condition = Some(texts.join(" AND "));
    }
    if let Some(query) = query
        && mention.is_only_source()
        && texts.len() == mention.conditions.len()
    {
        ranking::add_to(&mut filter, mention, query);
    }
    filter
}
