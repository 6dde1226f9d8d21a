//! The file transfer routes: upload to a stage, load into a table, and PRESIGN links.
//!
//! Bytes are streamed in chunks and never decoded. A file becomes visible only after it has been received completely.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Extension;
use axum::body::{Body, BodyDataStream};
use axum::extract::State;
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::Uri;
use serde_json::json;
use stevedore_storage::ReadAhead;
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::AppState;
use super::binding::{LOAD_FOLDER, with_sent_file};
use super::errors::{ApiError, ApiResult};
use super::middleware::query_id;
use super::session::{SentSession, Session};
use super::statement::Statement;
use crate::http::{Call, discard, json_response, next_chunk, task_failed};
use crate::uploads::{IfExists, Pieces, pieces_of};

/// The header that carries the session of a streaming load, in both directions.
const QUERY_CONTEXT: &str = "x-databend-query-context";
/// The limit on consecutive bytes outside any file, which the parser buffers in memory.
const MAX_BETWEEN_FILES: usize = 4 << 20;
/// The first boundary must appear within this many bytes.
const HEAD_BYTES: usize = 4 << 10;

/// A body of `multipart/form-data`.
struct Form<'a> {
    parts: multer::Multipart<'a>,
    /// Bytes that the parser has consumed since it last produced output.
    held: Arc<AtomicUsize>,
}

fn bad_form(error: multer::Error) -> Error {
    let why = match error {
        multer::Error::StreamReadFailed(cause) => cause.to_string(),
        other => other.to_string(),
    };
    Error::invalid(format!("the upload cannot be read: {why}"))
        .hint("send multipart/form-data, with the file as the part 'upload'")
}

fn no_file() -> Error {
    Error::invalid("the upload contains no file").hint("send it as the part 'upload'")
}

impl<'a> Form<'a> {
    async fn new(call: &Call, body: &'a mut BodyDataStream) -> Result<Self> {
        let boundary =
            multer::parse_boundary(call.header("content-type").unwrap_or_default()).map_err(bad_form)?;
        // The parser may miss the first boundary if it is not in the first data that it reads.
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES
            && let Some(piece) = next_chunk(body).await?
        {
            head.extend_from_slice(&piece);
        }
        let held = Arc::new(AtomicUsize::new(0));
        let taken = held.clone();
        let pieces = pieces_of(body).and_then(move |piece| {
            let before = taken.fetch_add(piece.len(), Ordering::Relaxed);
            async move {
                // The parser keeps reading for as long as chunks are ready.
                tokio::task::yield_now().await;
                match before > MAX_BETWEEN_FILES {
                    true => {
                        Err(Error::invalid(format!("more than {MAX_BETWEEN_FILES} bytes belong to no file")))
                    }
                    false => Ok(piece),
                }
            }
        });
        let pieces = futures::stream::iter([Ok(Bytes::from(head))]).chain(pieces);
        Ok(Self { parts: multer::Multipart::new(pieces, boundary), held })
    }

    /// The name and the bytes of the next file.
    async fn next_file(&mut self) -> Result<Option<(String, Pieces<'a>)>> {
        let Some(part) = self.parts.next_field().await.map_err(bad_form)? else { return Ok(None) };
        let (name, held) = (part.file_name().unwrap_or_default().to_owned(), self.held.clone());
        Ok(Some((name, part.map_err(bad_form).inspect(move |_| held.store(0, Ordering::Relaxed)).boxed())))
    }
}

impl AppState {
    async fn put_all(&self, call: &Call, body: &mut BodyDataStream) -> ApiResult {
        // Old drivers use the fallback header names.
        let stage = call.header("x-databend-stage-name").or(call.header("stage_name"));
        let folder =
            call.header("x-databend-relative-path").or(call.header("relative_path")).unwrap_or_default();
        let stage = stage.ok_or_else(|| missing("X-DATABEND-STAGE-NAME"))?;
        let quoted = stage.strip_circumfix('"', '"');
        let stage = quoted.map_or_else(|| stage.to_lowercase(), str::to_owned);
        let (id, mut form, mut files) = (query_id(call)?, Form::new(call, body).await?, Vec::new());
        while let Some((name, pieces)) = form.next_file().await? {
            let path = format!("{}/{name}", folder.trim_end_matches('/')).trim_start_matches('/').to_owned();
            self.uploads.put(call, &stage, &path, IfExists::Replace, pieces).await?;
            files.push(path);
        }
        if files.is_empty() {
            return Err(no_file().into());
        }
        Ok(json_response(&json!({"id": id, "stage_name": stage, "state": "SUCCESS", "files": files})))
    }

