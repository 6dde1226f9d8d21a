//! Read-only access to files on web servers. There is no listing, so files must be named explicitly.
//!
//! Size, etag and modification time come from HEAD, or from a one-byte GET if HEAD is not supported. If a server generates the
//! file on the fly and reports no size, the bytes are counted once, when the file is listed. Files are read in ranges if the
//! server supports them and sends a strong etag, and otherwise in one pass. Up to five redirects are followed manually, each
//! checked against the egress policy.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chrono::DateTime;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use reqwest::header::{ACCEPT_RANGES, ETAG, HeaderMap, IF_MATCH, IF_RANGE, LAST_MODIFIED, RANGE};
use reqwest::{Method, Response, StatusCode};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::signatures::Signatures;
use stevedore_types::location::{Location, signatures};
use url::Url;

use super::backend::{Backend, BackendFile};
use super::egress::EgressPolicy;
use super::failure::{StoreLabel, changed};
use super::web::{WebClient, WebRequest, content_length, content_range, header, text};
use crate::directory::{DirectoryPage, PageRequest};

const HEAD_CONCURRENCY: usize = 8;
/// Maximum size of a file whose size is determined by counting its bytes.
const MAX_COUNTED: u64 = 64 << 30;

/// The metadata that a server reports for a file.
enum FileHeaders {
    /// The version, and whether range requests are supported.
    All(FileVersion, bool),
    /// No size was reported. The response body is the file's content.
    NoSize(Response),
}

#[derive(Debug, Clone)]
pub(crate) struct HttpBackend {
    root: Location,
    web: WebClient,
    signatures: Arc<Signatures>,
}

impl HttpBackend {
    pub(crate) fn new(root: &Location, signatures: Signatures, policy: EgressPolicy) -> Result<Self> {
        let root = root.store_root();
        let label = StoreLabel { bucket: None, place: format!("'{root}'"), keys: "" };
        let web = WebClient::new(&url_of(&root, "")?, label, policy)?;
        Ok(Self { root, web, signatures: Arc::new(signatures) })
    }

    fn url(&self, path: &str) -> Result<Url> {
        url_of(&self.root, &signatures::restore(path, &self.signatures))
    }

    async fn send(&self, method: Method, path: &str, headers: HeaderMap) -> Result<Response> {
        let request = WebRequest { headers, ..WebRequest::new(method, self.url(path)?) };
        self.web.send(&request, without_query(path)).await
    }

    fn refused(&self, status: StatusCode, path: &str) -> Error {
        self.web.refused(status, without_query(path))
    }

    /// Returns the version of a file, and whether range requests are supported.
    async fn probe(&self, path: &str) -> Result<(FileVersion, bool)> {
        match self.fetch_headers(path).await? {
            FileHeaders::All(version, ranges) => Ok((version, ranges)),
            FileHeaders::NoSize(response) => {
                let headers = response.headers().clone();
                Ok((version_of(&headers, self.counted(response, path).await?), false))
            }
        }
    }

    async fn counted(&self, response: Response, path: &str) -> Result<u64> {
        let mut body = response.bytes_stream();
        let mut size = 0;
        while let Some(bytes) = body.next().await {
            size += bytes.map_err(|e| self.web.explain(&e, without_query(path)))?.len() as u64;
            if size > MAX_COUNTED {
                return Err(Error::exhausted(format!(
                    "'{}' does not report the size of '{}', which is larger than {MAX_COUNTED} bytes",
                    self.root,
                    without_query(path)
                )));
            }
        }
        Ok(size)
    }

    async fn fetch_headers(&self, path: &str) -> Result<FileHeaders> {
        let response = self.send(Method::HEAD, path, HeaderMap::new()).await?;
        let status = response.status();
        // Some servers report size 0 for HEAD, regardless of the content.
        if status.is_success()
            && let Some(size) = content_length(response.headers()).filter(|size| *size > 0)
        {
            return Ok(FileHeaders::All(
                version_of(response.headers(), size),
                serves_ranges(response.headers()),
            ));
        }
        if matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE | StatusCode::UNAUTHORIZED) {
            return Err(self.refused(status, path));
        }
        // HEAD is not supported or reports no size, so request one byte.
        let mut headers = HeaderMap::new();
        headers.insert(RANGE, reqwest::header::HeaderValue::from_static("bytes=0-0"));
        let response = self.send(Method::GET, path, headers).await?;
        match response.status() {
            StatusCode::PARTIAL_CONTENT => match content_range(response.headers()) {
                Some((_, size)) => Ok(FileHeaders::All(version_of(response.headers(), size), true)),
                None => Err(self.no_size(path)),
            },
            // An empty file has no first byte.
            StatusCode::RANGE_NOT_SATISFIABLE => {
                Ok(FileHeaders::All(version_of(response.headers(), 0), false))
            }
            status if status.is_success() => match content_length(response.headers()) {
                Some(size) => Ok(FileHeaders::All(version_of(response.headers(), size), false)),
                None => Ok(FileHeaders::NoSize(response)),
            },
            status => Err(self.refused(status, path)),
        }
    }

    fn no_size(&self, path: &str) -> Error {
        Error::not_supported(format!("'{}' does not report the size of '{}'", self.root, without_query(path)))
    }
}

