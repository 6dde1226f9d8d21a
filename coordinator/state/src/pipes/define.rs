//! CREATE, ALTER and DROP PIPE.

use stevedore_types::{Error, Result};

use super::progress::{Changes, request_listing};
use super::{Pipe, PipeDefinition, PipeId, Scope, keys, missing_pipe, pipe};
use crate::accounts::{self, Object};
use crate::alerts::{self, Sender};
use crate::catalog::objects::{check_name, missing};
use crate::keys::{read, read_all};
use crate::level::feature_level;
use crate::result::CommandResult;
use crate::rules_upgrade::{self, RulesUpgrade};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{event_sources, tasks, worker_groups};

/// Records of a dropped pipe that one command deletes.
const SWEPT_RECORDS: usize = 1_000;

/// The pipes that need [`PipeCommand::SweepDropped`](super::PipeCommand::SweepDropped).
pub fn dropped_pipes(view: &dyn ReadView) -> Result<Vec<PipeId>> {
    read_all(view, &keys::dropped())
}

pub(super) fn require(writes: &WriteSet<'_>, name: &str, id: PipeId) -> Outcome<Pipe> {
    match pipe(writes.view(), name)? {
        Some(pipe) if pipe.id == id => Ok(pipe),
        _ => refuse(missing_pipe(name)),
    }
}

pub(super) fn check_version(pipe: &Pipe, version: u64) -> Outcome<()> {
    if pipe.version == version {
        return Ok(());
    }
    let error = Error::conflict(format!("pipe '{}' was changed concurrently", pipe.name));
    refuse(error.retryable(true).hint("run the statement again"))
}

/// Changes whenever the result of [`pipes`](super::pipes) does. Unknown below feature level 3.
pub fn definitions_revision(view: &dyn ReadView) -> Result<Option<u64>> {
    if feature_level(view)? < 3 {
        return Ok(None);
    }
    Ok(read(view, &keys::definitions_revision())?.or(Some(0)))
}

fn note_change(writes: &mut WriteSet<'_>) -> Result<()> {
    match definitions_revision(writes.view())? {
        Some(revision) => writes.put(keys::definitions_revision(), &(revision + 1)),
        None => Ok(()),
    }
}

pub(super) fn put(writes: &mut WriteSet<'_>, pipe: &Pipe) -> Result<()> {
    note_change(writes)?;
    writes.put(keys::pipe(&pipe.name), pipe)
}

fn check_references(writes: &WriteSet<'_>, definition: &PipeDefinition) -> Outcome<()> {
    let options = [(&definition.integration, true), (&definition.error_integration, false)];
    for (name, needs_source) in options {
        let Some(name) = name else { continue };
        let is_source = event_sources::event_source(writes.view(), name)?.is_some();
        if !is_source && tasks::integration(writes.view(), name)?.is_none() {
            return refuse(missing("notification integration", name));
        }
        if is_source != needs_source {
            let error = Error::invalid(format!("notification integration '{name}' has the wrong type"));
            return refuse(error.about(name).hint(
                "INTEGRATION takes the types SQS, AZURE_QUEUE, PUBSUB and HTTP; ERROR_INTEGRATION takes WEBHOOK",
            ));
        }
    }
    worker_groups::check(writes, &definition.warehouse)
}

pub(super) fn create(
    writes: &mut WriteSet<'_>,
    (name, user): (&str, &str),
    definition: &PipeDefinition,
    scope: &Scope,
    (if_not_exists, or_replace): (bool, bool),
) -> Outcome<CommandResult> {
    check_name("pipe", name)?;
    let earlier = pipe(writes.view(), name)?;
    let (id, version) = match &earlier {
        Some(existing) if if_not_exists => {
            return Ok(CommandResult::Created { id: existing.id.0, created: false });
        }
        Some(existing) if or_replace => (existing.id, existing.version + 1),
        Some(_) => return refuse(Error::already_exists(format!("pipe '{name}' already exists")).about(name)),
        None => {
            let id = writes.read::<u64>(&keys::last_id())?.unwrap_or_default() + 1;
            writes.put(keys::last_id(), &id)?;
            (PipeId(id), 1)
        }
    };
    check_references(writes, definition)?;
    let pipe = Pipe {
        id,
        name: name.to_owned(),
        user: user.to_owned(),
        definition: definition.clone(),
        scope: scope.clone(),
        version,
        created_on_ms: writes.now_ms,
        first_created_on_ms: None,
    };
    put(writes, &pipe)?;
    accounts::own(writes, Object::Pipe(id))?;

    let mut changes = Changes::begin(writes, pipe)?;
    changes.progress.listing_requests += 1;
    changes.progress.listing = None;
    changes.set_stall(None)?;
    if let Some(earlier) = earlier.filter(|earlier| earlier.scope != *scope) {
        changes.leave_scope(&earlier.scope)?;
    }
    changes.progress.is_idle_reported = false;
    if !definition.only_new_files {
        changes.discard_baseline()?;
    }
    changes.finish()?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

/// Called after a redefinition has replaced `old`. A pipe from before 0.8.0 must continue to read the same values.
pub(crate) fn keep_rules_of(writes: &mut WriteSet<'_>, old: &Pipe) -> Result<()> {
    let defined_on_ms = old.defined_on_ms();
    if writes.level()? >= rules_upgrade::LEVEL
        && RulesUpgrade::read(writes.view())?.follows(defined_on_ms)
        && let Some(new) = pipe(writes.view(), &old.name)?
    {
        put(writes, &Pipe { first_created_on_ms: Some(defined_on_ms), ..new })?;
    }
    Ok(())
}

pub(super) fn alter(
    writes: &mut WriteSet<'_>,
    name: &str,
    (id, version): (PipeId, u64),
    definition: &PipeDefinition,
) -> Outcome<CommandResult> {
    let pipe = require(writes, name, id)?;
    check_version(&pipe, version)?;
    check_references(writes, definition)?;
    if definition.integration != pipe.definition.integration {
        request_listing(writes, pipe.clone())?;
    }
    put(writes, &Pipe { definition: definition.clone(), version: version + 1, ..pipe })?;
    Ok(CommandResult::Done)
}

pub(super) fn drop(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    let Some(pipe) = pipe(writes.view(), name)? else {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing_pipe(name))
        };
    };
    Changes::begin(writes, pipe.clone())?.leave_scope(&pipe.scope)?;
    writes.delete(keys::pipe(name));
    alerts::forget(writes, &Sender::Pipe(pipe.name))?;
    writes.put(keys::dropped().u64(pipe.id.0), &pipe.id)?;
    note_change(writes)?;
    Ok(CommandResult::Dropped { existed: true })
}

pub(super) fn sweep(writes: &mut WriteSet<'_>, id: PipeId) -> Outcome<CommandResult> {
    let mark = keys::dropped().u64(id.0);
    if writes.view().get(&mark)?.is_none() {
        return Ok(CommandResult::Progress { done: true });
    }
    let records = writes.view().scan(&keys::details(id), None, SWEPT_RECORDS)?;
    let done = records.len() < SWEPT_RECORDS;
    records.into_iter().for_each(|(key, _)| writes.delete(key));
    if done {
        writes.delete(mark);
    }
    Ok(CommandResult::Progress { done })
}
