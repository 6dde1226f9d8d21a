//! The files that a pipe knows of and has not loaded, by path and by the time at which to examine them next.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::drift;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::{Error, Result};
use strum::{IntoStaticStr, VariantArray};

use super::progress::Changes;
use super::{AlertKind, PipeId, keys};
use crate::keys::{Key, decode, read};
use crate::level::feature_level;
use crate::view::ReadView;
use crate::write_set::{Outcome, refuse};

/// A pipe accepts no more files while its [backlog](super::Progress::backlog) is this long.
pub const MAX_BACKLOG: u64 = 100_000;
/// The limit for files in any state.
const MAX_RECORDS: u64 = 1_000_000;
/// A file that is retried indefinitely raises an alert after this many failures.
pub const ALERT_AT_ATTEMPT: u32 = 5;
/// Events arrive in any order, so the start of an upload may follow its end by this much.
const REORDERING_MS: i64 = 30_000;
/// The files of each waiting state that [`oldest_wait`] reads.
const WAIT_SAMPLE: usize = 200;

/// The numbers are stored in keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum FileState {
    Pending = 0,
    /// It must stay unchanged for SETTLE_TIME.
    Settling = 1,
    /// Its upload has not ended, its marker file is missing, or another job has claimed it.
    Waiting = 2,
    Retrying = 3,
    Failed = 4,
    /// It has changed since it was loaded, and ON_CHANGE does not load it.
    Skipped = 5,
}

impl FileState {
    pub const ALL: [Self; 6] = *Self::VARIANTS.as_array().unwrap();

    /// Whether the pipe has given up on this version of the file.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Failed | Self::Skipped)
    }

    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// How a pipe learned of a file. If it learns of it in several ways, the last of these applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// A periodic listing of a pipe that receives events.
    Missed,
    Listing,
    /// One of several readings of an event's key. It is no error if the file does not exist.
    AmbiguousEvent,
    Event,
    /// The HTTP API or REFRESH. START_WITH does not apply.
    Request,
    /// RETRY. START_WITH does not apply, and a file that does not exist is forgotten.
    Retry,
}

