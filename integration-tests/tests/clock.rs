//! Schedules, retries and expiry follow the injected clock, and running work survives its skips.

use std::time::Duration;

use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::objectstore::{Operation, S3Server};
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::{files, show, wait};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);

async fn query(client: &Client, sql: &str) -> Vec<String> {
    show::rows(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}"))).concat()
}

/// Uses a new session, because idle sessions expire.
async fn run(instance: &TestInstance, sql: &str) -> Vec<String> {
    query(&instance.client().await, sql).await
}

async fn wait_for(instance: &TestInstance, sql: &str, expected: &str) {
    wait::until(sql, || async { run(instance, sql).await == [expected] }).await;
}

async fn advance_until(instance: &TestInstance, step: Duration, sql: &str, expected: &str) {
    wait::until(sql, || async {
        instance.clock().advance(step);
        run(instance, sql).await == [expected]
    })
    .await;
}

/// An instance with the table `t` and the stage `s`.
async fn start() -> TestInstance {
    let instance = TestInstance::start().await;
    run(&instance, "CREATE TABLE t (n INT)").await;
    let root = instance.files().display();
    run(&instance, &format!("CREATE STAGE s URL = 'fs://{root}/' FILE_FORMAT = (TYPE = CSV)")).await;
    instance
}

#[tokio::test(flavor = "multi_thread")]
async fn hourly_task_runs_and_its_history_expires() {
    let instance = start().await;
    run(&instance, "CREATE TASK k SCHEDULE = 1 HOUR AS INSERT INTO t VALUES (1)").await;
    run(&instance, "ALTER TASK k RESUME").await;
    let succeeded = "SELECT count(*) FROM system.task_history WHERE state = 'SUCCEEDED'";
    for runs in ["1", "2"] {
        instance.clock().advance(HOUR);
        wait_for(&instance, succeeded, runs).await;
    }
    run(&instance, "ALTER TASK k SUSPEND").await;

    instance.clock().advance(40 * DAY);
    wait_for(&instance, succeeded, "0").await;
    wait_for(&instance, "SELECT count(*) FROM system.jobs", "0").await;
    // The ticket of a new statement has not expired, although its id contains real time.
    run(&instance, "INSERT INTO t VALUES (1)").await;
    assert_eq!(run(&instance, "SELECT count(*) FROM t").await, ["3"]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_with_hourly_listings_loads_files_and_gives_up_on_a_bad_one() {
    let instance = start().await;
    files::write(&instance.files().join("a.csv"), "1\n");
    let options = "AUTO_INGEST = TRUE LIST_INTERVAL = 1 HOUR MAX_DELAY = 5 MINUTE";
    run(&instance, &format!("CREATE PIPE p {options} AS COPY INTO t FROM @s")).await;
    advance_until(&instance, HOUR, "SELECT count(*) FROM t", "1").await;

    files::write(&instance.files().join("b.csv"), "2\n");
    files::write(&instance.files().join("bad.csv"), "x\n");
    advance_until(&instance, HOUR, "SELECT failed_files FROM system.pipes", "1").await;
    advance_until(&instance, HOUR, "SELECT sum(n) FROM t", "3").await;
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settle_time_counts_only_skips_after_a_file_was_written() {
    let instance = start().await;
    instance.clock().advance(DAY);
    // Modification times are coarse, so the file is not written directly after the skip.
    run(&instance, "INSERT INTO t VALUES (1)").await;
    files::write(&instance.files().join("a.csv"), "2\n");
    for expected in ["1", "3"] {
        run(&instance, "COPY INTO t FROM @s SETTLE_TIME = 30 MINUTE").await;
        assert_eq!(run(&instance, "SELECT sum(n) FROM t").await, [expected]);
        instance.clock().advance(HOUR);
    }
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_transaction_is_rolled_back() {
    let instance = start().await;
    let client = instance.client().await;
    query(&client, "BEGIN").await;
    query(&client, "INSERT INTO t VALUES (1)").await;
    instance.clock().advance(11 * MINUTE);
    wait_for(&instance, "SELECT phase FROM system.transactions", "failed").await;
    let error = client.query("COMMIT").await.unwrap_err().to_string();
    assert!(error.contains("the transaction was idle"), "{error}");
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_load_keeps_its_lease_while_days_pass() {
    // Long enough never to expire in real time on a busy machine.
    let instance = TestInstance::start_with(|config| config.scheduling.lease_ms = 600_000).await;
    let s3 = S3Server::start(&["bucket"]).await;
    run(&instance, &s3.create_stage("s", "bucket")).await;
    run(&instance, "CREATE TABLE t (n INT)").await;
    files::write(&s3.folder("bucket/in/a.csv"), "1\n");
    s3.hold(Operation::Read, "/bucket/in/", 0);
    let copy = "COPY INTO t FROM @s/in/";
    let skip_days = async {
        s3.wait_until_held(1).await;
        instance.clock().advance(10 * DAY);
        // A second job skips the claimed file. It needs a scheduling pass, which also checks the leases.
        run(&instance, copy).await;
        s3.release();
    };
    tokio::join!(run(&instance, copy), skip_days);

    // Data files are named `<job>-<slice>-<attempt>-…`, and a job id has five parts.
    let data_files = Oracle::new(instance.url()).data_files("t").await;
    let name = data_files[0].file_name().unwrap().to_str().unwrap();
    assert_eq!(name.split('-').nth(6).unwrap().parse(), Ok(1), "{name}");
    assert_eq!(run(&instance, "SELECT n FROM t").await, ["1"]);
    instance.stop().await;
}
