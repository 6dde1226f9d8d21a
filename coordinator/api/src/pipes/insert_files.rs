//! `POST /v1/data/pipes/{name}/insertFiles`: a user names files for a pipe, in the format of Snowpipe's call.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Path, Request, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use stevedore_server::remote::Remote;
use stevedore_types::{Error, Result};
use tokio::task::spawn_blocking;

use super::{ApiError, AppState, read_body};
use crate::http::{Call, JSON, json_response, query_parameter, reject, task_failed};

const MAX_FILES: usize = 5_000;
const MAX_PATH_BYTES: usize = 1_024;
const MAX_BODY_BYTES: usize = 6 << 20;

#[derive(Deserialize)]
struct FileList {
    files: Vec<File>,
}

#[derive(Deserialize)]
struct File {
    path: String,
}

pub(super) async fn post(
    Path(pipe): Path<String>,
    State(app): State<Arc<AppState>>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
) -> Result<Response, ApiError> {
    let (headers, request_id) = (request.headers().clone(), query_parameter(request.uri(), "requestId"));
    let call = match Call::authenticate(&app.authenticator, headers, remote, false).await {
        Ok(call) => call,
        Err(error) => return Ok(reject(request, ApiError::from(error)).await),
    };
    let body = read_body(request.into_body(), MAX_BODY_BYTES).await?;
    let content_type = call.header("content-type").unwrap_or_default().to_ascii_lowercase();
    let paths = spawn_blocking(move || paths(&content_type, &body)).await.map_err(task_failed)??;
    let who = call.caller.who();
    let insert = call.spawn(async move { app.engine.insert_pipe_files(&who, &pipe, &paths).await });
    let queued = insert.await.map_err(task_failed)??;
    Ok(json_response(&json!({ "requestId": request_id, "responseCode": "SUCCESS", "filesQueued": queued })))
}

/// Reads JSON, or one path per line. If the content type is neither, the first character decides.
fn paths(content_type: &str, body: &[u8]) -> Result<Vec<String>> {
    let invalid = |message: String| {
        Error::invalid(message)
            .hint(r#"send {"files": [{"path": "a.csv"}]}, or one path per line as text/plain"#)
    };
    let text = str::from_utf8(body).map_err(|_| invalid("the request is not valid UTF-8".to_owned()))?;
    let looks_like_json =
        !content_type.starts_with("text/plain") && text.trim_start().starts_with(['{', '[']);
    let paths: Vec<String> = if content_type.starts_with(JSON) || looks_like_json {
        let list: FileList = serde_json::from_str(text).map_err(|e| invalid(format!("invalid JSON: {e}")))?;
        list.files.into_iter().map(|file| file.path).collect()
    } else {
        text.lines().filter(|line| !line.is_empty()).take(MAX_FILES + 1).map(str::to_owned).collect()
    };
    if !(1..=MAX_FILES).contains(&paths.len()) {
        return Err(invalid(format!("a request must name 1 to {MAX_FILES} files")));
    }
    match paths.iter().position(|path| !(1..=MAX_PATH_BYTES).contains(&path.len())) {
        Some(index) => {
            Err(Error::invalid(format!("path {} must have 1 to {MAX_PATH_BYTES} bytes", index + 1)))
        }
        None => Ok(paths),
    }
}
