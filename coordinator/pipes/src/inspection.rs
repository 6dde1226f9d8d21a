//! Examines the files of a pipe that are due, and selects those that a batch can load.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::planner::readiness::{SPENT_MARKER, is_marker_spent};
use stevedore_state::pipes::{self, BatchFile, FileState, FileUpdate, Origin, Pipe, PipeChange, PipeFile};
use stevedore_state::view::ReadView;
use stevedore_storage::Marker;
use stevedore_storage::{FileTally, ListOptions};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::file_selector::FileSelector;
use stevedore_types::{Error, ErrorKind, Result};

use crate::baseline::ExistingFiles;
use crate::batching::MAX_BATCH_BYTES;
use crate::bound::BoundPipe;
use crate::deliveries::Deliveries;
use crate::intake::{change_files, propose_all};
use crate::ledger_status::{LedgerStatus, PipeLedger};
use crate::outage;
use crate::selection::Selection;
use crate::table_directories::TableDirectories;
use crate::transitions::Transition;
use crate::warnings::warn;

const HEAD_CONCURRENCY: usize = 64;
/// Ends the retries for one file, so that it does not delay its batch.
const HEAD_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the version from a listing is used without asking the store again.
const LISTED_VERSION_MS: i64 = 120_000;

/// What the store reports about a file.
struct Found {
    version: FileVersion,
    marker: Option<Marker>,
    /// Set if it belongs to a table.
    refusal: Option<Error>,
}

fn is_store_error(error: &Error) -> bool {
    error.kind() != ErrorKind::NotFound
}

#[derive(Clone)]
pub(crate) struct Inspection {
    pub(crate) pipe: Pipe,
    pub(crate) bound: BoundPipe,
    pub(crate) existing: ExistingFiles,
    pub(crate) trusts_listing: bool,
    /// Set under ON_ERROR = SKIP_DELIVERY.
    pub(crate) deliveries: Option<Deliveries>,
}

impl Inspection {
    /// Updates the records of the files that cannot be loaded now, and returns the others.
    ///
    /// # Errors
    /// The location as a whole cannot be accessed, which counts against no file.
    pub(crate) async fn run(
        &self,
        replica: &Replica,
        tables: &mut TableDirectories,
        due: Vec<PipeFile>,
    ) -> Result<Vec<BatchFile>> {
        let selection = Selection::of(&self.bound.scope)?;
        let (files, others): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|file| selection.is_data_file(&file.path));
        let mut found = self.inspect_in_store(files, replica.now_ms()).await;
        let outage = self.check_location(&found).await?;

        self.refuse_tables(replica, &selection.selector, tables, &mut found).await?;
        let (inspection, view, now_ms) = (self.clone(), replica.local(), replica.now_ms());
        let (batch, mut updates, overwritten) =
            blocking(move || inspection.decide(&*view, found, now_ms)).await??;
        if outage.is_some() {
            outage::excuse(&mut updates);
        }
        propose_all(replica, &self.pipe, updates, PipeChange::UpdateFiles).await?;

