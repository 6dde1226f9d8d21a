//! Moving one version of an object, in stores whose copies are not conditional or not reliable.

use axum::http::{Method, Uri};
use parking_lot::Mutex;

use super::conditional_deletes::store_at;
use super::*;

type Objects = BTreeMap<String, &'static str>;
/// Handles a copy of `a.csv` to `b.csv`: takes the objects and whether the request has conditions, and returns the status.
type CopyHandler = fn(&mut Objects, bool) -> u16;

fn ignore_conditions(objects: &mut Objects, _: bool) -> u16 {
    objects.insert("b.csv".into(), objects["a.csv"]);
    200
}

/// Moves `a.csv`, and returns the result with the objects that remain.
async fn moved(scheme: &str, copy: CopyHandler) -> (Option<bool>, String) {
    let objects = Arc::new(Mutex::new(Objects::from([("a.csv".into(), "old")])));
    let served = Arc::clone(&objects);
    let respond = move |method: Method, uri: Uri, headers: HeaderMap| {
        let mut objects = served.lock();
        // The client for GCS encodes dots.
        let path = uri.path().replace("%2E", ".");
        let name = path.rsplit('/').next().unwrap();
        let mut response = Response::builder().header(header::LAST_MODIFIED, "Wed, 01 May 2024 10:00:00 GMT");
        let mut body = "";
        if method == Method::PUT {
            let is_conditional = headers.keys().any(|header| header.as_str().contains("source-if-"));
            response = response.status(copy(&mut objects, is_conditional));
            body = "<CopyObjectResult></CopyObjectResult>";
        } else if method == Method::DELETE {
            objects.remove(name);
        } else if let Some(content) = objects.get(name) {
            response = response
                .header(header::ETAG, format!("\"{:0>32}\"", hex::encode(content)))
                .header("x-goog-generation", hex::encode(content))
                .header(header::CONTENT_LENGTH, content.len());
            if method == Method::GET {
                let range = format!("bytes 0-{}/{}", content.len() - 1, content.len());
                (response, body) = (response.status(206).header(header::CONTENT_RANGE, range), *content);
            }
        } else {
            response = response.status(404);
        }
        std::future::ready(response.body(Body::from(body)).unwrap())
    };
    let store = store_at(scheme, serve(Router::new().fallback(any(respond))).await);
    let result = store.move_if_unchanged(&store.head("a.csv").await.unwrap(), "b.csv").await;
    let remaining: Vec<_> =
        objects.lock().iter().map(|(name, content)| format!("{name} {content}")).collect();
    (result.ok(), remaining.join(", "))
}

#[tokio::test]
async fn each_cloud_is_asked_for_the_loaded_version() {
    let require_conditions: CopyHandler = |objects, is_conditional| match is_conditional {
        true => ignore_conditions(objects, true),
        false => 403,
    };
    for scheme in ["s3", "azblob", "gcs"] {
        assert_eq!(moved(scheme, require_conditions).await, (Some(true), "b.csv old".into()), "{scheme}");
    }
}

#[tokio::test]
async fn a_store_that_refuses_the_conditions_gets_a_plain_request() {
    fn refuse<const STATUS: u16>(objects: &mut Objects, is_conditional: bool) -> u16 {
        if is_conditional { STATUS } else { ignore_conditions(objects, false) }
    }
    for copy in [refuse::<400>, refuse::<412>, refuse::<501>] {
        assert_eq!(moved("s3", copy).await, (Some(true), "b.csv old".into()));
    }
}

#[tokio::test]
async fn the_copy_of_a_later_version_is_removed() {
    let replace_first: CopyHandler = |objects, _| {
        objects.insert("a.csv".into(), "new");
        ignore_conditions(objects, true)
    };
    assert_eq!(moved("s3", replace_first).await, (Some(false), "a.csv new".into()));
}

#[tokio::test]
async fn a_file_is_kept_if_its_copy_is_missing_or_incomplete() {
    let truncate: CopyHandler = |objects, _| {
        objects.insert("b.csv".into(), "o");
        200
    };
    for copy in [truncate, |_, _| 200] {
        assert_eq!(moved("s3", copy).await, (None, "a.csv old".into()));
    }
}
