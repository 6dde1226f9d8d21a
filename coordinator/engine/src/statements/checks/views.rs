//! Warns about the views that a dropped, renamed or converted column breaks. Names only views that the user can see.

use std::time::Duration;

use futures::FutureExt;
use stevedore_bind::names::full_name;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::stored_copies::ColumnEdit;
use stevedore_jobs::keyed::type_change::refresh_followers;
use stevedore_parser::ast::{
    AnalyzedQuery, ConstraintChange, ObjectRef, RelationRef, RelationTarget, Statement,
};
use stevedore_parser::view::select_all;
use stevedore_state::catalog::{self, views};
use stevedore_state::keyed;
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::TableId;
use stevedore_types::{ErrorKind, Result};
use tokio::time::{Instant, timeout, timeout_at};

use crate::core::Engine;

/// How long a statement may wait for busy workers to plan the views.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The table in which a column loses its name or its type.
pub(super) fn table_losing_column(statement: &Statement) -> Option<&ObjectRef> {
    let (table, changes) = match statement {
        Statement::AlterTableModifyColumns { table, changes, .. } => (table, changes),
        Statement::AlterTableConstraints { table, change, .. } => {
            let ConstraintChange::ModifyColumns { changes, .. } = &**change else { return None };
            (table, changes)
        }
        _ => {
            let (table, edit) = ColumnEdit::of_statement(statement)?;
            return edit.removed_name().map(|_| table);
        }
    };
    changes.iter().any(|change| change.ty.is_some()).then_some(table)
}

/// Must be called after the statement has run, because it plans the views.
pub(super) async fn broken_views(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    let table = full_name(handle, table);
    let mut readers = views_reading(engine, handle, std::slice::from_ref(&table)).await?;
    let (id, followers) = keyed_followers(&*engine.replica.local(), &table)?.unzip();
    let mut of_followers = views_reading(engine, handle, &followers.unwrap_or_default()).await?;
    of_followers.retain(|(view, _)| readers.iter().all(|(known, _)| known != view));
    if (readers.is_empty() && of_followers.is_empty()) || engine.workers.size(&handle.group()?).await?.0 == 0
    {
        return Ok(notes);
    }
    // A keyed table gets the new columns with its next refresh.
    if let Some(id) = id.filter(|_| !of_followers.is_empty()) {
        match timeout(TIMEOUT, refresh_followers(&engine.context(), id).boxed()).await {
            Ok(Ok(())) => readers.append(&mut of_followers),
            _ => {
                tracing::info!(%table, "the views of a keyed table were not checked, because it is not current")
            }
        }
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

/// The id of a table of this catalog, and the names of the keyed tables that follow it.
fn keyed_followers(state: &dyn ReadView, name: &ObjectRef) -> Result<Option<(TableId, Vec<ObjectRef>)>> {
    let database = name.database.as_deref().unwrap_or_default();
    let Some(table) = catalog::table(state, database, &name.name)? else { return Ok(None) };
    let mut followers = Vec::new();
    for follower in keyed::keyed_tables_of(state, table.id)? {
        followers.push(stevedore_parser::parse_table_name(&keyed::sql_name(state, follower.table)?)?);
    }
    Ok(Some((table.id, followers)))
}

/// The views that read one of the tables, directly or through other views, each with its expanded query.
async fn views_reading(
    engine: &Engine,
    handle: &StatementHandle,
    tables: &[ObjectRef],
) -> Result<Vec<(ObjectRef, AnalyzedQuery)>> {
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let seen = engine.access.seen(&handle.who).await?;
    let state = handle.state(&engine.replica).await?;
    let is_table = |relation: &RelationRef| matches!(&relation.target, RelationTarget::Table(name) if tables.contains(name));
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
