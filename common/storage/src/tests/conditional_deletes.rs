//! Deleting one version of an object while the next one arrives.

use axum::http::Method;
use parking_lot::Mutex;

use super::*;

/// Handles a DELETE: takes the object's generation (0 if it is missing) and the one in the precondition, and returns the status.
type Delete = fn(&mut u32, Option<u32>) -> u16;

fn honor(current: &mut u32, condition: Option<u32>) -> u16 {
    if condition.is_some_and(|expected| expected != *current) {
        return 412;
    }
    *current = 0;
    204
}

pub(super) fn store_at(scheme: &str, address: SocketAddr) -> Store {
    let policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
    let mut spec = StorageSpec::new(Location::parse(&format!("{scheme}://bucket/")).unwrap(), policy);
    spec.params.insert("endpoint_url".into(), format!("http://{address}"));
    spec.params.extend(match scheme {
        "s3" => Some(("region".into(), "us-east-1".into())),
        "azblob" => Some(("account_name".into(), "account".into())),
        _ => None,
    });
    Store::build(&spec).unwrap()
}

/// Deletes generation 1, and returns the generation that remains.
async fn remaining(scheme: &'static str, delete: Delete) -> u32 {
    let object = Arc::new(Mutex::new(1));
    let served = Arc::clone(&object);
    let respond = move |method: Method, headers: HeaderMap| {
        let mut generation = served.lock();
        let condition = headers.get(if scheme == "gcs" { "x-goog-if-generation-match" } else { "if-match" });
        let condition = condition.map(|value| value.to_str().unwrap().trim_matches('"').parse().unwrap());
        let response = match method {
            Method::DELETE => Response::builder().status(delete(&mut generation, condition)),
            _ if *generation == 0 => Response::builder().status(404),
            _ => Response::builder()
                .header(header::ETAG, format!("\"{generation}\""))
                .header("x-goog-generation", *generation)
                .header(header::LAST_MODIFIED, "Wed, 01 May 2024 10:00:00 GMT")
                .header(header::CONTENT_LENGTH, 1),
        };
        std::future::ready(response.body(Body::empty()).unwrap())
    };
    let store = store_at(scheme, serve(Router::new().fallback(any(respond))).await);
    let loaded = store.head("a.csv").await.unwrap().version;
    assert!(store.delete_if_unchanged("a.csv", &loaded).await.unwrap());
    *object.lock()
}

#[tokio::test]
async fn a_version_that_arrives_just_before_the_request_is_kept() {
    let replaced: Delete = |current, condition| {
        *current = 2;
        honor(current, condition)
    };
    for scheme in ["s3", "azblob", "gcs"] {
        assert_eq!((remaining(scheme, honor).await, remaining(scheme, replaced).await), (0, 2), "{scheme}");
    }
}

#[tokio::test]
async fn a_store_that_refuses_the_condition_gets_a_plain_request() {
    fn refuse<const STATUS: u16>(current: &mut u32, condition: Option<u32>) -> u16 {
        if condition.is_some() { STATUS } else { honor(current, None) }
    }
    for delete in [refuse::<400>, refuse::<412>, refuse::<501>] {
        assert_eq!(remaining("s3", delete).await, 0);
    }
}

#[tokio::test]
async fn a_retry_keeps_the_next_version_even_if_the_store_ignores_conditions() {
    let lose_response: Delete = |current, _| match std::mem::replace(current, 2) {
        1 => 500,
        _ => honor(current, None),
    };
    assert_eq!(remaining("s3", lose_response).await, 2);
}
