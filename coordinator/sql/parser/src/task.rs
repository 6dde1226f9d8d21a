//! Turns the stored text of a scheduled task into statements to run.

use stevedore_types::Result;

use crate::ast::{ObjectRef, RelationTarget, Statement};
use crate::session::Session;
pub use crate::statement_text::condition_query;
use crate::variables::Variables;

/// Returns the statements of a task's body: a single one, or those in `BEGIN …; … END`.
///
/// # Errors
/// Invalid input, for a text that CREATE TASK would have rejected.
pub fn statements(body: &str) -> Result<Vec<String>> {
    Ok(crate::scripting::statements(&crate::scripting::compile(body, &[])?))
}

/// Parses a statement of a task to determine its kind. Functions such as `current_user()` get placeholder values.
///
/// # Errors
/// As [`crate::parse`].
pub fn parse(sql: &str) -> Result<Statement> {
    crate::parse_in(sql, &Variables::new(), &Session { user: "", database: "", catalog: "", version: None })
}

/// Whether a body is more than a list of ordinary statements.
pub fn is_procedural(body: &str) -> bool {
    crate::scripting::compile(body, &[]).is_ok_and(|script| script.is_procedural)
}

/// The streams whose status a WHEN condition tests.
pub fn trigger_streams(condition: &str) -> Vec<ObjectRef> {
    let Ok(Statement::Query(query)) = parse(&condition_query(condition)) else { return Vec::new() };
    let streams = query.relations.iter().filter_map(|relation| match &relation.target {
        RelationTarget::Function(function) if function.name == "stream_status" => {
            crate::parse_table_name(function.arguments.first()?.1.text()?).ok()
        }
        _ => None,
    });
    streams.collect()
}
