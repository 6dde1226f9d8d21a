//! Decides which names in the SELECT of a COPY refer to its aliases: those that cannot be columns of the file.

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_query::planning::aliases::expand_in_transform;
use stevedore_query::scans::hive_partitions::is_same_name;
use stevedore_types::Result;
use stevedore_types::file_format::MissingFieldAs;

use super::TransformRequest;
use super::sources::may_be_named;

pub(super) fn expand(
    statement: &mut Statement,
    request: &TransformRequest<'_>,
    state: &SessionState,
) -> Result<()> {
    // If files may lack columns, any name can be one.
    let is_open = !request.format.is_positional() && request.format.missing_field_as != MissingFieldAs::Error;
    let is_column = |name: &str| {
        let mut columns = request.source_columns.iter().map(|(name, _)| name).chain(&request.folders.names);
        is_open || !may_be_named(name) || columns.any(|column| is_same_name(column, name))
    };
    expand_in_transform(statement, &is_column, state)
}
