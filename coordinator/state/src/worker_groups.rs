//! The cluster's worker groups, which SQL calls warehouses.
//!
//! Owns the names by which a statement or task may select workers. A group is created when its first worker registers. It
//! remains while its workers are offline, so that restarting them causes no failures. `default` always exists and has no
//! record. A group is removed once it is unused: the leader states since when it has seen no worker of the group, and this
//! module checks that no task or live job refers to it. This module never knows which workers are alive; only the leader's
//! memory holds worker sessions.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::pipes::pipes;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{jobs, keys, tasks};

/// Maximum number of groups other than `default`.
pub(crate) const MAX_WORKER_GROUPS: usize = 256;

/// A group that a worker has registered in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownGroup {
    pub group: WorkerGroup,
    /// When its first worker registered.
    pub created_on_ms: UnixMillis,
    /// When a live worker of the group was last recorded.
    pub seen_ms: UnixMillis,
}

/// The record of a group; `default` has none.
pub fn worker_group(view: &dyn ReadView, group: &WorkerGroup) -> Result<Option<KnownGroup>> {
    keys::read(view, &keys::worker_group(group.as_str()))
}

/// All groups except `default`, sorted by name.
pub fn worker_groups(view: &dyn ReadView) -> Result<Vec<KnownGroup>> {
    keys::read_all(view, &keys::worker_groups())
}

/// Checks that a group exists.
///
/// # Errors
/// Not found, listing the existing groups; storage.
pub fn require_worker_group(view: &dyn ReadView, group: &WorkerGroup) -> Result<()> {
    match missing(view, group)? {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Describes a task, pipe, keyed table or live job that prevents the group from being removed, whether or not it has workers.
pub fn user_of(view: &dyn ReadView, group: &WorkerGroup) -> Result<Option<String>> {
    if let Some(task) = tasks::tasks(view)?.iter().find(|task| task.definition.warehouse == *group) {
        return Ok(Some(format!("task '{}' names it", task.name)));
    }
    if let Some(pipe) = pipes(view)?.iter().find(|pipe| pipe.definition.warehouse == *group) {
        return Ok(Some(format!("pipe '{}' uses it", pipe.name)));
    }
    if crate::keyed::keyed_tables(view)?.iter().any(|keyed| keyed.options.warehouse == *group) {
        return Ok(Some("a keyed table uses it".to_owned()));
    }
    for id in jobs::live_jobs(view)? {
        if jobs::job(view, id)?.is_some_and(|job| job.group == *group) {
            return Ok(Some(format!("job {id} runs on its workers")));
        }
    }
    Ok(None)
}

fn missing(view: &dyn ReadView, group: &WorkerGroup) -> Result<Option<Error>> {
    if group.is_default() || worker_group(view, group)?.is_some() {
        return Ok(None);
    }
    let mut known = vec![WorkerGroup::default().to_string()];
    known.extend(worker_groups(view)?.into_iter().map(|known| known.group.to_string()));
    let error = Error::not_found(format!("warehouse '{group}' does not exist")).about(group.as_str());
    Ok(Some(error.hint(format!(
        "warehouses are {}; there is one for each group that workers name: stevedore worker --group {group}",
        known.join(", ")
    ))))
}

/// Refuses a command that names an unknown group.
pub(crate) fn check(writes: &WriteSet<'_>, group: &WorkerGroup) -> Outcome<()> {
    match missing(writes.view(), group)? {
        Some(error) => refuse(error),
        None => Ok(()),
    }
}

pub(crate) fn note(writes: &mut WriteSet<'_>, group: &WorkerGroup) -> Outcome<CommandResult> {
    if group.is_default() {
        return Ok(CommandResult::Done);
    }
    let known = worker_group(writes.view(), group)?;
    if known.is_none() && worker_groups(writes.view())?.len() >= MAX_WORKER_GROUPS {
        return refuse(
            Error::exhausted(format!(
                "worker group '{group}' is one too many: the cluster has {MAX_WORKER_GROUPS}"
            ))
            .hint("DROP WAREHOUSE forgets one that has no worker any more"),
        );
    }
    let created_on_ms = known.map_or(writes.now_ms, |known| known.created_on_ms);
    let record = KnownGroup { group: group.clone(), created_on_ms, seen_ms: writes.now_ms };
    writes.put(keys::worker_group(group.as_str()), &record)?;
    Ok(CommandResult::Done)
}

pub(crate) fn forget(
    writes: &mut WriteSet<'_>,
    group: &WorkerGroup,
    unseen_since_ms: UnixMillis,
) -> Outcome<CommandResult> {
    if group.is_default() {
        return refuse(Error::invalid("warehouse 'default' always exists").about(group.as_str()));
    }
    let Some(known) = worker_group(writes.view(), group)? else {
        return Ok(CommandResult::Dropped { existed: false });
    };
    let kept = |why: String| {
        refuse(Error::conflict(format!("warehouse '{group}' is in use: {why}")).about(group.as_str()))
    };
    if known.seen_ms > unseen_since_ms {
        return kept("workers of it came".to_owned());
    }
    if let Some(user) = user_of(writes.view(), group)? {
        return kept(user);
    }
    writes.delete(keys::worker_group(group.as_str()));
    Ok(CommandResult::Dropped { existed: true })
}
