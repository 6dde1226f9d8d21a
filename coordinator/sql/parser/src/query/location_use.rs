//! How the rows of a rendered query depend on some of its relations, if those have no rows.
//!
//! A location without files is such a relation. It makes `id IN (…)` select fewer rows, which changes nothing, but
//! `id NOT IN (…)` select all of them.

use std::mem::replace;
use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Expr, Join, JoinConstraint, JoinOperator, ObjectNamePart, Query, Select, SetExpr,
    SetOperator, Statement, TableFactor, TableWithJoins, UnaryOperator, Value, VisitMut, VisitorMut,
};
use sqlparser::dialect::GenericDialect;
use sqlparser::parser::{Parser, ParserOptions};
use stevedore_walk::walk_mut;

use crate::statement_text::with_stack;

/// Above the limit of workers, so that every query that they accept can be read.
const MAX_NESTING: usize = 128;

/// What the empty relations do to a result, from harmless to harmful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    None,
    FewerRows,
    /// Some rows have NULL or another substitute where the relations would supply a value.
    OtherValues,
    /// It can have rows that the relations would exclude.
    MoreRows,
}

impl Effect {
    /// The effect on whatever is true if a result with this effect has no matching row.
    fn negated(self) -> Self {
        if self == Self::None { self } else { Self::MoreRows }
    }

    /// The effect after a condition has read the values.
    fn filtered(self) -> Self {
        if self == Self::OtherValues { Self::MoreRows } else { self }
    }

    /// The effect on the rows that an outer join or a scalar subquery adds values to.
    fn as_values(self) -> Self {
        if self == Self::None { self } else { Self::OtherValues }
    }
}

/// Variants of a query whose numbers of rows show what its empty relations cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowBounds {
    /// Omits the rows that those relations could exclude if they had any. `None` if there are no such rows.
    pub lower: Option<String>,
    /// Also has the rows that its WHERE could accept if those relations had rows. `None` if there are no such rows.
    pub upper: Option<String>,
}

/// Returns `None` if the query does not read the relations.
pub fn row_bounds(sql: &str, relations: &[&str]) -> Option<RowBounds> {
    with_stack(|| {
        let mut query = parse(sql)?;
        let effect = Tracer::new(relations).query(&mut query);
        if effect == Effect::None {
            return None;
        }
        let mut lower = None;
        if effect == Effect::MoreRows {
            let mut certain = query.clone();
            let is_due_to_where = assume_terms(&mut certain, relations, Effect::MoreRows)
                && Tracer::new(relations).without_where(&mut certain) < Effect::MoreRows;
            lower = Some(match is_due_to_where {
                true => certain.to_string(),
                false => format!("SELECT 1 FROM ({sql}) AS __rows LIMIT 0"),
            });
        }
        let has_upper = assume_terms(&mut query, relations, Effect::FewerRows);
        Some(RowBounds { lower, upper: has_upper.then(|| query.to_string()) })
    })
}

/// The subqueries that can see the columns of an outer query and that read the relations. Each is rendered as a statement.
pub fn subqueries_reading(sql: &str, relations: &[&str]) -> Vec<String> {
    with_stack(|| {
        let Some(mut query) = parse(sql) else { return Vec::new() };
        let mut tracer = Tracer::new(relations);
        tracer.query(&mut query);
        let with = query.with.as_ref().map(ToString::to_string).unwrap_or_default();
        tracer
            .subqueries
            .iter()
            .map(|subquery| format!("{with} SELECT 1 FROM ({subquery}) AS __rows"))
            .collect()
    })
}

/// Reads SQL as workers do, which report what is invalid. Literals keep their escapes, so that they are rendered unchanged.
fn parse(sql: &str) -> Option<Box<Query>> {
    let parser = Parser::new(&GenericDialect)
        .with_recursion_limit(MAX_NESTING)
        .with_options(ParserOptions::new().with_unescape(false));
    let statement = match parser.try_with_sql(sql).ok()?.parse_statement().ok()? {
        Statement::Explain { statement, .. } => *statement,
        statement => statement,
    };
    match statement {
        Statement::Query(query) => Some(query),
        _ => None,
    }
}

