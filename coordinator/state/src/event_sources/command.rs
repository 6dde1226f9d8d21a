//! The commands on event sources.

use serde::{Deserialize, Serialize};
use stevedore_types::Error;

use super::{
    Channel, EventSource, SourceStatus, event_source, event_sources, source_key, status, status_key,
};
use crate::catalog::objects::missing;
use crate::result::CommandResult;
use crate::tasks::integrations::{Direction, KIND, check_version, claim_name};
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{catalog, sealing};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventSourceCommand {
    Create {
        name: String,
        enabled: bool,
        channel: Channel,
        comment: String,
        if_not_exists: bool,
        or_replace: bool,
    },
    /// The new definition, with the version that it is based on.
    Alter(EventSource),
    /// Adds to the status, unless the source was dropped.
    Report { name: String, increment: SourceStatus },
}

impl EventSourceCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_notification_integration",
            Self::Alter(_) => "alter_notification_integration",
            Self::Report { .. } => "report_events",
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &EventSourceCommand) -> Outcome<CommandResult> {
    match command.clone() {
        EventSourceCommand::Create { name, enabled, channel, comment, if_not_exists, or_replace } => {
            let claim = claim_name(writes, &name, Direction::Incoming, (if_not_exists, or_replace))?;
            let (version, created_on_ms) = (claim.version, claim.created_on_ms);
            if claim.is_granted {
                writes.delete(status_key(&name));
                put(writes, &EventSource { name, enabled, channel, comment, created_on_ms, version })?;
            }
            return Ok(CommandResult::Created { id: version, created: claim.is_granted });
        }
        EventSourceCommand::Alter(source) => {
            let Some(existing) = event_source(writes.view(), &source.name)? else {
                return refuse(missing(KIND, &source.name));
            };
            check_version(&source.name, existing.version, source.version)?;
            put(writes, &EventSource { version: source.version + 1, ..source })?;
        }
        EventSourceCommand::Report { name, increment } => {
            if event_source(writes.view(), &name)?.is_some() {
                let mut total = status(writes.view(), &name)?;
                total.merge(increment);
                writes.put(status_key(&name), &total)?;
            }
        }
    }
    Ok(CommandResult::Done)
}

fn put(writes: &mut WriteSet<'_>, source: &EventSource) -> Outcome<()> {
    match &source.channel {
        Channel::Http { token } => sealing::check(writes, [token])?,
        Channel::Queue { url, connection, kind: _ } => {
            if catalog::connection(writes.view(), connection)?.is_none() {
                return refuse(missing("connection", connection));
            }
            // Each would delete the events that are meant for the other's pipes.
            let competes =
                |other: &EventSource| other.name != source.name && other.channel.url() == Some(url);
            if let Some(other) = event_sources(writes.view())?.into_iter().find(competes) {
                let error = Error::conflict(format!("{KIND} '{}' already uses this queue", other.name));
                return refuse(error.hint("one integration can serve many pipes"));
            }
        }
    }
    Ok(writes.put(source_key(&source.name), source)?)
}

pub(crate) fn delete(writes: &mut WriteSet<'_>, name: &str) {
    writes.delete(source_key(name));
    writes.delete(status_key(name));
}

pub(crate) fn check_connection_unused(writes: &WriteSet<'_>, name: &str) -> Outcome<()> {
    for source in event_sources(writes.view())? {
        if matches!(source.channel, Channel::Queue { connection, .. } if connection == name) {
            let message = format!("connection '{name}' cannot be dropped: {KIND} '{}' uses it", source.name);
            return refuse(
                Error::conflict(message).hint("drop the integration first, or give it another connection"),
            );
        }
    }
    Ok(())
}