        // These are marker files, or files that the statement no longer selects.
        let (mut removals, mut abandoned) = (Vec::new(), FileTally::default());
        for other in others {
            if let Some(directory) = selection.marked_directory(&other.path) {
                let wake = |file: PipeFile| {
                    (file.state == FileState::Waiting && file.due_ms > now_ms)
                        .then_some(FileUpdate::Put(PipeFile { due_ms: now_ms, ..file }))
                };
                change_files(replica, &self.pipe, directory, wake, PipeChange::UpdateFiles).await?;
            } else if !pipes::is_dismissed(&*replica.local(), self.pipe.id, &other.path)? {
                abandoned.add(&other.path);
            }
            removals.push(FileUpdate::Remove(other.path, other.revision));
        }
        let name_of = |path: &str| self.bound.scope.name_of(path).to_owned();
        let notes = [
            overwritten.noted(
                Code::OVERWRITTEN_FILE,
                "overwritten by another delivery before it was loaded",
                name_of,
            ),
            abandoned.noted(
                Code::ABANDONED_FILE,
                "not loaded, and no longer selected by the pipe's location and PATTERN",
                name_of,
            ),
        ];
        warn(replica, &self.pipe, &self.bound, notes.into_iter().flatten()).await?;
        propose_all(replica, &self.pipe, removals, PipeChange::UpdateFiles).await?;
        outage.map_or(Ok(batch), Err)
    }

    /// If the store has reported no file, finds out whether the files are at fault. Returns the error of an outage that has
    /// spared listings.
    async fn check_location(&self, files: &[(PipeFile, Result<Found>)]) -> Result<Option<Error>> {
        let failed = files.iter().find(|(_, found)| found.as_ref().is_err_and(is_store_error));
        let Some((file, _)) = failed else { return Ok(None) };
        if files.iter().any(|(_, found)| found.is_ok()) {
            return Ok(None);
        }
        let store = &self.bound.source.store;
        let outage = outage::detect(store, &file.path).await;
        let mut listing = store.list(&self.bound.scope.prefix, ListOptions::default());
        match &outage {
            None => listing.try_next().await?,
            Some(error) => tokio::time::timeout(outage::PROBE_TIMEOUT, listing.try_next())
                .await
                .map_err(|_| error.clone())??,
        };
        Ok(outage)
    }

    /// A listing that has ended has checked the files that it found.
    async fn refuse_tables(
        &self,
        replica: &Replica,
        selector: &FileSelector,
        tables: &mut TableDirectories,
        files: &mut [(PipeFile, Result<Found>)],
    ) -> Result<()> {
        let listing = pipes::progress(&*replica.local(), self.pipe.id)?
            .listing
            .filter(|listing| listing.error.is_none());
        let is_checked = |file: &PipeFile| {
            file.origin <= Origin::Listing
                && listing.as_ref().is_some_and(|listing| listing.ended_on_ms > file.received_on_ms)
        };
        let unchecked = files.iter().filter(|(file, found)| found.is_ok() && !is_checked(file));
        let paths: Vec<&str> = unchecked.map(|(file, _)| file.path.as_str()).collect();
        tables.examine(&self.bound.source.store, selector, &paths, replica.now_ms()).await?;
        for (file, found) in files {
            if let Ok(found) = found {
                found.refusal = tables.refusal(selector, &file.path);
            }
        }
        Ok(())
    }

    /// Stops early if the store appears to be down. The remaining files stay due.
    async fn inspect_in_store(
        &self,
        files: Vec<PipeFile>,
        now_ms: UnixMillis,
    ) -> Vec<(PipeFile, Result<Found>)> {
        // Markers come first, because a version that was read before its marker existed may be incomplete.
        let (mut markers, mut marked) = (self.bound.markers(), Vec::new());
        for file in files {
            let marker = match &mut markers {
                Some(markers) => markers.marker_of(&file.path).await,
                None => Ok(None),
            };
            let has_failed = marker.is_err();
            marked.push((file, marker));
            if has_failed {
                break;
            }
        }
        let ask = |(file, marker): (PipeFile, Result<Option<Marker>>)| async move {
            let found = async {
                Ok(Found { marker: marker?, refusal: None, version: self.version(&file, now_ms).await? })
            }
            .await;
            (file, found)
        };
        let mut responses = stream::iter(marked).map(ask).buffered(HEAD_CONCURRENCY);
        let (mut found, mut errors) = (Vec::new(), 0);
        while errors < HEAD_CONCURRENCY
            && let Some(response) = responses.next().await
        {
            errors += usize::from(response.1.as_ref().is_err_and(is_store_error));
            found.push(response);
        }
        found
    }

    async fn version(&self, file: &PipeFile, now_ms: UnixMillis) -> Result<FileVersion> {
        let BoundPipe { settling, scope, purges, source, .. } = &self.bound;
        let is_stable =
            self.trusts_listing && settling.listed_ms == 0 && scope.marker_file.is_none() && !purges;
        if let Some((listed, on_ms)) = &file.observed
            && is_stable
            && file.state == FileState::Pending
            && now_ms - on_ms < LISTED_VERSION_MS
        {
            return Ok(listed.clone());
        }
        // A retried file is in a batch of its own kind, and may take longer.
        let limit = HEAD_TIMEOUT * (1 + file.attempts.min(3));
        let head = stevedore_storage::timeout_unless_throttled(limit, source.store.head(&file.path))
            .await
            .ok_or_else(|| {
                Error::storage("the store keeps failing or does not respond when the file is requested")
                    .retryable(true)
            });
        let mut found = head??.version;
        // Listings have no version ids. They and events must agree that a repeated upload has the same content.
        if found.etag.is_some() && !purges {
            found.version = None;
        }
        Ok(found)
    }

    /// Also returns the files of which a delivery is lost, because another one has taken its name.
    fn decide(
        &self,
        view: &dyn ReadView,
        files: Vec<(PipeFile, Result<Found>)>,
        now_ms: UnixMillis,
    ) -> Result<(Vec<BatchFile>, Vec<FileUpdate>, FileTally)> {
        let ledger = PipeLedger::open(view, &self.pipe, &self.bound)?;
        let (mut batch, mut updates, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut overwritten = FileTally::default();
        for (file, found) in files {
            let (path, revision) = (file.path.clone(), file.revision);
            let is_uploading = pipes::is_uploading(view, self.pipe.id, &path)?;
            let (settle_time_ms, may_fill) =
                (self.bound.settling.time_ms(&file), self.bound.settling.may_fill(&file));
            let transition = Transition { file, now_ms };
            match found {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    // Removing the file is a way to resume a failed delivery, or a pipe that ON_WARNING has stopped.
                    let PipeFile { state, attempts, observed, .. } = &transition.file;
                    let is_withdrawn = *attempts > 0
                        && observed.is_some()
                        && (self.deliveries.is_some() || *state == FileState::Pending);
                    updates.push(transition.missing(is_uploading || is_withdrawn || ledger.has_load(&path)?))
                }
                Err(error) => updates.push(transition.failed(&error)),
                Ok(Found { version, .. })
                    if transition.file.state == FileState::Failed
                        && transition.is_outdated_by(&version)
                        && pipes::is_dismissed(view, self.pipe.id, &path)? =>
                {
                    let transition = transition.observe(&version);
                    updates.push(if self.deliveries.is_some() {
                        transition.reopened()
                    } else {
                        transition.requeued()
                    });
                }
                Ok(found) if self.existing.excludes(&transition.file, &found.version) => {
                    updates.push(transition.done())
                }
                Ok(Found { version, refusal: Some(error), .. }) => {
                    updates.push(transition.observe(&version).failed(&error));
                }
                Ok(Found { version, marker, refusal: None }) => {
                    if self.bound.purges
                        && ((settle_time_ms == 0 && !is_uploading) || transition.file.attempts > 0)
                        && let Some(earlier) =
                            transition.file.version().filter(|known| !known.same_content(&version))
                        && ledger.status(&path, earlier)? == LedgerStatus::New
                    {
                        overwritten.add(&path);
                    }
                    let status = ledger.status(&path, &version)?;
                    let is_spent = match &marker {
                        Some(marker) => is_marker_spent(view, ledger.verdicts(), marker, &path, &version)?,
                        None => false,
                    };
                    let missing_marker = self.bound.scope.marker_file.as_deref().filter(|_| marker.is_none());
                    let transition = transition.observe(&version);
                    let unfinished = transition.unfinished(status, is_uploading, may_fill);
                    match unfinished.or_else(|| transition.obstacle(status, settle_time_ms, missing_marker)) {
                        Some(update) => updates.push(update),
                        None if is_spent => updates.push(transition.wait(SPENT_MARKER)),
                        None if bytes < MAX_BATCH_BYTES || self.deliveries.is_some() => {
                            bytes = version.size.saturating_add(bytes);
                            batch.push(BatchFile { entry: FileEntry { path, version }, revision });
                        }
                        None => {}
                    }
                }
            }
        }
        if let Some(deliveries) = &self.deliveries {
            deliveries.keep_whole(view, &self.pipe, &mut batch, &mut updates, now_ms)?;
        }
        batch.sort_by(|a, b| a.entry.path.cmp(&b.entry.path));
        Ok((batch, updates, overwritten))
    }
}
