//! The status and counters of a pipe, which every change updates.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;

use super::{AlertKind, Baseline, FileState, Pipe, PipeId, keys, pipes};
use crate::keys::read;
use crate::view::ReadView;
use crate::write_set::WriteSet;

const RATE_WINDOW_MS: i64 = 60_000;
const RATE_STEP_MS: i64 = 5_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// Incremented by each change.
    pub(super) revision: u64,
    pub(super) files: BTreeMap<FileState, u64>,
    /// The job of the current batch.
    pub batch: Option<JobId>,
    pub stall: Option<Stall>,
    /// Listings that find nothing are recorded at most once a minute.
    pub listing: Option<Listing>,
    /// Incremented when files may be waiting that no event will announce.
    pub listing_requests: u64,
    pub baseline: Option<Baseline>,
    pub loaded_files: u64,
    pub loaded_rows: u64,
    pub loaded_bytes: u64,
    pub rejected_rows: u64,
    /// Loaded files that a periodic listing found, although an event should have announced them.
    pub missed_files: u64,
    /// The time and file name of the last matching event, and of the last load.
    pub last_event: Option<(UnixMillis, String)>,
    pub last_load: Option<(UnixMillis, String)>,
    pub last_error: Option<(UnixMillis, String)>,
    pub(super) last_arrival_ms: UnixMillis,
    pub(super) is_idle_reported: bool,
    /// The files and rows of recent batches, by the start of their step.
    pub(super) recent: BTreeMap<UnixMillis, (u64, u64)>,
    /// The ended jobs that have not expired, and their files.
    pub(super) kept_jobs: u32,
    pub(super) kept_files: u32,
    /// The stall is that of `PipeStep::Stop`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub would_reload: bool,
    /// See `PipeStep::AllowReload`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_reload: bool,
    /// They count in no state.
    #[serde(skip_serializing_if = "is_zero")]
    pub dismissed_files: u64,
    /// `None` until files have arrived twice. Feature level 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rhythm: Option<Rhythm>,
}

/// How often a pipe receives files. Those that arrive while it has others belong to the same delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rhythm {
    /// When the delivery before the last one ended.
    pub previous_arrival_ms: UnixMillis,
    /// The longest recent time between two deliveries.
    pub longest_gap_ms: i64,
}

/// Each delivery shortens the longest gap by its own gap divided by this, so that one outage is forgotten.
const GAP_DECAY_DIVISOR: i64 = 20;

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Why a pipe loads nothing. It continues automatically when the cause is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    pub cause: StallCause,
    pub error: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StallCause {
    MissingTable,
    MissingStage,
    /// The statement cannot be bound for another reason, such as a revoked privilege.
    Statement,
    /// Batches fail, and no file is to blame.
    Execution,
}

/// A listing of a pipe's files. One that was requested covers them all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// [`Progress::listing_requests`] when the last successful listing started.
    pub request: u64,
    pub ended_on_ms: UnixMillis,
    pub duration_ms: u64,
    pub files: u64,
    pub error: Option<String>,
}

impl Progress {
    pub fn count(&self, state: FileState) -> u64 {
        self.files.get(&state).copied().unwrap_or_default()
    }

    /// The files that have a record, including dismissed ones.
    pub fn records(&self) -> u64 {
        self.files.values().sum::<u64>() + self.dismissed_files
    }

    /// The files that the pipe still intends to load.
    pub fn pending_files(&self) -> u64 {
        self.files.iter().filter(|(state, _)| !state.is_final()).map(|(_, count)| count).sum()
    }

    /// The files that count toward [`MAX_BACKLOG`](super::MAX_BACKLOG). Others may wait indefinitely, and must not keep new
    /// files out.
    pub fn backlog(&self) -> u64 {
        self.count(FileState::Pending) + self.count(FileState::Settling)
    }

    /// The files and rows that were loaded in the last minute.
    pub fn last_minute(&self, now_ms: UnixMillis) -> (u64, u64) {
        let steps = self.recent.range(now_ms - RATE_WINDOW_MS..);
        steps.fold((0, 0), |sum, (_, step)| (sum.0 + step.0, sum.1 + step.1))
    }

