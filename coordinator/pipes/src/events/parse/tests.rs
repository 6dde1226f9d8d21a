use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;

const KEY: &str = "in/day=1/a b+c%41.csv";

fn parsed(json: &Value) -> Parsed {
    parse(json.to_string().as_bytes())
}

fn object(keys: &[&str]) -> Parsed {
    Parsed::Created(vec![ObjectEvent {
        bucket: "lake".into(),
        keys: keys.iter().map(|key| (*key).into()).collect(),
        is_unfinished: false,
        account: None,
    }])
}

fn form_encoded(key: &str) -> String {
    url::form_urlencoded::byte_serialize(key.as_bytes()).collect()
}

fn records(source: &str, kind: &str, key: &str) -> Value {
    let s3 = json!({"bucket": {"name": "lake"}, "object": {"key": key, "size": "4"}});
    json!({"Records": [{"eventSource": source, "eventName": kind, "s3": s3}]})
}

fn put(key: &str) -> Value {
    records("aws:s3", "ObjectCreated:Put", key)
}

fn sns(message: &Value) -> Value {
    json!({"Type": "Notification", "TopicArn": "arn", "Message": message.to_string()})
}

fn bridge(kind: &str, key: &str) -> Value {
    json!({"detail-type": kind, "detail": {"bucket": {"name": "lake"}, "object": {"key": key}}})
}

fn weed(kind: &str, key: &str, is_directory: bool) -> Value {
    let message = json!({"new_entry": {"name": "b", "is_directory": is_directory}, "new_parent_path": "/buckets/lake/in"});
    json!({"event_type": kind, "key": format!("/buckets/lake/{key}"), "message": message})
}

fn subject(key: &str) -> String {
    format!("/blobServices/default/containers/lake/blobs/{key}")
}

fn grid(kind: &str, api: &str, key: &str) -> Value {
    json!({"eventType": format!("Microsoft.Storage.{kind}"), "subject": subject(key), "data": {"api": api}})
}

fn pubsub(kind: &str, key: &str) -> Value {
    json!({"data": "e30=", "attributes": {"eventType": kind, "bucketId": "lake", "objectId": key}})
}

/// The formats whose keys have one reading.
fn creations(key: &str) -> Vec<Value> {
    let encoded = form_encoded(key);
    vec![
        put(&encoded),
        sns(&put(&encoded)),
        records("minio:s3", "s3:ObjectCreated:CompleteMultipartUpload", &encoded),
        records("rustfs:s3", "s3:ObjectCreated:Copy", &encoded),
        weed("create", key, false),
        weed("update", key, false),
        weed("create", &format!("{key}.versions/v_67"), false),
        grid("BlobCreated", "PutBlockList", key),
        grid("BlobRenamed", "RenameFile", key),
        json!([grid("BlobDeleted", "DeleteFile", key), 7, grid("BlobCreated", "FlushWithClose", key)]),
        json!({"specversion": "1.0", "type": "Microsoft.Storage.BlobCreated", "subject": subject(key)}),
        pubsub("OBJECT_FINALIZE", key),
        json!({"message": pubsub("OBJECT_FINALIZE", key), "subscription": "s"}),
    ]
}

#[test]
fn an_undocumented_encoding_gives_both_readings() {
    let encoded = form_encoded(KEY);
    for readings in [&[KEY, "in/day=1/a b cA.csv"][..], &[&encoded, KEY], &["a.csv"], &["%ff.csv"]] {
        let key = readings[0];
        let r2 = json!({"action": "PutObject", "bucket": "lake", "object": {"key": key}});
        for event in [bridge("Object Created", key), records("ceph:s3", "ObjectCreated:Put", key), r2] {
            assert_eq!(parsed(&event), object(readings), "{event}");
        }
    }
}

#[test]
fn a_rename_announces_the_new_name() {
    assert_eq!(parsed(&weed("rename", "tmp/a", false)), object(&["in/b"]));
}

#[test]
fn test_events_are_recognized() {
    let test = json!({"Service": "Amazon S3", "Event": "s3:TestEvent", "Bucket": "lake"});
    for event in [sns(&test), test] {
        assert_eq!(parsed(&event), Parsed::Test("lake".into()));
    }
}

#[test]
fn events_without_a_new_file_are_ignored() {
    for event in [
        records("aws:s3", "ObjectRemoved:Delete", "a"),
        put("in%2F"),
        json!({"Records": []}),
        json!({"Type": "SubscriptionConfirmation"}),
        bridge("Object Tags Added", "a"),
        weed("delete", "a", false),
        weed("create", "in", true),
        weed("create", ".uploads/1/0001.part", false),
        grid("BlobDeleted", "DeleteBlob", "a"),
        grid("DirectoryRenamed", "RenameDirectory", "a"),
        pubsub("OBJECT_ARCHIVE", "a"),
    ] {
        assert!(matches!(parsed(&event), Parsed::Ignored(_)), "{event}");
    }
}

#[test]
fn azure_announces_uploads_before_they_end() {
    let is_unfinished = |api| matches!(parsed(&grid("BlobCreated", api, "a")), Parsed::Created(objects) if objects[0].is_unfinished);
    assert_eq!(["CreateFile", "SftpCreate", "SftpWrite"].map(is_unfinished), [true; 3]);
    assert_eq!(["FlushWithClose", "SftpCommit", "PutBlob"].map(is_unfinished), [false; 3]);
}

#[test]
fn malformed_messages_are_unreadable() {
    let events =
        [put(""), put("%ff"), sns(&json!("text")), json!({"Records": [1]}), json!({"type": "order"})];
    let texts = [String::new(), "null".into(), "{\"Records\":".into(), "[".repeat(100_000)];
    for text in events.iter().map(Value::to_string).chain(texts) {
        assert_eq!(parse(text.as_bytes()), Parsed::Unreadable(format!("{text:.200}")));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_format_preserves_the_key(key in "([+%= &?#/]|%2F|/blobs/|/containers/|\\PC){0,12}x") {
        for event in creations(&key) {
            prop_assert_eq!(parsed(&event), object(&[&key]), "{}", event);
            prop_assert_eq!(parse(BASE64.encode(event.to_string()).as_bytes()), object(&[&key]));
        }
    }

    #[test]
    fn damaged_messages_never_panic(
        start: Index,
        length in 0..30_usize,
        patch in select(vec![&b""[..], b"%", b"/", b"\xff", b"\\u0000", b"\\ud800", b"\":null,\"", b"\":[],\"", b"\",\"\":\""]),
    ) {
        for event in creations(KEY).into_iter().chain([bridge("Object Created", KEY)]) {
            let mut bytes = event.to_string().into_bytes();
            let start = start.index(bytes.len());
            bytes.splice(start..bytes.len().min(start + length), patch.iter().copied());
            if let Parsed::Created(objects) = parse(&bytes) {
                prop_assert!(objects.iter().all(|object| !object.bucket.is_empty() && !object.keys[0].is_empty()));
            }
        }
    }
}

#[test]
fn an_event_of_azure_names_its_account() {
    for (url, expected) in [
        ("https://eu1.blob.core.windows.net/lake/a.csv", Some("eu1")),
        ("https://eu1.dfs.core.windows.net/lake/a.csv", Some("eu1")),
        ("http://127.0.0.1:10000/eu1/lake/a.csv", None),
    ] {
        let mut event = grid("BlobCreated", "PutBlob", "a.csv");
        event["data"]["url"] = json!(url);
        let Parsed::Created(objects) = parsed(&event) else { panic!("{event}") };
        assert_eq!(objects[0].account.as_deref(), expected, "{url}");
    }
}