impl Origin {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Missed | Self::Listing => "listing",
            Self::AmbiguousEvent | Self::Event => "event",
            Self::Request | Self::Retry => "request",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipeFile {
    /// The path within the store.
    pub path: String,
    pub state: FileState,
    pub origin: Origin,
    /// Changes with every write of the record, so that an announcement is not overwritten by the outcome of an earlier one.
    pub revision: u64,
    pub received_on_ms: UnixMillis,
    pub due_ms: UnixMillis,
    /// The version that the store last reported, and when it first did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed: Option<(FileVersion, UnixMillis)>,
    /// Failed attempts to load that version.
    pub attempts: u32,
    /// The last error, or what the file is waiting for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

impl PipeFile {
    pub fn version(&self) -> Option<&FileVersion> {
        self.observed.as_ref().map(|(version, _)| version)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewFile {
    pub path: String,
    pub origin: Origin,
    /// Only ever from a listing, never from an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<FileVersion>,
}

/// Ignored unless the file's record still has the given revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileUpdate {
    Put(PipeFile),
    Remove(String, u64),
}

pub fn file(view: &dyn ReadView, pipe: PipeId, path: &str) -> Result<Option<PipeFile>> {
    read(view, &keys::file(pipe, path))
}

/// Whether the store has announced the start of the file's upload, but not its end.
pub fn is_uploading(view: &dyn ReadView, pipe: PipeId, path: &str) -> Result<bool> {
    Ok(view.get(&keys::upload(pipe, path))?.is_some())
}

/// A page of the files whose paths have a prefix, sorted by path.
pub fn files(
    view: &dyn ReadView,
    pipe: PipeId,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<PipeFile>> {
    let after = after.map(|path| keys::file(pipe, path));
    let page = view.scan(&keys::file(pipe, prefix), after.as_deref(), limit)?;
    page.iter().map(|(key, value)| decode(key, value)).collect()
}

/// The first files in a state that are due by `until_ms`, in the order in which they are due.
pub fn files_in_state(
    view: &dyn ReadView,
    pipe: PipeId,
    state: FileState,
    until_ms: UnixMillis,
    limit: usize,
) -> Result<Vec<PipeFile>> {
    files_in_queue(view, pipe, keys::queue(pipe, state), until_ms, limit)
}

pub(super) fn files_in_queue(
    view: &dyn ReadView,
    pipe: PipeId,
    queue: Key,
    until_ms: UnixMillis,
    limit: usize,
) -> Result<Vec<PipeFile>> {
    let entries = view.scan(&queue, None, limit)?;
    let end = keys::queued(queue, until_ms, "");
    let mut files = Vec::new();
    for (key, _) in entries {
        let Some((_, path)) = key.split_at_checked(end.len()).filter(|(due, _)| **due <= *end) else { break };
        files.extend(file(view, pipe, &String::from_utf8_lossy(path))?);
    }
    Ok(files)
}

/// The file that has waited longest, among those of each state that are due first.
pub fn oldest_wait(view: &dyn ReadView, pipe: PipeId) -> Result<Option<PipeFile>> {
    let mut waiting = Vec::new();
    for state in FileState::ALL.into_iter().filter(|state| !state.is_final()) {
        waiting.extend(files_in_state(view, pipe, state, UnixMillis::MAX, WAIT_SAMPLE)?);
    }
    Ok(waiting.into_iter().min_by_key(|file| file.received_on_ms))
}

impl Changes<'_, '_> {
    pub(super) fn enqueue(&mut self, files: &[NewFile]) -> Outcome<()> {
        let now_ms = self.writes.now_ms;
        if feature_level(self.writes.view())? >= drift::LEVEL {
            self.progress.add_delivery(now_ms);
        }
        (self.progress.last_arrival_ms, self.progress.is_idle_reported) = (now_ms, false);
        let last_event =
            files.iter().rfind(|file| matches!(file.origin, Origin::Event | Origin::AmbiguousEvent));
        if let Some(last) = last_event {
            self.progress.last_event = Some((now_ms, self.pipe.scope.name_of(&last.path).to_owned()));
        }
        let is_full = self.progress.backlog() >= MAX_BACKLOG;
        let has_too_many = self.progress.records() >= MAX_RECORDS;
        let is_stopped = self.pipe.definition.is_paused || self.progress.stall.is_some();
        if last_event.is_some() && (has_too_many || (is_full && is_stopped)) {
            // Messages that stayed in the queue indefinitely would delay those of other pipes.
            self.progress.listing_requests += 1;
            return Ok(());
        }
        if has_too_many {
            let error = Error::exhausted(format!(
                "pipe '{}' has {MAX_RECORDS} files that it cannot load",
                self.pipe.name
            ));
            return refuse(
                error.hint("fix or delete the files in system.pipe_files, then run ALTER PIPE … RETRY"),
            );
        }
        if is_full {
            let error =
                Error::exhausted(format!("pipe '{}' has {MAX_BACKLOG} pending files", self.pipe.name));
            return refuse(
                error.hint("try again when it has loaded some; system.pipes shows its state").retryable(true),
            );
        }
        for NewFile { path, origin, version } in files {
            let record = match file(self.writes.view(), self.pipe.id, path)? {
                Some(known)
                    if *origin == Origin::Event && self.end_upload(path)? && !self.is_dismissed(path)? =>
                {
                    self.remove(&known)?;
                    self.pending(path, known.origin.max(*origin))
                }
                Some(known) => {
                    self.remove(&known)?;
                    // The version of a pending file is loaded without asking the store, and may be outdated now.
                    let observed = known.observed.filter(|_| known.state != FileState::Pending);
                    PipeFile {
                        origin: known.origin.max(*origin),
                        due_ms: known.due_ms.min(now_ms),
                        observed,
                        ..known
                    }
                }
                None => {
                    let observed = version.clone().map(|version| (version, now_ms));
                    PipeFile { observed, ..self.pending(path, *origin) }
                }
            };
            self.insert(record)?;
        }

        Ok(())
    }

    pub(super) fn begin_uploads(&mut self, paths: &[String]) -> Result<()> {
        let recent_ms = self.writes.now_ms - REORDERING_MS;
        let has_just_ended = |file: &PipeFile| {
            file.origin == Origin::Event
                && file.attempts == 0
                && !file.state.is_final()
                && file.received_on_ms > recent_ms
        };
        for path in paths {
            match file(self.writes.view(), self.pipe.id, path)? {
                Some(known) if has_just_ended(&known) => continue,
                Some(known) => {
                    self.remove(&known)?;
                    self.insert(known)?;
                }
                None if self.progress.records() >= MAX_RECORDS => continue,
                None => {
                    self.insert(PipeFile { state: FileState::Waiting, ..self.pending(path, Origin::Event) })?
                }
            }
            self.writes.put(keys::upload(self.pipe.id, path), &())?;
        }
        Ok(())
    }

    /// Returns whether there was one.
    fn end_upload(&mut self, path: &str) -> Result<bool> {
        let was_uploading = is_uploading(self.writes.view(), self.pipe.id, path)?;
        if was_uploading {
            self.writes.delete(keys::upload(self.pipe.id, path));
        }
        Ok(was_uploading)
    }

    /// Leaves dismissed files as they are.
    pub(super) fn retry(&mut self, paths: &[String]) -> Result<()> {
        for path in paths {
            if !self.is_dismissed(path)? {
                self.retry_file(path)?;
            }
        }
        Ok(())
    }

    pub(super) fn retry_file(&mut self, path: &str) -> Result<()> {
        let Some(known) = file(self.writes.view(), self.pipe.id, path)? else { return Ok(()) };
        self.remove(&known)?;
        self.end_upload(path)?;
        self.end_dismissal(path)?;
        self.forget_fix(path)?;
        self.insert(PipeFile { reason: known.reason, ..self.pending(path, Origin::Retry) })
    }

    pub(super) fn update_files(&mut self, updates: &[FileUpdate]) -> Result<()> {
        let (mut failed, level) = (Vec::new(), self.writes.level()?);
        for update in updates {
            let (FileUpdate::Put(PipeFile { path, revision, .. }) | FileUpdate::Remove(path, revision)) =
                update;
            let known = file(self.writes.view(), self.pipe.id, path)?;
            let Some(known) = known.filter(|known| known.revision == *revision) else { continue };
            self.remove(&known)?;
            let FileUpdate::Put(new) = update else {
                self.end_upload(path)?;
                self.end_dismissal(path)?;
                // A file that has never failed has none.
                if known.attempts > 0 || known.state.is_final() {
                    self.forget_fix(path)?;
                }
                continue;
            };
            let is_news = known.state != new.state || known.version() != new.version();
            if (known.attempts > 0 || known.state.is_final()) && known.version() != new.version() {
                self.forget_fix(path)?;
            }
            if is_news {
                self.end_dismissal(path)?;
            }
            let has_failed = match new.state {
                FileState::Failed => is_news,
                FileState::Skipped => is_news && level >= 3,
                FileState::Retrying => {
                    known.attempts < ALERT_AT_ATTEMPT && new.attempts == ALERT_AT_ATTEMPT && level >= 3
                }
                _ => false,
            };
            let mut new = new.clone();
            let advice =
                if self.take_reason_from_fix(&mut new)? { "; to answer, run: stevedore fix" } else { "" };
            if has_failed || new.attempts > known.attempts {
                self.progress.last_error = Some((self.writes.now_ms, self.error_of(&new)));
            }
            let name = self.pipe.scope.name_of(path);
            failed.extend(has_failed.then(|| (name.to_owned(), new.reason.clone() + advice)));
            self.insert(new)?;
        }
        if failed.is_empty() {
            return Ok(());
        }
        self.count_today(|today| today.failed_files += failed.len() as u64)?;
        self.alert(AlertKind::FilesFailed(failed))
    }

    fn pending(&self, path: &str, origin: Origin) -> PipeFile {
        PipeFile {
            path: path.to_owned(),
            state: FileState::Pending,
            origin,
            revision: 0,
            received_on_ms: self.writes.now_ms,
            due_ms: self.writes.now_ms,
            observed: None,
            attempts: 0,
            reason: String::new(),
        }
    }

    pub(super) fn insert(&mut self, mut file: PipeFile) -> Result<()> {
        file.revision = self.progress.revision;
        let queue = if self.is_dismissed(&file.path)? {
            keys::dismissed_queue(self.pipe.id)
        } else {
            *self.progress.files.entry(file.state).or_default() += 1;
            keys::queue(self.pipe.id, file.state)
        };
        self.writes.put(keys::queued(queue, file.due_ms, &file.path), &())?;
        self.writes.put(keys::file(self.pipe.id, &file.path), &file)
    }

    pub(super) fn remove(&mut self, file: &PipeFile) -> Result<()> {
        let queue = if self.is_dismissed(&file.path)? {
            keys::dismissed_queue(self.pipe.id)
        } else {
            self.progress.files.entry(file.state).and_modify(|count| *count = count.saturating_sub(1));
            keys::queue(self.pipe.id, file.state)
        };
        self.writes.delete(keys::queued(queue, file.due_ms, &file.path));
        self.writes.delete(keys::file(self.pipe.id, &file.path));
        Ok(())
    }
}
