//! An in-process S3 server whose requests a test can hold or reject. Backed by a directory, it implements the real protocol,
//! including signatures. It can also serve a [`MemoryStore`].

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::to_bytes;
use axum::error_handling::HandleError;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, RETRY_AFTER};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use md5::{Digest, Md5};
use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::memory_store::MemoryStore;

/// The only access key that the server accepts.
pub const ACCESS_KEY: &str = "AKIASTEVEDORE";
pub const SECRET_KEY: &str = "a-very-secret-key";

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The content of a file, or a part of it.
    Read,
    /// One page of a listing.
    List,
    /// A file that is written as a whole.
    Write,
    /// The deletion of one file or of several.
    Delete,
}

impl Operation {
    fn of(request: &Request) -> Option<Self> {
        let uri = request.uri();
        let of_a_key = uri.path().trim_matches('/').split_once('/').is_some();
        let asks = |name: &str| {
            let names = uri.query().unwrap_or("").split('&').map(|pair| pair.split('=').next());
            names.flatten().any(|asked| asked == name)
        };
        match *request.method() {
            Method::GET if of_a_key => Some(Self::Read),
            Method::GET if asks("list-type") => Some(Self::List),
            Method::PUT if of_a_key && !asks("uploadId") => Some(Self::Write),
            Method::DELETE if of_a_key && !asks("uploadId") => Some(Self::Delete),
            _ => None,
        }
    }
}

/// A running server. Buckets are the directories under [`S3Server::folder`].
pub struct S3Server {
    address: SocketAddr,
    root: Option<TempDir>,
    gate: Arc<watch::Sender<Gate>>,
    app: Router,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

/// Holds selected requests, so that a test can act in the middle of an operation, and rejects others.
#[derive(Debug, Default)]
struct Gate {
    hold: Option<Hold>,
    /// Requests that are held now.
    held: usize,
    refusals: Vec<RejectedRequests>,
    /// Requests that were rejected.
    refused: usize,
    counters: Vec<Counter>,
}

#[derive(Debug)]
struct Counter {
    operation: Operation,
    part: String,
    requests: usize,
}

/// An S3 error response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct S3Error {
    pub status: u16,
    /// `Code` of the error.
    pub code: &'static str,
    /// Retry-After, seconds.
    pub retry_after: Option<u32>,
}

impl S3Error {
    /// The session token has expired.
    pub const EXPIRED: Self = Self { status: 403, code: "ExpiredToken", retry_after: None };
    /// The bucket is busy and asks for an immediate retry.
    pub const BUSY: Self = Self { status: 503, code: "SlowDown", retry_after: Some(0) };
    pub const DENIED: Self = Self { status: 403, code: "AccessDenied", retry_after: None };
    pub const MISSING: Self = Self { status: 404, code: "NoSuchKey", retry_after: None };
    pub const INTERNAL: Self = Self { status: 500, code: "InternalError", retry_after: None };

    pub(crate) fn into_s3_response(self) -> Response {
        let body = format!("<Error><Code>{0}</Code><Message>{0}</Message></Error>", self.code);
        let mut response = Response::builder().status(self.status);
        if let Some(seconds) = self.retry_after {
            response = response.header(RETRY_AFTER, seconds);
        }
        response.body(body.into()).unwrap()
    }
}

/// A rule for rejecting requests.
#[derive(Debug)]
struct RejectedRequests {
    operation: Operation,
    /// Matches requests whose target contains this string.
    part: String,
    /// How many may still pass.
    pass: usize,
    /// How many are rejected after those.
    times: usize,
    refusal: S3Error,
}

impl Gate {
    fn count(&mut self, operation: Operation, target: &str) {
        for counter in &mut self.counters {
            counter.requests += usize::from(counter.operation == operation && target.contains(&counter.part));
        }
    }

    fn refuse(&mut self, operation: Operation, target: &str) -> Option<S3Error> {
        let meant = |refusing: &&mut RejectedRequests| {
            refusing.operation == operation && refusing.times > 0 && target.contains(&refusing.part)
        };
        let refusing = self.refusals.iter_mut().find(meant)?;
        if refusing.pass > 0 {
            refusing.pass -= 1;
            return None;
        }
        refusing.times -= 1;
        self.refused += 1;
        Some(refusing.refusal)
    }
}

#[derive(Debug)]
struct Hold {
    operation: Operation,
    /// Matches requests whose target (path and query, as sent) contains this string.
    part: String,
    moment: Moment,
    /// How many may still pass.
    left: usize,
    /// How many more may be held.
    capacity: usize,
}

