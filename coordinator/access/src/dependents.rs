//! The state refuses to drop an object that others depend on, and names them. It does not know what the user may see, so commands
//! that hidden objects prevent are refused here first.

use stevedore_state::accounts::sponsors::{Access, AccessChange, Reference};
use stevedore_state::accounts::{self, AccountCommand, Grantee, Object, Rights};
use stevedore_state::alerts;
use stevedore_state::catalog::{self, views};
use stevedore_state::command::Command;
use stevedore_state::event_sources::EventSourceCommand;
use stevedore_state::pipes::pipes;
use stevedore_state::tasks::{TaskCommand, tasks};
use stevedore_state::view::ReadView;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

/// `None` is a catalog or an integration, whose definitions need SUPER.
type Dependents = Vec<Option<Object>>;

/// `changes` are those that accompany the command.
pub fn check_visible(rights: &Rights, command: &Command, changes: &[AccessChange]) -> Result<()> {
    if rights.is_unlimited() {
        return Ok(());
    }
    let Some((kind, name, dependents)) = find(&**rights.view(), command, changes)? else { return Ok(()) };
    for dependent in dependents {
        let is_visible = match dependent {
            Some(object) => rights.sees(&object)?,
            None => rights.may(Privilege::Super, &Object::Everything)?,
        };
        if !is_visible {
            let message =
                format!("{kind} '{name}' cannot be dropped or replaced: objects of other users depend on it");
            return Err(Error::conflict(message)
                .about(name)
                .hint("an administrator can see and change them"));
        }
    }
    Ok(())
}

/// The kind and name of the object that a command removes, and what prevents that.
fn find<'a>(
    view: &dyn ReadView,
    command: &'a Command,
    changes: &[AccessChange],
) -> Result<Option<(&'static str, &'a str, Dependents)>> {
    const INTEGRATION: &str = "notification integration";
    let users = |access: fn(String) -> Access, name: &str| users_of(view, &access(name.to_owned()), changes);
    Ok(Some(match command {
        Command::DropConnection { name, .. } => ("connection", name, users(Access::Connection, name)?),
        Command::CreateConnection { name, storage_type, or_replace: true, .. }
            if catalog::connection(view, name)?.is_some_and(|known| known.storage_type != *storage_type) =>
        {
            (
                "connection",
                name,
                users(Access::Connection, name)?.into_iter().filter(Option::is_some).collect(),
            )
        }
        Command::Task(TaskCommand::DropIntegration { name, .. }) => {
            (INTEGRATION, name, [users(Access::Events, name)?, users(Access::Webhook, name)?].concat())
        }
        Command::EventSource(EventSourceCommand::Create { name, or_replace: true, .. }) => {
            (INTEGRATION, name, users(Access::Webhook, name)?)
        }
        Command::Task(TaskCommand::Drop { name, .. }) => {
            let followers = tasks(view)?.into_iter().filter(|task| task.definition.after.contains(name));
            ("task", name, followers.map(|task| Some(Object::Task(task.id))).collect())
        }
        Command::Task(command) => match command.without_alert_options() {
            TaskCommand::CreateIntegration { name, or_replace: true, .. } => {
                (INTEGRATION, name, users(Access::Events, name)?)
            }
            _ => return Ok(None),
        },
        Command::ForgetWorkerGroup { group, .. } if !group.is_default() => {
            let users = tasks_and_pipes(view)?.into_iter().filter(|(_, warehouse)| warehouse == group);
            ("warehouse", group.as_str(), users.map(|(object, _)| Some(object)).collect())
        }
        Command::Account(
            AccountCommand::DropUser { name, .. } | AccountCommand::CreateUser { name, or_replace: true, .. },
        ) => ("user", name, running_as(view, &Grantee::User(name.clone()))?),
        Command::Account(AccountCommand::DropRole { name, .. }) => {
            ("role", name, running_as(view, &Grantee::Role(name.clone()))?)
        }
        _ => return Ok(None),
    }))
}

pub(crate) fn users_of(view: &dyn ReadView, access: &Access, changes: &[AccessChange]) -> Result<Dependents> {
    let mut users = Reference::all(view)?;
    users.retain(|(reference, referrer)| {
        let is_detached = matches!(referrer.object, Some(Object::Stage(_)))
            && changes.contains(&AccessChange::Detach { stage: reference.name.clone() });
        referrer.access.as_ref() == Some(access) && !is_detached
    });
    Ok(users.into_iter().map(|(_, referrer)| referrer.object).collect())
}

fn tasks_and_pipes(view: &dyn ReadView) -> Result<Vec<(Object, WorkerGroup)>> {
    let tasks = tasks(view)?.into_iter().map(|task| (Object::Task(task.id), task.definition.warehouse));
    let pipes = pipes(view)?.into_iter().map(|pipe| (Object::Pipe(pipe.id), pipe.definition.warehouse));
    Ok(tasks.chain(pipes).collect())
}

fn running_as(view: &dyn ReadView, owner: &Grantee) -> Result<Dependents> {
    let (live, mut found) = (tasks_and_pipes(view)?, Vec::new());
    for owned in accounts::owners(view)?.into_iter().filter(|owned| owned.by == *owner) {
        let exists = match &owned.object {
            Object::View(id) => views::by_id(view, *id)?.is_some(),
            Object::Integration(name) => alerts::options(view, name)?.watch.is_some(),
            other => live.iter().any(|(object, _)| object == other),
        };
        found.extend(exists.then_some(Some(owned.object)));
    }
    Ok(found)
}
