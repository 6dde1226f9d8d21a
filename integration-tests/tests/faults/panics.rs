//! A panic in the leader's background work ends its process with an error.

use stevedore_integration_tests::cluster::Cluster;
use stevedore_integration_tests::{files, wait};
use stevedore_proto::v1::SubmitJobRequest;
use tempfile::TempDir;

use super::{run, start_pausable};

/// Panics at a pause point, expects the process to fail, and starts it again.
async fn panic_at(cluster: &mut Cluster, pauses: &TempDir, point: &str, job: Option<&str>) {
    let request = pauses.path().join(point);
    files::write(&request, "panic");
    if let Some(sql) = job {
        let job = SubmitJobRequest { sql: sql.into(), ..Default::default() };
        // The process may end before it responds.
        let _ = cluster.client(0).await.jobs().submit_job(job).await;
    }
    assert_eq!(cluster.coordinator_exit(0).await, Some(1), "{point}");
    let log = cluster.coordinator_log(0);
    assert!(log.contains(&format!("a test requested a panic at '{point}'")), "{point}: {log}");
    std::fs::remove_file(request).unwrap();
    cluster.restart_coordinator(0);
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_panic_in_any_loop_of_the_leader_ends_the_process() {
    let (mut cluster, pauses) = start_pausable().await;
    for point in ["scheduler", "housekeeping", "backups"] {
        panic_at(&mut cluster, &pauses, point, None).await;
    }
    // The other loops run only when there is work.
    let client = cluster.client(0).await;
    run(&client, "CREATE TABLE t (n INT)").await;
    run(&client, "CREATE TASK k SCHEDULE = 1 SECOND AS INSERT INTO t VALUES (1)").await;
    run(&client, "ALTER TASK k RESUME").await;
    for point in ["maintenance", "task-driver"] {
        panic_at(&mut cluster, &pauses, point, None).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_job_whose_step_panics_is_aborted_and_other_jobs_continue_after_a_restart() {
    let (mut cluster, pauses) = start_pausable().await;
    run(&cluster.client(0).await, "CREATE TABLE t (n INT)").await;
    panic_at(&mut cluster, &pauses, "job-step", Some("INSERT INTO t VALUES (1)")).await;
    panic_at(&mut cluster, &pauses, "lease", Some("INSERT INTO t VALUES (2)")).await;
    let client = cluster.client(0).await;
    let rows = || run(&client, "SELECT n FROM t");
    wait::until("the second job commits", || async { !rows().await.is_empty() }).await;
    assert_eq!(rows().await, [["2"]]);
}
