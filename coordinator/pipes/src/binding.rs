//! Keeps the bound statement of a pipe until something that binding has read changes: a table, stage, format, connection or grant.

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::background::{ReadSet, Turns};
use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::Pipe;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use tokio::sync::Mutex;

use crate::bound::{Binder, BoundPipe};

/// An external catalog announces no changes.
const EXTERNAL_LIFETIME_MS: i64 = 60_000;
/// The cause of an error may also be outside the state.
const ERROR_LIFETIME: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// Each binding may parse the metadata of a table, and a new leader binds all pipes.
pub(crate) const CONCURRENT_BINDINGS: usize = 8;

#[derive(Clone)]
pub(crate) struct Outcome {
    pub(crate) bound: Result<BoundPipe>,
    pub(crate) expires_on_ms: UnixMillis,
}

struct Cached {
    outcome: Outcome,
    reads: ReadSet,
    failures: u32,
}

/// Shared by the lister and the loader of a pipe.
pub(crate) struct Binding {
    replica: Replica,
    binder: Arc<dyn Binder>,
    /// Shared by all pipes.
    turns: Turns,
    cached: Mutex<Option<Cached>>,
}

impl Binding {
    pub(crate) fn new(replica: Replica, binder: Arc<dyn Binder>, turns: Turns) -> Self {
        Self { replica, binder, turns, cached: Mutex::default() }
    }

    /// The calling step wakes when the result is outdated by a change.
    pub(crate) async fn current(&self, pipe: &Pipe) -> Outcome {
        self.cached_or(|_| true, self.bind_in_turn(pipe)).await
    }

    /// For a batch, which must see even the latest change. Only an error is reused.
    pub(crate) async fn renewed(&self, pipe: &Pipe) -> Outcome {
        self.cached_or(|outcome| outcome.bound.is_err(), self.binder.bind(pipe)).await
    }

    async fn cached_or(
        &self,
        is_reusable: fn(&Outcome) -> bool,
        bind: impl Future<Output = Result<BoundPipe>>,
    ) -> Outcome {
        let mut cached = self.cached.lock().await;
        cached.take_if(|known| known.reads.has_changed());
        if let Some(known) = &*cached
            && self.replica.now_ms() < known.outcome.expires_on_ms
            && is_reusable(&known.outcome)
        {
            known.reads.include_in_step();
            return known.outcome.clone();
        }
        let earlier_failures = cached.as_ref().map_or(0, |known| known.failures);
        let (bound, reads) = self.replica.track(bind).await;
        let lifetime_ms = match &bound {
            Ok(bound) if bound.is_external => EXTERNAL_LIFETIME_MS,
            Ok(_) => DAY_MS,
            Err(_) => ERROR_LIFETIME.exponential(earlier_failures).as_millis() as i64,
        };
        let failures = if bound.is_ok() { 0 } else { earlier_failures.saturating_add(1) };
        let outcome = Outcome { bound, expires_on_ms: self.replica.now_ms() + lifetime_ms };
        reads.include_in_step();
        *cached = Some(Cached { outcome: outcome.clone(), reads, failures });
        outcome
    }

    async fn bind_in_turn(&self, pipe: &Pipe) -> Result<BoundPipe> {
        let _turn = self.turns.take().await;
        self.binder.bind(pipe).await
    }
}
