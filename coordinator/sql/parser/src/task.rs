//! Turns the stored text of a scheduled task into statements to run.

use stevedore_types::Result;

use crate::ast::Statement;
use crate::lexer::tokenize;
use crate::session::Session;
use crate::statement_text;
pub use crate::statement_text::condition_query;
use crate::variables::Variables;

/// Returns the statements of a task's body: a single one, or those in `BEGIN …; … END`.
///
/// # Errors
/// Invalid input, for a text that CREATE TASK would have rejected.
pub fn statements(body: &str) -> Result<Vec<String>> {
    let tokens = tokenize(body).map_err(|failed| failed.error)?;
    Ok(statement_text::body_statements(&tokens)
        .into_iter()
        .map(|piece| statement_text::text_of(body, piece).to_owned())
        .collect())
}

/// Parses a statement of a task to determine its kind. Functions such as `current_user()` get placeholder values.
///
/// # Errors
/// As [`crate::parse`].
pub fn parse(sql: &str) -> Result<Statement> {
    crate::parse_in(sql, &Variables::new(), &Session { user: "", database: "", catalog: "", version: None })
}
