//! Completes errors about a name with what the text of the statement shows.

use stevedore_types::{Error, quote};

use crate::session::handle::StatementHandle;

/// Adds the position of a name in the statement to an error about that name.
pub fn with_name_position(error: Error, handle: &StatementHandle) -> Error {
    let place =
        error.subject().and_then(|name| stevedore_parser::script::position_of_name(&handle.sql, name));
    let error = with_quoting_hint(error, &handle.sql);
    match place {
        Some(place) => error.at(place.line, place.column),
        None => error,
    }
}

/// An unknown column in `name = "Ada"` was probably meant to be a string.
fn with_quoting_hint(error: Error, sql: &str) -> Error {
    let name = error.subject().filter(|_| error.kind() == stevedore_types::ErrorKind::NotFound);
    let Some(spelled) = name.and_then(|name| stevedore_parser::script::double_quoted_operand(sql, name))
    else {
        return error;
    };
    let more = error.hint_text().map(|hint| format!("; {hint}")).unwrap_or_default();
    error.hint(format!("double quotes enclose names: for a string, write {}{more}", quote::literal(&spelled)))
}
