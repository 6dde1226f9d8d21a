//! The leader's loop that empties the backlog. Each webhook is served by its own task, so a hanging one blocks nothing else.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::background::{NEVER, sleep_until_due};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::{blocking, propagate_panic};
use stevedore_state::Command;
use stevedore_state::accounts::sponsors::{self, Access};
use stevedore_state::alerts::Sender;
use stevedore_state::problems::{self, ProblemCommand};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use tokio::task::JoinSet;

use super::backlog::{self, Backlog, Outgoing, Source, Waiting};
use super::lane::{Lane, Step, is_news};
use super::request::{Destination, count_outcome};

/// While messages wait. Their retries become due with time.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The wait after reading a long backlog, as a multiple of the time that took.
const REST_FACTOR: u32 = 10;
const MAX_REST: Duration = Duration::from_secs(5);
/// Does not name the object, which the readers of this text may not be allowed to see.
const USAGE_REVOKED: &str = "an alert was discarded: USAGE on the integration was revoked from the task, pipe or keyed table \
                             that sent it, which the leader's log names";

/// Runs until the future is dropped.
pub async fn deliver(replica: Replica, stores: Arc<Stores>) {
    super::request::register_outcomes();
    let timer = replica.timer();
    let mut couriers = Couriers {
        replica: replica.clone(),
        stores,
        idle: HashMap::new(),
        busy: HashSet::new(),
        tasks: JoinSet::new(),
    };
    loop {
        // Before the read, so that no courier is given a message that it has delivered since.
        couriers.collect_finished();
        let started = std::time::Instant::now();
        let (backlog, reads) = replica.track(read_backlog(&replica)).await;
        let is_idle = backlog.as_ref().is_ok_and(|backlog| backlog.values().all(Vec::is_empty));
        match backlog {
            Ok(backlog) => couriers.dispatch(backlog),
            Err(error) => tracing::error!(%error, "notifications could not be read"),
        }
        timer.sleep((started.elapsed() * REST_FACTOR).clamp(POLL_INTERVAL, MAX_REST)).await;
        if is_idle {
            sleep_until_due(&replica, &reads, NEVER).await;
        }
    }
}

async fn read_backlog(replica: &Replica) -> Result<Backlog> {
    let view = replica.local();
    blocking(move || backlog::read(&*view)).await?
}

/// At most one courier for each webhook.
struct Couriers {
    replica: Replica,
    stores: Arc<Stores>,
    idle: HashMap<String, Lane>,
    busy: HashSet<String>,
    tasks: JoinSet<Courier>,
}

impl Couriers {
    fn collect_finished(&mut self) {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Some(courier) = propagate_panic(ended) {
                self.busy.remove(&courier.webhook);
                self.idle.insert(courier.webhook, courier.lane);
            }
        }
    }

    fn dispatch(&mut self, by_webhook: Backlog) {
        self.idle.retain(|webhook, _| by_webhook.contains_key(webhook));
        for (webhook, waiting) in by_webhook {
            if waiting.is_empty() || !self.busy.insert(webhook.clone()) {
                continue;
            }
            let lane = self.idle.remove(&webhook).unwrap_or_default();
            let courier =
                Courier { replica: self.replica.clone(), stores: self.stores.clone(), webhook, lane };
            self.tasks.spawn(courier.run(waiting));
        }
    }
}

/// Carries out the steps of one webhook's lane.
struct Courier {
    replica: Replica,
    stores: Arc<Stores>,
    webhook: String,
    lane: Lane,
}

impl Courier {
    /// Tries each message that is due at most once.
    async fn run(mut self, waiting: Vec<Waiting>) -> Self {
        self.lane.keep_only(&waiting);
        if let Err(error) = self.take_steps(waiting).await {
            tracing::warn!(integration = self.webhook, %error, "notifications will be sent later");
        }
        self
    }

    async fn take_steps(&mut self, mut waiting: Vec<Waiting>) -> Result<()> {
        loop {
            let destination = Destination::read(&*self.replica.local(), &self.webhook)?;
            let integration = destination.as_ref().map(|destination| &destination.integration);
            self.lane.follow_version(integration.map(|known| (known.created_on_ms, known.version)));
            let Some(step) = self.lane.next_step(&waiting, self.replica.now_ms()) else { break };
            let (Step::Send(index) | Step::Expire(index)) = step;
            let source = waiting.remove(index).source;
            if let Err(error) = self.take_step(step, source, destination.as_ref()).await {
                self.lane.postpone(source, self.replica.now_ms());
                tracing::warn!(integration = self.webhook, %error, "a notification stays in its queue");
            }
        }
        // A successful TEST has cleared the record, although a message is still refused.
        let is_cleared = problems::delivery_failure(&*self.replica.local(), &self.webhook)?.is_none();
        if is_cleared && let Some(reason) = self.lane.lasting_failure() {
            self.record(Some(reason)).await?;
        }
        Ok(())
    }

    async fn take_step(
        &mut self,
        step: Step,
        source: Source,
        destination: Option<&Destination>,
    ) -> Result<()> {
        let Some(outgoing) = backlog::prepare(&*self.replica.local(), &self.webhook, source)? else {
            return Ok(());
        };
        let Outgoing { message, sender, end } = outgoing;
        let destination = destination.filter(|destination| destination.integration.enabled);
        let Some((destination, message)) = destination.zip(message) else { return self.propose(end).await };
        if matches!(step, Step::Expire(_)) {
            return self.discard(end, "it could not be delivered for a day").await;
        }
        if let Some(sender) = &sender
            && !self.has_usage(sender)?
        {
            count_outcome("failed");
            self.record(Some(USAGE_REVOKED)).await?;
            return self.discard(end, &format!("USAGE was revoked from {}", sender.reference())).await;
        }
        let Err(failure) = destination.send(&self.replica, &self.stores, &message).await else {
            self.lane.on_success();
            self.propose(end).await?;
            return self.record(self.lane.lasting_failure()).await;
        };
        self.lane.on_failure(source, &failure, self.replica.now_ms());
        tracing::warn!(
            integration = self.webhook,
            reason = failure.reason,
            "a notification was not delivered"
        );
        self.record(Some(&failure.reason)).await
    }

    fn has_usage(&self, sender: &Sender) -> Result<bool> {
        sponsors::is_allowed(
            &*self.replica.local(),
            &sender.reference(),
            &Access::Webhook(self.webhook.clone()),
        )
    }

    async fn discard(&self, end: Command, reason: &str) -> Result<()> {
        self.propose(end).await?;
        tracing::error!(integration = self.webhook, reason, "a notification is discarded");
        count_outcome("discarded");
        Ok(())
    }

    /// Records why deliveries fail, or with `None` that they succeed.
    async fn record(&self, reason: Option<&str>) -> Result<()> {
        let recorded = problems::delivery_failure(&*self.replica.local(), &self.webhook)?;
        if !is_news(recorded.as_ref(), reason, self.replica.now_ms()) {
            return Ok(());
        }
        let error = reason.map(str::to_owned);
        self.propose(ProblemCommand::RecordDelivery { integration: self.webhook.clone(), error }.into()).await
    }

    async fn propose(&self, command: Command) -> Result<()> {
        self.replica.propose(command).await.map(drop)
    }
}
