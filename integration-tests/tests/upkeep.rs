//! Automatic maintenance of tables that many clients write to.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use futures::future::join_all;
use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::{files, show, wait};
use stevedore_proto::v1::ListJobsRequest;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(90);
const CLIENTS: i64 = 8;
const INSERTS: i64 = 8;

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    show::rows(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

async fn number(client: &Client, sql: &str) -> i64 {
    run(client, sql).await[0][0].parse().unwrap()
}

/// Runs concurrent clients that each write one row per statement, while some rows are updated.
async fn write(instance: &TestInstance) {
    let writers = (0..CLIENTS).map(|writer| async move {
        let client = instance.client().await;
        for n in 0..INSERTS {
            let id = writer * INSERTS + n;
            run(&client, &format!("INSERT INTO t VALUES ({id}, 0)")).await;
            if n == INSERTS / 2 {
                run(&client, &format!("UPDATE t SET row = row + 1 WHERE file = {id}")).await;
            }
        }
    });
    join_all(writers).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn many_small_inserts_end_in_few_files_with_every_row_once() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t (file BIGINT, row INT)").await;
    run(&client, "CREATE STREAM s ON TABLE t").await;
    write(&instance).await;
    assert_eq!(number(&client, "SELECT count(*) FROM s").await, CLIENTS * INSERTS);

    instance.clock().advance(Duration::from_secs(60));
    let started = Instant::now();
    loop {
        let files = number(&client, "SELECT files FROM system.table_health").await;
        if files < 16 {
            break;
        }
        assert!(started.elapsed() < TIMEOUT, "the table still has {files} files");
        sleep(Duration::from_millis(200)).await;
    }
    let compactions =
        "SELECT count(*) FROM system.snapshots('t') WHERE operation = 'replace' AND job_id IS NOT NULL";
    assert!(number(&client, compactions).await > 0);
    assert_eq!(number(&client, "SELECT count(*) FROM s").await, CLIENTS * INSERTS);
    assert_eq!(number(&client, "SELECT sum(row) FROM t").await, CLIENTS);

    // Check with an independent reader, using only the files.
    let rows = Oracle::new(instance.url()).numbered_rows("t").await;
    let changed = |id| i64::from(id % INSERTS == INSERTS / 2);
    assert_eq!(rows, (0..CLIENTS * INSERTS).map(|id| ((id, changed(id)), 1)).collect());
    instance.stop().await;
}

/// There are more clients than a statement has attempts when it conflicts on the same rows.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn statements_that_change_the_same_row_have_it_in_turn() {
    let instance = TestInstance::start().await;
    run(&instance.client().await, "CREATE TABLE t AS SELECT 0 AS n").await;
    let clients = (0..12).map(|_| async {
        let client = instance.client().await;
        for _ in 0..3 {
            run(&client, "UPDATE t SET n = n + 1").await;
        }
    });
    join_all(clients).await;
    let client = instance.client().await;
    assert_eq!(number(&client, "SELECT n FROM t").await, 36);
    // No run was wasted: each has a snapshot, after the one for the table's first row.
    let all = "SELECT count(*) FROM system.snapshots('t') WHERE operation <> 'replace'";
    assert_eq!(number(&client, all).await, 37);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_starves_at_a_table_that_clients_of_all_coordinators_never_leave_alone() {
    let cluster = &Cluster::start(ClusterConfig { lease_ms: 20_000, ..ClusterConfig::default() }).await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client((leader + 1) % 3).await;
    run(&client, "CREATE TABLE t AS SELECT 0 AS id, 0 AS n").await;
    let ended = &AtomicBool::new(false);
    let everywhere = |sql| {
        join_all((0..3).map(move |coordinator| async move {
            let (client, mut runs) = (cluster.client(coordinator).await, 0);
            while !ended.load(Ordering::Relaxed) {
                run(&client, sql).await;
                runs += 1;
            }
            runs
        }))
    };
    let meanwhile = async {
        let started = Instant::now();
        while number(&client, "SELECT count(*) FROM system.snapshots('t') WHERE operation = 'replace'").await
            == 0
        {
            assert!(started.elapsed() < 3 * TIMEOUT, "the table is never compacted");
            sleep(Duration::from_millis(500)).await;
        }
        run(&client, "ALTER TABLE t SET OPTIONS (DATA_RETENTION_PERIOD_IN_HOURS = 1)").await;
        run(&client, "BEGIN").await;
        // Its commit takes several times as long as the competing commits.
        for _ in 0..5 {
            run(&client, "INSERT INTO t VALUES (2, 0)").await;
        }
        run(&client, "COMMIT").await;
        ended.store(true, Ordering::Relaxed);
    };
    let (inserts, updates, ()) = tokio::join!(
        everywhere("INSERT INTO t VALUES (1, 0)"),
        everywhere("UPDATE t SET n = n + 1 WHERE id = 0"),
        meanwhile
    );
    let (inserts, updates): (i64, i64) = (inserts.iter().sum(), updates.iter().sum());
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1 + inserts + 5);
    assert_eq!(number(&client, "SELECT sum(n) FROM t").await, updates);
    let request = ListJobsRequest { page_size: 1_000, ..Default::default() };
    let jobs = client.jobs().list_jobs(request).await.unwrap().into_inner().jobs;
    let in_vain: Vec<_> = jobs.iter().filter(|job| job.kind != "compact" && job.error.is_some()).collect();
    assert!(in_vain.is_empty(), "{in_vain:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_extremes_of_a_column_are_told_without_its_files() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t AS SELECT number::INT AS a FROM numbers(10)").await;
    let reads_files = async |sql| format!("{:?}", run(&client, sql).await).contains("DataSourceExec");
    assert!(!reads_files("EXPLAIN SELECT count(*), min(a), max(a) FROM t").await);
    assert!(reads_files("EXPLAIN SELECT max(a) FROM t WHERE a < 5").await);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_folder_of_a_table_leads_to_its_current_version() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t AS SELECT 1 AS a").await;
    let started = Instant::now();
    loop {
        let location = run(&client, "SELECT metadata_location FROM system.tables").await.remove(0).remove(0);
        let current = std::path::PathBuf::from(location.trim_start_matches("file://"));
        let hint = std::fs::read_to_string(current.with_file_name("version-hint.text")).unwrap_or_default();
        if current.ends_with(format!("{hint}.metadata.json")) {
            break;
        }
        assert!(started.elapsed() < TIMEOUT, "the hint says '{hint}', the table is at {}", current.display());
        sleep(Duration::from_millis(100)).await;
    }
    instance.stop().await;
}

