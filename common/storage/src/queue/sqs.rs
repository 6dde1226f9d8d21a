//! Amazon SQS, through its JSON protocol.

use std::time::Duration;

use http::StatusCode;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::{Value, json};
use stevedore_types::Result;
use url::Position;

use super::{Message, Receipt, Transport};
use crate::service::{Class, Service, ServiceError};

pub(super) const MAX_MESSAGES: usize = 10;
const MAX_WAIT_SECONDS: u64 = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Received {
    messages: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(default)]
    body: String,
    receipt_handle: String,
}

fn request(queue: &Transport, action: &str) -> http::request::Builder {
    http::Request::post(format!("{}/", &queue.url[..Position::BeforePath]))
        .header(CONTENT_TYPE, "application/x-amz-json-1.0")
        .header("x-amz-target", format!("AmazonSQS.{action}"))
}

pub(super) async fn receive(queue: &Transport, long_poll: bool) -> Result<Vec<Message>> {
    // With 0, SQS would ask only some of its servers.
    let wait = if long_poll { MAX_WAIT_SECONDS } else { 1 };
    let body = json!({ "QueueUrl": queue.url.as_str(), "MaxNumberOfMessages": MAX_MESSAGES, "WaitTimeSeconds": wait });
    let Received { messages } =
        queue.send_json(request(queue, "ReceiveMessage"), &body, Duration::from_secs(wait)).await?;
    let message = |entry: Entry| Message { body: entry.body, receipt: Receipt(entry.receipt_handle) };
    Ok(messages.into_iter().flatten().map(message).collect())
}

pub(super) async fn delete(queue: &Transport, receipts: &[Receipt]) -> Result<()> {
    let entry =
        |(id, receipt): (usize, &Receipt)| json!({ "Id": id.to_string(), "ReceiptHandle": receipt.0 });
    let entries: Value = receipts.iter().enumerate().map(entry).collect();
    let body = json!({ "QueueUrl": queue.url.as_str(), "Entries": entries });
    let Some(response) = queue.delete(request(queue, "DeleteMessageBatch"), body.to_string()).await? else {
        return Ok(());
    };
    let response: Value = serde_json::from_str(&response).map_err(|_| queue.invalid_response())?;
    let error_of =
        |entry: &Value| ServiceError::of_body(Service::Queue, StatusCode::BAD_REQUEST, &entry.to_string());
    let mut errors = response["Failed"].as_array().into_iter().flatten().map(error_of);
    // Otherwise the message is delivered again, and that delivery deletes it.
    match errors.find(|error| error.class != Class::StaleReceipt && !error.class.is_transient()) {
        Some(error) => Err(queue.failed(&format!("did not delete a message ({})", error.code))),
        None => Ok(()),
    }
}
