//! Query analysis: finds the relations that a query reads and renders the SQL that a worker runs.
//!
//! Takes the tokens of a query, a COPY INTO transform, VALUES or a DEFAULT, and returns an [`AnalyzedQuery`] or a similar type.
//! The `sqlparser` syntax tree never leaves this module. Errors have positions in the user's text and never contain generated
//! names.

mod aliases;
mod check;
mod dialect;
mod flatten;
mod from_first;
mod item_facts;
pub(crate) mod location_use;
mod mutation;
mod names;
mod numbers;
mod partition_path;
mod prepare;
mod repeatable;
mod replace;
mod rewrite;
mod row_by_row;
mod scan_filter;
mod suffix;
mod table_functions;
mod transform;
mod values;

use std::panic::{AssertUnwindSafe, catch_unwind};

pub(crate) use check::analyze_check;
use dialect::QueryDialect;
pub(crate) use mutation::{Item, Pieces, TARGET, analyze_mutation};
use prepare::{Prepared, prepare};
pub(crate) use replace::{analyze_delete_when, is_repeatable};
use rewrite::Rewriter;
pub(crate) use rewrite::relations::OWN_FUNCTIONS;
pub(crate) use rewrite::rewritten_functions;
use row_by_row::is_row_by_row;
pub use scan_filter::{ColumnValues, RelationFilter};
use sqlparser::ast::{Expr, Query, SetExpr, Visitor};
use sqlparser::parser::{Parser as LibParser, ParserError};
use sqlparser::tokenizer::Token as LibToken;
use stevedore_types::{Error, Result};
use stevedore_walk::walk;
pub(crate) use suffix::{inside, time_travel};
pub(crate) use transform::analyze_transform;

use crate::ast::AnalyzedQuery;
use crate::lexer::{Tok, Token};
use crate::syntax::describe_token;

/// The maximum nesting depth of queries and expressions. This is the library's default. Its parser backtracks at each level, so
/// a higher limit would let short texts take a long time.
const MAX_NESTING: usize = 50;

/// Analyses a SELECT, with its CTEs, set operations and ORDER BY, or VALUES.
pub(crate) fn analyze_statement(text: &str, tokens: &[Token]) -> Result<AnalyzedQuery> {
    analyze_with(text, tokens, |_| {})
}

/// Analyses the query of an unload, whose last column is the path of a row's partition.
pub(crate) fn analyze_partitioned(text: &str, tokens: &[Token]) -> Result<AnalyzedQuery> {
    analyze_with(text, tokens, partition_path::escape_values)
}

fn analyze_with(text: &str, tokens: &[Token], edit: fn(&mut Query)) -> Result<AnalyzedQuery> {
    let tokens = &*from_first::with_select(tokens);
    let prepared = prepare(text, tokens)?;
    let mut query = parse_query(text, tokens, &prepared)?;
    let is_row_by_row = is_row_by_row(&query);
    edit(&mut query);
    names::number_repeats(&mut query);
    names::name_outputs(&mut query, &prepared.items);
    let (query, rewriter) = rewrite(query, prepared)?;
    Ok(AnalyzedQuery { is_row_by_row, ..finish(&query, rewriter) })
}

/// Analyses the query of a view, which will be embedded in other queries. Also returns whether it yields the same rows every
/// time.
pub(crate) fn analyze_view(text: &str, tokens: &[Token]) -> Result<(AnalyzedQuery, bool)> {
    let tokens = &*from_first::with_select(tokens);
    let prepared = Prepared { is_view: true, ..prepare(text, tokens)? };
    let mut query = parse_query(text, tokens, &prepared)?;
    names::number_repeats(&mut query);
    names::name_outputs_in_lower_case(&mut query, &prepared.items);
    let (query, rewriter) = rewrite(query, prepared)?;
    Ok((finish(&query, rewriter), repeatable::is_repeatable_source(&query)))
}

