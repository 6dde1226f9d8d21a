//! Scripts through JobService, and the pace of tasks that streams trigger.

use std::time::Duration;

use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::{show, wait};
use stevedore_proto::v1::{CancelJobRequest, GetJobRequest, Job, JobPhase, SubmitJobRequest};

async fn run(client: &Client, sql: &str) -> Vec<String> {
    show::lines(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

async fn wait_for(client: &Client, sql: &str, expected: &str) {
    wait::until(sql, || async { run(client, sql).await == [expected] }).await;
}

fn request(sql: &str, key: &str) -> SubmitJobRequest {
    SubmitJobRequest { sql: sql.to_owned(), idempotency_key: key.to_owned(), ..Default::default() }
}

async fn ended(client: &Client, id: &str) -> Job {
    let (mut updates, mut last) = (client.watch(id).await.unwrap(), None);
    while let Some(job) = updates.message().await.unwrap() {
        last = Some(job);
    }
    last.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn submitted_call_runs_once_and_can_be_watched_and_cancelled() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    run(&client, "CREATE TABLE t (n INT)").await;
    let body = "FOR i IN 1 TO n DO INSERT INTO t VALUES (:i); END FOR";
    run(&client, &format!("CREATE PROCEDURE p(n INT) RETURNS INT AS '{body}'")).await;
    let mut jobs = client.jobs();
    for existing in [false, true] {
        let submitted = jobs.submit_job(request("CALL PROCEDURE p(2)", "k")).await.unwrap().into_inner();
        let job = ended(&client, &submitted.job_id).await;
        assert_eq!((submitted.existing, job.phase(), job.rows_loaded), (existing, JobPhase::Committed, 2));
        let by_key = GetJobRequest { idempotency_key: "k".to_owned(), ..Default::default() };
        assert_eq!(jobs.get_job(by_key).await.unwrap().into_inner(), job);
    }
    for other in ["CALL PROCEDURE p(3)", "INSERT INTO t VALUES (9)"] {
        let refusal = jobs.submit_job(request(other, "k")).await.unwrap_err();
        assert!(refusal.message().contains("a different request"), "{refusal}");
    }

    let slow = "EXECUTE IMMEDIATE 'BEGIN TRANSACTION; INSERT INTO t SELECT max(number) FROM numbers(1000000000000); COMMIT'";
    let job_id = jobs.submit_job(request(slow, "")).await.unwrap().into_inner().job_id;
    let open = "SELECT count(*) FROM system.transactions WHERE phase = 'open'";
    wait_for(&client, open, "1").await;
    jobs.cancel_job(CancelJobRequest { job_id: job_id.clone() }).await.unwrap();
    assert_eq!(ended(&client, &job_id).await.phase(), JobPhase::Cancelled);
    assert_eq!(run(&client, open).await, ["0"]);
    assert_eq!(run(&client, "SELECT n FROM t ORDER BY n").await, ["1", "2"]);
    assert_eq!(run(&client, "SELECT count(*) FROM system.task_history").await, ["0"]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn triggered_task_that_consumes_nothing_backs_off() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    for sql in ["CREATE TABLE t (n INT)", "CREATE STREAM s ON TABLE t", "INSERT INTO t VALUES (1)"] {
        run(&client, sql).await;
    }
    for (name, body) in [("failing", "SELECT * FROM gone"), ("feeding", "INSERT INTO t VALUES (2)")] {
        run(&client, &format!("CREATE TASK {name} WHEN stream_status('s') AS {body}")).await;
        run(&client, &format!("ALTER TASK {name} RESUME")).await;
    }
    let ran_three_times = "SELECT name FROM system.task_history GROUP BY name HAVING count(*) >= 3";
    wait::until("both tasks are retried", || async {
        instance.clock().advance(Duration::from_secs(2));
        run(&client, ran_three_times).await.len() == 2
    })
    .await;
    let too_early = "SELECT name FROM system.task_history GROUP BY name
                     HAVING max(scheduled_time) < min(scheduled_time) + INTERVAL '30 seconds'";
    assert_eq!(run(&client, too_early).await, Vec::<String>::new());
    instance.stop().await;
}
