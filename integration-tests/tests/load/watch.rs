//! `stevedore load --watch` as a real process.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};
use stevedore::client::Client;
use stevedore_integration_tests::cluster::free_ports;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::server::Process;
use stevedore_integration_tests::{files, wait};
use tempfile::NamedTempFile;

use super::process::{assert_has, command, load, ran, subcommand};
use super::{assert_tidy, rows};

struct Watcher {
    child: Child,
    log: NamedTempFile,
}

impl Watcher {
    /// Loads into the table `t`.
    async fn start(address: &str, folder: &Path, arguments: &str) -> Self {
        let mut command = command(address, folder, &["--into=t", "--watch"]);
        let log = NamedTempFile::new().unwrap();
        let output = || File::options().append(true).open(log.path()).unwrap();
        let child = command.args(arguments.split(' ')).stdout(output()).stderr(output()).spawn().unwrap();
        let watcher = Self { child, log };
        watcher.prints("watching").await;
        watcher
    }

    fn output(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap()
    }

    async fn prints(&self, text: &str) {
        wait::until(text, || async { self.output().contains(text) }).await;
    }

    async fn stop(mut self, signal: Signal) -> String {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
        wait::until("the watch ends", || std::future::ready(self.child.try_wait().unwrap().is_some())).await;
        assert!(self.child.wait().unwrap().success());
        self.output()
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        // Shown if the test fails.
        eprintln!("{}", self.output());
    }
}

/// Makes a CSV file with these ids appear at once.
fn deliver(folder: &Path, name: &str, ids: &str) {
    let records: String = ids.split(' ').map(|id| format!("{id},Ada\n")).collect();
    let temporary = folder.join(format!("{name}.tmp"));
    files::write(&temporary, format!("id,name\n{records}"));
    std::fs::rename(temporary, folder.join(name)).unwrap();
}

async fn ids(client: &Client) -> String {
    rows(client, "SELECT id FROM t ORDER BY id").await.join(" ")
}