/// Reverses the outcome of each term of the outermost WHERE that has this effect. Returns whether there is such a term.
fn assume_terms(query: &mut Query, relations: &[&str], effect: Effect) -> bool {
    let mut tracer = Tracer::new(relations);
    tracer.define_ctes(query);
    let SetExpr::Select(select) = query.body.as_mut() else { return false };
    let Some(condition) = &mut select.selection else { return false };
    let mut is_changed = false;
    for term in terms(condition) {
        if tracer.term(term.expr, term.is_negated) != effect {
            continue;
        }
        let value = (effect == Effect::FewerRows) != term.is_negated;
        // The term stays in the query, because it may have parameters.
        let left = Box::new(Expr::Nested(Box::new(replace(term.expr, Expr::value(Value::Null)))));
        let op = if value { BinaryOperator::Or } else { BinaryOperator::And };
        let right = Box::new(Expr::value(Value::Boolean(value)));
        *term.expr = Expr::Nested(Box::new(Expr::BinaryOp { left, op, right }));
        is_changed = true;
    }
    is_changed
}

/// An operand of the AND, OR and NOT of a condition.
struct Term<'a> {
    expr: &'a mut Expr,
    is_negated: bool,
}

fn terms(condition: &mut Expr) -> Vec<Term<'_>> {
    let mut found = Vec::new();
    let mut pending = vec![(condition, false)];
    while let Some((expr, is_negated)) = pending.pop() {
        if !is_connective(expr) {
            found.push(Term { expr, is_negated });
            continue;
        }
        match expr {
            Expr::Nested(inner) => pending.push((inner, is_negated)),
            Expr::UnaryOp { expr: inner, .. } => pending.push((inner, !is_negated)),
            Expr::BinaryOp { left, right, .. } => {
                pending.push((left, is_negated));
                pending.push((right, is_negated));
            }
            _ => {}
        }
    }
    found
}

fn is_connective(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Nested(_)
            | Expr::UnaryOp { op: UnaryOperator::Not, .. }
            | Expr::BinaryOp { op: BinaryOperator::And | BinaryOperator::Or, .. }
    )
}

/// Derives effects from the bottom up. It changes nothing, but shares [`terms`] with code that does.
struct Tracer<'a> {
    relations: &'a [&'a str],
    /// The WITH queries in scope, innermost last.
    ctes: Vec<(String, Effect)>,
    /// The rendered subqueries that have an effect, and that are expressions or lateral.
    subqueries: Vec<String>,
}

