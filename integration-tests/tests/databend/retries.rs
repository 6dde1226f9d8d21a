//! Statements that are not jobs run once, however they are retried.

use arrow_flight::Ticket;
use arrow_flight::sql::client::FlightSqlServiceClient;
use arrow_flight::sql::{ProstMessageExt, TicketStatementQuery};
use futures::TryStreamExt;
use prost::Message;
use serde_json::Value;
use stevedore::client::Client;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::{files, show, wait};
use stevedore_types::Result;
use stevedore_types::secret::Secret;
use tonic::transport::Endpoint;
use uuid::{NoContext, Timestamp, Uuid};

use super::first_page;
use crate::faults::start_pausable;

async fn try_run(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    client.query(sql).await.map(|batches| show::rows(&batches))
}

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    try_run(client, sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}"))
}

async fn script(client: &Client, script: &str) {
    for sql in script.split(';').filter(|sql| !sql.is_empty()) {
        run(client, sql).await;
    }
}

/// Setup, the statement that is retried, what happens before the retry, and a query that returns 1 if the retry did nothing.
const CASES: &[[&str; 4]] = &[
    ["CREATE TABLE a (n INT)", "TRUNCATE TABLE a", "INSERT INTO a VALUES (1)", "SELECT count(*) FROM a"],
    ["", "CREATE OR REPLACE TABLE b (n INT)", "INSERT INTO b VALUES (1)", "SELECT count(*) FROM b"],
    ["CREATE TABLE c (n INT)", "DROP TABLE c", "CREATE TABLE c AS SELECT 1 AS n", "SELECT n FROM c"],
    ["", "TRUNCATE TABLE d", "CREATE TABLE d AS SELECT 1 AS n", "SELECT n FROM d"],
    ["CREATE TABLE e (n INT)", "ALTER TABLE e ADD COLUMN m INT", "", "SELECT count(m) + 1 FROM e"],
    [
        "",
        "ALTER TABLE IF EXISTS f DROP COLUMN m",
        "CREATE TABLE f AS SELECT 0 AS n, 1 AS m",
        "SELECT m FROM f",
    ],
    ["CREATE TABLE g (n INT)", "ALTER TABLE g RENAME TO g2", "", "SELECT count(*) + 1 FROM g2"],
    [
        "CREATE TABLE h (n INT); DROP TABLE h",
        "UNDROP TABLE h",
        "DROP TABLE h",
        "SELECT count(*) + 1 FROM system.tables WHERE name = 'h'",
    ],
    [
        "CREATE TABLE i (n INT)",
        "CREATE TABLE IF NOT EXISTS i AS SELECT 1 AS n",
        "DROP TABLE i",
        "SELECT count(*) + 1 FROM system.tables WHERE name = 'i'",
    ],
    [
        "CREATE TABLE j (n INT); CREATE STREAM changes ON TABLE j",
        "CONSUME STREAM changes",
        "INSERT INTO j VALUES (1)",
        "SELECT count(*) FROM changes",
    ],
    [
        "CREATE TASK k AS SELECT 1",
        "ALTER TASK k SET COMMENT = 'old'",
        "ALTER TASK k SET COMMENT = 'new'",
        "SELECT count(*) FROM system.tasks WHERE comment = 'new'",
    ],
    ["CREATE PIPE p AS COPY INTO a FROM @~", "ALTER PIPE p REFRESH", "DROP PIPE p", "SELECT 1"],
    ["", "CREATE PIPE q AS COPY INTO a FROM @~", "DROP PIPE q", "SELECT count(*) + 1 FROM system.pipes"],
    ["CREATE TASK l AS SELECT 1", "EXECUTE TASK l", "", "SELECT count(*) FROM task_history('l')"],
    [
        "CREATE TABLE m (n INT); INSERT INTO m VALUES (1); INSERT INTO m VALUES (2)",
        "OPTIMIZE TABLE m COMPACT",
        "DROP TABLE m",
        "SELECT 1",
    ],
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_retry_under_a_query_id_returns_the_first_result_on_another_coordinator_after_a_restart() {
    let mut cluster =
        Cluster::start(ClusterConfig { workers: 1, http: true, ..ClusterConfig::default() }).await;
    cluster.raised().await;
    let send = async |cluster: &Cluster, coordinator, sql: &str| {
        let mut page = first_page(cluster, coordinator, "once", sql, &Value::Null).await;
        (page["data"].take(), page["error"].take())
    };
    let client = cluster.client(0).await;
    let mut first_results = Vec::new();
    for [setup, sql, meanwhile, _] in CASES {
        script(&client, setup).await;
        let first = send(&cluster, 0, sql).await;
        assert_eq!(first.1.is_null(), *sql != "TRUNCATE TABLE d", "{sql}: {first:?}");
        first_results.push(first);
        script(&client, meanwhile).await;
    }
    for n in 0..40 {
        run(&client, &format!("CREATE DATABASE other_{n}")).await;
    }
    cluster.kill_all();
    cluster.restart_all();
    cluster.ready().await;
    let client = cluster.client(1).await;
    for ([_, sql, _, check], first) in CASES.iter().zip(first_results) {
        assert_eq!(send(&cluster, 1, sql).await, first, "{sql}");
        assert_eq!(run(&client, check).await, [["1"]], "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_remove_keeps_newer_files_and_returns_the_first_rows() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, &format!("CREATE STAGE s URL = 'fs://{}/'", instance.files().display())).await;
    // More names than one command holds.
    let file = |n: usize| instance.files().join(format!("{n:03}-{}.csv", "ü".repeat(100)));
    (0..200).for_each(|n| files::write(&file(n), "1\n"));
    let remove = client.prepare("REMOVE @s").await.unwrap();
    let redeem = async || {
        let batches: Vec<_> = client.run(&remove).await.unwrap().batches.try_collect().await.unwrap();
        show::rows(&batches)
    };
    let first = redeem().await;
    assert_eq!(first.len(), 200);
    files::write(&file(0), "1\n");
    assert_eq!(redeem().await, first);
    assert!(file(0).exists());
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_succeeds_although_its_user_can_no_longer_see_the_object() {
    let instance = TestInstance::start().await;
    run(
        &instance.client().await,
        "CREATE USER admin IDENTIFIED BY 'a-password' WITH DEFAULT_ROLE = 'account_admin'",
    )
    .await;
    let password = Secret::new("a-password".to_owned());
    let admin = instance.client().await.sign_in("admin", &password).await.unwrap();
    script(&admin, "CREATE USER ada IDENTIFIED BY 'a-password'; CREATE TABLE t (n INT)").await;
    let grant = "/* idempotency_key = 1 */ GRANT DROP ON DATABASE default TO USER ada";
    run(&admin, grant).await;
    let ada = instance.client().await.sign_in("ada", &password).await.unwrap();
    let drop = "/* idempotency_key = 2 */ DROP TABLE t";
    run(&ada, drop).await;
    script(&admin, "REVOKE DROP ON DATABASE default FROM USER ada; CREATE TABLE t (n INT)").await;
    run(&admin, grant).await;
    run(&ada, drop).await;
    assert!(try_run(&ada, "DROP TABLE t").await.is_err(), "the retried GRANT took effect");
    assert_eq!(run(&admin, "SELECT count(*) FROM t").await, [["0"]]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_that_is_older_than_the_recorded_results_is_refused() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t AS SELECT 1 AS n").await;
    let channel = Endpoint::from_shared(instance.url().to_owned()).unwrap().connect().await.unwrap();
    let redeem = async |sql: &str, days: u64| {
        let issued = chrono::Utc::now().timestamp().unsigned_abs() - days * 24 * 3_600;
        let handle = StatementHandle {
            id: Uuid::new_v7(Timestamp::from_unix(NoContext, issued, 0)),
            ..StatementHandle::new(sql.into(), "s".into(), "root".into(), "default".into())
        };
        let ticket = TicketStatementQuery { statement_handle: handle.encode().into() };
        let mut flight = FlightSqlServiceClient::new(channel.clone());
        flight.do_get(Ticket::new(ticket.as_any().encode_to_vec())).await.map(drop).map_err(|e| e.to_string())
    };
    for sql in ["TRUNCATE TABLE t", "INSERT INTO t VALUES (2)"] {
        let error = redeem(sql, 31).await.unwrap_err();
        assert!(error.contains("has expired: results are kept for 30 days"), "{error}");
    }
    redeem("INSERT INTO t VALUES (3)", 29).await.unwrap();
    assert_eq!(run(&client, "SELECT n FROM t ORDER BY n").await, [["1"], ["3"]]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_run_that_is_taken_over_does_not_repeat_its_statement() {
    let (mut cluster, pauses) = start_pausable().await;
    let client = cluster.client(0).await;
    let folder = cluster.files().to_owned();
    let file = |name: &str| folder.join(name);
    for name in ["a.csv", "b.csv", "c.csv"] {
        files::write(&file(name), "1\n");
    }
    for point in ["task-statement-done", "remove-next-file"] {
        files::write(&pauses.path().join(point), "");
    }
    run(&client, &format!("CREATE STAGE s URL = 'fs://{}/'", folder.display())).await;
    script(&client, "CREATE TABLE t AS SELECT 1 AS n; CREATE TASK empty AS TRUNCATE TABLE t").await;
    script(&client, "CREATE TASK clean AS REMOVE @s; EXECUTE TASK empty; EXECUTE TASK clean").await;
    wait::until("both statements have taken effect", || async {
        let is_removed = ["a.csv", "b.csv", "c.csv"].iter().any(|name| !file(name).exists());
        is_removed && run(&client, "SELECT count(*) FROM t").await == [["0"]]
    })
    .await;
    run(&client, "INSERT INTO t VALUES (2)").await;
    for n in 0..40 {
        run(&client, &format!("CREATE DATABASE other_{n}")).await;
    }
    files::write(&file("b.csv"), "replaced\n");
    files::write(&file("d.csv"), "added\n");
    cluster.kill_coordinator(0);
    for point in ["task-statement-done", "remove-next-file"] {
        std::fs::remove_file(pauses.path().join(point)).unwrap();
    }
    cluster.restart_coordinator(0);
    cluster.ready().await;

    let client = cluster.client(0).await;
    let succeeded = "SELECT count(*) FROM task_history() WHERE state = 'SUCCEEDED'";
    wait::until("both runs succeed", || async { run(&client, succeeded).await == [["2"]] }).await;
    assert_eq!(run(&client, "SELECT n FROM t").await, [["2"]]);
    assert_eq!(
        ["a.csv", "b.csv", "c.csv", "d.csv"].map(|name| file(name).exists()),
        [false, true, false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_run_that_is_taken_over_after_its_rollback_does_not_continue_in_autocommit() {
    let (mut cluster, pauses) = start_pausable().await;
    let pause = pauses.path().join("task-run-done");
    files::write(&pause, "");
    let client = cluster.client(0).await;
    run(&client, "CREATE TABLE t (n INT)").await;
    let body = "BEGIN TRANSACTION; INSERT INTO t VALUES (1); INSERT INTO late VALUES (2); COMMIT;";
    run(&client, &format!("CREATE TASK both_tables AS BEGIN {body} END")).await;
    run(&client, "EXECUTE TASK both_tables").await;
    let rolled_back = "SELECT count(*) FROM system.transactions WHERE phase = 'rolled back'";
    wait::until("the transaction is rolled back", || async { run(&client, rolled_back).await == [["1"]] })
        .await;
    run(&client, "CREATE TABLE late (n INT)").await;
    cluster.kill_coordinator(0);
    std::fs::remove_file(pause).unwrap();
    cluster.restart_coordinator(0);
    cluster.ready().await;

    let client = cluster.client(0).await;
    let ended = || run(&client, "SELECT state FROM task_history() WHERE completed_time IS NOT NULL");
    wait::until("the run ends", || async { !ended().await.is_empty() }).await;
    assert_eq!(ended().await, [["FAILED"]]);
    assert_eq!(run(&client, "SELECT count(*) FROM late").await, [["0"]]);
}
