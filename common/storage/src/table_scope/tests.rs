#![allow(clippy::unwrap_used)]

use std::os::unix::fs::symlink;

use super::*;
use crate::{Stores, Warehouse, file_io};

fn scope(store: &Store, mut scope: TableScope, rules: &[(&str, Access)]) -> TableScope {
    rules.iter().for_each(|(path, access)| scope.set(store, &store.uri(path), *access));
    scope
}

async fn put(store: &Store, paths: &[&str]) {
    for path in paths {
        store.put(path, "{}".into()).await.unwrap();
    }
}

#[test]
fn other_spellings_of_a_path_gain_no_access() {
    let rules = [
        ("db/t/", Access::Write),
        ("raw/", Access::Read),
        ("raw/t/", Access::None),
        ("db/u/a", Access::Read),
    ];
    let scope = scope(&Store::in_memory(), TableScope::default(), &rules);
    for path in
        ["db/t2/a", "db/t/../u/b", "db/t/..\\u/b", "db/t%2Fa", "db/u/ab", "raw/t/a", "raw//t/a", "raw/t\\a"]
    {
        assert_eq!(scope.access(path), Access::None, "{path}");
    }
    let allowed = ["db/t//data/a", "db/u/a", "raw/x/a"].map(|path| scope.access(path));
    assert_eq!(allowed, [Access::Write, Access::Read, Access::Read]);
}

#[tokio::test]
async fn links_do_not_lead_out_of_a_table() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let warehouse = Warehouse::open(root.to_str().unwrap(), BTreeMap::new(), BTreeMap::new()).unwrap();
    let all = warehouse.store();
    put(all, &["moved/t/own", "moved/u/a", "raw/a"]).await;
    for (link, target) in
        [("db", "moved"), ("db/t/file", "db/u/a"), ("db/t/other", "db/u"), ("db/t/raw", "raw")]
    {
        symlink(root.join(target), root.join(link)).unwrap();
    }
    let scope = scope(all, TableScope::default(), &[("db/t/", Access::Write), ("raw/a", Access::Read)]);
    let table = Stores::default().get(&warehouse.spec().clone().confined(&scope)).unwrap();
    for path in ["db/t/own", "raw/a"] {
        table.open_current(path).await.unwrap();
    }
    for path in ["db/t/file", "db/t/other/a", "db/t/other/missing", "db/u/a"] {
        assert_eq!(table.head(path).await.unwrap_err().kind(), ErrorKind::BadData, "{path}");
    }
    for path in ["db/t/other/a", "db/t/raw/a", "db/u/a", "raw/a"] {
        assert!(table.put(path, "x".into()).await.is_err() && table.delete(path).await.is_err(), "{path}");
        assert!(table.object_path(path).is_err(), "{path}");
    }
    assert_eq!(table.delete_folder("db/t/").await.unwrap(), 1);
    all.head("db/u/a").await.unwrap();
}

#[tokio::test]
async fn external_table_reads_imported_files_and_its_former_location_but_no_other_table() {
    let (all, uuid) = (Store::in_memory(), uuid::Uuid::new_v4());
    put(&all, &["raw/data/a", "old/data/a", "u/data/a", "u/metadata/v1.metadata.json"]).await;
    all.put("old/metadata/v1.metadata.json", format!(r#"{{"table-uuid": "{uuid}"}}"#).into()).await.unwrap();
    let table = all.confined(scope(&all, TableScope::external("lake", uuid), &[("", Access::ReadUnowned)]));
    for (path, is_read) in [("raw/data/a", true), ("old/data/a", true), ("u/data/a", false)] {
        assert_eq!(table.open_current(path).await.is_ok(), is_read, "{path}");
        assert!(table.delete(path).await.is_err());
    }
}

#[tokio::test]
async fn large_file_is_read_whole_only_if_it_begins_like_metadata() {
    let all = Store::in_memory();
    let io = file_io(&all.confined(scope(&all, TableScope::default(), &[("t/", Access::Write)])));
    for (start, is_read) in [(b"Obj\x01", true), (b"PAR1", false)] {
        all.put("t/a", start.repeat(5 << 20).into()).await.unwrap();
        assert_eq!(io.new_input(all.uri("t/a")).unwrap().read().await.is_ok(), is_read);
    }
}

#[tokio::test]
async fn table_in_a_bucket_keeps_its_double_slashes() {
    let spec = StorageSpec::of_table_uri("s3://box/wh//t", Default::default()).unwrap();
    assert_eq!(spec.root.to_string(), "s3://box/");
    let all = Store::new(Store::in_memory().backend, &spec);
    let table = all.confined(scope(&all, TableScope::default(), &[("wh//t/", Access::Write)]));
    assert_eq!(table.object_path("wh//t/data").unwrap().join("a").as_ref(), "wh//t/data/a");
    assert!(table.head("wh/t/data/a").await.is_err_and(|error| error.kind() == ErrorKind::BadData));
}