impl<'a> Tracer<'a> {
    fn new(relations: &'a [&'a str]) -> Self {
        Self { relations, ctes: Vec::new(), subqueries: Vec::new() }
    }

    fn define_ctes(&mut self, query: &mut Query) {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            let effect = self.query(&mut cte.query);
            self.ctes.push((cte.alias.name.value.clone(), effect));
        }
    }

    fn query(&mut self, query: &mut Query) -> Effect {
        let outer_ctes = self.ctes.len();
        self.define_ctes(query);
        let effect = self.body(&mut query.body).max(self.values(&mut query.order_by));
        self.ctes.truncate(outer_ctes);
        effect
    }

    /// The effect on a query if the terms of its outermost WHERE had none.
    fn without_where(&mut self, query: &mut Query) -> Effect {
        self.define_ctes(query);
        match query.body.as_mut() {
            SetExpr::Select(select) => self.clauses_but_where(select),
            body => self.body(body),
        }
    }

    fn subquery(&mut self, query: &mut Query) -> Effect {
        let effect = self.query(query);
        if effect != Effect::None {
            self.subqueries.push(query.to_string());
        }
        effect
    }

    fn body(&mut self, body: &mut SetExpr) -> Effect {
        match body {
            SetExpr::Select(select) => {
                let effect = self.clauses_but_where(select);
                effect.max(self.condition(select.selection.as_mut()))
            }
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { left, right, op: SetOperator::Except | SetOperator::Minus, .. } => {
                self.body(left).max(self.body(right).negated())
            }
            SetExpr::SetOperation { left, right, .. } => self.body(left).max(self.body(right)),
            other => self.values(other),
        }
    }

    /// Aggregates count as exact: a count of 0 is the right summary of a location without files.
    fn clauses_but_where(&mut self, select: &mut Select) -> Effect {
        let mut effect = Effect::None;
        for joined in &mut select.from {
            effect = effect.max(self.joins(joined));
        }
        if select.selection.is_some() || select.having.is_some() || select.qualify.is_some() {
            effect = effect.filtered();
        }
        effect
            .max(self.values(&mut select.projection))
            .max(self.values(&mut select.group_by))
            .max(self.condition(select.having.as_mut()))
            .max(self.condition(select.qualify.as_mut()))
    }

    fn joins(&mut self, joined: &mut TableWithJoins) -> Effect {
        let mut effect = self.factor(&mut joined.relation);
        for join in &mut joined.joins {
            effect = self.join(effect, join);
        }
        effect
    }

    fn join(&mut self, left: Effect, join: &mut Join) -> Effect {
        use JoinOperator as J;
        let right = self.factor(&mut join.relation);
        match &mut join.join_operator {
            J::Join(on)
            | J::Inner(on)
            | J::CrossJoin(on)
            | J::Semi(on)
            | J::LeftSemi(on)
            | J::RightSemi(on) => left.max(right).max(self.constraint(on)),
            J::Left(on) | J::LeftOuter(on) => left.max(right.max(self.constraint(on)).as_values()),
            J::Right(on) | J::RightOuter(on) => right.max(left.max(self.constraint(on)).as_values()),
            J::FullOuter(on) => {
                let sides = left.max(right);
                sides.max(sides.max(self.constraint(on)).as_values())
            }
            J::Anti(on) | J::LeftAnti(on) => left.max(right.max(self.constraint(on)).negated()),
            J::RightAnti(on) => right.max(left.max(self.constraint(on)).negated()),
            other => left.max(right).max(self.values(other)).negated(),
        }
    }

    fn constraint(&mut self, constraint: &mut JoinConstraint) -> Effect {
        match constraint {
            JoinConstraint::On(condition) => self.condition(Some(condition)),
            _ => Effect::None,
        }
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Effect {
        match factor {
            TableFactor::Table { name, args: None, .. } => match name.0.last() {
                Some(ObjectNamePart::Identifier(name)) => self.table(&name.value),
                _ => Effect::None,
            },
            TableFactor::Derived { lateral: true, subquery, .. } => self.subquery(subquery),
            TableFactor::Derived { subquery, .. } => self.query(subquery),
            TableFactor::NestedJoin { table_with_joins, .. } => self.joins(table_with_joins),
            function => self.values(function),
        }
    }

    fn table(&self, name: &str) -> Effect {
        match self.ctes.iter().rfind(|(cte, _)| cte == name) {
            Some((_, effect)) => *effect,
            None if self.relations.contains(&name) => Effect::FewerRows,
            None => Effect::None,
        }
    }

    fn condition(&mut self, condition: Option<&mut Expr>) -> Effect {
        let mut effect = Effect::None;
        for term in condition.map(terms).unwrap_or_default() {
            effect = effect.max(self.term(term.expr, term.is_negated));
        }
        effect
    }

    fn term(&mut self, expr: &mut Expr, is_negated: bool) -> Effect {
        // `needs_match`: the term is true only if the subquery has a matching row.
        let (rows, operand, needs_match) = match expr {
            Expr::Exists { subquery, negated } => (self.subquery(subquery), Effect::None, !*negated),
            Expr::InSubquery { expr, subquery, negated } => {
                (self.subquery(subquery), self.values(expr), !*negated)
            }
            Expr::AnyOp { left, right, .. } => (self.operand_of_any(right), self.values(left), true),
            Expr::AllOp { left, right, .. } => (self.operand_of_any(right), self.values(left), false),
            other => (Effect::None, self.values(other), true),
        };
        let rows = if needs_match == is_negated { rows.negated() } else { rows };
        rows.filtered().max(operand.filtered())
    }

    fn operand_of_any(&mut self, operand: &mut Expr) -> Effect {
        match operand {
            Expr::Subquery(query) => self.subquery(query),
            array => self.values(array),
        }
    }

    /// The effect of the subqueries in expressions that are not conditions.
    fn values(&mut self, part: &mut impl VisitMut) -> Effect {
        let mut visitor = Subqueries { tracer: self, depth: 0, effect: Effect::None };
        let _ = walk_mut(part, &mut visitor);
        visitor.effect.as_values()
    }
}

