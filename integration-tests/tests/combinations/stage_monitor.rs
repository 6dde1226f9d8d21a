//! Stages that report the files that no pipe loads, and the pipes that get no more files.

use std::time::Duration;

use stevedore_integration_tests::site::{Site, create_pipe};

use super::{NONE, assert_contains};

async fn monitored_site() -> Site {
    let site = Site::start().await;
    site.run("ALTER STAGE s SET MONITOR_FILES = TRUE IGNORE_PATTERN = 'archive/.*'").await;
    site.deliver("orders/1.csv", [1]);
    site.run(&create_pipe("", "COPY INTO t FROM @s/orders/")).await;
    site.settle().await;
    site
}

async fn add_pipe(site: &Site, name: &str) {
    site.run(&format!("CREATE TABLE {name} LIKE t")).await;
    site.run(&format!(
        "CREATE PIPE {name} AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO {name} FROM @s/{name}/"
    ))
    .await;
}

async fn causes(site: &Site, code: &str) -> Vec<String> {
    let rows = site.run(&format!("SELECT name, cause FROM system.problems WHERE code = '{code}'")).await;
    rows.iter().map(|row| format!("{}: {}", row["name"], row["cause"])).collect()
}

async fn await_cause(site: &Site, code: &str, part: &str) -> String {
    site.advance_until(part, async || causes(site, code).await.concat().contains(part)).await;
    causes(site, code).await.concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_table_is_reported_until_it_has_a_pipe() {
    let site = monitored_site().await;
    for name in ["archive/1.csv", "_temporary/1.csv", "refunds/1.csv"] {
        site.deliver(name, [2]);
    }
    await_cause(&site, "unselected_files", "s: no pipe loads 1 file: 'refunds/1.csv'").await;
    assert_eq!(site.ids().await, [1]);

    add_pipe(&site, "refunds").await;
    site.advance_until("the problem closes", async || causes(&site, "unselected_files").await.is_empty())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_lasts_through_a_restart_until_another_kind_of_file_appears() {
    let site = monitored_site().await;
    site.deliver("logs/1.txt", [2]);
    await_cause(&site, "unselected_files", "logs/1.txt").await;
    site.run("ACKNOWLEDGE unselected_files ON STAGE s").await;
    site.deliver("logs/2.txt", [3]);
    site.restart().await;
    site.settle().await;
    assert_eq!(causes(&site, "unselected_files").await, NONE);

    site.deliver("returns/1.csv", [4]);
    assert_contains(await_cause(&site, "unselected_files", "returns/1.csv").await, "3 files");
    site.run("ALTER STAGE s SET MONITOR_FILES = FALSE").await;
    site.advance_until("the problem closes", async || causes(&site, "unselected_files").await.is_empty())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_misses_two_deliveries_is_reported_until_its_next_file() {
    let site = monitored_site().await;
    site.deliver("refunds/1.csv", [1]);
    add_pipe(&site, "refunds").await;
    site.advance_until("the file loads", async || !site.run("SELECT * FROM refunds").await.is_empty()).await;
    for day in 2..=3 {
        assert_eq!(causes(&site, "files_stopped").await, NONE);
        site.clock.advance(Duration::from_secs(24 * 3600));
        site.deliver(&format!("orders/{day}.csv"), [day]);
        site.settle().await;
    }
    await_cause(&site, "files_stopped", "refunds: no file has arrived").await;

    site.deliver("refunds/3.csv", [3]);
    site.advance_until("the problem closes", async || causes(&site, "files_stopped").await.is_empty()).await;
}
