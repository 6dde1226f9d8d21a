//! The names of a bulk ingestion are case-sensitive, but SQL stores an unquoted name in lower case. Falls back to the lower-case
//! name where the ingestion would otherwise fail, and reports a new table that differs from another only in case.

use arrow::datatypes::Schema;
use stevedore_bind::names::{existing_database, existing_table, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::catalog;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::schema::special_names::reserved_name_note;
use stevedore_types::{Error, ErrorKind, Result, quote};

use super::ingest::{IngestMode, IngestRequest};
use crate::core::Engine;

/// Returns the request to run, and the note for its job.
pub(super) async fn resolve(
    engine: &Engine,
    handle: &StatementHandle,
    request: &IngestRequest,
) -> Result<(IngestRequest, Option<Note>)> {
    let mut request = request.clone();
    let has_upper_case = |name: &str| name.contains(char::is_uppercase);
    if !has_upper_case(&request.table) && !request.database.as_deref().is_some_and(has_upper_case) {
        return Ok((request, None));
    }
    let seen = engine.access.seen(&handle.who).await?;
    let view = engine.replica.read().await?;
    let is_missing = |error: Error| error.kind() == ErrorKind::NotFound;
    if let Some(database) = &mut request.database
        && existing_database(&*view, database).is_err_and(is_missing)
        && catalog::database(&*seen, &database.to_lowercase())?.is_some()
    {
        *database = database.to_lowercase();
    }
    let table = ObjectRef { database: request.database.clone(), name: request.table.clone() };
    let (database, name) = qualified(handle, &table);
    let folded = name.to_lowercase();
    if catalog::table(&*seen, &database, &folded)?.is_none()
        || !existing_table(&*view, handle, &table).is_err_and(is_missing)
    {
        return Ok((request, None));
    }
    if request.mode == IngestMode::Append {
        request.table = folded;
        return Ok((request, None));
    }
    let text = format!(
        "created table {} beside table '{folded}', which the unquoted name means in SQL; to load that table, pass '{folded}'",
        quote::identifier(&name)
    );
    Ok((request, Some(Note::new(Code::SIMILAR_TABLE, text))))
}

/// The notes for an ingestion that creates its table.
pub(super) fn reserved_name_notes(
    engine: &Engine,
    handle: &StatementHandle,
    request: &IngestRequest,
    schema: &Schema,
) -> Vec<Note> {
    let table = ObjectRef { database: request.database.clone(), name: request.table.clone() };
    let replaces = matches!(request.mode, IngestMode::Replace | IngestMode::ReplaceExisting);
    if !replaces && existing_table(&*engine.replica.local(), handle, &table).is_ok() {
        return Vec::new();
    }
    schema.fields().iter().filter_map(|field| reserved_name_note(&table.in_sql(), field.name())).collect()
}
