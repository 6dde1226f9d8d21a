//! Deploys scripts of definitions: checks all statements, prints the plan, and then runs them in order.
//!
//! Statements commit one by one. Each is safe to repeat, so the remedy for any failure is to apply again.

mod calls;
mod dependents;
mod global_names;
mod inventory;
mod objects;
mod plan;
mod rehearsal;
mod script;
mod script_updates;
mod server_changes;
mod template;

use std::io::Write;

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use inventory::Inventory;
use plan::{Action, Change, Plan, Planner};
use script::Effect;
pub(crate) use script::{KEEP_DIRECTIVE, Step, read};
pub(crate) use script_updates::{ScriptUpdate, find_updates};
use serde_json::json;
use stevedore_parser::Statement;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::printable::printable;
use stevedore_types::{Error, ErrorKind, Result};
pub(crate) use template::{Value, Variables, WEBHOOK_VARIABLE, escape_placeholders};

use crate::client::Client;
use crate::json_output;
use crate::shell::print_message;

struct Warning<'s> {
    step: &'s Step,
    code: Code,
    text: String,
}

/// The caller must pass an error through [`redacted`].
pub(crate) async fn run(
    client: &Client,
    steps: &mut [Step],
    variables: &Variables,
    is_dry_run: bool,
) -> Result<()> {
    // Otherwise a wrong address or missing credentials would be attributed to the first statement.
    client.query("SHOW DATABASES").await?;
    server_changes::merge(client, steps).await?;
    let steps = &*steps;
    let mut planner = Planner::new(client);
    let Plan { mut changes, conflicts } = planner.plan(steps).await?;
    let warnings = check_consequences(client, &changes).await?;
    for change in shown(&changes) {
        let (kind, name) = subject(change);
        print_line(&format!("{:9}  {kind} {name}", change.action.as_str()));
        change.details.iter().for_each(|detail| print_line(&format!("{:13}{detail}", "")));
        for kept in server_changes::kept(change.step) {
            print_line(&format!("{:13}kept from the server: {kept}", ""));
        }
        server_changes::warn_about_undone(change);
    }
    for Warning { step, code, text } in warnings {
        warn(step, code, &variables.redact(&text));
    }
    warn_about_bodies(&planner, steps, is_dry_run).await?;
    let result = if is_dry_run { Ok(()) } else { execute(client, &mut changes, variables).await };
    let result = result.and(first_conflict(conflicts, variables));
    for change in shown(&changes) {
        let (kind, name) = subject(change);
        let mut entry = json!({
            "file": change.step.file, "line": change.step.line, "kind": kind, "name": name,
            "action": change.action.as_str(), "details": change.details, "applied": change.is_applied,
        });
        if let kept @ [_, ..] = server_changes::kept(change.step).as_slice() {
            entry["kept"] = json!(kept);
        }
        json_output::push("changes", entry);
    }
    let [created, altered, dropped, unchanged] =
        [Action::Create, Action::Alter, Action::Drop, Action::Unchanged].map(|action| {
            shown(&changes)
                .filter(|change| change.action == action && (is_dry_run || change.is_applied))
                .count()
        });
    let done = format!("{created} created, {altered} altered, {dropped} dropped, {unchanged} unchanged");
    print_line(&match (is_dry_run, &result) {
        (true, _) => format!(
            "dry run: {created} to create, {altered} to alter, {dropped} to drop, {unchanged} unchanged"
        ),
        (false, Ok(())) => format!("applied: {done}"),
        (false, Err(_)) => format!("stopped: {done}; fix the error and apply again"),
    });
    result
}

/// Prints the other conflicts, and returns the first.
fn first_conflict(conflicts: Vec<Error>, variables: &Variables) -> Result<()> {
    let mut conflicts = conflicts.into_iter();
    let first = conflicts.next();
    for error in conflicts {
        print_message(&format!("error: {}", variables.redact(&error.to_string())));
        json_output::warn(&Note::new(
            error.diagnostic().cloned().unwrap_or_default(),
            variables.redact(error.message()),
        ));
    }
    first.map_or(Ok(()), Err)
}

/// Makes the steps define their objects exactly, whatever their scripts say.
pub(crate) fn undo_server_changes(steps: &mut [Step]) {
    for step in steps {
        step.keeps_server_changes = false;
    }
}

