//! Extracts the created objects from a message. The format is detected from the content, whatever channel it came through.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::intake::{ObjectEvent, azure_account};

/// How much of an unreadable message is kept.
const EXCERPT_BYTES: usize = 200;

#[derive(Debug, PartialEq, Eq)]
pub enum Parsed {
    /// Never empty.
    Created(Vec<ObjectEvent>),
    /// With the bucket.
    Test(String),
    /// With the type of the event.
    Ignored(String),
    /// With the start of the message.
    Unreadable(String),
}

pub fn parse(body: &[u8]) -> Parsed {
    let decoded = BASE64.decode(body.trim_ascii());
    let json = serde_json::from_slice(decoded.as_deref().unwrap_or(body)).ok();
    json.as_ref().and_then(unwrap_envelope).unwrap_or_else(|| {
        Parsed::Unreadable(String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES)]).into_owned())
    })
}

fn unwrap_envelope(json: &Value) -> Option<Parsed> {
    match (json, json["Type"].as_str()) {
        (Value::Array(events), _) => combine(events.iter().map(event)),
        (_, Some("Notification")) => event(&serde_json::from_str(json["Message"].as_str()?).ok()?),
        (_, Some(kind @ ("SubscriptionConfirmation" | "UnsubscribeConfirmation"))) => ignored(kind),
        // A push subscription of Pub/Sub.
        _ if json["message"]["attributes"].is_object() => event(&json["message"]),
        _ => event(json),
    }
}

/// `None` means unreadable, here and below.
fn event(json: &Value) -> Option<Parsed> {
    if let Some(records) = json["Records"].as_array() {
        combine(records.iter().map(s3_record))
    } else if json["Event"] == "s3:TestEvent" {
        Some(Parsed::Test(json["Bucket"].as_str().unwrap_or_default().to_owned()))
    } else if let Some(kind) = json["detail-type"].as_str() {
        event_bridge(kind, &json["detail"])
    } else if let Some(kind) = json["event_type"].as_str() {
        seaweedfs(kind, json)
    } else if let Some(kind) = json["attributes"]["eventType"].as_str() {
        google(kind, &json["attributes"])
    } else if let Some(kind) = json["action"].as_str() {
        r2(kind, json)
    } else {
        let cloud_event = json.get("specversion").and(json["type"].as_str());
        event_grid(json["eventType"].as_str().or(cloud_event)?, json)
    }
}

/// A bad event does not hide the objects of the others.
fn combine(events: impl Iterator<Item = Option<Parsed>>) -> Option<Parsed> {
    let (mut objects, mut otherwise) = (Vec::new(), ignored("no events"));
    for event in events {
        match event {
            Some(Parsed::Created(more)) => objects.extend(more),
            other => otherwise = otherwise.and(other),
        }
    }
    if objects.is_empty() { otherwise } else { Some(Parsed::Created(objects)) }
}

fn ignored(kind: &str) -> Option<Parsed> {
    Some(Parsed::Ignored(kind.to_owned()))
}

#[derive(Clone, Copy)]
enum KeyEncoding {
    Raw,
    Form,
    /// The sender does not document it, so both readings are tried.
    Unknown,
}

fn created(bucket: &str, key: &str, encoding: KeyEncoding) -> Option<Parsed> {
    let decoded = || percent_decode_str(&key.replace('+', " ")).decode_utf8().ok().map(String::from);
    let mut keys = match encoding {
        KeyEncoding::Raw => vec![key.to_owned()],
        KeyEncoding::Form => vec![decoded()?],
        KeyEncoding::Unknown => std::iter::once(key.to_owned()).chain(decoded()).collect(),
    };
    keys.dedup();
    keys.retain(|key| !key.ends_with('/'));
    if keys.is_empty() {
        return ignored("directory");
    }
    let is_complete = !bucket.is_empty() && !key.is_empty();
    is_complete.then(|| {
        Parsed::Created(vec![ObjectEvent {
            bucket: bucket.to_owned(),
            keys,
            is_unfinished: false,
            account: None,
        }])
    })
}

