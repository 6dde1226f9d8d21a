//! Monitoring a cluster: slot counts for an autoscaler, metrics for dashboards and alerts, and the status summary.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use stevedore_integration_tests::cluster::{Cluster, ClusterConfig, TIMEOUT};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::objectstore::S3Server;
use stevedore_integration_tests::{files, server};
use stevedore_proto::v1::{JobPhase, SubmitJobRequest};
use tokio::time::{Duration, sleep};

mod audit;
mod tls;

const FILES: usize = 3;
const KEY: &str = "the-load";

/// The number that KEDA's metrics-api scaler reads with `valueLocation: slots_wanted`. At 0 it may stop all workers.
async fn slots_wanted(cluster: &Cluster, coordinator: usize) -> f64 {
    let (status, text) = cluster.coordinator_http(coordinator, "/scaling/etl").await.unwrap();
    assert_eq!(status, 200, "{text}");
    serde_json::from_str::<serde_json::Value>(&text).unwrap()["slots_wanted"].as_f64().unwrap()
}

async fn wait_for_slots(cluster: &Cluster, coordinator: usize, expected: f64) {
    let start = Instant::now();
    loop {
        let wanted = slots_wanted(cluster, coordinator).await;
        if (wanted - expected).abs() < f64::EPSILON {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "coordinator {coordinator} wants {wanted} slots, not {expected}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// The output of `stevedore status`.
async fn status(cluster: &Cluster, coordinator: usize) -> String {
    let url = cluster.url(coordinator).to_owned();
    let run = move || Command::new(server::binary()).args(["status", "--addr", &url]).output().unwrap();
    let output = tokio::task::spawn_blocking(run).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A cluster whose only worker is in the warehouse `etl`, a table, and input files served over HTTP.
async fn cluster_with_files(coordinators: usize) -> (Cluster, S3Server) {
    let s3 = S3Server::start(&["bucket"]).await;
    let config = ClusterConfig {
        coordinators,
        workers: 1,
        groups: vec!["etl"],
        http: true,
        tls: true,
        ..ClusterConfig::default()
    };
    let cluster = Cluster::start(config).await;
    for file in 0..FILES {
        files::write(&s3.folder(&format!("bucket/in/{file}.csv")), files::numbered_csv(file, 10));
    }
    let client = cluster.client(0).await;
    client.query("CREATE TABLE t (file INT, row INT, payload STRING)").await.unwrap();
    client.query(&s3.create_stage("s", "bucket")).await.unwrap();
    (cluster, s3)
}

async fn submit_copy(cluster: &Cluster) {
    let request = SubmitJobRequest {
        sql: "COPY INTO t FROM @s/in/".to_owned(),
        idempotency_key: KEY.to_owned(),
        settings: [("warehouse".to_owned(), "etl".to_owned())].into(),
        ..SubmitJobRequest::default()
    };
    cluster.client(0).await.jobs().submit_job(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_coordinator_tells_an_autoscaler_the_slots_that_a_warehouse_could_use() {
    let (mut cluster, _s3) = cluster_with_files(3).await;
    cluster.worker(0).terminate();
    assert_eq!(cluster.worker_exit(0).await, Some(0));
    for coordinator in 0..3 {
        wait_for_slots(&cluster, coordinator, 0.0).await;
    }
    submit_copy(&cluster).await;
    for coordinator in 0..3 {
        wait_for_slots(&cluster, coordinator, FILES as f64).await;
    }
    let lacking = "a worker of warehouse 'etl'";
    cluster.find_job_until(KEY, TIMEOUT, "waiting", |job| job.waits_for == lacking).await;
    let screen = status(&cluster, 1).await;
    assert!(screen.contains(&format!("! 1 job is waiting for {lacking}.")), "{screen}");

    cluster.restart_worker(0);
    let job = cluster.find_job_until(KEY, TIMEOUT, "ended", has_ended).await;
    assert_eq!((job.phase(), job.waits_for.as_str()), (JobPhase::Committed, ""));
    for coordinator in 0..3 {
        wait_for_slots(&cluster, coordinator, 0.0).await;
    }
    let screen = status(&cluster, 2).await;
    assert!(screen.contains("worker-1") && !screen.contains("waiting for"), "{screen}");
    let (refused, _) = cluster.coordinator_http(0, "/scaling/no%20name").await.unwrap();
    assert_eq!(refused, 400);
}

/// The metric names that occur in `text`.
fn metrics_in(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("stevedore_") || word.starts_with("process_")).map(str::to_owned)
}

/// The queries of all panels, alerts and tables of metrics.
fn queries() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folder = root.join("deploy/dashboards");
    let mut queries = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if name.ends_with("_test.yaml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let expressions = text
            .lines()
            .map(str::trim)
            .filter_map(|line| line.strip_prefix("expr: ").or_else(|| line.strip_prefix("\"expr\": ")));
        let before = queries.len();
        queries.extend(expressions.map(|expression| (name.clone(), expression.to_owned())));
        assert!(queries.len() > before, "{name} asks for nothing");
    }
    let guide = std::fs::read_to_string(root.join("docs/operator/monitoring.md")).unwrap();
    // That counter appears only after a failed sign-in.
    let rows =
        guide.lines().filter(|line| line.starts_with("| `stevedore_") && !line.contains("failed_sign_ins"));
    queries.extend(rows.map(|row| ("the operator's guide".to_owned(), row.to_owned())));
    queries
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn dashboards_alerts_and_the_guide_name_metrics_that_there_are() {
    let (cluster, s3) = cluster_with_files(1).await;
    let (keys, url) =
        (s3.connection().map(|(key, value)| format!("{key} = '{value}'")).join(" "), s3.endpoint());
    for sql in [
        "CREATE TABLE piped LIKE t",
        "CREATE TABLE history (id INT NOT NULL)",
        "CREATE TABLE latest FROM CHANGES history ON (id)",
        &format!("CREATE CONNECTION c STORAGE_TYPE = 's3' {keys}"),
        // The queue does not exist, so the pipe finds its files by listing.
        &format!(
            "CREATE NOTIFICATION INTEGRATION q TYPE = SQS ENABLED = TRUE \
             SQS = (url = '{url}/1/q', connection_name = 'c')"
        ),
        "CREATE PIPE p AUTO_INGEST = TRUE INTEGRATION = 'q' WAREHOUSE = 'etl' MAX_DELAY = 0 \
         AS COPY INTO piped FROM @s/in/",
    ] {
        cluster.client(0).await.query(sql).await.unwrap();
    }
    submit_copy(&cluster).await;
    cluster.find_job_until(KEY, TIMEOUT, "ended", has_ended).await;
    // This load stays pending, because the default warehouse has no worker.
    let waiting =
        SubmitJobRequest { sql: "COPY INTO t FROM @s/in/ FORCE = TRUE".to_owned(), ..Default::default() };
    cluster.client(0).await.jobs().submit_job(waiting).await.unwrap();
    let queries = queries();
    let start = Instant::now();
    loop {
        let pages = [cluster.coordinator_http(0, "/metrics").await, cluster.worker_http(0, "/metrics").await];
        let pages: String = pages.into_iter().map(|page| page.unwrap().1).collect();
        // A histogram's TYPE line has the base name; its samples have suffixes.
        let there: BTreeSet<String> = pages.lines().filter_map(|line| metrics_in(line).next()).collect();
        let missing: Vec<_> = queries
            .iter()
            .filter(|(_, query)| metrics_in(query).any(|metric| !there.contains(&metric)))
            .collect();
        if missing.is_empty() {
            return;
        }
        // Some metrics are only updated periodically.
        assert!(
            start.elapsed() < Duration::from_secs(30),
            "{missing:#?} name metrics that are not in\n{pages}"
        );
        sleep(Duration::from_millis(200)).await;
    }
}
