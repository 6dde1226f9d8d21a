//! Analyses the condition of a CHECK constraint or of DELETE WHEN. Workers reject the functions that are not deterministic,
//! since they know them all.

use std::collections::HashMap;
use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Query, Visitor};
use stevedore_types::schema::checks::{Check, CheckColumn, Piece};
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::prepare::prepare;
use super::rewrite::Rewriter;
use super::transform::describe_non_scalar;
use super::{at_start, parse_with};
use crate::lexer::{Tok, Token, tokenize};
use crate::session;

/// Returns an unnamed constraint. `written` is the part of `text` that the tokens cover.
pub(crate) fn analyze_check(clause: &str, text: &str, tokens: &[Token], written: &str) -> Result<Check> {
    let refuse = |what: &str| {
        let error = Error::invalid(format!("{clause} contains {what}"))
            .hint("use the columns of one row, constants and deterministic functions");
        Err(at_start(error, tokens))
    };
    // In `tokens`, variables and session functions have been replaced with their values.
    if let Some(what) = session_input(&tokenize(written).map_err(|e| e.error)?) {
        return refuse(&what);
    }
    let prepared = prepare(text, tokens)?;
    let mut expr = parse_with(text, tokens, &prepared, |parser| parser.parse_expr())?;
    if let ControlFlow::Break(what) = walk(&expr, &mut OtherRows) {
        return refuse(&what);
    }
    let mut rewriter = Rewriter::new(prepared);
    rewriter.references = Some(HashMap::new());
    rewriter.run(&mut expr)?;
    let check = with_text(expr.to_string(), text, tokens, &rewriter.references.unwrap_or_default());
    if check.columns.is_empty() { refuse("no column") } else { Ok(check) }
}

fn session_input(tokens: &[Token]) -> Option<String> {
    tokens.iter().enumerate().find_map(|(index, token)| match &token.tok {
        Tok::Variable(name) => Some(format!("the variable ${name}")),
        Tok::Param | Tok::Dollar(_) => Some("a parameter".to_owned()),
        Tok::Word(word) if tokens.get(index + 1).is_some_and(|next| next.is_sym("(")) => {
            let mut names = session::function_names().chain(["version", "identifier"]);
            names.any(|name| token.is_word(name)).then(|| format!("{word}(), which depends on the session"))
        }
        _ => None,
    })
}

/// Splits the text at its column names, and drops comments.
fn with_text(sql: String, text: &str, tokens: &[Token], references: &HashMap<(u32, u32), String>) -> Check {
    let mut check = Check { sql, ..Check::default() };
    let (mut indexes, mut plain, mut end) = (HashMap::new(), String::new(), usize::MAX);
    for token in tokens {
        if std::mem::replace(&mut end, token.end) < token.start {
            plain.push(' ');
        }
        let written = text.get(token.start..token.end).unwrap_or_default();
        let Some(name) = references.get(&(token.line, token.column)) else {
            plain.push_str(written);
            continue;
        };
        let index = *indexes.entry(name).or_insert_with(|| {
            check.columns.push(CheckColumn { id: 0, name: name.clone() });
            check.columns.len() - 1
        });
        check
            .text
            .extend([Piece::Text(std::mem::take(&mut plain)), Piece::Column(index, written.to_owned())]);
    }
    check.text.push(Piece::Text(plain));
    check
}

/// Finds what reads or produces other rows.
struct OtherRows;

impl Visitor for OtherRows {
    type Break = String;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<String> {
        ControlFlow::Break("a subquery".to_owned())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        describe_non_scalar(function)
            .map_or(ControlFlow::Continue(()), |what| ControlFlow::Break(format!("the {what}")))
    }
}
