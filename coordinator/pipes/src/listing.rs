//! Lists a pipe's location, and enqueues the files that neither the ledger nor the pipe knows.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::planner::ledger_paths::complete_listing_plan;
use stevedore_state::ledger::StoreLedger;
use stevedore_state::pipes::{self, FileState, MAX_BACKLOG, NewFile, Origin, Pipe, PipeChange, PollStart};
use stevedore_state::view::ReadView;
use stevedore_storage::{DataFiles, ListOptions, ListPlan};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileEntry;

use crate::baseline::ExistingFiles;
use crate::bound::BoundPipe;
use crate::intake::{chunks, propose_all};
use crate::labels;
use crate::ledger_status::{LedgerStatus, PipeLedger};
use crate::poll_start::PollStartSearch;
use crate::selection::{Selection, compiled};
use crate::transitions::is_given_up;
use crate::warnings::warn_of_listing;

/// Files that are looked up at a time.
const PAGE: usize = 1_000;
/// A listing leaves the rest of the backlog to events.
const MAX_LISTED_BACKLOG: u64 = MAX_BACKLOG / 2;
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What a listing covers.
#[derive(Debug)]
pub(crate) enum Extent {
    /// Everything. New files before this start are late.
    Sweep(Option<PollStart>),
    Poll(PollStart),
    /// A poll that enqueues nothing. If it finds a file, a sweep follows.
    Probe(PollStart),
}

#[derive(Debug, Default)]
pub(crate) struct Listed {
    pub(crate) is_complete: bool,
    pub(crate) requests: u64,
    pub(crate) poll_start: Option<PollStart>,
    /// The first file that a poll would have missed.
    pub(crate) late_path: Option<String>,
    pub(crate) files: u64,
    pub(crate) queued: u64,
    /// The time spent waiting for the backlog to shrink.
    pub(crate) waited: Duration,
}

#[derive(Clone)]
pub(crate) struct FileSearch {
    pub(crate) pipe: Pipe,
    pub(crate) bound: BoundPipe,
    pub(crate) origin: Origin,
    pub(crate) existing: ExistingFiles,
    pub(crate) prefix: String,
    /// Files with these modification times are not enqueued.
    pub(crate) skipped_times: Option<RangeInclusive<UnixMillis>>,
}

#[derive(Default)]
struct Screened {
    /// The files to enqueue.
    new: Vec<NewFile>,
    /// Those that are recorded as waiting.
    waiting: Vec<NewFile>,
    late_path: Option<String>,
}

/// ALTER PIPE … REFRESH. Returns the number of files queued.
pub async fn refresh(
    replica: &Replica,
    pipe: &Pipe,
    bound: BoundPipe,
    prefix: &str,
    modified_after_ms: Option<UnixMillis>,
) -> Result<u64> {
    let selection = Selection::of(&bound.scope)?;
    selection.path_of_file(&format!("{prefix}file"))?;
    let (prefix, existing) = (selection.path_of(prefix), ExistingFiles::default());
    let skipped_times = modified_after_ms.map(|after_ms| UnixMillis::MIN..=after_ms);
    let search =
        FileSearch { pipe: pipe.clone(), bound, origin: Origin::Request, existing, prefix, skipped_times };
    Ok(search.run(replica, Extent::Sweep(None)).await?.queued)
}

async fn next_page(files: &mut DataFiles) -> Result<Vec<FileEntry>> {
    let mut page = Vec::new();
    while page.len() < PAGE
        && let Some(file) = files.next().await?
    {
        page.push(file);
    }
    Ok(page)
}