/// The files in a directory whose names contain `part`.
fn files_in(folder: &Path, part: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    entries
        .filter(|entry| entry.file_name().to_string_lossy().contains(part))
        .map(|entry| entry.path())
        .collect()
}

/// Makes a file old enough for orphan file cleanup.
fn backdate(file: &Path) {
    let a_week_ago = SystemTime::now() - Duration::from_secs(7 * 24 * 3_600);
    std::fs::File::open(file).unwrap().set_modified(a_week_ago).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn purge_keeps_replaced_data_files_for_other_engines() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t (n INT) AUTO_OPTIMIZE = FALSE DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = 1")
        .await;
    run(&client, "INSERT INTO t VALUES (1)").await;
    let location = run(&client, "SELECT metadata_location FROM system.tables WHERE name = 't'").await;
    let metadata = Path::new(location[0][0].trim_start_matches("file://")).parent().unwrap();
    let data = metadata.with_file_name("data");
    let replaced = files_in(&data, ".parquet").remove(0);
    let manifest_list = files_in(metadata, "snap-").remove(0);
    backdate(&replaced);
    let orphan = data.join("orphan.parquet");
    let purge_orphan = async || {
        files::write(&orphan, "");
        backdate(&orphan);
        run(&client, "OPTIMIZE TABLE t PURGE").await;
    };
    purge_orphan().await;
    assert!(!orphan.exists());

    run(&client, "INSERT OVERWRITE t VALUES (2)").await;
    instance.clock().advance(Duration::from_secs(60));
    wait::until("the first snapshot expires", || async {
        sleep(Duration::from_millis(500)).await;
        run(&client, "OPTIMIZE TABLE t PURGE").await[0][1] == "1"
    })
    .await;
    // Right after an expiry, an unknown file may be one that another coordinator has scheduled for deletion.
    purge_orphan().await;
    instance.clock().advance(Duration::from_secs(60));
    wait::until("its manifest list is deleted", || async { !manifest_list.exists() }).await;
    assert!(replaced.exists() && orphan.exists());
    instance.stop().await;
}
