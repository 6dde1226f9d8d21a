#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use http::StatusCode;
use parking_lot::Mutex;

use super::*;

/// Deletes a message from a queue that gives these responses, all of which must be requested.
async fn delete(kind: QueueKind, responses: &[(u16, &'static str)]) -> Result<()> {
    let left = Arc::new(Mutex::new(responses.to_vec()));
    let responses = Arc::clone(&left);
    let respond = move || {
        let (status, body) = responses.lock().remove(0);
        std::future::ready((StatusCode::from_u16(status).unwrap(), body))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    let path = if kind == QueueKind::PubSub { "v1/projects/p/subscriptions/s" } else { "account/queue" };
    let url = format!("{endpoint}/{path}");
    let params = [("endpoint_url".into(), endpoint), ("account_name".into(), "account".into())].into();
    let policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
    let deleted =
        Queue::new(kind, &url, params, BTreeMap::new(), policy)?.delete(&[Receipt("r".into())]).await;
    assert!(left.lock().is_empty());
    deleted
}

#[tokio::test]
async fn throttling_and_stale_receipts_are_not_failures() {
    for (kind, throttled, stale) in [
        (
            QueueKind::Sqs,
            (403, r#"{"__type": "com.amazonaws.sqs#RequestThrottled"}"#),
            (200, r#"{"Failed": [{"Code": "ReceiptHandleIsInvalid"}]}"#),
        ),
        (QueueKind::AzureQueue, (503, "<Code>ServerBusy</Code>"), (400, "<Code>PopReceiptMismatch</Code>")),
        (
            QueueKind::PubSub,
            (429, ""),
            (400, r#"{"error": {"message": "You have passed an invalid ack ID"}}"#),
        ),
    ] {
        delete(kind, &[throttled, stale]).await.unwrap();
        let error = delete(kind, &[(400, r#"{"message": "another reason"}"#)]).await.unwrap_err();
        assert!(error.to_string().contains("status 400, another reason"), "{error}");
    }
}
