//! Tests nonstandard store behaviour. Each quirk occurs in some real service.

use std::sync::Mutex;

use axum::extract::Request;
use futures::stream;

use super::*;

/// Objects by name, and the quirk of their bucket.
struct Odd {
    address: SocketAddr,
    objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    asked: Arc<Mutex<Vec<String>>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quirk {
    None,
    /// A truncated listing page without a continuation token.
    CutOff,
    /// Requests for a specific version are denied.
    NoVersions,
    /// Deletions are denied.
    NoDeletion,
    /// Objects are archived.
    Archived,
    /// Returns 500 for a while.
    Broken,
    /// Too large to be copied in one request.
    NoCopy,
    /// The first requests, if they are copies or listings, return status 200 with this body.
    FalseSuccess {
        body: &'static str,
        requests: usize,
    },
}

impl Odd {
    async fn start(quirk: Quirk, names: &[&str]) -> Self {
        // Empty objects represent directories.
        let content = |name: &str| if name.ends_with('/') { String::new() } else { format!("{name}\n") };
        let objects = names.iter().map(|name| ((*name).to_owned(), Bytes::from(content(name))));
        let objects = Arc::new(Mutex::new(objects.collect::<BTreeMap<String, Bytes>>()));
        let asked = Arc::new(Mutex::new(Vec::new()));
        let state = (Arc::clone(&objects), Arc::clone(&asked));
        let answer = move |request: Request| {
            let (objects, asked) = state.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = axum::body::to_bytes(body, 1 << 20).await.unwrap();
                asked.lock().unwrap().push(format!("{} {}", head.method, head.uri));
                let count = asked.lock().unwrap().len();
                Self::answer(quirk, &mut objects.lock().unwrap(), &head, &body, count)
            }
        };
        Self { address: serve(Router::new().fallback(any(answer))).await, objects, asked }
    }

    fn answer(
        quirk: Quirk,
        objects: &mut BTreeMap<String, Bytes>,
        head: &axum::http::request::Parts,
        body: &[u8],
        count: usize,
    ) -> Response {
        let status = |code: u16| Response::builder().status(code);
        let refusal = |code: u16, name: &str| {
            status(code).body(Body::from(format!("<Error><Code>{name}</Code></Error>"))).unwrap()
        };
        let query = head.uri.query().unwrap_or_default();
        let key = head.uri.path().strip_prefix("/bucket").unwrap();
        let key = url::form_urlencoded::parse(
            key.strip_prefix('/').unwrap_or_default().replace('+', "%2B").as_bytes(),
        )
        .next()
        .map_or(String::new(), |(key, _)| key.into_owned());
        if let Quirk::FalseSuccess { body, requests } = quirk
            && count <= requests
            && (query.contains("list-type=2") || head.headers.contains_key("x-amz-copy-source"))
        {
            return Response::new(Body::from(body));
        }
        if head.method == "DELETE" && query.is_empty() {
            if quirk == Quirk::NoDeletion {
                return refusal(403, "AccessDenied");
            }
            objects.remove(&key);
            return status(204).body(Body::empty()).unwrap();
        }
        if query.contains("list-type=2") {
            let found = objects.iter().map(|(name, bytes)| {
                format!(
                    "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>2024-05-01T10:00:00.000Z</LastModified></Contents>",
                    bytes.len()
                )
            });
            let more = if quirk == Quirk::CutOff { "<IsTruncated>true</IsTruncated>" } else { "" };
            let found = found.collect::<String>();
            return Response::new(Body::from(format!("<ListBucketResult>{found}{more}</ListBucketResult>")));
        }
        if head.method == "PUT" {
            let source = head.headers.get("x-amz-copy-source").map(|source| source.to_str().unwrap());
            if source.is_some() && quirk == Quirk::NoCopy {
                return refusal(400, "InvalidRequest");
            }
            if let Some(source) = source {
                objects.insert(key, objects[source.strip_prefix("bucket/").unwrap()].clone());
                return Response::new(Body::from("<CopyObjectResult></CopyObjectResult>"));
            }
            objects.insert(key, Bytes::copy_from_slice(body));
            return status(200).header(header::ETAG, "\"1\"").body(Body::empty()).unwrap();
        }
        let Some(bytes) = objects.get(&key) else { return refusal(404, "NoSuchKey") };
        let is_get = head.method == "GET";
        match quirk {
            Quirk::NoVersions if query.contains("versionId") => return refusal(403, "AccessDenied"),
            Quirk::Archived if is_get => return refusal(403, "InvalidObjectState"),
            Quirk::Broken if is_get && count < 6 => return refusal(500, "InternalError"),
            _ => {}
        }
        let range = head.headers.get(header::RANGE).map(|range| range.to_str().unwrap());
        let range =
            range.map(|range| range.strip_prefix("bytes=").unwrap().split_once('-').unwrap().to_owned_pair());
        let size = bytes.len();
        let bytes = range.map_or(bytes.clone(), |(from, to)| bytes.slice(from..size.min(to + 1)));
        let mut answer = status(if range.is_some() { 206 } else { 200 });
        if let Some((from, _)) = range {
            let part = format!("bytes {from}-{}/{size}", from + bytes.len() - 1);
            answer = answer.header(header::CONTENT_RANGE, part);
        }
        answer
            .header(header::ETAG, "\"1\"")
            .header("x-amz-version-id", "v1")
            .header(header::LAST_MODIFIED, "Wed, 01 May 2024 10:00:00 GMT")
            .header(header::CONTENT_LENGTH, bytes.len())
            .body(if is_get { Body::from(bytes) } else { Body::empty() })
            .unwrap()
    }

