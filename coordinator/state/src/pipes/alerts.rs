//! The queued alerts of a pipe, up to feature level 6: see [`crate::alerts`].

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::progress::Changes;
use super::{FileState, keys};
use crate::alerts::{Detail, Kind, Sender, has_queues, raise, resolve};
use crate::jobs::Job;

/// While this many alerts of a pipe are undelivered, further ones are dropped.
const MAX_ALERTS: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Alert {
    /// Unique within the pipe.
    number: u64,
    integration: String,
    created_on_ms: UnixMillis,
    kind: AlertKind,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AlertKind {
    /// Names and errors.
    FilesFailed(Vec<(String, String)>),
    Stalled {
        error: String,
    },
    Idle {
        since_ms: UnixMillis,
    },
}

impl Changes<'_, '_> {
    /// A command raises at most one alert.
    pub(super) fn alert(&mut self, kind: AlertKind) -> Result<()> {
        if !has_queues(self.writes)? {
            return Ok(());
        }
        let Some(integration) = self.pipe.definition.error_integration.clone() else { return Ok(()) };
        let (group_kind, details) = Detail::of_pipe(&kind);
        if raise(self.writes, &Sender::Pipe(self.pipe.name.clone()), group_kind, details)? {
            return Ok(());
        }
        let (all, number) = (keys::alerts(self.pipe.id), self.progress.revision);
        if self.writes.view().scan(&all, None, MAX_ALERTS)?.len() == MAX_ALERTS {
            return Ok(());
        }
        self.writes
            .put(all.u64(number), &Alert { number, integration, created_on_ms: self.writes.now_ms, kind })
    }

    fn has_bad_files(&self) -> bool {
        [FileState::Failed, FileState::Skipped, FileState::Retrying]
            .into_iter()
            .any(|state| self.progress.count(state) > 0)
    }

    /// After a dismissal, which needs no good batch to show that it has worked.
    pub(super) fn resolve_failed_files(&mut self) -> Result<()> {
        if self.pipe.definition.error_integration.is_none() || self.has_bad_files() {
            return Ok(());
        }
        resolve(self.writes, &Sender::Pipe(self.pipe.name.clone()), |kind, _| {
            matches!(kind, Kind::FailedFiles)
        })
    }

    /// Announces the problems that have ended. `batch` is a job that has just committed.
    pub(super) fn resolve_alerts(&mut self, batch: Option<&Job>) -> Result<()> {
        if self.pipe.definition.error_integration.is_none() {
            return Ok(());
        }
        let progress = &self.progress;
        let good_batch = batch.filter(|job| job.rows > 0 && job.errors == 0);
        let has_bad_files = self.has_bad_files();
        // RETRY and OR REPLACE clear errors before anything has worked.
        let has_worked = good_batch.is_some() || progress.pending_files() == 0;
        let can_list = progress
            .listing
            .as_ref()
            .map_or(!self.pipe.definition.auto_ingest, |listing| listing.error.is_none());
        resolve(self.writes, &Sender::Pipe(self.pipe.name.clone()), |kind, last_ms| match kind {
            Kind::FailedFiles => !has_bad_files && has_worked,
            Kind::Stalled => {
                progress.stall.is_none() && can_list && (batch.is_some() || progress.backlog() == 0)
            }
            Kind::Idle => progress.last_arrival_ms > last_ms,
            _ => kind.ends_with_good_load() && good_batch.is_some_and(|job| job.created_on_ms > last_ms),
        })
    }
}
