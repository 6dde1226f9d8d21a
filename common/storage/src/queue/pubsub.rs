//! Google Cloud Pub/Sub, through its REST API.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use stevedore_types::Result;

use super::{Message, Receipt, Transport};

pub(super) const MAX_MESSAGES: usize = 100;
/// The service decides how long it holds a pull.
const MAX_WAIT: Duration = Duration::from_secs(110);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Pulled {
    #[serde(default)]
    received_messages: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    ack_id: String,
    message: Box<RawValue>,
}

fn request(queue: &Transport, method: &str) -> http::request::Builder {
    http::Request::post(format!("{}:{method}", queue.url)).header(CONTENT_TYPE, "application/json")
}

/// A body is the whole Pub/Sub message as JSON, because the event is in its attributes.
pub(super) async fn receive(queue: &Transport, long_poll: bool) -> Result<Vec<Message>> {
    let body = json!({ "maxMessages": MAX_MESSAGES, "returnImmediately": !long_poll });
    let wait = if long_poll { MAX_WAIT } else { Duration::ZERO };
    let pulled: Pulled = queue.send_json(request(queue, "pull"), &body, wait).await?;
    let message =
        |entry: Entry| Message { body: entry.message.get().to_owned(), receipt: Receipt(entry.ack_id) };
    Ok(pulled.received_messages.into_iter().map(message).collect())
}

pub(super) async fn delete(queue: &Transport, receipts: &[Receipt]) -> Result<()> {
    let ids: Vec<&String> = receipts.iter().map(|receipt| &receipt.0).collect();
    queue.delete(request(queue, "acknowledge"), json!({ "ackIds": ids }).to_string()).await.map(drop)
}
