//! Reads responses of a bounded size through the HTTP client of `object_store`.

use std::time::Instant;

use bytes::Bytes;
use futures::TryStreamExt;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, StatusCode};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
};
use stevedore_types::{Error, Result};

use crate::retry::{Attempts, BUSY_BUDGET, Failure};
use crate::service::{MAX_SMALL_BODY_BYTES, Secrets, Service, ServiceError};

/// Enough for a listing page of 5,000 long names, or for ten SQS messages of 1 MiB that are escaped as JSON.
pub(crate) const MAX_BODY_BYTES: usize = 64 << 20;

/// Fails if the body has more than `limit` bytes.
pub(crate) async fn read_body(body: HttpResponseBody, limit: usize) -> Result<Bytes, HttpError> {
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        if bytes.len() + chunk.len() > limit {
            let error = Error::storage(format!("the response is larger than {} MiB", limit >> 20));
            return Err(HttpError::new(HttpErrorKind::Unknown, error));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.into())
}

/// Classifies an error response, and returns it without the secrets of the request. If its body cannot be read, the status
/// and the headers decide.
pub(crate) async fn read_error(
    service: Service,
    request: &HttpRequest,
    response: HttpResponse,
) -> (ServiceError, HttpResponse) {
    let (mut head, body) = response.into_parts();
    let body = read_body(body, MAX_SMALL_BODY_BYTES).await.unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    let secrets = Secrets::of_request(request, request.body().as_bytes().map_or(&[], |sent| &sent[..]), &[]);
    let error = ServiceError::new(service, head.status, &head.headers, &body, &secrets);
    head.headers.remove(CONTENT_LENGTH);
    (error, HttpResponse::from_parts(head, secrets.mask_body(&body).into()))
}

/// A whole response.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
    /// `None` after a success.
    pub(crate) error: Option<ServiceError>,
}

impl Reply {
    pub(crate) async fn fetch(
        client: &HttpClient,
        service: Service,
        request: HttpRequest,
    ) -> Result<Self, HttpError> {
        let (mut response, mut error) = (client.execute(request.clone()).await?, None);
        if !response.status().is_success() {
            let (found, masked) = read_error(service, &request, response).await;
            (response, error) = (masked, Some(found));
        }
        let (head, body) = response.into_parts();
        let body = String::from_utf8_lossy(&read_body(body, MAX_BODY_BYTES).await?).into_owned();
        Ok(Self { status: head.status, headers: head.headers, body, error })
    }

    /// Repeats an idempotent request a few times while it fails transiently. Returns the last result.
    pub(crate) async fn retrying<F: Future<Output = Result<Result<Self, HttpError>>>>(
        send: impl Fn() -> F,
    ) -> Result<Result<Self, HttpError>> {
        let (started, mut attempts) = (Instant::now(), Attempts::default());
        loop {
            let sent = send().await?;
            let asked = sent.as_ref().ok().and_then(|reply| reply.error.as_ref()?.retry_after);
            match attempts.pause(Failure::Broken, started.elapsed()).filter(|_| Self::is_transient(&sent)) {
                Some(pause) => tokio::time::sleep(pause + asked.unwrap_or_default().min(BUSY_BUDGET)).await,
                None => return Ok(sent),
            }
        }
    }

    pub(crate) fn is_transient(sent: &Result<Self, HttpError>) -> bool {
        match sent {
            Ok(reply) => reply.error.as_ref().is_some_and(|error| error.class.is_transient()),
            // The client has already exhausted its retries for errors of this kind.
            Err(error) => error.kind() != HttpErrorKind::Unknown,
        }
    }
}
