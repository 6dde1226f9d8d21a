//! A pipe does not load its files a second time unasked.

use stevedore_integration_tests::site::{Site, connection};

use super::assert_contains;

/// The pipe has loaded the id 1, and then lost its load history.
async fn assert_stops_until_history_is_adopted(site: &Site) {
    let status = site.settle().await;
    assert_eq!(status["state"], "STOPPED_WOULD_RELOAD");
    assert_contains(&status["state_reason"], "ADOPT HISTORY");
    assert_eq!(site.ids().await, [1]);

    site.deliver("b.csv", [2]);
    site.run("ALTER PIPE p ADOPT HISTORY").await;
    site.advance_until("the pipe runs", async || site.status().await["state"] == "RUNNING").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilding_a_table_does_not_double_it() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe("").await;
    site.run("CREATE OR REPLACE TABLE t PARTITION BY (v) AS SELECT * FROM t").await;
    assert_stops_until_history_is_adopted(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_endpoint_does_not_double_the_table() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe("").await;
    site.run(&format!("ALTER CONNECTION lake SET {}", connection(&site.s3.add_endpoint().await))).await;
    assert_stops_until_history_is_adopted(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_remembers_an_endpoint_alias() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe("").await;
    site.back_up().await;
    let (old, new) = (site.s3.endpoint(), connection(&site.s3.add_endpoint().await));
    site.run(&format!("ALTER CONNECTION lake SET {new} ENDPOINT_ALIASES = '{old}'")).await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
    site.restore().await;
    assert_eq!(site.settle().await["state"], "RUNNING");
    assert_eq!(site.ids().await, [1, 2]);
}
