//! The texts that a scheduled task keeps, as what is to be run.

use stevedore_types::Result;

use crate::ast::Statement;
use crate::lexer::tokenize;
use crate::session::Session;
use crate::statement_text;
pub use crate::statement_text::condition_query;
use crate::variables::Variables;

/// The statements of a task's body: one, or those of `BEGIN …; … END`.
///
/// # Errors
/// Invalid input, for a text that CREATE TASK would not have taken.
pub fn statements(body: &str) -> Result<Vec<String>> {
    let tokens = tokenize(body).map_err(|failed| failed.error)?;
    Ok(statement_text::body_statements(&tokens)
        .into_iter()
        .map(|piece| statement_text::text_of(body, piece).to_owned())
        .collect())
}

/// Parses a statement of a task to find out what it is. Functions such as `current_user()` get placeholders.
///
/// # Errors
/// As [`crate::parse`].
pub fn parse(sql: &str) -> Result<Statement> {
    crate::parse_in(sql, &Variables::new(), &Session { user: "", database: "", catalog: "", version: None })
}