impl FileSearch {
    pub(crate) async fn run(self, replica: &Replica, extent: Extent) -> Result<Listed> {
        metrics::counter!("stevedore_pipe_listings_total", "pipe" => labels::of_pipe(&self.pipe))
            .increment(1);
        let search = Arc::new(self);
        let outcome = search.list(replica, &extent).await;
        let (Extent::Poll(start) | Extent::Probe(start)) = extent else {
            return Ok(outcome?.unwrap_or_default());
        };
        match outcome {
            Ok(Some(listed)) => return Ok(listed),
            Ok(None) => {}
            Err(error) if error.is_transient() => return Err(error),
            // Some stores refuse to start a listing after a path.
            Err(error) => {
                tracing::debug!(pipe = search.pipe.name, %error, "a sweep replaces a poll that has failed")
            }
        }
        Ok(search.list(replica, &Extent::Sweep(Some(start))).await?.unwrap_or_default())
    }

    /// Returns `None` if a poll or a probe has found a reason to sweep.
    async fn list(self: &Arc<Self>, replica: &Replica, extent: &Extent) -> Result<Option<Listed>> {
        let (start, polled_after) = match extent {
            Extent::Sweep(start) => (None, start.as_ref().map(|start| start.after.clone())),
            Extent::Poll(start) | Extent::Probe(start) => (Some(start), None),
        };
        let plan = self.plan(replica, start)?;
        let (mut files, mut markers) = (self.files(plan.clone())?, self.bound.markers());
        let mut first_file = start.and_then(|start| start.first_file.as_ref());
        let mut next_start = PollStartSearch::new(start);
        let mut listed = Listed { is_complete: start.is_none(), ..Listed::default() };
        loop {
            let page = next_page(&mut files).await?;
            if first_file.take().is_some_and(|expected| page.first() != Some(expected)) {
                return Ok(None);
            }
            let is_last = page.len() < PAGE;
            listed.files += page.len() as u64;
            let (view, search, polled_after) = (replica.local(), self.clone(), polled_after.clone());
            let screened;
            (screened, next_start) = blocking(move || -> Result<_> {
                let selection = Selection::of(&search.bound.scope)?;
                next_start.add_page(&page, |path| selection.is_data_file(path));
                Ok((search.screen(&*view, page, polled_after.as_deref())?, next_start))
            })
            .await??;
            let Screened { mut new, waiting, late_path } = screened;
            listed.late_path = listed.late_path.or(late_path);
            if let Some(markers) = &mut markers {
                for file in waiting {
                    if markers.covers(&file.path).await? {
                        new.push(file);
                    }
                }
            }
            if matches!(extent, Extent::Probe(_)) && !new.is_empty() {
                return Ok(None);
            }
            listed.queued += new.len() as u64;
            for chunk in chunks(new) {
                while !self.try_enqueue(replica, &chunk).await? {
                    tokio::time::sleep(BACKLOG_POLL_INTERVAL).await;
                    listed.waited += BACKLOG_POLL_INTERVAL;
                }
            }
            if is_last {
                break;
            }
        }
        // The notes count the files of the whole location.
        if listed.is_complete {
            let notes = files.typed_notes(|path| self.bound.scope.name_of(path).to_owned());
            warn_of_listing(replica, &self.pipe, &self.bound, notes, listed.queued > 0).await?;
        }
        Ok(Some(Listed { requests: plan.requests.get(), poll_start: next_start.finish(), ..listed }))
    }

    fn plan(&self, replica: &Replica, start: Option<&PollStart>) -> Result<ListPlan> {
        if let Some(start) = start {
            return Ok(ListPlan { after: Some(start.after.clone()), ..ListPlan::default() });
        }
        let BoundPipe { table, scope, .. } = &self.bound;
        let ledger = StoreLedger::open(&*replica.local(), table, std::slice::from_ref(&scope.store))?;
        Ok(complete_listing_plan(replica, ledger, &self.prefix))
    }

