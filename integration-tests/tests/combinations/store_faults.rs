//! A pipe reports the faults of a store, and recovers from them.

use stevedore_integration_tests::memory_store::MemoryStore;
use stevedore_integration_tests::objectstore::{Operation, S3Error, S3Server};
use stevedore_integration_tests::site::{STAGE, Site, connection, create_pipe};
use stevedore_integration_tests::wait;
use stevedore_types::clock::Clock;

use super::{NONE, assert_contains};

#[tokio::test(flavor = "multi_thread")]
async fn retry_loads_a_once_unreadable_file() {
    let site = Site::start().await;
    site.s3.refuse(Operation::Read, STAGE, 0, usize::MAX, S3Error::MISSING);
    site.deliver("a.csv", [1, 2]);
    site.pipe("ON_ERROR = CONTINUE REJECTS = r").await;
    assert_eq!(site.pipe_files().await, ["a.csv: failed"]);
    site.s3.forgive();
    site.deliver("a.csv", [1, 2]);
    site.run("ALTER PIPE p RETRY").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_unreadable_object_does_not_block_others() {
    let site = Site::start().await;
    site.s3.refuse(Operation::Read, "in/03.csv", 0, usize::MAX, S3Error::INTERNAL);
    (0..16).for_each(|id| site.deliver(&format!("{id:02}.csv"), [id]));
    site.run(&create_pipe("", "COPY INTO t FROM @s")).await;
    // The first commit has all the others, without any skip of the clock.
    wait::until("a batch commits", async || site.status().await["loaded_files"] != "0").await;
    assert_eq!(site.ids().await, Vec::from_iter((0..16).filter(|id| *id != 3)));
    site.s3.forgive();
    site.advance_until("the file is retried", async || site.status().await["pending_files"] == "0").await;
    assert_eq!(site.ids().await, Vec::from_iter(0..16));
}

#[tokio::test(flavor = "multi_thread")]
async fn warehouse_outage_shows_in_the_pipe() {
    let site = Site::start().await;
    site.s3.refuse(Operation::Write, "/warehouse/", 0, usize::MAX, S3Error::INTERNAL);
    site.deliver("a.csv", [1]);
    site.run(&create_pipe("", "COPY INTO t FROM @s")).await;
    // The clock does not skip, so the batch is still waiting.
    wait::until("the pipe gives a reason", async || site.status().await["state_reason"] != "NULL").await;
    assert_contains(&site.status().await["state_reason"], "warehouse");
    site.s3.forgive();
    site.advance_until("the pipe recovers", async || site.status().await["state_reason"] == "NULL").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_the_source_is_one_problem() {
    let site = Site::start().await;
    site.s3.refuse(Operation::Read, STAGE, 0, usize::MAX, S3Error::INTERNAL);
    (0..5).for_each(|id| site.deliver(&format!("{id}.csv"), [id]));
    site.run(&create_pipe("", "COPY INTO t FROM @s")).await;
    wait::until("the pipe stalls", async || site.status().await["state"] == "STALLED_EXECUTION_ERROR").await;
    let until_ms = site.clock.now_ms() + 30 * 60_000;
    site.advance_until("half an hour has passed", async || site.clock.now_ms() > until_ms).await;
    site.advance_until("the alert arrives", async || !site.alerts().is_empty()).await;
    let problems = site.run("SELECT code FROM system.problems WHERE code <> 'process_trouble'").await;
    assert_eq!(Vec::from_iter(problems.iter().map(|problem| &problem["code"])), ["pipe_stalled"]);

    site.s3.forgive();
    site.advance_until("the pipe recovers", async || site.alerts().concat().contains("PROBLEM_RESOLVED"))
        .await;
    site.settle().await;
    assert_eq!(site.ids().await, Vec::from_iter(0..5));
    let alerts = site.alerts_without_delays();
    assert!(alerts.iter().all(|alert| alert.contains("pipe_stalled")), "{alerts:?}");
    assert!(site.run("SELECT code FROM system.load_warnings").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_for_a_bucket_of_the_same_name_in_another_store_is_ignored() {
    let site = Site::start().await;
    let other_store = S3Server::in_memory(&MemoryStore::default()).await;
    let location = format!("'s3://{STAGE}' CONNECTION = ({})", connection(&other_store.endpoint()));
    site.run(&format!("CREATE STAGE other URL = {location} FILE_FORMAT = (TYPE = CSV)")).await;
    site.run("CREATE TABLE u (id INT, v VARCHAR)").await;
    let create = create_pipe("INTEGRATION = 'events'", "COPY INTO t FROM @s");
    site.run(&create.replace("PIPE p", "PIPE q").replace("t FROM @s", "u FROM @other")).await;
    site.run(&create).await;
    site.settle().await;
    site.deliver("a.csv", [1]);
    site.announce("a.csv").await;
    site.advance_until("the file is loaded", async || site.ids().await == [1]).await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, NONE);
}
