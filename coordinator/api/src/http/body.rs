//! Reads request bodies with size and time limits, and writes JSON responses.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stevedore_types::{Error, Result};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{HttpError, task_failed};

pub(crate) const JSON: &str = "application/json";
/// A client that sends no body data for this long is disconnected.
const MAX_SILENCE: Duration = Duration::from_secs(60);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn json_response(value: &Value) -> Response {
    ([("content-type", JSON)], value.to_string()).into_response()
}

pub(crate) async fn next_chunk(body: &mut BodyDataStream) -> Result<Option<Bytes>> {
    let piece = timeout(MAX_SILENCE, body.next()).await.map_err(|_| {
        Error::invalid(format!("no data of the request body was received for {} s", MAX_SILENCE.as_secs()))
    })?;
    piece.transpose().map_err(|e| Error::invalid(format!("the request body is incomplete: {e}")))
}

/// Reads and discards the body for a while. Otherwise a client that is still sending would see a broken connection instead of
/// the response.
pub(crate) async fn discard(body: &mut BodyDataStream) {
    let _ = timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = body.next().await {} }).await;
}

pub(crate) async fn read_bytes(body: Body, max_bytes: usize) -> Result<Vec<u8>, HttpError> {
    let (mut body, mut bytes) = (body.into_data_stream(), Vec::new());
    while let Some(piece) = next_chunk(&mut body).await? {
        if bytes.len() + piece.len() > max_bytes {
            drop(bytes);
            discard(&mut body).await;
            let error = Error::exhausted(format!("the request is larger than {max_bytes} bytes"))
                .hint("send many rows as a file: stream_load, load_file or COPY INTO");
            return Err(HttpError { status: StatusCode::PAYLOAD_TOO_LARGE, error });
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

/// Parses a request's JSON. An empty body counts as `{}`.
pub(crate) async fn read_json<T: DeserializeOwned + Send + 'static>(
    body: Body,
    max_bytes: usize,
) -> Result<T, HttpError> {
    parse_json(read_bytes(body, max_bytes).await?).await
}

pub(crate) async fn parse_json<T: DeserializeOwned + Send + 'static>(bytes: Vec<u8>) -> Result<T, HttpError> {
    let parsed =
        spawn_blocking(move || serde_json::from_slice(if bytes.is_empty() { b"{}" } else { &bytes }));
    let parsed = parsed.await.map_err(task_failed)?;
    Ok(parsed.map_err(|e| Error::invalid(format!("the JSON of the request cannot be read: {e}")))?)
}
