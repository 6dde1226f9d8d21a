//! Local files, which are read differently depending on whether they are in the page cache.

use std::fs::File;

use rustix::fs::{Advice, fadvise};
use stevedore_storage::{StoragePolicy, StorageSpec};
use stevedore_types::ErrorKind;
use stevedore_types::location::Location;

use super::*;

const ROWS: i64 = 400_000;

fn files() -> [(FormatKind, Vec<u8>); 2] {
    let lines = (0..ROWS).flat_map(|n| format!("{n}\n").into_bytes()).collect();
    [(FormatKind::Csv, lines), (FormatKind::Parquet, parquet_files::file(ROWS, 10_000))]
}

/// A store in a directory, and its only file.
async fn stored(folder: &tempfile::TempDir, content: Vec<u8>) -> (Store, FileTask, File) {
    let root = folder.path().canonicalize().unwrap();
    let location = Location::parse(&format!("fs://{}/", root.display())).unwrap();
    let path = root.join("rows");
    let policy = StoragePolicy { allowed_fs_roots: vec![root], ..StoragePolicy::default() };
    let store = Store::build(&StorageSpec::new(location, policy)).unwrap();
    let task = put(&store, 0, "rows", content).await;
    (store, task, File::options().append(true).open(path).unwrap())
}

#[tokio::test]
async fn rows_are_the_same_however_much_of_a_file_is_cached() {
    for (kind, content) in files() {
        let folder = tempfile::tempdir().unwrap();
        let (store, task, file) = stored(&folder, content).await;
        for cached in [task.size, task.size / 2, 0] {
            fadvise(&file, cached, None, Advice::DontNeed).unwrap();
            let seen = read_all(vec![task.clone()], &store, spec(kind), resources(64 << 20)).await;
            assert!(seen[0].values.iter().copied().eq(0..ROWS), "{kind:?}, {cached} bytes");
            assert_eq!(seen[0].totals().bytes, task.size);
        }
    }
}

#[tokio::test]
async fn a_cached_file_that_changes_after_its_first_rows_fails() {
    for (kind, content) in files() {
        let folder = tempfile::tempdir().unwrap();
        let (store, task, mut file) = stored(&folder, content).await;
        let mut events = read_files(vec![task], store, spec(kind), resources(1 << 20)).map(|read| read.event);
        while !matches!(events.next().await.unwrap(), FileEvent::Batch(_)) {}
        file.write_all(b"1\n").unwrap();
        let last = events.fold(None, |_, event| async { Some(event) }).await;
        assert!(
            matches!(&last, Some(FileEvent::Failed(error)) if error.kind() == ErrorKind::Conflict),
            "{kind:?}"
        );
    }
}
