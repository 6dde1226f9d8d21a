//! Runs three coordinators and two workers as real processes, and kills or freezes them in the middle of a load. An independent
//! reader then checks that every row is in the table exactly once.
//!
//! The timing is deterministic: the files are on the test's S3 server, which serves some requests and holds the following ones
//! of that kind until the test has injected its fault.
//!
//! `cargo test` kills the leader once. `.ci/run` kills it in each phase of a job, and a worker once.

mod panics;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::large_bucket::LargeBucket;
use stevedore_integration_tests::objectstore::{Operation, S3Server};
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::{files, show, wait};
use stevedore_proto::v1;
use stevedore_proto::v1::JobPhase;
use stevedore_types::secret::SealingKey;
use tokio::time::{sleep, timeout};

/// Most tests make a slice of each file.
const FILES: usize = 60;
/// More than a batch of deletions.
const MORE_FILES: usize = 200;
const ROWS: usize = 100;
const COPY: &str = "COPY INTO t FROM @s/in/";
const KEY: &str = "the-load";
/// How long a load may take, even after a fault.
const TIMEOUT: Duration = Duration::from_secs(120);

fn file_of(s3: &S3Server, file: usize) -> PathBuf {
    s3.folder(&format!("bucket/in/{file:04}.csv"))
}