fn url_of(root: &Location, path: &str) -> Result<Url> {
    Url::parse(&format!("{root}{path}"))
        .map_err(|e| Error::invalid(format!("invalid URL '{root}{}': {e}", without_query(path))))
}

/// Strips the query, which may contain a signature, from a path.
fn without_query(path: &str) -> &str {
    path.split('?').next().unwrap_or(path)
}

fn serves_ranges(headers: &HeaderMap) -> bool {
    text(headers, ACCEPT_RANGES.as_str()).is_some_and(|units| units.eq_ignore_ascii_case("bytes"))
}

/// A weak etag does not guarantee identical bytes, so it cannot be used as a validator.
fn strong_etag(headers: &HeaderMap) -> Option<String> {
    let etag = text(headers, ETAG.as_str())?.trim();
    Some(etag.strip_circumfix('"', '"')?.to_owned()).filter(|etag| !etag.is_empty())
}

fn version_of(headers: &HeaderMap, size: u64) -> FileVersion {
    let modified = text(headers, LAST_MODIFIED.as_str()).and_then(|t| DateTime::parse_from_rfc2822(t).ok());
    FileVersion {
        size,
        etag: strong_etag(headers),
        version: None,
        last_modified_ms: modified.map_or(0, |t| t.timestamp_millis()),
    }
}

impl HttpBackend {
    /// The paths that the globs of a prefix name.
    fn expand(&self, prefix: &str) -> Result<Vec<String>> {
        let location = Location::parse(&format!("{}{prefix}", self.root))?;
        if location.is_folder() {
            return Err(Error::not_supported(format!("listing '{location}': web servers cannot list files"))
                .hint("name the files: https://host/path/file{1,2,3}.csv, or FILES = ('…')"));
        }
        location.expand()
    }

    fn heads(&self, paths: Vec<String>) -> BoxStream<'static, Result<FileEntry>> {
        let this = self.clone();
        futures::stream::iter(paths)
            .map(move |path| {
                let this = this.clone();
                async move { this.head(&path).await }
            })
            .buffered(HEAD_CONCURRENCY)
            .boxed()
    }
}

#[async_trait]
impl Backend for HttpBackend {
    fn read_only(&self) -> Error {
        Error::not_supported("writing to HTTP locations")
    }

    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        match self.expand(&prefix) {
            Ok(paths) => self.heads(paths),
            Err(e) => futures::stream::once(async move { Err(e) }).boxed(),
        }
    }

    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        // A URL has no directories, only the files that its globs name. The token is an offset into them.
        let start: usize = request
            .token
            .map_or(Ok(0), |token| token.parse())
            .map_err(|_| Error::invalid("invalid page token"))?;
        let mut paths = self.expand(&request.prefix)?.into_iter().skip(start);
        let files = self.heads(paths.by_ref().take(request.limit).collect()).try_collect().await?;
        let next_page_token = paths.next().map(|_| (start + request.limit).to_string());
        Ok(DirectoryPage { directories: Vec::new(), files, next_page_token })
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        let (version, _) = self.probe(path).await?;
        Ok(FileEntry { path: path.to_owned(), version })
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        let ranges = match self.fetch_headers(path).await? {
            FileHeaders::All(now, ranges) if now.same_content(version) => ranges,
            FileHeaders::All(..) => return Err(changed(without_query(path))),
            // The size is checked while the file is read.
            FileHeaders::NoSize(_) => false,
        };
        Ok(Arc::new(HttpFile {
            backend: self.clone(),
            path: path.to_owned(),
            version: version.clone(),
            ranges,
        }))
    }
}

#[derive(Debug)]
struct HttpFile {
    backend: HttpBackend,
    path: String,
    version: FileVersion,
    ranges: bool,
}

impl HttpFile {
    /// A request for this version of the file.
    fn request(&self, ranged: bool) -> Result<WebRequest> {
        let mut request = WebRequest::new(Method::GET, self.backend.url(&self.path)?);
        if let Some(etag) = &self.version.etag {
            let etag = header(&format!("\"{etag}\""))?;
            if ranged {
                request.headers.insert(IF_RANGE, etag.clone());
            }
            request.headers.insert(IF_MATCH, etag);
        }
        Ok(request)
    }
}

#[async_trait]
impl BackendFile for HttpFile {
    fn can_split(&self) -> bool {
        self.ranges && self.version.etag.is_some()
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let request = self.request(true)?;
        self.backend.web.range(request, range, self.version.size, without_query(&self.path)).await
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let response = self.backend.web.send(&self.request(false)?, without_query(&self.path)).await?;
        if !response.status().is_success() {
            return Err(self.backend.refused(response.status(), &self.path));
        }
        let now =
            version_of(response.headers(), content_length(response.headers()).unwrap_or(self.version.size));
        if !now.same_content(&self.version) {
            return Err(changed(without_query(&self.path)));
        }
        let (backend, path) = (self.backend.clone(), self.path.clone());
        Ok(response.bytes_stream().map_err(move |e| backend.web.explain(&e, without_query(&path))).boxed())
    }
}
