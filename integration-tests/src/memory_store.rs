//! S3 objects in memory, for tests that change them while they are being read. Unlike files in a directory, each change is
//! atomic, every request honors its conditions, and objects can have version ids. Keys are `bucket/path`.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::DefaultBodyLimit;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::Response;
use chrono::{DateTime, Utc};
use md5::{Digest, Md5};
use percent_encoding::percent_decode_str;

use crate::objectstore::S3Error;

const PAGE: usize = 1_000;
const CHANGED: S3Error = S3Error { status: 412, code: "PreconditionFailed", retry_after: None };
const UNSUPPORTED: S3Error = S3Error { status: 400, code: "NotImplemented", retry_after: None };

/// Clones share their objects.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Every object that was written. Its index is its version.
    versions: Vec<Object>,
    current: BTreeMap<String, usize>,
    is_versioned: bool,
    has_kms: bool,
    /// The bytes of GET responses and of PUT requests, by key.
    bytes_read: HashMap<String, u64>,
    bytes_written: HashMap<String, u64>,
}

struct Object {
    content: Bytes,
    etag: String,
    modified: DateTime<Utc>,
    is_deleted_by_request: bool,
}

impl MemoryStore {
    /// Returns the new version, which is unique among all keys.
    pub fn put(&self, key: &str, content: impl AsRef<[u8]>) -> usize {
        self.0.lock().unwrap().put(key, Bytes::copy_from_slice(content.as_ref()))
    }

    pub fn remove(&self, key: &str) {
        self.0.lock().unwrap().current.remove(key);
    }

    pub fn contains(&self, key: &str) -> bool {
        self.0.lock().unwrap().current.contains_key(key)
    }

    /// The objects whose keys start with `prefix`, each with the rest of its key.
    pub fn objects_under(&self, prefix: &str) -> BTreeMap<String, Bytes> {
        let state = self.0.lock().unwrap();
        let objects = state.current.iter().filter_map(|(key, version)| {
            Some((key.strip_prefix(prefix)?.to_owned(), state.versions[*version].content.clone()))
        });
        objects.collect()
    }

    /// Whether an object whose key starts with `prefix` has the content of this version.
    pub fn has_copy(&self, version: usize, prefix: &str) -> bool {
        let content = self.0.lock().unwrap().versions[version].content.clone();
        self.objects_under(prefix).values().any(|copy| *copy == content)
    }

    /// Whether a DELETE request removed this version.
    pub fn was_deleted(&self, version: usize) -> bool {
        self.0.lock().unwrap().versions[version].is_deleted_by_request
    }

    /// The bytes that requests have read from the objects whose keys contain `part`.
    pub fn bytes_read(&self, part: &str) -> u64 {
        sum_matching(&self.0.lock().unwrap().bytes_read, part)
    }

    pub fn bytes_written(&self, part: &str) -> u64 {
        sum_matching(&self.0.lock().unwrap().bytes_written, part)
    }

    /// From now on, GET and HEAD return version ids. As in S3, listings do not.
    pub fn enable_versioning(&self) {
        self.0.lock().unwrap().is_versioned = true;
    }

    /// From now on, as under SSE-KMS, each new object gets an ETag that looks like an MD5 sum, but says nothing about its content.
    pub fn enable_kms(&self) {
        self.0.lock().unwrap().has_kms = true;
    }

    pub(crate) fn routes(&self) -> Router {
        let state = self.0.clone();
        let respond = move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| async move {
            state
                .lock()
                .unwrap()
                .respond(method, &uri, &headers, body)
                .unwrap_or_else(S3Error::into_s3_response)
        };
        Router::new().fallback(respond).layer(DefaultBodyLimit::disable())
    }
}

fn sum_matching(bytes_by_key: &HashMap<String, u64>, part: &str) -> u64 {
    bytes_by_key.iter().filter(|(key, _)| key.contains(part)).map(|(_, bytes)| bytes).sum()
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap().into_owned()
}

impl State {
    fn put(&mut self, key: &str, content: Bytes) -> usize {
        let version = self.versions.len();
        let hash = if self.has_kms { Md5::digest(version.to_string()) } else { Md5::digest(&content) };
        let etag = format!("\"{}\"", hex::encode(hash));
        self.versions.push(Object { content, etag, modified: Utc::now(), is_deleted_by_request: false });
        self.current.insert(key.to_owned(), version);
        version
    }

