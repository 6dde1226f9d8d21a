//! When a pipe stops before a reload, and what ALTER PIPE … ADOPT makes of its files.

use stevedore_integration_tests::site::{Site, create_pipe};

use super::assert_contains;

const PAUSE: &str = "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE";
const RESUME: &str = "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = FALSE";
const REBUILD: &str = "CREATE OR REPLACE TABLE t AS SELECT * FROM t";
const SWAP: [&str; 2] = ["ALTER TABLE t RENAME TO old", "ALTER TABLE copy RENAME TO t"];

/// The pipe has loaded the id 1 from `a.csv`.
async fn loaded(copy_options: &str) -> Site {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe(copy_options).await;
    site
}

/// Runs statements while the pipe is paused. Returns the reason for which it then stops.
async fn stop_with(site: &Site, statements: &[&str]) -> String {
    for sql in [&[PAUSE], statements, &[RESUME]].concat() {
        site.run(sql).await;
    }
    site.advance_until("the pipe stops", async || site.status().await["state"] == "STOPPED_WOULD_RELOAD")
        .await;
    site.status().await["state_reason"].clone()
}

/// Returns the number of marked files.
async fn adopt(site: &Site, what: &str) -> String {
    let marked = site.run(&format!("ALTER PIPE p ADOPT {what}")).await[0]["files_marked"].clone();
    assert_eq!(site.settle().await["state"], "RUNNING");
    marked
}

