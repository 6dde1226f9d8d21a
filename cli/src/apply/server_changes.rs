//! Tells the edits of a script from the changes that were made to its tables and pipes on the server. The server keeps the
//! statement that was last applied, and a part that the script has not changed since then belongs to the server.

use stevedore_coordinator::api::flight_sql::FixRequest;
use stevedore_sql::ast::ObjectKind as Kind;
use stevedore_sql::definition_text::{Edit, edited, server_changes};
use stevedore_types::diagnostic::Code;
use stevedore_types::{ErrorKind, Result};

use super::objects::Object;
use super::plan::{Action, Change};
use super::script::{Effect, KEEP_DIRECTIVE, Step};
use super::warn;
use crate::client::Client;

/// The table or pipe whose definition the server keeps.
pub(super) fn tracked_object(step: &Step) -> Option<(Kind, &Object)> {
    match &step.effect {
        Effect::Define { kind: kind @ (Kind::Table | Kind::Pipe), object, may_alter: true } => {
            Some((*kind, object))
        }
        _ => None,
    }
}

/// The statement that was last applied, if it is known.
pub(super) async fn applied_statement(client: &Client, step: &Step) -> Result<Option<String>> {
    let request = FixRequest::GetDefinition { sql: step.sql.clone(), database: step.database.clone() };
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
        applied => Ok(applied?.flatten()),
    }
}

pub(super) async fn changes_since(client: &Client, step: &Step, applied: &str) -> Result<Vec<Edit>> {
    let Some((kind, object)) = tracked_object(step) else { return Ok(Vec::new()) };
    match object.definition(kind, client).await {
        Some(current) => server_changes(applied, &step.sql, &current.sql),
        None => Ok(Vec::new()),
    }
}

/// Finds the server's changes for each step, and includes them in the steps that keep them.
pub(super) async fn merge(client: &Client, steps: &mut [Step]) -> Result<()> {
    for step in steps.iter_mut().filter(|step| tracked_object(step).is_some()) {
        let Some(applied) = applied_statement(client, step).await? else { continue };
        step.server_changes = changes_since(client, step, &applied).await?;
        if !step.keeps_server_changes || step.server_changes.is_empty() {
            continue;
        }
        let merged = edited(&step.sql, &step.server_changes)?;
        let statement = stevedore_sql::task::parse(&merged).map_err(|error| {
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
    step.server_changes.iter().filter(|_| step.keeps_server_changes).map(Edit::to_string).collect()
}

pub(super) fn warn_about_undone(change: &Change<'_>) {
    let step = change.step;
    // No statement drops a column.
    let undone: Vec<String> =
        step.server_changes.iter().filter(|edit| !edit.adds_column()).map(Edit::to_string).collect();
    if change.action == Action::Alter && !step.keeps_server_changes && !undone.is_empty() {
        let text = format!(
            "this undoes changes that were made on the server: {}; a script with the line '{KEEP_DIRECTIVE}' keeps them",
            undone.join(", ")
        );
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
        Ok(Some(())) => return,
        Ok(None) => "the coordinator is older than this client".to_owned(),
        Err(error) => error.without_position().to_string(),
    };
    if step.keeps_server_changes {
        warn(
            step,
            Code::default(),
            &format!("the next apply may undo changes that are made on the server: {reason}"),
        );
    }
}
