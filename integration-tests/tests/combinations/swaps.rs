//! ALTER TABLE … SWAP WITH and ADOPT under a pipe.

use futures::TryStreamExt;
use stevedore_integration_tests::site::Site;

use super::assert_contains;

const COPY_ROWS: &str = "INSERT INTO t2 SELECT * FROM t";
const SWAP: &str = "ALTER TABLE t SWAP WITH t2";

/// The pipe has loaded `a.csv` before the rows were copied into `t2`, and `b.csv` afterwards.
async fn copied(copy_options: &str) -> Site {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe(copy_options).await;
    site.run("CREATE TABLE t2 (id BIGINT, v VARCHAR)").await;
    site.run(COPY_ROWS).await;
    site.deliver("b.csv", [2]);
    site.settle().await;
    site
}

async fn expect_ids(site: &Site, ids: &[u32]) {
    site.advance_until("the pipe runs", async || site.status().await["state"] == "RUNNING").await;
    assert_eq!(site.settle().await["state"], "RUNNING");
    assert_eq!(site.ids().await, ids);
}

/// Runs a statement, and returns the text of all its notes.
pub(super) async fn notes(site: &Site, sql: &str) -> String {
    let client = site.client();
    let statement = client.prepare(sql).await.unwrap();
    let rows = client.run(&statement).await.unwrap();
    let _: Vec<_> = rows.batches.try_collect().await.unwrap();
    [statement.notes.concat(), statement.late_notes().concat()].concat()
}

