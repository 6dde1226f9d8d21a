//! A mock of the Hugging Face Hub API that serves a directory.
//!
//! The dataset and the model `acme/sales` map to the directory, and their revision `old` to its subdirectory `old`. The dataset
//! `acme/private` has the same content but requires the token; `acme/gated` is gated for everyone. Listings return two files
//! per page. Files ending in `.parquet` count as large: they redirect to another server, which rejects the token. A commit
//! stays readable only until a file changes.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, ETAG, HeaderName, LINK, LOCATION};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use md5::{Digest, Md5};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::web::{build_response, files_below, serve_content, start};

/// The token for `acme/private`.
pub const TOKEN: &str = "hf_stevedore";
const PAGE: usize = 2;

/// A running server.
pub struct HubServer {
    address: SocketAddr,
    tasks: [JoinHandle<()>; 2],
    requests: Arc<AtomicUsize>,
}

fn hash(content: &[u8]) -> String {
    hex::encode(Md5::digest(content))
}

fn refuse(status: StatusCode, code: &str) -> Response {
    build_response(status, &[(HeaderName::from_static("x-error-code"), code.to_owned())], b"")
}

/// Decodes a URL path into a file name.
fn decoded(path: &str) -> String {
    let mut pieces = path.split('%');
    let mut name = pieces.next().unwrap().as_bytes().to_vec();
    for piece in pieces {
        name.push(u8::from_str_radix(&piece[..2], 16).unwrap());
        name.extend_from_slice(&piece.as_bytes()[2..]);
    }
    String::from_utf8(name).unwrap()
}

/// A path in a repository, and the file's content.
type NamedFile = (String, Vec<u8>);

/// The files of a revision, and its commit.
fn revision(folder: &Path, name: &str) -> Option<(String, Vec<NamedFile>)> {
    ["main", "old"].into_iter().find_map(|branch| {
        let folder = if branch == "main" { folder.to_owned() } else { folder.join(branch) };
        let files = files_below(&folder);
        let all: String = files.iter().map(|(path, content)| format!("{path} {}\n", hash(content))).collect();
        let commit = format!("{}{}", hash(all.as_bytes()), &hash(branch.as_bytes())[..8]);
        (name == branch || name == commit).then_some((commit, files))
    })
}

fn described(path: &str, content: &[u8]) -> Value {
    let mut entry = json!({ "type": "file", "path": path, "size": content.len(), "oid": hash(content) });
    if path.ends_with(".parquet") {
        entry["oid"] = json!(format!("pointer-{}", hash(content)));
        entry["lfs"] = json!({ "oid": hash(content), "size": content.len(), "pointerSize": 130 });
    }
    entry
}

