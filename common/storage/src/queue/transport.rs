//! Sends signed requests to a queue, and explains their failures.

use std::time::Duration;

use futures::TryStreamExt;
use http::StatusCode;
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
use crate::egress::{EgressPolicy, EgressRefused, connection_hint, find_source, root_cause};
use crate::failure::{StoreLabel, xml_text};
use crate::object::api::Api;

/// How long a response may take, in addition to a long poll.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for ten SQS messages of 1 MiB, escaped as JSON.
const MAX_RESPONSE_BYTES: usize = 24 << 20;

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
        let request = request.header(CONTENT_LENGTH, body.len()).body(body.into());
        let mut request = request.map_err(|e| Error::invalid(format!("cannot build a request: {e}")))?;
        self.policy.check_target(self.url.host_str().unwrap_or_default()).await?;
        self.label.ok(self.api.authorize(&mut request, "sqs").await, "")?;
        let response = tokio::time::timeout(wait + TIMEOUT, self.execute(request)).await;
        response.map_err(|_| self.failed("did not respond in time"))?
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

    async fn execute(&self, request: HttpRequest) -> Result<String> {
        let (head, body) = self.client.execute(request).await.map_err(|e| self.unreachable(&e))?.into_parts();
        let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
        while let Some(chunk) = chunks.try_next().await.map_err(|e| self.unreachable(&e))? {
            if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(self.failed(&format!("returned more than {MAX_RESPONSE_BYTES} bytes")));
            }
            bytes.extend_from_slice(&chunk);
        }
        let body = String::from_utf8_lossy(&bytes).into_owned();
        if head.status.is_success() { Ok(body) } else { Err(self.rejected(head.status, &body)) }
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

    /// Quotes only the error code, because a service's message may repeat the request with its token.
    fn rejected(&self, status: StatusCode, body: &str) -> Error {
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        let code = json["__type"].as_str().or(json["error"]["status"].as_str()).or(xml_text(body, "Code"));
        let code = code.and_then(|code| code.rsplit('#').next()).unwrap_or("no error code");
        let (place, reason) = (&self.label.place, format!("status {}, {code:.80}", status.as_u16()));
        if status == StatusCode::NOT_FOUND
            || code == "QueueDoesNotExist"
            || code.ends_with("NonExistentQueue")
        {
            return Error::not_found(format!("{place} does not exist ({reason})"));
        }
        if !matches!(status.as_u16(), 401 | 403) && !code.contains("AccessDenied") {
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