async fn expect_stop(site: &Site) -> String {
    site.advance_until("the pipe stops", async || site.status().await["state"] == "STOPPED_WOULD_RELOAD")
        .await;
    site.status().await["state_reason"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_catches_up_after_a_swap_and_after_swapping_back() {
    let site = copied("").await;
    site.run(SWAP).await;
    site.deliver("c.csv", [3]);
    expect_ids(&site, &[1, 2, 3]).await;
    site.run(SWAP).await;
    expect_ids(&site, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swap_by_renaming_notes_that_a_stream_stays_behind() {
    let site = copied("").await;
    site.run("CREATE STREAM changes ON TABLE t").await;
    assert_eq!(notes(&site, "ALTER TABLE t RENAME TO old").await, "");
    assert_contains(
        notes(&site, "ALTER TABLE t2 RENAME TO t").await,
        "stay on the earlier table, which is now 'old'",
    );
    site.run("ALTER TABLE t RENAME TO t2").await;
    assert_eq!(notes(&site, "ALTER TABLE old RENAME TO t").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn swap_is_refused_if_it_would_lose_purged_files() {
    let site = copied("PURGE = TRUE").await;
    assert_contains(site.try_run(SWAP).await.unwrap_err(), "is out of date");
    for sql in ["TRUNCATE TABLE t2", COPY_ROWS, SWAP] {
        site.run(sql).await;
    }
    site.deliver("a.csv", [3]);
    expect_ids(&site, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn swap_is_refused_if_it_would_undo_an_edit() {
    let site = copied("").await;
    for edit in ["DELETE FROM t WHERE id = 1", "UPDATE t SET v = 'y'", "INSERT INTO t VALUES (7, 'x')"] {
        site.run(edit).await;
        assert_contains(site.try_run(SWAP).await.unwrap_err(), "was changed by INSERT, UPDATE");
        site.run("TRUNCATE TABLE t2").await;
        site.run(COPY_ROWS).await;
    }
    site.run("DELETE FROM t WHERE id = 99").await;
    assert_eq!(notes(&site, SWAP).await, "");
    expect_ids(&site, &[2, 7]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn swap_and_swapping_back_warn_about_later_loads() {
    const WARNING: &str = "'default.t' may lack the latest changes";
    let site = copied("").await;
    assert_contains(notes(&site, SWAP).await, WARNING);
    expect_ids(&site, &[1, 2]).await;
    site.run("DROP PIPE p").await;
    site.deliver("c.csv", [3]);
    site.run("COPY INTO t FROM @s PURGE = TRUE").await;
    assert_contains(notes(&site, SWAP).await, WARNING);
    assert_eq!(notes(&site, SWAP).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilds_name_what_the_new_table_lacks() {
    const CREATE: &str =
        "CREATE OR REPLACE TABLE t (id INT NOT NULL, v VARCHAR DEFAULT 'x') PARTITION BY (v)";
    const LOST: &str = "NOT NULL on id, DEFAULT on v, PARTITION BY";
    let site = Site::start().await;
    site.run(CREATE).await;
    assert_contains(notes(&site, "CREATE OR REPLACE TABLE t (id INT, v VARCHAR)").await, LOST);
    for sql in [
        CREATE,
        "INSERT INTO t VALUES (1, 'x')",
        "CREATE STREAM changes ON TABLE t",
        "CREATE TABLE t2 (id BIGINT, v VARCHAR)",
        COPY_ROWS,
    ] {
        site.run(sql).await;
    }
    let of_swap = notes(&site, SWAP).await;
    assert_contains(&of_swap, LOST);
    assert_contains(&of_swap, "stream 'default.changes'");
}

#[tokio::test(flavor = "multi_thread")]
async fn second_copy_leaves_the_decision_to_the_user() {
    let site = copied("").await;
    site.run("INSERT INTO t2 SELECT * FROM t WHERE id > 1").await;
    site.run(SWAP).await;
    expect_stop(&site).await;
    assert_eq!(site.run("ALTER TABLE t ADOPT HISTORY BEFORE '2999-01-01'").await[0]["files_marked"], "2");
    expect_ids(&site, &[1, 2]).await;
}

/// The table `t` has the row of `a.csv`, but not its history.
async fn swapped_by_renaming() -> Site {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    for sql in [
        "COPY INTO t FROM @s",
        "CREATE TABLE t2 AS SELECT * FROM t",
        "ALTER TABLE t RENAME TO old",
        "ALTER TABLE t2 RENAME TO t",
    ] {
        site.run(sql).await;
    }
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn new_pipe_that_accepts_copied_rows_warns_about_them() {
    let site = swapped_by_renaming().await;
    site.pipe("ON_WARNING = SKIP_FILE EXCEPT (copied_rows)").await;
    expect_ids(&site, &[1, 1]).await;
    assert!(!site.run("SELECT code FROM system.load_warnings WHERE code = 'copied_rows'").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn new_pipe_stops_before_copied_rows() {
    let site = swapped_by_renaming().await;
    site.pipe("").await;
    assert_contains(expect_stop(&site).await, "ADOPT HISTORY");
    site.run("ALTER TABLE t ADOPT HISTORY").await;
    expect_ids(&site, &[1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_repeats_a_swap() {
    let site = copied("").await;
    site.back_up().await;
    site.run(SWAP).await;
    site.deliver("c.csv", [3]);
    expect_ids(&site, &[1, 2, 3]).await;
    site.restore().await;
    assert_eq!(site.ids().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_keyed_table_reports_lost_properties() {
    let site = Site::start().await;
    site.run("CREATE TABLE c (id INT NOT NULL, n INT NOT NULL)").await;
    let replace = "CREATE OR REPLACE TABLE k FROM CHANGES c ON (id)";
    let with_properties = format!("{replace} PARTITION BY (id) CLUSTER BY (n) MAX_DELAY = 9 SECOND");
    site.run(&with_properties).await;
    assert_eq!(notes(&site, &with_properties).await, "");
    assert_contains(&notes(&site, replace).await, "MAX_DELAY, PARTITION BY, CLUSTER BY");
}

#[tokio::test(flavor = "multi_thread")]
async fn keyed_table_is_created_again_after_its_change_table_is_swapped() {
    let site = Site::start().await;
    let clauses =
        "ON (id) SEQUENCE BY (n) PARTITION BY (id) CLUSTER BY (n) COMMENT = 'x' MAX_DELAY = 9 SECOND";
    site.run("CREATE TABLE c (id INT NOT NULL, n INT NOT NULL)").await;
    site.run(&format!("CREATE TABLE k FROM CHANGES c {clauses}")).await;
    let definition = site.run("SHOW CREATE TABLE k").await;
    for sql in ["CREATE TABLE c2 LIKE c", "ALTER TABLE c SWAP WITH c2", "INSERT INTO c VALUES (1, 1)"] {
        site.run(sql).await;
    }
    for unchanged in
        ["CREATE TABLE IF NOT EXISTS k FROM CHANGES c", "CREATE OR ALTER TABLE k FROM CHANGES c2"]
    {
        assert_contains(&notes(&site, &format!("{unchanged} {clauses}")).await, "its earlier change table");
    }
    let status = "SELECT error FROM system.keyed_tables WHERE error IS NOT NULL";
    assert_contains(&site.run(status).await[0]["error"], "SHOW PROBLEMS");
    let problem =
        site.run("SELECT remedy FROM system.problems WHERE code = 'table_replaced'").await.remove(0);
    site.run(&problem["remedy"]).await;
    assert_eq!(site.run("SHOW CREATE TABLE k").await, definition);
    assert_eq!(site.run("SELECT id FROM k").await.len(), 1);
    assert!(site.run(status).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn inserting_rows_back_after_truncate_warns_if_files_were_loaded_again() {
    let site = Site::start().await;
    let insert = "INSERT INTO t SELECT * FROM distinct_rows";
    site.deliver("a.csv", [1]);
    site.run("COPY INTO t FROM @s").await;
    site.run("CREATE TABLE distinct_rows AS SELECT DISTINCT * FROM t").await;
    site.run("TRUNCATE TABLE t").await;
    assert_eq!(notes(&site, insert).await, "");
    site.run("TRUNCATE TABLE t").await;
    site.run("COPY INTO t FROM @s").await;
    assert_contains(&notes(&site, insert).await, "may now have rows twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_on_the_old_table_is_a_problem_once_the_new_one_is_fed() {
    let site = Site::start().await;
    let left_behind = async || {
        let mut rows = site.run("SHOW PROBLEMS").await;
        rows.retain(|row| row["code"] == "table_replaced");
        rows.iter().map(|row| row["name"].clone()).collect::<Vec<_>>()
    };
    for sql in [
        "CREATE TABLE t2 LIKE t",
        "CREATE STREAM of_old ON TABLE t",
        "CREATE STREAM of_new ON TABLE t2",
        SWAP,
    ] {
        site.run(sql).await;
    }
    assert!(left_behind().await.is_empty());
    site.run("INSERT INTO t VALUES (1, 'x')").await;
    assert_eq!(left_behind().await, ["of_old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_file_can_be_reverted_by_its_name_after_a_swap() {
    let site = copied("").await;
    site.run(SWAP).await;
    expect_ids(&site, &[1, 2]).await;
    site.run("DELETE FROM t WHERE id = 1").await;
    site.run("REVERT FILE 'a.csv' IN t FORGET ON_UNKNOWN = KEEP").await;
    expect_ids(&site, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remedy_for_a_stream_warns_of_files_that_load_again_after_a_swap() {
    let site = copied("").await;
    site.run("CREATE STREAM changes ON TABLE t").await;
    site.run(SWAP).await;
    expect_ids(&site, &[1, 2]).await;
    let problem = site.run("SELECT * FROM system.problems WHERE name = 'changes'").await.remove(0);
    assert_contains(&problem["cause"], "repeats consumed rows");
    assert_contains(&problem["remedy"], "may repeat consumed rows");
    site.run(&problem["remedy"]).await;
    assert_eq!(site.run("SELECT id FROM changes").await[0]["id"], "2");
}
