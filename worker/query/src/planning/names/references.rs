//! Visits the column references of one query level.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{Expr, Query, VisitMut, VisitorMut};
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::mentioned;

pub(crate) enum Node<'a> {
    /// A name, with or without a table.
    Reference {
        expr: &'a mut Expr,
        is_aggregated: bool,
    },
    Subquery(&'a mut Query, Consumer),
    Aggregate,
}

/// The expression that reads the rows of a subquery.
#[derive(Clone, Default)]
pub(crate) enum Consumer {
    /// It reads their values.
    #[default]
    Other,
    /// It ignores the select list.
    Exists,
    /// IN, ANY or ALL, with the column names in the operand.
    Comparison(BTreeSet<String>),
}

impl Consumer {
    fn of(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Exists { .. } => Some(Self::Exists),
            Expr::InSubquery { expr: operand, .. }
            | Expr::AnyOp { left: operand, .. }
            | Expr::AllOp { left: operand, .. } => Some(Self::Comparison(mentioned(operand))),
            _ => None,
        }
    }
}

/// The qualifier and the name of a reference to a column.
pub(super) fn table_and_column(reference: &Expr) -> Option<(Option<&str>, &str)> {
    match reference {
        Expr::Identifier(name) => Some((None, &name.value)),
        Expr::CompoundIdentifier(parts) if parts.len() == 2 => Some((Some(&parts[0].value), &parts[1].value)),
        _ => None,
    }
}

/// Visits neither the inside of a subquery, nor the expression that replaces a reference.
pub(crate) fn visit_nodes(
    part: &mut impl VisitMut,
    state: &SessionState,
    visit: &mut dyn FnMut(Node<'_>) -> Result<()>,
) -> Result<()> {
    walk_mut(part, &mut Nodes { state, visit, subqueries: 0, aggregates: 0, consumers: Vec::new() })
        .break_value()
        .map_or(Ok(()), Err)
}

struct Nodes<'a> {
    state: &'a SessionState,
    visit: &'a mut dyn FnMut(Node<'_>) -> Result<()>,
    /// The numbers of subqueries and aggregates that enclose the current expression.
    subqueries: usize,
    aggregates: usize,
    /// Those that enclose the current expression, outside of subqueries.
    consumers: Vec<Consumer>,
}

impl Nodes<'_> {
    fn report(&mut self, node: Node<'_>) -> ControlFlow<Error> {
        let visited = if self.subqueries == 0 { (self.visit)(node) } else { Ok(()) };
        visited.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn is_aggregate(&self, expr: &Expr) -> bool {
        let Expr::Function(call) = expr else { return false };
        // An aggregate in a subquery belongs to that query.
        self.subqueries == 0
            && call.over.is_none()
            && self.state.aggregate_functions().contains_key(&call.name.to_string().to_lowercase())
    }
}

impl VisitorMut for Nodes<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.subqueries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.subqueries -= 1;
        if self.subqueries > 0 {
            return ControlFlow::Continue(());
        }
        let consumer = self.consumers.last().cloned().unwrap_or_default();
        self.report(Node::Subquery(query, consumer))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.aggregates += usize::from(self.is_aggregate(expr));
        if self.subqueries == 0 {
            self.consumers.extend(Consumer::of(expr));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                self.report(Node::Reference { expr, is_aggregated: self.aggregates > 0 })
            }
            Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::AnyOp { .. } | Expr::AllOp { .. }
                if self.subqueries == 0 =>
            {
                self.consumers.pop();
                ControlFlow::Continue(())
            }
            _ if self.is_aggregate(expr) => {
                self.aggregates -= 1;
                self.report(Node::Aggregate)
            }
            _ => ControlFlow::Continue(()),
        }
    }
}