#[tokio::test(flavor = "multi_thread")]
async fn adopt_nothing_reloads_once() {
    let site = loaded("").await;
    stop_with(&site, &[REBUILD]).await;
    site.advance_until("an alert arrives", async || site.alerts().concat().contains("ADOPT HISTORY")).await;
    adopt(&site, "NOTHING").await;
    assert_eq!(site.ids().await, [1, 1]);
    stop_with(&site, &[REBUILD]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_of_a_file_loaded_without_purge_stays_a_change_after_a_rebuild() {
    let site = loaded("").await;
    site.deliver("a.csv", [2, 1]);
    site.pipe("PURGE = TRUE").await;
    stop_with(&site, &[REBUILD]).await;
    assert_eq!(adopt(&site, "HISTORY").await, "1");
    site.run("ALTER PIPE p RETRY").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_table_is_reloaded_in_several_batches_with_a_warning() {
    let site = loaded("").await;
    site.deliver("b.csv", [2]);
    site.run("ALTER PIPE p SET BATCH_SIZE = 1").await;
    site.settle().await;
    for sql in ["TRUNCATE TABLE t", "CREATE OR REPLACE TABLE t (id INT, v VARCHAR)"] {
        site.run(sql).await;
        assert_contains(&site.settle().await["last_warning"], "loading files again");
        assert_eq!(site.ids().await, [1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_pipe_stops_before_a_rebuilt_table() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.run("COPY INTO t FROM @s").await;
    site.run(REBUILD).await;
    site.pipe("").await;
    assert_eq!(site.status().await["state"], "STOPPED_WOULD_RELOAD");
    assert_eq!(adopt(&site, "HISTORY").await, "1");
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_pipe_remembers_a_renamed_table() {
    let site = loaded("").await;
    let create = create_pipe("", "COPY INTO t FROM @s");
    stop_with(&site, &["DROP PIPE p", "CREATE TABLE copy AS SELECT * FROM t", SWAP[0], SWAP[1], &create])
        .await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_and_refilled_table_is_not_doubled() {
    let site = loaded("").await;
    let refill =
        ["CREATE TABLE copy AS SELECT * FROM t", "TRUNCATE TABLE t", "INSERT INTO t SELECT * FROM copy"];
    assert_contains(stop_with(&site, &refill).await, "ADOPT FILES");
    assert_contains(site.try_run("ALTER PIPE p ADOPT HISTORY").await.unwrap_err(), "no earlier load history");
    adopt(&site, "FILES").await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn loads_after_the_copy_are_not_adopted() {
    let site = loaded("").await;
    site.run("CREATE TABLE copy AS SELECT * FROM t").await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    site.run("INSERT INTO copy VALUES (9, 'x')").await;
    stop_with(&site, &SWAP).await;
    let refusal = site.try_run("ALTER PIPE p ADOPT HISTORY").await.unwrap_err();
    assert_contains(&refusal, "may lack the rows of 'b.csv'");
    let time = refusal.hint_text().unwrap().split('\'').nth(1).unwrap();
    assert_eq!(adopt(&site, &format!("HISTORY BEFORE '{time}'")).await, "1");
    assert_eq!(site.ids().await, [1, 2, 9]);
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_history_keeps_reverts_and_refuses_replacements_after_a_restore() {
    let site = loaded("ON_CHANGE = REPLACE").await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    site.run("REVERT FILE 'b.csv' IN t").await;
    site.back_up().await;
    stop_with(&site, &[REBUILD]).await;
    assert_eq!(adopt(&site, "HISTORY").await, "2");
    site.restore().await;
    assert_eq!(site.verify().await, ["a.csv: uncounted", "b.csv: reverted"]);

    site.deliver("a.csv", [3]);
    site.deliver("b.csv", [4]);
    assert_eq!(site.settle().await["state"], "RUNNING");
    assert_eq!(site.pipe_files().await, ["a.csv: failed"]);
    assert_eq!(site.ids().await, [1, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_another_loader_are_marked_for_every_route() {
    let site = Site::start().await;
    (0..700).for_each(|id| site.deliver(&format!("old/{id}.csv"), [id]));
    site.run("CREATE PIPE p AS COPY INTO t FROM @s PURGE = TRUE").await;
    site.back_up().await;
    assert_eq!(site.run("ALTER PIPE p ADOPT FILES BEFORE '2001-01-01'").await[0]["files_marked"], "0");
    assert_eq!(site.run("ALTER PIPE p ADOPT FILES").await[0]["files_marked"], "700");
    site.restore().await;
    site.deliver("new.csv", [1_000]);
    site.run("COPY INTO t FROM @s").await;
    assert_eq!(site.ids().await, [1_000]);
    assert!(site.has_file("old/0.csv"));
    assert_eq!(site.verify().await[..2], ["new.csv: ok", "old/0.csv: uncounted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_files_keep_their_loads() {
    let site = loaded("").await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    site.store.put("lake/moved/a.csv", "1,x\n");
    site.store.put("lake/moved/b.csv", "3,x\n");
    stop_with(&site, &["ALTER STAGE s SET URL = 's3://lake/moved/' CONNECTION = (CONNECTION_NAME = 'lake')"])
        .await;
    adopt(&site, "HISTORY").await;
    assert_eq!(site.ids().await, [1, 2, 3]);
    assert_eq!(site.verify().await, ["a.csv: ok", "b.csv: ok"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_with_a_revert_after_the_copy_is_not_adopted() {
    let site = loaded("").await;
    stop_with(&site, &["CREATE TABLE copy AS SELECT * FROM t", "REVERT FILE 'a.csv' IN t", SWAP[0], SWAP[1]])
        .await;
    assert_contains(
        site.try_run("ALTER PIPE p ADOPT HISTORY").await.unwrap_err(),
        "has since reverted or replaced",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn history_that_a_restore_has_lost_still_stops_the_pipe() {
    let site = Site::start().await;
    site.put("bad.csv", "x,x\n");
    site.pipe("").await;
    site.back_up().await;
    site.deliver("a.csv", [1]);
    site.settle().await;
    site.run(REBUILD).await;
    site.restore().await;
    assert_contains(stop_with(&site, &[]).await, "ADOPT FILES");
    assert_eq!(adopt(&site, "FILES").await, "1");
    assert_eq!(site.pipe_files().await, ["bad.csv: failed"]);
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_history_keeps_purged_files_after_a_restore() {
    let site = loaded("").await;
    site.pipe("PURGE = TRUE").await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    assert!(!site.has_file("b.csv"));
    site.back_up().await;
    stop_with(&site, &[REBUILD]).await;
    assert_eq!(adopt(&site, "HISTORY").await, "2");
    assert_eq!(site.verify().await, ["a.csv: uncounted", "b.csv: uncounted"]);
    site.restore().await;
    assert_eq!(site.verify().await, ["a.csv: uncounted", "b.csv: uncounted"]);

    site.deliver("b.csv", [3]);
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2, 3]);
}
