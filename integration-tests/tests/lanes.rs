//! Files loaded by several workers produce few data files, with each row once, even if the writing worker or a helper fails.
//!
//! One slice contains all files. The worker that holds it writes, and the other workers load portions for it. The timing is
//! deterministic: the store serves some requests and holds the rest until the test has injected its fault.

mod same_results;

use std::time::{Duration, Instant};

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::objectstore::{Operation, S3Server};
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::{files, show};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const FILES: usize = 400;
const ROWS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(120);
const HELPS: &str = "reading a portion for another worker";

const MERGES: &str = "merging rows for another worker";

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    let batches = timeout(TIMEOUT, client.query(sql)).await.expect("the statement ends");
    show::rows(&batches.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// One coordinator and two workers, files to load, and a table for them.
async fn cluster_with_files(table: &str) -> (Cluster, S3Server) {
    let s3 = S3Server::start(&["bucket"]).await;
    for file in 0..FILES {
        let path = s3.folder(&format!("bucket/in/{file:04}.csv"));
        files::write(&path, files::numbered_csv(file, ROWS));
    }
    // All files form one slice of about thirty portions.
    let config = ClusterConfig { coordinators: 1, lane_bytes: 2 << 20, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    let client = cluster.client(0).await;
    run(&client, table).await;
    run(&client, &s3.create_stage("s", "bucket")).await;
    (cluster, s3)
}

const TABLE: &str = "CREATE TABLE t (file INT, row INT, payload STRING)";
/// Every file has rows of all four partitions.
const PARTITIONED: &str =
    "CREATE TABLE t (file INT, row INT, payload STRING) PARTITION BY (truncate(25, row))";

/// Counts the rows whose source matches their values.
const EXACT_SOURCES: &str = "SELECT count(*) FROM t WHERE source$row = \"row\" + 1 \
    AND source$file = 'in/' || lpad(file::VARCHAR, 4, '0') || '.csv'";

/// Starts the load and returns midway: some files are done, and both workers are blocked reading others. Returns the load, the
/// writing worker and its helper.
async fn load_halfway(cluster: &Cluster, s3: &S3Server) -> (JoinHandle<usize>, usize, usize) {
    s3.hold(Operation::Read, "/bucket/in/", FILES / 4);
    let client = cluster.client(0).await;
    let load = tokio::spawn(async move { run(&client, "COPY INTO t FROM @s/in/").await.len() });
    let writer = cluster.busy_worker().await;
    let helper = 1 - writer;
    let start = Instant::now();
    while !cluster.worker_log(helper).contains(HELPS) {
        assert!(start.elapsed() < TIMEOUT, "nobody helps");
        sleep(Duration::from_millis(20)).await;
    }
    s3.wait_until_held(2).await;
    (load, writer, helper)
}

/// Asserts that every row is loaded once with its source, into `data_files` files, and that repeating the load adds nothing.
async fn assert_loaded(cluster: &Cluster, load: JoinHandle<usize>, data_files: usize) {
    assert_eq!(timeout(TIMEOUT, load).await.expect("the load ends").unwrap(), FILES);
    let oracle = Oracle::new(cluster.url(0));
    oracle.assert_exactly_once("t", FILES, ROWS).await;
    assert_eq!(oracle.data_files("t").await.len(), data_files);
    let client = cluster.client(0).await;
    assert_eq!(run(&client, EXACT_SOURCES).await, [[(FILES * ROWS).to_string()]]);
    assert!(run(&client, "COPY INTO t FROM @s/in/").await.is_empty(), "a repeated COPY loads nothing");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn two_workers_fill_one_data_file_over_flight() {
    let (cluster, s3) = cluster_with_files(TABLE).await;
    let (load, writer, helper) = load_halfway(&cluster, &s3).await;
    assert!(!cluster.worker_log(writer).contains(HELPS));
    s3.release();
    assert_loaded(&cluster, load, 1).await;
    let log = cluster.worker_log(helper);
    assert!(log.lines().filter(|line| line.contains(HELPS)).all(|line| line.contains("Flight")), "{log}");
    assert!(!cluster.worker_log(writer).contains("a helper failed"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn two_workers_fill_one_data_file_a_partition() {
    let (cluster, s3) = cluster_with_files(PARTITIONED).await;
    let (load, ..) = load_halfway(&cluster, &s3).await;
    s3.release();
    assert_loaded(&cluster, load, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_worker_that_writes_is_killed_halfway() {
    let (mut cluster, s3) = cluster_with_files(TABLE).await;
    let (load, writer, helper) = load_halfway(&cluster, &s3).await;
    cluster.kill_worker(writer);
    s3.release();
    // The former helper now writes.
    assert_loaded(&cluster, load, 1).await;
    assert_eq!(cluster.leader().await.1.workers[0].worker_id, format!("worker-{}", helper + 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_worker_that_helps_is_killed_halfway() {
    let (mut cluster, s3) = cluster_with_files(TABLE).await;
    let (load, _, helper) = load_halfway(&cluster, &s3).await;
    cluster.kill_worker(helper);
    s3.release();
    assert_loaded(&cluster, load, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_helper_is_killed_while_it_retains_the_rows_of_many_partitions() {
    let (mut cluster, s3) = cluster_with_files(PARTITIONED).await;
    // The last file blocks one reader, and the others finish all earlier portions.
    s3.hold(Operation::Read, &format!("/bucket/in/{:04}", FILES - 1), 0);
    let client = cluster.client(0).await;
    let load = tokio::spawn(async move { run(&client, "COPY INTO t FROM @s/in/").await.len() });
    let writer = cluster.busy_worker().await;
    // The second request is the overdue portion, repeated by a reader that has nothing else to do.
    s3.wait_until_held(2).await;
    cluster.kill_worker(1 - writer);
    s3.release();
    assert_loaded(&cluster, load, 4).await;
    assert!(cluster.worker_log(writer).contains("a helper's rows are lost"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_that_joins_during_a_load_gets_work() {
    let (mut cluster, s3) = cluster_with_files(TABLE).await;
    let (load, _, helper) = load_halfway(&cluster, &s3).await;
    let helped = |cluster: &Cluster| cluster.worker_log(helper).matches(HELPS).count();
    cluster.kill_worker(helper);
    let (before, start) = (helped(&cluster), Instant::now());
    cluster.restart_worker(helper);
    while helped(&cluster) == before {
        assert!(start.elapsed() < TIMEOUT, "the new process gets no work");
        sleep(Duration::from_millis(20)).await;
    }
    s3.release();
    assert_loaded(&cluster, load, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_worker_that_helps_stands_still() {
    let (cluster, s3) = cluster_with_files(TABLE).await;
    let (load, _, helper) = load_halfway(&cluster, &s3).await;
    cluster.worker(helper).freeze();
    s3.release();
    assert_loaded(&cluster, load, 1).await;
    cluster.worker(helper).thaw();
    // The rows that it had not sent yet were discarded.
    cluster.ready().await;
    Oracle::new(cluster.url(0)).assert_exactly_once("t", FILES, ROWS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_bad_row_that_a_helper_reads_is_an_error_of_its_file() {
    let (cluster, s3) = cluster_with_files(TABLE).await;
    for file in 0..FILES {
        let path = s3.folder(&format!("bucket/bad/{file:04}.csv"));
        files::write(&path, files::numbered_csv(file, ROWS) + "x,0,bad\n");
    }
    let client = cluster.client(0).await;
    let error = client.query("COPY INTO t FROM @s/bad/").await.unwrap_err().to_string();
    assert!(
        error.contains("invalid value 'x' for column 1 (file INT)") && error.contains("line 101"),
        "{error}"
    );
    let rows = run(&client, "COPY INTO t FROM @s/bad/ ON_ERROR = continue REJECTS = r").await;
    let rejected = "SELECT count(*), count(DISTINCT file) FROM r WHERE line = 101 AND source$file = file";
    assert_eq!(run(&client, rejected).await, [[FILES.to_string(), FILES.to_string()]]);
    assert_eq!(rows.len(), FILES);
    assert!(rows.iter().all(|row| row[1..3] == ["100", "1"] && row[4] == "101"), "{:?}", rows[0]);
    Oracle::new(cluster.url(0)).assert_exactly_once("t", FILES, ROWS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_row_of_a_skipped_file_remains_whichever_worker_is_killed() {
    for kills_writer in [false, true] {
        let (mut cluster, s3) = cluster_with_files(TABLE).await;
        // It is split, and its last row is bad.
        files::write(&s3.folder("bucket/in/0050x.csv"), files::numbered_csv(FILES, 20_000) + "x,0,bad\n");
        s3.hold(Operation::Read, "/bucket/in/0050x", 6);
        let client = cluster.client(0).await;
        let load =
            tokio::spawn(async move { run(&client, "COPY INTO t FROM @s/in/ ON_ERROR = SKIP_FILE").await });
        let writer = cluster.busy_worker().await;
        s3.wait_until_held(2).await;
        cluster.kill_worker(if kills_writer { writer } else { 1 - writer });
        s3.release();
        let report = load.await.unwrap();
        let skipped: Vec<_> =
            report.iter().filter(|row| row[1] == "0").map(|row| [&row[0], &row[4]]).collect();
        assert_eq!(skipped, [["in/0050x.csv", "20001"]]);
        Oracle::new(cluster.url(0)).assert_exactly_once("t", FILES, ROWS).await;
        assert_eq!(run(&cluster.client(0).await, EXACT_SOURCES).await, [[(FILES * ROWS).to_string()]]);
    }
}

/// Measures a load of the intended size: `STEVEDORE_LANE_FILES` (10,000) files of 50 KB.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes half a gigabyte"]
async fn ten_thousand_files_of_50_kb_over_two_workers() {
    let count: usize =
        std::env::var("STEVEDORE_LANE_FILES").map_or(10_000, |text| text.parse().expect("a number"));
    let rows = 50_000 / 32;
    let config = ClusterConfig { coordinators: 1, slice_bytes: 128 << 20, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    for file in 0..count {
        let text: String =
            (0..rows).map(|row| format!("{file},{row},{:020}\n", (file * row) % 999_983)).collect();
        files::write(&cluster.files().join(format!("in/{file:05}.csv")), text);
    }
    let client = cluster.client(0).await;
    run(&client, TABLE).await;
    let stage =
        format!("CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV)", cluster.files().display());
    run(&client, &stage).await;
    let start = Instant::now();
    let loaded = client.query("COPY INTO t FROM @s/in/").await.unwrap();
    let seconds = start.elapsed().as_secs_f64();
    assert_eq!(show::rows(&loaded).len(), count);
    let oracle = Oracle::new(cluster.url(0));
    let sizes: Vec<u64> =
        oracle.data_files("t").await.iter().map(|f| f.metadata().unwrap().len() >> 20).collect();
    let helped = |worker| cluster.worker_log(worker).matches(HELPS).count();
    println!(
        "{count} files in {seconds:.1} s: data files of {sizes:?} MiB; portions read by helpers: {:?}",
        [helped(0), helped(1)]
    );
    oracle.assert_exactly_once("t", count, rows).await;
    assert_eq!(sizes.len(), (count * 50_000).div_ceil(512 << 20).max(1));
}
