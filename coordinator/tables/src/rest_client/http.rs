//! Sends requests to a catalog: the egress policy, timeouts, rate limits and error responses.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use parking_lot::Mutex;
use stevedore_parser::catalog_options::CatalogOptions;
use stevedore_storage::egress::{EgressPolicy, root_cause};
use stevedore_storage::service::{Class, MAX_SMALL_BODY_BYTES, Secrets, Service, ServiceError};
use stevedore_types::diagnostic::Code;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::Instant;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(20);
/// A request fails instead of waiting longer than this for the time in Retry-After.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(60);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);
/// The subject of the errors that [`is_outage`] recognizes.
const OUTAGE: &str = "external catalog";

/// Whether an error means that a catalog is unavailable for now.
pub fn is_outage(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable && error.subject() == Some(OUTAGE)
}

pub(super) fn outage(message: String) -> Error {
    Error::unavailable(message).about(OUTAGE)
}

/// A request that did not succeed.
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// It certainly had no effect: it was not sent, or was throttled or denied each time.
    pub(crate) is_refused: bool,
    /// That of the last response.
    pub(super) class: Option<Class>,
    pub(super) retry_after: Option<Duration>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_refused: false, class: None, retry_after: None }
    }
}

impl From<ServiceError> for Failure {
    fn from(response: ServiceError) -> Self {
        Self {
            error: explain(&response),
            is_refused: response.class.is_refusal(),
            class: Some(response.class),
            retry_after: response.retry_after,
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

fn explain(response: &ServiceError) -> Error {
    let message = format!("HTTP {}{}", response.status, response.after(": "));
    match response.class {
        // The client's own session is valid, so this is not an authentication error.
        Class::Expired | Class::Unauthenticated => {
            Error::denied(format!("the credentials were rejected ({message})"))
                .diagnosed(Code::REJECTED_CREDENTIALS)
                .hint("they may have expired: replace them with CREATE OR REPLACE CATALOG")
        }
        Class::Denied => Error::denied(format!("access was denied ({message})"))
            .hint("check the catalog's credentials and their permissions"),
        Class::NotFound => Error::not_found(message),
        Class::Conflict => Error::conflict(message),
        class if class.is_transient() => outage(message),
        _ if (300..400).contains(&response.status) => {
            Error::invalid(format!("{message}: redirects are not followed")).hint("check ADDRESS")
        }
        _ => Error::invalid(message),
    }
}

pub(super) struct Transport {
    client: reqwest::Client,
    egress: EgressPolicy,
    secrets: Vec<String>,
    /// No request is sent before the time that the last Retry-After asked for.
    not_before: Mutex<Instant>,
}

impl Transport {
    pub(super) fn new(egress: EgressPolicy, options: &CatalogOptions) -> Result<Self> {
        // Each half of CREDENTIAL may be quoted alone.
        let values = options.secrets.values().map(Secret::expose);
        let secrets = values.flat_map(|value| value.splitn(2, ':')).map(str::to_owned).collect();
        Ok(Self { client: egress.client()?, egress, secrets, not_before: Mutex::new(Instant::now()) })
    }

    pub(super) async fn wait_for_turn(&self) -> Result<(), Failure> {
        let wait = self.not_before.lock().saturating_duration_since(Instant::now());
        if wait > MAX_WAIT {
            let error = outage(format!("the catalog asks to wait for {} s (Retry-After)", wait.as_secs()));
            return Err(Failure { retry_after: Some(wait), ..error.into() });
        }
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }

    /// Sends a request once. Returns the body of a successful response, which may have up to `limit` bytes.
    pub(super) async fn send(&self, request: Request<Bytes>, limit: usize) -> Result<Bytes, Failure> {
        let secrets = Secrets::of_request(&request, request.body(), &self.secrets);
        let mut request = reqwest::Request::try_from(request).map_err(|e| Error::invalid(root_cause(&e)))?;
        *request.timeout_mut() = Some(TIMEOUT);
        self.egress.check_request(request.url()).await?;
        let origin = request.url().origin().ascii_serialization();
        let failed = |e: reqwest::Error| match stevedore_storage::egress::denial(&e) {
            Some(denial) => denial,
            None if e.is_timeout() => outage(format!("{origin} did not respond in time")),
            None => outage(format!("the request to {origin} failed: {}", root_cause(&e))),
        };
        let mut response = self.client.execute(request).await.map_err(failed)?;
        if response.status().is_success() {
            let body = read_body(&mut response, limit).await.map_err(failed)?;
            return Ok(
                body.ok_or_else(|| Error::exhausted(format!("a response exceeds {} MiB", limit >> 20)))?
            );
        }
        let body = read_body(&mut response, MAX_SMALL_BODY_BYTES).await.map_err(failed)?.unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let error =
            ServiceError::new(Service::Catalog, response.status(), response.headers(), &body, &secrets);
        if let Some(wait) =
            error.retry_after.filter(|_| matches!(error.class, Class::Throttled | Class::Unavailable))
        {
            *self.not_before.lock() = Instant::now() + wait.min(MAX_RETRY_AFTER);
        }
        Err(error.into())
    }
}

/// Returns `None` if the body has more than `limit` bytes.
async fn read_body(response: &mut reqwest::Response, limit: usize) -> reqwest::Result<Option<Bytes>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body.into()))
}

/// Parses the URL in an option.
pub(super) fn parse_url(option: &str, text: &str) -> Result<Url> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| {
        Error::invalid(format!("option '{option}' must be a URL that starts with https:// or http://"))
    })
}
