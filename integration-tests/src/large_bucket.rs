//! A mock bucket with very many small files, generated on demand. It implements the S3 list, read and delete operations,
//! without signatures. `in/0000042.csv` contains the rows that [`numbered_csv`] generates for file 42. Deleted files stay
//! deleted.
//!
//! A test can allow a fixed number of requests and block the rest, in order to act at exactly that point.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HeaderValue, LAST_MODIFIED};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::files::numbered_csv;
use crate::web::{build_response, serve_content, start};

pub const BUCKET: &str = "large";
/// Keys per listing page, the maximum in S3.
const PAGE: usize = 1_000;
const WRITTEN: &str = "2024-05-01T10:00:00.000Z";
const WRITTEN_HTTP: &str = "Wed, 01 May 2024 10:00:00 GMT";

/// A running server.
pub struct LargeBucket {
    address: SocketAddr,
    bucket: Arc<Bucket>,
    task: JoinHandle<()>,
}

struct Bucket {
    files: usize,
    content: Box<dyn Fn(usize) -> String + Send + Sync>,
    state: watch::Sender<State>,
}

#[derive(Debug)]
struct State {
    /// Requests that may still pass.
    left: usize,
    /// Requests that wait now.
    waiting: usize,
    /// Requests that have passed.
    passed: usize,
    deleted: Vec<bool>,
}

/// Counts a request as waiting until it passes or its client disconnects.
struct Waiting<'a>(&'a watch::Sender<State>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.waiting -= 1);
    }
}

/// The path of a file in the bucket.
pub fn key(file: usize) -> String {
    format!("in/{file:07}.csv")
}

fn file_of(key: &str) -> Option<usize> {
    key.strip_circumfix("in/", ".csv")?.parse().ok()
}

/// A query parameter, not decoded.
fn asked<'a>(query: &'a str, name: &str) -> Option<&'a str> {
    query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn asked_path(query: &str, name: &str) -> String {
    asked(query, name).unwrap_or("").replace("%2F", "/").replace("%2f", "/")
}

impl Bucket {
    async fn pass(&self) {
        let mut waiting = None;
        let mut changes = self.state.subscribe();
        loop {
            let mut may = false;
            self.state.send_if_modified(|state| {
                may = state.left > 0;
                state.left = state.left.saturating_sub(1);
                state.passed += usize::from(may);
                // Wake no waiters: they wait for the limit to be raised.
                false
            });
            if may {
                return;
            }
            waiting.get_or_insert_with(|| {
                self.state.send_modify(|state| state.waiting += 1);
                Waiting(&self.state)
            });
            changes.changed().await.unwrap();
        }
    }

    fn is_deleted(&self, file: usize) -> bool {
        self.state.borrow().deleted[file]
    }

    async fn serve(&self, request: Request) -> Response {
        self.pass().await;
        let (path, query) = (request.uri().path().trim_matches('/'), request.uri().query().unwrap_or(""));
        let key = match path.split_once('/') {
            None if path == BUCKET => {
                return match *request.method() {
                    Method::GET => self.list(query),
                    _ => build_response(StatusCode::OK, &[], b""),
                };
            }
            Some((BUCKET, key)) => key,
            _ => {
                return build_response(
                    StatusCode::NOT_FOUND,
                    &[],
                    b"<Error><Code>NoSuchBucket</Code></Error>",
                );
            }
        };
        let Some(file) = file_of(key).filter(|file| *file < self.files && !self.is_deleted(*file)) else {
            return build_response(StatusCode::NOT_FOUND, &[], b"<Error><Code>NoSuchKey</Code></Error>");
        };
        if request.method() == Method::DELETE {
            self.state.send_if_modified(|state| {
                state.deleted[file] = true;
                false
            });
            return build_response(StatusCode::NO_CONTENT, &[], b"");
        }
        let content = (self.content)(file);
        let mut response = serve_content(&request, content.as_bytes(), &etag(file));
        response.headers_mut().insert(LAST_MODIFIED, HeaderValue::from_static(WRITTEN_HTTP));
        response
    }