fn write_files(s3: &S3Server, range: std::ops::Range<usize>) {
    for file in range {
        files::write(&file_of(s3, file), files::numbered_csv(file, ROWS));
    }
}

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    let running = client.query(sql);
    let batches = timeout(TIMEOUT, running).await.expect("the statement ends");
    show::rows(&batches.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// One coordinator and one worker, and the directory that controls the coordinator's pause points.
pub(crate) async fn start_pausable() -> (Cluster, tempfile::TempDir) {
    let pauses = tempfile::tempdir().unwrap();
    let environment = vec![("STEVEDORE_TEST_PAUSE_DIR", pauses.path().display().to_string())];
    let config = ClusterConfig { coordinators: 1, workers: 1, environment, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    cluster.raised().await;
    (cluster, pauses)
}

/// A cluster, files to load in a bucket, and a table for them.
async fn cluster_with_files() -> (Cluster, S3Server) {
    let s3 = S3Server::start(&["bucket"]).await;
    (cluster_over(&s3, ClusterConfig::default()).await, s3)
}

/// Like `cluster_with_files`, with the table in S3 too. Input files and table data are in separate buckets.
async fn cluster_with_files_and_warehouse_in_s3(slice_bytes: u64) -> (Cluster, S3Server) {
    let s3 = S3Server::start(&["bucket", "lake"]).await;
    let warehouse = Some(("s3://lake/wh/".to_owned(), s3.connection().to_vec()));
    let config = ClusterConfig { warehouse, slice_bytes, ..ClusterConfig::default() };
    (cluster_over(&s3, config).await, s3)
}

async fn cluster_over(s3: &S3Server, config: ClusterConfig) -> Cluster {
    let cluster = Cluster::start(config).await;
    write_files(s3, 0..FILES);
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    run(&client, "CREATE TABLE t (file INT, row INT, payload STRING)").await;
    run(&client, &s3.create_stage("s", "bucket")).await;
    cluster
}

/// Submits a COPY through a coordinator without waiting for it to finish.
async fn submit(cluster: &Cluster, coordinator: usize, sql: &str) -> String {
    cluster.submit(coordinator, sql, KEY).await
}

async fn find_until(cluster: &Cluster, what: &str, reached: impl Fn(&v1::Job) -> bool) -> v1::Job {
    cluster.find_job_until(KEY, TIMEOUT, what, reached).await
}

/// Starts the load through a coordinator and returns midway: some files are done, and both workers are blocked reading the next
/// ones.
async fn load_halfway(cluster: &Cluster, s3: &S3Server, coordinator: usize) -> String {
    s3.hold(Operation::Read, "/bucket/in/", FILES / 4);
    let job = submit(cluster, coordinator, COPY).await;
    s3.wait_until_held(2).await;
    let found = find_until(cluster, "running", |job| {
        job.phase() == JobPhase::Running
            && job.progress.as_ref().is_some_and(|progress| progress.files_done > 0)
    })
    .await;
    assert!(found.progress.unwrap().files_done < FILES as u64);
    job
}

/// Asserts that the job is found by its key and has committed `files` files of `rows` rows, each row exactly once.
async fn assert_committed(cluster: &Cluster, s3: &S3Server, job_id: &str, files: usize, rows: usize) {
    let job = find_until(cluster, "ended", has_ended).await;
    assert_eq!(job.job_id, job_id);
    assert_eq!(job.phase(), JobPhase::Committed, "{job:?}");
    assert_eq!(job.rows_loaded, (files * rows) as u64);
    assert_in_table(cluster, s3, files, rows).await;
}

async fn assert_in_table(cluster: &Cluster, s3: &S3Server, files: usize, rows: usize) {
    let (leader, _) = cluster.leader().await;
    Oracle::with_buckets(cluster.url(leader), s3.root()).assert_exactly_once("t", files, rows).await;
    let counted = run(&cluster.client(leader).await, "SELECT count(*) FROM t").await;
    assert_eq!(counted, [[(files * rows).to_string()]]);
}

/// Asserts that the job is found by its key and has committed every row once, that repeating the COPY loads nothing, and that
/// after adding a file only that file is loaded.
async fn assert_loaded_exactly_once(cluster: &Cluster, s3: &S3Server, job_id: &str) {
    assert_files_loaded_exactly_once(cluster, s3, job_id, FILES).await;
}

async fn assert_files_loaded_exactly_once(cluster: &Cluster, s3: &S3Server, job_id: &str, files: usize) {
    assert_committed(cluster, s3, job_id, files, ROWS).await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    assert!(run(&client, COPY).await.is_empty(), "a repeated COPY loads nothing");
    let request =
        v1::SubmitJobRequest { sql: COPY.into(), idempotency_key: KEY.into(), ..Default::default() };
    let again = client.jobs().submit_job(request).await.unwrap().into_inner();
    assert_eq!((again.job_id.as_str(), again.existing), (job_id, true));
    write_files(s3, files..files + 1);
    assert_eq!(run(&client, COPY).await.len(), 1);
    assert_in_table(cluster, s3, files + 1, ROWS).await;
}

/// Asserts that a restarted coordinator eventually returns the rows that [`assert_loaded_exactly_once`] left.
async fn assert_answers(cluster: &Cluster, coordinator: usize) {
    let start = Instant::now();
    loop {
        if let Ok(client) = Client::connect(cluster.url(coordinator)).await
            && let Ok(batches) = client.query("SELECT count(*) FROM t").await
        {
            assert_eq!(show::rows(&batches), [[((FILES + 1) * ROWS).to_string()]]);
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "coordinator {coordinator} does not come back");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_is_killed_during_a_copy() {
    let (mut cluster, s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    // Submit through a follower, which survives.
    let job = load_halfway(&cluster, &s3, (leader + 1) % 3).await;
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    s3.release();
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
    // The killed coordinator restarts and catches up.
    cluster.restart_coordinator(leader);
    assert_answers(&cluster, leader).await;
}

/// No slice is accepted while the second hundred files are held, so only the leader, which the workers report to, knows of any
/// progress.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_coordinator_tells_how_far_running_slices_are() {
    let s3 = S3Server::start(&["bucket"]).await;
    let config = ClusterConfig { slice_bytes: 1 << 30, ..ClusterConfig::default() };
    let cluster = cluster_over(&s3, config).await;
    write_files(&s3, FILES..MORE_FILES);
    let (leader, _) = cluster.leader().await;
    // By name, because a worker requests many files at once, and makes no progress until it has the first.
    s3.hold(Operation::Read, "/bucket/in/01", 0);
    let job = submit(&cluster, leader, COPY).await;
    s3.wait_until_held(2).await;
    for follower in (0..3).filter(|coordinator| *coordinator != leader) {
        let client = cluster.client(follower).await;
        let start = Instant::now();
        loop {
            let request = v1::GetJobRequest { job_id: job.clone(), ..Default::default() };
            let progress = client.jobs().get_job(request).await.unwrap().into_inner().progress.unwrap();
            if progress.files_done > 0 && progress.rows > 0 && progress.bytes_done > 0 {
                assert!(progress.files_done <= (MORE_FILES / 2) as u64, "{progress:?}");
                break;
            }
            assert!(start.elapsed() < TIMEOUT, "coordinator {follower} tells no progress: {progress:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }
    s3.release();
    assert_files_loaded_exactly_once(&cluster, &s3, &job, MORE_FILES).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_is_killed_during_a_slice() {
    let (mut cluster, s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    let job = load_halfway(&cluster, &s3, leader).await;
    let worker = cluster.busy_worker().await;
    cluster.kill_worker(worker);
    s3.release();
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn everything_is_killed_at_once_and_started_again() {
    let (mut cluster, s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    let job = load_halfway(&cluster, &s3, leader).await;
    cluster.kill_all();
    s3.release();
    cluster.restart_all();
    cluster.ready().await;
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_that_was_frozen_past_its_lease_doubles_nothing() {
    let (cluster, s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    let job = load_halfway(&cluster, &s3, leader).await;
    let zombie = cluster.busy_worker().await;
    cluster.worker(zombie).freeze();
    s3.release();
    // The other worker finishes the load alone.
    find_until(&cluster, "ended", has_ended).await;
    cluster.worker(zombie).thaw();
    // The worker registers again, and its stale reports are rejected.
    cluster.ready().await;
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_waits_for_its_coordinator_to_come_back_and_its_statement_runs_once() {
    let (mut cluster, s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    s3.hold(Operation::Read, "/bucket/in/", FILES / 4);
    let loading = tokio::spawn(async move { client.query(COPY).await });
    s3.wait_until_held(2).await;
    cluster.kill_coordinator(leader);
    s3.release();
    cluster.restart_coordinator(leader);
    let loaded = timeout(TIMEOUT, loading).await.expect("the COPY ends").unwrap();
    assert_eq!(show::rows(&loaded.unwrap()).len(), FILES);
    assert_in_table(&cluster, &s3, FILES, ROWS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_coordinator_that_is_asked_to_stop_hands_over_and_waits_for_nobody() {
    let mut cluster = Cluster::start(ClusterConfig::default()).await;
    let (leader, _) = cluster.leader().await;
    let idle = cluster.client(leader).await;
    run(&idle, "SELECT 1").await;
    cluster.stop_coordinator(leader).await;
    assert!(
        !cluster.coordinator_log(leader).contains("aborting calls"),
        "{}",
        cluster.coordinator_log(leader)
    );
    // A client that lists several coordinators reaches one that is running.
    let stopped = cluster.url(leader).trim_start_matches("http://");
    let other = cluster.url((leader + 1) % 3).trim_start_matches("http://");
    let client = Client::connect(&format!("grpc://{stopped},{other}")).await.unwrap();
    assert_eq!(run(&client, "SELECT 1 + 1").await, [["2"]]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_coordinator_with_another_sealing_key_does_not_start() {
    let mut cluster = Cluster::start(ClusterConfig::default()).await;
    let (leader, _) = cluster.leader().await;
    let other = SealingKey::generate_text().expose().clone();
    cluster.kill_coordinator(leader);
    cluster.restart_coordinator_in_vain(leader, &[("STEVEDORE_SEALING_KEY", other)]).await;
    let log = cluster.coordinator_log(leader);
    assert!(log.contains("the other coordinators need key"), "{log}");
    cluster.restart_coordinator(leader);
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn queries_go_to_workers_that_answer() {
    let (cluster, _s3) = cluster_with_files().await;
    let (leader, _) = cluster.leader().await;
    cluster.worker(0).freeze();
    // Query through the leader and the followers, both before and after they notice the frozen worker.
    for query in 0..8 {
        let client = cluster.client((leader + query) % 3).await;
        let answered = timeout(TIMEOUT, client.query("SELECT 1 + 1")).await.expect("a query ends");
        assert_eq!(show::rows(&answered.unwrap()), [["2"]]);
    }
    cluster.worker(0).thaw();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_while_it_lists_and_claims_files() {
    const MANY: usize = 1_100;
    let s3 = S3Server::start(&["bucket"]).await;
    let mut cluster =
        cluster_over(&s3, ClusterConfig { slice_bytes: 4_096, ..ClusterConfig::default() }).await;
    for file in 0..MANY {
        files::write(&s3.folder(&format!("bucket/many/{file:04}.csv")), files::numbered_csv(file, 1));
    }
    let (leader, _) = cluster.leader().await;
    // A page has a thousand files. The first page is returned and its files are claimed; the second never arrives.
    s3.hold(Operation::List, "prefix=many", 1);
    let job = submit(&cluster, (leader + 1) % 3, "COPY INTO t FROM @s/many/").await;
    s3.wait_until_held(1).await;
    let found = find_until(&cluster, "claiming", |job| job.phase() == JobPhase::Claiming).await;
    assert_eq!(found.job_id, job);
    let client = cluster.client((leader + 1) % 3).await;
    let start = Instant::now();
    loop {
        let request = v1::ListJobFilesRequest { job_id: job.clone(), ..Default::default() };
        if !client.jobs().list_job_files(request).await.unwrap().into_inner().files.is_empty() {
            break;
        }
        assert!(start.elapsed() < TIMEOUT, "no file is claimed");
        sleep(Duration::from_millis(20)).await;
    }
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    s3.release();
    assert_committed(&cluster, &s3, &job, MANY, 1).await;
    let client = cluster.client(successor).await;
    assert!(run(&client, "COPY INTO t FROM @s/many/").await.is_empty(), "a repeated COPY loads nothing");
}

/// Each coordinator plans slices of a different size, and one of the two workers is killed with the leader.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_while_it_plans_slices_and_its_successor_plans_otherwise() {
    // The first command plans slices for about 500 files, and the leader pauses before the second.
    const MANY: usize = 3_000;
    const SEALED: &str = "listed, claimed and planned";
    let bucket = LargeBucket::start(MANY, 1).await;
    let pauses = tempfile::tempdir().unwrap();
    let pause = pauses.path().join("plan-more-slices");
    files::write(&pause, "");
    let config = ClusterConfig {
        slice_bytes: 500,
        slice_bytes_step: 700,
        environment: vec![
            ("RUST_LOG", "info,stevedore_jobs::planner=debug".to_owned()),
            ("STEVEDORE_TEST_PAUSE_DIR", pauses.path().display().to_string()),
        ],
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::start(config).await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    run(&client, &bucket.create_stage("s")).await;
    run(&client, "CREATE TABLE t (file INT, row INT, payload STRING)").await;
    let job = submit(&cluster, (leader + 1) % 3, COPY).await;
    let has_logged = |cluster: &Cluster, coordinator: usize, what: &str| {
        cluster.coordinator_log(coordinator).lines().any(|line| line.contains(what) && line.contains(&job))
    };
    wait::until("slices are planned", || async { has_logged(&cluster, leader, "planned slices") }).await;
    cluster.kill_coordinator(leader);
    cluster.kill_worker(1);
    assert!(!has_logged(&cluster, leader, SEALED), "the leader finished planning");
    std::fs::remove_file(&pause).unwrap();

    let ended = find_until(&cluster, "ended", has_ended).await;
    assert_eq!((ended.job_id.as_str(), ended.phase()), (job.as_str(), JobPhase::Committed), "{ended:?}");
    assert_eq!(ended.rows_loaded, MANY as u64);
    let (successor, _) = cluster.leader().await;
    Oracle::new(cluster.url(successor)).assert_exactly_once("t", MANY, 1).await;
    assert!(has_logged(&cluster, successor, SEALED), "the successor has sealed the job");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_and_a_worker_are_killed_while_a_load_brings_a_column() {
    let (mut cluster, s3) = cluster_with_files_and_warehouse_in_s3(1).await;
    for file in 0..MORE_FILES {
        let record = |row| format!("{{\"file\":{file},\"row\":{row},\"brought\":\"{file}-{row}\"}}\n");
        let records: String = (0..ROWS).map(record).collect();
        files::write(&s3.folder(&format!("bucket/nd/{file:04}.ndjson")), records);
    }
    let (leader, _) = cluster.leader().await;
    let create = "CREATE TABLE e (file INT, row INT) ENABLE_SCHEMA_EVOLUTION = true";
    run(&cluster.client(leader).await, create).await;

    // While a worker inspects the files for the leader, after the first slices have met the new field.
    s3.hold(Operation::Read, "/bucket/nd/", MORE_FILES / 2);
    let copy = "COPY INTO e FROM @s/nd/ FILE_FORMAT = (TYPE = NDJSON)";
    let job = submit(&cluster, (leader + 1) % 3, copy).await;
    s3.wait_until_held(1).await;
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);

    // While slices write the column.
    s3.hold(Operation::Write, ".parquet", MORE_FILES / 4);
    find_until(&cluster, "running", |job| job.phase() == JobPhase::Running).await;
    s3.wait_until_held(2).await;
    let worker = cluster.busy_worker().await;
    cluster.kill_worker(worker);
    s3.release();

    let found = find_until(&cluster, "ended", has_ended).await;
    assert_eq!((found.phase(), found.job_id), (JobPhase::Committed, job));
    let client = cluster.client(successor).await;
    Oracle::with_buckets(cluster.url(successor), s3.root()).assert_exactly_once("e", MORE_FILES, ROWS).await;
    let columns =
        run(&client, "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'e'")
            .await;
    assert_eq!(columns, [["file", "INT"], ["row", "INT"], ["brought", "VARCHAR"]]);
    let right = "SELECT count(*) FROM e WHERE brought = concat(file::STRING, '-', row::STRING)";
    assert_eq!(run(&client, right).await, [[(MORE_FILES * ROWS).to_string()]]);
    assert!(run(&client, copy).await.is_empty(), "a repeated COPY loads nothing");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_while_it_purges_what_was_loaded() {
    const PURGE: &str = "COPY INTO t FROM @s/in/ PATTERN = '[0-9]+[.]csv' PURGE = TRUE";
    // These are done, but not yet recorded.
    const DELETED: usize = 130;
    let s3 = S3Server::start(&["bucket"]).await;
    let mut cluster =
        cluster_over(&s3, ClusterConfig { slice_bytes: 64 << 10, ..ClusterConfig::default() }).await;
    write_files(&s3, FILES..MORE_FILES);
    files::write(&s3.folder("bucket/in/not-loaded.csv"), "1,1,a\n");
    files::write(&s3.folder("bucket/elsewhere/0000.csv"), "1,1,a\n");
    let (leader, _) = cluster.leader().await;
    s3.hold(Operation::Delete, "/bucket", DELETED);
    let job = submit(&cluster, (leader + 1) % 3, PURGE).await;
    s3.wait_until_held(MORE_FILES - DELETED).await;
    let is_there = |file: usize| file_of(&s3, file).exists();
    let remaining = || (0..MORE_FILES).filter(|file| is_there(*file)).count();
    wait::until("the other deletions are done", || async { remaining() == MORE_FILES - DELETED }).await;
    let found = find_until(&cluster, "purging", |job| job.phase() == JobPhase::Purging).await;
    assert_eq!(found.rows_loaded, (MORE_FILES * ROWS) as u64);
    // A file that is recreated after its deletion, or changed before it, has content that was not loaded.
    let again = (0..MORE_FILES).rev().find(|file| !is_there(*file)).unwrap();
    let changed = (0..MORE_FILES).rev().find(|file| is_there(*file)).unwrap();
    for file in [again, changed] {
        files::write(&file_of(&s3, file), "other,content\n");
    }
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    s3.release();
    assert_committed(&cluster, &s3, &job, MORE_FILES, ROWS).await;
    let mut left: Vec<usize> = (0..MORE_FILES).filter(|file| is_there(*file)).collect();
    left.sort_unstable();
    let mut kept = [again, changed];
    kept.sort_unstable();
    assert_eq!(left, kept, "exactly what was loaded is gone");
    assert!(s3.folder("bucket/in/not-loaded.csv").exists());
    assert!(s3.folder("bucket/elsewhere/0000.csv").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_while_it_purges_to_a_directory() {
    const MOVE: &str = "COPY INTO t FROM @s/in/ PURGE_TO = '@s/done/'";
    const MOVED: usize = 20;
    let s3 = S3Server::start(&["bucket"]).await;
    let mut cluster = cluster_over(&s3, ClusterConfig::default()).await;
    // Every second name is taken, by a file of the same size.
    let mut expected: Vec<String> = (0..FILES).map(|file| files::numbered_csv(file, ROWS)).collect();
    for file in (0..FILES).step_by(2) {
        let other = expected[file].replace(',', ";");
        files::write(&s3.folder(&format!("bucket/done/{file:04}.csv")), &other);
        expected.push(other);
    }
    let (leader, _) = cluster.leader().await;
    s3.hold_answers(Operation::Write, "/bucket/done/", MOVED);
    let job = submit(&cluster, (leader + 1) % 3, MOVE).await;
    // These files are copied at the same time, and none of them is deleted yet.
    s3.wait_until_held(FILES - MOVED).await;
    cluster.kill_coordinator(leader);
    s3.release();
    assert_committed(&cluster, &s3, &job, FILES, ROWS).await;
    assert!((0..FILES).all(|file| !file_of(&s3, file).exists()));
    let archive = s3.folder("bucket/done").read_dir().unwrap();
    let mut archived: Vec<String> =
        archive.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    archived.sort();
    expected.sort();
    assert!(archived == expected, "{} files instead of {}, or other ones", archived.len(), expected.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_is_killed_over_a_warehouse_in_s3() {
    let (mut cluster, s3) = cluster_with_files_and_warehouse_in_s3(1).await;
    let (leader, _) = cluster.leader().await;
    let job = load_halfway(&cluster, &s3, leader).await;
    let worker = cluster.busy_worker().await;
    cluster.kill_worker(worker);
    s3.release();
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
}

/// Submits the load through a follower and returns while the leader is committing. The server holds the write of the new table
/// version, either before or after executing it.
async fn load_to_commit(cluster: &Cluster, s3: &S3Server, leader: usize) -> String {
    let job = submit(cluster, (leader + 1) % 3, COPY).await;
    s3.wait_until_held(1).await;
    let found = find_until(cluster, "committing", |job| job.phase() == JobPhase::Committing).await;
    assert_eq!(found.job_id, job);
    job
}

fn versions_written(s3: &S3Server) -> usize {
    let metadata = std::fs::read_dir(s3.folder("lake/wh/default")).unwrap();
    let files = metadata.flat_map(|table| std::fs::read_dir(table.unwrap().path().join("metadata")).unwrap());
    files
        .filter(|file| file.as_ref().unwrap().file_name().to_string_lossy().ends_with(".metadata.json"))
        .count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_before_its_commit_is_written() {
    let (mut cluster, s3) = cluster_with_files_and_warehouse_in_s3(20 << 10).await;
    let (leader, _) = cluster.leader().await;
    let versions = versions_written(&s3);
    s3.hold(Operation::Write, ".metadata.json", 0);
    let job = load_to_commit(&cluster, &s3, leader).await;
    assert_eq!(versions_written(&s3), versions);
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    // The killed leader's request may only now be executed.
    s3.release();
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_leader_is_killed_when_its_commit_is_written_and_not_agreed() {
    let (mut cluster, s3) = cluster_with_files_and_warehouse_in_s3(20 << 10).await;
    let (leader, _) = cluster.leader().await;
    let versions = versions_written(&s3);
    s3.hold_answers(Operation::Write, ".metadata.json", 0);
    let job = load_to_commit(&cluster, &s3, leader).await;
    assert_eq!(versions_written(&s3), versions + 1);
    cluster.kill_coordinator(leader);
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    s3.release();
    assert_loaded_exactly_once(&cluster, &s3, &job).await;
    // The killed leader restarts and serves the committed version, not the one that it wrote.
    cluster.restart_coordinator(leader);
    assert_answers(&cluster, leader).await;
}
