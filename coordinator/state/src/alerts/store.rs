//! Raises, resolves and removes queued alerts, up to feature level 6.

use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;

use super::outbox::{Group, Outbox, Topic};
use super::{AlertOptions, Detail, Kind, Sender, keys, options};
use crate::keyed::KeyedTable;
use crate::keys::{read, scan_all};
use crate::view::ReadView;
use crate::warnings::Warning;
use crate::write_set::WriteSet;
use crate::{pipes, tasks};

/// Further alerts of a group are only counted.
const MAX_DETAILS: usize = 50;

pub(crate) fn has_queues(writes: &WriteSet<'_>) -> Result<bool> {
    Ok(writes.level()? <= 6)
}

/// The problems that are still open are announced instead.
pub(crate) fn delete_queues(writes: &mut WriteSet<'_>) -> Result<()> {
    let mut prefixes = Vec::from(keys::queues());
    prefixes.push(crate::keys::notifications());
    prefixes.extend(pipes::pipes(writes.view())?.iter().map(|pipe| pipes::keys::alerts(pipe.id)));
    for prefix in prefixes {
        for (key, _) in scan_all(writes.view(), &prefix)? {
            writes.delete(key);
        }
    }
    Ok(())
}

fn details(view: &dyn ReadView, group: u64) -> Result<Vec<Detail>> {
    Ok(read(view, &keys::details(group))?.unwrap_or_default())
}

fn options_of(view: &dyn ReadView, sender: &Sender) -> Result<AlertOptions> {
    sender.integration(view)?.map_or_else(|| Ok(AlertOptions::default()), |name| options(view, &name))
}

fn outbox(view: &dyn ReadView, sender: &Sender) -> Result<Outbox> {
    Ok(read(view, &keys::outbox(sender))?.unwrap_or_default())
}

fn put(writes: &mut WriteSet<'_>, sender: &Sender, outbox: &Outbox) -> Result<()> {
    if outbox.groups.is_empty() {
        writes.delete(keys::waiting(sender));
    } else {
        writes.put(keys::waiting(sender), sender)?;
    }
    writes.put(keys::outbox(sender), outbox)
}

fn remove_groups(writes: &mut WriteSet<'_>, outbox: &mut Outbox, is_removed: impl Fn(&Group) -> bool) {
    for group in outbox.groups.extract_if(.., |group| is_removed(group)) {
        writes.delete(keys::details(group.number));
    }
}

/// Returns false, and stores nothing, unless the sender's webhook receives groups of this kind.
pub(crate) fn raise(
    writes: &mut WriteSet<'_>,
    sender: &Sender,
    kind: Kind,
    new: Vec<Detail>,
) -> Result<bool> {
    if !has_queues(writes)? || !options_of(writes.view(), sender)?.receives_groups_of(kind) {
        return Ok(false);
    }
    add(writes, sender, kind, new)?;
    Ok(true)
}

/// Tells any webhook, once until the table recovers.
pub(crate) fn on_failed_refresh(writes: &mut WriteSet<'_>, keyed: &KeyedTable, error: String) -> Result<()> {
    let sender = Sender::KeyedTable(keyed.table);
    if !has_queues(writes)?
        || keyed.options.error_integration.is_none()
        || outbox(writes.view(), &sender)?.unresolved.contains_key(&Kind::Stalled)
    {
        return Ok(());
    }
    add(writes, &sender, Kind::Stalled, vec![Detail::Stalled { error }])
}

fn add(writes: &mut WriteSet<'_>, sender: &Sender, kind: Kind, new: Vec<Detail>) -> Result<()> {
    let (mut outbox, topic, now_ms) = (outbox(writes.view(), sender)?, Topic::of(kind, &new), writes.now_ms);
    if !matches!(kind, Kind::SchemaChanges | Kind::Recoveries) {
        outbox.unresolved.entry(kind).or_insert((now_ms, now_ms)).1 = now_ms;
        remove_groups(writes, &mut outbox, |group| group.accepts(&Topic::Recovery(kind)));
    }
    if let Some(group) = outbox.groups.iter_mut().find(|group| group.accepts(&topic)) {
        add_details(writes, group, new)?;
    } else {
        let number = writes.read::<u64>(&keys::last_group())?.unwrap_or_default() + 1;
        writes.put(keys::last_group(), &number)?;
        let mut group =
            Group { number, topic, created_on_ms: now_ms, count: 0, rejected_rows: 0, sealed_on_ms: None };
        add_details(writes, &mut group, new)?;
        outbox.groups.push(group);
    }
    put(writes, sender, &outbox)
}

