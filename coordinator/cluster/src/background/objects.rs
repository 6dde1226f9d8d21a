//! Follows the records of a collection: keeps one task running for each, or reports the jobs that end.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use stevedore_raft::{Event, Events};
use stevedore_state::jobs::Job;
use stevedore_types::ids::JobId;
use tokio::task::{AbortHandle, JoinSet};

use crate::read_set::Written;
use crate::replica::Replica;
use crate::supervisor::propagate_panic;
use crate::watched::{self, Collection};

/// All records are read at this interval, so that one that could not be read is not forgotten.
const RESCAN_INTERVAL: Duration = Duration::from_secs(300);

/// Runs `work` for each record of which `select` returns a part, and restarts it whenever that part changes. A change costs only
/// the read of its own record. Dropping the future aborts all work, and a panic continues in the caller.
pub async fn for_each<T, P, F>(
    replica: &Replica,
    collection: Collection<T>,
    select: fn(T) -> Option<P>,
    mut work: impl FnMut(P) -> F,
) where
    T: DeserializeOwned,
    P: Clone + PartialEq,
    F: Future<Output = ()> + Send + 'static,
{
    let mut events = replica.handle().events();
    let mut rescans = tokio::time::interval(RESCAN_INTERVAL);
    let mut tasks = JoinSet::new();
    let mut running: HashMap<Bytes, (P, AbortHandle)> = HashMap::new();
    loop {
        // `None` if any record may have changed.
        let changed: Option<BTreeSet<Bytes>> = tokio::select! {
            _ = rescans.tick() => None,
            Some(ended) = tasks.join_next() => {
                propagate_panic(ended);
                continue;
            }
            changed = next_changed_keys(&mut events, &collection) => changed,
        };
        let changed = changed.unwrap_or_else(|| {
            let stored = collection.keys(&*replica.local()).unwrap_or_else(|error| {
                tracing::error!(%error, "could not list the objects that need background work");
                Vec::new()
            });
            stored.into_iter().chain(running.keys().cloned()).collect()
        });
        for key in changed {
            let part = match collection.read(&*replica.local(), &key) {
                Ok(record) => record.and_then(select),
                Err(error) => {
                    tracing::error!(%error, "could not read an object that needs background work");
                    continue;
                }
            };
            if running.get(&key).map(|(part, _)| part) == part.as_ref() {
                continue;
            }
            if let Some((_, outdated)) = running.remove(&key) {
                outdated.abort();
            }
            if let Some(part) = part {
                let task = tasks.spawn(work(part.clone()));
                running.insert(key, (part, task));
            }
        }
    }
}

/// Waits for a command that writes records of the collection, and returns their keys. Returns `None` if writes were missed.
async fn next_changed_keys<T: DeserializeOwned>(
    events: &mut Events,
    collection: &Collection<T>,
) -> Option<BTreeSet<Bytes>> {
    loop {
        match events.next().await {
            Some(Event::Applied { event, .. }) => {
                let written = Written::from_event(event);
                let keys = written.topics().filter(|key| collection.contains(key));
                let keys: BTreeSet<Bytes> = keys.map(Bytes::copy_from_slice).collect();
                if !keys.is_empty() {
                    return Some(keys);
                }
            }
            Some(Event::ReadStateAgain) => return None,
            // The node has stopped, so the term or the process is about to end the caller.
            None => std::future::pending().await,
        }
    }
}

/// Reports every job that ends. A read set could miss one that starts and ends between two reads.
pub struct EndedJobs {
    replica: Replica,
    events: Events,
    live_jobs: Collection<JobId>,
}

impl EndedJobs {
    pub fn new(replica: &Replica) -> Self {
        Self { replica: replica.clone(), events: replica.handle().events(), live_jobs: watched::live_jobs() }
    }

    /// The same job may be reported again later. Returns `None` if some may have been missed. Cancel safe.
    pub async fn next(&mut self) -> Option<Vec<Job>> {
        let keys = next_changed_keys(&mut self.events, &self.live_jobs).await?;
        let view = self.replica.local();
        let mut ended = Vec::new();
        for key in keys {
            match watched::job_of_live_key(&*view, &key) {
                Ok(job) => ended.extend(job.filter(|job| job.phase.is_ended())),
                Err(error) => {
                    tracing::error!(%error, "could not read a job that may have ended");
                    return None;
                }
            }
        }
        Some(ended)
    }
}
