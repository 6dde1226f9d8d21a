//! Warns about the views that DROP COLUMN or RENAME COLUMN breaks. Names only views that the user can see.

use std::time::Duration;

use futures::FutureExt;
use stevedore_bind::names::full_name;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::stored_copies::ColumnEdit;
use stevedore_parser::ast::{AnalyzedQuery, ObjectRef, RelationRef, RelationTarget, Statement};
use stevedore_parser::view::select_all;
use stevedore_state::catalog::{self, views};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{ErrorKind, Result};
use tokio::time::{Instant, timeout_at};

use crate::core::Engine;

/// How long a statement may wait for busy workers to plan the views.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn table_losing_column(statement: &Statement) -> Option<&ObjectRef> {
    let (table, edit) = ColumnEdit::of_statement(statement)?;
    edit.removed_name().map(|_| table)
}

/// Must be called after the statement has run, because it plans the views.
pub(super) async fn broken_views(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    let readers = views_reading(engine, handle, &full_name(handle, table)).await?;
    if readers.is_empty() || engine.workers.size(&handle.group()?).await?.0 == 0 {
        return Ok(notes);
    }
    let deadline = Instant::now() + TIMEOUT;
    for (view, query) in readers {
        let Ok(planned) = timeout_at(deadline, engine.query_schema(handle, &query).boxed()).await else {
            break;
        };
        if planned.is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)) {
            let text =
                format!("view '{view}' no longer fits the table; change it with CREATE OR REPLACE VIEW");
            notes.push(Note::new(Code::BROKEN_DEPENDENT, text));
        }
    }
    Ok(notes)
}

/// The views that read a table, directly or through other views, each with its expanded query.
async fn views_reading(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
) -> Result<Vec<(ObjectRef, AnalyzedQuery)>> {
    let seen = engine.access.seen(&handle.who).await?;
    let state = handle.state(&engine.replica).await?;
    let is_table =
        |relation: &RelationRef| matches!(&relation.target, RelationTarget::Table(name) if name == table);
    let mut readers = Vec::new();
    for database in catalog::databases(&*seen)? {
        for view in views::of_database(&*seen, database.id)? {
            let view = ObjectRef { database: Some(database.name.clone()), name: view.name };
            let expanded =
                select_all(view.clone(), &|name| engine.access.query_of_view(&state, handle, name));
            if let Ok(query) = expanded
                && query.relations.iter().any(is_table)
            {
                readers.push((view, query));
            }
        }
    }
    Ok(readers)
}
