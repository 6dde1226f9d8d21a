//! Tests paged listings of one directory level.

use std::sync::Mutex;

use axum::extract::RawQuery;

use super::*;

const NAMES: [&str; 7] = ["in/a.csv", "in/b/1", "in/b/2/3", "in/c", "in/cd/1", "in/e", "other"];

/// Each page as its directories followed by its files.
async fn pages(store: &Store, prefix: &str, limit: usize) -> Vec<String> {
    let (mut pages, mut token) = (Vec::new(), None);
    loop {
        let mut page = store.list_directory(prefix, token, limit).await.unwrap();
        page.directories.extend(page.files.into_iter().map(|file| file.path));
        pages.push(page.directories.join(" "));
        token = page.next_page_token;
        if token.is_none() {
            return pages;
        }
    }
}

#[tokio::test]
async fn pages_cover_one_level_exactly_once() {
    let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(outside.path(), dir.path().join("link")).unwrap();
    let local = fs_store(dir.path());
    let local = local.at(local.root().join(&under(dir.path(), "")).unwrap()).unwrap();
    for store in [local, Store::in_memory()] {
        for name in NAMES.into_iter().chain([".stevedore-1"]) {
            store.put(name, Bytes::from("x")).await.unwrap();
        }
        assert_eq!(pages(&store, "", 9).await, ["in/ other"]);
        assert_eq!(pages(&store, "in/", 2).await, ["in/b/ in/a.csv", "in/cd/ in/c", "in/e"]);
        assert_eq!(pages(&store, "in/c", 2).await, ["in/cd/ in/c"]);
        assert_eq!(pages(&store, "missing/", 2).await, [""]);
    }
}

#[tokio::test]
async fn a_page_of_a_bucket_is_one_delimited_request() {
    let queries = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&queries);
    let list = move |RawQuery(query): RawQuery| async move {
        seen.lock().unwrap().extend(query);
        let files = ["in/", "in/a"].map(|key| {
            format!("<Contents><Key>{key}</Key><Size>0</Size><LastModified>2024-05-01T10:00:00Z</LastModified></Contents>")
        });
        let directories =
            ["in//", "in/b/"].map(|key| format!("<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"));
        let (files, directories) = (files.concat(), directories.concat());
        format!(
            "<ListBucketResult>{files}{directories}<NextContinuationToken>t2</NextContinuationToken></ListBucketResult>"
        )
    };
    let spec = s3_spec(serve(Router::new().fallback(any(list))).await, "s3://bucket/in/", SECRET);
    let page = Store::build(&spec).unwrap().list_directory("", Some("t1".into()), 4).await.unwrap();
    assert_eq!(page.directories, ["/", "b/"]);
    assert_eq!(page.files.iter().map(|file| &file.path).collect::<Vec<_>>(), ["a"]);
    assert_eq!(page.next_page_token.as_deref(), Some("t2"));
    assert_eq!(
        *queries.lock().unwrap(),
        ["continuation-token=t1&delimiter=%2F&list-type=2&prefix=in%2F&max-keys=4"]
    );
}
