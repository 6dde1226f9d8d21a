//! One HTTP request to a webhook.

use std::time::Duration;

use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use serde_json::Value;
use stevedore_cluster::replica::Replica;
use stevedore_state::alerts::{self, AlertOptions};
use stevedore_state::sealing::SecretLocation;
use stevedore_state::tasks::{self, NotificationIntegration};
use stevedore_state::{ReadView, catalog};
use stevedore_tables::stores::Stores;
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};
use tokio::time::timeout;
use url::Url;

use super::message::Message;
use super::response::{Failure, Reply, Secrets, retry_after_ms};
use super::template::Placeholders;

/// Limits one attempt, from name resolution to the response headers.
const DEADLINE: Duration = Duration::from_secs(10);
/// The status decides the outcome, so a slow body is not waited for.
const BODY_DEADLINE: Duration = Duration::from_secs(2);
const MAX_BODY_BYTES: usize = 4_096;

/// A webhook as of one view of the state, so that a secret never goes to the address of another version.
pub(super) struct Destination {
    pub(super) integration: NotificationIntegration,
    pub(super) options: AlertOptions,
    cluster: String,
}

impl Destination {
    pub(super) fn read(view: &dyn ReadView, name: &str) -> Result<Option<Self>> {
        let Some(integration) = tasks::integration(view, name)? else { return Ok(None) };
        let cluster = catalog::cluster(view)?.map(|cluster| cluster.id).unwrap_or_default();
        Ok(Some(Self { integration, options: alerts::options(view, name)?, cluster }))
    }

    /// Makes one attempt, and counts it.
    pub(super) async fn send(
        &self,
        replica: &Replica,
        stores: &Stores,
        message: &Message,
    ) -> std::result::Result<Reply, Failure> {
        let sent = self.exchange(replica, stores, message).await;
        count_outcome(if sent.is_ok() { "delivered" } else { "failed" });
        sent
    }

    async fn exchange(
        &self,
        replica: &Replica,
        stores: &Stores,
        message: &Message,
    ) -> std::result::Result<Reply, Failure> {
        let NotificationIntegration { name, webhook, .. } = &self.integration;
        let url = open_or_empty(stores, &SecretLocation::webhook_url(name), Some(&webhook.url))?;
        let url = Url::parse(&url).map_err(|_| Error::invalid("invalid webhook URL"))?;
        let header = open_or_empty(
            stores,
            &SecretLocation::webhook_header(name),
            webhook.authorization_header.as_ref(),
        )?;
        let secret =
            open_or_empty(stores, &SecretLocation::webhook_secret(name), self.options.secret.as_ref())?;
        let secrets = Secrets::new(&url, &[header.as_str(), secret.as_str()]);
        let body = match &self.options.body_template {
            Some(template) => Placeholders::from_message(message, &self.cluster, &secret).render(template)?,
            None => message.to_json(&self.cluster),
        };
        let response = match timeout(DEADLINE, self.request(stores, url, &header, &body)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Err(Failure::without_response(secrets.excerpt(&error.to_string()))),
            Err(_) => {
                let reason = format!("the webhook did not respond within {} seconds", DEADLINE.as_secs());
                return Err(Failure::without_response(reason));
            }
        };
        let status = response.status();
        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let pause_ms = retry_after.map_or(0, |value| retry_after_ms(value, replica.real_now_ms()));
        let excerpt = secrets.excerpt(&start_of_body(response).await);
        if status.is_success() {
            return Ok(Reply { status: status.as_u16(), excerpt });
        }
        Err(Failure::from_status(status, &excerpt, pause_ms))
    }

    async fn request(
        &self,
        stores: &Stores,
        url: Url,
        header: &str,
        body: &Value,
    ) -> Result<reqwest::Response> {
        let egress = stores.egress();
        egress.check_request(&url).await?;
        let method = reqwest::Method::from_bytes(self.integration.webhook.method.as_bytes())
            .map_err(|_| Error::internal("invalid webhook method"))?;
        let mut request = egress
            .client()?
            .request(method, url)
            .header(CONTENT_TYPE, "application/json")
            .body(body.to_string());
        if !header.is_empty() {
            request = request.header(AUTHORIZATION, header);
        }
        // The library's errors include the URL, which may contain a secret.
        request.send().await.map_err(|error| {
            Error::unavailable(format!("the webhook cannot be reached: {}", root_cause(&error.without_url())))
        })
    }
}

/// Without a first sample of 0, Prometheus would miss the first increase.
pub(super) fn register_outcomes() {
    for outcome in ["delivered", "failed", "discarded"] {
        metrics::counter!("stevedore_notifications_total", "outcome" => outcome).increment(0);
    }
}

pub(super) fn count_outcome(outcome: &'static str) {
    metrics::counter!("stevedore_notifications_total", "outcome" => outcome).increment(1);
}

fn open_or_empty(stores: &Stores, place: &SecretLocation, sealed: Option<&Sealed>) -> Result<String> {
    let Some(sealed) = sealed else { return Ok(String::new()) };
    Ok(stores.open(&place.owner(), sealed)?.expose().clone())
}

fn root_cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None => error.to_string(),
    }
}

async fn start_of_body(mut response: reqwest::Response) -> String {
    let mut body: Vec<u8> = Vec::new();
    let read = async {
        while body.len() < MAX_BODY_BYTES {
            let Ok(Some(chunk)) = response.chunk().await else { break };
            body.extend_from_slice(&chunk);
        }
    };
    // What has arrived by then is enough.
    let _ = timeout(BODY_DEADLINE, read).await;
    body.truncate(MAX_BODY_BYTES);
    String::from_utf8_lossy(&body).into_owned()
}
