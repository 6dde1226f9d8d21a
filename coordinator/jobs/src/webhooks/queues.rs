//! The four queues of messages in the state: the ungrouped alerts of pipes, failed runs, groups of alerts, and announcements.

use std::collections::HashMap;

use stevedore_cluster::replica::Replica;
use stevedore_state::alerts::{self, Group, Kind, Sender};
use stevedore_state::pipes::{self, PipeChange, PipeId};
use stevedore_state::problems::{self, Phase, ProblemCommand};
use stevedore_state::tasks::{self, TaskCommand};
use stevedore_state::{Command, ReadView};
use stevedore_types::Result;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::ids::TaskRun;

use super::alert_messages::{failed_run_message, group_message, pipe_message};
use super::message::Message;
use super::problem_messages::problem_message;

/// Identifies a message among those of one webhook.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Source {
    PipeAlert { pipe: PipeId, number: u64 },
    FailedRun(TaskRun),
    Group { sender: Sender, number: u64 },
    Problem { number: u64, phase: Phase },
}

/// A message that may be sent. The queues withhold a recovery until what it resolves has left them, so any order is correct.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub(super) source: Source,
    pub(super) created_on_ms: UnixMillis,
    /// `None` while it does not age.
    pub(super) expires_on_ms: Option<UnixMillis>,
}

#[derive(Default)]
pub(super) struct Backlog {
    /// Oldest first. Has every webhook, and the names of missing ones that have messages.
    pub(super) by_webhook: HashMap<String, Vec<Waiting>>,
    /// Some sender has a group of alerts, which may not be due yet.
    has_open_groups: bool,
}

/// The pipes that have ungrouped alerts. Must not run on an async thread.
pub(super) fn pipes_with_alerts(view: &dyn ReadView) -> Result<Vec<PipeId>> {
    let mut found = Vec::new();
    for pipe in pipes::pipes(view)? {
        if !pipes::alerts(view, pipe.id)?.is_empty() {
            found.push(pipe.id);
        }
    }
    Ok(found)
}

impl Backlog {
    /// Whether only a change of the state can make a message due.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_open_groups && self.by_webhook.values().all(Vec::is_empty)
    }

    /// Must not run on an async thread.
    pub(super) fn read(
        view: &dyn ReadView,
        pipes_with_alerts: &[PipeId],
        now_ms: UnixMillis,
    ) -> Result<Self> {
        let mut backlog = Self::default();
        for &pipe in pipes_with_alerts {
            for alert in pipes::alerts(view, pipe)? {
                let source = Source::PipeAlert { pipe, number: alert.number };
                backlog.add(&alert.integration, source, alert.created_on_ms, Some(alert.created_on_ms));
            }
        }
        for failure in tasks::notifications(view, usize::MAX)? {
            let source = Source::FailedRun(failure.run);
            backlog.add(&failure.integration, source, failure.created_on_ms, Some(failure.created_on_ms));
        }
        for sender in alerts::senders_with_alerts(view)? {
            backlog.has_open_groups = true;
            let integration = sender.integration(view)?.unwrap_or_default();
            for group in alerts::due_groups(view, &sender, now_ms)? {
                let source = Source::Group { sender: sender.clone(), number: group.number };
                backlog.add(&integration, source, group.created_on_ms, group.sealed_on_ms);
            }
        }
        for integration in tasks::integrations(view)? {
            for announcement in problems::unsent_announcements(view, &integration.name, usize::MAX)? {
                let Some(phase) = announcement.unsent_phase() else { continue };
                let source = Source::Problem { number: announcement.problem, phase };
                let resolved_on_ms = announcement.resolved_on_ms;
                let created_on_ms = resolved_on_ms
                    .filter(|_| phase == Phase::Resolved)
                    .unwrap_or(announcement.announced_on_ms);
                backlog.add(&integration.name, source, created_on_ms, resolved_on_ms);
            }
            backlog.by_webhook.entry(integration.name).or_default();
        }
        for messages in backlog.by_webhook.values_mut() {
            messages.sort_by_key(|waiting| waiting.created_on_ms);
        }
        Ok(backlog)
    }

    fn add(
        &mut self,
        webhook: &str,
        source: Source,
        created_on_ms: UnixMillis,
        ages_from_ms: Option<UnixMillis>,
    ) {
        let waiting = Waiting { source, created_on_ms, expires_on_ms: ages_from_ms.map(|ms| ms + DAY_MS) };
        self.by_webhook.entry(webhook.to_owned()).or_default().push(waiting);
    }
}

