//! Adds warnings unless they repeat one, and deletes them by count and by age.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::derived_id;
use uuid::Uuid;

use super::{MAX_PER_TABLE, Warning, keys};
use crate::keys::{encode, last_u64, read};
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{alerts, catalog, problems};

/// Well under a day, so that each run of a daily load reports what it finds.
const REPEAT_AFTER_MS: i64 = 12 * 3_600_000;
/// A condition that no file has had for this long has ended. A weekly feed stays within it.
const CONDITION_ENDS_AFTER_MS: i64 = 8 * 24 * 3_600_000;
/// The feature level from which a repeated warning keeps its alert open.
const REPEATS_LEVEL: u32 = 5;
const TRIMMED_AT_ONCE: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) warning: Warning,
    digest: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    repeats: Option<Repeats>,
}

/// The later files that had the same lasting condition.
#[derive(Serialize, Deserialize)]
struct Repeats {
    files: u64,
    last_ms: UnixMillis,
}

/// Exists for each table and code with warnings.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tally {
    kept: usize,
    pub(super) evicted: Option<Warning>,
}

/// How often an equal warning is stored.
#[derive(Clone)]
pub(super) enum OncePer {
    /// It describes rows that were loaded.
    Job,
    /// It describes a state that every run finds again.
    Period,
    /// It describes a file that did not load, and may be tried again.
    Version { version: FileVersion, cause: String },
}

pub(super) fn stored(view: &dyn ReadView, number: u64) -> Result<Option<Stored>> {
    read(view, &keys::warning(number))
}

/// Numbers and stores the warnings of one job or one step of a pipe.
pub(super) fn add(writes: &mut WriteSet<'_>, warnings: Vec<(Warning, OncePer)>) -> Result<()> {
    let level = writes.level()?;
    let mut new_codes = Vec::new();
    for (mut warning, once) in warnings {
        let is_condition = matches!(once, OncePer::Job) && warning.code.is_lasting(level);
        // It comes last, and stands for more files of a load whose other files have only repeated a condition.
        if level >= REPEATS_LEVEL && is_condition && warning.omitted > 0 && !new_codes.contains(&warning.code)
        {
            continue;
        }
        let is_lasting = is_condition && warning.file.is_some();
        let identity = if is_lasting { &Warning { file: None, ..warning.clone() } } else { &warning };
        let digest = digest(writes.view(), identity, &once)?;
        let is_known = match is_lasting {
            true => count_repeat(writes, digest, &warning)?,
            false => is_repetition(writes, digest, &warning, &once)?,
        };
        if is_known && is_lasting && level >= REPEATS_LEVEL {
            continue_alert(writes, digest, &warning)?;
        }
        if !is_known {
            if !new_codes.contains(&warning.code) {
                new_codes.push(warning.code.clone());
            }
            warning.number = super::last_number(writes.view())? + 1;
            let alerted = alerts::on_warning(writes, &warning)?;
            if level >= problems::LEVEL {
                warning.alerted = alerted;
            }
            insert(writes, &Stored { warning, digest, repeats: None })?;
        }
    }
    Ok(())
}

/// A load that repeats a condition is not a recovery. If a good load has ended its alert, the condition is announced again.
fn continue_alert(writes: &mut WriteSet<'_>, digest: Uuid, repeat: &Warning) -> Result<()> {
    if alerts::prolong(writes, repeat)? {
        return Ok(());
    }
    let Some(number) = writes.read(&keys::last_with(digest))? else { return Ok(()) };
    let Some(first) = super::warning(writes.view(), number)? else { return Ok(()) };
    if !problems::is_acknowledged(writes.view(), &first.problem_key(), first.occurrence())? {
        alerts::on_warning(writes, repeat)?;
    }
    Ok(())
}

/// Adds a file to the stored warning about its condition. Returns false if there is none.
fn count_repeat(writes: &mut WriteSet<'_>, digest: Uuid, new: &Warning) -> Result<bool> {
    let Some(number) = writes.read(&keys::last_with(digest))? else { return Ok(false) };
    let Some(mut first) = stored(writes.view(), number)? else { return Ok(false) };
    if first.warning.job == new.job && first.warning.file == new.file {
        return Ok(true);
    }
    let repeats = first.repeats.get_or_insert(Repeats { files: 0, last_ms: first.warning.time_ms });
    if new.time_ms - repeats.last_ms > CONDITION_ENDS_AFTER_MS {
        return Ok(false);
    }
    repeats.files += 1;
    repeats.last_ms = new.time_ms;
    let last_file = new.file.as_deref().unwrap_or_default();
    first.warning.message =
        format!("{} (in {} files, most recently '{last_file}')", new.message, repeats.files + 1);
    match new.time_ms - first.warning.time_ms < REPEAT_AFTER_MS {
        true => writes.put(keys::warning(number), &first)?,
        false => renew(writes, first, new.time_ms)?,
    }
    Ok(true)
}

