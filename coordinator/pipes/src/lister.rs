//! Lists the location of a pipe with AUTO_INGEST periodically: to find new files, or those that events have missed.

use std::sync::Arc;
use std::time::Instant;

use stevedore_cluster::background::{Turns, untracked};
use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::{self, Listing, Origin, Pipe, PipeChange, Progress};
use stevedore_types::clock::UnixMillis;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Result, sftp};

use crate::baseline::{self, ExistingFiles};
use crate::binding::Binding;
use crate::bound::BoundPipe;
use crate::listing::{FileSearch, Listed};
use crate::transitions::clipped;

/// All pipes are due when a leader starts. Their listings would slow each other, and then pause for [`IDLE_FACTOR`] times as long.
pub(crate) const CONCURRENT_LISTINGS: usize = 64;
const MIN_POLL_INTERVAL_MS: u64 = 2_000;
/// Each listing signs in, and servers block clients that do so too often.
const SFTP_INTERVAL_MS: u64 = 60_000;
const SWEEP_INTERVAL_MS: u64 = 3_600_000;
/// The events of files this recent may still arrive, so the files are left to the next listing.
const EVENT_GRACE_MS: u64 = 60_000;
const RETRY_INTERVAL_MS: u64 = 10_000;
/// The pause between listings is at least this multiple of their duration.
const IDLE_FACTOR: u64 = 20;
/// A quiet pipe waits this fraction of the time since its last file, within the two limits below.
const QUIET_DIVISOR: u64 = 15;
const MAX_SLOWDOWN: u64 = 20;
const MAX_QUIET_INTERVAL_MS: u64 = 300_000;
/// A listing that changes nothing is only recorded after this time.
const RECORD_INTERVAL_MS: i64 = 60_000;
/// The same for a pipe without LIST_INTERVAL that has been quiet for this long.
const QUIET_RECORD_INTERVAL_MS: i64 = 300_000;

/// The longest time from the end of a listing to the start of the next, however quiet the pipe is.
pub fn max_listing_interval_ms(pipe: &Pipe, last: &Listing) -> u64 {
    listing_interval_ms(pipe, last, u64::MAX)
}

/// `quiet_ms` is the time without a new file before the end of the last listing.
fn listing_interval_ms(pipe: &Pipe, last: &Listing, quiet_ms: u64) -> u64 {
    let definition = &pipe.definition;
    let of_store =
        if pipe.scope.store.kind == sftp::SCHEME { SFTP_INTERVAL_MS } else { MIN_POLL_INTERVAL_MS };
    if last.error.is_some() {
        let retry_ms = RETRY_INTERVAL_MS.max(of_store);
        return definition.list_interval_ms.unwrap_or(u64::MAX).min(retry_ms).max(last.duration_ms);
    }
    let shortest = if definition.integration.is_some() { SWEEP_INTERVAL_MS } else { of_store };
    // Object stores charge for each request, which returns 1,000 files. This averages one request a second.
    let by_requests = if pipe.scope.store.kind == StoreKind::Fs.as_str() { 0 } else { last.files };
    let busy_ms = shortest.max(by_requests).max(last.duration_ms.saturating_mul(IDLE_FACTOR));
    let slowed_ms =
        (quiet_ms / QUIET_DIVISOR).min(busy_ms.saturating_mul(MAX_SLOWDOWN)).min(MAX_QUIET_INTERVAL_MS);
    definition.list_interval_ms.unwrap_or(busy_ms.max(slowed_ms))
}

pub(crate) struct Lister {
    replica: Replica,
    binding: Arc<Binding>,
    /// Shared by all pipes.
    turns: Turns,
    pipe: Pipe,
    /// May be newer than the recorded one.
    last: Option<Listing>,
    /// Listings of a local directory cost no requests, so they stay frequent. Assumed until the first listing.
    is_local: bool,
}

impl Lister {
    pub(crate) fn new(replica: Replica, binding: Arc<Binding>, turns: Turns, pipe: Pipe) -> Self {
        Self { replica, binding, turns, pipe, last: None, is_local: true }
    }

