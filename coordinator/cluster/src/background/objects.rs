//! Keeps one task running for each record of a collection.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use stevedore_raft::Event;
use tokio::task::{AbortHandle, JoinSet};

use crate::read_set::Written;
use crate::replica::Replica;
use crate::supervisor::propagate_panic;
use crate::watched::Collection;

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
            event = events.next() => match event {
                Some(Event::Applied { event, .. }) => {
                    let Some(written) = Written::from_event(&event) else { continue };
                    Some(written.topics().filter(|key| collection.contains(key)).map(Bytes::copy_from_slice).collect())
                }
                Some(Event::ReadStateAgain) => None,
                None => return,
            },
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
