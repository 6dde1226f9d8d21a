//! Finds the fixes of a pipe's held files, between its batches.

use stevedore_state::CHUNK_BYTES;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::pipes::{self, FileFix, FileState, PipeFile, PipeStep, Progress};
use stevedore_types::Result;
use stevedore_types::drift::{Fix, LoadFix};
use stevedore_types::file_identity::FileEntry;

use super::Loader;
use crate::bound::{BoundPipe, Hold};
use crate::dismissal::dismiss;
use crate::fixes::{fixes_of, is_held_for_change, sample_in_state};
use crate::transitions::MAX_ATTEMPTS;
use crate::warnings::warn;

/// Each is read several times, and good files wait meanwhile.
const FILES_PER_STEP: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fixing {
    Done,
    FilesRemain,
    /// The pipe must be bound again.
    TableChanged,
}

impl Loader {
    /// Begins after a file's first failure, so that its fix is known by the time that the pipe gives up on it.
    pub(super) async fn find_fixes(&mut self, bound: &BoundPipe, progress: &Progress) -> Result<Fixing> {
        let has_failures = progress.count(FileState::Failed) + progress.count(FileState::Retrying) > 0;
        if !has_failures || progress.stall.is_some() {
            return Ok(Fixing::Done);
        }
        let files = self.files_without_fix()?;
        for file in files.iter().take(FILES_PER_STEP) {
            self.examined.insert((file.path.clone(), file.revision));
            let Some(version) = file.version().cloned() else { continue };
            let hold =
                if is_held_for_change(file) { Hold::Changed } else { Hold::Failed(file.reason.clone()) };
            let entry = FileEntry { path: file.path.clone(), version };
            match self.binder.find_fix(&self.pipe, &entry, &hold).await {
                Ok(LoadFix::Applied { change, warnings }) => {
                    warn(&self.replica, &self.pipe, bound, [change].into_iter().chain(warnings)).await?;
                    return Ok(Fixing::TableChanged);
                }
                Ok(LoadFix::Held { table, mut fix }) => {
                    if serde_json::json!(fix).to_string().len() > CHUNK_BYTES {
                        fix = Fix::dismissal(&file.reason, false);
                    }
                    let fix = Box::new(FileFix { version: entry.version, table, fix });
                    self.replica
                        .propose(self.pipe.step(PipeStep::RecordFix { path: entry.path, fix }))
                        .await?;
                }
                Ok(LoadFix::Unknown) => {}
                Err(error) => {
                    tracing::info!(pipe = self.pipe.name, error = %error.for_log(), "no fix was found for a failed file")
                }
            }
        }
        if files.len() > FILES_PER_STEP {
            return Ok(Fixing::FilesRemain);
        }
        let counts = (progress.loaded_files, progress.count(FileState::Failed));
        if std::mem::replace(&mut self.counts_at_last_dismissal, counts) != counts
            && let Err(error) = self.dismiss_superseded(bound).await
        {
            tracing::info!(pipe = self.pipe.name, %error, "no superseded snapshot was dismissed");
        }
        Ok(Fixing::Done)
    }

    /// Gives up on damaged snapshots once a newer one has loaded. A file that an answer can load is left for the history.
    async fn dismiss_superseded(&self, bound: &BoundPipe) -> Result<()> {
        let followers = keyed_tables_of(&*self.replica.local(), bound.table.id)?;
        if !followers.iter().any(|keyed| keyed.definition.with_ties) {
            return Ok(());
        }
        let mut fixes = fixes_of(&*self.replica.local(), &self.pipe)?;
        fixes.retain(|shared| shared.fix.can_be_superseded());
        let mut superseded = Vec::new();
        for name in fixes.into_iter().flat_map(|shared| shared.files) {
            if self.binder.is_superseded(&self.pipe, &name).await? {
                superseded.push(name);
            }
        }
        if !superseded.is_empty() {
            dismiss(&self.replica, &*self.binder, &self.pipe, Some(&superseded)).await?;
        }
        Ok(())
    }

    /// In the order of their paths.
    fn files_without_fix(&mut self) -> Result<Vec<PipeFile>> {
        let view = self.replica.local();
        let mut held = sample_in_state(&*view, &self.pipe, FileState::Retrying)?;
        // Only an error that may pass is retried more often.
        held.retain(|file| file.attempts < MAX_ATTEMPTS);
        held.extend(sample_in_state(&*view, &self.pipe, FileState::Failed)?);
        held.sort_by(|one, other| one.path.cmp(&other.path));
        self.examined.retain(|(path, revision)| {
            held.iter().any(|file| file.path == *path && file.revision == *revision)
        });
        let mut files = Vec::new();
        for file in held {
            if !self.examined.contains(&(file.path.clone(), file.revision))
                && pipes::file_fix(&*view, self.pipe.id, &file)?.is_none()
            {
                files.push(file);
            }
        }
        Ok(files)
    }
}
