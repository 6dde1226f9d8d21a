//! Delivers task failures to webhooks: at least once, with retries, and subject to the egress policy.
//!
//! A failure stays in the state until a webhook accepts it, or a day has passed. Each attempt has a deadline and runs
//! concurrently with everything else, so a hanging webhook blocks nothing else.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use stevedore_state::catalog;
use stevedore_state::command::Command;
use stevedore_state::sealing::SecretLocation;
use stevedore_state::tasks::{self, Notification, NotificationIntegration, Run, TaskCommand};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{TaskRun, derived_id};
use stevedore_types::{Error, Result};
use tokio::task::JoinSet;
use tokio::time::Instant;
use url::Url;

use crate::cluster::supervisor::propagate_panic;
use crate::engine::Engine;
use crate::tables::stores::Stores;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOOK_AHEAD: usize = 256;
const CONCURRENCY: usize = 16;
/// Limits one attempt, from name resolution to the response headers.
const DEADLINE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(300);
const GIVE_UP_AFTER_MS: i64 = 24 * 3600 * 1000;

/// The outcome of a delivery attempt.
enum Outcome {
    /// Delivered, or no longer deliverable.
    Done,
    /// The delivery is to be retried.
    Failed(Error),
}

/// Delivers failures until the future is dropped.
pub(super) async fn deliver(engine: Arc<Engine>, stores: Arc<Stores>) {
    let mut tries: JoinSet<(TaskRun, Outcome)> = JoinSet::new();
    let mut under_way: HashSet<TaskRun> = HashSet::new();
    let mut failed: HashMap<TaskRun, (u32, Instant)> = HashMap::new();
    loop {
        let view = engine.replica().local();
        let waiting = tasks::notifications(&*view, LOOK_AHEAD).unwrap_or_else(|error| {
            tracing::error!(%error, "notifications could not be read");
            Vec::new()
        });
        for notification in waiting {
            let run = notification.run;
            let due = failed.get(&run).is_none_or(|(_, at)| *at <= Instant::now());
            if due && under_way.len() < CONCURRENCY && under_way.insert(run) {
                let (engine, stores) = (engine.clone(), stores.clone());
                tries.spawn(async move { (run, one_try(&engine, &stores, &notification).await) });
            }
        }
        drop(view);
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            Some(ended) = tries.join_next() => match propagate_panic(ended) {
                Some((run, Outcome::Done)) => {
                    failed.remove(&run);
                    let command = Command::Task(TaskCommand::EndNotification { run });
                    if let Err(error) = engine.replica().propose(command).await {
                        tracing::warn!(%run, %error, "a notification will be delivered again");
                    }
                    under_way.remove(&run);
                }
                Some((run, Outcome::Failed(error))) => {
                    let (count, at) = failed.entry(run).or_insert((0, Instant::now()));
                    *count += 1;
                    let pause = Duration::from_secs(1 << (*count).min(9)).min(MAX_PAUSE);
                    *at = Instant::now() + pause;
                    tracing::warn!(%run, %error, tries = *count, "a webhook did not accept a notification");
                    under_way.remove(&run);
                }
                None => {}
            },
        }
    }
}

async fn one_try(engine: &Engine, stores: &Stores, notification: &Notification) -> Outcome {
    let view = engine.replica().local();
    let (run, integration) = match (
        tasks::task_run(&*view, notification.run),
        tasks::integration(&*view, &notification.integration),
    ) {
        (Ok(Some(run)), Ok(Some(integration))) => (run, integration),
        (Err(error), _) | (_, Err(error)) => return Outcome::Failed(error),
        _ => {
            tracing::warn!(
                integration = notification.integration,
                "a failure cannot be reported: its run or integration no longer exists"
            );
            return Outcome::Done;
        }
    };
    if !integration.enabled {
        return Outcome::Done;
    }
    let cluster = cluster_of(&*view);
    match tokio::time::timeout(DEADLINE, send(stores, &integration, payload(&run, &cluster))).await {
        Ok(Ok(())) => {
            metrics::counter!("stevedore_notifications_total", "outcome" => "delivered").increment(1);
            Outcome::Done
        }
        failed => {
            metrics::counter!("stevedore_notifications_total", "outcome" => "failed").increment(1);
            let error = match failed {
                Ok(Err(error)) => error,
                _ => Error::unavailable(format!(
                    "the webhook of '{}' did not respond within {} seconds",
                    integration.name,
                    DEADLINE.as_secs()
                )),
            };
            if engine.replica().now_ms() - notification.created_on_ms > GIVE_UP_AFTER_MS {
                tracing::error!(run = %run.number, %error, "giving up on a notification after a day");
                return Outcome::Done;
            }
            Outcome::Failed(error)
        }
    }
}

fn cluster_of(view: &dyn ReadView) -> String {
    catalog::cluster(view).ok().flatten().map(|cluster| cluster.id).unwrap_or_default()
}

async fn send(
    stores: &Stores,
    integration: &NotificationIntegration,
    payload: serde_json::Value,
) -> Result<()> {
    let webhook = &integration.webhook;
    let url = stores.open(&SecretLocation::webhook_url(&integration.name).owner(), &webhook.url)?;
    let url = Url::parse(url.expose()).map_err(|_| Error::invalid("invalid webhook URL"))?;
    let egress = stores.egress();
    egress.check_target(url.host_str().unwrap_or_default()).await?;
    let method = reqwest::Method::from_bytes(webhook.method.as_bytes())
        .map_err(|_| Error::internal("invalid webhook method"))?;
    let mut request = egress
        .client()?
        .request(method, url)
        .header(reqwest::header::CONTENT_TYPE, "application/json")
        .body(payload.to_string());
    if let Some(header) = &webhook.authorization_header {
        let header = stores.open(&SecretLocation::webhook_header(&integration.name).owner(), header)?;
        request = request.header(reqwest::header::AUTHORIZATION, header.expose());
    }
    // The library's errors include the URL, which may contain a secret.
    let answer = request.send().await.map_err(|error| {
        Error::unavailable(format!(
            "the webhook of '{}' cannot be reached: {}",
            integration.name,
            error.without_url()
        ))
    })?;
    if answer.status().is_success() {
        return Ok(());
    }
    Err(Error::unavailable(format!("the webhook of '{}' returned {}", integration.name, answer.status())))
}

fn time(ms: Option<UnixMillis>) -> serde_json::Value {
    ms.and_then(DateTime::from_timestamp_millis)
        .map_or(serde_json::Value::Null, |time| time.to_rfc3339_opts(SecondsFormat::Millis, true).into())
}

/// The notification for a failed run. A resent message has the same id.
fn payload(run: &Run, cluster: &str) -> serde_json::Value {
    let error = run.error.as_ref();
    serde_json::json!({
        "version": "1.0",
        "messageId": derived_id(run.id, b"failed").to_string(),
        "messageType": "TASK_FAILED",
        "timestamp": time(run.completed_on_ms),
        "tenantId": cluster,
        "taskName": run.name,
        "taskId": run.task.to_string(),
        "rootTaskName": run.root_name,
        "rootTaskId": run.root.to_string(),
        "messages": [{
            "runId": run.id.to_string(),
            "scheduledTime": time(Some(run.scheduled_on_ms)),
            "queryStartTime": time(run.begun_on_ms),
            "completedTime": time(run.completed_on_ms),
            "queryId": run.query.map(|query| query.to_string()).unwrap_or_default(),
            "errorKind": error.map(|error| error.kind().as_str()),
            "errorCode": error.map(|error| error.kind().as_str()),
            "errorMessage": error.map(ToString::to_string),
        }],
    })
}
