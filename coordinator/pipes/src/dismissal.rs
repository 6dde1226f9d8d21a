//! ALTER PIPE … DISMISS: selects the files that a pipe gives up on and stops reporting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::{
    self, ALERT_AT_ATTEMPT, Dismissal, FileState, Origin, Pipe, PipeFile, PipeStep,
};
use stevedore_state::view::ReadView;
use stevedore_types::wording::and_more;
use stevedore_types::{Error, ErrorKind, Result};

use crate::bound::Binder;
use crate::intake::{chunks, records_named, records_under};
use crate::selection::Selection;
use crate::transitions::MAX_ATTEMPTS;

/// How long the statement waits for a batch that has one of its files.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);
const BATCH_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long it waits for files that are being tried again. A bad file fails for good within ten seconds.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_LISTED_NAMES: usize = 100;

/// The result of the statement.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Dismissed {
    pub files: u64,
    /// The names of those that were dismissed only because they belong to the delivery of another.
    pub withheld_files: Option<String>,
}

/// Records by path.
type Records = BTreeMap<String, PipeFile>;

/// Dismisses the named files, or all that have failed or were skipped, and the rest of their deliveries.
///
/// # Errors
/// Not found for a name without a record that can be dismissed; a conflict if a file stays in a running batch.
pub async fn dismiss(
    replica: &Replica,
    binder: &dyn Binder,
    pipe: &Pipe,
    names: Option<&[String]>,
) -> Result<Dismissed> {
    let selected = select(replica, pipe, names).await?;
    let withheld = rest_of_deliveries(replica, binder, pipe, &selected).await?;
    // If the statement is interrupted, the files at fault remain for its repetition to select.
    let records: Vec<&PipeFile> = withheld.values().chain(selected.values()).collect();
    for chunk in chunks(dismissals_of(binder, pipe, records).await?) {
        propose_between_batches(replica, pipe, chunk).await?;
    }
    // Files that were loaded or have changed meanwhile are not dismissed.
    let view = replica.read().await?;
    let withheld_paths = dismissed_among(&*view, pipe, withheld)?;
    let selected_paths = dismissed_among(&*view, pipe, selected)?;
    Ok(Dismissed {
        files: (selected_paths.len() + withheld_paths.len()) as u64,
        withheld_files: list_names(pipe, &withheld_paths),
    })
}

fn can_be_dismissed(file: &PipeFile) -> bool {
    match file.state {
        FileState::Failed | FileState::Skipped | FileState::Retrying | FileState::Waiting => true,
        // After an attempt, ON_WARNING = ABORT has stopped the pipe at this file.
        FileState::Pending => file.attempts > 0 || has_failed_before(file),
        FileState::Settling => false,
    }
}

/// Whether the file was queued again, by RETRY or after a change of its table, and has not worked since.
fn has_failed_before(file: &PipeFile) -> bool {
    let is_unexamined =
        file.state == FileState::Pending && file.observed.is_none() && !file.reason.is_empty();
    file.origin == Origin::Retry && (is_unexamined || file.state == FileState::Retrying)
}

/// Whether the next attempts show if the file is bad.
fn is_undecided(file: &PipeFile) -> bool {
    match file.state {
        FileState::Pending | FileState::Settling => file.origin == Origin::Retry && file.attempts == 0,
        FileState::Retrying => file.origin != Origin::Retry && file.attempts < MAX_ATTEMPTS,
        FileState::Waiting | FileState::Failed | FileState::Skipped => false,
    }
}

/// The files that have failed or were skipped, including those that the pipe is trying again. These may load now, so the
/// statement first waits for their outcome.
async fn failed_files(replica: &Replica, pipe: &Pipe) -> Result<Vec<PipeFile>> {
    let mut undecided = records_under(replica, pipe, String::new()).await?;
    undecided.retain(is_undecided);
    let started = Instant::now();
    while let Some(file) = undecided.last() {
        if pipe.definition.is_paused || is_stalled(replica, pipe)? || started.elapsed() > RETRY_TIMEOUT {
            break;
        }
        if pipes::file(&*replica.local(), pipe.id, &file.path)?.as_ref().is_some_and(is_undecided) {
            tokio::time::sleep(BATCH_POLL_INTERVAL).await;
        } else {
            undecided.pop();
        }
    }
    let mut files = records_under(replica, pipe, String::new()).await?;
    // In a stalled pipe, as during an outage, good files are retried too.
    let blames_files = !is_stalled(replica, pipe)?;
    files.retain(|file| {
        let keeps_failing = file.state == FileState::Retrying && file.attempts >= ALERT_AT_ATTEMPT;
        file.state.is_final() || (blames_files && (keeps_failing || has_failed_before(file)))
    });
    Ok(files)
}

