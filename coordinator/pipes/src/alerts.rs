//! Delivers the ungrouped alerts of a pipe to its ERROR_INTEGRATION, in order and at least once.

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_jobs::webhooks::{self, Message};
use stevedore_state::pipes::{self, Pipe, PipeChange};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the future is dropped.
pub(crate) async fn deliver(replica: Replica, stores: Arc<Stores>, pipe: Pipe) {
    let mut failures = 0;
    loop {
        let pause = match deliver_waiting(&replica, &stores, &pipe).await {
            Ok(()) => {
                failures = 0;
                POLL_INTERVAL
            }
            Err(error) => {
                failures += 1;
                tracing::warn!(pipe = pipe.name, %error, tries = failures, "could not deliver an alert yet");
                webhooks::BACKOFF.exponential(failures)
            }
        };
        replica.timer().sleep(pause).await;
    }
}

async fn deliver_waiting(replica: &Replica, stores: &Stores, pipe: &Pipe) -> Result<()> {
    let alerts = pipes::alerts(&*replica.local(), pipe.id)?;
    for alert in alerts {
        webhooks::notify(replica, stores, &alert.integration, &Message::of_pipe(pipe, &alert)).await?;
        replica.propose(pipe.change(PipeChange::EndAlert { number: alert.number })).await?;
    }
    Ok(())
}
