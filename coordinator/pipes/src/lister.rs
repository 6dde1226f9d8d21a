//! Lists the location of a pipe with AUTO_INGEST periodically: to find new files, or those that events have missed.
//!
//! A *poll* lists only the newest names, and a rarer *sweep* lists everything.

use std::sync::Arc;
use std::time::Instant;

use stevedore_cluster::background::{Turns, untracked};
use stevedore_cluster::replica::Replica;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::pipes::{
    self, Listing, ListingMode, ListingPace, Origin, Pipe, PipeStep, Progress, Sweep,
};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::store_kind::StoreKind;

use crate::baseline::{self, ExistingFiles};
use crate::binding::Binding;
use crate::bound::BoundPipe;
use crate::budget::Membership;
use crate::listing::{Extent, FileSearch, Listed};
use crate::pace::{self, RETRY_INTERVAL_MS, listing_interval_ms, sweep_interval_ms};
use crate::transitions::clipped;

/// All pipes are due when a leader starts. Their listings would slow each other, and the pause after each grows with its duration.
pub(crate) const CONCURRENT_LISTINGS: usize = 64;
/// The events of files this recent may still arrive, so the files are left to the next listing.
const EVENT_GRACE_MS: u64 = 60_000;
/// A listing that changes nothing is only recorded after this time.
const RECORD_INTERVAL_MS: i64 = 60_000;
/// The same for a pipe without LIST_INTERVAL that has been quiet for this long.
const QUIET_RECORD_INTERVAL_MS: i64 = 300_000;
/// A delivery or a snapshot may get further files for this long after its last one.
const DELIVERY_MS: i64 = 600_000;

pub(crate) struct Lister {
    replica: Replica,
    binding: Arc<Binding>,
    /// Shared by all pipes.
    turns: Turns,
    budget: Membership,
    pipe: Pipe,
    /// May be newer than the recorded ones.
    last: Option<(Listing, ListingPace)>,
    /// Listings of a local directory cost no requests, so they stay frequent. Assumed until the first listing.
    is_local: bool,
}

impl Lister {
    pub(crate) fn new(
        replica: Replica,
        binding: Arc<Binding>,
        turns: Turns,
        budget: Membership,
        pipe: Pipe,
    ) -> Self {
        Self { replica, binding, turns, budget, pipe, last: None, is_local: true }
    }

    /// Lists the files if that is due. Returns when to call it again.
    pub(crate) async fn step(&mut self) -> Result<UnixMillis> {
        let replica = &self.replica;
        let progress = pipes::progress(&*replica.local(), self.pipe.id)?;
        let (last, mut pace) = match &self.last {
            Some((listing, pace)) => (Some(listing), pace.clone()),
            None => {
                (progress.listing.as_ref(), pipes::listing_pace(&*replica.local(), self.pipe.id, &progress)?)
            }
        };
        self.budget.set_demand(pace::demand(&pace));
        let served = last.map_or(0, |last| last.request);
        let is_requested = served != progress.listing_requests;
        if let Some(last) = last.filter(|last| !is_requested || last.error.is_some()) {
            let interval_ms = listing_interval_ms(&self.pipe, last, &pace, self.quiet_ms(last, &progress));
            let due_ms = last.ended_on_ms.saturating_add_unsigned(interval_ms);
            if due_ms > replica.now_ms() {
                return Ok(due_ms);
            }
        }
        // The loader reports a statement that cannot be bound, and records a new scope.
        let bound = self.binding.current(&self.pipe).await.bound.ok();
        let Some(bound) = bound.filter(|bound| bound.scope == self.pipe.scope) else {
            return Ok(replica.now_ms().saturating_add_unsigned(RETRY_INTERVAL_MS));
        };
        self.is_local = bound.source.store.root().kind() == StoreKind::Fs;
        if is_requested {
            // Any file may be new, and none is late.
            pace.poll_start = None;
        }
        // Only a complete listing shows that an error has ended.
        let has_failed = last.is_some_and(|last| last.error.is_some());
        let extent = self.extent(&bound, &progress, &pace, has_failed)?;

        let turn = self.turns.take().await;
        let started_on_ms = replica.now_ms();
        let started = Instant::now();
        let (listed, error) = match untracked(self.list(&bound, &progress, is_requested, extent)).await {
            Ok(listed) => (listed, None),
            Err(error) => (Listed::default(), Some(clipped(error))),
        };
        drop(turn);
        let listing = Listing {
            request: if error.is_none() { progress.listing_requests } else { served },
            ended_on_ms: replica.now_ms(),
            duration_ms: started.elapsed().saturating_sub(listed.waited).as_millis() as u64,
            files: listed.files,
            error,
        };
        let has_queued = listed.queued > 0;
        let progress = pipes::progress(&*replica.local(), self.pipe.id)?;
        if listing.error.is_none() {
            if listed.is_complete {
                pace.sweep =
                    Sweep { started_on_ms, duration_ms: listing.duration_ms, requests: listed.requests };
            }
            self.update_pace(&mut pace, &bound, &progress, &listing, listed)?;
        }
        if has_queued || !self.is_routine(&listing, &pace, &progress)? {
            self.record(&listing, &pace).await?;
        }
        self.last = Some((listing, pace));
        Ok(0)
    }

    fn quiet_ms(&self, last: &Listing, progress: &Progress) -> u64 {
        if self.is_local {
            return 0;
        }
        (last.ended_on_ms - progress.idle_since(&self.pipe)).max(0).unsigned_abs()
    }