/// When a request is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// Before the request is executed.
    Before,
    /// After the request is executed, before the response is sent.
    Answer,
}

/// Counts a request as held until it passes or its client disconnects.
struct Held<'a>(&'a watch::Sender<Gate>);

impl<'a> Held<'a> {
    fn new(gate: &'a watch::Sender<Gate>) -> Self {
        gate.send_modify(|gate| gate.held += 1);
        Self(gate)
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|gate| gate.held -= 1);
    }
}

/// Waits until the request may pass.
async fn pass(gate: &watch::Sender<Gate>, operation: Operation, target: &str, moment: Moment) {
    let mut held = None;
    let mut changes = gate.subscribe();
    loop {
        let mut may = true;
        gate.send_if_modified(|gate| match &mut gate.hold {
            Some(hold)
                if hold.operation == operation && hold.moment == moment && target.contains(&hold.part) =>
            {
                let is_new = held.is_none();
                may = hold.left > 0 || (is_new && hold.capacity == 0);
                hold.capacity -= usize::from(is_new && !may);
                hold.left = hold.left.saturating_sub(1);
                may
            }
            _ => false,
        });
        if may {
            return;
        }
        held.get_or_insert_with(|| Held::new(gate));
        changes.changed().await.unwrap();
    }
}

/// Adds etags, which S3 listings have and file system listings lack. As in S3, they are MD5 sums.
async fn with_etags(response: Response, bucket: &Path) -> Response {
    let (mut parts, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    let mut rest = std::str::from_utf8(&body).unwrap();
    let mut listing = String::with_capacity(2 * rest.len());
    while let Some((before, after)) = rest.split_once("</Key>") {
        let key = before.rsplit_once("<Key>").unwrap().1.replace("&amp;", "&");
        listing.push_str(before);
        listing.push_str("</Key>");
        // The file may have been deleted since it was listed.
        if let Ok(content) = std::fs::read(bucket.join(key)) {
            let _ = write!(listing, "<ETag>&quot;{}&quot;</ETag>", hex::encode(Md5::digest(content)));
        }
        rest = after;
    }
    listing.push_str(rest);
    parts.headers.remove(CONTENT_LENGTH);
    Response::from_parts(parts, listing.into())
}

/// Serves `app` on a free loopback port.
pub async fn listen(app: Router) -> (SocketAddr, JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    (listener.local_addr().unwrap(), tokio::spawn(async move { axum::serve(listener, app).await.unwrap() }))
}

impl S3Server {
    /// Starts a server with these empty buckets on a free port.
    pub async fn start(buckets: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        for bucket in buckets {
            std::fs::create_dir_all(root.path().join(bucket)).unwrap();
        }
        let service = {
            let mut builder = S3ServiceBuilder::new(s3s_fs::FileSystem::new(root.path()).unwrap());
            builder.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET_KEY));
            builder.build()
        };
        let service = HandleError::new(service, |error: s3s::HttpError| async move {
            (StatusCode::INTERNAL_SERVER_ERROR, HeaderMap::new(), format!("{error:?}"))
        });
        let buckets = root.path().to_owned();
        let etags = from_fn(move |request: Request, next: Next| {
            let bucket = buckets.join(request.uri().path().trim_matches('/'));
            async move {
                match Operation::of(&request) {
                    Some(Operation::List) => with_etags(next.run(request).await, &bucket).await,
                    _ => next.run(request).await,
                }
            }
        });
        Self::serve(Router::new().fallback_service(service).layer(etags), Some(root)).await
    }

    /// Starts a server for objects in memory. It has no directories and checks no signatures.
    pub async fn in_memory(store: &MemoryStore) -> Self {
        Self::serve(store.routes(), None).await
    }

    async fn serve(backend: Router, root: Option<TempDir>) -> Self {
        let gate = Arc::new(watch::Sender::new(Gate::default()));
        let of_requests = gate.clone();
        let app = backend.layer(from_fn(move |request: Request, next: Next| {
            let gate = of_requests.clone();
            async move {
                let Some(operation) = Operation::of(&request) else { return next.run(request).await };
                let target = request.uri().to_string();
                let mut refusal = None;
                gate.send_modify(|gate| {
                    gate.count(operation, &target);
                    refusal = gate.refuse(operation, &target);
                });
                if let Some(refusal) = refusal {
                    return refusal.into_s3_response();
                }
                pass(&gate, operation, &target, Moment::Before).await;
                let response = next.run(request).await;
                pass(&gate, operation, &target, Moment::Answer).await;
                response
            }
        }));
        let (address, task) = listen(app.clone()).await;
        Self { address, root, gate, app, tasks: Mutex::new(vec![task]) }
    }

    /// Serves the same objects on one more port, and returns its URL.
    pub async fn add_endpoint(&self) -> String {
        let (address, task) = listen(self.app.clone()).await;
        self.tasks.lock().unwrap().push(task);
        format!("http://{address}")
    }

    /// Like [`Self::hold`], but holds only the next such request. Later ones overtake it.
    pub fn hold_next(&self, operation: Operation, part: &str) {
        let hold = Hold { operation, part: part.to_owned(), moment: Moment::Before, left: 0, capacity: 1 };
        self.gate.send_modify(|gate| gate.hold = Some(hold));
    }

    /// Holds all requests of a kind whose target (`/bucket/path?query`, as sent) contains `part`, except the next `pass` of
    /// them. Replaces any earlier hold.
    pub fn hold(&self, operation: Operation, part: &str, pass: usize) {
        self.hold_at(Moment::Before, operation, part, pass);
    }

    /// Like [`Self::hold`], but executes the requests and holds only their responses.
    pub fn hold_answers(&self, operation: Operation, part: &str, pass: usize) {
        self.hold_at(Moment::Answer, operation, part, pass);
    }

    fn hold_at(&self, moment: Moment, operation: Operation, part: &str, left: usize) {
        let hold = Hold { operation, part: part.to_owned(), moment, left, capacity: usize::MAX };
        self.gate.send_modify(|gate| gate.hold = Some(hold));
    }

    /// Waits until `requests` requests are held at the same time.
    pub async fn wait_until_held(&self, requests: usize) {
        let mut changes = self.gate.subscribe();
        let held = changes.wait_for(|gate| gate.held >= requests);
        let held = tokio::time::timeout(Duration::from_secs(60), held).await;
        held.expect("requests come to the gate").unwrap();
    }

    /// Starts counting the requests of a kind whose target contains `part`. The result returns their number.
    pub fn count(&self, operation: Operation, part: &str) -> impl Fn() -> usize {
        let mut index = 0;
        self.gate.send_modify(|gate| {
            index = gate.counters.len();
            gate.counters.push(Counter { operation, part: part.to_owned(), requests: 0 });
        });
        move || self.gate.borrow().counters[index].requests
    }

    /// Releases all held requests.
    pub fn release(&self) {
        self.gate.send_modify(|gate| gate.hold = None);
    }

    /// Rejects requests of a kind whose target contains `part`: lets the next `pass` through, then rejects `times` of them.
    pub fn refuse(&self, operation: Operation, part: &str, pass: usize, times: usize, refusal: S3Error) {
        let refusing = RejectedRequests { operation, part: part.to_owned(), pass, times, refusal };
        self.gate.send_modify(|gate| gate.refusals.push(refusing));
    }

    /// Stops rejecting requests. Returns the number rejected so far.
    pub fn forgive(&self) -> usize {
        let mut refused = 0;
        self.gate.send_modify(|gate| {
            gate.refusals.clear();
            refused = std::mem::take(&mut gate.refused);
        });
        refused
    }

    /// The connection options for this server.
    pub fn connection(&self) -> [(&'static str, String); 3] {
        [
            ("endpoint_url", self.endpoint()),
            ("access_key_id", ACCESS_KEY.to_owned()),
            ("secret_access_key", SECRET_KEY.to_owned()),
        ]
    }

    /// Returns the statement that creates a stage for a bucket's CSV files.
    pub fn create_stage(&self, name: &str, bucket: &str) -> String {
        let keys = self.connection().map(|(key, value)| format!("{key} = '{value}'")).join(" ");
        format!("CREATE STAGE {name} URL = 's3://{bucket}/' CONNECTION = ({keys}) FILE_FORMAT = (TYPE = CSV)")
    }

    /// `http://127.0.0.1:port`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The local directory for a path in a bucket (`bucket/path`).
    pub fn folder(&self, path: &str) -> PathBuf {
        self.root().join(path)
    }

    /// The directory that contains the buckets.
    pub fn root(&self) -> &Path {
        self.root.as_ref().expect("the objects are in a directory").path()
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.tasks.lock().unwrap().iter().for_each(JoinHandle::abort);
    }
}
