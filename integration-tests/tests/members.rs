//! Membership changes: clusters that discover themselves through their warehouse, grow and shrink during writes, replace a lost
//! disk, restore from a backup, or rotate their sealing key. Every acknowledged row is in the table once, whichever
//! coordinators voted.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::objectstore::S3Server;
use stevedore_integration_tests::server::{self, Process};
use stevedore_integration_tests::{files, show};
use stevedore_types::secret::SealingKey;
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(120);

fn of(coordinators: usize, join: bool) -> ClusterConfig {
    ClusterConfig { coordinators, join, workers: 1, ..ClusterConfig::default() }
}

async fn rows(client: &Client, sql: &str) -> Option<Vec<Vec<String>>> {
    let batches = timeout(Duration::from_secs(10), client.query(sql)).await.ok()?.ok()?;
    Some(show::rows(&batches))
}

/// The ids and roles of the members according to coordinator `asked`. Unreachable members have the role `away`.
async fn members(cluster: &Cluster, asked: usize) -> Option<Vec<(String, String)>> {
    let client = timeout(Duration::from_secs(5), Client::connect(cluster.url(asked))).await.ok()?.ok()?;
    let members =
        rows(&client, "SELECT id, if(reachable, role, 'away') FROM system.members ORDER BY id").await?;
    Some(members.into_iter().map(|row| (row[0].clone(), row[1].clone())).collect())
}

/// Waits until the cluster has `count` voters and no other members. Returns their ids.
async fn voters(cluster: &Cluster, asked: usize, count: usize) -> Vec<String> {
    let start = Instant::now();
    loop {
        let found = members(cluster, asked).await.unwrap_or_default();
        if found.len() == count && found.iter().all(|(_, role)| role == "voter" || role == "leader") {
            return found.into_iter().map(|(id, _)| id).collect();
        }
        assert!(start.elapsed() < TIMEOUT, "not {count} voters within {TIMEOUT:?}: {found:?}");
        sleep(Duration::from_millis(200)).await;
    }
}

/// Runs `stevedore member …` against a coordinator and returns its output.
fn member(cluster: &Cluster, asked: usize, arguments: &[&str]) -> Result<String, String> {
    operate(cluster.url(asked), &[&["member"], arguments].concat())
}

/// Runs `stevedore …` against a coordinator and returns its output.
fn operate(url: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(server::binary())
        .args(arguments)
        .args(["--addr", &url.replace("http", "grpc")])
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Inserts consecutive numbers until `stop` is set. Returns those that were acknowledged.
fn write(url: String, stop: Arc<AtomicBool>) -> tokio::task::JoinHandle<Vec<i64>> {
    tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        let mut number = 0;
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            let insert = async {
                let client = Client::connect(&url).await.ok()?;
                rows(&client, &format!("INSERT INTO numbers VALUES ({number})")).await
            };
            if insert.await.is_some() {
                acknowledged.push(number);
            }
            sleep(Duration::from_millis(50)).await;
        }
        acknowledged
    })
}

