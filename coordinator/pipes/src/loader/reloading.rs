//! What the loader does when its table or location has been replaced.

use stevedore_cluster::supervisor::blocking;
use stevedore_state::pipes::{self, BatchFile, PipeStep, Progress};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};

use super::Loader;
use crate::bound::BoundPipe;
use crate::reload::{EarlierLoads, Reload, begun_ms};
use crate::warnings::warn;

impl Loader {
    pub(super) async fn find_reload(
        &self,
        bound: &BoundPipe,
        files: Vec<FileEntry>,
    ) -> Result<Option<Reload>> {
        let (replica, pipe, bound) = (self.replica.clone(), self.pipe.clone(), bound.clone());
        blocking(move || Reload::among(&*replica.local(), replica.clock(), &pipe, &bound, &files)).await?
    }

    /// Stops the pipe if a batch could double rows, and otherwise ends such a stop.
    pub(super) async fn stops_before(&mut self, bound: &BoundPipe, batch: &[BatchFile]) -> Result<bool> {
        if let Some(reload) =
            self.find_reload(bound, batch.iter().map(|file| file.entry.clone()).collect()).await?
        {
            if !reload.is_safe {
                let reason = reload.reason(&self.pipe);
                tracing::warn!(pipe = self.pipe.name, reason, "a pipe has stopped");
                self.replica.propose(self.pipe.step(PipeStep::Stop { reason })).await?;
                self.stopped_by = Some((reload.file, self.replica.now_ms()));
                return Ok(true);
            }
            warn(&self.replica, &self.pipe, bound, [reload.warning(&self.pipe)]).await?;
            if reload.needs_decision {
                self.allow_reload().await?;
            }
        }
        if pipes::progress(&*self.replica.local(), self.pipe.id)?.would_reload {
            self.set_stall(None).await?;
        }
        Ok(false)
    }

    pub(super) async fn allow_reload(&self) -> Result<()> {
        let step = PipeStep::AllowReload(Box::new(self.pipe.scope.clone()));
        self.replica.propose(self.pipe.step(step)).await.map(drop)
    }

    /// Whether the pipe has filled an empty table with all its files, so that the earlier loads no longer matter.
    pub(super) fn has_reloaded_all(&self, bound: &BoundPipe, progress: &Progress) -> Result<bool> {
        let view = &*self.replica.local();
        let has_listed =
            progress.listing.as_ref().is_some_and(|listing| listing.request == progress.listing_requests);
        // Purged files are not reloaded, but their rows may yet be copied into the table, and would then need replacing.
        let awaits_rows = bound.on_change == Some(OnChange::Replace) && bound.table.num_rows == 0;
        if !has_listed
            || awaits_rows
            || progress.pending_files() > 0
            || pipes::earlier_targets(view, &self.pipe)?.is_empty()
        {
            return Ok(false);
        }
        let earlier = EarlierLoads::open(view, self.replica.clock(), &self.pipe, bound)?;
        earlier
            .histories
            .iter()
            .try_fold(true, |all, (history, _)| Ok(all && earlier.lacks_rows_of(history)?))
    }

    /// The warning for a new table that was begun while the pipe still loaded, and purged, for the old one.
    pub(super) fn missing_purged_rows(&self, bound: &BoundPipe, progress: &Progress) -> Result<Option<Note>> {
        let begun_ms = begun_ms(&*self.replica.local(), self.replica.clock(), &bound.table)?;
        let is_swapped = bound.purges && bound.scope.ledger.0 != self.pipe.scope.ledger.0;
        Ok(progress.last_load.as_ref().filter(|(on_ms, _)| is_swapped && *on_ms > begun_ms).map(|(_, name)| {
            let text = format!(
                "files up to '{name}' were loaded into the earlier table and purged after the new table was begun; check that their rows were copied"
            );
            Note::new(Code::ABANDONED_FILE, text)
        }))
    }
}