    /// Like [`Self::run`], but fails instead of waiting for the backlog, which the caller itself must load.
    pub(crate) async fn enqueue_unknown(self, replica: &Replica) -> Result<()> {
        let mut pages = self.bound.source.store.list(&self.prefix, ListOptions::default()).try_chunks(PAGE);
        let search = Arc::new(self);
        while let Some(page) = pages.try_next().await.map_err(|error| error.1)? {
            let (view, shared) = (replica.local(), search.clone());
            let Screened { new, .. } = blocking(move || shared.screen(&*view, page, None)).await??;
            propose_all(replica, &search.pipe, new, PipeChange::Enqueue).await?;
        }
        Ok(())
    }

    /// PATTERN is applied later: it is relative to the pipe's own prefix, and the files that it excludes count toward the
    /// cost of the listing. As in a COPY, having one permits reading the directory of a table.
    fn files(&self, plan: ListPlan) -> Result<DataFiles> {
        let any = self.bound.scope.pattern.as_ref().map(|_| compiled(".*"));
        let options = ListOptions { files: None, pattern: any.transpose()? };
        Ok(self.bound.source.store.list_data_with(&self.prefix, options, plan))
    }

    fn screen(
        &self,
        view: &dyn ReadView,
        page: Vec<FileEntry>,
        polled_after: Option<&str>,
    ) -> Result<Screened> {
        let selection = Selection::of(&self.bound.scope)?;
        let ledger = PipeLedger::open(view, &self.pipe, &self.bound)?;
        let progress = pipes::progress(view, self.pipe.id)?;
        let has_records = progress.records() > 0;
        let Screened { mut new, mut waiting, mut late_path } = Screened::default();
        for FileEntry { path, version } in page {
            if !selection.is_data_file(&path)
                || self.skipped_times.as_ref().is_some_and(|times| times.contains(&version.last_modified_ms))
                || self.existing.contains(&path, &version)
            {
                continue;
            }
            let status = || ledger.status_of_listed(&path, &version);
            let record = if has_records { pipes::file(view, self.pipe.id, &path)? } else { None };
            let is_known_version = record
                .as_ref()
                .and_then(|known| known.version())
                .is_some_and(|known| known.same_content(&version));
            let is_arrival = record.as_ref().is_none_or(|known| known.state.is_final() && !is_known_version);
            let list = match record {
                None if status()? != LedgerStatus::Done => &mut new,
                // It waits for a bad file of its delivery, not for the marker.
                Some(known)
                    if known.state == FileState::Waiting
                        && self.bound.rules.skips_deliveries
                        && known.attempts > 0 =>
                {
                    continue;
                }
                Some(known) if known.state == FileState::Waiting => &mut waiting,
                // A file that another statement has loaded is enqueued to remove its record.
                Some(known)
                    if known.state.is_final() && (!is_known_version || !is_given_up(&known, status()?)) =>
                {
                    &mut new
                }
                _ => continue,
            };
            if is_arrival
                && late_path.is_none()
                && polled_after.is_some_and(|after| path.as_str() <= after)
                && ledger.is_unread(&path, &version)?
            {
                late_path = Some(path.clone());
            }
            list.push(NewFile { path, origin: self.origin, version: Some(version) });
        }
        Ok(Screened { new, waiting, late_path })
    }

    /// Returns false if the backlog must shrink first. A user's statement does not wait for a pipe that is not loading.
    async fn try_enqueue(&self, replica: &Replica, files: &[NewFile]) -> Result<bool> {
        let is_paused = pipes::require_pipe(&*replica.local(), &self.pipe.name)?.definition.is_paused;
        let progress = pipes::progress(&*replica.local(), self.pipe.id)?;
        let may_wait = self.origin != Origin::Request || !(is_paused || progress.stall.is_some());
        if may_wait && progress.backlog() >= MAX_LISTED_BACKLOG {
            return Ok(false);
        }
        match replica.propose(self.pipe.change(PipeChange::Enqueue(files.to_vec()))).await {
            Err(error) if may_wait && error.is_retryable() => Ok(false),
            result => result.map(|_| true),
        }
    }
}
