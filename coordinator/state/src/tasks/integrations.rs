//! DDL on webhooks, and the namespace of notification integrations, which they share with event sources.

use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::{NotificationIntegration, Webhook, integration, tasks};
use crate::accounts::{self, Object};
use crate::alerts::{AlertOptions, set_options};
use crate::catalog::objects::{check_name, missing};
use crate::catalog::quoted_name;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{event_sources, keyed, keys, pipes, problems, sealing};

pub(crate) const KIND: &str = "notification integration";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    /// A webhook.
    Outgoing,
    /// An event source.
    Incoming,
}

pub(crate) struct NameClaim {
    /// False if IF NOT EXISTS found an integration.
    pub(crate) is_granted: bool,
    pub(crate) version: u64,
    pub(crate) created_on_ms: UnixMillis,
}

/// The direction, version and creation time of an integration.
fn find(writes: &WriteSet<'_>, name: &str) -> Result<Option<(Direction, u64, UnixMillis)>> {
    if let Some(webhook) = integration(writes.view(), name)? {
        return Ok(Some((Direction::Outgoing, webhook.version, webhook.created_on_ms)));
    }
    let source = event_sources::event_source(writes.view(), name)?;
    Ok(source.map(|source| (Direction::Incoming, source.version, source.created_on_ms)))
}

/// Applies IF NOT EXISTS and OR REPLACE. An integration of the other direction is dropped, which requires that it is unused.
pub(crate) fn claim_name(
    writes: &mut WriteSet<'_>,
    name: &str,
    direction: Direction,
    (if_not_exists, or_replace): (bool, bool),
) -> Outcome<NameClaim> {
    check_name(KIND, name)?;
    let Some((existing, version, created_on_ms)) = find(writes, name)? else {
        return Ok(NameClaim { is_granted: true, version: 1, created_on_ms: writes.now_ms });
    };
    if if_not_exists {
        return Ok(NameClaim { is_granted: false, version, created_on_ms });
    }
    if !or_replace {
        return refuse(Error::already_exists(format!("{KIND} '{name}' exists already")).about(name));
    }
    if existing != direction {
        drop(writes, name, false)?;
    }
    Ok(NameClaim { is_granted: true, version: version + 1, created_on_ms })
}

pub(crate) fn check_version(name: &str, current: u64, expected: u64) -> Outcome<()> {
    if current != expected {
        let error = Error::conflict(format!("{KIND} '{name}' was changed meanwhile"));
        return refuse(error.retryable(true).hint("run the statement again"));
    }
    Ok(())
}

pub(crate) fn create(
    writes: &mut WriteSet<'_>,
    name: &str,
    enabled: bool,
    webhook: &Webhook,
    comment: &str,
    mode: (bool, bool),
) -> Outcome<CommandResult> {
    let claim = claim_name(writes, name, Direction::Outgoing, mode)?;
    if claim.is_granted {
        put(writes, name, (claim.version, claim.created_on_ms), enabled, webhook, comment)?;
        set_options(writes, name, &AlertOptions::default())?;
    }
    Ok(CommandResult::Created { id: claim.version, created: claim.is_granted })
}

pub(crate) fn alter(
    writes: &mut WriteSet<'_>,
    name: &str,
    version: u64,
    enabled: bool,
    webhook: &Webhook,
    comment: &str,
) -> Outcome<CommandResult> {
    let Some(existing) = integration(writes.view(), name)? else { return refuse(missing(KIND, name)) };
    check_version(name, existing.version, version)?;
    put(writes, name, (version + 1, existing.created_on_ms), enabled, webhook, comment)?;
    Ok(CommandResult::Done)
}

fn put(
    writes: &mut WriteSet<'_>,
    name: &str,
    (version, created_on_ms): (u64, i64),
    enabled: bool,
    webhook: &Webhook,
    comment: &str,
) -> Outcome<()> {
    sealing::check(writes, std::iter::once(&webhook.url).chain(&webhook.authorization_header))?;
    let integration = NotificationIntegration {
        name: name.to_owned(),
        enabled,
        webhook: webhook.clone(),
        comment: comment.to_owned(),
        created_on_ms,
        version,
    };
    writes.put(keys::integration(name), &integration)?;
    if !enabled {
        problems::forget_delivery_failure(writes, name)?;
    }
    Ok(())
}

pub(crate) fn drop(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    let Some((direction, ..)) = find(writes, name)? else {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing(KIND, name))
        };
    };
    let user = tasks(writes.view())?
        .into_iter()
        .find(|task| task.definition.error_integration.as_deref() == Some(name));
    if let Some(user) = user {
        return refuse(
            Error::conflict(format!("{KIND} '{name}' cannot be dropped: task '{}' names it", user.name))
                .about(name)
                .hint(format!("ALTER TASK {} UNSET ERROR_INTEGRATION", writes.sql_name(&user.name)?)),
        );
    }
    for pipe in pipes::pipes(writes.view())? {
        let (option, used) = match direction {
            Direction::Outgoing => ("ERROR_INTEGRATION", pipe.definition.error_integration),
            Direction::Incoming => ("INTEGRATION", pipe.definition.integration),
        };
        if used.as_deref() == Some(name) {
            let error =
                Error::conflict(format!("{KIND} '{name}' cannot be dropped: pipe '{}' uses it", pipe.name));
            return refuse(
                error.about(name).hint(format!("ALTER PIPE {} UNSET {option}", quoted_name(&pipe.name))),
            );
        }
    }
    for user in keyed::keyed_tables(writes.view())? {
        if user.options.error_integration.as_deref() == Some(name) {
            let table = keyed::sql_name(writes.view(), user.table)?;
            let error =
                Error::conflict(format!("{KIND} '{name}' cannot be dropped: keyed table {table} uses it"));
            return refuse(error.about(name).hint(format!("ALTER TABLE {table} UNSET ERROR_INTEGRATION")));
        }
    }
    match direction {
        Direction::Outgoing => writes.delete(keys::integration(name)),
        Direction::Incoming => event_sources::delete(writes, name),
    }
    set_options(writes, name, &AlertOptions::default())?;
    problems::forget_integration(writes, name)?;
    accounts::forget(writes, &Object::Integration(name.to_owned()))?;
    Ok(CommandResult::Dropped { existed: true })
}