async fn serve(folder: PathBuf, cdn: SocketAddr, request: Request) -> Response {
    let path = decoded(request.uri().path().trim_start_matches('/'));
    let query = request.uri().query().unwrap_or("").to_owned();
    let parts: Vec<&str> = path.split('/').collect();
    let (what, org, name, rest) = match parts[..] {
        ["api", "datasets" | "models", org, name, what, ref rest @ ..] => (what, org, name, rest.to_vec()),
        ["datasets", org, name, "resolve", ref rest @ ..] | [org, name, "resolve", ref rest @ ..] => {
            ("resolve", org, name, rest.to_vec())
        }
        _ => return build_response(StatusCode::NOT_FOUND, &[], b""),
    };
    let token = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    match (org, name) {
        ("acme", "sales") => {}
        ("acme", "private") if token == Some(&format!("Bearer {TOKEN}")) => {}
        ("acme", "gated") => return refuse(StatusCode::FORBIDDEN, "GatedRepo"),
        _ => return refuse(StatusCode::UNAUTHORIZED, "RepoNotFound"),
    }
    let Some((commit, files)) = rest.first().and_then(|name| revision(&folder, name)) else {
        return refuse(StatusCode::NOT_FOUND, "RevisionNotFound");
    };
    let below = rest[1..].join("/");
    let json_of = |value: &Value| value.to_string().into_bytes();
    match what {
        "revision" => build_response(StatusCode::OK, &[], &json_of(&json!({ "sha": commit }))),
        "tree" => {
            let prefix = if below.is_empty() { String::new() } else { format!("{below}/") };
            let found: Vec<Value> = files
                .iter()
                .filter(|(path, _)| path.starts_with(&prefix))
                .map(|(path, content)| described(path, content))
                .collect();
            if found.is_empty() && !below.is_empty() {
                return refuse(StatusCode::NOT_FOUND, "EntryNotFound");
            }
            let asked = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name));
            let from: usize = asked("cursor=").map_or(0, |text| text.parse().unwrap());
            let page = &found[from..found.len().min(from + PAGE)];
            let mut headers = Vec::new();
            if from + PAGE < found.len() {
                let next = format!(
                    "<http://{}/{path}?recursive=true&cursor={}>; rel=\"next\"",
                    request.headers()["host"].to_str().unwrap(),
                    from + PAGE
                );
                headers.push((LINK, next));
            }
            build_response(StatusCode::OK, &headers, &json_of(&json!(page)))
        }
        "paths-info" => {
            let body = to_bytes(request.into_body(), 1 << 20).await.unwrap();
            let asked: Value = serde_json::from_slice(&body).unwrap();
            let asked: Vec<&str> =
                asked["paths"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
            let found: Vec<Value> = files
                .iter()
                .filter(|(path, _)| asked.contains(&path.as_str()))
                .map(|(path, content)| described(path, content))
                .collect();
            build_response(StatusCode::OK, &[], &json_of(&json!(found)))
        }
        "resolve" => {
            let Some((_, content)) = files.iter().find(|(path, _)| *path == below) else {
                return refuse(StatusCode::NOT_FOUND, "EntryNotFound");
            };
            let of_commit = (HeaderName::from_static("x-repo-commit"), commit.clone());
            if below.ends_with(".parquet") {
                let headers = [
                    of_commit,
                    (ETAG, "\"of-the-pointer\"".to_owned()),
                    (HeaderName::from_static("x-linked-etag"), format!("\"{}\"", hash(content))),
                    (LOCATION, format!("http://{cdn}/{}", below.replace('%', "%25"))),
                ];
                return build_response(StatusCode::FOUND, &headers, b"");
            }
            if *request.method() == Method::HEAD {
                let size = content.len().to_string();
                let etag = format!("\"{}\"", hash(content));
                return build_response(
                    StatusCode::OK,
                    &[of_commit, (ETAG, etag), (CONTENT_LENGTH, size)],
                    b"",
                );
            }
            serve_content(&request, content, &hash(content))
        }
        _ => build_response(StatusCode::NOT_FOUND, &[], b""),
    }
}

fn serve_large(folder: &Path, request: &Request) -> Response {
    if request.headers().contains_key(AUTHORIZATION) {
        return build_response(StatusCode::BAD_REQUEST, &[], b"a token of another server");
    }
    match std::fs::read(folder.join(decoded(request.uri().path().trim_start_matches('/')))) {
        Ok(content) => serve_content(request, &content, "an-etag-of-its-own"),
        Err(_) => build_response(StatusCode::NOT_FOUND, &[], b""),
    }
}

impl HubServer {
    /// Starts a server for a directory, on free ports.
    pub async fn start(folder: PathBuf) -> Self {
        let of_cdn = folder.clone();
        let app = Router::new().fallback(move |request: Request| {
            let response = serve_large(&of_cdn, &request);
            async move { response }
        });
        let (cdn, large) = start(app).await;
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        let app = Router::new().fallback(move |request: Request| {
            counted.fetch_add(1, Ordering::SeqCst);
            serve(folder.clone(), cdn, request)
        });
        let (address, api) = start(app).await;
        Self { address, tasks: [large, api], requests }
    }

    /// The number of requests to the Hub itself so far. These are the ones that a real Hub counts.
    pub fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }

    /// `http://127.0.0.1:port`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for HubServer {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}
