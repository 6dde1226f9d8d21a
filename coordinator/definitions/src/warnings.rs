//! Warns about what OR REPLACE and ALTER TASK MODIFY discard, and about the users of a dropped stage or file format.

use stevedore_parser::ast::{CreateMode, KeyedAction, ObjectKind, PipeOption, Statement, StreamStart};
use stevedore_state::accounts::{self, Object, whole};
use stevedore_state::catalog::{self, StageKind};
use stevedore_state::view::ReadView;
use stevedore_state::{keyed, streams};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::ids::TableId;

use crate::guards::{is_behind, other_database};
use crate::rebuild_notes::{left_behind, of_rename, unordered_changes};
use crate::script_warnings::{defines_script, script_notes};
use crate::{Stored, Target, users};

/// Whether [`of`] can return any for this statement.
pub fn can_arise(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::DropStage { .. } | Statement::DropFileFormat { .. } | Statement::RenameTable { .. }
    ) || matches!(statement.without_or_alter(), Statement::Keyed(_))
        || defines_script(statement)
        || matches!(statement.defined(), Some((_, _, CreateMode::OrReplace)))
}

/// The warnings to give if the statement succeeds. `seen` is the state before it, as its user sees it.
pub fn of(seen: &dyn ReadView, statement: &Statement, database: &str) -> Result<Vec<Note>> {
    let mut notes = discard_notes(seen, statement, database)?;
    if let Statement::Keyed(statement) = statement
        && let KeyedAction::Create(create) = &statement.action
    {
        notes.extend(unordered_changes(seen, create, database)?);
    }
    if let Statement::Keyed(statement) = statement.without_or_alter()
        && let KeyedAction::Create(create) = &statement.action
        && create.table.mode != CreateMode::OrReplace
    {
        notes.extend(left_behind(seen, create, database)?);
    }
    if let Statement::RenameTable { table, to, .. } = statement {
        notes.extend(of_rename(seen, table, to, database)?);
    }
    // The statement itself reports an invalid script or a missing task.
    notes.extend(script_notes(seen, statement, database).unwrap_or_default());
    Ok(notes)
}

fn discard_notes(seen: &dyn ReadView, statement: &Statement, database: &str) -> Result<Vec<Note>> {
    let (kind, name) = match (statement, statement.defined()) {
        (_, Some((kind, name, CreateMode::OrReplace))) => {
            return of_replacement(whole(seen), &Target::new(kind, name, database), statement, database);
        }

        (Statement::DropStage { name, .. }, _) if catalog::stage(seen, name)?.is_some() => {
            (ObjectKind::Stage, name)
        }
        (Statement::DropFileFormat { name, .. }, _) if catalog::file_format(seen, name)?.is_some() => {
            (ObjectKind::FileFormat, name)
        }
        _ => return Ok(Vec::new()),
    };
    let note = |users: String| {
        let text = format!(
            "the dropped {kind} '{name}' is used by {users}, which will fail until it is created again"
        );
        Note::new(Diagnostic::from(Code::OBJECT_IN_USE).with_value(users), text)
    };
    Ok(users::of(seen, kind, name)?.map(note).into_iter().collect())
}

fn of_replacement(
    view: &dyn ReadView,
    target: &Target,
    create: &Statement,
    database: &str,
) -> Result<Vec<Note>> {
    let Some(stored) = target.find(view)? else { return Ok(Vec::new()) };
    let mut notes = Vec::new();
    if let Some(other) = other_database(view, &stored, create, database)? {
        let text = format!(
            "OR REPLACE took {target} from database '{other}', because names of {}s are global",
            target.kind
        );
        notes.push(Note::new(Diagnostic::from(Code::OTHER_DATABASE).with_value(other), text));
    }
    let lost = discarded(view, &stored, create, database)?;
    if !lost.is_empty() {
        let mut text = format!("replacing {target} discarded {}", lost.join(" and "));
        // Only OR REPLACE changes the definition of a keyed table.
        if !matches!(create, Statement::Keyed(_)) {
            text.push_str("; CREATE OR ALTER changes it in place");
        }
        notes.push(Note::new(Code::DISCARDED_STATE, text));
    }
    if let (Stored::Table(table), Statement::CreateTable(_)) = (&stored, create)
        && keyed::keyed_table(view, table.id)?.is_some()
    {
        let text = format!(
            "{target} was a keyed table, and is now an ordinary one that no longer follows its change table; to rebuild a keyed \
             table, write FROM CHANGES"
        );
        notes.push(Note::new(Code::DISCARDED_STATE, text));
    }

    Ok(notes)
}

fn keeps_grants(view: &dyn ReadView, replaced: TableId, create: &Statement, database: &str) -> Result<bool> {
    let Statement::Keyed(statement) = create else { return Ok(false) };
    let KeyedAction::Create(create) = &statement.action else { return Ok(false) };
    let database = create.changes.database.as_deref().unwrap_or(database);
    let Some(changes) = catalog::table(view, database, &create.changes.name)? else { return Ok(false) };
    keyed::inherits_grants(view, replaced, changes.id)
}

fn discarded(
    view: &dyn ReadView,
    stored: &Stored,
    create: &Statement,
    database: &str,
) -> Result<Vec<&'static str>> {
    let grants =
        |object: Object| accounts::grants(view, Some(&object)).map(|all| (!all.is_empty(), "its grants"));
    let parts = match (stored, create) {
        (Stored::Database(database), _) => vec![
            (!catalog::tables(view, database.id)?.is_empty(), "its tables"),
            (!catalog::views::of_database(view, database.id)?.is_empty(), "its views"),
            (!streams::streams_of(view, database.id)?.is_empty(), "its streams"),
            grants(Object::Database(database.id))?,
        ],
        (Stored::Table(table), _) => {
            // With AS or FROM CHANGES, new rows are the purpose of the statement.
            let is_emptied = matches!(create, Statement::CreateTable(new) if new.as_query.is_none());
            let mut parts = vec![
                (is_emptied && table.snapshot_id.is_some(), "its rows with their load history"),
                (
                    !streams::streams_on(view, table.id)?.is_empty(),
                    "the unconsumed changes and offsets of its streams",
                ),
            ];
            if !keeps_grants(view, table.id, create, database)? {
                parts.push(grants(Object::Table(table.id))?);
            }
            parts
        }
        (Stored::View(found), _) => vec![grants(Object::View(found.id))?],
        (Stored::Stage(stage), _) => {
            vec![(stage.kind == StageKind::Internal, "any files in it"), grants(Object::Stage(stage.id))?]
        }
        (Stored::Stream(stream), Statement::CreateStream(new)) => {
            let keeps_offset = matches!(&new.at, Some(StreamStart::Stream(from)) if from.name == stream.name);
            vec![
                (!keeps_offset && is_behind(view, stream)?, "its pending changes"),
                grants(Object::Stream(stream.id))?,
            ]
        }
        (Stored::Pipe(pipe), Statement::Pipe(new)) => {
            let is_stated = new.options().iter().any(|option| matches!(option, PipeOption::Paused(_)));
            vec![(pipe.definition.is_paused && !is_stated, "its paused state (it is running now)")]
        }
        (Stored::Task(task), _) => {
            vec![(task.started, "its started state (it is suspended now)"), grants(Object::Task(task.id))?]
        }
        _ => Vec::new(),
    };
    Ok(parts.into_iter().filter_map(|(is_lost, part)| is_lost.then_some(part)).collect())
}