    pub(super) fn add_recent(&mut self, now_ms: UnixMillis, files: u64, rows: u64) {
        self.recent = self.recent.split_off(&(now_ms - RATE_WINDOW_MS));
        let step = self.recent.entry(now_ms - now_ms % RATE_STEP_MS).or_default();
        *step = (step.0 + files, step.1 + rows);
    }

    /// Must precede the update of `last_arrival_ms`.
    pub(super) fn add_delivery(&mut self, now_ms: UnixMillis) {
        if self.last_arrival_ms > 0 && self.backlog() == 0 {
            let gap_ms = now_ms - self.last_arrival_ms;
            let earlier_ms =
                self.rhythm.map_or(0, |rhythm| rhythm.longest_gap_ms - gap_ms / GAP_DECAY_DIVISOR);
            self.rhythm = Some(Rhythm {
                previous_arrival_ms: self.last_arrival_ms,
                longest_gap_ms: gap_ms.max(earlier_ms),
            });
        }
    }

    /// When a file last arrived, or else when the pipe was created.
    pub fn idle_since(&self, pipe: &Pipe) -> UnixMillis {
        self.last_arrival_ms.max(pipe.created_on_ms)
    }

    /// Whether IDLE_ALERT_AFTER has passed without a file.
    pub fn is_idle(&self, pipe: &Pipe, now_ms: UnixMillis) -> bool {
        let limit = pipe.definition.idle_alert_after_ms.filter(|_| !pipe.definition.is_paused);
        limit.is_some_and(|limit| self.idle_since(pipe).saturating_add_unsigned(limit) <= now_ms)
    }

    pub fn listing_error(&self) -> Option<&str> {
        self.listing.as_ref()?.error.as_deref()
    }

    /// Whether the files that START_WITH = NEW excludes have yet to be listed.
    pub fn needs_baseline(&self, pipe: &Pipe) -> bool {
        pipe.definition.only_new_files
            && !self.baseline.as_ref().is_some_and(|known| known.covers(&pipe.scope))
    }
}

pub fn progress(view: &dyn ReadView, pipe: PipeId) -> Result<Progress> {
    Ok(read(view, &keys::progress(pipe))?.unwrap_or_default())
}

/// After a restore, the events that were received since the backup are lost.
pub(crate) fn list_all_again(writes: &mut WriteSet<'_>) -> Result<()> {
    pipes(writes.view())?.into_iter().try_for_each(|pipe| request_listing(writes, pipe))
}

pub(super) fn request_listing(writes: &mut WriteSet<'_>, pipe: Pipe) -> Result<()> {
    let mut changes = Changes::begin(writes, pipe)?;
    changes.progress.listing_requests += 1;
    changes.finish()
}

/// The changes of one command to one pipe.
pub(super) struct Changes<'w, 'a> {
    pub(super) writes: &'w mut WriteSet<'a>,
    pub(super) pipe: Pipe,
    pub(super) progress: Progress,
}

impl<'w, 'a> Changes<'w, 'a> {
    pub(super) fn begin(writes: &'w mut WriteSet<'a>, pipe: Pipe) -> Result<Self> {
        let mut progress = progress(writes.view(), pipe.id)?;
        progress.revision += 1;
        Ok(Self { writes, pipe, progress })
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.resolve_alerts(None)?;
        self.writes.put(keys::progress(self.pipe.id), &self.progress)
    }

    pub(super) fn set_stall(&mut self, stall: Option<&Stall>) -> Result<()> {
        self.progress.would_reload = false;
        let earlier = std::mem::replace(&mut self.progress.stall, stall.cloned());
        match stall {
            Some(stall) => self.report_stall(&stall.error, earlier.is_none()),
            None => Ok(()),
        }
    }

    pub(super) fn record_listing(&mut self, listing: &Listing) -> Result<()> {
        let was_working = self.progress.listing_error().is_none();
        self.progress.listing = Some(listing.clone());
        listing.error.as_ref().map_or(Ok(()), |error| self.report_stall(error, was_working))
    }

    fn report_stall(&mut self, error: &str, is_new: bool) -> Result<()> {
        self.progress.last_error = Some((self.writes.now_ms, error.to_owned()));
        if is_new { self.alert(AlertKind::Stalled { error: error.to_owned() }) } else { Ok(()) }
    }
}
