//! Delivers task failures, and the grouped alerts of tasks, pipes and keyed tables, to webhooks: at least once, and with retries.
//!
//! An alert stays in the state until a webhook accepts it, or a day has passed. Each attempt has a deadline and runs
//! concurrently with everything else, so a hanging webhook blocks nothing else.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_jobs::webhooks::{self, Message};
use stevedore_state::alerts::{self, Sender};
use stevedore_state::tasks::{self, TaskCommand};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use stevedore_types::ids::TaskRun;
use tokio::task::JoinSet;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOOK_AHEAD: usize = 256;
const CONCURRENCY: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Delivery {
    FailedRun {
        run: TaskRun,
        integration: String,
    },
    /// A sender's groups are sent one at a time, so that a recovery follows what it resolves.
    NextGroup(Sender),
}

/// Runs until the future is dropped.
pub(super) async fn deliver(replica: Replica, stores: Arc<Stores>) {
    let timer = replica.timer();
    let mut tries: JoinSet<(Delivery, Result<()>)> = JoinSet::new();
    let mut under_way: HashSet<Delivery> = HashSet::new();
    let mut failed: HashMap<Delivery, (u32, Instant)> = HashMap::new();
    loop {
        let waiting = waiting(&replica).unwrap_or_else(|error| {
            tracing::error!(%error, "notifications could not be read");
            Vec::new()
        });
        failed.retain(|delivery, _| waiting.contains(delivery));
        for delivery in waiting {
            let due = failed.get(&delivery).is_none_or(|(_, at)| *at <= timer.now());
            if due && under_way.len() < CONCURRENCY && under_way.insert(delivery.clone()) {
                let (replica, stores) = (replica.clone(), stores.clone());
                tries.spawn(async move { (delivery.clone(), one_try(&replica, &stores, delivery).await) });
            }
        }
        let ended = tokio::select! {
            () = timer.sleep(POLL_INTERVAL) => None,
            Some(ended) = tries.join_next() => propagate_panic(ended),
        };
        let Some((delivery, result)) = ended else { continue };
        under_way.remove(&delivery);
        let count = failed.remove(&delivery).map_or(1, |(count, _)| count + 1);
        if let Err(error) = result {
            tracing::warn!(?delivery, %error, tries = count, "a notification will be sent again");
            failed.insert(delivery, (count, timer.now() + webhooks::BACKOFF.exponential(count)));
        }
    }
}

fn waiting(replica: &Replica) -> Result<Vec<Delivery>> {
    let (view, mut waiting) = (replica.local(), Vec::new());
    for sender in alerts::senders_with_alerts(&*view)? {
        waiting.extend(
            alerts::due_group(&*view, &sender, replica.now_ms())?.map(|_| Delivery::NextGroup(sender)),
        );
    }
    for failure in tasks::notifications(&*view, LOOK_AHEAD)? {
        waiting.push(Delivery::FailedRun { run: failure.run, integration: failure.integration });
    }
    Ok(waiting)
}

/// Seals or sends one message.
async fn one_try(replica: &Replica, stores: &Stores, delivery: Delivery) -> Result<()> {
    let view = replica.local();
    let (integration, message, command) = match delivery {
        Delivery::FailedRun { run, integration } => {
            let message = tasks::task_run(&*view, run)?.map(Message::of_failed_run);
            (Some(integration), message, TaskCommand::EndNotification { run })
        }
        Delivery::NextGroup(sender) => match alerts::due_group(&*view, &sender, replica.now_ms())? {
            None => return Ok(()),
            Some(group) if group.sealed_on_ms.is_none() => {
                (None, None, TaskCommand::SealAlerts { sender, group: group.number })
            }
            Some(group) => {
                let end = TaskCommand::EndAlerts { sender: sender.clone(), group: group.number };
                let (name, details) = (sender.name(&*view)?, alerts::details(&*view, group.number)?);
                (sender.integration(&*view)?, Some(Message::of_group(sender, name, group, details)), end)
            }
        },
    };
    drop(view);
    if let Some((integration, message)) = integration.zip(message) {
        webhooks::notify(replica, stores, &integration, &message).await?;
    }
    replica.propose(command.into()).await.map(drop)
}
