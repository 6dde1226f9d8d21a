//! Parses and validates statements of the SQL dialect.
//!
//! The crate contains the lexer, the grammar, the options of every statement, query analysis and rendering for a worker's
//! engine, and the masking of secrets. It takes the text of a statement and returns an [`ast::Statement`], or an error that
//! points into the text and states what was expected. It holds no catalog state and does no I/O; the coordinator binds names to
//! objects. Bad input never causes a panic, because length, nesting and operator chains are limited.

pub mod ast;
pub mod calls;
mod catalog_names;
pub mod catalog_options;
pub mod completion;
pub mod connection;
pub mod definition_text;
mod edition_comment;
pub mod file_references;
mod keywords;
pub mod legacy;
mod lexer;
mod mask;
mod parser;
pub mod pattern;
pub mod placeholders;
mod query;
pub mod quote;
pub mod render;
pub mod script;
pub mod scripting;
pub mod session;
mod statement_text;
pub mod stored_default;
pub mod stored_text;
mod syntax;
pub mod task;
pub mod variables;
pub mod view;

use std::collections::BTreeSet;

pub use ast::Statement;
use catalog_names::Resolver;
pub use mask::mask_row_values;
pub use mask::{
    has_secret, mask_for_job, mask_for_log, mask_for_record, mask_secrets, mask_signatures,
    without_signatures,
};
pub use query::location_use::{RowBounds, row_bounds, subqueries_reading};
pub use query::{ColumnValues, RelationFilter};
use session::Session;
use stevedore_types::Result;
use variables::Variables;

/// The maximum length of a statement.
pub const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// Rejects a statement that is longer than [`MAX_STATEMENT_BYTES`]. For callers that use the text before they parse it.
///
/// # Errors
/// Resource exhausted.
pub fn check_length(sql: &str) -> Result<()> {
    script::check_length(sql.len(), 1, 1)
}

/// Parses one statement; a trailing `;` is allowed.
///
/// # Errors
/// Invalid input with a position; "not supported" for options that are recognised but not implemented.
pub fn parse(sql: &str) -> Result<Statement> {
    parse_with(sql, &Variables::new())
}

/// Parses one statement of a session that has variables.
///
/// # Errors
/// As [`parse`]; not found, for a variable that is not set.
pub fn parse_with(sql: &str, variables: &Variables) -> Result<Statement> {
    Ok(resolved(script::parse_one(sql, variables, None)?, None).0)
}

/// Parses one statement for execution. Functions such as `current_user()` are replaced with their values.
///
/// # Errors
/// As [`parse_with`].
pub fn parse_in(sql: &str, variables: &Variables, session: &Session<'_>) -> Result<Statement> {
    Ok(parse_in_catalog(sql, variables, session, None)?.0)
}

/// Like [`parse_in`], for a session that may be in an external catalog. Also returns the external catalogs that the statement
/// names.
///
/// # Errors
/// As [`parse_with`].
pub fn parse_in_catalog(
    sql: &str,
    variables: &Variables,
    session: &Session<'_>,
    catalog: Option<&str>,
) -> Result<(Statement, BTreeSet<String>)> {
    Ok(resolved(script::parse_one(sql, variables, Some(session))?, catalog))
}

fn resolved(mut statement: Statement, current: Option<&str>) -> (Statement, BTreeSet<String>) {
    let mut resolver = Resolver { current, named: BTreeSet::new() };
    resolver.statement(&mut statement);
    (statement, resolver.named)
}

/// Returns the functions that the dialect rewrites, which workers therefore do not know. The flag marks aggregates.
pub fn own_functions() -> Vec<(&'static str, bool)> {
    query::rewritten_functions().chain(session::function_names().map(|name| (name, false))).collect()
}

/// Parses statements separated by `;`, each with its own text.
///
/// # Errors
/// As [`parse`], with positions in the whole text.
pub fn parse_script(sql: &str) -> Result<Vec<(String, Statement)>> {
    Ok(script::parse_all(sql)?
        .into_iter()
        .map(|(text, statement)| (text, resolved(statement, None).0))
        .collect())
}

/// Parses and normalises a table name, `[[catalog.]database.]name`, from a function argument.
///
/// # Errors
/// Invalid input for anything else.
pub fn parse_table_name(text: &str) -> Result<ast::ObjectRef> {
    let mut name = marked_table_name(text)?;
    Resolver::default().object(&mut name);
    Ok(name)
}

fn marked_table_name(text: &str) -> Result<ast::ObjectRef> {
    let tokens = lexer::tokenize(text).map_err(|e| e.error)?;
    parser::read_object_ref(text, &tokens)
}