/// Makes a warning the newest one, without an alert, so that it is listed as a problem while its condition lasts.
fn renew(writes: &mut WriteSet<'_>, mut stored: Stored, now_ms: UnixMillis) -> Result<()> {
    delete(writes, stored.warning.number)?;
    let key = keys::tally(stored.warning.table, &stored.warning.code);
    let mut tally: Tally = writes.read(&key)?.unwrap_or_default();
    tally.kept = tally.kept.saturating_sub(1);
    writes.put(key, &tally)?;
    stored.warning.first_number = Some(stored.warning.occurrence());
    stored.warning.number = super::last_number(writes.view())? + 1;
    stored.warning.time_ms = now_ms;
    insert(writes, &stored)
}

fn digest(view: &dyn ReadView, warning: &Warning, once: &OncePer) -> Result<Uuid> {
    let Warning { table, pipe, code, file, message, .. } = warning;
    let generation = catalog::table_by_id(view, *table)?.map(|table| table.ledger_generation);
    let content = match once {
        OncePer::Version { version, cause } => {
            // A listing and an event report different times for the same object.
            let modified_ms = version.etag.is_none().then_some(version.last_modified_ms);
            (cause, Some((version.size, &version.etag, modified_ms)))
        }
        OncePer::Job | OncePer::Period => (message, None),
    };
    Ok(derived_id(Uuid::nil(), &encode(&keys::warnings(), &(table, generation, pipe, code, file, content))?))
}

fn is_repetition(writes: &WriteSet<'_>, digest: Uuid, warning: &Warning, once: &OncePer) -> Result<bool> {
    let Some(number) = writes.read(&keys::last_with(digest))? else { return Ok(false) };
    Ok(super::warning(writes.view(), number)?.is_some_and(|earlier| match once {
        OncePer::Job => earlier.job == warning.job,
        OncePer::Period => warning.time_ms - earlier.time_ms < REPEAT_AFTER_MS,
        OncePer::Version { .. } => true,
    }))
}

fn insert(writes: &mut WriteSet<'_>, new: &Stored) -> Result<()> {
    let Warning { number, table, ref code, .. } = new.warning;
    let mut tally: Tally = writes.read(&keys::tally(table, code))?.unwrap_or_default();
    if tally.kept < MAX_PER_TABLE {
        tally.kept += 1;
    } else if let Some((key, _)) = writes.view().scan(&keys::of_code(table, code), None, 1)?.pop()
        && let Some(oldest) = delete(writes, last_u64(&key)?)?
    {
        let omitted = tally.evicted.map_or(0, |earlier| earlier.omitted) + oldest.count();
        let message = format!(
            "older '{}' warnings were deleted ({omitted}): a table keeps {MAX_PER_TABLE} of each code",
            code.as_str()
        );
        tally.evicted = Some(Warning { job: None, file: None, message, omitted, ..oldest });
    }
    writes.put(keys::tally(table, code), &tally)?;
    writes.put(keys::of_code(table, code).u64(number), &())?;
    writes.put(keys::last_with(new.digest), &number)?;
    writes.put(keys::last_number(), &number)?;
    writes.put(keys::warning(number), new)
}

/// Leaves the tally to the caller.
fn delete(writes: &mut WriteSet<'_>, number: u64) -> Result<Option<Warning>> {
    let Some(Stored { warning, digest, .. }) = stored(writes.view(), number)? else { return Ok(None) };
    if writes.read(&keys::last_with(digest))? == Some(number) {
        writes.delete(keys::last_with(digest));
    }
    writes.delete(keys::of_code(warning.table, &warning.code).u64(number));
    writes.delete(keys::warning(number));
    Ok(Some(warning))
}

/// Deletes a page of the warnings from before a time.
pub(crate) fn trim(writes: &mut WriteSet<'_>, before_ms: UnixMillis) -> Result<()> {
    if !super::has_before(writes.view(), before_ms)? {
        return Ok(());
    }
    let oldest = super::after(writes.view(), 0, TRIMMED_AT_ONCE)?;
    for warning in oldest.iter().take_while(|warning| warning.time_ms < before_ms) {
        delete(writes, warning.number)?;
        let key = keys::tally(warning.table, &warning.code);
        match writes.read::<Tally>(&key)?.unwrap_or_default().kept {
            0 | 1 => writes.delete(key),
            // The evicted warnings were older still.
            kept => writes.put(key, &Tally { kept: kept - 1, evicted: None })?,
        }
    }
    Ok(())
}
