//! Sends signed requests to a queue, and explains their failures.

use std::time::Duration;

use http::header::CONTENT_LENGTH;
use http::request::Builder;
use object_store::client::{HttpClient, HttpError, HttpRequest};
use serde::de::DeserializeOwned;
use serde_json::Value;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::{Error, Result};
use url::Url;

use super::address::aws_region;
use crate::StorageSpec;
use crate::egress::{EgressPolicy, EgressRefused, connection_hint};
use crate::error_chain::{find_source, root_cause};
use crate::failure::StoreLabel;
use crate::object::api::Api;
use crate::reply::Reply;
use crate::service::{Class, Service, ServiceError};

/// How long a response may take, in addition to a long poll.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Transport {
    pub(super) kind: QueueKind,
    pub(super) url: Url,
    client: HttpClient,
    policy: EgressPolicy,
    api: Api,
    label: StoreLabel,
}

impl Transport {
    pub(super) fn new(kind: QueueKind, url: Url, spec: &StorageSpec) -> Result<Self> {
        let label = StoreLabel { bucket: None, place: format!("queue '{url}'"), keys: "the credentials" };
        let api = match kind {
            QueueKind::Sqs => Api::aws(spec, aws_region(&url), &label),
            QueueKind::AzureQueue => Api::azure(spec, &label),
            QueueKind::PubSub => Api::google(spec, &label),
        }?;
        let policy = spec.policy.egress();
        let client = HttpClient::new(policy.client_with(|builder| builder)?);
        Ok(Self { kind, url, client, policy, api, label })
    }

    /// Returns the body of a successful response. `wait` is how long the service may hold the request.
    pub(super) async fn send(&self, request: Builder, body: String, wait: Duration) -> Result<String> {
        let reply = self.fetch(request, body, wait).await?;
        reply.error.map_or(Ok(reply.body), |error| Err(self.rejected(&error)))
    }

    /// Sends a request that deletes messages, and returns the body of the response. A stale receipt is not an error: its
    /// message is gone, or was delivered again with another receipt.
    pub(super) async fn delete(&self, request: Builder, body: String) -> Result<Option<String>> {
        let reply = self.fetch(request, body, Duration::ZERO).await?;
        match reply.error {
            None => Ok(Some(reply.body)),
            Some(error) if matches!(error.class, Class::StaleReceipt | Class::NotFound) => Ok(None),
            Some(error) => Err(self.rejected(&error)),
        }
    }

    pub(super) async fn send_json<T: DeserializeOwned>(
        &self,
        request: Builder,
        body: &Value,
        wait: Duration,
    ) -> Result<T> {
        serde_json::from_str(&self.send(request, body.to_string(), wait).await?)
            .map_err(|_| self.invalid_response())
    }

    async fn fetch(&self, request: Builder, body: String, wait: Duration) -> Result<Reply> {
        let request = request.header(CONTENT_LENGTH, body.len()).body(body.into());
        let request: HttpRequest =
            request.map_err(|e| Error::invalid(format!("cannot build a request: {e}")))?;
        Reply::retrying(|| self.fetch_once(request.clone(), wait)).await?.map_err(|e| self.unreachable(&e))
    }

    async fn fetch_once(&self, mut request: HttpRequest, wait: Duration) -> Result<Result<Reply, HttpError>> {
        self.policy.check_request(&self.url).await?;
        self.label.ok(self.api.authorize(&mut request, "sqs").await, "")?;
        let reply =
            tokio::time::timeout(wait + TIMEOUT, Reply::fetch(&self.client, Service::Queue, request)).await;
        reply.map_err(|_| self.failed("did not respond in time"))
    }

    pub(super) fn failed(&self, what: &str) -> Error {
        Error::unavailable(format!("{} {what}", self.label.place))
    }

    pub(super) fn invalid_response(&self) -> Error {
        self.failed("returned an invalid response").hint("check the address of the queue")
    }

    fn unreachable(&self, error: &HttpError) -> Error {
        if let Some(refused) = find_source::<EgressRefused>(error) {
            return refused.clone().into();
        }
        let cause = root_cause(error);
        connection_hint(&cause)
            .into_iter()
            .fold(self.failed(&format!("is unreachable: {cause}")), Error::hint)
    }

    fn rejected(&self, error: &ServiceError) -> Error {
        let (place, reason) = (&self.label.place, error.summary());
        if error.class == Class::NotFound {
            return Error::not_found(format!("{place} does not exist ({reason})"));
        }
        if !error.class.is_denial() {
            return self.failed(&format!("failed ({reason})"));
        }
        let permissions = match self.kind {
            QueueKind::Sqs => {
                "sqs:ReceiveMessage and sqs:DeleteMessage, and kms:Decrypt for a queue with a KMS key"
            }
            QueueKind::AzureQueue => "the role Storage Queue Data Message Processor",
            QueueKind::PubSub => "roles/pubsub.subscriber",
        };
        Error::denied(format!("{place} denied access ({reason})"))
            .hint(format!("check the credentials of the connection; they need {permissions}"))
    }
}
