//! Checks the changes of objects that all databases share: who else uses them, and which overloads stay behind.

use std::collections::BTreeSet;

use stevedore_parser::ast::{ObjectKind as Kind, ProcedureStatement, Statement};
use stevedore_parser::stored_text::mentions;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::Warning;
use super::inventory::{Inventory, list_procedures};
use super::plan::{Action, Change};
use super::script::{DEFAULT_DATABASE, Step};
use crate::client::Client;

const REMEDY: &str = "names are global, so use one for each environment, such as name_${env}";

/// Other parameter types create an overload, and calls may keep choosing the old one.
pub(super) async fn check_overloads<'s>(client: &Client, changes: &[Change<'s>]) -> Result<Vec<Warning<'s>>> {
    let mut warnings = Vec::new();
    for change in changes.iter().filter(|change| change.action == Action::Create) {
        let Some(new) = change.step.object().filter(|object| object.kind == Kind::Procedure) else {
            continue;
        };
        for old in list_procedures(client).await? {
            if old.name == new.name && changes.iter().all(|other| other.step.object() != Some(&old)) {
                let signature = &old.signature;
                let name = new.name.in_sql();
                let text = format!(
                    "{name}{} does not replace {name}{signature}, whose old body still runs for the calls that match it; \
                     to replace it, add DROP PROCEDURE IF EXISTS {name}{signature} to the script",
                    new.signature
                );
                warnings.push(Warning { step: change.step, code: Code::OTHER_OVERLOAD, text });
            }
        }
    }
    Ok(warnings)
}

/// Warns if a script for some databases changes what the pipes and tasks of another one use.
///
/// # Errors
/// If a task or procedure of another environment would work on this script's tables instead of its own.
pub(super) async fn check_other_databases<'s>(
    client: &Client,
    inventory: &Inventory<'_>,
    changes: &[Change<'s>],
) -> Result<Vec<Warning<'s>>> {
    let own = script_databases(changes);
    let mut warnings = Vec::new();
    // Such a script manages shared objects on purpose.
    if own.iter().all(|name| *name == DEFAULT_DATABASE) {
        return Ok(warnings);
    }
    for change in changes.iter().filter(|change| matches!(change.action, Action::Alter | Action::Drop)) {
        let step = change.step;
        let Some(object) = step.object().filter(|object| !object.kind.is_in_database()) else { continue };
        let users = inventory.users_of(object).await;
        if let Some(Redirection { from, to }) =
            find_redirection(client, step, &inventory.databases, &own).await
        {
            let effect = format!("{object} would work on database '{to}' instead of '{from}'");
            // All environments share the default database.
            let caller = users.iter().find(|(_, definition)| {
                definition.database == DEFAULT_DATABASE || !own.contains(definition.database.as_str())
            });
            if let Some((caller, _)) = caller {
                let error =
                    Error::invalid(format!("{effect}, also for {} '{}'", caller.kind, caller.object.name))
                        .diagnosed(Code::UNSAFE_CHANGE)
                        .hint(format!("{REMEDY}; if the change is intended, run it with stevedore sql"));
                return Err(step.locate(error));
            }
            let text = format!("{effect}, for every client that calls it; {REMEDY}");
            warnings.push(Warning { step, code: Code::OTHER_DATABASE, text });
        }
        let mut reported = BTreeSet::new();
        for (user, definition) in users {
            let database = definition.database;
            // A procedure belongs to no database.
            if user.kind == Kind::Procedure
                || own.contains(database.as_str())
                || !reported.insert(database.clone())
            {
                continue;
            }
            let text = format!(
                "{object} is also used by {} '{}' of database '{database}', which this change affects too; {REMEDY}",
                user.kind, user.object.name
            );
            warnings.push(Warning { step, code: Code::OTHER_DATABASE, text });
        }
    }
    Ok(warnings)
}

fn script_databases<'a>(changes: &'a [Change<'_>]) -> BTreeSet<&'a str> {
    let objects = changes.iter().flat_map(|change| change.uses.iter().chain(change.step.object()));
    objects.filter(|object| object.kind == Kind::Database).map(|object| object.name.name.as_str()).collect()
}

/// A procedure will name one of the script's databases in place of another database.
struct Redirection {
    from: String,
    to: String,
}

async fn find_redirection(
    client: &Client,
    step: &Step,
    databases: &[String],
    own: &BTreeSet<&str>,
) -> Option<Redirection> {
    let qualifiers = |statement: &Statement| match statement {
        Statement::Procedure(ProcedureStatement::Create(create)) => Some(mentions(&create.body).qualifiers),
        _ => None,
    };
    let new = qualifiers(&step.statement)?;
    let old = qualifiers(&step.object()?.definition(Kind::Procedure, client).await?.statement)?;
    let from = old.difference(&new).find(|name| databases.contains(name) && !own.contains(name.as_str()))?;
    let to = new.difference(&old).find(|name| own.contains(name.as_str()))?;
    Some(Redirection { from: from.clone(), to: to.clone() })
}