    /// Keeps the file in the user stage while the statement runs.
    async fn load(&self, call: &Call, body: &mut BodyDataStream) -> ApiResult {
        let id = query_id(call)?;
        let sql = call.header("x-databend-sql").ok_or_else(|| missing("X-DATABEND-SQL"))?;
        let sent = call.header(QUERY_CONTEXT).map(sent_session).transpose()?;
        let session = Session::of(call, sent.unwrap_or_default(), &id)?;
        // The path is deterministic, because a retry must produce the same statement.
        let path =
            format!("{LOAD_FOLDER}{}", derived_id(Uuid::nil(), format!("{id} {sql}").as_bytes()).simple());
        let sql = with_sent_file(sql, &path)?;
        let mut form = Form::new(call, body).await?;
        let (_, pieces) = form.next_file().await?.ok_or_else(no_file)?;
        let (file, bytes) = self.uploads.put(call, "~", &path, IfExists::Replace, pieces).await?;
        let sql =
            form.next_file().await.and_then(|more| match more {
                None => Ok(sql),
                Some(_) => Err(Error::not_supported("several files in one streaming load")
                    .hint("send one request for each")),
            });
        let mut statement = Statement::new(self.engine.clone(), call, &id, session, sql).await;
        let never = CancellationToken::new();
        let loaded = statement.run(&never, &never).await.map(|execution| execution.affected.unwrap_or(0));
        if let Err(error) = file.store.delete(file.file()?).await {
            tracing::warn!(path, %error, "failed to delete the file of a streaming load from the user stage");
        }
        let session = statement.session_to_send(loaded.is_ok()).await;
        let header = session.map(|session| [(QUERY_CONTEXT, URL_SAFE.encode(session.to_string()))]);
        let response =
            loaded.map(|rows| json_response(&json!({"id": id, "stats": {"rows": rows, "bytes": bytes}})));
        Ok((header, response.map_err(ApiError::from)).into_response())
    }
}

fn missing(header: &str) -> Error {
    Error::invalid(format!("the request needs the header {header}"))
}

/// Parses JSON, either plain or base64-encoded.
fn sent_session(header: &str) -> Result<SentSession> {
    serde_json::from_slice(&URL_SAFE.decode(header).unwrap_or_else(|_| header.into())).map_err(|e| {
        Error::invalid(format!("the header X-DATABEND-QUERY-CONTEXT does not contain a valid session: {e}"))
    })
}

pub(super) async fn upload_to_stage(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    body: Body,
) -> ApiResult {
    let mut body = body.into_data_stream();
    let response = app.put_all(&call, &mut body).await;
    discard(&mut body).await;
    response
}

pub(super) async fn streaming_load(
    State(app): State<Arc<AppState>>,
    Extension(call): Extension<Call>,
    body: Body,
) -> ApiResult {
    // Run as a task, so that the file is removed even if the client disconnects.
    let loading = call.clone().spawn(async move {
        let mut body = body.into_data_stream();
        let response = app.load(&call, &mut body).await;
        discard(&mut body).await;
        response
    });
    loading.await.map_err(task_failed)?
}

pub(super) async fn upload_by_link(State(app): State<Arc<AppState>>, uri: Uri, body: Body) -> ApiResult {
    let mut body = body.into_data_stream();
    let written = match app.engine.follow_link(uri.query().unwrap_or_default(), true).await {
        Ok((target, entry)) => entry.end(app.uploads.write(None, &target, pieces_of(&mut body)).await),
        Err(error) => Err(error),
    };
    discard(&mut body).await;
    Ok(json_response(&json!({"bytes": written?})))
}

pub(super) async fn download_by_link(State(app): State<Arc<AppState>>, uri: Uri) -> ApiResult {
    let (source, entry) = app.engine.follow_link(uri.query().unwrap_or_default(), false).await?;
    let opened = async {
        let found = source.store.head(source.file()?).await?;
        Ok((source.store.open(&found.path, &found.version).await?, found.version.size))
    };
    let (file, size) = entry.end(opened.await)?;
    let transfer = app.uploads.transfers.begin(None).await;
    let pieces = file.chunks(0..size, ReadAhead::default()).inspect(move |_| {
        let _held_until_the_end = &transfer;
    });
    // A browser must download the file, and never render it as a page of this host.
    let headers = [("content-type", "application/octet-stream"), ("content-disposition", "attachment")];
    Ok((headers, [("content-length", size)], Body::from_stream(pieces)).into_response())
}
