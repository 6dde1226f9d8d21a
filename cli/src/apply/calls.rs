//! Checks the calls in tasks and procedures against the overloads that will exist after the script.
//!
//! Only the number of arguments is compared, because a call casts their values.

use std::collections::BTreeSet;

use stevedore_parser::ast::{ObjectKind as Kind, ProcedureStatement, Statement};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::Warning;
use super::inventory::{Inventory, list_procedures};
use super::objects::{Object, all_body_statements};
use super::plan::{Action, Change};
use super::script::Effect;
use crate::client::Client;

/// Warns about the callers outside the script that lose their procedure.
///
/// # Errors
/// If a call in the script fits no overload of a procedure that the script defines or drops.
pub(super) async fn check_calls<'s>(
    client: &Client,
    inventory: &Inventory<'_>,
    changes: &[Change<'s>],
) -> Result<Vec<Warning<'s>>> {
    let mut warnings = Vec::new();
    if changes.iter().all(|change| procedure_of(change).is_none()) {
        return Ok(warnings);
    }
    let overloads = overloads_after(client, changes).await?;
    for change in changes {
        let Some(procedure) = procedure_of(change) else { continue };
        let name = procedure.name.name.as_str();
        refuse_broken_callers(changes, &overloads, name)?;
        if change.action != Action::Drop {
            continue;
        }
        let Some(count) = parameter_count(procedure) else { continue };
        let Some(problem) = call_problem(&overloads, name, count) else { continue };
        for (caller, definition) in inventory.mentioning(name).await {
            if argument_counts(&definition.statement, name).contains(&count) {
                let text = format!(
                    "{} '{}' will fail after this change: {problem}",
                    caller.kind, caller.object.name
                );
                warnings.push(Warning { step: change.step, code: Code::BROKEN_DEPENDENT, text });
            }
        }
    }
    Ok(warnings)
}

fn refuse_broken_callers(changes: &[Change<'_>], overloads: &BTreeSet<Object>, name: &str) -> Result<()> {
    for change in changes {
        let Effect::Define { kind, object, may_alter } = &change.step.effect else { continue };
        let takes_effect = *may_alter || change.action == Action::Create;
        if !takes_effect {
            continue;
        }
        for count in argument_counts(&change.step.statement, name) {
            if let Some(problem) = call_problem(overloads, name, count) {
                let error = Error::invalid(format!("{kind} '{}' would fail: {problem}", object.name))
                    .hint("change the call, or define a procedure with these parameters");
                return Err(change.step.locate(error));
            }
        }
    }
    Ok(())
}

/// The overload that a change defines or drops.
fn procedure_of<'s>(change: &Change<'s>) -> Option<&'s Object> {
    change.step.object().filter(|object| object.kind == Kind::Procedure)
}

async fn overloads_after(client: &Client, changes: &[Change<'_>]) -> Result<BTreeSet<Object>> {
    let mut overloads: BTreeSet<Object> = list_procedures(client).await?.into_iter().collect();
    for change in changes {
        let Some(procedure) = procedure_of(change) else { continue };
        if matches!(change.step.effect, Effect::Drop { .. }) {
            overloads.remove(procedure);
        } else {
            overloads.insert(procedure.clone());
        }
    }
    Ok(overloads)
}

/// Why a call with `count` arguments would fail, if it would.
fn call_problem(overloads: &BTreeSet<Object>, name: &str, count: usize) -> Option<String> {
    let mut signatures = Vec::new();
    for overload in overloads.iter().filter(|overload| overload.name.name == name) {
        if parameter_count(overload) == Some(count) {
            return None;
        }
        signatures.push(format!("{name}{}", overload.signature));
    }
    if signatures.is_empty() {
        return Some(format!("it calls procedure '{name}', which the script drops"));
    }
    Some(format!("wrong number of arguments for {}: {count}", signatures.join(" or ")))
}

fn parameter_count(overload: &Object) -> Option<usize> {
    match stevedore_parser::task::parse(&format!("DESC PROCEDURE p{}", overload.signature)) {
        Ok(Statement::Procedure(ProcedureStatement::Describe(procedure))) => {
            procedure.types.map(|types| types.len())
        }
        _ => None,
    }
}

/// The number of arguments in each call of `name` by a task or procedure.
fn argument_counts(definition: &Statement, name: &str) -> Vec<usize> {
    let mut counts = Vec::new();
    for (_, statement) in all_body_statements(definition) {
        let statement = match statement {
            Statement::WithSettings { statement, .. } => *statement,
            statement => statement,
        };
        // Later calls may use a procedure that the body creates.
        if matches!(statement.defined(), Some((Kind::Procedure, ..))) {
            break;
        }
        if let Statement::Procedure(ProcedureStatement::Call(call)) = &statement
            && call.name == name
        {
            counts.push(call.arguments.len());
        }
    }
    counts
}