fn s3_object(json: &Value, encoding: KeyEncoding) -> Option<Parsed> {
    created(json["bucket"]["name"].as_str()?, json["object"]["key"].as_str()?, encoding)
}

fn s3_record(record: &Value) -> Option<Parsed> {
    let kind = record["eventName"].as_str()?;
    if !kind.trim_start_matches("s3:").starts_with("ObjectCreated:") {
        return ignored(kind);
    }
    let is_encoded = matches!(record["eventSource"].as_str(), Some("aws:s3" | "minio:s3" | "rustfs:s3"));
    s3_object(&record["s3"], if is_encoded { KeyEncoding::Form } else { KeyEncoding::Unknown })
}

fn event_bridge(kind: &str, detail: &Value) -> Option<Parsed> {
    if kind == "Object Created" { s3_object(detail, KeyEncoding::Unknown) } else { ignored(kind) }
}

fn r2(kind: &str, json: &Value) -> Option<Parsed> {
    let (bucket, key) = (json["bucket"].as_str()?, json["object"]["key"].as_str()?);
    match kind {
        "PutObject" | "CopyObject" | "CompleteMultipartUpload" => created(bucket, key, KeyEncoding::Unknown),
        _ => ignored(kind),
    }
}

fn google(kind: &str, attributes: &Value) -> Option<Parsed> {
    if kind != "OBJECT_FINALIZE" {
        return ignored(kind);
    }
    created(attributes["bucketId"].as_str()?, attributes["objectId"].as_str()?, KeyEncoding::Raw)
}

fn seaweedfs(kind: &str, json: &Value) -> Option<Parsed> {
    let (message, entry) = (&json["message"], &json["message"]["new_entry"]);
    let path = match kind {
        _ if entry["is_directory"] == true => return ignored("directory"),
        "create" | "update" => json["key"].as_str()?.to_owned(),
        "rename" => format!("{}/{}", message["new_parent_path"].as_str()?, entry["name"].as_str()?),
        _ => return ignored(kind),
    };
    match path.strip_prefix("/buckets/").and_then(|path| path.split_once('/')) {
        Some((_, key)) if key.starts_with(".uploads/") => ignored("part of a multipart upload"),
        // A versioned bucket stores each object as a directory of versions.
        Some((bucket, key)) if let Some((key, _)) = key.rsplit_once(".versions/v_") => {
            created(bucket, key, KeyEncoding::Raw)
        }
        Some((bucket, key)) => created(bucket, key, KeyEncoding::Raw),
        None => ignored("file outside of /buckets"),
    }
}

fn event_grid(kind: &str, json: &Value) -> Option<Parsed> {
    if !matches!(kind, "Microsoft.Storage.BlobCreated" | "Microsoft.Storage.BlobRenamed") {
        return ignored(kind);
    }
    let data = &json["data"];
    // No event tells when an append blob is complete, so it is left to the listings.
    if data["blobType"] == "AppendBlob" && data["contentLength"] == 0 {
        return ignored("empty append blob");
    }
    let (container, path) = json["subject"].as_str()?.split_once("/containers/")?.1.split_once('/')?;
    let mut parsed = created(container, path.strip_prefix("blobs/")?, KeyEncoding::Raw)?;
    if let Parsed::Created(objects) = &mut parsed {
        // `FlushWithClose` or `SftpCommit` follows these (Event Grid, "Blob Storage event schema").
        objects[0].is_unfinished =
            matches!(data["api"].as_str(), Some("CreateFile" | "SftpCreate" | "SftpWrite"));
        objects[0].account = data["url"].as_str().or(data["destinationUrl"].as_str()).and_then(azure_account);
    }
    Some(parsed)
}

#[cfg(test)]
mod tests;
