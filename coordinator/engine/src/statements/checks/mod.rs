//! The checks around a statement, and the order in which they run.
//!
//! - [`Checks::before`] sees the objects as the statement finds them. Only these checks can refuse a statement.
//! - [`Checks::after`] runs when the statement has succeeded.
//! - [`standing_notes`] are the same before and after the statement, so a client can also get them when it prepares one.
//!
//! A check that only advises passes through [`advice`], so that its own failure never fails a statement.

mod accounts;
mod awkward_names;
mod names;
mod pipes;
mod powers;
mod removed_options;
mod streams;
mod tables;
mod tasks;
mod views;

use futures::FutureExt;
use stevedore_bind::formats;
use stevedore_bind::schemas::SharedSchema;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::tuning;
use stevedore_definitions::warnings;
use stevedore_parser::ast::{ObjectRef, Statement};
use stevedore_types::diagnostic::Note;
use stevedore_types::{ErrorKind, Result};

use self::awkward_names::AwkwardNames;
pub(crate) use self::removed_options::check_format;
use self::tables::ReplacedTable;
use super::keyed_names::FollowUp;
use super::vacuum;
use crate::core::Engine;

/// What the checks before a statement have found, and what those after it need to know.
pub(crate) struct Checks {
    notes: Vec<Note>,
    follow_up: FollowUp,
    replaced_table: Option<ReplacedTable>,
    table_losing_column: Option<ObjectRef>,
    awkward_names: Option<AwkwardNames>,
}

impl Checks {
    /// # Errors
    /// The statement must not run.
    pub(crate) async fn before(
        engine: &Engine,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Result<Self> {
        removed_options::check(&*engine.replica.local(), handle, statement)?;
        let mut notes = Vec::new();
        if warnings::can_arise(statement) {
            notes = warnings::of(&*engine.access.seen(&handle.who).await?, statement, &handle.database)?;
        }
        if let Some(schema) = SharedSchema::from_statement(handle, statement) {
            notes.push(schema.check(&*engine.replica.read().await?)?);
        }
        notes.extend(advice("lost sources", tables::lost_sources(engine, handle, statement).await));
        notes.extend(advice("reinserted rows", tables::reinserted_rows(engine, handle, statement)));
        notes.extend(advice("append-only streams", streams::notes(engine, handle, statement).await));
        notes.extend(advice("unknown rows", pipes::unknown_rows(engine, handle, statement).await));
        notes
            .extend(advice("earlier definition", pipes::earlier_definition(engine, handle, statement).await));
        notes.extend(pipes::check_column_edit(engine, handle, statement).await?);
        Ok(Self {
            notes,
            follow_up: FollowUp::plan(engine, handle, statement).await?,
            replaced_table: advice("replaced table", ReplacedTable::find(engine, handle, statement)),
            table_losing_column: views::table_losing_column(statement).cloned(),
            awkward_names: AwkwardNames::before(engine, handle, statement).boxed().await,
        })
    }

    /// Completes the statement, and keeps all notes for its client.
    ///
    /// # Errors
    /// The statement's [`FollowUp`] has failed.
    pub(crate) async fn after(self, engine: &Engine, handle: &StatementHandle) -> Result<()> {
        let mut notes = self.notes;
        notes.extend(self.follow_up.run(engine, handle).await?);
        if let Some(replaced) = &self.replaced_table {
            notes.extend(advice("lost properties", replaced.lost_properties(engine).await));
        }
        if let Some(table) = &self.table_losing_column {
            notes.extend(advice("broken views", views::broken_views(engine, handle, table).await));
        }
        if let Some(names) = self.awkward_names {
            notes.extend(advice("awkward names", names.notes(engine, handle).boxed().await));
        }
        if !notes.is_empty() {
            notes.extend(engine.workers.take_notes(handle.id, &handle.user));
            engine.workers.put_notes(handle.id, &handle.user, notes);
        }
        Ok(())
    }
}

/// The notes about a statement that is allowed to run.
pub(crate) async fn standing_notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Vec<String> {
    let definition = statement.without_or_alter();
    let mut notes = Vec::new();
    notes.extend(tuning_note(handle, definition));
    notes.extend(advice("kind of statement", note_for_kind(engine, handle, definition).await));
    notes.extend(advice("tasks", tasks::notes(engine, handle, statement).boxed().await));
    notes.extend(advice("pipes", pipes::notes(engine, handle, definition).boxed().await));
    notes.extend(advice("unknown names", names::notes(engine, handle, definition).boxed().await));
    notes.extend(powers::note(engine, handle, definition).await);
    notes.extend(advice("case of names", accounts::note(&*engine.replica.local(), definition)));
    notes.extend(formats::option_warnings(definition));
    notes
}

fn tuning_note(handle: &StatementHandle, statement: &Statement) -> Option<String> {
    match statement {
        Statement::Set { settings, .. } => tuning::note(settings.iter().map(|(name, _)| name)),
        Statement::Unset { names, .. } => tuning::note(names),
        // These come from `SETTINGS (…)`, since a session never stores such settings.
        _ => tuning::note(handle.settings.keys()),
    }
}

async fn note_for_kind(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<String>> {
    match statement {
        Statement::DropTable { .. } => Ok(vacuum::note(handle)),
        Statement::Pipe(pipe) => engine.note_of_warehouse(pipe.warehouse(), "the pipe").await,
        _ => engine.note_of_task(statement).await,
    }
}

/// Returns what a check has found. If the check itself has failed, logs that and returns nothing.
pub(super) fn advice<Found: Default>(check: &'static str, found: Result<Found>) -> Found {
    found.unwrap_or_else(|error| {
        match error.kind() {
            // The statement fails for the same reason, and reports it to its user.
            ErrorKind::InvalidInput
            | ErrorKind::NotFound
            | ErrorKind::PermissionDenied
            | ErrorKind::Unsupported => tracing::debug!(check, %error, "a check does not apply"),
            _ => tracing::warn!(check, error = %error.for_log(), "a check has failed, so its warnings are missing"),
        }
        Found::default()
    })
}
