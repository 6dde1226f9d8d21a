//! The conditions of a SELECT that a row of one of its relations must meet to affect the result.

use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Join, JoinConstraint,
    JoinOperator, Query, Select, TableFactor, Value, ValueWithSpan, VisitorMut,
};
use stevedore_walk::walk_mut;

use crate::query::aliases;
use crate::query::repeatable::is_volatile;
use crate::query::rewrite::string_literal;

/// One place where a FROM names the relation.
pub(super) struct Mention<'a> {
    pub(super) select: &'a Select,
    pub(super) columns: Option<&'a [&'a str]>,
    /// The terms of the WHERE, and of each ON that discards the relation's unmatched rows.
    pub(super) conditions: Vec<&'a Expr>,
    alias: Option<&'a str>,
    /// An outer join puts NULLs in the place of a missing row of the relation.
    is_null_extended: bool,
    /// After USING or NATURAL, an unqualified name may have the value of another relation's column.
    has_merged_columns: bool,
}

impl<'a> Mention<'a> {
    /// `position` is 0 for the relation before `joins`. Returns `None` if any row may affect which others are used.
    pub(super) fn new(
        select: &'a Select,
        joins: &'a [Join],
        position: usize,
        factor: &'a TableFactor,
        columns: Option<&'a [&'a str]>,
    ) -> Option<Self> {
        let TableFactor::Table { alias, sample: None, .. } = factor else { return None };
        if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
            return None;
        }
        let mut mention = Self {
            select,
            columns,
            conditions: select.selection.iter().flat_map(|all| terms(all, &BinaryOperator::And)).collect(),
            alias: alias.as_ref().map(|alias| alias.name.value.as_str()),
            is_null_extended: false,
            has_merged_columns: false,
        };
        for (index, join) in joins.iter().enumerate().skip(position.saturating_sub(1)) {
            mention.add_join(&join.join_operator, index + 1 == position)?;
        }
        (columns.is_some() || mention.is_only_source()).then_some(mention)
    }

    fn add_join(&mut self, operator: &'a JoinOperator, is_right_side: bool) -> Option<()> {
        let (constraint, keeps_own_side, keeps_other_side) = match operator {
            JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
                (on, false, false)
            }
            JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (on, !is_right_side, is_right_side),
            JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (on, is_right_side, !is_right_side),
            JoinOperator::FullOuter(on) => (on, true, true),
            _ => return None,
        };
        self.is_null_extended |= keeps_other_side;
        match constraint {
            JoinConstraint::On(on) if !keeps_own_side => {
                self.conditions.extend(terms(on, &BinaryOperator::And))
            }
            JoinConstraint::Using(_) | JoinConstraint::Natural => self.has_merged_columns = true,
            _ => {}
        }
        Some(())
    }

    pub(super) fn is_only_source(&self) -> bool {
        matches!(self.select.from.as_slice(), [from] if from.joins.is_empty())
            && self.select.lateral_views.is_empty()
    }

    /// The conditions that can be applied to the relation alone, with unqualified columns.
    pub(super) fn own_conditions(&self) -> Vec<Expr> {
        let mut own = Vec::new();
        for condition in &self.conditions {
            let mut condition = (*condition).clone();
            let is_own = walk_mut(&mut condition, &mut Unqualifier(self)).is_continue();
            // The NULLs that replace a removed row must fail the condition too.
            if is_own && (!self.is_null_extended || rejects_nulls(&condition)) {
                own.push(condition);
            }
        }
        own
    }

    /// The name of the column, if the expression is certainly a column of the relation.
    pub(super) fn own_column<'e>(&self, expr: &'e Expr) -> Option<&'e Ident> {
        let name = match expr {
            Expr::Identifier(name) if !self.has_merged_columns => name,
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [alias, name] if Some(alias.value.as_str()) == self.alias => name,
                _ => return None,
            },
            _ => return None,
        };
        let is_column = match self.columns {
            // A column takes precedence over an alias of the select list, and over the columns of an enclosing query.
            Some(columns) => columns.contains(&name.value.as_str()),
            None => !aliases::reused(self.select).contains(&name.value.to_lowercase()),
        };
        is_column.then_some(name)
    }
}

/// Removes the qualifiers of columns. Breaks at anything whose value one row of the relation does not determine.
struct Unqualifier<'a>(&'a Mention<'a>);

impl VisitorMut for Unqualifier<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match &*expr {
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                let Some(name) = self.0.own_column(expr).cloned() else { return ControlFlow::Break(()) };
                *expr = Expr::Identifier(name);
                ControlFlow::Continue(())
            }
            Expr::Function(function) if is_volatile(function) || has_wildcard(&function.args) => {
                ControlFlow::Break(())
            }
            Expr::Lambda(_) | Expr::CompoundFieldAccess { .. } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

fn has_wildcard(arguments: &FunctionArguments) -> bool {
    let is_wildcard = |argument: &FunctionArg| {
        matches!(
            argument,
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard | FunctionArgExpr::QualifiedWildcard(_))
        )
    };
    matches!(arguments, FunctionArguments::List(list) if list.args.iter().any(is_wildcard))
}

/// Whether the condition is certainly not true if all its columns are NULL.
fn rejects_nulls(condition: &Expr) -> bool {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let is_column = |expr: &Expr| matches!(expr, Expr::Identifier(_));
    match condition {
        Expr::BinaryOp { op: And, .. } => terms(condition, &And).into_iter().any(rejects_nulls),
        Expr::BinaryOp { op: Or, .. } => terms(condition, &Or).into_iter().all(rejects_nulls),
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
            is_column(left) || is_column(right)
        }
        Expr::InList { expr, negated: false, .. } | Expr::Like { expr, .. } | Expr::IsNotNull(expr) => {
            is_column(expr)
        }
        _ => false,
    }
}

/// The operands of a chain of AND or of OR, without their parentheses.
pub(super) fn terms<'a>(chain: &'a Expr, operator: &BinaryOperator) -> Vec<&'a Expr> {
    let mut found = Vec::new();
    let mut waiting = vec![chain];
    while let Some(expr) = waiting.pop() {
        match expr {
            Expr::BinaryOp { left, op, right } if op == operator => waiting.extend([&**right, &**left]),
            Expr::Nested(inner) => waiting.push(inner),
            term => found.push(term),
        }
    }
    found
}

pub(super) fn render(mut condition: Expr) -> String {
    let _ = walk_mut(&mut condition, &mut QuoteEscaper);
    condition.to_string()
}

struct QuoteEscaper;

impl VisitorMut for QuoteEscaper {
    type Break = ();

    fn pre_visit_value(&mut self, ValueWithSpan { value, .. }: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::SingleQuotedString(text) = value {
            *value = string_literal(text);
        }
        ControlFlow::Continue(())
    }
}
