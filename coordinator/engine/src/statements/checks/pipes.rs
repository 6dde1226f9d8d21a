//! Warns about statements that affect a pipe in a way that their user may not expect. Names only pipes that the user can see.
//! Refuses those that would make a pipe or task fill the wrong columns.

use stevedore_bind::names::{existing_table, full_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::positions::Positions;
use stevedore_definitions::stored_copies::{ColumnEdit, expressions_without_column_list, stored_copies};
use stevedore_jobs::planner::source_ledger::SourceLedger;
use stevedore_parser::ast::{CreateMode, CreatePipe, ObjectRef, PipeOption, PipeStatement, Statement};
use stevedore_pipes::adoption;
use stevedore_pipes::bound::BoundPipe;
use stevedore_state::accounts::Seen;
use stevedore_state::pipes::{self, Pipe, Scope};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Result, quote};

use crate::core::Engine;
use crate::statements::copy::for_pipe::{bind_pipe, bind_pipe_copy, format_of_copy};

pub(super) async fn notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    match statement {
        Statement::Pipe(PipeStatement::Create(create)) => of_new_pipe(engine, handle, create).await,
        Statement::TruncateTable { table } => of_truncate(engine, handle, table).await,
        Statement::AlterTableAddColumn { table, column, .. } => {
            of_new_column(engine, handle, table, &column.name).await
        }
        _ => Ok(Vec::new()),
    }
}

/// Must be called before the statement runs, because it applies only to a pipe that does not exist yet.
pub(super) async fn unknown_rows(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::Pipe(PipeStatement::Create(create)) = statement.without_or_alter() else {
        return Ok(None);
    };
    let exists = visible_pipes(engine, handle).await?.iter().any(|pipe| pipe.name == create.name);
    if exists || create.options.contains(&PipeOption::StartWith { only_new_files: true }) {
        return Ok(None);
    }
    let new = bind_new_pipe(engine, handle, create).await?;
    let text = adoption::note_for_unknown_rows(&*engine.replica.local(), &new)?;
    Ok(text.map(|text| Note::new(Code::POSSIBLE_DUPLICATE, text)))
}

/// Must be called before the statement runs, because it compares the pipe with its new definition.
pub(super) async fn earlier_definition(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::Pipe(PipeStatement::Create(create)) = statement.without_or_alter() else {
        return Ok(None);
    };
    let is_or_alter = matches!(statement, Statement::CreateOrAlter { is_dry_run: false, .. });
    if !(is_or_alter || create.mode == CreateMode::OrReplace) {
        return Ok(None);
    }
    let pipes = visible_pipes(engine, handle).await?;
    let Some(pipe) = pipes.iter().find(|pipe| pipe.name == create.name) else { return Ok(None) };
    let new = bind_new_pipe(engine, handle, create).await?;
    let has_same_files = pipe.scope.ledger == new.scope.ledger && share_files(&pipe.scope, &new.scope);
    if !has_same_files || new.is_external {
        return Ok(None);
    }
    // A definition that is no longer valid differs from the new one.
    let reads_the_same = bind_pipe(engine, pipe).await.is_ok_and(|old| old.digest == new.digest);
    if reads_the_same
        || SourceLedger::open(&*engine.replica.local(), &new.table, &new.source)?.verdicts.is_empty()
    {
        return Ok(None);
    }
    let text = format!(
        "files that are already loaded keep the rows of the earlier definition; ALTER PIPE {} RELOAD replaces them",
        quote::identifier(&pipe.name)
    );
    Ok(Some(Note::new(Code::EARLIER_DEFINITION, text)))
}

/// Warns about the pipes and tasks that a change of columns stops. Must be called before the statement runs.
///
/// # Errors
/// Values would go into another column than before.
pub(super) async fn check_column_edit(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    let Some((name, edit)) = ColumnEdit::of_statement(statement) else { return Ok(notes) };
    // The statement itself reports what is wrong with its table.
    let Ok(Some(table)) = engine.table_to_alter(handle, name, true).await else { return Ok(notes) };
    let seen = engine.access.seen(&handle.who).await?;
    let copies = stored_copies(&*seen, &table, &full_name(handle, name))?;
    if copies.is_empty() {
        return Ok(notes);
    }
    let metadata = engine.tables.metadata_of(&table).await?;
    let fields = metadata.current_schema().as_struct().fields();
    let old_columns: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
    let new_columns = edit.apply(&old_columns);
    if new_columns == old_columns {
        return Ok(notes);
    }
    let may_shift = new_columns.len() != old_columns.len();
    for stored in copies {
        notes.extend(stored.failure_note(&edit, old_columns.len()));
        if !may_shift || stored.copy.columns.is_some() {
            continue;
        }
        // Without its stage or format, it loads nothing.
        let Ok(format) = format_of_copy(&engine.replica, &table, &stored.copy, stored.defined_on_ms) else {
            continue;
        };
        let positions = Positions::of_copy(&stored.copy, &format);
        if let Some(shift) = positions.find_shift(&metadata, &new_columns, stored.stored_on_ms) {
            return Err(stored.shift_error(&shift, &table));
        }
    }
    Ok(notes)
}

