//! Delivers the alerts of a pipe to its ERROR_INTEGRATION, in order and at least once.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use stevedore_cluster::replica::Replica;
use stevedore_jobs::webhooks::{self, timestamp};
use stevedore_state::accounts::sponsors::ReferenceKind;
use stevedore_state::pipes::{self, Alert, AlertKind, Pipe, PipeChange};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use stevedore_types::ids::derived_id;
use uuid::Uuid;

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
        let payload = |cluster: &str| payload(pipe, &alert, cluster);
        if webhooks::may_notify(replica, &ReferenceKind::PipeAlerts.of(&pipe.name), &alert.integration)? {
            webhooks::notify(replica, stores, &alert.integration, alert.created_on_ms, payload).await?;
        }
        replica.propose(pipe.change(PipeChange::EndAlert { number: alert.number })).await?;
    }
    Ok(())
}

/// A message that is sent again has the same id.
fn payload(pipe: &Pipe, alert: &Alert, cluster: &str) -> Value {
    let (kind, messages) = match &alert.kind {
        AlertKind::FilesFailed(files) => {
            let message = |(name, error): &(String, String)| json!({"fileName": name, "firstError": error});
            ("INGEST_FAILED_FILE", files.iter().map(message).collect())
        }
        AlertKind::Stalled { error } => ("PIPE_STALLED", vec![json!({"errorMessage": error})]),
        AlertKind::Idle { since_ms } => ("PIPE_IDLE", vec![json!({"idleSince": timestamp(Some(*since_ms))})]),
    };
    let id = derived_id(Uuid::from_u64_pair(pipe.id.0, alert.number), &alert.created_on_ms.to_be_bytes());
    json!({
        "version": "1.0",
        "messageId": id.to_string(),
        "messageType": kind,
        "timestamp": timestamp(Some(alert.created_on_ms)),
        "tenantId": cluster,
        "pipeName": pipe.name,
        "messages": messages,
    })
}
