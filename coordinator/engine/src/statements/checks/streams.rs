//! Warns about statements whose changes an append-only stream will not show. Names only streams that the user can see.

use stevedore_bind::names::existing_table;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{Change, ObjectRef, Statement};
use stevedore_state::streams::{Stream, streams_on};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};

use crate::core::Engine;

/// Must be called before the statement runs, because it tests the rows and the snapshot that the statement replaces.
pub(super) async fn notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<Note>> {
    let Some(table) = table_with_changed_rows(statement) else { return Ok(Vec::new()) };
    let seen = engine.access.seen(&handle.who).await?;
    let table = existing_table(&*engine.replica.local(), handle, table)?;
    let mut notes = Vec::new();
    for (database, stream) in streams_on(&*seen, table.id)? {
        if stream.append_only && table.num_rows > 0 {
            let may_have_unread_rows = stream.offset != table.snapshot_id;
            let text = describe_stream(&database, &stream, may_have_unread_rows);
            notes.push(Note::new(Code::APPEND_ONLY_STREAM, text));
        }
    }
    Ok(notes)
}

/// For a statement in the definition of a task, since no client receives the notes of its runs.
pub(super) fn notes_for_task(
    seen: &dyn ReadView,
    session: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    let Some(name) = table_with_changed_rows(statement) else { return Ok(Vec::new()) };
    // A missing table has a note of its own.
    let Ok(table) = existing_table(seen, session, name) else { return Ok(Vec::new()) };
    let mut notes = Vec::new();
    for (database, stream) in streams_on(seen, table.id)? {
        if stream.append_only {
            let text = describe_stream(&database, &stream, true);
            notes.push(format!("the task changes rows of '{}', but {text}", name.name));
        }
    }
    Ok(notes)
}

fn describe_stream(database: &str, stream: &Stream, may_have_unread_rows: bool) -> String {
    let mut text = format!(
        "stream '{database}.{}' is append-only: it does not show updates or deletes (APPEND_ONLY = FALSE does)",
        stream.name
    );
    if may_have_unread_rows {
        text.push_str(", and it loses rows that are removed before it is consumed");
    }
    text
}

fn table_with_changed_rows(statement: &Statement) -> Option<&ObjectRef> {
    match statement {
        Statement::Mutation(mutation) => match &mutation.change {
            Change::Merge { clauses, .. } if clauses.iter().all(|clause| clause.action.inserts()) => None,
            _ => Some(&mutation.table),
        },
        Statement::Replace(replace) => Some(&replace.insert.table),
        Statement::Insert(insert) if insert.overwrite => Some(&insert.table),
        Statement::TruncateTable { table } => Some(table),
        _ => None,
    }
}
