//! Snapshots that are sent again, or written again with fewer parts.

use stevedore_integration_tests::site::Site;

use super::fixes::{follow_remedy, problem};
use super::{NONE, assert_contains};

async fn site_with(copy_options: &str) -> Site {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (day INT NOT NULL, id INT) ENABLE_SCHEMA_EVOLUTION = TRUE").await;
    site.run("CREATE TABLE newest FROM CHANGES t SEQUENCE BY (day) WITH TIES").await;
    site.put("1.csv", "day,id\n1,1\n");
    site.put("2.csv", "day,id\n2,2\n");
    site.pipe(&format!("ON_CHANGE = REPLACE {copy_options}")).await;
    site
}

async fn newest_ids(site: &Site) -> Vec<String> {
    site.run("ALTER TABLE newest REFRESH").await;
    site.run("SELECT id FROM newest ORDER BY id").await.iter().map(|row| row["id"].clone()).collect()
}

async fn warnings(site: &Site, code: &str) -> Vec<String> {
    let rows = site.run(&format!("SELECT message FROM system.load_warnings WHERE code = '{code}'")).await;
    rows.iter().map(|row| row["message"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_with_a_renamed_column_replaces_the_first_file() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = TRUE").await;
    site.put("2 (1).csv", "day,ids\n2,3\n");
    assert_contains(&problem(&site).await["cause"], "2 (1).csv");
    while !site.pipe_files().await.is_empty() {
        assert_eq!(newest_ids(&site).await, ["2"]);
        follow_remedy(&site).await;
    }
    assert_eq!(newest_ids(&site).await, ["3"]);
    assert_eq!(site.ids().await, [1, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_with_a_new_column_is_held_although_evolution_would_add_it() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = TRUE").await;
    site.put("2_v2.csv", "day,id,city\n2,3,Oslo\n");
    assert_contains(&problem(&site).await["cause"], "Does it correct that");
    assert_eq!(newest_ids(&site).await, ["2"]);
    follow_remedy(&site).await;
    assert_eq!(newest_ids(&site).await, ["3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_part_joins_its_snapshot_and_later_parts_ask_nothing() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = TRUE").await;
    site.put("2b.csv", "day,id\n2,3\n");
    problem(&site).await;
    let answer = site.run("SELECT statements FROM system.fixes WHERE answer_number = 2").await.remove(0);
    for sql in answer["statements"].split("; ") {
        site.run(sql).await;
    }
    site.put("2c.csv", "day,id\n2,4\n");
    site.settle().await;
    assert_eq!(newest_ids(&site).await, ["2", "3", "4"]);
    assert_eq!(site.pipe_files().await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_without_the_option_loads_a_second_file_and_names_the_revert() {
    let site = site_with("").await;
    assert_eq!(warnings(&site, "repeated_snapshot").await, NONE);
    site.put("2 (1).csv", "day,id\n2,3\n");
    site.settle().await;
    assert_eq!(newest_ids(&site).await, ["2", "3"]);

    let revert = "REVERT FILE '2.csv' IN default.t";
    assert_contains(warnings(&site, "repeated_snapshot").await.concat(), revert);
    site.run(revert).await;
    assert_eq!(newest_ids(&site).await, ["3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rerun_with_fewer_parts_is_reported() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = FALSE").await;
    site.put("3/part-0.csv", "day,id\n3,3\n");
    site.put("3/part-1.csv", "day,id\n3,4\n");
    site.settle().await;
    site.run("REMOVE @s/3/part-1.csv").await;
    site.put("3/part-0.csv", "day,id\n3,3\n3,4\n");
    site.settle().await;

    let revert = "REVERT FILE '3/part-1.csv' IN default.t";
    assert_contains(warnings(&site, "removed_part").await.concat(), revert);
    site.run(revert).await;
    assert_eq!(newest_ids(&site).await, ["3", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_that_cannot_load_leaves_the_earlier_rows() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = TRUE").await;
    site.put("2 (1).csv", "day,id\n2,3\n");
    let remedy = problem(&site).await["remedy"].clone();
    assert_eq!(remedy, "ALTER PIPE p REPLACE FILES = ('2.csv') WITH ('2 (1).csv')");

    site.put("2 (1).csv", "day,id\n2,3\n2,x\n");
    assert_contains(site.try_run(&remedy).await.unwrap_err(), "invalid value 'x'");
    site.run("REMOVE '@s/2 (1).csv'").await;
    assert_contains(site.try_run(&remedy).await.unwrap_err(), "keeps the earlier rows");
    site.settle().await;
    assert_eq!(newest_ids(&site).await, ["2"]);
    assert_eq!(site.pipe_files().await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrected_file_stays_reverted_after_a_restore() {
    let site = site_with("SINGLE_FILE_SNAPSHOTS = TRUE").await;
    site.back_up().await;
    site.put("2 (1).csv", "day,id\n2,3\n");
    follow_remedy(&site).await;
    site.restore().await;
    assert_eq!(site.verify().await, ["1.csv: ok", "2 (1).csv: ok", "2.csv: reverted"]);
    assert_eq!(site.ids().await, [1, 3]);
}
