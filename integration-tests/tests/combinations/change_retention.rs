//! CHANGE_RETENTION with corrections, pipes, other keyed tables and a restore.

use std::time::Duration;

use stevedore_integration_tests::site::Site;

use super::assert_contains;

const KEYED: &str = "CREATE OR REPLACE TABLE k FROM CHANGES t";
const BY_ID: &str = "ON (id) SEQUENCE BY (n) DELETE WHEN v = 'gone'";
const RETENTION: &str = "CHANGE_RETENTION = 1 HOUR";

async fn with_files(files: &[(&str, &str)]) -> Site {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT NOT NULL, n INT NOT NULL, v VARCHAR)").await;
    load(&site, files).await;
    site
}

async fn load(site: &Site, files: &[(&str, &str)]) {
    for (name, content) in files {
        site.put(name, content);
    }
    site.run("COPY INTO t FROM @s").await;
}

async fn values(site: &Site, table: &str) -> String {
    let rows = site.run(&format!("SELECT v FROM {table} ORDER BY id, n, v")).await;
    rows.iter().map(|row| row["v"].as_str()).collect::<Vec<_>>().join(" ")
}

async fn refreshed(site: &Site) -> String {
    site.run("ALTER TABLE k REFRESH").await;
    values(site, "k").await
}

/// Lets time pass until the change table has only these values.
async fn prune_to(site: &Site, expected: &str) {
    site.advance_until("superseded rows are deleted", async || {
        site.clock.advance(Duration::from_secs(1_200));
        values(site, "t").await == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_winners_and_tombstones_beat_late_files_even_after_a_restore() {
    let site = with_files(&[("a.csv", "1,1,old\n2,1,old\n3,1,c\n"), ("b.csv", "1,5,a\n2,5,gone\n")]).await;
    site.run("INSERT INTO t VALUES (3, 0, 'old'), (4, 1, 'd')").await;
    site.back_up().await;
    site.run(&format!("{KEYED} {BY_ID} {RETENTION}")).await;
    prune_to(&site, "a gone c d").await;
    assert_eq!(refreshed(&site).await, "a c d");
    assert_eq!(site.run("SELECT * FROM system.keyed_tables").await[0]["rows_updated"], "0");
    site.run("ALTER TABLE k UNSET CHANGE_RETENTION").await;
    site.restore().await;

    load(&site, &[("late.csv", "1,3,late\n2,3,late\n3,3,late\n")]).await;
    assert_eq!(refreshed(&site).await, "a late d");
    assert_eq!(site.verify().await, ["a.csv: sealed", "b.csv: sealed", "late.csv: ok"]);
    for sql in ["REVERT FILE 'b.csv' IN t", "REVERT FILE 'b.csv' IN t DRY RUN"] {
        assert_contains(site.try_run(sql).await.unwrap_err(), "sealed");
    }
    assert!(site.run("SELECT * FROM system.load_warnings WHERE code = 'skipped_file'").await.is_empty());
    site.run("REVERT FILE 'late.csv' IN t").await;
    assert_eq!(refreshed(&site).await, "a c d");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_stays_while_the_load_that_supersedes_it_can_be_reverted() {
    let site = with_files(&[("a.csv", "1,1,old\n1,2,a\n")]).await;
    let version = async || site.run("SELECT metadata_location FROM system.tables WHERE name = 't'").await;
    let loaded = version().await;
    site.run(&format!("{KEYED} {BY_ID} CHANGE_RETENTION = 30 DAYS")).await;
    site.advance_until("the load's time is recorded", async || version().await != loaded).await;
    site.clock.advance(Duration::from_secs(20 * 86_400));
    load(&site, &[("b.csv", "1,3,b\n")]).await;
    site.run("OPTIMIZE TABLE t COMPACT").await;
    site.clock.advance(Duration::from_secs(10 * 86_400));
    prune_to(&site, "a b").await;
    site.run("REVERT FILE 'b.csv' IN t").await;
    assert_eq!(refreshed(&site).await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn ties_stay_and_a_pipe_fails_only_the_sealed_file() {
    let site = with_files(&[("a.csv", "1,1,old\n2,1,old\n"), ("b.csv", "1,2,a\n1,2,a\n3,2,b\n")]).await;
    site.run(&format!("{KEYED} SEQUENCE BY (n) WITH TIES {RETENTION}")).await;
    prune_to(&site, "a a b").await;
    site.put("b.csv", "1,2,corrected\n");
    site.put("c.csv", "4,2,c\n");
    site.pipe("ON_CHANGE = REPLACE").await;
    assert_eq!(site.pipe_files().await, ["b.csv: failed"]);
    assert_eq!(refreshed(&site).await, "a a b c");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_keyed_table_can_depend_on_rows_that_retention_deletes() {
    let site = with_files(&[("a.csv", "1,1,old\n1,2,a\n")]).await;
    let refused = async |sql: &str, why: &str| assert_contains(site.try_run(sql).await.unwrap_err(), why);
    site.run("CREATE TABLE by_n FROM CHANGES t ON (n)").await;
    refused(&format!("{KEYED} {BY_ID} {RETENTION}"), "need the same ON").await;
    site.run(&format!("{KEYED} {BY_ID}")).await;
    refused(&format!("ALTER TABLE k SET {RETENTION}"), "need the same ON").await;
    site.run("DROP TABLE by_n").await;
    site.run(&format!("ALTER TABLE k SET {RETENTION}")).await;
    prune_to(&site, "a").await;

    refused(&format!("{KEYED} ON (n)"), "may lack rows").await;
    site.run(&format!("CREATE TABLE same FROM CHANGES t {BY_ID}")).await;
    site.run("UNDROP TABLE by_n").await;
    refused("ALTER TABLE by_n REFRESH", "may lack rows").await;
    let status = site.run("SELECT retention_error FROM system.keyed_tables WHERE name = 'k'").await;
    assert_contains(&status[0]["retention_error"], "need the same ON");
    site.run("TRUNCATE TABLE t").await;
    site.run("ALTER TABLE by_n REFRESH").await;
}
