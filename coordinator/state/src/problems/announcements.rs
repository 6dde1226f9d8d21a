//! The messages that each webhook receives about a problem: one when it opens, and one when it is resolved.
//!
//! An announcement is stored before its first message is sent. A webhook that may have received it therefore always receives
//! the resolution, whichever leader sends it.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::{OpenProblem, keys};
use crate::alerts::{Kind, Sender};
use crate::keys::{last_u64, read, scan_all};
use crate::tasks;
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// A problem as one webhook may see it. It never changes, so a message that is sent again is the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The columns of `system.problems`.
    pub object_type: String,
    pub database: Option<String>,
    pub name: String,
    pub code: String,
    pub severity: String,
    pub cause: String,
    pub remedy: Option<String>,
    /// For a problem about failed files, how many there are.
    pub failed_files: u64,
    /// What EVENTS selected it by.
    pub kind: Kind,
    /// Set if the webhook receives it as the ERROR_INTEGRATION of this object, which then needs USAGE on it.
    pub sender: Option<Sender>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Opened,
    Resolved,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// See [`OpenProblem::number`].
    pub problem: u64,
    pub since_ms: UnixMillis,
    pub notice: Notice,
    pub announced_on_ms: UnixMillis,
    pub resolved_on_ms: Option<UnixMillis>,
    /// The notice replaces one that the webhook has received, because more files have failed.
    pub is_update: bool,
    is_opening_sent: bool,
}

impl Announcement {
    /// Whether the webhook has heard of fewer failed files than there are now.
    pub fn is_outdated_by(&self, failed_files: u64) -> bool {
        self.unsent_phase().is_none() && failed_files > self.notice.failed_files
    }

    /// The time of the event that the message reports.
    pub fn time_ms(&self, phase: Phase) -> UnixMillis {
        self.resolved_on_ms.filter(|_| phase == Phase::Resolved).unwrap_or(self.announced_on_ms)
    }

    /// The message to send next, if any.
    pub fn unsent_phase(&self) -> Option<Phase> {
        if self.is_opening_sent { self.resolved_on_ms.map(|_| Phase::Resolved) } else { Some(Phase::Opened) }
    }
}

/// The last attempt to send to a webhook has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryFailure {
    /// The time of the first failure after a success.
    pub since_ms: UnixMillis,
    /// When `error` was recorded.
    pub last_ms: UnixMillis,
    /// The receiver's status and reason, or why it was not reached.
    pub error: String,
}

pub fn announcement(view: &dyn ReadView, integration: &str, problem: u64) -> Result<Option<Announcement>> {
    read(view, &keys::announcement(integration, problem))
}

/// The problems for which the webhook has a message to receive, oldest first.
pub fn unsent_announcements(view: &dyn ReadView, integration: &str) -> Result<Vec<Announcement>> {
    let mut found = Vec::new();
    for (key, _) in scan_all(view, &keys::all_unsent(integration))? {
        found.extend(announcement(view, integration, last_u64(&key)?)?);
    }
    Ok(found)
}

pub fn delivery_failure(view: &dyn ReadView, integration: &str) -> Result<Option<DeliveryFailure>> {
    read(view, &keys::delivery_failure(integration))
}

fn put(writes: &mut WriteSet<'_>, integration: &str, announcement: &Announcement) -> Result<()> {
    let index = keys::unsent(integration, announcement.problem);
    match announcement.unsent_phase() {
        Some(_) => writes.put(index, &())?,
        None => writes.delete(index),
    }
    writes.put(keys::announcement(integration, announcement.problem), announcement)
}

pub(super) fn announce(
    writes: &mut WriteSet<'_>,
    problem: &OpenProblem,
    integration: &str,
    notice: &Notice,
) -> Result<()> {
    let earlier = announcement(writes.view(), integration, problem.number)?;
    let is_known = earlier.as_ref().is_some_and(|earlier| !earlier.is_outdated_by(notice.failed_files));
    if is_known || tasks::integration(writes.view(), integration)?.is_none() {
        return Ok(());
    }
    let new = Announcement {
        problem: problem.number,
        since_ms: problem.since_ms,
        notice: notice.clone(),
        announced_on_ms: writes.now_ms,
        resolved_on_ms: None,
        is_update: earlier.is_some(),
        is_opening_sent: false,
    };
    put(writes, integration, &new)
}

pub(super) fn resolve(writes: &mut WriteSet<'_>, problems: &[u64]) -> Result<()> {
    for integration in tasks::integrations(writes.view())? {
        for problem in problems {
            if let Some(mut known) = announcement(writes.view(), &integration.name, *problem)? {
                known.resolved_on_ms = Some(writes.now_ms);
                put(writes, &integration.name, &known)?;
            }
        }
    }
    Ok(())
}

pub(super) fn end_message(
    writes: &mut WriteSet<'_>,
    integration: &str,
    problem: u64,
    phase: Phase,
) -> Result<()> {
    let Some(known) = announcement(writes.view(), integration, problem)? else { return Ok(()) };
    if known.unsent_phase() != Some(phase) {
        return Ok(());
    }
    match phase {
        Phase::Opened => put(writes, integration, &Announcement { is_opening_sent: true, ..known })?,
        Phase::Resolved => {
            writes.delete(keys::unsent(integration, problem));
            writes.delete(keys::announcement(integration, problem));
        }
    }
    Ok(())
}

pub(super) fn record_delivery(
    writes: &mut WriteSet<'_>,
    integration: &str,
    error: Option<&str>,
) -> Result<()> {
    let key = keys::delivery_failure(integration);
    let is_enabled = tasks::integration(writes.view(), integration)?.is_some_and(|known| known.enabled);
    let Some(error) = error.filter(|_| is_enabled) else {
        writes.delete(key);
        return Ok(());
    };
    let last_ms = writes.now_ms;
    let since_ms = writes.read::<DeliveryFailure>(&key)?.map_or(last_ms, |earlier| earlier.since_ms);
    writes.put(key, &DeliveryFailure { since_ms, last_ms, error: error.to_owned() })
}

/// Deletes the records of a dropped webhook, because another user may take its name. Lower feature levels have none.
pub(crate) fn forget_integration(writes: &mut WriteSet<'_>, integration: &str) -> Result<()> {
    for prefix in [keys::announcements(integration), keys::all_unsent(integration)] {
        for (key, _) in scan_all(writes.view(), &prefix)? {
            writes.delete(key);
        }
    }
    forget_delivery_failure(writes, integration)
}

/// Writes nothing at lower feature levels, which record no failures.
pub(crate) fn forget_delivery_failure(writes: &mut WriteSet<'_>, integration: &str) -> Result<()> {
    if delivery_failure(writes.view(), integration)?.is_some() {
        writes.delete(keys::delivery_failure(integration));
    }
    Ok(())
}