/// Checks what the dry run of a single statement cannot show.
async fn check_consequences<'s>(client: &Client, changes: &[Change<'s>]) -> Result<Vec<Warning<'s>>> {
    let inventory = Inventory::read(client, changes).await?;
    let mut warnings = global_names::check_overloads(client, changes).await?;
    warnings.extend(global_names::check_other_databases(client, &inventory, changes).await?);
    warnings.extend(calls::check_calls(client, &inventory, changes).await?);
    let dependents = dependents::find_dependents(&inventory, changes).await;
    let has_deferred = changes.iter().any(|change| change.is_deferred);
    let rehearsed = rehearsal::rehearse(client, changes, &dependents).await;
    // The server has checked every step, so a read-only TMPDIR must not stop the deployment.
    if !has_deferred && let (Err(error), Some(first)) = (&rehearsed, dependents.first()) {
        let text = format!("the objects that depend on the changes were not checked: {error}");
        warnings.push(Warning { step: first.cause, code: Code::default(), text });
        return Ok(warnings);
    }
    for (dependent, error) in rehearsed? {
        let cause = dependent.cause;
        let error = error.without_position();
        if let Some(step) = dependent.failing_step {
            let context = format!(
                "{} would fail after the change at {}:{}",
                dependent.description, cause.file, cause.line
            );
            return Err(step.locate(error.context(context)));
        }
        let text = format!("{} will fail after this change: {error}", dependent.description);
        warnings.push(Warning { step: cause, code: Code::BROKEN_DEPENDENT, text });
    }
    Ok(warnings)
}

pub(crate) fn redacted(error: Error, variables: &Variables) -> Error {
    let mut diagnostic = error.diagnostic().cloned().unwrap_or_default();
    diagnostic.value = diagnostic.value.map(|value| variables.redact(&value));
    error.reworded(|text| variables.redact(text)).diagnosed(diagnostic)
}

async fn execute(client: &Client, changes: &mut [Change<'_>], variables: &Variables) -> Result<()> {
    let mut altered = Vec::new();
    for change in changes {
        let step = change.step;
        // The server requires the privilege to create an object even if IF NOT EXISTS finds it.
        let is_satisfied = change.action == Action::Unchanged
            && matches!(step.effect, Effect::Define { may_alter: false, .. });
        match execute_step(client, change, variables).await {
            Err(error) if is_satisfied && error.kind() == ErrorKind::PermissionDenied => {
                change.is_applied = true
            }
            result => result.map_err(|error| step.locate(error))?,
        }
        server_changes::record(client, step).await;
        let Effect::Define { object, .. } = &step.effect else { continue };
        // A keyed table gets new columns only with its next refresh, and later steps may use them.
        let is_stale = matches!(step.statement, Statement::Keyed(_))
            && change.uses.iter().any(|used| used.kind == object.kind && altered.contains(used));
        if is_stale
            && let Err(error) = client.query(&format!("ALTER TABLE {} REFRESH", object.name.in_sql())).await
        {
            let text = format!("{object} was not refreshed: {}", error.without_position());
            warn(step, Code::default(), &variables.redact(&text));
        }
        if is_stale || change.action == Action::Alter {
            altered.push(object.clone());
        }
    }
    Ok(())
}

async fn execute_step(client: &Client, change: &mut Change<'_>, variables: &Variables) -> Result<()> {
    let statement = client.prepare(&change.step.sql).await?;
    let rows: Vec<RecordBatch> = client.run(&statement).await?.batches.try_collect().await?;
    change.is_applied = true;
    for text in statement.notes.iter().chain(statement.late_notes()) {
        warn(change.step, Code::default(), &variables.redact(text));
    }
    if let Effect::Define { may_alter: true, .. } = change.step.effect {
        change.record(&rows)?;
    }
    Ok(())
}

async fn warn_about_bodies(planner: &Planner<'_>, steps: &[Step], is_dry_run: bool) -> Result<()> {
    // The server gives these warnings when it creates a task.
    let is_task = |step: &Step| matches!(step.statement, Statement::CreateTask(_));
    for step in steps.iter().filter(|step| is_dry_run || !is_task(step)) {
        for object in planner.missing_in_body(step).await? {
            warn(
                step,
                Code::of_missing(object.kind.as_str()),
                &format!("the body uses {object}, which does not exist"),
            );
        }
    }
    Ok(())
}

fn warn(step: &Step, code: Code, text: &str) {
    print_message(&format!("note: {}:{}: {text}", step.file, step.line));
    let diagnostic = Diagnostic::from(code).with_file(step.file.as_str()).with_line(step.line.into());
    json_output::warn(&Note::new(diagnostic, text));
}

fn shown<'a, 's>(changes: &'a [Change<'s>]) -> impl Iterator<Item = &'a Change<'s>> {
    changes.iter().filter(|change| !matches!(change.step.effect, Effect::Session))
}

/// The kind and name of a change's object, or else its statement.
fn subject(change: &Change<'_>) -> (&'static str, String) {
    match &change.step.effect {
        Effect::Define { kind, object, .. } | Effect::Drop { kind, object } => {
            (kind.as_str(), format!("{}{}", object.name, object.signature))
        }
        Effect::SetTaskState { task, .. } if change.action == Action::Alter => {
            ("task", task.name.to_string())
        }
        _ => {
            let sql = stevedore_parser::mask_for_record(&change.step.sql);
            ("statement", sql.split_whitespace().collect::<Vec<_>>().join(" "))
        }
    }
}

/// A closed pipe must not interrupt a deployment.
pub(crate) fn print_line(text: &str) {
    if !json_output::is_enabled() {
        let _ = writeln!(std::io::stdout(), "{}", printable(text, &[]));
    }
}
