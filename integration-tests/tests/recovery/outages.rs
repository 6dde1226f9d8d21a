//! A warehouse that fails or denies access, and a key rotation: what stalls, and what is reported.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::wait;
use stevedore_types::secret::SealingKey;

use super::{BROKEN, COPY, DENIED, Site};

const WAIT: &str = "STEVEDORE_WAREHOUSE_WAIT_SECONDS";

async fn wait_for_metric(site: &Site, line: &str) {
    wait::until(line, async || {
        site.cluster.coordinator_http(0, "/metrics").await.is_some_and(|(_, page)| page.contains(line))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_outlasts_an_outage_that_status_log_and_metrics_report() {
    let mut site = Site::start_with(|config| config.http = true).await;
    for (refusal, loaded) in [(DENIED, "2"), (BROKEN, "4")] {
        site.add_file();
        site.s3.refuse(Operation::Write, "/lake", 0, usize::MAX, refusal);
        let failures = || site.cluster.coordinator_log(0).matches("a slice failed").count();
        let before = failures();
        tokio::join!(site.run(COPY), async {
            wait::until("more attempts have failed than a slice has", async || failures() > before + 5).await;
            let status = site.operate(&["status"]);
            assert!(
                status.contains("'coordinator-1' (id 1): the warehouse has been unavailable"),
                "{status}"
            );
            wait_for_metric(&site, "\nstevedore_warehouse_available 0").await;
            site.s3.forgive();
        });
        assert_eq!(site.run("SELECT count(*) FROM src").await, [loaded]);
        wait_for_metric(&site, "\nstevedore_warehouse_available 1").await;
    }
    assert!(site.cluster.coordinator_log(0).contains("the warehouse is unavailable"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_fails_after_the_configured_wait_in_any_phase() {
    let mut site = Site::start_with(|config| config.environment.push((WAIT, "1".to_owned()))).await;
    site.add_file();
    for part in ["/data/", ".metadata.json"] {
        site.s3.refuse(Operation::Write, part, 0, usize::MAX, BROKEN);
        let error = site.try_run(COPY).await.unwrap_err();
        assert!(error.contains("the warehouse has been unavailable for"), "{error}");
        site.s3.forgive();
    }
    assert_eq!(site.run(COPY).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn denied_access_ends_no_coordinator_and_the_failed_backup_is_reported() {
    let mut site = Site::start_with(|config| config.coordinators = 3).await;
    let voters = "SELECT count(*) FROM system.members WHERE role IN ('voter', 'leader')";
    wait::until("all coordinators vote", async || site.run(voters).await == ["3"]).await;
    for operation in [Operation::Read, Operation::List, Operation::Write] {
        site.s3.refuse(operation, "/lake", 0, usize::MAX, DENIED);
    }
    let (leader, _) = site.cluster.leader().await;
    site.cluster.kill_coordinator(leader);
    let (next, _) = site.cluster.leader().await;
    site.cluster.restart_coordinator(leader);
    wait::until("the coordinator is back", async || site.cluster.status(leader).await.is_some()).await;
    wait::until("status reports the backup", async || {
        site.operate(&["status"]).contains("the scheduled backup failed")
    })
    .await;
    assert!(site.cluster.coordinator_log(next).contains("the cluster has lost its leader"));
    for coordinator in 0..3 {
        assert!(
            site.cluster.status(coordinator).await.is_some(),
            "{}",
            site.cluster.coordinator_log(coordinator)
        );
    }

    // A coordinator that starts with an empty disk and must find its cluster in the warehouse does not exit either.
    site.cluster.kill_all();
    site.cluster.lose_coordinator(0);
    site.cluster.restart_coordinator(0);
    let has_logged = |text: &str| std::future::ready(site.cluster.coordinator_log(0).contains(text));
    wait::until("it waits for the warehouse", || has_logged("waiting for the warehouse")).await;
    site.s3.forgive();
    wait::until("it continues", || has_logged("run `stevedore restore`")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_key_rotation_does_not_stall_writes_for_a_lease() {
    // Longer than the deadline of the wait below.
    let mut site = Site::start_with(|config| config.lease_ms = 600_000).await;
    let keys = format!("{} {}", SealingKey::generate_text().expose(), site.cluster.sealing_key);
    site.cluster.change_sealing_keys(0, &keys).await;
    site.restart().await;
    site.operate(&["seal", "rotate"]);
    site.add_file();
    wait::until("the file is loaded", async || site.run(COPY).await.len() == 1).await;
}
