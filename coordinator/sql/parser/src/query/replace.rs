//! Analyses the parts of REPLACE INTO that an INSERT lacks.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Query, Value, Visitor};
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::prepare::prepare;
use super::repeatable::{is_repeatable_source, is_volatile};
use super::rewrite::Rewriter;
use super::transform::describe_non_scalar;
use super::{at_start, parse_query, parse_with, rewrite};
use crate::lexer::Token;

/// Whether a query returns the same rows on every read.
pub(crate) fn is_repeatable(text: &str, tokens: &[Token]) -> Result<bool> {
    let prepared = prepare(text, tokens)?;
    let (query, _) = rewrite(parse_query(text, tokens, &prepared)?, prepared)?;
    Ok(is_repeatable_source(&query))
}

/// Returns the rendered condition of DELETE WHEN, and the columns that it reads, in lower case.
pub(crate) fn analyze_delete_when(text: &str, tokens: &[Token]) -> Result<(String, Vec<String>)> {
    let prepared = prepare(text, tokens)?;
    let mut condition = parse_with(text, tokens, &prepared, |parser| parser.parse_expr())?;
    if let ControlFlow::Break(what) = walk(&condition, &mut Unsupported) {
        let error = Error::not_supported(format!("{what} in DELETE WHEN"))
            .hint("compute it as a column of the source");
        return Err(at_start(error, tokens));
    }
    let mut rewriter = Rewriter::new(prepared);
    rewriter.run(&mut condition)?;
    rewriter.assign_positions()?;
    Ok((condition.to_string(), rewriter.columns.iter().map(|name| name.to_lowercase()).collect()))
}

/// Breaks at anything whose value does not follow from one row.
struct Unsupported;

impl Visitor for Unsupported {
    type Break = String;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<String> {
        ControlFlow::Break("a subquery".to_owned())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        let found = match expr {
            Expr::Function(function) if is_volatile(function) => Some(format!("{}()", function.name)),
            Expr::Function(function) => describe_non_scalar(function),
            Expr::Value(value) if matches!(value.value, Value::Placeholder(_)) => {
                Some("a parameter".to_owned())
            }
            _ => None,
        };
        found.map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}
