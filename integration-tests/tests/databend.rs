//! Databend's HTTP protocol across coordinators. Its real clients are in `python/test_databend_*.py`.

mod retries;

use serde_json::{Value, json};
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};

async fn first_page(
    cluster: &Cluster,
    coordinator: usize,
    query_id: &str,
    sql: &str,
    session: &Value,
) -> Value {
    let body = json!({"sql": sql, "session": session, "pagination": {"wait_time_secs": 100}});
    let request = reqwest::Client::new()
        .post(format!("{}/v1/query", cluster.http_url(coordinator)))
        .header("content-type", "application/json")
        .header("x-databend-query-id", query_id)
        .body(body.to_string());
    serde_json::from_slice(&request.send().await.unwrap().bytes().await.unwrap()).unwrap()
}

/// The first page of a statement that succeeds.
async fn run(cluster: &Cluster, coordinator: usize, query_id: &str, sql: &str, session: &Value) -> Value {
    let page = first_page(cluster, coordinator, query_id, sql, session).await;
    assert!(page["error"].is_null(), "{sql}: {page}");
    page
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_request_that_is_sent_to_each_coordinator_runs_once() {
    let cluster =
        Cluster::start(ClusterConfig { coordinators: 3, workers: 1, http: true, ..ClusterConfig::default() })
            .await;
    let mut session = Value::Null;
    for (id, sql, state) in [
        ("a", "CREATE TABLE t (n INT)", "AutoCommit"),
        ("b", "INSERT INTO t VALUES (1)", "AutoCommit"),
        ("c", "BEGIN", "Active"),
        ("d", "UPDATE t SET n = n + 10", "Active"),
        ("e", "COMMIT", "AutoCommit"),
    ] {
        let sent = session.clone();
        for coordinator in 0..3 {
            session = run(&cluster, coordinator, id, sql, &sent).await["session"].take();
            assert_eq!(session["txn_state"], state, "{sql}");
        }
    }
    assert_eq!(run(&cluster, 0, "f", "SELECT n FROM t", &Value::Null).await["data"], json!([["11"]]));
    let (status, text) = cluster.coordinator_http(1, "/v1/query/f/page/0").await.unwrap();
    assert!(status == 404 && text.contains("another coordinator"), "{text}");
}
