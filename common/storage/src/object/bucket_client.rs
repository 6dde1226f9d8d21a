//! Requests that `object_store` does not offer: deleting a single object, copying with preconditions, aborting abandoned uploads,
//! and reading the clock and the headers of an object.
//!
//! The library deletes only through the bulk APIs, which several S3-compatible stores lack.

use chrono::{DateTime, Utc};
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderMap, Method, StatusCode};
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpRequestBody};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::unescape;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::FileVersion;

use super::api::Api;
use crate::failure::{StoreLabel, status_error};
use crate::reply::Reply;
use crate::service::Service;
use crate::xml::xml_text;

/// The characters that AWS signatures require to be encoded, in a query and in a path.
const QUERY: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: AsciiSet = QUERY.remove(b'/');

pub(crate) type Header = (&'static str, String);

pub(crate) struct BucketClient {
    pub(super) client: HttpClient,
    /// The URL of the bucket, without a trailing slash.
    pub(super) url: String,
    pub(super) api: Api,
    pub(super) label: StoreLabel,
}

/// The result of one DELETE request.
pub(super) enum Deletion {
    Done,
    ConditionFailed,
    ConditionUnsupported,
    /// A transient failure. The object may have been deleted.
    Unknown(Error),
}

fn transport_error(error: HttpError) -> object_store::Error {
    object_store::Error::Generic { store: "http", source: Box::new(error) }
}

impl BucketClient {
    /// A missing object is not an error.
    pub(super) async fn delete(&self, path: &str) -> Result<()> {
        self.send_delete(path, "").await
    }

    /// `None` if the object is missing.
    pub(super) async fn head(&self, path: &str) -> Result<Option<HeaderMap>> {
        let reply = self.send(Method::HEAD, &format!("/{}", utf8_percent_encode(path, &PATH)), path).await?;
        (reply.status != StatusCode::NOT_FOUND).then(|| Ok(self.succeeded(reply, path)?.headers)).transpose()
    }

    /// Sends one DELETE, with a precondition header if there is one.
    pub(super) async fn delete_once(&self, path: &str, condition: Option<&Header>) -> Result<Deletion> {
        let target = format!("/{}", utf8_percent_encode(path, &PATH));
        let headers = condition.map_or(&[][..], std::slice::from_ref);
        let sent = self.execute(self.request(&Method::DELETE, &target, path, headers).await?).await;
        let may_retry = Reply::is_transient(&sent);
        match sent
            .as_ref()
            .ok()
            .filter(|_| condition.is_some() && !may_retry)
            .map(|reply| reply.status.as_u16())
        {
            Some(412) => return Ok(Deletion::ConditionFailed),
            Some(400 | 405 | 501) => return Ok(Deletion::ConditionUnsupported),
            _ => {}
        }
        match self
            .label
            .ok(sent.map_err(transport_error), path)
            .and_then(|response| self.deleted(response, path))
        {
            Err(error) if may_retry => Ok(Deletion::Unknown(error)),
            deleted => deleted.map(|()| Deletion::Done),
        }
    }

    /// Copies an object, if `from` has this version and `to` does not exist. Returns false if the store has refused, because a
    /// condition is false or because it does not support the request. Some stores ignore the conditions.
    pub(super) async fn copy_version(
        &self,
        from: &str,
        version: &FileVersion,
        to: &str,
        attributes: &[Header],
    ) -> Result<bool> {
        let mut headers = self.copy_headers(from, version).await?;
        headers.extend_from_slice(attributes);
        let target = format!("/{}", utf8_percent_encode(to, &PATH));
        let send =
            || async { Ok(self.execute(self.request(&Method::PUT, &target, to, &headers).await?).await) };
        let response = self.label.ok(Reply::retrying(send).await?.map_err(transport_error), to)?;
        match response.status.as_u16() {
            400 | 404 | 405 | 409 | 412 | 413 | 501 => Ok(false),
            _ => self.succeeded(response, to).map(|_| true),
        }
    }

    /// The source and the preconditions of a copy.
    async fn copy_headers(&self, from: &str, version: &FileVersion) -> Result<Vec<Header>> {
        let key = format!("/{}", utf8_percent_encode(from, &PATH));
        let in_bucket = format!("{}{key}", self.label.bucket.as_deref().unwrap_or_default());
        let etag = version.etag.as_ref().map(|etag| format!("\"{etag}\""));
        let headers = match self.api {
            Api::S3 { .. } => [
                ("x-amz-copy-source", Some(in_bucket)),
                ("x-amz-copy-source-if-match", etag),
                ("if-none-match", Some("*".to_owned())),
            ],
            Api::Google { .. } => [
                ("x-goog-copy-source", Some(in_bucket)),
                ("x-goog-copy-source-if-generation-match", version.version.clone()),
                ("x-goog-if-generation-match", Some("0".to_owned())),
            ],
            Api::Azure { .. } => {
                // The source's URL needs the SAS token too.
                let url = self.request(&Method::GET, &key, from, &[]).await?.uri().to_string();
                [
                    ("x-ms-copy-source", Some(url)),
                    ("x-ms-source-if-match", etag),
                    ("if-none-match", Some("*".to_owned())),
                ]
            }
        };
        Ok(headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
    }

    /// Aborts the unfinished multipart uploads under a prefix. Returns their number.
    pub(crate) async fn abort_uploads(&self, prefix: &str) -> Result<u64> {
        // Azure cannot list uncommitted blocks by prefix, and discards them after a week.
        if matches!(self.api, Api::Azure { .. }) {
            return Ok(0);
        }
        let encode = |text: &str| utf8_percent_encode(text, &QUERY).to_string();
        let text = |xml: &str, name| Some(unescape(xml_text(xml, name)?).ok()?.into_owned());
        let (mut aborted, mut after) = (0, String::new());
        loop {
            let target = format!("?uploads=&prefix={}{after}", encode(prefix));
            let page = self.succeeded(self.send(Method::GET, &target, "").await?, "")?.body;
            let uploads =
                page.split("<Upload>").skip(1).map(|xml| text(xml, "Key").zip(text(xml, "UploadId")));
            let uploads: Vec<(String, String)> = uploads.flatten().collect();
            for (path, id) in &uploads {
                if path.starts_with(prefix) {
                    self.send_delete(path, &format!("?uploadId={}", encode(id))).await?;
                    aborted += 1;
                }
            }
            let next = uploads.last().filter(|_| xml_text(&page, "IsTruncated") == Some("true"));
            let next = next
                .map(|(path, id)| format!("&key-marker={}&upload-id-marker={}", encode(path), encode(id)));
            match next {
                Some(next) if next != after => after = next,
                _ => return Ok(aborted),
            }
        }
    }

    /// The time in the store's Date header. Error responses have one too.
    pub(crate) async fn time(&self, path: &str) -> Result<Option<DateTime<Utc>>> {
        let response =
            self.send(Method::HEAD, &format!("/{}", utf8_percent_encode(path, &PATH)), path).await?;
        let date = response.headers.get(DATE).and_then(|date| date.to_str().ok());
        Ok(date.and_then(|date| DateTime::parse_from_rfc2822(date).ok()).map(|date| date.to_utc()))
    }

    /// Sends a request for temporary credentials, and retries transient failures.
    pub(super) async fn post(
        &self,
        request: http::request::Builder,
        body: String,
        is_signed: bool,
    ) -> Result<Reply> {
        let request = request.header(CONTENT_LENGTH, body.len()).body(body.into());
        let request: HttpRequest =
            request.map_err(|e| Error::internal(format!("cannot build a request: {e}")))?;
        let send = || async {
            let mut request = request.clone();
            if is_signed {
                self.label.ok(self.api.authorize(&mut request, "s3").await, "")?;
            }
            Ok(self.execute(request).await)
        };
        self.label.ok(Reply::retrying(send).await?.map_err(transport_error), "")
    }

    async fn execute(&self, request: HttpRequest) -> Result<Reply, HttpError> {
        Reply::fetch(&self.client, Service::General, request).await
    }

    async fn send_delete(&self, path: &str, query: &str) -> Result<()> {
        let target = format!("/{}{query}", utf8_percent_encode(path, &PATH));
        self.deleted(self.send(Method::DELETE, &target, path).await?, path)
    }

    fn deleted(&self, response: Reply, path: &str) -> Result<()> {
        let lacks_bucket =
            matches!(xml_text(&response.body, "Code"), Some("NoSuchBucket" | "ContainerNotFound"));
        if response.status == StatusCode::NOT_FOUND && !lacks_bucket {
            return Ok(());
        }
        self.succeeded(response, path).map(drop)
    }

    fn succeeded(&self, response: Reply, path: &str) -> Result<Reply> {
        match response.status.is_success() {
            true => Ok(response),
            false => Err(self.label.explain(status_error(response.status, &response.body), path)),
        }
    }

    /// A signed request without a body.
    async fn request(
        &self,
        method: &Method,
        target: &str,
        path: &str,
        headers: &[Header],
    ) -> Result<HttpRequest> {
        let mut request = http::Request::builder().method(method).uri(format!("{}{target}", self.url));
        if method == Method::DELETE || method == Method::PUT {
            request = request.header(CONTENT_LENGTH, 0);
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let mut request = request
            .body(HttpRequestBody::empty())
            .map_err(|e| Error::invalid(format!("'{path}' cannot be used in a request: {e}")))?;
        self.label.ok(self.api.authorize(&mut request, "s3").await, path)?;
        Ok(request)
    }

    /// Sends an idempotent request without a body, and retries transient failures.
    async fn send(&self, method: Method, target: &str, path: &str) -> Result<Reply> {
        let send = || async { Ok(self.execute(self.request(&method, target, path, &[]).await?).await) };
        self.label.ok(Reply::retrying(send).await?.map_err(transport_error), path)
    }
}
