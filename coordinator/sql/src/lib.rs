//! The SQL of the dialect: text in, checked statements out.
//!
//! Owns: tokens and string literals, the grammar, the options of every statement, the analysis of
//! queries and their rendering for a worker's engine, the masking of secrets in texts.
//! Comes in: the text of a statement. Goes out: a [`ast::Statement`], or an error that points into the
//! text and says what was expected. Holds no catalog state and does no I/O: names are bound to objects
//! by the coordinator. Bad input never panics: length, nesting and chains are limited.

pub mod ast;
mod compat;
pub mod completion;
pub mod connection;
mod lexer;
mod mask;
mod parser;
pub mod pattern;
pub mod placeholders;
mod query;
pub mod render;
pub mod script;
pub mod session;
mod statement_text;
mod syntax;
pub mod task;
pub mod variables;
pub mod view;

pub use ast::Statement;
pub use mask::{has_secret, mask_for_job, mask_for_record, mask_secrets, mask_signatures};
pub use query::ScanFilter;
use session::Session;
use stevedore_types::Result;
use variables::Variables;

/// The longest statement, in bytes.
pub const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// Refuses a statement that is longer than [`MAX_STATEMENT_BYTES`], for callers that use its text before they parse it.
///
/// # Errors
/// Resource exhausted.
pub fn check_length(sql: &str) -> Result<()> {
    script::check_length(sql.len(), 1, 1)
}

/// Parses one statement; a trailing `;` is allowed.
///
/// # Errors
/// Invalid input with a position; «not supported» for options that are recognised but not built.
pub fn parse(sql: &str) -> Result<Statement> {
    parse_with(sql, &Variables::new())
}

/// Parses one statement of a session that has variables.
///
/// # Errors
/// As [`parse`]; not found, for a variable that is not set.
pub fn parse_with(sql: &str, variables: &Variables) -> Result<Statement> {
    script::parse_one(sql, variables, None)
}

/// Parses one statement that is to run: functions such as `current_user()` get their values.
///
/// # Errors
/// As [`parse_with`].
pub fn parse_in(sql: &str, variables: &Variables, session: &Session<'_>) -> Result<Statement> {
    script::parse_one(sql, variables, Some(session))
}

/// The functions that the dialect rewrites, so that no worker knows their names. Each comes with whether it is an aggregate.
pub fn own_functions() -> Vec<(&'static str, bool)> {
    query::rewritten_functions().chain(session::function_names().map(|name| (name, false))).collect()
}

/// Parses statements separated by `;`, each with its own text.
///
/// # Errors
/// As [`parse`], with positions in the whole text.
pub fn parse_script(sql: &str) -> Result<Vec<(String, Statement)>> {
    script::parse_all(sql)
}

/// Reads the name of a table from the argument of a function: `[database.]name`, normalised.
///
/// # Errors
/// Invalid input for anything else.
pub fn parse_table_name(text: &str) -> Result<ast::ObjectRef> {
    let tokens = lexer::tokenize(text).map_err(|e| e.error)?;
    parser::read_object_ref(text, &tokens)
}