/// A new catalog would know nothing of the tables and of the files that were loaded.
async fn refuses_another_cluster(warehouse: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let (data, log) = (folder.path().join("data"), folder.path().join("log"));
    let any = "127.0.0.1:0";
    let arguments = [
        ["--data-dir", data.to_str().unwrap()],
        ["--warehouse", warehouse.to_str().unwrap()],
        ["--listen", any],
        ["--cluster-listen", any],
    ];
    let arguments: Vec<&str> =
        ["coordinator", "--bootstrap"].into_iter().chain(arguments.into_iter().flatten()).collect();
    let mut second = Process::start(&arguments, &[], &log);
    let start = Instant::now();
    while second.is_running() {
        assert!(start.elapsed() < TIMEOUT, "it runs beside the first: {}", second.log_tail());
        sleep(Duration::from_millis(50)).await;
    }
    let told = std::fs::read_to_string(&log).unwrap();
    assert!(told.contains("already belongs to cluster 'test'") && told.contains("cluster.json"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_grows_and_shrinks_while_rows_are_written() {
    // Started with --bootstrap, as released clusters were.
    let mut cluster = Cluster::start(of(1, false)).await;
    let client = cluster.client(0).await;
    client.query("CREATE TABLE numbers (n INT)").await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write(cluster.url(0).to_owned(), stop.clone());

    // Until the warehouse records its cluster, no other coordinator can discover it.
    let witness = cluster.warehouse().join("_stevedore/cluster.json");
    let start = Instant::now();
    while !witness.exists() {
        assert!(start.elapsed() < TIMEOUT, "there is no {}", witness.display());
        sleep(Duration::from_millis(50)).await;
    }
    refuses_another_cluster(cluster.warehouse()).await;
    cluster.add_coordinator();
    cluster.add_coordinator();
    assert_eq!(voters(&cluster, 0, 3).await, ["1", "2", "3"]);
    cluster.add_coordinator();
    cluster.add_coordinator();
    assert_eq!(voters(&cluster, 0, 5).await.len(), 5);

    member(&cluster, 0, &["shrink", "--to", "3"]).unwrap();
    assert_eq!(voters(&cluster, 0, 3).await, ["1", "2", "3"]);
    // The removed coordinators are notified and exit.
    for gone in [3, 4] {
        cluster.coordinator_ends(gone).await;
        let log = cluster.coordinator_log(gone);
        assert!(log.contains("was removed from the cluster"), "{log}");
    }
    // Too few would be left.
    cluster.kill_coordinator(2);
    let told = member(&cluster, 0, &["remove", "coordinator-2"]).unwrap_err();
    assert!(told.contains("1 of the 2 remaining voters can be reached"), "{told}");
    cluster.restart_coordinator(2);
    member(&cluster, 0, &["shrink", "--to", "1"]).unwrap();
    assert_eq!(voters(&cluster, 0, 1).await, ["1"]);

    stop.store(true, Ordering::Relaxed);
    let acknowledged = writer.await.unwrap();
    assert!(acknowledged.len() > 10, "only {} rows were written", acknowledged.len());
    let client = cluster.client(0).await;
    let found = rows(&client, "SELECT n, count(*) FROM numbers GROUP BY n ORDER BY n").await.unwrap();
    assert!(found.iter().all(|row| row[1] == "1"), "{found:?}");
    let found: Vec<i64> = found.iter().map(|row| row[0].parse().unwrap()).collect();
    let lost: Vec<&i64> = acknowledged.iter().filter(|number| !found.contains(number)).collect();
    assert!(lost.is_empty(), "{lost:?} were acknowledged and are gone");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn coordinators_that_start_together_are_one_cluster_and_a_lost_disk_is_replaced() {
    let mut cluster = Cluster::start(of(3, true)).await;
    let first = voters(&cluster, 0, 3).await;
    assert_eq!(first, ["1", "2", "3"]);
    let client = cluster.client(0).await;
    client.query("CREATE TABLE t AS SELECT 1 AS a").await.unwrap();

    // Every process moves to a new address.
    cluster.move_all().await;
    assert_eq!(voters(&cluster, 0, 3).await, first);
    cluster.ready().await;

    // The sealing key is required at every start, not only the first.
    cluster.stop_coordinator(0).await;
    let other_key = SealingKey::generate_text().expose().to_owned();
    cluster.restart_coordinator_in_vain(0, &[("STEVEDORE_SEALING_KEY", other_key)]).await;
    let log = cluster.coordinator_log(0);
    assert!(log.contains("the other coordinators need key"), "{log}");
    cluster.restart_coordinator(0);
    voters(&cluster, 0, 3).await;

    // The leader loses its disk and restarts under the same name with no data.
    let (leader, status) = cluster.leader().await;
    let witness = std::fs::read_to_string(cluster.warehouse().join("_stevedore/cluster.json")).unwrap();
    cluster.lose_coordinator(leader);
    cluster.restart_coordinator(leader);
    let other = (leader + 1) % 3;
    let now = voters(&cluster, other, 3).await;
    assert!(!now.contains(&status.node_id.to_string()) && now.contains(&"4".to_owned()), "{now:?}");
    // It did not bootstrap another cluster, and has this cluster's state.
    assert_eq!(
        std::fs::read_to_string(cluster.warehouse().join("_stevedore/cluster.json")).unwrap(),
        witness
    );
    let client = cluster.client(leader).await;
    assert_eq!(rows(&client, "SELECT a FROM t").await.unwrap(), [["1"]]);

    // A coordinator that is removed while frozen finds out when it resumes. It stays out across restarts until it is added
    // again.
    let name = format!("coordinator-{}", leader + 1);
    cluster.coordinator(leader).freeze();
    member(&cluster, other, &["remove", &name]).unwrap();
    cluster.coordinator(leader).thaw();
    cluster.coordinator_ends(leader).await;
    cluster.restart_coordinator(leader);
    let start = Instant::now();
    while !cluster.coordinator_log(leader).contains("waiting to join the cluster") {
        assert!(start.elapsed() < TIMEOUT, "{}", cluster.coordinator_log(leader));
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(members(&cluster, other).await.unwrap().len(), 2);
    member(&cluster, other, &["add", &name]).unwrap();
    assert!(voters(&cluster, other, 3).await.contains(&"5".to_owned()));
}

/// Runs `stevedore …` with a coordinator's configuration and returns its output.
fn with_config(cluster: &Cluster, arguments: &[&str]) -> Result<String, String> {
    let config = cluster.coordinator_folder(0).with_extension("toml");
    let output = Command::new(server::binary()).args(arguments).arg("--config").arg(config).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Repeatedly writes and loads a file of ten rows, until `stop` is set or the server stops responding. Returns the number of
/// files.
fn load(url: String, folder: PathBuf, stop: Arc<AtomicBool>) -> tokio::task::JoinHandle<usize> {
    tokio::spawn(async move {
        for file in 0.. {
            if stop.load(Ordering::Relaxed) {
                return file;
            }
            files::write(&folder.join(format!("{file}.csv")), files::numbered_csv(file, 10));
            let client = Client::connect(&url).await;
            let Ok(client) = client else { return file + 1 };
            if client.query("COPY INTO t FROM @s").await.is_err() {
                return file + 1;
            }
        }
        unreachable!()
    })
}

/// Waits until the table has more than `count` rows.
async fn more_rows_than(client: &Client, count: usize) {
    let start = Instant::now();
    loop {
        let found = rows(client, "SELECT count(*) FROM t").await.unwrap_or_default();
        if found.first().is_some_and(|row| row[0].parse::<usize>().unwrap() > count) {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "table t has not more than {count} rows within {TIMEOUT:?}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// The names that `stevedore backup list` prints, the newest first.
fn backups(cluster: &Cluster) -> Vec<String> {
    let told = operate(cluster.url(0), &["backup", "list"]).unwrap();
    told.split_whitespace().filter(|word| word.ends_with(".backup")).map(str::to_owned).collect()
}

/// Waits until the warehouse has exactly one backup, and returns its name.
async fn only_backup(cluster: &Cluster) -> String {
    let start = Instant::now();
    loop {
        let found = backups(cluster);
        if let [name] = found.as_slice() {
            return name.clone();
        }
        assert!(start.elapsed() < TIMEOUT, "not one backup within {TIMEOUT:?}: {found:?}");
        sleep(Duration::from_millis(200)).await;
    }
}

/// Backdates all backups in the warehouse to the year 2000 by renaming them: a backup's name gives its age.
fn age_backups(cluster: &Cluster) {
    let folder = cluster.warehouse().join("_stevedore/backups");
    let files: Vec<_> = std::fs::read_dir(&folder).unwrap().map(Result::unwrap).collect();
    for file in files {
        let name = file.file_name().into_string().unwrap();
        let (_year, rest) = name.split_once('-').unwrap();
        std::fs::rename(file.path(), folder.join(format!("2000-{rest}"))).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_that_was_lost_is_restored_in_the_middle_of_loads_and_loads_no_file_twice() {
    let mut cluster = Cluster::start(of(1, true)).await;
    let client = cluster.client(0).await;
    for statement in [
        "CREATE TABLE t (file INT, row INT, payload STRING)",
        &format!("CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV)", cluster.files().display()),
        "CREATE TABLE old_name (a INT)",
        "CREATE TABLE dropped (a INT)",
        "CREATE TABLE first AS SELECT 1 AS a",
        "CREATE TABLE second (a INT)",
        "CREATE TABLE source (a INT)",
        "CREATE STREAM changes ON TABLE source",
        "CREATE TABLE consumed (a INT)",
        "INSERT INTO source VALUES (1), (2)",
    ] {
        client.query(statement).await.unwrap();
    }
    // The leader takes the first backup automatically.
    let scheduled = only_backup(&cluster).await;
    let stop = Arc::new(AtomicBool::new(false));
    let loading = load(cluster.url(0).to_owned(), cluster.files().to_owned(), stop);
    more_rows_than(&client, 0).await;
    let made = operate(cluster.url(0), &["backup"]).unwrap();
    let listed = backups(&cluster);
    assert!(listed.len() == 2 && made.contains(&listed[0]) && listed[1] == scheduled, "{made}{listed:?}");
    // A backup to a directory is not stored in the warehouse.
    let folder = tempfile::tempdir().unwrap();
    let told = operate(cluster.url(0), &["backup", "--to", folder.path().to_str().unwrap()]).unwrap();
    let downloaded = std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path();
    assert_eq!(told, format!("{} ({} bytes)\n", downloaded.display(), downloaded.metadata().unwrap().len()));
    assert_eq!(backups(&cluster), listed);

    for statement in [
        "ALTER TABLE old_name RENAME TO new_name",
        "DROP TABLE dropped",
        "ALTER TABLE second RENAME TO third",
        "ALTER TABLE first RENAME TO second",
        "CREATE TABLE later AS SELECT 7 AS a",
        "INSERT INTO consumed SELECT a FROM changes",
    ] {
        client.query(statement).await.unwrap();
    }
    more_rows_than(&client, 40).await;
    // Information that only the catalog has is written to the warehouse soon afterwards.
    let descriptions = cluster.warehouse().join("_stevedore/tables");
    let is_described = || {
        let files = std::fs::read_dir(&descriptions).into_iter().flatten().flatten();
        let texts: Vec<String> = files.map(|file| std::fs::read_to_string(file.path()).unwrap()).collect();
        let has = |word: &str| texts.iter().any(|text| text.contains(word));
        ["\"later\"", "\"new_name\"", "\"second\"", "\"third\"", "\"is_dropped\": true"].into_iter().all(has)
    };
    let start = Instant::now();
    while !is_described() {
        assert!(start.elapsed() < TIMEOUT, "the tables are not described");
        sleep(Duration::from_millis(50)).await;
    }
    let told = with_config(&cluster, &["restore"]).unwrap_err();
    assert!(told.contains("already contains a store"), "{told}");
    cluster.kill_all();
    let files = loading.await.unwrap();
    let (disk, lost) = (cluster.coordinator_folder(0), cluster.coordinator_folder(0).with_extension("lost"));
    std::fs::rename(&disk, &lost).unwrap();

    // A commit may have been in progress.
    let told = with_config(&cluster, &["restore", "--accept-gaps"]).unwrap();
    assert!(
        told.contains("default.t: changed after the backup") && told.contains("loaded after the backup"),
        "{told}"
    );
    assert!(told.contains("default.later: created after the backup"), "{told}");
    assert!(told.contains("default.dropped: dropped after the backup"), "{told}");
    age_backups(&cluster);
    cluster.restart_all();
    cluster.ready().await;
    let client = cluster.client(0).await;
    client.query("COPY INTO t FROM @s").await.unwrap();
    let found = rows(&client, "SELECT count(*), count(DISTINCT (file, row)) FROM t").await.unwrap();
    let all = (files * 10).to_string();
    assert_eq!(found, [[all.clone(), all]]);
    // The stream's offset is where it was last consumed.
    client.query("INSERT INTO consumed SELECT a FROM changes").await.unwrap();
    assert_eq!(rows(&client, "SELECT a FROM consumed ORDER BY a").await.unwrap(), [["1"], ["2"]]);
    assert_eq!(rows(&client, "SELECT a FROM later").await.unwrap(), [["7"]]);
    for (table, count) in [("new_name", "0"), ("second", "1"), ("third", "0")] {
        assert_eq!(rows(&client, &format!("SELECT count(*) FROM {table}")).await.unwrap(), [[count]]);
    }

    // A backup was due, and expired backups were deleted.
    let newest = only_backup(&cluster).await;
    assert!(newest > listed[0], "{newest}");

    // The lost disk reappears. The old cluster on it must not resume.
    cluster.kill_coordinator(0);
    std::fs::rename(&disk, disk.with_extension("restored")).unwrap();
    std::fs::rename(&lost, &disk).unwrap();
    cluster.restart_coordinator(0);
    cluster.coordinator_ends(0).await;
    let log = cluster.coordinator_log(0);
    assert!(log.contains("this cluster was restored from a backup"), "{log}");

    // The backup in the directory can be restored too.
    std::fs::remove_dir_all(&disk).unwrap();
    let told = with_config(&cluster, &["restore", downloaded.to_str().unwrap()]).unwrap();
    assert!(told.contains("default.later: created after the backup"), "{told}");
}

/// Repeatedly puts a file of ten rows into a bucket and loads it through any coordinator that responds, until `stop` is set.
/// Returns the number of files.
fn load_from_bucket(
    urls: Vec<String>,
    bucket: PathBuf,
    stop: Arc<AtomicBool>,
) -> tokio::task::JoinHandle<usize> {
    tokio::spawn(async move {
        let mut file = 0;
        while !stop.load(Ordering::Relaxed) {
            files::write(&bucket.join(format!("{file}.csv")), files::numbered_csv(file, 10));
            file += 1;
            let load = async {
                let client = Client::connect(&urls[file % urls.len()]).await?;
                client.query("COPY INTO t FROM @s").await
            };
            if let Ok(Err(error)) = timeout(Duration::from_secs(10), load).await {
                // Errors from restarting coordinators are expected, but the bucket's credentials must stay usable.
                let told = error.to_string();
                assert!(
                    !told.contains("sealed") && !told.contains("encrypted") && !told.contains("AccessDenied"),
                    "{told}"
                );
            }
            sleep(Duration::from_millis(50)).await;
        }
        file
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_sealing_key_changes_while_files_are_loaded() {
    let s3 = S3Server::start(&["bucket"]).await;
    let mut cluster = Cluster::start(of(3, true)).await;
    voters(&cluster, 0, 3).await;
    let client = cluster.client(0).await;
    let keys = s3.connection().map(|(key, value)| format!("{key} = '{value}'")).join(" ");
    for statement in [
        "CREATE TABLE t (file INT, row INT, payload STRING)",
        &format!("CREATE CONNECTION c STORAGE_TYPE = 's3' {keys}"),
        "CREATE STAGE s URL = 's3://bucket/' CONNECTION = (CONNECTION_NAME = 'c') FILE_FORMAT = (TYPE = CSV)",
    ] {
        client.query(statement).await.unwrap();
    }
    let stop = Arc::new(AtomicBool::new(false));
    let urls = (0..3).map(|i| cluster.url(i).to_owned()).collect();
    let loading = load_from_bucket(urls, s3.folder("bucket"), stop.clone());

    let told = operate(cluster.url(0), &["seal", "rotate"]).unwrap_err();
    assert!(told.contains("no sealing key other than"), "{told}");
    let (old, new) = (cluster.sealing_key.clone(), SealingKey::generate_text().expose().clone());
    let [old_id, new_id] = [&old, &new].map(|key| SealingKey::from_text(key).unwrap().id().to_owned());
    cluster.change_sealing_keys(0, &format!("{new} {old}")).await;
    voters(&cluster, 0, 3).await;
    let told = operate(cluster.url(0), &["seal", "rotate"]).unwrap_err();
    assert!(told.contains("not the same everywhere") && told.contains(&new_id), "{told}");
    for i in [1, 2] {
        cluster.change_sealing_keys(i, &format!("{new} {old}")).await;
        voters(&cluster, 0, 3).await;
    }

    // The leader dies midway, and its successor continues.
    let (leader, _) = cluster.leader().await;
    let other = (leader + 1) % 3;
    let url = cluster.url(other).to_owned();
    let rotating = std::thread::spawn(move || operate(&url, &["seal", "rotate"]));
    let start = Instant::now();
    while !operate(cluster.url(other), &["seal", "status"]).is_ok_and(|told| told.contains("still needed")) {
        assert!(start.elapsed() < TIMEOUT && !rotating.is_finished(), "the old key was not needed");
    }
    cluster.kill_coordinator(leader);
    let done = format!("No secret needs key {old_id} any more");
    let told = rotating.join().unwrap().unwrap();
    assert!(told.contains(&done), "{told}");
    cluster.restart_coordinator(leader);
    voters(&cluster, other, 3).await;
    let told = operate(cluster.url(leader), &["seal", "rotate"]).unwrap();
    assert!(told.contains(&done), "{told}");

    for i in 0..3 {
        cluster.change_sealing_keys(i, &new).await;
        voters(&cluster, i, 3).await;
    }
    cluster.stop_coordinator(0).await;
    cluster.restart_coordinator_in_vain(0, &[("STEVEDORE_SEALING_KEY", old)]).await;
    let log = cluster.coordinator_log(0);
    assert!(log.contains(&format!("the other coordinators need key {new_id}")), "{log}");
    cluster.restart_coordinator(0);
    voters(&cluster, 0, 3).await;
    cluster.ready().await;

    stop.store(true, Ordering::Relaxed);
    let files = loading.await.unwrap();
    let client = cluster.client(0).await;
    client.query("COPY INTO t FROM @s").await.unwrap();
    let found = rows(&client, "SELECT count(*), count(DISTINCT (file, row)) FROM t").await.unwrap();
    let all = (files * 10).to_string();
    assert_eq!(found, [[all.clone(), all]]);
}