/// Analyses the VALUES of an INSERT, including the width and the number of its rows.
pub(crate) fn analyze_values(text: &str, tokens: &[Token]) -> Result<AnalyzedValues> {
    for (i, token) in tokens.iter().enumerate() {
        let before = i.checked_sub(1).and_then(|i| tokens.get(i));
        let after = tokens.get(i + 1);
        if token.is_word("DEFAULT")
            && before.is_some_and(|t| t.is_sym("(") || t.is_sym(","))
            && after.is_some_and(|t| t.is_sym(")") || t.is_sym(","))
        {
            return Err(Error::not_supported_yet("DEFAULT inside VALUES")
                .hint("omit the column from the column list: INSERT INTO t (a, b) VALUES …")
                .at(token.line, token.column));
        }
    }
    let prepared = prepare(text, tokens)?;
    let query = parse_query(text, tokens, &prepared)?;
    let mut places = vec![None; prepared.parameters];
    let (width, rows) = match query.body.as_ref() {
        SetExpr::Values(values) => {
            for (position, value) in values.rows.iter().flat_map(|row| row.iter().enumerate()) {
                if let Some(parameter) = parameter_of(value).and_then(|number| places.get_mut(number - 1)) {
                    *parameter = Some(position);
                }
            }
            let width = values.rows.first().map_or(0, |row| row.len());
            if let Some((number, row)) = values.rows.iter().enumerate().find(|(_, row)| row.len() != width) {
                let error = Error::invalid(format!(
                    "row {} of VALUES has {} values, the first row has {width}",
                    number + 1,
                    row.len()
                ));
                return Err(at_start(error, tokens));
            }
            if width == 0 {
                return Err(at_start(Error::invalid("a row of VALUES is empty"), tokens));
            }
            (width, values.rows.len())
        }
        _ => return Err(at_start(Error::invalid("expected only VALUES (…), …"), tokens)),
    };
    let (query, rewriter) = rewrite(query, prepared)?;
    Ok(AnalyzedValues { query: finish(&query, rewriter), width, rows, places })
}

/// VALUES of an INSERT.
pub(crate) struct AnalyzedValues {
    pub(crate) query: AnalyzedQuery,
    pub(crate) width: usize,
    pub(crate) rows: usize,
    pub(crate) places: Vec<Option<usize>>,
}

/// Returns the 1-based parameter number if the value is a bare parameter.
fn parameter_of(value: &Expr) -> Option<usize> {
    match value {
        Expr::Value(value) => match &value.value {
            sqlparser::ast::Value::Placeholder(name) => name.strip_prefix('$')?.parse().ok(),
            _ => None,
        },
        _ => None,
    }
    .filter(|number| *number > 0)
}

/// Renders the expression of a DEFAULT.
pub(crate) fn render_default(text: &str, tokens: &[Token], column: &str) -> Result<String> {
    render_constant(text, tokens, &format!("the DEFAULT of column '{column}'"))
}

/// Renders an expression that reads nothing: constants, functions of constants, arithmetic.
fn render_constant(text: &str, tokens: &[Token], subject: &str) -> Result<String> {
    let wrong = |what: &str| {
        let error = Error::invalid(format!("{subject} contains {what}"))
            .hint("use only constants, and functions and arithmetic on constants, as in now() or 1 + 1");
        Err(at_start(error, tokens))
    };
    let prepared = prepare(text, tokens)?;
    if prepared.parameters > 0 {
        return wrong("a parameter");
    }
    if let Some(name) = crate::session::function_names().find(|name| {
        tokens.windows(2).any(|pair| matches!(pair, [word, open] if word.is_word(name) && open.is_sym("(")))
    }) {
        return wrong(&format!("{name}(), which depends on the session"));
    }
    let expr = parse_with(text, tokens, &prepared, |parser| parser.parse_expr())?;
    if let Some(what) = read_by(&expr) {
        return wrong(&what);
    }
    let mut rewriter = Rewriter::new(prepared);
    let mut expr = expr;
    rewriter.run(&mut expr)?;
    Ok(expr.to_string())
}

/// Describes what makes an expression non-constant, if anything does.
fn read_by(expr: &sqlparser::ast::Expr) -> Option<String> {
    let mut finder = ConstantCheck { found: None };
    let _ = walk(expr, &mut finder);
    finder.found
}

struct ConstantCheck {
    found: Option<String>,
}

