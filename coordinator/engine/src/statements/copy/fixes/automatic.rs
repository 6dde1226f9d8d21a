//! Applies a fix that has no question, as schema evolution.

use stevedore_detect::remembered;
use stevedore_tables::committer::options::LOAD_FORMAT;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::{Change, LoadFix, table_statements};
use stevedore_types::quote::{identifier, literal};
use stevedore_types::schema::field_options::{FieldOptions, aliases_clause, null_if_clause};
use stevedore_types::{ErrorKind, Result};

use super::rehearsal::{Rehearsal, table_edits};
use super::{other_statement, table_in_sql};
use crate::statements::alter_table::TableEdit;

const MAX_SEPARATE_COLUMNS: usize = 3;

/// Runs ordinary statements, so that they are authorized and audited like those of a user.
pub(super) async fn apply(rehearsal: &Rehearsal<'_>, changes: &[Change]) -> Result<LoadFix> {
    let mut by_statement = changes.to_vec();
    let further = take_further_columns(&mut by_statement);
    let mut warnings = run_statements(rehearsal, &by_statement).await?;
    match add_columns_at_once(rehearsal, &further).await {
        // Another load has added one of them.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            warnings.extend(run_statements(rehearsal, &further).await?)
        }
        added => added?,
    }
    // Nobody reads the notes of these statements, so the load reports what they have broken.
    warnings.retain(|note| note.diagnostic.code == Code::BROKEN_DEPENDENT);
    if let Err(error) = mark_added_columns(rehearsal, changes).await {
        tracing::warn!(%error, "new columns count as declared, so CREATE OR ALTER TABLE must name them");
    }
    Ok(LoadFix::Applied { change: change_note(changes, rehearsal), warnings })
}

/// Schema evolution needs the names of the fields before a load starts. So when a file that does not fit has a header which the load
/// has only recognized, a table that evolves expects one from then on. Returns `None` if that does not apply.
pub(super) async fn remember_header(rehearsal: &Rehearsal<'_>) -> Result<Option<LoadFix>> {
    let Rehearsal { engine, handle, copy, bound, .. } = *rehearsal;
    if !bound.plan.rules()?.awaits_header {
        return Ok(None);
    }
    let profile = rehearsal.profile(&[], false).await?;
    if profile.fits() || !profile.has_recognized_header {
        return Ok(None);
    }
    let load_format = bound.table.options.get(LOAD_FORMAT).map_or("", String::as_str);
    let sql = format!(
        "ALTER TABLE {} SET OPTIONS (LOAD_FORMAT = {})",
        table_in_sql(handle, copy),
        literal(&remembered::with_header(load_format))
    );
    engine.execute(&other_statement(handle, sql)).await?;
    let text = "the files have a header, so the table's LOAD_FORMAT now has PARSE_HEADER = TRUE";
    Ok(Some(LoadFix::Applied { change: Note::new(Code::FORMAT_GUESS, text), warnings: Vec::new() }))
}

/// Returns their notes.
async fn run_statements(rehearsal: &Rehearsal<'_>, changes: &[Change]) -> Result<Vec<Note>> {
    let Rehearsal { engine, handle, .. } = *rehearsal;
    let mut notes = Vec::new();
    for sql in table_statements(&table_in_sql(handle, rehearsal.copy), changes) {
        let statement = other_statement(handle, sql);
        engine.execute(&statement).await?;
        notes.extend(engine.workers.take_notes(statement.id, &statement.user));
    }
    Ok(notes)
}

/// Removes the new columns that follow the first few, unless one has attributes. A statement for each of an object's hundred fields
/// would store as many schemas. Those for the first ones prove the privilege.
fn take_further_columns(changes: &mut Vec<Change>) -> Vec<Change> {
    let has_attributes = |change: &Change| match change {
        Change::AddColumn { null_markers, is_provisional, .. } => *is_provisional || !null_markers.is_empty(),
        _ => false,
    };
    if changes.iter().any(has_attributes) {
        return Vec::new();
    }
    let mut additions = 0;
    let further = changes.extract_if(.., |change| {
        let is_addition = matches!(change, Change::AddColumn { .. });
        additions += usize::from(is_addition);
        is_addition && additions > MAX_SEPARATE_COLUMNS
    });
    further.collect()
}

async fn add_columns_at_once(rehearsal: &Rehearsal<'_>, additions: &[Change]) -> Result<()> {
    if additions.is_empty() {
        return Ok(());
    }
    let statement = other_statement(rehearsal.handle, rehearsal.handle.sql.clone());
    let edit = TableEdit::AddColumns(table_edits(additions).0.added);
    rehearsal.engine.alter_columns(&statement, &rehearsal.copy.table, false, edit).await.map(drop)
}

/// CREATE OR ALTER TABLE keeps such a column although its statement lacks it.
async fn mark_added_columns(rehearsal: &Rehearsal<'_>, changes: &[Change]) -> Result<()> {
    let mut names = Vec::new();
    for change in changes {
        if let Change::AddColumn { column, .. } = change {
            names.push(column.clone());
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let statement = other_statement(rehearsal.handle, rehearsal.handle.sql.clone());
    let edit = TableEdit::MarkInferred(names);
    rehearsal.engine.alter_columns(&statement, &rehearsal.copy.table, false, edit).await.map(drop)
}

fn change_note(changes: &[Change], rehearsal: &Rehearsal<'_>) -> Note {
    let file = rehearsal.file_name();
    let options = FieldOptions::from_properties(rehearsal.metadata.properties(), &rehearsal.schema);
    let mut parts = Vec::new();
    let mut first_rename = None;
    for change in changes {
        match change {
            Change::AddColumn { column, ty, .. } => parts.push(format!("added '{column}' ({ty})")),
            Change::SetType { column, ty } if options.is_provisional(column) => {
                parts.push(format!("'{column}' became {ty}, the type of its first values"));
            }
            Change::SetType { column, ty } => parts.push(format!("widened '{column}' to {ty}")),
            Change::SetAliases { column, names } => {
                let Some((field, earlier)) = names.split_last() else { continue };
                parts.push(format!("'{column}' now also loads the renamed field '{field}'"));
                first_rename.get_or_insert((column, earlier));
            }
            _ => {}
        }
        if let Change::AddColumn { column, null_markers: markers, .. } | Change::SetNullIf { column, markers } =
            change
            && !markers.is_empty()
        {
            parts.push(format!("'{column}' has {}", null_if_clause(markers)));
        }
    }
    // A stored warning may be cut short, so the remedy is first.
    let mut text = "the schema changed".to_owned();
    if let Some((column, earlier)) = first_rename {
        text += &format!(
            " (to undo a rename, run ALTER TABLE {} MODIFY COLUMN {} {} DEFAULT NULL, add a column for the field, and reload its files)",
            table_in_sql(rehearsal.handle, rehearsal.copy),
            identifier(column),
            aliases_clause(earlier)
        );
    }
    text += &format!(": {}", parts.join(", "));
    Note::new(Diagnostic::from(Code::SCHEMA_CHANGED).with_file(file), text).naming_file(file)
}