fn add_details(writes: &mut WriteSet<'_>, group: &mut Group, new: Vec<Detail>) -> Result<()> {
    let mut kept = details(writes.view(), group.number)?;
    let known = kept.len();
    for detail in new {
        let (count, rejected_rows) = match &detail {
            Detail::Warning(warning) => (warning.count(), warning.rejected_rows),
            _ => (1, 0),
        };
        group.count += count;
        group.rejected_rows += rejected_rows;
        if kept.len() < MAX_DETAILS && !kept.iter().any(|earlier| detail.repeats(earlier)) {
            kept.push(detail);
        }
    }
    if kept.len() == known { Ok(()) } else { writes.put(keys::details(group.number), &kept) }
}

/// The pipe or task that ran the load of a warning, and the kind of its alert. `None` if there is no alert.
fn alert_of(view: &dyn ReadView, warning: &Warning) -> Result<Option<(Sender, Kind)>> {
    const FORMER_WARNINGS: [Code; 4] =
        [Code::PADDED_FIELDS, Code::UNMATCHED_DIRECTORY, Code::MISSING_NESTED_FIELDS, Code::OTHER_TIMEZONE];
    let kind = match Kind::of_code(&warning.code) {
        Some(kind) => kind,
        None if FORMER_WARNINGS.contains(&warning.code) => Kind::Warnings,
        None => return Ok(None),
    };
    let sender = match (&warning.pipe, warning.job) {
        // The pipe tries these files again, and reports them to every webhook when it gives up.
        (Some(_), _) if kind == Kind::SkippedFiles => None,
        (Some((id, name)), _) => {
            pipes::pipe(view, name)?.filter(|pipe| pipe.id == *id).map(|pipe| Sender::Pipe(pipe.name))
        }
        (None, Some(job)) => tasks::alerts::run_of_job(view, job)?.map(|run| Sender::Task(run.name)),
        (None, None) => None,
    };
    Ok(sender.map(|sender| (sender, kind)))
}

/// Records that the cause of an unresolved alert has occurred again, and sends nothing. Returns false if there is no such alert.
pub(crate) fn prolong(writes: &mut WriteSet<'_>, warning: &Warning) -> Result<bool> {
    let Some((sender, kind)) = alert_of(writes.view(), warning)? else { return Ok(false) };
    let mut outbox = outbox(writes.view(), &sender)?;
    let Some((_, last_ms)) = outbox.unresolved.get_mut(&kind) else { return Ok(false) };
    *last_ms = writes.now_ms;
    put(writes, &sender, &outbox)?;
    Ok(true)
}

/// Raises the alert for a new warning, if a pipe or a task ran its load. Returns the webhook that receives it.
pub(crate) fn on_warning(writes: &mut WriteSet<'_>, warning: &Warning) -> Result<Option<String>> {
    let Some((sender, kind)) = alert_of(writes.view(), warning)? else { return Ok(None) };
    let is_raised = raise(writes, &sender, kind, vec![Detail::Warning(Box::new(warning.clone()))])?;
    if is_raised { sender.integration(writes.view()) } else { Ok(None) }
}

/// Announces recoveries. `has_ended` takes a kind and the time of its last alert.
pub(crate) fn resolve(
    writes: &mut WriteSet<'_>,
    sender: &Sender,
    has_ended: impl Fn(Kind, UnixMillis) -> bool,
) -> Result<()> {
    let mut outbox = outbox(writes.view(), sender)?;
    let ended;
    (ended, outbox.unresolved) = std::mem::take(&mut outbox.unresolved)
        .into_iter()
        .partition(|(kind, (_, last_ms))| has_ended(*kind, *last_ms));
    if !ended.is_empty() {
        put(writes, sender, &outbox)?;
    }
    for (from, (since_ms, _)) in ended {
        raise(writes, sender, Kind::Recoveries, vec![Detail::Recovered { from, since_ms }])?;
    }
    Ok(())
}

pub(crate) fn seal(writes: &mut WriteSet<'_>, sender: &Sender, group: u64) -> Result<()> {
    let Some(mut outbox) = writes.read::<Outbox>(&keys::outbox(sender))? else { return Ok(()) };
    outbox.seal(group, writes.now_ms);
    put(writes, sender, &outbox)
}

pub(crate) fn end(writes: &mut WriteSet<'_>, sender: &Sender, number: u64) -> Result<()> {
    let Some(mut outbox) = writes.read::<Outbox>(&keys::outbox(sender))? else { return Ok(()) };
    remove_groups(writes, &mut outbox, |group| group.number == number);
    put(writes, sender, &outbox)
}

/// Discards the alerts of a dropped sender, because another user may take its name.
pub(crate) fn forget(writes: &mut WriteSet<'_>, sender: &Sender) -> Result<()> {
    if let Some(mut outbox) = writes.read::<Outbox>(&keys::outbox(sender))? {
        remove_groups(writes, &mut outbox, |_| true);
        writes.delete(keys::waiting(sender));
        writes.delete(keys::outbox(sender));
    }
    Ok(())
}
