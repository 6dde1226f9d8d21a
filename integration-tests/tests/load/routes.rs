//! A local file is loaded once, whether it is uploaded or the server reads it in place.

use std::path::{Path, PathBuf};

use stevedore_integration_tests::files;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_types::file_identity::OnChange;

use super::{load, loaded, rows};

/// Starts a server with a persistent data directory. It may read `allowed` in place.
async fn start(root: &Path, allowed: &[PathBuf]) -> TestInstance {
    TestInstance::start_with(|config| {
        config.data_dir = root.join("data");
        config.allowed_fs_roots = allowed.to_vec();
    })
    .await
}

async fn load_into_t(instance: &TestInstance, path: &Path) -> String {
    loaded(&instance.client().await, &load(path.to_str().unwrap(), "t")).await.unwrap()
}

/// Checks that a changed file fails the load, and then loads the other files.
async fn load_beside_change(instance: &TestInstance, path: &Path) -> String {
    let client = instance.client().await;
    let mut command = load(path.to_str().unwrap(), "t");
    let error = loaded(&client, &command).await.unwrap_err().to_string();
    assert!(error.contains("then_changed.csv' has changed"), "{error}");
    command.on_change = Some(OnChange::Skip);
    loaded(&client, &command).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_has_one_identity_by_both_routes() {
    let root = tempfile::tempdir().unwrap();
    let root = &root.path().canonicalize().unwrap();
    let (folder, link) = (root.join("in"), root.join("link"));
    let write = |name: &str, id: u32| files::write(&folder.join(name), format!("id,v\n{id},x\n"));
    write("uploaded.csv", 1);
    write("uploaded_then_changed.csv", 2);
    std::os::unix::fs::symlink(&folder, &link).unwrap();
    let instance = start(root, &[]).await;
    load_into_t(&instance, &folder).await;
    instance.stop().await;

    write("uploaded_then_changed.csv", 3);
    write("in_place.csv", 4);
    write("in_place_then_changed.csv", 5);
    let instance = start(root, std::slice::from_ref(&folder)).await;
    let report = load_beside_change(&instance, &link).await;
    assert!(
        report.contains("from 2 files") && report.contains("1 file already loaded, 1 file changed"),
        "{report}"
    );
    let report = load_beside_change(&instance, &link).await;
    assert!(report.contains("3 files already loaded, 1 file changed"), "{report}");
    instance.stop().await;

    std::fs::remove_file(folder.join("uploaded_then_changed.csv")).unwrap();
    write("in_place_then_changed.csv", 66);
    let instance = start(root, &[]).await;
    let report = load_beside_change(&instance, &link).await;
    assert!(
        report.contains("nothing new") && report.contains("2 files already loaded, 1 file changed"),
        "{report}"
    );
    assert_eq!(rows(&instance.client().await, "SELECT id FROM t ORDER BY id").await, ["1", "2", "4", "5"]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn symbolic_links_and_their_targets_are_loaded_once() {
    let root = tempfile::tempdir().unwrap();
    let root = &root.path().canonicalize().unwrap();
    let folder = root.join("in");
    let point = |link: &str, target: &str| {
        let _ = std::fs::remove_file(folder.join(link));
        std::os::unix::fs::symlink(target, folder.join(link)).unwrap();
    };
    files::write(&folder.join("monday/a.csv"), "id,v\n1,x\n");
    point("current", "monday");
    point("newest.csv", "monday/a.csv");
    let instance = start(root, std::slice::from_ref(&folder)).await;
    load_into_t(&instance, &folder).await;

    files::write(&folder.join("tuesday/b.csv"), "id,v\n2,x\n");
    point("current", "tuesday");
    point("newest.csv", "tuesday/b.csv");
    for path in ["newest.csv", "tuesday", "current", ""] {
        load_into_t(&instance, &folder.join(path)).await;
    }
    instance.stop().await;
    let instance = start(root, &[]).await;
    load_into_t(&instance, &folder.join("tuesday")).await;
    load_into_t(&instance, &folder.join("monday")).await;
    assert_eq!(rows(&instance.client().await, "SELECT id FROM t ORDER BY id").await, ["1", "2"]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_table_is_refused_by_both_routes() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let elsewhere = tempfile::tempdir().unwrap();
    for (root, table) in [(instance.files(), "in_place"), (elsewhere.path(), "uploaded")] {
        files::write(&root.join("lake/part-0.parquet"), files::parquet_of_json("{\"id\":1}\n"));
        files::write(&root.join("lake/_delta_log/00000000000000000000.json"), "{}\n");
        let error = loaded(&client, &load(&format!("{}/lake", root.display()), table)).await.unwrap_err();
        assert!(error.to_string().contains("is a Delta Lake table"), "{error}");
        loaded(&client, &load(&format!("{}/lake/*.parquet", root.display()), table)).await.unwrap();
        assert_eq!(rows(&client, &format!("SELECT id FROM {table}")).await, ["1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_uploaded_link_is_the_same_file_as_its_target() {
    let (instance, folder) = (TestInstance::start().await, tempfile::tempdir().unwrap());
    let folder = folder.path();
    for (id, name) in ["a", "b", "c"].into_iter().enumerate() {
        files::write(&folder.join(format!("{name}.csv")), format!("id,v\n{id},x\n"));
        std::os::unix::fs::symlink(format!("{name}.csv"), folder.join(format!("to_{name}.csv"))).unwrap();
    }
    for path in ["a.csv", "to_a.csv", "to_b.csv", "", ""] {
        load_into_t(&instance, &folder.join(path)).await;
    }
    assert_eq!(rows(&instance.client().await, "SELECT id FROM t ORDER BY id").await, ["0", "1", "2"]);
}
