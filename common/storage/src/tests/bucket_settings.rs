//! Tests the regions, policies and encodings with which real buckets are set up. The server checks every signature.

use axum::extract::Request;
use axum::middleware::{self, Next};
use object_store::PutMultipartOptions;

use super::*;

/// A bucket with the file `in/a.csv`, behind a rule that may answer a request first.
struct RuledBucket {
    address: SocketAddr,
    requests: Arc<AtomicUsize>,
    _directory: tempfile::TempDir,
}

impl RuledBucket {
    async fn start(rule: impl Fn(&Request) -> Option<Response> + Clone + Send + Sync + 'static) -> Self {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), "bucket/in/a.csv", "1\n");
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        let layer = middleware::from_fn(move |request: Request, next: Next| {
            counter.fetch_add(1, Ordering::SeqCst);
            let answer = rule(&request);
            async move {
                match answer {
                    Some(answer) => answer,
                    None => next.run(request).await,
                }
            }
        });
        let address = serve(s3_app(directory.path(), None).layer(layer)).await;
        Self { address, requests, _directory: directory }
    }

    fn store(&self, options: &[(&str, &str)]) -> Store {
        let mut spec = s3_spec(self.address, "s3://bucket/", SECRET);
        spec.params.insert("region".into(), "us-west-2".into());
        spec.params.extend(options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        Store::build(&spec).unwrap()
    }

    /// Since the last call.
    fn requests(&self) -> usize {
        self.requests.swap(0, Ordering::SeqCst)
    }
}

fn refusal(status: u16, code: &str) -> Response {
    Response::builder()
        .status(status)
        .body(Body::from(format!("<Error><Code>{code}</Code></Error>")))
        .unwrap()
}

fn header_of<'a>(request: &'a Request, name: &str) -> &'a str {
    request.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

fn in_stockholm(mut response: Response) -> Response {
    response.headers_mut().insert("x-amz-bucket-region", "eu-north-1".parse().unwrap());
    response
}

#[tokio::test]
async fn a_bucket_in_another_region_costs_one_more_request() {
    for (status, code) in [(301, "PermanentRedirect"), (400, "AuthorizationHeaderMalformed")] {
        let bucket = RuledBucket::start(move |request| {
            let is_misdirected = !header_of(request, "authorization").contains("/eu-north-1/");
            is_misdirected.then(|| in_stockholm(refusal(status, code)))
        })
        .await;
        let store = bucket.store(&[]);
        store.put("in/b.csv", Bytes::from("2\n")).await.unwrap();
        assert_eq!(names(&store, "in/", ListOptions::default()).await.unwrap(), ["in/a.csv", "in/b.csv"]);
        store.delete("in/b.csv").await.unwrap();
        assert_eq!(bucket.requests(), 4, "{code}");
    }
}

#[tokio::test]
async fn an_endpoint_of_another_region_is_refused_with_the_region_of_the_bucket() {
    let bucket = RuledBucket::start(|_| Some(in_stockholm(refusal(301, "PermanentRedirect")))).await;
    let error = bucket.store(&[]).head("in/a.csv").await.unwrap_err();
    assert!(error.to_string().contains("is in region 'eu-north-1'") && !error.is_retryable(), "{error}");
}

#[tokio::test]
async fn only_the_full_name_of_an_object_needs_no_permission_to_list() {
    let bucket = RuledBucket::start(|request| {
        request
            .uri()
            .query()
            .is_some_and(|query| query.contains("list-type"))
            .then(|| refusal(403, "AccessDenied"))
    })
    .await;
    let store = bucket.store(&[]);
    for options in [ListOptions::default(), pattern("")] {
        assert_eq!(names(&store, "in/a.csv", options).await.unwrap(), ["in/a.csv"]);
    }
    for (prefix, options) in
        [("in/", ListOptions::default()), ("in/a", ListOptions::default()), ("in/a.csv", pattern(".*"))]
    {
        let error = names(&store, prefix, options).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{prefix}: {error}");
    }
}

#[tokio::test]
async fn a_denied_write_names_the_option_that_a_policy_may_demand() {
    let bucket = RuledBucket::start(|request| {
        (header_of(request, "x-amz-server-side-encryption") != "AES256").then(|| refusal(403, "AccessDenied"))
    })
    .await;
    let error = bucket.store(&[]).put("b.csv", Bytes::from("2\n")).await.unwrap_err();
    assert!(error.hint_text().unwrap().contains("SSE_TYPE = 'AES256'"), "{error}");
    bucket.store(&[(SSE_TYPE, "AES256")]).put("b.csv", Bytes::from("2\n")).await.unwrap();
}

#[tokio::test]
async fn objects_are_read_as_stored_from_a_store_that_converts_both_ways() {
    let bucket = RuledBucket::start(|request| {
        let is_stored_as_gzip = request.uri().path().ends_with(".gz");
        let is_converted = is_stored_as_gzip != (header_of(request, "accept-encoding") == "gzip");
        let converted = Response::builder().header(header::ETAG, "W/\"1\"").body(Body::from("converted"));
        (is_converted && request.method() != "PUT").then(|| converted.unwrap())
    })
    .await;
    let store = bucket.store(&[]);
    store.put("in/b.gz", Bytes::from("2\n")).await.unwrap();
    bucket.requests();
    // A HEAD and a GET each, and one more whenever the encoding changes.
    for (name, content, requests) in
        [("in/a.csv", "1\n", 2), ("in/b.gz", "2\n", 3), ("in/b.gz", "2\n", 2), ("in/a.csv", "1\n", 3)]
    {
        assert_eq!(text(&store.open_current(name).await.unwrap()).await.unwrap(), content);
        assert_eq!(bucket.requests(), requests, "{name}");
    }
}

#[tokio::test]
async fn an_upload_that_the_store_no_longer_has_may_be_repeated() {
    let bucket = RuledBucket::start(|request| {
        let completes = request.method() == "POST" && request.uri().query().unwrap().contains("uploadId");
        completes.then(|| refusal(404, "NoSuchUpload"))
    })
    .await;
    // Table writers use the library's interface.
    let store = bucket.store(&[]).object_store().unwrap();
    let mut upload = store.put_multipart_opts(&"b.csv".into(), PutMultipartOptions::default()).await.unwrap();
    upload.put_part("2\n".into()).await.unwrap();
    let error = Error::from(upload.complete().await.unwrap_err());
    assert!(error.to_string().contains("no longer has the upload") && error.is_retryable(), "{error}");
}