    fn store(&self) -> Store {
        let mut spec = s3_spec(self.address, "s3://bucket/", SECRET);
        spec.params.insert("region".into(), "us-east-1".into());
        Store::build(&spec).unwrap()
    }
}

#[tokio::test]
async fn a_listing_that_is_cut_off_is_an_error_and_not_the_end() {
    let odd = Odd::start(Quirk::CutOff, &["a.csv"]).await;
    let error = names(&odd.store(), "", ListOptions::default()).await.unwrap_err();
    assert!(error.to_string().contains("returned a truncated listing") && !error.is_retryable(), "{error}");
}

#[tokio::test]
async fn an_error_with_status_200_is_retried() {
    let quirk = Quirk::FalseSuccess { body: "<Error><Code>ServiceUnavailable</Code></Error>", requests: 1 };
    let odd = Odd::start(quirk, &["a.csv"]).await;
    assert_eq!(names(&odd.store(), "", ListOptions::default()).await.unwrap(), ["a.csv"]);
    let odd = Odd::start(quirk, &["a.csv"]).await;
    odd.store().rename("a.csv", "b.csv").await.unwrap();
    assert_eq!(*odd.objects.lock().unwrap(), BTreeMap::from([("b.csv".to_owned(), Bytes::from("a.csv\n"))]));
}

#[tokio::test]
async fn status_200_without_a_result_neither_ends_a_listing_nor_deletes_the_source_of_a_copy() {
    for (body, cause) in [("<Error><Code>InternalError</Code></Error>", ": InternalError"), ("  ", "")] {
        let odd = Odd::start(Quirk::FalseSuccess { body, requests: usize::MAX }, &["a.csv"]).await;
        let store = odd.store();
        let (listed, renamed) =
            tokio::join!(names(&store, "", ListOptions::default()), store.rename("a.csv", "b.csv"));
        for (error, operation) in [(listed.unwrap_err(), "listing"), (renamed.unwrap_err(), "copy")] {
            let expected = format!("status 200 without the result of a {operation}{cause}");
            assert!(error.to_string().contains(&expected) && error.is_retryable(), "{error}");
        }
        assert!(odd.objects.lock().unwrap().contains_key("a.csv"));
    }
}

#[tokio::test]
async fn names_with_empty_segments_are_listed_read_and_deleted_as_they_are() {
    let odd = Odd::start(Quirk::None, &["in/", "in//b.csv", "in/a.csv", "in/../c.csv", "/d.csv"]).await;
    let store = odd.store();
    let all = names(&store, "", ListOptions::default()).await.unwrap();
    assert_eq!(all, ["/d.csv", "in/../c.csv", "in//b.csv", "in/a.csv"]);
    let (mut files, mut found) = (store.list_data("", ListOptions::default()), Vec::new());
    while let Some(file) = files.next().await.unwrap() {
        found.push(text(&store.open(&file.path, &file.version).await.unwrap()).await.unwrap());
    }
    assert_eq!(found, ["in//b.csv\n", "in/a.csv\n"]);
    assert!(files.notes(str::to_owned)[0].starts_with("2 files skipped, '/d.csv', 'in/../c.csv': "));
    store.delete("in//b.csv").await.unwrap();
    assert_eq!(odd.objects.lock().unwrap().len(), 4);
}

#[tokio::test]
async fn reading_takes_no_right_to_versions() {
    let odd = Odd::start(Quirk::NoVersions, &["a.csv"]).await;
    let file = odd.store().open_current("a.csv").await.unwrap();
    assert_eq!(text(&file).await.unwrap(), "a.csv\n");
}

#[tokio::test]
async fn what_a_store_refuses_is_told_as_such() {
    let odd = Odd::start(Quirk::NoDeletion, &["a.csv"]).await;
    let error = odd.store().delete("a.csv").await.unwrap_err();
    assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::PermissionDenied, false), "{error}");
    let odd = Odd::start(Quirk::Archived, &["a.csv"]).await;
    let error = text(&odd.store().open_current("a.csv").await.unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("archived") && !error.is_retryable(), "{error}");
}

#[tokio::test]
async fn digits_in_a_name_are_no_status() {
    let odd = Odd::start(Quirk::Broken, &["20240416.csv"]).await;
    let file = odd.store().open_current("20240416.csv").await.unwrap();
    assert_eq!(text(&file).await.unwrap(), "20240416.csv\n");
    assert!(odd.asked.lock().unwrap().len() > 5);
}