fn is_stalled(replica: &Replica, pipe: &Pipe) -> Result<bool> {
    Ok(pipes::progress(&*replica.local(), pipe.id)?.stall.is_some())
}

async fn select(replica: &Replica, pipe: &Pipe, names: Option<&[String]>) -> Result<Records> {
    let mut selected = Vec::new();
    if names.is_none() {
        selected = failed_files(replica, pipe).await?;
    }
    for name in names.unwrap_or_default() {
        let mut records = records_named(replica, pipe, name).await?;
        records.retain(can_be_dismissed);
        if records.is_empty() {
            let what = if name.ends_with('/') { "file in" } else { "file" };
            let message =
                format!("pipe '{}' has no failed, skipped, retrying or waiting {what} '{name}'", pipe.name);
            return Err(Error::not_found(message).hint("system.pipe_files lists its files"));
        }
        selected.extend(records);
    }
    without_dismissed(replica, pipe, selected)
}

fn without_dismissed(replica: &Replica, pipe: &Pipe, records: Vec<PipeFile>) -> Result<Records> {
    let view = replica.local();
    let mut remaining = Records::new();
    for file in records {
        if !pipes::is_dismissed(&*view, pipe.id, &file.path)? {
            remaining.insert(file.path.clone(), file);
        }
    }
    Ok(remaining)
}

/// Under ON_ERROR = SKIP_DELIVERY, the other unloaded files in the marked directories of the selected ones.
async fn rest_of_deliveries(
    replica: &Replica,
    binder: &dyn Binder,
    pipe: &Pipe,
    selected: &Records,
) -> Result<Records> {
    if pipe.scope.marker_file.is_none() || selected.is_empty() {
        return Ok(Records::new());
    }
    let bound = binder.bind(pipe).await?;
    let Some(mut markers) = bound.markers().filter(|_| bound.rules.skips_deliveries) else {
        return Ok(Records::new());
    };
    let mut directories = BTreeSet::new();
    for path in selected.keys() {
        if let Some(directory) = markers.directory_of(path).await? {
            directories.insert(directory.to_owned());
        }
    }
    let mut rest = Vec::new();
    for directory in directories {
        rest.extend(records_under(replica, pipe, directory).await?);
    }
    let selection = Selection::of(&pipe.scope)?;
    rest.retain(|file| selection.is_data_file(&file.path) && !selected.contains_key(&file.path));
    without_dismissed(replica, pipe, rest)
}

/// Asks the store for the versions that queued files lack. A file without a version is dismissed until one can be read.
async fn dismissals_of(binder: &dyn Binder, pipe: &Pipe, records: Vec<&PipeFile>) -> Result<Vec<Dismissal>> {
    let needs_store = records.iter().copied().any(is_unexamined);
    let bound = if needs_store { Some(binder.bind(pipe).await?) } else { None };
    let mut dismissals = Vec::new();
    for file in records {
        let version = match &bound {
            Some(bound) if is_unexamined(file) => match bound.source.store.head(&file.path).await {
                Ok(found) => Some(found.version),
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                Err(error) => return Err(error),
            },
            _ => file.version().cloned(),
        };
        dismissals.push(Dismissal { path: file.path.clone(), version });
    }
    Ok(dismissals)
}

fn is_unexamined(file: &PipeFile) -> bool {
    file.observed.is_none() && matches!(file.state, FileState::Pending | FileState::Waiting)
}

fn dismissed_among(view: &dyn ReadView, pipe: &Pipe, records: Records) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for path in records.into_keys() {
        if pipes::is_dismissed(view, pipe.id, &path)? {
            paths.push(path);
        }
    }
    Ok(paths)
}

async fn propose_between_batches(replica: &Replica, pipe: &Pipe, dismissals: Vec<Dismissal>) -> Result<()> {
    let started = Instant::now();
    loop {
        match replica.propose(pipe.step(PipeStep::Dismiss(dismissals.clone()))).await {
            Err(error) if error.is_lost_race() && started.elapsed() < BATCH_TIMEOUT => {}
            result => return result.map(drop),
        }
        tokio::time::sleep(BATCH_POLL_INTERVAL).await;
    }
}

fn list_names(pipe: &Pipe, paths: &[String]) -> Option<String> {
    if paths.is_empty() {
        return None;
    }
    let names: Vec<&str> = paths.iter().take(MAX_LISTED_NAMES).map(|path| pipe.scope.name_of(path)).collect();
    Some(names.join(", ") + &and_more(", ", (paths.len() - names.len()) as u64))
}
