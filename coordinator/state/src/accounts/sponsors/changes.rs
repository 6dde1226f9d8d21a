//! Records sponsors together with the command that needs them.

use serde::{Deserialize, Serialize};
use stevedore_types::privilege::Privilege;

use super::{Reference, ReferenceKind};
use crate::accounts::rights::grantee_may;
use crate::accounts::{Grantee, Object, PUBLIC, grants, has_users};
use crate::command::Command;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};
use crate::{apply, tasks};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessChange {
    Sponsor {
        reference: Reference,
        sponsors: Vec<Grantee>,
    },
    /// Removes the sponsors of a stage, so that its connection can be dropped.
    Detach {
        stage: String,
    },
    /// A new webhook. Without an owner, `public` may use it.
    Webhook {
        name: String,
        owner: Option<Grantee>,
    },
}

pub(crate) fn run(
    writes: &mut WriteSet<'_>,
    changes: &[AccessChange],
    command: &Command,
) -> Outcome<CommandResult> {
    for change in changes {
        if let AccessChange::Detach { stage } = change {
            writes.put(ReferenceKind::StageSource.of(stage).key(), &Vec::<Grantee>::new())?;
        }
    }
    let result = apply::run(writes, command)?;
    if let CommandResult::Created { created: false, .. } = result {
        return Ok(result);
    }
    for change in changes {
        match change {
            AccessChange::Sponsor { reference, sponsors } => match (reference.kind, &result) {
                (ReferenceKind::KeyedAlerts, CommandResult::Table { created: false, .. }) => {}
                // The id of a new table is only known now.
                (ReferenceKind::KeyedAlerts, CommandResult::Table { table, .. }) => {
                    writes.put(Reference::keyed_alerts(*table).key(), sponsors)?;
                }
                _ => writes.put(reference.key(), sponsors)?,
            },
            AccessChange::Webhook { name, owner: None } => share_webhook(writes, name)?,
            AccessChange::Webhook { name, owner: Some(owner) } => {
                grants::give(writes, &Object::Integration(name.clone()), owner)?;
            }
            AccessChange::Detach { .. } => {}
        }
    }
    Ok(result)
}

fn share_webhook(writes: &mut WriteSet<'_>, name: &str) -> Outcome<()> {
    let (webhook, public) = (Object::Integration(name.to_owned()), Grantee::Role(PUBLIC.to_owned()));
    grants::grant(writes, &webhook, &[Privilege::Usage].into(), &public).map(drop)
}

/// Keeps the objects of earlier releases working, and records their sponsors before any further REVOKE.
pub(crate) fn upgrade(writes: &mut WriteSet<'_>) -> Outcome<()> {
    for webhook in tasks::integrations(writes.view())? {
        share_webhook(writes, &webhook.name)?;
    }
    if has_users(writes.view())? {
        for (reference, _) in Reference::all(writes.view())? {
            writes.put(reference.key(), &reference.sponsors(writes.view())?)?;
        }
    }
    Ok(())
}

/// Removes a sponsor who is being dropped. The administrators take over the working objects that they own from now on, and those
/// that one of them has set up.
pub(crate) fn forget_grantee(writes: &mut WriteSet<'_>, grantee: &Grantee) -> Outcome<()> {
    // Only administrators own the cluster.
    let is_administrator = grantee_may(writes.view(), grantee, Privilege::Ownership, &Object::Everything)?;
    for (reference, referrer) in Reference::all(writes.view())? {
        let view = writes.view();
        let Some(mut sponsors) = reference.recorded(view)?.filter(|all| all.contains(grantee)) else {
            continue;
        };
        sponsors.retain(|sponsor| sponsor != grantee);
        let works =
            referrer.access.as_ref().map_or(Ok(false), |access| access.is_granted_to(view, grantee))?;
        if is_administrator || works && referrer.owner(view)?.is_none_or(|owner| owner == *grantee) {
            sponsors.push(Grantee::administrators());
        }
        writes.put(reference.key(), &sponsors)?;
    }
    Ok(())
}