    /// Lists the files if that is due. Returns when to call it again.
    pub(crate) async fn step(&mut self) -> Result<UnixMillis> {
        let replica = &self.replica;
        let progress = pipes::progress(&*replica.local(), self.pipe.id)?;
        let last = self.last.as_ref().or(progress.listing.as_ref());
        let served = last.map_or(0, |last| last.request);
        let is_requested = served != progress.listing_requests;
        if let Some(last) = last.filter(|last| !is_requested || last.error.is_some()) {
            let quiet_ms = if self.is_local { 0 } else { last.ended_on_ms - progress.idle_since(&self.pipe) };
            let interval_ms = listing_interval_ms(&self.pipe, last, quiet_ms.max(0).unsigned_abs());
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

        let turn = self.turns.take().await;
        let started = Instant::now();
        let (listed, error) = match untracked(self.list(bound, &progress, is_requested)).await {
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
        let is_quiet = self.pipe.definition.list_interval_ms.is_none()
            && listing.ended_on_ms - progress.idle_since(&self.pipe) > QUIET_RECORD_INTERVAL_MS;
        let record_interval_ms = if is_quiet { QUIET_RECORD_INTERVAL_MS } else { RECORD_INTERVAL_MS };
        let is_routine = |recorded: &Listing| {
            (recorded.request, recorded.error.is_some()) == (listing.request, listing.error.is_some())
                && listing.ended_on_ms - recorded.ended_on_ms < record_interval_ms
        };
        if listed.queued > 0 || !progress.listing.as_ref().is_some_and(is_routine) {
            replica.propose(self.pipe.change(PipeChange::RecordListing(listing.clone()))).await?;
        }
        self.last = Some(listing);
        Ok(0)
    }

    async fn list(&self, bound: BoundPipe, progress: &Progress, is_requested: bool) -> Result<Listed> {
        let (replica, pipe) = (&self.replica, self.pipe.clone());
        if progress.needs_baseline(&pipe) {
            baseline::record(replica, &pipe, &bound).await?;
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
            bound,
        };
        search.run(replica).await
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::pipes::{PipeDefinition, PipeId, Scope};
    use stevedore_types::location::internal_identity;

    use super::*;

    fn interval(definition: &PipeDefinition, files: u64, duration_ms: u64) -> u64 {
        quiet_interval(definition, files, duration_ms, 0)
    }

    fn quiet_interval(definition: &PipeDefinition, files: u64, duration_ms: u64, quiet_ms: u64) -> u64 {
        let (name, user, folder, prefix) = Default::default();
        let scope = Scope {
            ledger: Default::default(),
            store: internal_identity(1),
            folder,
            prefix,
            pattern: None,
            marker_file: None,
        };
        let pipe = Pipe {
            id: PipeId(1),
            name,
            user,
            definition: definition.clone(),
            scope,
            version: 1,
            created_on_ms: 0,
        };
        listing_interval_ms(
            &pipe,
            &Listing { request: 1, ended_on_ms: 0, duration_ms, files, error: None },
            quiet_ms,
        )
    }

    #[test]
    fn a_quiet_pipe_lists_up_to_twenty_times_less_often_unless_the_interval_is_set() {
        for (list_interval_ms, files, quiet_seconds, expected_seconds) in [
            (None, 10, 30, 2),
            (None, 10, 60, 4),
            (None, 10, 600, 40),
            (None, 10, 86_400, 40),
            (None, 10_000, 86_400, 200),
            (None, 100_000, 86_400, 300),
            (None, 1_000_000, 86_400, 1_000),
            (Some(1_000), 10, 86_400, 1),
        ] {
            let definition = PipeDefinition { list_interval_ms, ..PipeDefinition::default() };
            assert_eq!(
                quiet_interval(&definition, files, 5, quiet_seconds * 1_000),
                expected_seconds * 1_000
            );
        }
    }

    #[test]
    fn the_interval_grows_with_the_cost_of_a_listing_unless_it_is_set() {
        let mut definition = PipeDefinition::default();
        assert_eq!(interval(&definition, 10, 5), 2_000);
        assert_eq!(interval(&definition, 10, 1_000), 20_000);
        assert_eq!(interval(&definition, 100_000, 1_000), 100_000);
        definition.integration = Some("queue".into());
        assert_eq!(interval(&definition, 100_000, 1_000), 3_600_000);
        definition.list_interval_ms = Some(500);
        assert_eq!(interval(&definition, 100_000, 1_000), 500);
    }
}
