//! Decides which names in the SELECT of a COPY refer to its aliases: those that cannot be columns of the file.

use std::collections::HashSet;

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_query::planning::aliases::{expand_in_transform, operands_of_transform};
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::{Error, Result};

use super::TransformRequest;
use super::sources::may_be_named;

pub(super) fn expand(
    statement: &mut Statement,
    request: &TransformRequest<'_>,
    state: &SessionState,
) -> Result<()> {
    let columns = request.source_columns.iter().map(|(name, _)| name).chain(&request.folders.names);
    let columns: HashSet<String> = columns.map(|name| name.to_lowercase()).collect();
    let is_column = |name: &str| !may_be_named(name) || columns.contains(&name.to_lowercase());
    if request.format.is_positional() || request.format.missing_field_as == MissingFieldAs::Error {
        return expand_in_transform(statement, &is_column, state);
    }
    // If files may lack columns, any name can be one.
    match operands_of_transform(statement).into_iter().find(|alias| !is_column(alias)) {
        Some(alias) => Err(Error::invalid(format!(
            "'{alias}' is ambiguous: it is an alias and, under MISSING_FIELD_AS, a field that the file lacks"
        ))
        .hint("repeat the expression, or rename the alias to read the field")),
        None => Ok(()),
    }
}