    fn list(&self, query: &str) -> Response {
        let prefix = asked_path(query, "prefix");
        let first = file_of(&asked_path(query, "start-after")).map_or(0, |file| file + 1);
        let mut next = asked(query, "continuation-token").map_or(first, |token| token.parse().unwrap());
        let mut page = String::with_capacity(PAGE * 200);
        page.push_str("<?xml version=\"1.0\" encoding=\"UTF-8\"?><ListBucketResult>");
        let state = self.state.borrow();
        let mut listed = 0;
        while listed < PAGE && next < self.files {
            let (file, key) = (next, key(next));
            next += 1;
            if state.deleted[file] || !key.starts_with(&prefix) {
                continue;
            }
            let size = (self.content)(file).len();
            let etag = etag(file);
            let _ = write!(
                page,
                "<Contents><Key>{key}</Key><LastModified>{WRITTEN}</LastModified><ETag>&quot;{etag}&quot;</ETag>\
                 <Size>{size}</Size><StorageClass>STANDARD</StorageClass></Contents>"
            );
            listed += 1;
        }
        let more = next < self.files;
        let _ = write!(page, "<KeyCount>{listed}</KeyCount><IsTruncated>{more}</IsTruncated>");
        if more {
            let _ = write!(page, "<NextContinuationToken>{next}</NextContinuationToken>");
        }
        page.push_str("</ListBucketResult>");
        build_response(StatusCode::OK, &[(CONTENT_TYPE, "application/xml".to_owned())], page.as_bytes())
    }
}

fn etag(file: usize) -> String {
    format!("{file:032x}")
}

impl LargeBucket {
    /// Starts a server with `files` files of `rows` rows each.
    pub async fn start(files: usize, rows: usize) -> Self {
        Self::start_with(files, move |file| numbered_csv(file, rows)).await
    }

    /// Like [`Self::start`], with custom file content.
    pub async fn start_with(files: usize, content: impl Fn(usize) -> String + Send + Sync + 'static) -> Self {
        let state = State { left: usize::MAX, waiting: 0, passed: 0, deleted: vec![false; files] };
        let bucket = Arc::new(Bucket { files, content: Box::new(content), state: watch::Sender::new(state) });
        let served = Arc::clone(&bucket);
        let app = Router::new().fallback(move |request: Request| {
            let bucket = Arc::clone(&served);
            async move { bucket.serve(request).await }
        });
        let (address, task) = start(app).await;
        Self { address, bucket, task }
    }

    /// Lets the next `requests` pass; those after them wait.
    pub fn pass_only(&self, requests: usize) {
        self.bucket.state.send_modify(|state| state.left = requests);
    }

    /// Lets all requests pass.
    pub fn pass_all(&self) {
        self.pass_only(usize::MAX);
    }

    /// The number of requests served or being served.
    pub fn requests(&self) -> usize {
        self.bucket.state.borrow().passed
    }

    /// Waits up to `patience` for a request to be blocked, and returns whether one was.
    pub async fn wait_until_held(&self, patience: Duration) -> bool {
        let mut changes = self.bucket.state.subscribe();
        let held = changes.wait_for(|state| state.waiting > 0);
        tokio::time::timeout(patience, held).await.is_ok()
    }

    /// The files that were deleted, in order.
    pub fn deleted(&self) -> Vec<usize> {
        let state = self.bucket.state.borrow();
        (0..self.bucket.files).filter(|file| state.deleted[*file]).collect()
    }

    /// Returns the statement that creates a stage for this bucket.
    pub fn create_stage(&self, name: &str) -> String {
        format!(
            "CREATE STAGE {name} URL = 's3://{BUCKET}/' CONNECTION = (ENDPOINT_URL = 'http://{}' REGION = 'us-east-1')
             FILE_FORMAT = (TYPE = CSV)",
            self.address
        )
    }
}

impl Drop for LargeBucket {
    fn drop(&mut self) {
        self.task.abort();
    }
}
