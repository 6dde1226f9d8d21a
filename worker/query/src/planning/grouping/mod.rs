//! Plans grouping, windows and ordering.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_compute::functions::aggregates;
use stevedore_types::Result;

use super::group_by_all;

/// Rewrites a statement whose names are resolved.
pub(crate) fn prepare(
    statement: &mut Statement,
    state: &mut SessionState,
    _: &HashMap<String, String>,
) -> Result<()> {
    group_by_all::expand(statement, &|name| state.aggregate_functions().contains_key(name));
    Ok(())
}

/// Adds the dialect's aggregates to a session.
pub(crate) fn configure(mut session: SessionStateBuilder) -> SessionStateBuilder {
    session.aggregate_functions().get_or_insert_default().extend(aggregates::all().into_iter().map(Arc::new));
    session
}
