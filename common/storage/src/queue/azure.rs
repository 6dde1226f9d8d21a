//! Azure Queue Storage. It has no long polling, and deletes one message per request.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::unescape;
use stevedore_types::Result;

use super::{Message, Receipt, Transport};
use crate::xml::xml_text;

const MAX_MESSAGES: usize = 32;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

pub(super) async fn receive(queue: &Transport) -> Result<Vec<Message>> {
    let request = http::Request::get(format!("{}/messages?numofmessages={MAX_MESSAGES}", queue.url));
    let response = queue.send(request, String::new(), Duration::ZERO).await?;
    let list = response.split_once("<QueueMessagesList").map(|(_, list)| list);
    let messages = list.and_then(|list| list.split("<QueueMessage>").skip(1).map(message).collect());
    messages.ok_or_else(|| queue.invalid_response())
}

fn message(xml: &str) -> Option<Message> {
    let text = |name| unescape(xml_text(xml, name)?).ok();
    let encoded = |name| text(name).map(|text| utf8_percent_encode(&text, ENCODED).to_string());
    Some(Message {
        body: text("MessageText").unwrap_or_default().into_owned(),
        receipt: Receipt(format!("{}?popreceipt={}", encoded("MessageId")?, encoded("PopReceipt")?)),
    })
}

pub(super) async fn delete(queue: &Transport, receipt: &Receipt) -> Result<()> {
    let request = http::Request::delete(format!("{}/messages/{}", queue.url, receipt.0));
    queue.delete(request, String::new()).await.map(drop)
}
