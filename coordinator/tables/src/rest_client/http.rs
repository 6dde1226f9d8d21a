//! Sends requests to a catalog: the egress policy, timeouts, rate limits and error responses.

use std::time::Duration;

use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, StatusCode};
use parking_lot::Mutex;
use serde_json::Value;
use stevedore_parser::catalog_options::CatalogOptions;
use stevedore_storage::egress::{EgressPolicy, root_cause};
use stevedore_storage::parse_retry_after;
use stevedore_types::diagnostic::Code;
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::Instant;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// A request fails instead of waiting longer than this for the time in Retry-After.
const MAX_WAIT: Duration = Duration::from_secs(30);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);
const MAX_MESSAGE_CHARS: usize = 400;
/// Masking a shorter value would garble messages.
const MIN_SECRET_BYTES: usize = 4;
/// The subject of the errors that [`is_outage`] recognizes.
const OUTAGE: &str = "external catalog";

/// Whether an error means that a catalog is unavailable for now.
pub fn is_outage(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable && error.subject() == Some(OUTAGE)
}

/// Whether an error means that the credentials are invalid, and not only insufficient.
pub(super) fn is_rejection(error: &Error) -> bool {
    // A wrong AWS key gets 403, as a missing permission does.
    let message = error.message().to_lowercase();
    let blames_key =
        ["signature", "security token", "access key"].iter().any(|words| message.contains(words));
    error.has_code(&Code::REJECTED_CREDENTIALS) || (error.kind() == ErrorKind::PermissionDenied && blames_key)
}

fn outage(message: String) -> Error {
    Error::unavailable(message).about(OUTAGE)
}

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) body: Bytes,
    /// What an error message must not repeat.
    secrets: Vec<String>,
}

impl Response {
    /// Quotes only the error fields of the specifications, since the body may come from any server.
    pub(super) fn error(&self) -> Error {
        let json: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let fields =
            [&json["error"]["message"], &json["message"], &json["error_description"], &json["error"]];
        let mut message = format!("HTTP {}", self.status.as_u16());
        if let Some(text) = fields.into_iter().find_map(Value::as_str) {
            let text = self.secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK));
            message.push_str(": ");
            message
                .extend(text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_MESSAGE_CHARS));
        }
        match self.status.as_u16() {
            // The client's own session is valid, so this is not an authentication error.
            401 | 419 => Error::denied(format!("the credentials were rejected ({message})"))
                .diagnosed(Code::REJECTED_CREDENTIALS)
                .hint("they may have expired: replace them with CREATE OR REPLACE CATALOG"),
            403 => Error::denied(format!("access was denied ({message})"))
                .hint("check the catalog's credentials and their permissions"),
            404 => Error::not_found(message),
            409 => Error::conflict(message),
            408 | 429 | 500.. => outage(message),
            300..=399 => {
                Error::invalid(format!("{message}: redirects are not followed")).hint("check ADDRESS")
            }
            _ => Error::invalid(message),
        }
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

    pub(super) async fn wait_for_turn(&self) -> Result<()> {
        let wait = self.not_before.lock().saturating_duration_since(Instant::now());
        if wait > MAX_WAIT {
            return Err(outage(format!("the catalog asks to wait for {} s (Retry-After)", wait.as_secs())));
        }
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }

    /// Sends a request once.
    pub(super) async fn send(&self, request: Request<Bytes>) -> Result<Response> {
        let tokens = ["authorization", "x-amz-security-token"].into_iter();
        let tokens = tokens.filter_map(|name| {
            Some(request.headers().get(name)?.to_str().ok()?.trim_start_matches("Bearer "))
        });
        let secrets = tokens.chain(self.secrets.iter().map(String::as_str));
        let secrets = secrets.filter(|secret| secret.len() >= MIN_SECRET_BYTES).map(str::to_owned).collect();
        let mut request = reqwest::Request::try_from(request).map_err(|e| Error::invalid(root_cause(&e)))?;
        *request.timeout_mut() = Some(TIMEOUT);
        self.egress.check_target(request.url().host_str().unwrap_or_default()).await?;
        let origin = request.url().origin().ascii_serialization();
        let failed = |e: reqwest::Error| match stevedore_storage::egress::denial(&e) {
            Some(denial) => denial,
            None if e.is_timeout() => outage(format!("{origin} did not respond in time")),
            None => outage(format!("the request to {origin} failed: {}", root_cause(&e))),
        };
        let mut response = self.client.execute(request).await.map_err(failed)?;
        let status = response.status();
        if let Some(wait) = retry_after(response.headers()).filter(|_| matches!(status.as_u16(), 429 | 503)) {
            *self.not_before.lock() = Instant::now() + wait.min(MAX_RETRY_AFTER);
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(Error::exhausted(format!("a response exceeds {} MiB", MAX_RESPONSE_BYTES >> 20)));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Response { status, body: body.into(), secrets })
    }
}

#[allow(clippy::disallowed_methods, reason = "the date comes from the catalog's clock")]
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    parse_retry_after(headers.get(RETRY_AFTER)?.to_str().ok()?, chrono::Utc::now())
}

/// Parses the URL in an option.
pub(super) fn parse_url(option: &str, text: &str) -> Result<Url> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| {
        Error::invalid(format!("option '{option}' must be a URL that starts with https:// or http://"))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn error(status: u16, body: &'static str) -> Error {
        Response {
            status: StatusCode::from_u16(status).unwrap(),
            body: body.into(),
            secrets: vec!["hidden".into()],
        }
        .error()
    }

    #[test]
    fn an_error_quotes_only_the_fields_of_the_specification() {
        assert_eq!(error(400, r#"{"error": {"message": "a\nhidden"}}"#).message(), "HTTP 400: a ******");
        assert_eq!(error(400, "<html>an internal page</html>").message(), "HTTP 400");
    }

    #[test]
    fn only_transient_statuses_are_outages() {
        let outages = [400, 401, 403, 404, 409, 429, 500, 503].map(|status| is_outage(&error(status, "")));
        assert_eq!(outages, [false, false, false, false, false, true, true, true]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let wait = |text: &str| retry_after(&[(RETRY_AFTER, text.parse().unwrap())].into_iter().collect());
        assert_eq!(wait("7"), Some(Duration::from_secs(7)));
        assert!(wait("Fri, 31 Dec 2100 23:59:59 GMT").unwrap() > MAX_RETRY_AFTER);
        assert_eq!((wait("Sat, 01 Jan 2000 00:00:00 GMT"), wait("soon")), (None, None));
    }
}
