//! A pipe reports the faults of a store, and recovers from them.

use stevedore_integration_tests::objectstore::{Operation, S3Error};
use stevedore_integration_tests::site::{STAGE, Site, create_pipe};
use stevedore_integration_tests::wait;

use super::assert_contains;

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
