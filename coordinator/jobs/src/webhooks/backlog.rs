//! The messages in the state that webhooks have yet to receive.

use std::collections::HashMap;

use stevedore_state::alerts::{self, Kind, Sender};
use stevedore_state::problems::{self, Phase, ProblemCommand};
use stevedore_state::{Command, ReadView, tasks};
use stevedore_types::Result;
use stevedore_types::clock::{DAY_MS, UnixMillis};

use super::message::Message;
use super::problem_messages::problem_message;

/// Identifies a message among those of one webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub(super) problem: u64,
    pub(super) phase: Phase,
}

/// A message that may be sent. The state withholds a resolution until its opening is sent, so any order is correct.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub(super) source: Source,
    pub(super) created_on_ms: UnixMillis,
    /// `None` while the problem is open.
    pub(super) expires_on_ms: Option<UnixMillis>,
}

/// The messages of every webhook, oldest first.
pub(super) type Backlog = HashMap<String, Vec<Waiting>>;

/// Must not run on an async thread.
pub(super) fn read(view: &dyn ReadView) -> Result<Backlog> {
    let mut backlog = Backlog::new();
    for integration in tasks::integrations(view)? {
        let mut messages = Vec::new();
        for announcement in problems::unsent_announcements(view, &integration.name)? {
            let Some(phase) = announcement.unsent_phase() else { continue };
            messages.push(Waiting {
                source: Source { problem: announcement.problem, phase },
                created_on_ms: announcement.time_ms(phase),
                expires_on_ms: announcement.resolved_on_ms.map(|ms| ms + DAY_MS),
            });
        }
        messages.sort_by_key(|waiting| waiting.created_on_ms);
        backlog.insert(integration.name, messages);
    }
    Ok(backlog)
}

/// A message with its content.
pub(super) struct Outgoing {
    /// `None` if EVENTS excludes it.
    pub(super) message: Option<Message>,
    /// The object that needs USAGE on the webhook to send it.
    pub(super) sender: Option<Sender>,
    /// Removes it from the backlog.
    pub(super) end: Command,
}

/// Returns `None` if the message no longer waits for this webhook.
pub(super) fn prepare(view: &dyn ReadView, webhook: &str, source: Source) -> Result<Option<Outgoing>> {
    let Source { problem, phase } = source;
    let announcement = problems::announcement(view, webhook, problem)?;
    let Some(announcement) = announcement.filter(|known| known.unsent_phase() == Some(phase)) else {
        return Ok(None);
    };
    let is_wanted = phase == Phase::Opened || alerts::options(view, webhook)?.receives(Kind::Recoveries);
    let message = is_wanted.then(|| problem_message(&announcement, phase));
    // An object that was dropped, or names another webhook now, has no USAGE to check. Its problem must still be resolved.
    let sender = match announcement.notice.sender {
        Some(sender) if sender.integration(view)?.as_deref() == Some(webhook) => Some(sender),
        _ => None,
    };
    let end = ProblemCommand::EndMessage { integration: webhook.to_owned(), problem, phase }.into();
    Ok(Some(Outgoing { message, sender, end }))
}