#[tokio::test]
async fn what_a_store_does_not_copy_is_read_and_written() {
    let odd = Odd::start(Quirk::NoCopy, &["a.csv"]).await;
    odd.store().rename("a.csv", "b.csv").await.unwrap();
    let objects = odd.objects.lock().unwrap();
    assert_eq!(objects.iter().collect::<Vec<_>>(), [(&"b.csv".to_owned(), &Bytes::from("a.csv\n"))]);
}

#[tokio::test]
async fn a_web_file_that_is_made_as_it_is_sent_has_the_size_that_comes() {
    let answer = |request: Request| async move {
        let pieces = ["1,a\n", "2,b\n"].map(|piece| Ok::<_, std::io::Error>(Bytes::from(piece)));
        let body =
            if request.method() == "HEAD" { Body::empty() } else { Body::from_stream(stream::iter(pieces)) };
        Response::builder().header(header::TRANSFER_ENCODING, "chunked").body(body).unwrap()
    };
    let store = http_store(serve(Router::new().fallback(any(answer))).await);
    let file = store.open_current("a.csv").await.unwrap();
    assert_eq!((file.size(), text(&file).await.unwrap()), (8, "1,a\n2,b\n".to_owned()));
}

#[tokio::test]
async fn a_web_file_is_not_empty_because_head_says_so() {
    let answer = |request: Request| async move {
        let bytes = if request.method() == "HEAD" { "" } else { "1\n2\n" };
        Response::builder().header(header::CONTENT_LENGTH, bytes.len()).body(Body::from(bytes)).unwrap()
    };
    let store = http_store(serve(Router::new().fallback(any(answer))).await);
    assert_eq!(text(&store.open_current("a.csv").await.unwrap()).await.unwrap(), "1\n2\n");
}

/// Azure acknowledges a copy before it is complete. Until then the target is empty and the source must not be deleted.
#[tokio::test]
async fn a_source_stays_until_its_copy_is_whole() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&asked);
    let answer = move |request: Request| {
        let log = Arc::clone(&log);
        async move {
            let (method, path) = (request.method().to_string(), request.uri().path().to_owned());
            let mut asked = log.lock().unwrap();
            asked.push(format!("{method} {}", path.rsplit('/').next().unwrap()));
            let looks = asked.iter().filter(|line| *line == "HEAD b.csv").count();
            let copy_status = if looks < 3 { "pending" } else { "success" };
            let status = match method.as_str() {
                "PUT" | "DELETE" => 202,
                "POST" => 501,
                _ => 200,
            };
            Response::builder()
                .status(status)
                .header(header::ETAG, "\"1\"")
                .header(header::LAST_MODIFIED, "Wed, 01 May 2024 10:00:00 GMT")
                .header(header::CONTENT_LENGTH, if method == "HEAD" { 4 } else { 0 })
                .header("x-ms-copy-status", copy_status)
                .body(Body::empty())
                .unwrap()
        }
    };
    let address = serve(Router::new().fallback(any(answer))).await;
    let policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
    let mut spec = StorageSpec::new(Location::parse("azblob://box/").unwrap(), policy);
    spec.params.insert("account_name".into(), "account".into());
    spec.params.insert("endpoint_url".into(), format!("http://{address}/account"));
    // The result of the deletion does not matter here.
    let _ = Store::build(&spec).unwrap().rename("a.csv", "b.csv").await;
    let asked = asked.lock().unwrap();
    let copied = asked.iter().position(|line| line == "PUT b.csv").unwrap();
    assert_eq!(asked[copied + 1..][..4], ["HEAD b.csv"; 4]);
    assert!(asked.len() > copied + 5, "the source was not deleted: {asked:?}");
}

#[tokio::test]
async fn google_sends_what_is_stored_as_gzip_as_it_is() {
    let answer = |request: Request| async move {
        // Without this header the store would decompress the object, and would neither report its size nor serve ranges.
        let takes_gzip = request.headers().get(header::ACCEPT_ENCODING).is_some_and(|value| value == "gzip");
        let bytes: &[u8] = if takes_gzip { b"\x1f\x8b" } else { b"unpacked" };
        Response::builder()
            .header(header::ETAG, "\"1\"")
            .header(header::LAST_MODIFIED, "Wed, 01 May 2024 10:00:00 GMT")
            .header(header::CONTENT_LENGTH, bytes.len())
            .body(if request.method() == "HEAD" { Body::empty() } else { Body::from(bytes) })
            .unwrap()
    };
    let address = serve(Router::new().fallback(any(answer))).await;
    let policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
    let mut spec = StorageSpec::new(Location::parse("gcs://bucket/").unwrap(), policy);
    spec.params.insert("endpoint_url".into(), format!("http://{address}"));
    let file = Store::build(&spec).unwrap().head("a.csv").await.unwrap();
    assert_eq!(file.version.size, 2);
}
