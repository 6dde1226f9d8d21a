//! Sends notifications to the webhooks of integrations, subject to the egress policy.

mod message;
pub mod options;
mod template;

use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_state::accounts::sponsors::{self, Access, Reference};
use stevedore_state::sealing::SecretLocation;
use stevedore_state::tasks::{self, NotificationIntegration};
use stevedore_state::{alerts, catalog};
use stevedore_tables::stores::Stores;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::DAY_MS;
use stevedore_types::{Error, Result};
use url::Url;

pub use self::message::{Message, timestamp};
use self::template::Placeholders;

/// Limits one attempt, from name resolution to the response headers.
const DEADLINE: Duration = Duration::from_secs(10);
pub const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// Whether a task or pipe may still send to a webhook. If not, its notification is reported as failed, and must be discarded.
fn may_notify(replica: &Replica, sender: &Reference, name: &str) -> Result<bool> {
    let is_allowed = sponsors::is_allowed(&*replica.local(), sender, &Access::Webhook(name.to_owned()))?;
    if !is_allowed {
        tracing::warn!(integration = name, %sender, "a notification is discarded: USAGE was revoked");
        metrics::counter!("stevedore_notifications_total", "outcome" => "failed").increment(1);
    }
    Ok(is_allowed)
}

/// Makes one attempt.
///
/// # Errors
/// The notification is to be sent again. One that is a day old, or whose integration is disabled or dropped, is not.
pub async fn notify(replica: &Replica, stores: &Stores, name: &str, message: &Message) -> Result<()> {
    if !may_notify(replica, &message.sender.reference(), name)? {
        return Ok(());
    }
    let Some(integration) = tasks::integration(&*replica.local(), name)? else {
        tracing::warn!(integration = name, "a notification cannot be sent: its integration no longer exists");
        return Ok(());
    };
    if !integration.enabled {
        return Ok(());
    }
    let body = body(replica, name, message)?;
    let sent = tokio::time::timeout(DEADLINE, send(stores, &integration, body)).await.unwrap_or_else(|_| {
        Err(Error::unavailable(format!(
            "the webhook of '{name}' did not respond within {} seconds",
            DEADLINE.as_secs()
        )))
    });
    let outcome = if sent.is_ok() { "delivered" } else { "failed" };
    metrics::counter!("stevedore_notifications_total", "outcome" => outcome).increment(1);
    match sent {
        Err(error) if replica.now_ms() - message.due_ms() > DAY_MS => {
            tracing::error!(integration = name, %error, "giving up on a notification after a day");
            Ok(())
        }
        sent => sent,
    }
}

fn body(replica: &Replica, integration: &str, message: &Message) -> Result<serde_json::Value> {
    let view = &*replica.local();
    let Some(template) = alerts::options(view, integration)?.body_template else {
        return Ok(message.to_json(&catalog::cluster(view)?.map(|cluster| cluster.id).unwrap_or_default()));
    };
    let (title, type_name, id) = (message.title(), message.type_name(), message.id.to_string());
    Placeholders { message: message.text(), title, type_name, id }.render(&template)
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
    egress.check_request(&url).await?;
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
    let response = request.send().await.map_err(|error| {
        Error::unavailable(format!(
            "the webhook of '{}' cannot be reached: {}",
            integration.name,
            error.without_url()
        ))
    })?;
    if response.status().is_success() {
        return Ok(());
    }
    Err(Error::unavailable(format!("the webhook of '{}' returned {}", integration.name, response.status())))
}
