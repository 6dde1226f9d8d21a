//! Delivers task failures to webhooks: at least once, with retries, and subject to the egress policy.
//!
//! A failure stays in the state until a webhook accepts it, or a day has passed. Each attempt has a deadline and runs
//! concurrently with everything else, so a hanging webhook blocks nothing else.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::supervisor::propagate_panic;
use stevedore_engine::Engine;
use stevedore_jobs::webhooks::{self, timestamp};
use stevedore_state::accounts::sponsors::ReferenceKind;
use stevedore_state::command::Command;
use stevedore_state::tasks::{self, Notification, Run, TaskCommand};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use stevedore_types::ids::{TaskRun, derived_id};
use tokio::task::JoinSet;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOOK_AHEAD: usize = 256;
const CONCURRENCY: usize = 16;

/// Delivers failures until the future is dropped.
pub(super) async fn deliver(engine: Arc<Engine>, stores: Arc<Stores>) {
    let timer = engine.replica().timer();
    let mut tries: JoinSet<(TaskRun, Result<()>)> = JoinSet::new();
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
            let due = failed.get(&run).is_none_or(|(_, at)| *at <= timer.now());
            if due && under_way.len() < CONCURRENCY && under_way.insert(run) {
                let (engine, stores) = (engine.clone(), stores.clone());
                tries.spawn(async move { (run, one_try(&engine, &stores, &notification).await) });
            }
        }
        drop(view);
        tokio::select! {
            () = timer.sleep(POLL_INTERVAL) => {}
            Some(ended) = tries.join_next() => match propagate_panic(ended) {
                Some((run, Ok(()))) => {
                    failed.remove(&run);
                    let command = Command::Task(TaskCommand::EndNotification { run });
                    if let Err(error) = engine.replica().propose(command).await {
                        tracing::warn!(%run, %error, "a notification will be delivered again");
                    }
                    under_way.remove(&run);
                }
                Some((run, Err(error))) => {
                    let (count, at) = failed.entry(run).or_insert((0, timer.now()));
                    *count += 1;
                    *at = timer.now() + webhooks::BACKOFF.exponential(*count);
                    tracing::warn!(%run, %error, tries = *count, "a webhook did not accept a notification");
                    under_way.remove(&run);
                }
                None => {}
            },
        }
    }
}

async fn one_try(engine: &Engine, stores: &Stores, notification: &Notification) -> Result<()> {
    let Notification { run, integration, created_on_ms } = notification;
    let Some(run) = tasks::task_run(&*engine.replica().local(), *run)? else {
        tracing::warn!(integration, "a failure cannot be reported: its run no longer exists");
        return Ok(());
    };
    if !webhooks::may_notify(engine.replica(), &ReferenceKind::TaskAlerts.of(&run.name), integration)? {
        return Ok(());
    }
    webhooks::notify(engine.replica(), stores, integration, *created_on_ms, |cluster| payload(&run, cluster))
        .await
}

/// The notification for a failed run. A resent message has the same id.
fn payload(run: &Run, cluster: &str) -> serde_json::Value {
    let error = run.error.as_ref();
    serde_json::json!({
        "version": "1.0",
        "messageId": derived_id(run.id, b"failed").to_string(),
        "messageType": "TASK_FAILED",
        "timestamp": timestamp(run.completed_on_ms),
        "tenantId": cluster,
        "taskName": run.name,
        "taskId": run.task.to_string(),
        "rootTaskName": run.root_name,
        "rootTaskId": run.root.to_string(),
        "messages": [{
            "runId": run.id.to_string(),
            "scheduledTime": timestamp(Some(run.scheduled_on_ms)),
            "queryStartTime": timestamp(run.begun_on_ms),
            "completedTime": timestamp(run.completed_on_ms),
            "queryId": run.query.map(|query| query.to_string()).unwrap_or_default(),
            "errorKind": error.map(|error| error.kind().as_str()),
            "errorCode": error.map(|error| error.kind().as_str()),
            "errorMessage": error.map(ToString::to_string),
        }],
    })
}