async fn check_arrivals(instance: &TestInstance, folder: &Path) {
    let client = instance.client().await;
    let watcher = Watcher::start(instance.url(), folder, ". --settle-time=0 --exclude=*.bak").await;
    deliver(folder, "half.csv.PART", "99");
    deliver(folder, "old.bak", "99");
    files::write(&folder.join("manifest"), r#"{"entries": [{"url": "s3://exports/a.csv"}]}"#);
    watcher.prints("skipping the Redshift manifest 'manifest'").await;
    files::write(&folder.join(OsStr::from_bytes(b"a\xff.csv")), "99,Ada");
    watcher.prints(".csv' is not UTF-8").await;
    deliver(folder, "a.csv", "1");
    watcher.prints("loaded 1 row").await;

    deliver(folder, ".batch/bad.csv", "2 three");
    files::write(&folder.join(".batch/binary.parquet"), "not Parquet");
    deliver(folder, ".batch/it's [good] \u{fffd}.csv", "4 5 6");
    std::fs::rename(folder.join(".batch"), folder.join("batch")).unwrap();
    watcher.prints("loaded 3 rows").await;
    assert_eq!(ids(&client).await, "1 4 5 6");
    deliver(folder, "batch/bad.csv", "2 3");
    watcher.prints("loaded 2 rows").await;
    deliver(folder, "a.csv", "1 7");
    watcher.prints("has changed since it was loaded").await;
    let output = watcher.stop(Signal::INT).await;
    for name in ["bad.csv", "binary.parquet"] {
        let error = format!("'batch/{name}' was not loaded, and is tried again when it changes");
        assert_eq!(output.matches(&error).count(), 1);
    }

    let watcher =
        Watcher::start(instance.url(), folder, "**/*.csv --settle-time=0 --on-change=replace").await;
    watcher.prints("replaced: 1 row").await;
    assert_has(&watcher.stop(Signal::TERM).await, &["2 files already loaded"]);
    assert_eq!(ids(&client).await, "1 2 3 4 5 6 7");
    assert_tidy(&client).await;
    assert_eq!(rows(&client, "LIST @~").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn files_read_in_place_load_once_and_bad_ones_block_nothing() {
    let instance = TestInstance::start().await;
    check_arrivals(&instance, instance.files()).await;
    let copy = format!("COPY INTO t FROM 'fs://{}/a' FILE_FORMAT = (TYPE = CSV)", instance.files().display());
    assert_has(&instance.client().await.query(&copy).await.unwrap_err().to_string(), &["is not UTF-8"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn uploaded_files_load_once_and_bad_ones_block_nothing() {
    check_arrivals(&TestInstance::start().await, tempfile::tempdir().unwrap().path()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn files_wait_to_settle_and_for_their_marker_and_keep_their_partitions() {
    let instance = TestInstance::start().await;
    let (client, folder) = (instance.client().await, instance.files());
    deliver(folder, "day=1/_part=a/a.csv", "1");
    deliver(folder, "day=1/READY", "99");
    // An old modification time does not prove that a file is complete.
    File::open(folder.join("day=1/_part=a/a.csv")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let watcher = Watcher::start(instance.url(), folder, ". --settle-time=1h --marker-file=READY").await;
    // The second note shows that a whole round has passed.
    for day in ["day=2", "day=3"] {
        deliver(folder, &format!("{day}/_part=b/a.csv"), "2 3");
        watcher.prints(day).await;
    }
    assert_eq!(watcher.stop(Signal::INT).await.matches("waiting for 'READY'").count(), 2);
    assert_eq!(rows(&client, "SHOW TABLES").await, [""; 0]);

    let watcher = Watcher::start(instance.url(), folder, ". --settle-time=50ms --marker-file=READY").await;
    watcher.prints("loaded 1 row").await;
    // The server may not follow this link, so its target is uploaded, without the rest of the batch.
    let outside = tempfile::tempdir().unwrap();
    deliver(outside.path(), "a.csv", "4 5 6");
    files::write(&folder.join("day=4/READY"), "");
    std::os::unix::fs::symlink(outside.path().join("a.csv"), folder.join("day=4/link.csv")).unwrap();
    files::write(&folder.join("day=2/READY"), "");
    watcher.prints("loaded 2 rows").await;
    assert_eq!(
        rows(&client, "SELECT id, day, _part FROM t WHERE id < 4 ORDER BY id").await,
        ["1 | 1 | a", "2 | 2 | b", "3 | 2 | b"]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_delivery_with_a_bad_file_loads_only_once_that_is_fixed() {
    let elsewhere = tempfile::tempdir().unwrap();
    for is_uploaded in [false, true] {
        let instance = TestInstance::start().await;
        let client = instance.client().await;
        let folder = if is_uploaded { elsewhere.path() } else { instance.files() };
        client.query("CREATE TABLE t (id INT, name VARCHAR)").await.unwrap();
        for (name, ids) in [("monday/a.csv", "1"), ("monday/late/b.csv", "2 three"), ("tuesday/a.csv", "4 5")]
        {
            deliver(folder, name, ids);
        }
        files::write(&folder.join("monday/READY"), "");
        files::write(&folder.join("tuesday/READY"), "");
        let watcher = Watcher::start(instance.url(), folder, ". --settle-time=0 --marker-file=READY").await;
        watcher.prints("the delivery of 'monday/a.csv' was not loaded").await;
        watcher.prints("loaded 2 rows from 1 file").await;
        assert_has(&watcher.output(), &["b.csv", "'three'"]);
        assert_eq!(ids(&client).await, "4 5");

        deliver(folder, "monday/late/b.csv", "2 3");
        watcher.prints("loaded 3 rows from 2 files").await;
        watcher.stop(Signal::INT).await;
        assert_eq!(ids(&client).await, "1 2 3 4 5");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_embedded_watch_does_not_load_what_it_writes() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path();
    let watcher = Watcher::start("", folder, ". --settle-time=0 --data-dir=data --rejects=rejects.csv").await;
    for (name, ids, report) in [
        ("a.csv", "1", "loaded 1 row"),
        ("b.csv", "2 x 3", "added 1 rejected row"),
        ("z.csv", "4 5 6", "loaded 3 rows from 1 file"),
    ] {
        deliver(folder, name, ids);
        watcher.prints(report).await;
    }
    let output = watcher.stop(Signal::INT).await;
    assert_eq!((output.matches("rejects.csv").count(), output.matches("error: ").count()), (1, 0));
    let query = ["--data-dir=data", "--format=csv", "-e", "SELECT sum(id) AS total FROM t"];
    assert_eq!(ran(subcommand("sql", "", folder, &query)).await.out, "total\n21\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_watch_outlasts_its_server_and_its_directory() {
    let home = tempfile::tempdir().unwrap();
    let (folder, address) = (home.path().join("in"), format!("127.0.0.1:{}", free_ports(1)[0]));
    let start = async |log: &str| {
        let data = format!("--data-dir={}/data", home.path().display());
        let server = Process::start(
            &["local", "--listen", &address, "--http=127.0.0.1:0", &data],
            &[],
            &home.path().join(log),
        );
        wait::until("the server is ready", || async { server.log_tail().contains("is ready: ") }).await;
        server
    };
    let mut server = start("first.log").await;
    deliver(&folder, "a.csv", "1");
    let watcher = Watcher::start(&address, home.path(), "in --settle-time=0").await;
    watcher.prints("loaded 1 row").await;
    std::fs::remove_dir_all(&folder).unwrap();
    watcher.prints("loading is delayed: local file").await;

    server.kill();
    deliver(&folder, "b.csv", "99");
    deliver(&folder, "c.csv", "2 3");
    wait::until("the outage is reported", || async { watcher.output().matches("is delayed").count() > 1 })
        .await;
    std::fs::remove_file(folder.join("b.csv")).unwrap();
    let _server = start("second.log").await;
    watcher.prints("loaded 2 rows").await;
    assert!(!watcher.stop(Signal::INT).await.contains("was not loaded"));
    assert_eq!(ids(&Client::connect(&address).await.unwrap()).await, "1 2 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_are_refused_at_the_start() {
    let instance = TestInstance::start().await;
    deliver(instance.files(), "a.csv", "1");
    for (arguments, message) in [
        (". --watch --force", "cannot be used with '--force'"),
        (". --watch --dry-run", "cannot be used with '--dry-run'"),
        (". --watch --idempotency-key=k", "cannot be used with '--idempotency-key"),
        (". --watch --database=no", "database 'no' does not exist"),
        (". --watch --no-create", "table 't' does not exist"),
        (". --watch --on-error=ignore", "--on-error"),
        (". --watch --format-options=QUOTES=1", "QUOTES"),
        (". --watch --rejects=a.csv", "header of rejected rows"),
        (". --watch --marker-file=a/b", "without a directory"),
        (". --settle-time=1s", "--watch"),
        (". --marker-file=READY", "--watch"),
        ("a.csv --watch", "quote a glob"),
        (". . --watch", "one directory"),
        ("- --watch", "one directory"),
        ("missing --watch", "No such file or directory"),
        ("http://127.0.0.1:1/in/ --watch", "CREATE PIPE"),
    ] {
        let arguments: Vec<_> = arguments.split(' ').chain(["--into=t"]).collect();
        let result = load(&instance, instance.files(), &arguments).await;
        assert!(result.code != Some(0) && result.err.contains(message), "{arguments:?}: {result:?}");
    }
}
