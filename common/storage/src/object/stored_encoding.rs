//! Reads objects as they are stored, from S3-compatible stores that change their encoding on the way.
//!
//! R2 and Google's S3 endpoint decompress an object with `Content-Encoding: gzip` unless the request accepts gzip. If it does,
//! Cloudflare may compress other objects. So a converted response is requested again with the other encoding.

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, ETAG, RANGE};
use http::{HeaderValue, Method, StatusCode};
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};

use crate::response_document::Document;

#[derive(Debug)]
pub(super) struct StoredEncoding {
    inner: HttpClient,
    /// What the last converted object has needed. The files of a feed are alike, so most take one request.
    accepts_gzip: AtomicBool,
}

impl StoredEncoding {
    pub(super) fn wrap(inner: HttpClient) -> HttpClient {
        HttpClient::new(Self { inner, accepts_gzip: AtomicBool::new(false) })
    }

    async fn send(&self, mut request: HttpRequest, accepts_gzip: bool) -> Result<HttpResponse, HttpError> {
        let encoding = HeaderValue::from_static(if accepts_gzip { "gzip" } else { "identity" });
        request.headers_mut().insert(ACCEPT_ENCODING, encoding);
        self.inner.execute(request).await
    }
}

#[async_trait]
impl HttpService for StoredEncoding {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let reads_object = matches!(*request.method(), Method::GET | Method::HEAD)
            && Document::expected_by(&request).is_none();
        if !reads_object {
            return self.inner.execute(request).await;
        }
        let has_range = request.headers().contains_key(RANGE);
        let accepts_gzip = self.accepts_gzip.load(Ordering::Relaxed);
        let first = self.send(request.clone(), accepts_gzip).await?;
        let is_compressed_error =
            accepts_gzip && !first.status().is_success() && first.headers().contains_key(CONTENT_ENCODING);
        if !is_converted(&first, has_range) && !is_compressed_error {
            return Ok(first);
        }
        let second = self.send(request, !accepts_gzip).await?;
        if is_converted(&second, has_range) {
            // The encoding is not the cause.
            return Ok(if accepts_gzip { second } else { first });
        }
        if second.status().is_success() {
            self.accepts_gzip.store(!accepts_gzip, Ordering::Relaxed);
        }
        Ok(second)
    }
}

/// A store that converts an object knows neither its size nor its ranges, and weakens its ETag.
fn is_converted(response: &HttpResponse, has_range: bool) -> bool {
    let has_weak_etag = response.headers().get(ETAG).is_some_and(|etag| etag.as_bytes().starts_with(b"W/"));
    response.status() == StatusCode::OK
        && (has_range || has_weak_etag || !response.headers().contains_key(CONTENT_LENGTH))
}
