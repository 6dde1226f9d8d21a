//! What objects cost while nothing happens, and that they still notice changes.

use std::time::Duration;

use stevedore_cluster::config::Scheduling;
use stevedore_coordinator::node::StartOptions;
use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;
use stevedore_integration_tests::wait;
use stevedore_types::clock::Clock;

const PIPE: &str = "CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO t FROM @s/quiet/";
/// Its listings show that the coordinator has reacted to a skip of the clock.
const STEADY_PIPE: &str =
    "CREATE PIPE q AUTO_INGEST = TRUE LIST_INTERVAL = 1 SECOND AS COPY INTO t FROM @s/steady/";

async fn pass_time(site: &Site, steps: usize, step: Duration) {
    let listings = site.s3.count(Operation::List, "steady");
    for _ in 0..steps {
        let before = listings();
        site.clock.advance(step);
        wait::until("the steady pipe lists", async || {
            site.clock.advance(Duration::from_secs(1));
            listings() > before
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_pipe_lists_once_in_forty_seconds() {
    let site = Site::start().await;
    site.run(PIPE).await;
    site.run(STEADY_PIPE).await;
    pass_time(&site, 10, Duration::from_secs(120)).await;

    let listings = site.s3.count(Operation::List, "quiet");
    let started_ms = site.clock.now_ms();
    pass_time(&site, 40, Duration::from_secs(4)).await;
    let listed = listings() as i64;
    assert!(listed <= 2 + (site.clock.now_ms() - started_ms) / 40_000, "{listed} listings");

    site.deliver("quiet/a.csv", [1]);
    site.advance_until("the file is loaded", async || site.ids().await == [1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_objects_read_no_metadata_even_without_a_cache() {
    let mut options = StartOptions::default();
    options.metadata_cache_bytes = Some(0);
    let site = Site::with_options(Scheduling::default(), options).await;
    let reads = site.s3.count(Operation::Read, ".metadata.json");
    for sql in [
        "CREATE OR REPLACE TABLE t (id INT NOT NULL, v VARCHAR NOT NULL) DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = 1",
        "CREATE TABLE k FROM CHANGES t ON (id) SEQUENCE BY (v) CHANGE_RETENTION = 100 DAY",
        "CREATE STREAM unread ON TABLE t",
        "INSERT INTO t VALUES (1, 'a')",
        "INSERT INTO t VALUES (2, 'a')",
        "INSERT INTO t VALUES (3, 'a')",
        PIPE,
        STEADY_PIPE,
    ] {
        site.run(sql).await;
    }
    wait::until("twenty minutes pass without a read", async || {
        let before = reads();
        assert!(before > 0);
        pass_time(&site, 20, Duration::from_secs(60)).await;
        reads() == before
    })
    .await;

    // The stream has held the old snapshots, and dropping it does not change the table.
    site.run("DROP STREAM unread").await;
    wait::until("the snapshots expire", async || {
        site.run("SELECT snapshots FROM system.table_health WHERE table_name = 't'").await[0]["snapshots"]
            == "1"
    })
    .await;
}

/// Skips the pauses between checks, but far less than the day after which a binding is renewed anyway.
async fn wait_for_pipe(site: &Site, after: &str, is_running: bool) {
    site.run(after).await;
    wait::until(after, async || {
        site.clock.advance(Duration::from_secs(1));
        (site.status().await["state"] == "RUNNING") == is_running
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_pipe_notices_changes_to_what_it_uses() {
    let site = Site::start().await;
    let create_format = "CREATE FILE FORMAT f TYPE = CSV";
    for sql in
        [create_format, "CREATE PIPE p AS COPY INTO t (id, v) FROM @s FILE_FORMAT = (FORMAT_NAME = 'f')"]
    {
        site.run(sql).await;
    }
    site.restart().await;
    for (change, remedy) in [
        ("DROP TABLE t", "UNDROP TABLE t"),
        ("DROP FILE FORMAT f", create_format),
        ("ALTER TABLE t RENAME COLUMN v TO w", "ALTER TABLE t RENAME COLUMN w TO v"),
    ] {
        wait_for_pipe(&site, change, false).await;
        wait_for_pipe(&site, remedy, true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn batches_that_do_not_end_do_not_keep_other_pipes_from_their_turns() {
    // More than can have a turn on any machine.
    const PIPES: usize = 65;
    let site = Site::start().await;
    for feed in 0..PIPES {
        site.run(&format!(
            "CREATE PIPE p{feed} AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO t FROM @s/{feed}/"
        ))
        .await;
    }
    site.s3.hold(Operation::Write, ".metadata.json", 0);
    let ids = Vec::from_iter((0..).take(PIPES));
    for id in &ids {
        site.deliver(&format!("{id}/a.csv"), [*id]);
    }
    wait::until("each pipe has started a batch", async || {
        site.run("SELECT 1 FROM system.jobs WHERE ended_on IS NULL").await.len() == PIPES
    })
    .await;
    site.s3.release();
    site.advance_until("each file is loaded once", async || site.ids().await == ids).await;
}