/// Traces the outermost subqueries in a part of a query.
struct Subqueries<'a, 'b> {
    tracer: &'a mut Tracer<'b>,
    depth: usize,
    effect: Effect,
}

impl VisitorMut for Subqueries<'_, '_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if self.depth == 0 {
            self.effect = self.effect.max(self.tracer.subquery(query));
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_negation_and_substituted_values_let_an_empty_relation_add_rows() {
        use Effect::{FewerRows, MoreRows, OtherValues};
        for (sql, expected) in [
            ("SELECT * FROM t WHERE a NOT IN (SELECT a FROM u)", Effect::None),
            ("WITH e AS (SELECT 1) SELECT * FROM t WHERE a NOT IN (SELECT a FROM e)", Effect::None),
            ("SELECT * FROM t WHERE a = 1 OR a IN (SELECT a FROM u UNION SELECT a FROM e)", FewerRows),
            ("SELECT * FROM t WHERE NOT (a NOT IN (SELECT a FROM e))", FewerRows),
            ("SELECT * FROM t WHERE a = ANY (SELECT a FROM e)", FewerRows),
            ("SELECT count(*) FROM e LEFT JOIN t ON e.a = t.a WHERE t.a IS NULL", FewerRows),
            ("SELECT * FROM t LEFT JOIN e ON e.a = t.a", OtherValues),
            ("SELECT (SELECT max(a) FROM e) FROM t", OtherValues),
            ("SELECT * FROM t WHERE a NOT IN (SELECT a FROM e)", MoreRows),
            ("SELECT * FROM t WHERE NOT (b = 1 AND EXISTS (SELECT 1 FROM e))", MoreRows),
            ("SELECT * FROM t WHERE a <> ALL (SELECT a FROM e)", MoreRows),
            ("SELECT * FROM t WHERE (SELECT count(*) FROM e) = 0", MoreRows),
            ("SELECT * FROM t WHERE a IN (SELECT a FROM t EXCEPT SELECT a FROM e)", MoreRows),
            ("SELECT * FROM t LEFT JOIN e ON e.a = t.a WHERE e.a IS NULL", MoreRows),
            ("SELECT * FROM t LEFT ANTI JOIN e ON e.a = t.a", MoreRows),
            ("WITH k AS (SELECT a FROM e) SELECT * FROM t WHERE NOT EXISTS (SELECT 1 FROM k)", MoreRows),
        ] {
            assert_eq!(Tracer::new(&["e"]).query(&mut parse(sql).unwrap()), expected, "{sql}");
        }
    }

    #[test]
    fn bounds_reverse_only_the_terms_that_read_the_relation() {
        let sql =
            "SELECT a FROM t WHERE b = 'x''''y' OR NOT EXISTS (SELECT 1 FROM e) OR a IN (SELECT a FROM e)";
        let bounds = row_bounds(sql, &["e"]).unwrap();
        let lower = sql.replace("NOT EXISTS (SELECT 1 FROM e)", "((NOT EXISTS (SELECT 1 FROM e)) AND false)");
        let upper = sql.replace("a IN (SELECT a FROM e)", "((a IN (SELECT a FROM e)) OR true)");
        assert_eq!(bounds, RowBounds { lower: Some(lower), upper: Some(upper) });
        assert_eq!(row_bounds(sql, &["other"]), None);
    }

    #[test]
    fn a_subquery_in_from_cannot_see_an_outer_query() {
        let sql = "SELECT * FROM (SELECT a FROM e) AS s WHERE a IN (SELECT a FROM t)";
        assert!(subqueries_reading(sql, &["e"]).is_empty());
        assert_eq!(subqueries_reading(sql, &["t"]), [" SELECT 1 FROM (SELECT a FROM t) AS __rows"]);
    }
}
