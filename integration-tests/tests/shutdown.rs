//! The HTTP health checks that a supervisor uses, and graceful shutdown, whose only visible effect is that other processes take
//! over the work.

use std::time::{Duration, Instant};

use stevedore_integration_tests::cluster::{Cluster, ClusterConfig, TIMEOUT};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::objectstore::{Operation, S3Server};
use stevedore_integration_tests::{files, show};
use stevedore_proto::v1::JobPhase;
use tokio::time::sleep;

const FILES: usize = 8;
const ROWS: usize = 10;
const KEY: &str = "the-load";

/// Waits until a coordinator returns the expected response for a path.
async fn answers(cluster: &Cluster, coordinator: usize, path: &str, expected: (u16, &str)) {
    let start = Instant::now();
    loop {
        let answer = cluster.coordinator_http(coordinator, path).await;
        if answer.as_ref().is_some_and(|(status, text)| (*status, text.as_str()) == expected) {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "coordinator {coordinator} answers {path} with {answer:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_coordinator_says_that_it_is_stopping_and_goes_on_until_others_know() {
    let config = ClusterConfig {
        workers: 1,
        http: true,
        coordinator_options: "stop_pause_seconds = 5",
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::start(config).await;
    for coordinator in 0..3 {
        for (path, text) in [("/health", "ok\n"), ("/started", "started\n"), ("/ready", "ready\n")] {
            answers(&cluster, coordinator, path, (200, text)).await;
        }
    }
    assert_eq!(cluster.worker_http(0, "/ready").await.unwrap(), (200, "ready\n".to_owned()));

    let (leader, _) = cluster.leader().await;
    cluster.coordinator(leader).terminate();
    answers(&cluster, leader, "/ready", (503, "the coordinator is stopping\n")).await;
    answers(&cluster, leader, "/health", (200, "ok\n")).await;
    let rows = cluster.client(leader).await.query("SELECT 1 + 1").await.unwrap();
    assert_eq!(show::rows(&rows), [["2"]]);
    assert_eq!(cluster.coordinator_exit(leader).await, Some(0));

    // A member without a leader must stay available, so that it can report this to clients.
    let (successor, _) = cluster.leader().await;
    assert_ne!(successor, leader);
    cluster.kill_coordinator(successor);
    let last = 3 - leader - successor;
    let start = Instant::now();
    while cluster.status(last).await.is_none_or(|status| status.leader_id != 0) {
        assert!(start.elapsed() < TIMEOUT, "the last coordinator believes in a leader");
        sleep(Duration::from_millis(50)).await;
    }
    answers(&cluster, last, "/ready", (200, "ready\n")).await;
}

/// Starts a load and blocks both workers while they read.
async fn load_halfway(grace: &str) -> (Cluster, S3Server) {
    let s3 = S3Server::start(&["bucket"]).await;
    let config = ClusterConfig {
        coordinators: 1,
        // Long enough that no slice is reassigned because its lease expired.
        lease_ms: 600_000,
        environment: vec![("STEVEDORE_STOP_GRACE_SECONDS", grace.to_owned())],
        ..ClusterConfig::default()
    };
    let cluster = Cluster::start(config).await;
    for file in 0..FILES {
        let path = s3.folder(&format!("bucket/in/{file:04}.csv"));
        files::write(&path, files::numbered_csv(file, ROWS));
    }
    let client = cluster.client(0).await;
    client.query("CREATE TABLE t (file INT, row INT, payload STRING)").await.unwrap();
    client.query(&s3.create_stage("s", "bucket")).await.unwrap();
    s3.hold(Operation::Read, "/bucket/in/", 2);
    cluster.submit(0, "COPY INTO t FROM @s/in/", KEY).await;
    s3.wait_until_held(2).await;
    (cluster, s3)
}

async fn assert_loaded(cluster: &Cluster) {
    let job = cluster.find_job_until(KEY, TIMEOUT, "ended", has_ended).await;
    assert_eq!((job.phase(), job.rows_loaded), (JobPhase::Committed, (FILES * ROWS) as u64), "{job:?}");
}

const GIVEN_BACK: &str = "a stopping worker returned a slice";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_finishes_what_it_runs_before_it_stops() {
    let (mut cluster, s3) = load_halfway("600").await;
    cluster.worker(0).terminate();
    let start = Instant::now();
    while !cluster.status(0).await.unwrap().workers.iter().any(|worker| worker.stopping) {
        assert!(start.elapsed() < TIMEOUT, "the leader does not know that a worker is stopping");
        sleep(Duration::from_millis(20)).await;
    }
    s3.release();
    assert_eq!(cluster.worker_exit(0).await, Some(0));
    assert_loaded(&cluster).await;
    assert!(!cluster.coordinator_log(0).contains(GIVEN_BACK));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_a_worker_has_no_time_to_finish_runs_elsewhere_at_once() {
    let (mut cluster, s3) = load_halfway("0").await;
    cluster.worker(0).terminate();
    assert_eq!(cluster.worker_exit(0).await, Some(0));
    s3.release();
    assert_loaded(&cluster).await;
    assert!(cluster.coordinator_log(0).contains(GIVEN_BACK));
}