async fn bind_new_pipe(engine: &Engine, handle: &StatementHandle, create: &CreatePipe) -> Result<BoundPipe> {
    let mut copy = create.copy.clone();
    copy.options.is_of_pipe = true;
    bind_pipe_copy(engine, handle, &copy).await
}

async fn visible_pipes(engine: &Engine, handle: &StatementHandle) -> Result<Vec<Pipe>> {
    pipes::pipes(&*Seen::by(&engine.access.rights(&handle.who).await?))
}

async fn of_truncate(engine: &Engine, handle: &StatementHandle, table: &ObjectRef) -> Result<Vec<String>> {
    let uuid = existing_table(&*engine.replica.local(), handle, table)?.uuid;
    let reloads = |pipe: &Pipe| pipe.definition.auto_ingest && pipe.scope.ledger.0 == uuid;
    let note = |pipe: Pipe| {
        format!(
            "pipe '{}' will load all files in its location again, because TRUNCATE clears the load history (DELETE keeps it)",
            pipe.name
        )
    };
    Ok(visible_pipes(engine, handle).await?.into_iter().filter(reloads).map(note).collect())
}

/// Gives the same notes before and after the column is added.
async fn of_new_column(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
    new_column: &str,
) -> Result<Vec<String>> {
    let uuid = existing_table(&*engine.replica.local(), handle, table)?.uuid;
    let mut pipes = visible_pipes(engine, handle).await?;
    pipes.retain(|pipe| pipe.scope.ledger.0 == uuid);
    if pipes.is_empty() {
        return Ok(Vec::new());
    }
    let resolved = engine.tables.resolve_table(&*engine.replica.read().await?, handle, table).await?;
    let schema = engine.tables.schema_of(&resolved).await?;
    let old_columns: Vec<String> = schema
        .columns
        .iter()
        .filter(|column| !column.name.eq_ignore_ascii_case(new_column))
        .map(|column| quote::identifier(&column.name))
        .collect();
    pipes.retain(|pipe| expressions_of_pipe(pipe) == Some(old_columns.len()));
    let note = |pipe: Pipe| {
        format!(
            "pipe '{}' will stall, because its SELECT has no expression for the new column; add one with CREATE OR \
             ALTER PIPE, or list the columns: COPY INTO {} ({}) FROM (…)",
            pipe.name,
            table.in_sql(),
            old_columns.join(", ")
        )
    };
    Ok(pipes.into_iter().map(note).collect())
}

fn expressions_of_pipe(pipe: &Pipe) -> Option<usize> {
    let Ok(Statement::CopyIntoTable(copy)) = stevedore_parser::parse(&pipe.definition.statement) else {
        return None;
    };
    expressions_without_column_list(&copy)
}

async fn of_new_pipe(engine: &Engine, handle: &StatementHandle, create: &CreatePipe) -> Result<Vec<String>> {
    let (mut others, mut notes) = (visible_pipes(engine, handle).await?, Vec::new());
    others.retain(|other| other.name != create.name);
    if others.is_empty() {
        return Ok(notes);
    }
    let new = bind_new_pipe(engine, handle, create).await?;
    for other in others.iter().filter(|other| share_files(&other.scope, &new.scope)) {
        if let Some(what) = bind_pipe(engine, other).await.ok().and_then(|bound| conflict(&bound, &new)) {
            notes.push(format!("pipe '{}' reads the same files {what}", other.name));
        }
    }
    Ok(notes)
}

/// Two different patterns are taken to select different files.
fn share_files(a: &Scope, b: &Scope) -> bool {
    a.store == b.store
        && (a.prefix.starts_with(&b.prefix) || b.prefix.starts_with(&a.prefix))
        && a.pattern.as_ref().zip(b.pattern.as_ref()).is_none_or(|(a, b)| a == b)
}

fn conflict(a: &BoundPipe, b: &BoundPipe) -> Option<&'static str> {
    if a.table.uuid == b.table.uuid {
        (a.transform != b.transform).then_some(
            "into the same table with another SELECT: each file is loaded by only one of the pipes, so combine their filters",
        )
    } else {
        (a.purges || b.purges)
            .then_some("into another table: PURGE can delete a file before both pipes have loaded it")
    }
}