impl Visitor for ConstantCheck {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> std::ops::ControlFlow<()> {
        self.found = Some("a subquery".into());
        std::ops::ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> std::ops::ControlFlow<()> {
        let found = match expr {
            Expr::Identifier(ident) => format!("the column '{}'", ident.value),
            Expr::CompoundIdentifier(parts) => {
                let parts: Vec<&str> = parts.iter().map(|part| part.value.as_str()).collect();
                format!("the column '{}'", parts.join("."))
            }
            Expr::Function(function) => match transform::describe_non_scalar(function) {
                Some(what) => format!("the {what}"),
                None => return std::ops::ControlFlow::Continue(()),
            },
            Expr::Value(value) if matches!(value.value, sqlparser::ast::Value::Placeholder(_)) => {
                "a parameter".to_owned()
            }
            _ => return std::ops::ControlFlow::Continue(()),
        };
        self.found = Some(found);
        std::ops::ControlFlow::Break(())
    }
}

fn at_start(error: Error, tokens: &[Token]) -> Error {
    match tokens.first() {
        Some(token) => error.at(token.line, token.column),
        None => error,
    }
}

fn rewrite(mut query: Box<Query>, prepared: Prepared) -> Result<(Box<Query>, Rewriter)> {
    let mut rewriter = Rewriter::new(prepared);
    rewriter.collect_names(&query);
    rewriter.run(query.as_mut())?;
    rewriter.assign_positions()?;
    rewriter.check_suffixes()?;
    Ok((query, rewriter))
}

fn finish(query: &Query, rewriter: Rewriter) -> AnalyzedQuery {
    AnalyzedQuery {
        sql: query.to_string(),
        is_constant: rewriter.relations.is_empty() && !rewriter.reads_elsewhere,
        is_row_by_row: false,
        parameters: rewriter.parameters,
        relations: rewriter.relations,
    }
}

fn parse_query(text: &str, tokens: &[Token], prepared: &Prepared) -> Result<Box<Query>> {
    parse_with(text, tokens, prepared, |parser| parser.parse_query())
}

/// Runs the library's parser over all of the prepared tokens.
fn parse_with<T>(
    text: &str,
    tokens: &[Token],
    prepared: &Prepared,
    parse: impl FnOnce(&mut LibParser<'_>) -> std::result::Result<T, ParserError>,
) -> Result<T> {
    let dialect = QueryDialect::new(tokens.len());
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut parser = LibParser::new(&dialect)
            .with_recursion_limit(MAX_NESTING)
            .with_tokens_with_locations(prepared.tokens.clone());
        let parsed = parse(&mut parser)?;
        let next = parser.peek_token();
        if next.token != LibToken::EOF {
            return parser.expected("the end of the query", next);
        }
        Ok(parsed)
    }));
    match outcome {
        Ok(Ok(parsed)) => Ok(parsed),
        Ok(Err(_)) if dialect.is_exhausted() => {
            let error = Error::invalid("syntax error in a nested part of the query")
                .hint("check that each parenthesis, CASE and CAST is complete");
            Err(at_start(error, tokens))
        }
        Ok(Err(error)) => Err(user_error(text, tokens, prepared, &error)),
        Err(_) => Err(at_start(Error::internal("the query parser failed on this text"), tokens)),
    }
}

/// Converts the library's error to our wording. The position and the "found" token come from the user's text.
fn user_error(text: &str, tokens: &[Token], prepared: &Prepared, error: &ParserError) -> Error {
    let message = match error {
        ParserError::RecursionLimitExceeded => {
            let error =
                Error::exhausted(format!("the statement is nested more than {MAX_NESTING} levels deep"));
            return at_start(error, tokens);
        }
        ParserError::TokenizerError(message) | ParserError::ParserError(message) => message,
    };
    let (message, position) = match message.rsplit_once(" at Line: ") {
        Some((message, position)) => (message, parse_position(position)),
        None => (message.as_str(), None),
    };
    let known = position.and_then(|(line, column)| {
        prepared.places.iter().find(|(l, c, _)| (*l, *c) == (line, column)).map(|(_, _, range)| range.clone())
    });
    let expected = message.strip_prefix("Expected: ").and_then(|rest| rest.split(", found: ").next());
    let what = match (expected, &known) {
        (Some(expected), Some(range)) => {
            let token = tokens.iter().find(|token| token.start == range.start);
            let found =
                token.map_or_else(|| "something else".to_owned(), |token| describe_token(token, text));
            format!("expected {expected}, found {found}")
        }
        (Some(expected), None) => format!("expected {expected}, found the end of the statement"),
        (None, _) => {
            let mut characters = message.chars();
            match characters.next() {
                Some(first) => first.to_lowercase().collect::<String>() + characters.as_str(),
                None => "syntax error in the query".to_owned(),
            }
        }
    };
    let what = if prepare::mentions_generated(&what) { "syntax error in the query".to_owned() } else { what };
    let error = Error::invalid(what);
    match (position, tokens.last()) {
        (Some((line, column)), _) if line > 0 => {
            error.at(u32::try_from(line).unwrap_or(u32::MAX), u32::try_from(column).unwrap_or(u32::MAX))
        }
        (_, Some(last)) => {
            let width = match &last.tok {
                Tok::Str(_) => 1,
                _ => text.get(last.start..last.end).map_or(0, |t| t.chars().count()),
            };
            error.at(last.line, last.column.saturating_add(width as u32))
        }
        (_, None) => error.at(1, 1),
    }
}

/// `<line>, Column: <column>`.
fn parse_position(text: &str) -> Option<(u64, u64)> {
    let (line, column) = text.split_once(", Column: ")?;
    Some((line.trim().parse().ok()?, column.trim().parse().ok()?))
}
