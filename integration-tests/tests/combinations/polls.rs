//! Pipes that list only the newest names. No sweep is due unless a test skips the time until it.

use std::time::Duration;

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::{STAGE, Site};
use stevedore_integration_tests::wait;

/// Two pages of a listing.
const OLD_FILES: u32 = 1_200;
const SWEEP_INTERVAL: Duration = Duration::from_secs(15 * 60);

async fn site_with(pipe_options: &str, copy_options: &str) -> Site {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT)").await;
    for number in 0..OLD_FILES {
        site.put(&format!("{number:04}.csv"), "id\n0\n");
    }
    site.run(&format!(
        "CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 START_WITH = NEW {pipe_options} AS \
         COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) {copy_options}"
    ))
    .await;
    wait::until("the pipe lists", async || site.status().await["last_listing_on"] != "NULL").await;
    site
}

fn put(site: &Site, name: &str, id: u32) {
    site.put(name, format!("id\n{id}\n"));
}

async fn expect_ids(site: &Site, ids: &[u32]) {
    wait::until(&format!("the table has {ids:?}"), async || site.ids().await == ids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_late_file_waits_for_a_sweep() {
    let site = site_with("", "").await;
    let second_pages = site.s3.count(Operation::List, "continuation-token");
    put(&site, "0001-late.csv", 1);
    put(&site, "1100-concurrent.csv", 2);
    put(&site, "1200.csv", 3);
    expect_ids(&site, &[2, 3]).await;
    assert_eq!(second_pages(), 0);

    site.clock.advance(SWEEP_INTERVAL);
    expect_ids(&site, &[1, 2, 3]).await;
    let is_reported = async || site.status().await["request_advice"].contains("'0001-late.csv' was late");
    wait::until("the pipe explains its requests", is_reported).await;

    site.restart().await;
    put(&site, "0002.csv", 4);
    expect_ids(&site, &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stated_interval_lists_everything() {
    let site = site_with("LIST_INTERVAL = 1 SECOND", "").await;
    put(&site, "0001-late.csv", 1);
    expect_ids(&site, &[1]).await;
    let advice = "LIST_INTERVAL makes";
    wait::until(advice, async || site.status().await["request_advice"].contains(advice)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refresh_finds_what_polls_skip() {
    let site = site_with("", "").await;
    put(&site, "0001-late.csv", 1);
    site.run("ALTER PIPE p REFRESH PREFIX = '0001-'").await;
    expect_ids(&site, &[1]).await;
    assert_ne!(site.status().await["requests_per_day"], "NULL");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_that_finds_a_part_of_a_delivery_lists_the_rest() {
    let site = site_with("", "MARKER_FILE = '_SUCCESS' ON_ERROR = SKIP_FILE").await;
    let polls = site.s3.count(Operation::List, "start-after");
    site.clock.advance(SWEEP_INTERVAL);
    wait::until("the quiet pipe polls", async || {
        site.clock.advance(Duration::from_secs(1));
        polls() > 0
    })
    .await;
    put(&site, "0001-part.csv", 1);
    put(&site, "1200-part.csv", 2);
    site.put("_SUCCESS", "");
    site.clock.advance(Duration::from_secs(60));
    expect_ids(&site, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_that_begins_in_an_overwritten_directory_lists_all_of_it() {
    let site = site_with("", "").await;
    put(&site, "0001-new.csv", 1);
    for number in 0..OLD_FILES {
        site.store.remove(&format!("{STAGE}{number:04}.csv"));
    }
    put(&site, "1100-new.csv", 2);
    expect_ids(&site, &[1, 2]).await;
}
