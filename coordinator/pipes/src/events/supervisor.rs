//! Keeps one receiver running for each enabled queue that a pipe uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use stevedore_cluster::background::{NEVER, sleep_until_due};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_state::accounts::sponsors::{self, Access, ReferenceKind};
use stevedore_state::catalog::{Connection, require_connection};
use stevedore_state::event_sources::{Channel, event_source};
use stevedore_state::pipes::pipes;
use stevedore_state::view::ReadView;
use stevedore_storage::queue::Queue;
use stevedore_tables::stores::Stores;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::{Error, Result};
use tokio::task::{AbortHandle, JoinSet};

use super::inbox::Inbox;
use super::receiver::Receiver;

/// A receiver is restarted when any of this changes.
#[derive(Clone, PartialEq, Eq)]
struct Subscription {
    source: String,
    version: u64,
    kind: QueueKind,
    url: String,
    /// An error while the integration may not use it. The messages then stay in the queue.
    connection: Result<Connection>,
}

/// Sends no request.
pub fn open_queue(stores: &Stores, kind: QueueKind, url: &str, connection: &Connection) -> Result<Queue> {
    let (options, expected) = (stores.open_connection(connection)?, kind.storage_type());
    if options.kind != expected {
        return Err(Error::invalid(format!(
            "connection '{}' is of type {}, but {} needs {expected}",
            connection.name,
            connection.storage_type,
            kind.as_str()
        )));
    }
    Queue::new(kind, url, options.params, options.secrets, stores.policy().clone())
}

fn subscriptions(view: &dyn ReadView) -> Result<Vec<Subscription>> {
    let names: BTreeSet<String> =
        pipes(view)?.into_iter().filter_map(|pipe| pipe.definition.integration).collect();
    let mut wanted = Vec::new();
    for name in names {
        if let Some(source) = event_source(view, &name)?.filter(|source| source.enabled)
            && let Channel::Queue { kind, url, connection } = source.channel
        {
            let access = Access::Connection(connection.clone());
            let connection = sponsors::require(view, &ReferenceKind::QueueConnection.of(&name), &access)
                .and_then(|()| require_connection(view, &connection));
            wanted.push(Subscription { source: name, version: source.version, kind, url, connection });
        }
    }
    Ok(wanted)
}

/// Runs on the leader. Dropping the future stops all receivers.
pub(crate) async fn receive(replica: Replica, stores: Arc<Stores>) {
    let inbox = Inbox::new(replica.clone(), stores.clone());
    let mut tasks = JoinSet::new();
    let mut running: Vec<(Subscription, AbortHandle)> = Vec::new();
    loop {
        let (wanted, reads) = replica.track(async { subscriptions(&*replica.local()) }).await;
        let mut wanted = wanted.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the event sources");
            running.iter().map(|(known, _)| known.clone()).collect()
        });
        let outdated = running.extract_if(.., |(known, task)| task.is_finished() || !wanted.contains(known));
        outdated.for_each(|(_, task)| task.abort());
        while tasks.len() > running.len() {
            tasks.join_next().await.and_then(propagate_panic);
        }
        wanted.retain(|subscription| running.iter().all(|(known, _)| known != subscription));
        for subscription in wanted {
            let Subscription { source, kind, url, connection, version: _ } = subscription.clone();
            let stores = stores.clone();
            let open = move || open_queue(&stores, kind, &url, &connection.clone()?);
            running.push((subscription, tasks.spawn(Receiver::new(source, inbox.clone()).run(open))));
        }
        tokio::select! {
            () = sleep_until_due(&replica, &reads, NEVER) => {}
            Some(ended) = tasks.join_next() => {
                propagate_panic(ended);
            }
        }
    }
}
