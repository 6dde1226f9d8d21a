//! The server's own files in an allowed directory.

use std::os::unix::fs::symlink;

use stevedore_types::local_file::NewFile;

use super::*;

async fn assert_hidden(root: &Path, name: &str) {
    let (store, path) = (fs_store(root), under(root, name));
    // A protected file can be allowed by its own path.
    let real = root.join(name).canonicalize().unwrap();
    let version = fs_store(&real).head(&path).await.unwrap().version;
    let folder = format!("{}/", path.rsplit_once('/').unwrap().0);
    assert!(!names(&store, &folder, ListOptions::default()).await.unwrap().contains(&path), "{name}");
    let page = store.list_directory(&folder, None, 100).await.unwrap();
    assert!(page.files.iter().all(|file| file.path != path), "{name}");

    write(root, "new", "new");
    let results = [
        store.open(&path, &version).await.map(drop),
        store.read_small(vec![(path.clone(), version.clone())]).await.remove(0).map(drop),
        store.put(&path, "new".into()).await,
        store.rename(&under(root, "new"), &path).await,
        store.delete_if_unchanged(&path, &version).await.map(drop),
        store.delete(&path).await,
    ];
    for (number, result) in results.into_iter().enumerate() {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("outside the allowed directories"), "{name}, {number}: {error}");
    }
    assert_eq!(std::fs::read_to_string(root.join(name)).unwrap(), "secret");
}

#[tokio::test]
async fn a_protected_file_is_neither_listed_nor_read_nor_replaced_nor_deleted() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "tls.key", "secret");
    write(dir.path(), "rows.csv", "1");
    protect_local_path(&dir.path().join("tls.key"));
    assert_hidden(dir.path(), "tls.key").await;

    let store = fs_store(dir.path());
    symlink("tls.key", dir.path().join("key.csv")).unwrap();
    assert!(store.head(&under(dir.path(), "key.csv")).await.is_err());
    let rows = store.head(&under(dir.path(), "rows.csv")).await.unwrap();
    assert_eq!(store.read_small(vec![(rows.path.clone(), rows.version)]).await.remove(0).unwrap(), "1");
    store.delete(&rows.path).await.unwrap();
}

#[tokio::test]
async fn a_key_is_protected_while_it_is_written() {
    let dir = tempfile::tempdir().unwrap();
    protect_local_path(&dir.path().join("sealing.key"));
    let _unfinished = NewFile::create_private(&dir.path().join("sealing.key")).unwrap();
    let name =
        std::fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().file_name().into_string().unwrap();
    let store = fs_store(dir.path());
    assert_eq!(names(&store, &under(dir.path(), ""), ListOptions::default()).await.unwrap(), [""; 0]);
    let error = store.head(&under(dir.path(), &name)).await.unwrap_err().to_string();
    assert!(error.contains("outside the allowed directories"), "{error}");
}

#[tokio::test]
async fn a_key_stays_protected_when_its_link_is_pointed_to_a_new_version() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    write(root, "v1/tls.key", "secret");
    symlink("v1", root.join("current")).unwrap();
    symlink("current/tls.key", root.join("tls.key")).unwrap();
    protect_local_path(&root.join("tls.key"));
    assert_hidden(root, "tls.key").await;

    write(root, "v2/tls.key", "secret");
    write(root, "v2/rows.csv", "1");
    std::fs::remove_file(root.join("current")).unwrap();
    symlink("v2", root.join("current")).unwrap();
    for name in ["v2/tls.key", "v1/tls.key", "current/tls.key", "tls.key"] {
        assert_hidden(root, name).await;
    }
    let store = fs_store(root);
    assert!(store.put(&under(root, "current"), "new".into()).await.is_err());
    let listed = names(&store, &under(root, ""), ListOptions::default()).await.unwrap();
    assert_eq!(listed, ["current/rows.csv", "new", "v2/rows.csv"].map(|name| under(root, name)));
}

#[tokio::test]
async fn no_directory_takes_the_name_of_a_protected_file_that_is_yet_to_be_written() {
    let dir = tempfile::tempdir().unwrap();
    protect_local_path(&dir.path().join("revoked.txt"));
    let written = fs_store(dir.path()).put(&under(dir.path(), "revoked.txt/rows.csv"), "1".into()).await;
    assert_eq!(written.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert!(!dir.path().join("revoked.txt").exists());
}
