//! Tells the edits of a script from the changes that were made to its tables, pipes and stages on the server. The server keeps
//! the statement that was last applied, and a part that the script has not changed since then belongs to the server.

use stevedore_api::flight_sql::FixRequest;
use stevedore_parser::ast::ObjectKind as Kind;
use stevedore_parser::definition_text::{
    Edit, conflicting_changes, edited, server_changes, unmentioned_parts,
};
use stevedore_types::diagnostic::Code;
use stevedore_types::{ErrorKind, Result};

use super::objects::Object;
use super::plan::{Action, Change};
use super::script::{Effect, KEEP_DIRECTIVE, Step};
use super::warn;
use crate::client::Client;

/// The changes that were made on the server to the object of a step.
#[derive(Default)]
pub(super) struct ServerChanges {
    /// In parts that the script has left alone.
    pub(super) unopposed: Vec<Edit>,
    /// In parts that the script has changed too, which wins.
    overridden: Vec<Edit>,
    /// The applied statement, with the changes that were already copied into the script.
    pub(super) base: Option<String>,
}

/// The table, pipe or stage whose definition the server keeps.
pub(super) fn tracked_object(step: &Step) -> Option<(Kind, &Object)> {
    match &step.effect {
        Effect::Define { kind: kind @ (Kind::Table | Kind::Pipe | Kind::Stage), object, may_alter: true } => {
            Some((*kind, object))
        }
        _ => None,
    }
}

/// A stage is always as its script says, so its changes are only reported.
pub(super) fn is_stage(step: &Step) -> bool {
    matches!(step.effect, Effect::Define { kind: Kind::Stage, .. })
}

fn keeps_changes(step: &Step) -> bool {
    step.keeps_server_changes && !is_stage(step)
}

async fn recorded_statement(client: &Client, request: FixRequest) -> Result<Option<String>> {
    match client.fix_request::<Option<String>>(&request).await {
        // The check of the step reports these with more detail, unless an earlier step resolves them.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::InvalidInput
            ) =>
        {
            Ok(None)
        }
        applied => applied,
    }
}

/// The result of SHOW CREATE.
pub(super) async fn current_statement(client: &Client, step: &Step) -> Option<String> {
    let (kind, object) = tracked_object(step)?;
    Some(object.definition(kind, client).await?.sql)
}

/// `None` if the statement that was last applied is unknown.
pub(super) async fn find(client: &Client, step: &Step) -> Result<Option<ServerChanges>> {
    let script = &step.sql;
    let request = FixRequest::GetDefinition { sql: script.clone(), database: step.database.clone() };
    let Some(applied) = recorded_statement(client, request).await? else { return Ok(None) };
    let Some(current) = current_statement(client, step).await else {
        return Ok(Some(ServerChanges::default()));
    };
    let mut differences = server_changes(script, script, &current)?;
    if differences.is_empty() {
        return Ok(Some(ServerChanges::default()));
    }
    let mut unopposed = server_changes(&applied, script, &current)?;
    let request = FixRequest::GetCopiedDefinition { sql: script.clone(), database: step.database.clone() };
    let copied = recorded_statement(client, request).await?;
    if let Some(copied) = &copied {
        // What was copied from the server is no edit of the script.
        let since_copy = server_changes(copied, script, &current)?;
        differences.retain(|edit| unopposed.contains(edit) || since_copy.contains(edit));
        unopposed = differences;
    }
    let mut overridden = conflicting_changes(&applied, script, &current)?;
    overridden.retain(|edit| !unopposed.contains(edit));
    Ok(Some(ServerChanges { unopposed, overridden, base: copied.or(Some(applied)) }))
}

/// Finds the server's changes for each step, and includes them in the steps that keep them.
pub(super) async fn merge(client: &Client, steps: &mut [Step]) -> Result<()> {
    for step in steps.iter_mut().filter(|step| tracked_object(step).is_some()) {
        if let Some(changes) = find(client, step).await? {
            step.server_changes = changes;
        } else if is_stage(step)
            && let Some(current) = current_statement(client, step).await
        {
            // Versions before 0.7.0 have not recorded stages.
            step.server_changes.unopposed = unmentioned_parts(&step.sql, &current)?;
        }
        if !keeps_changes(step) || step.server_changes.unopposed.is_empty() {
            continue;
        }
        let merged = edited(&step.sql, &step.server_changes.unopposed)?;
        let statement = stevedore_parser::task::parse(&merged).map_err(|error| {
            let error = error.without_position().context("with the changes that were made on the server");
            step.locate(
                error.hint("edit the script to match SHOW CREATE, or undo those changes with --restore"),
            )
        })?;
        step.statement = statement.without_or_alter().clone();
        step.written_sql = Some(std::mem::replace(&mut step.sql, merged));
    }
    Ok(())
}

/// The changes that a step leaves in place.
pub(super) fn kept(step: &Step) -> Vec<String> {
    step.server_changes.unopposed.iter().filter(|_| keeps_changes(step)).map(Edit::to_string).collect()
}

pub(super) fn warn_about_undone(change: &Change<'_>) {
    let step = change.step;
    if change.action != Action::Alter {
        return;
    }
    let ServerChanges { unopposed, overridden, .. } = &step.server_changes;
    if is_stage(step) {
        warn_about(step, unopposed, "to keep them, write them into the script");
    } else if !step.keeps_server_changes {
        warn_about(step, unopposed, &format!("a script with the line '{KEEP_DIRECTIVE}' keeps them"));
    }
    warn_about(step, overridden, "the script has changed the same parts");
}

fn warn_about(step: &Step, edits: &[Edit], advice: &str) {
    // No statement drops a column.
    let undone: Vec<String> = edits.iter().filter(|edit| !edit.adds_column()).map(Edit::to_string).collect();
    if !undone.is_empty() {
        let text =
            format!("this undoes changes that were made on the server: {}; {advice}", undone.join(", "));
        warn(step, Code::DISCARDED_STATE, &text);
    }
}

/// Lets the server keep the statement of a step that has run. The step itself has succeeded, so a failure is only a warning.
pub(super) async fn record(client: &Client, step: &Step) {
    if tracked_object(step).is_none() {
        return;
    }
    let sql = step.written_sql.as_ref().unwrap_or(&step.sql).clone();
    let reason = match client
        .fix_request::<()>(&FixRequest::RecordDefinition { sql, database: step.database.clone() })
        .await
    {
        Ok(()) => return,
        Err(error) => error.without_position().to_string(),
    };
    if keeps_changes(step) {
        warn(
            step,
            Code::default(),
            &format!("the next apply may undo changes that are made on the server: {reason}"),
        );
    }
}