/// A message with its content.
pub(super) struct Outgoing {
    /// `None` if there is nothing to send.
    pub(super) message: Option<Message>,
    /// The object that needs USAGE on the webhook to send it.
    pub(super) sender: Option<Sender>,
    /// Removes it from its queue.
    pub(super) end: Command,
}

/// Seals a group first. Returns `None` if the message no longer waits for this webhook.
pub(super) async fn prepare(replica: &Replica, webhook: &str, source: &Source) -> Result<Option<Outgoing>> {
    if let Source::Group { sender, number } = source {
        let group = due_group(&*replica.local(), sender, *number, replica.now_ms())?;
        if group.is_some_and(|group| group.sealed_on_ms.is_none()) {
            replica
                .propose(TaskCommand::SealAlerts { sender: sender.clone(), group: *number }.into())
                .await?;
        }
    }
    let view = &*replica.local();
    match source {
        Source::PipeAlert { pipe, number } => read_pipe_alert(view, *pipe, *number),
        Source::FailedRun(run) => read_failed_run(view, *run).map(Some),
        Source::Group { sender, number } => match due_group(view, sender, *number, replica.now_ms())? {
            Some(group) => read_group(view, webhook, sender, &group),
            None => Ok(None),
        },
        Source::Problem { number, phase } => read_announcement(view, webhook, *number, *phase),
    }
}

fn due_group(view: &dyn ReadView, sender: &Sender, number: u64, now_ms: UnixMillis) -> Result<Option<Group>> {
    Ok(alerts::due_groups(view, sender, now_ms)?.into_iter().find(|group| group.number == number))
}

fn read_pipe_alert(view: &dyn ReadView, id: PipeId, number: u64) -> Result<Option<Outgoing>> {
    let pipe = pipes::pipes(view)?.into_iter().find(|pipe| pipe.id == id);
    let alert = pipes::alerts(view, id)?.into_iter().find(|alert| alert.number == number);
    Ok(pipe.zip(alert).map(|(pipe, alert)| Outgoing {
        message: Some(pipe_message(&pipe, &alert)),
        sender: Some(Sender::Pipe(pipe.name.clone())),
        end: pipe.change(PipeChange::EndAlert { number }),
    }))
}

fn read_failed_run(view: &dyn ReadView, number: TaskRun) -> Result<Outgoing> {
    let run = tasks::task_run(view, number)?;
    Ok(Outgoing {
        message: run.as_ref().map(failed_run_message),
        sender: run.map(|run| Sender::Task(run.name)),
        end: TaskCommand::EndNotification { run: number }.into(),
    })
}

fn read_group(
    view: &dyn ReadView,
    webhook: &str,
    sender: &Sender,
    group: &Group,
) -> Result<Option<Outgoing>> {
    if group.sealed_on_ms.is_none() || sender.integration(view)?.unwrap_or_default() != webhook {
        return Ok(None);
    }
    let details = alerts::details(view, group.number)?;
    Ok(Some(Outgoing {
        message: Some(group_message(sender, &sender.name(view)?, group, &details)),
        sender: Some(sender.clone()),
        end: TaskCommand::EndAlerts { sender: sender.clone(), group: group.number }.into(),
    }))
}

fn read_announcement(
    view: &dyn ReadView,
    webhook: &str,
    problem: u64,
    phase: Phase,
) -> Result<Option<Outgoing>> {
    let announcement = problems::announcement(view, webhook, problem)?;
    let Some(announcement) = announcement.filter(|known| known.unsent_phase() == Some(phase)) else {
        return Ok(None);
    };
    let options = alerts::options(view, webhook)?;
    let is_wanted = phase == Phase::Opened || options.receives(Kind::Recoveries);
    let message = is_wanted.then(|| problem_message(&announcement, phase, options.interval_ms().is_some()));
    // An object that was dropped, or names another webhook now, has no USAGE to check. Its problem must still be resolved.
    let sender = match announcement.notice.sender {
        Some(sender) if sender.integration(view)?.as_deref() == Some(webhook) => Some(sender),
        _ => None,
    };
    let end = ProblemCommand::EndMessage { integration: webhook.to_owned(), problem, phase }.into();
    Ok(Some(Outgoing { message, sender, end }))
}