    fn mode(&self, bound: &BoundPipe, progress: &Progress, pace: &ListingPace) -> Result<ListingMode> {
        let definition = &self.pipe.definition;
        let is_free = pace.sweep.requests == 0;
        let has_recent_files = progress.pending_files() > 0
            || self.replica.now_ms() - progress.idle_since(&self.pipe) < DELIVERY_MS;
        Ok(if definition.list_interval_ms.is_some() || is_free {
            ListingMode::Unbudgeted
        } else if definition.integration.is_some() {
            ListingMode::Events
        } else if pace.sweep.requests == 1 || bound.purges {
            ListingMode::Small
        } else if pace.late_file.is_some() {
            ListingMode::Unordered
        } else if pace.poll_start.is_none() {
            ListingMode::Small
        } else if has_recent_files && self.loads_files_together(bound)? {
            ListingMode::Delivering
        } else {
            ListingMode::Polling
        })
    }

    /// Whether the pipe loads deliveries with markers, or snapshots. A part of one would look like the whole.
    fn loads_files_together(&self, bound: &BoundPipe) -> Result<bool> {
        let followers = keyed_tables_of(&*self.replica.local(), bound.table.id)?;
        Ok(bound.scope.marker_file.is_some() || followers.iter().any(|keyed| keyed.definition.with_ties))
    }

    fn extent(
        &self,
        bound: &BoundPipe,
        progress: &Progress,
        pace: &ListingPace,
        has_failed: bool,
    ) -> Result<Extent> {
        let mode = self.mode(bound, progress, pace)?;
        let start = match (mode, pace.poll_start.clone()) {
            (ListingMode::Unbudgeted | ListingMode::Events, _) | (_, None) => return Ok(Extent::Sweep(None)),
            (_, Some(start)) => start,
        };
        let interval_ms = sweep_interval_ms(&self.pipe, &pace.sweep, self.budget.stage_demand());
        let is_sweep_due =
            pace.sweep.started_on_ms.saturating_add_unsigned(interval_ms) <= self.replica.now_ms();
        // A pipe that stops listing completely does so after a last sweep, which sees the end of a delivery.
        let keeps_polling = mode == ListingMode::Polling && pace.mode == ListingMode::Polling;
        Ok(if !keeps_polling || is_sweep_due || has_failed {
            Extent::Sweep(Some(start))
        } else if self.loads_files_together(bound)? {
            Extent::Probe(start)
        } else {
            Extent::Poll(start)
        })
    }

    async fn list(
        &self,
        bound: &BoundPipe,
        progress: &Progress,
        is_requested: bool,
        extent: Extent,
    ) -> Result<Listed> {
        let (replica, pipe) = (&self.replica, self.pipe.clone());
        if progress.needs_baseline(&pipe) {
            baseline::record(replica, &pipe, bound).await?;
        }
        let expects_events = pipe.definition.integration.is_some() && !is_requested;
        let grace_ms = pipe.definition.list_interval_ms.unwrap_or(u64::MAX).min(EVENT_GRACE_MS) as i64;
        let (clock, now_ms) = (replica.clock(), replica.now_ms());
        let recent = clock.to_real_ms(now_ms - grace_ms)..=clock.to_real_ms(now_ms + grace_ms);
        let search = FileSearch {
            origin: if expects_events { Origin::Missed } else { Origin::Listing },
            existing: ExistingFiles::read(replica, &pipe).await?,
            prefix: pipe.scope.prefix.clone(),
            skipped_times: expects_events.then_some(recent),
            pipe,
            bound: bound.clone(),
        };
        search.run(replica, extent).await
    }

    fn update_pace(
        &self,
        pace: &mut ListingPace,
        bound: &BoundPipe,
        progress: &Progress,
        listing: &Listing,
        listed: Listed,
    ) -> Result<()> {
        pace.poll_start = listed.poll_start;
        if pace.late_file.is_none() {
            pace.late_file = listed.late_path.map(|path| bound.scope.name_of(&path).to_owned());
        }
        pace.mode = self.mode(bound, progress, pace)?;
        if matches!(pace.mode, ListingMode::Unbudgeted | ListingMode::Events) {
            pace.poll_start = None;
        }
        self.budget.set_demand(pace::demand(pace));
        let small_poll = Listing { duration_ms: 0, files: 0, ..listing.clone() };
        let next = if pace.mode == ListingMode::Polling && listed.is_complete {
            (&small_poll, 1)
        } else {
            (listing, listed.requests)
        };
        pace::schedule(pace, &self.pipe, next, self.budget.stage_demand(), self.quiet_ms(listing, progress));
        Ok(())
    }

    /// Whether the recorded listing is recent, and says about the same.
    fn is_routine(&self, listing: &Listing, pace: &ListingPace, progress: &Progress) -> Result<bool> {
        let Some(recorded) = &progress.listing else { return Ok(false) };
        let is_quiet = self.pipe.definition.list_interval_ms.is_none()
            && listing.ended_on_ms - progress.idle_since(&self.pipe) > QUIET_RECORD_INTERVAL_MS;
        let record_interval_ms = if is_quiet { QUIET_RECORD_INTERVAL_MS } else { RECORD_INTERVAL_MS };
        let earlier = pipes::listing_pace(&*self.replica.local(), self.pipe.id, progress)?;
        let has_new_pace = pace.mode != earlier.mode
            || pace.mode == ListingMode::Polling && pace.sweep != earlier.sweep
            || pace.pause_ms > earlier.pause_ms.map(|ms| ms.saturating_mul(2));
        Ok((recorded.request, recorded.error.is_some()) == (listing.request, listing.error.is_some())
            && listing.ended_on_ms - recorded.ended_on_ms < record_interval_ms
            && !has_new_pace)
    }

    async fn record(&self, listing: &Listing, pace: &ListingPace) -> Result<()> {
        let listing = listing.clone();
        let command = self.pipe.step(PipeStep::RecordListing { listing, pace: Box::new(pace.clone()) });
        self.replica.propose(command).await.map(drop)
    }
}
