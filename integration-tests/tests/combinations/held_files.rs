//! Files that a pipe holds, through restarts, restores and corrections.

use stevedore_integration_tests::site::Site;

use super::{NONE, assert_contains};

async fn reason(site: &Site) -> String {
    site.run("SELECT reason FROM system.pipe_files").await[0]["reason"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_file_among_many_is_kept_and_loads_when_the_table_changes() {
    let site = Site::start().await;
    for id in 10..40 {
        let field = if id == 25 { "w" } else { "v" };
        site.put(&format!("{id}.json"), format!("{{\"id\": {id}, \"{field}\": \"x\"}}\n"));
    }
    site.pipe("FILE_FORMAT = (TYPE = NDJSON) PURGE = TRUE").await;
    assert_eq!(site.pipe_files().await, ["25.json: failed"]);
    assert!(site.has_file("25.json"));
    site.advance_until("the alert arrives", async || site.alerts().concat().contains("25.json")).await;
    let alert: serde_json::Value = serde_json::from_str(&site.alerts_without_delays()[0]).unwrap();
    assert_eq!(alert["messages"][0]["remedy"], site.run("SHOW PROBLEMS LIKE 'p'").await[0]["remedy"]);

    site.restart().await;
    site.run("ALTER TABLE t MODIFY COLUMN v ALIASES ('w')").await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, NONE);
    assert_eq!(site.run("SELECT count(v) AS n FROM t").await[0]["n"], "30");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_file_stays_held_through_a_restart() {
    let site = Site::start().await;
    site.put("a.csv", "id,w\n1,x\n");
    site.pipe("").await;
    let record = "SELECT state, received_on, reason FROM system.pipe_files";
    let held = site.run(record).await;
    assert_eq!(held[0]["state"], "failed");

    site.restart().await;
    site.put("b.csv", "id,v\n2,x\n");
    site.settle().await;
    assert_eq!(site.ids().await, [2]);
    assert_eq!(site.run(record).await, held);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_corrected_and_purged_after_the_backup_is_not_held_after_a_restore() {
    let site = Site::start().await;
    site.put("a.csv", "id,w\n1,x\n");
    site.pipe("PURGE = TRUE").await;
    assert_eq!(site.pipe_files().await, ["a.csv: failed"]);
    site.back_up().await;
    site.put("a.csv", "id,v\n1,x\n");
    site.advance_until("the file is purged", async || !site.has_file("a.csv")).await;

    site.restore().await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, NONE);
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_that_undoes_a_delete_is_held_alone() {
    let site = Site::start().await;
    site.put("a.csv", "id,v\n1,x\n2,x\n");
    site.pipe("ON_CHANGE = REPLACE").await;
    site.run("DELETE FROM t WHERE id = 2").await;
    site.run("UPDATE t SET v = 'edited'").await;
    site.put("a.csv", "id,v\n1,y\n2,x\n");
    site.put("b.csv", "id,v\n3,x\n");
    site.settle().await;
    assert_eq!(site.ids().await, [1, 3]);

    let remedy = "REVERT FILE 'a.csv' IN default.t FORGET ON_UPDATED = DELETE";
    assert_contains(reason(&site).await, remedy);
    site.run(remedy).await;
    site.run("ALTER PIPE p RETRY").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_problem_of_a_changed_file_names_the_choices_instead_of_a_retry() {
    let site = Site::start().await;
    site.put("a.csv", "id,v\n1,x\n");
    site.pipe("").await;
    site.put("a.csv", "id,v\n1,x\n2,x\n");
    site.settle().await;
    let query = "SELECT statements FROM system.fixes ORDER BY answer_number";
    site.advance_until("the fix is listed", async || !site.run(query).await.is_empty()).await;

    let choices: Vec<String> = site.run(query).await.iter().map(|row| row["statements"].clone()).collect();
    let dismiss = "ALTER PIPE p DISMISS FILES = ('a.csv')";
    let set = |rule| format!("ALTER PIPE p MODIFY COPY ON_CHANGE = {rule}");
    assert_eq!(choices, [set("REPLACE"), set("APPEND"), dismiss.to_owned()]);
    site.run(dismiss).await;
    assert_eq!(site.pipe_files().await, ["a.csv: dismissed"]);
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rerun_is_held_until_on_change_replaces_its_delivery() {
    let site = Site::start().await;
    let write_delivery = |run: &str, ids: [u32; 2]| {
        for id in ids {
            site.put(&format!("day/{run}-{id}.csv"), format!("id,v\n{id},x\n"));
        }
        site.put("day/_SUCCESS", "");
    };
    write_delivery("first", [1, 2]);
    site.pipe("MARKER_FILE = '_SUCCESS'").await;
    site.back_up().await;
    site.run("REMOVE @s/day/").await;
    write_delivery("second", [1, 3]);
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
    assert_contains(reason(&site).await, "rewritten_delivery");

    site.pipe("MARKER_FILE = '_SUCCESS' ON_CHANGE = REPLACE").await;
    assert_eq!(site.ids().await, [1, 3]);
    site.restore().await;
    assert_eq!(site.verify().await, ["day/second-1.csv: ok", "day/second-3.csv: ok"]);

    site.put("next/a.csv", "id,w\n4,x\n");
    site.put("next/_SUCCESS", "");
    // The restore has paused the pipe, whose statement changed after the backup.
    site.run("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = FALSE").await;
    site.settle().await;
    assert_contains(reason(&site).await, "probable_rename");
}
