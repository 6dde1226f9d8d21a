//! Warns that an INSERT OVERWRITE of a table from itself keeps the rows, but not their sources.

use stevedore_bind::names::{existing_table, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{RelationRef, RelationTarget, Statement};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};

use crate::core::Engine;

/// Must be called before the statement runs, because it examines the files that the statement replaces.
pub(crate) async fn note(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::Insert(insert) = statement else { return Ok(None) };
    let is_target = |relation: &RelationRef| match &relation.target {
        RelationTarget::Table(name) | RelationTarget::TableAt { table: name, .. } => {
            qualified(handle, name) == qualified(handle, &insert.table)
        }
        _ => false,
    };
    if !insert.overwrite || !insert.source.query().relations.iter().any(is_target) {
        return Ok(None);
    }
    let table = existing_table(&*engine.replica.local(), handle, &insert.table)?;
    let metadata = engine.committer.load(&table.metadata_location).await?;
    if !engine.committer.has_row_sources(&metadata).await? {
        return Ok(None);
    }
    let text = "INSERT OVERWRITE drops the sources of rows, which ends REVERT, ON_CHANGE = REPLACE and VERIFY's counts for the \
                files loaded so far; UPDATE, DELETE and OPTIMIZE TABLE keep them";
    Ok(Some(Note::new(Code::LOST_SOURCES, text)))
}