    fn respond(
        &mut self,
        method: Method,
        uri: &Uri,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Response, S3Error> {
        let key = decode(uri.path().trim_matches('/'));
        let pairs =
            uri.query().unwrap_or("").split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query: HashMap<_, _> =
            pairs.map(|(name, value)| (name, decode(&value.replace('+', " ")))).collect();
        if query.contains_key("list-type") {
            return Ok(Response::new(self.list(&key, &query).into()));
        }
        if method == Method::GET && query.contains_key("uploads") {
            return Ok(Response::new("<ListMultipartUploadsResult></ListMultipartUploadsResult>".into()));
        }
        let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap());
        let current = self.current.get(&key).copied();
        let version = query.get("versionId").map(|id| id.parse().unwrap()).or(current);
        if let Some(etag) = header("if-match")
            && etag.trim_matches('"')
                != self.versions[version.ok_or(S3Error::MISSING)?].etag.trim_matches('"')
        {
            return Err(CHANGED);
        }
        match method {
            Method::GET => {
                let response = self.read(version.ok_or(S3Error::MISSING)?, header("range"));
                *self.bytes_read.entry(key).or_default() += response.body().size_hint().lower();
                Ok(response)
            }
            Method::HEAD => Ok(self.read(version.ok_or(S3Error::MISSING)?, header("range"))),
            Method::PUT if current.is_some() && header("if-none-match") == Some("*") => Err(CHANGED),
            Method::PUT if header("x-amz-copy-source").is_none() => {
                *self.bytes_written.entry(key.clone()).or_default() += body.len() as u64;
                let version = self.put(&key, body);
                Ok(Response::builder()
                    .header("etag", &self.versions[version].etag)
                    .body(Body::empty())
                    .unwrap())
            }
            Method::PUT => self.copy(&key, headers),
            Method::DELETE if !query.contains_key("versionId") => {
                if let Some(version) = self.current.remove(&key) {
                    self.versions[version].is_deleted_by_request = true;
                }
                Ok(Response::builder().status(204).body(Body::empty()).unwrap())
            }
            _ => Err(UNSUPPORTED),
        }
    }

    fn copy(&mut self, to: &str, headers: &HeaderMap) -> Result<Response, S3Error> {
        let from = decode(headers["x-amz-copy-source"].to_str().unwrap());
        let source = &self.versions[*self.current.get(&from).ok_or(S3Error::MISSING)?];
        if headers.get("x-amz-copy-source-if-match").is_some_and(|etag| *etag != source.etag) {
            return Err(CHANGED);
        }
        self.put(to, source.content.clone());
        Ok(Response::new("<CopyObjectResult></CopyObjectResult>".into()))
    }

    fn read(&self, version: usize, range: Option<&str>) -> Response {
        let Object { content, etag, modified, .. } = &self.versions[version];
        let modified = modified.format("%a, %d %b %Y %T GMT").to_string();
        let mut response = Response::builder().header("etag", etag).header("last-modified", modified);
        if self.is_versioned {
            response = response.header("x-amz-version-id", version);
        }
        let size = content.len();
        let part = match range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) {
            None => return response.header("content-length", size).body(content.clone().into()).unwrap(),
            Some(("", length)) => size.saturating_sub(length.parse().unwrap())..size,
            Some((first, last)) => {
                first.parse().unwrap()..last.parse().map_or(size, |last: usize| size.min(last + 1))
            }
        };
        if part.is_empty() {
            return S3Error { status: 416, code: "InvalidRange", retry_after: None }.into_s3_response();
        }
        let range = format!("bytes {}-{}/{size}", part.start, part.end - 1);
        response.status(206).header("content-range", range).body(content.slice(part).into()).unwrap()
    }

    fn list(&self, bucket: &str, query: &HashMap<&str, String>) -> String {
        let value = |name: &str| query.get(name).map_or("", String::as_str);
        let (prefix, after) = (value("prefix"), value("continuation-token").max(value("start-after")));
        let start = format!("{bucket}/{prefix}");
        // A directory has no object.
        let mut entries = BTreeMap::new();
        for (key, version) in
            self.current.range(start.clone()..).take_while(|(key, _)| key.starts_with(&start))
        {
            let path = &key[bucket.len() + 1..];
            match path[prefix.len()..].find('/').filter(|_| value("delimiter") == "/") {
                Some(end) => entries.insert(&path[..=prefix.len() + end], None),
                None => entries.insert(path, Some(&self.versions[*version])),
            };
        }
        entries.retain(|path, _| *path > after);
        let (mut objects, mut directories, mut end) = (String::new(), String::new(), String::new());
        for (index, (path, object)) in entries.iter().take(PAGE).enumerate() {
            let path = path.replace('&', "&amp;").replace('<', "&lt;");
            match object {
                None => directories += &format!("<CommonPrefixes><Prefix>{path}</Prefix></CommonPrefixes>"),
                Some(Object { content, etag, modified, .. }) => {
                    let (size, modified) = (content.len(), modified.format("%FT%T.000Z"));
                    objects += &format!(
                        "<Contents><Key>{path}</Key><Size>{size}</Size><ETag>{etag}</ETag>\
                         <LastModified>{modified}</LastModified></Contents>"
                    );
                }
            }
            if index + 1 == PAGE && entries.len() > PAGE {
                end = format!(
                    "<IsTruncated>true</IsTruncated><NextContinuationToken>{path}</NextContinuationToken>"
                );
            }
        }
        format!("<ListBucketResult>{objects}{directories}{end}</ListBucketResult>")
    }
}
