//! ALTER PIPE … RELOAD while the pipe and other writers continue.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::{Row, Site, create_pipe};
use stevedore_types::Result;

use super::assert_contains;

const RELOAD: &str = "ALTER PIPE p RELOAD";

/// Makes the pipe add 100 to each id.
async fn correct(site: &Site, copy_options: &str) {
    let copy = format!("COPY INTO t FROM (SELECT $1::INT + 100, $2 FROM @s) {copy_options}");
    site.run(&create_pipe("", &copy)).await;
}

/// `<file>: <status>` for each row.
fn statuses(rows: &[Row]) -> Vec<String> {
    rows.iter().map(|row| format!("{}: {}", row["file"], row["status"])).collect()
}

/// Runs `meanwhile` while the reload reads `a.csv`.
async fn reload_during(site: &Site, meanwhile: impl Future<Output = ()>) -> Result<Vec<Row>> {
    site.s3.hold_next(Operation::Read, "in/a.csv");
    let other = async {
        site.s3.wait_until_held(1).await;
        meanwhile.await;
        site.s3.release();
    };
    tokio::join!(site.try_run(RELOAD), other).0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_arrives_during_a_reload_loads_once() {
    let site = Site::start().await;
    site.deliver("a.csv", [1, 2]);
    site.pipe("").await;
    correct(&site, "").await;
    site.settle().await;
    let arrival = async {
        site.deliver("b.csv", [3]);
        site.run("ALTER PIPE p REFRESH").await;
        assert!(site.ids().await.starts_with(&[1, 2]));
    };
    let rows = reload_during(&site, arrival).await.unwrap();
    assert_eq!(statuses(&rows), ["a.csv: reloaded"]);
    site.settle().await;
    assert_eq!(site.ids().await, [101, 102, 103]);
    assert_eq!(site.verify().await, ["a.csv: ok", "b.csv: ok"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_during_a_reload_is_not_undone() {
    let site = Site::start().await;
    site.deliver("a.csv", [1, 2]);
    site.deliver("b.csv", [3]);
    site.pipe("").await;
    correct(&site, "").await;
    let delete = async {
        site.run("DELETE FROM t WHERE id = 2").await;
    };
    assert_contains(reload_during(&site, delete).await.unwrap_err(), "during the reload");
    assert_eq!(site.ids().await, [1, 3]);

    assert_eq!(statuses(&site.run(RELOAD).await), ["a.csv: rows_deleted", "b.csv: reloaded"]);
    assert_eq!(site.ids().await, [1, 103]);

    site.run("REVERT FILE 'a.csv' IN t FORGET").await;
    site.run("ALTER PIPE p REFRESH").await;
    site.settle().await;
    assert_eq!(site.ids().await, [101, 102, 103]);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_remedies_reload_a_file_with_deleted_and_updated_rows() {
    let site = Site::start().await;
    site.deliver("a.csv", [1, 2]);
    site.pipe("").await;
    let force = "FORCE = TRUE ON_CHANGE = REPLACE ON_WARNING = ABORT EXCEPT (undone_delete)";
    let remedies = [
        ("FORGET ON_UPDATED = DELETE", "REVERT FILE 'a.csv' IN t FORGET ON_UPDATED = DELETE"),
        (force, &format!("COPY INTO t FROM @s {force}")),
    ];
    for (options, remedy) in remedies {
        site.run("DELETE FROM t WHERE id = 1").await;
        site.run("UPDATE t SET id = 20").await;
        assert_contains(&site.run(RELOAD).await[0]["detail"], options);
        site.run(remedy).await;
        site.run("ALTER PIPE p REFRESH").await;
        site.settle().await;
        assert_eq!(site.ids().await, [1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_waits_for_a_batch_of_the_earlier_definition() {
    let site = Site::start().await;
    site.pipe("").await;
    site.s3.hold_next(Operation::Write, ".parquet");
    site.deliver("a.csv", [1]);
    site.run("ALTER PIPE p REFRESH").await;
    site.s3.wait_until_held(1).await;
    correct(&site, "").await;
    let release = async {
        site.status().await;
        site.s3.release();
    };
    tokio::join!(site.run(RELOAD), release);
    site.settle().await;
    assert_eq!(site.ids().await, [101]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeout_stops_a_reload_that_waits_for_a_batch_or_a_file() {
    let reload = format!("SETTINGS (statement_timeout = 2) {RELOAD}");
    let site = Site::start().await;
    site.pipe("").await;
    site.s3.hold_next(Operation::Write, ".parquet");
    site.deliver("a.csv", [1]);
    site.run("ALTER PIPE p REFRESH").await;
    site.s3.wait_until_held(1).await;
    assert_contains(site.try_run(&reload).await.unwrap_err(), "reached statement_timeout");
    site.s3.release();
    site.settle().await;

    correct(&site, "").await;
    site.s3.hold(Operation::Read, "in/a.csv", 0);
    assert_contains(site.try_run(&reload).await.unwrap_err(), "reached statement_timeout");
    site.s3.release();
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_purges_only_files_that_were_loaded_with_purge() {
    for (options, is_kept) in [("PURGE = TRUE", false), ("", true)] {
        let site = Site::start().await;
        site.put("a.csv", "1,x\nbad,x\n");
        site.pipe(&format!("ON_ERROR = CONTINUE {options}")).await;
        let copy = "COPY INTO t FROM (SELECT coalesce(try_cast($1 AS INT), 0), $2 FROM @s) PURGE = TRUE";
        site.run(&create_pipe("", copy)).await;
        assert_eq!(statuses(&site.run(RELOAD).await), ["a.csv: reloaded"]);
        assert_eq!(site.ids().await, [0, 1]);
        assert_eq!(site.has_file("a.csv"), is_kept, "{options}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_may_change_keys_and_a_keyed_table_keeps_the_order() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT NOT NULL, v VARCHAR)").await;
    site.run("CREATE TABLE k FROM CHANGES t ON (id)").await;
    site.put("day/a.csv", "id,v\n1,old\n");
    site.put("day/b.csv", "id,v\n1,new\n");
    site.put("day/_SUCCESS", "");
    site.pipe("MARKER_FILE = '_SUCCESS'").await;
    let copy = "COPY INTO t FROM (SELECT id::INT + 100, v FROM @s) \
                FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) MARKER_FILE = '_SUCCESS'";
    site.run(&create_pipe("", copy)).await;
    for name in ["b", "a"] {
        let rows = site.run(&format!("{RELOAD} PATTERN = 'day/{name}[.]csv'")).await;
        assert_eq!(statuses(&rows), [format!("day/{name}.csv: reloaded")]);
    }
    site.run("ALTER TABLE k REFRESH").await;
    let rows = site.run("SELECT id, v FROM k").await;
    let rows: Vec<String> = rows.iter().map(|row| format!("{} {}", row["id"], row["v"])).collect();
    assert_eq!(rows, ["101 new"]);
}

/// A pipe that has loaded `a.csv`, and then `b.csv` after the answer that sets `option`.
async fn site_after_answer(column: &str, values: [&str; 2], option: &str) -> Site {
    let site = Site::start().await;
    site.run(&format!("CREATE OR REPLACE TABLE t (id INT, v {column})")).await;
    site.put("a.csv", format!("id,v\n1,\"{}\"\n", values[0]));
    site.pipe("FILE_FORMAT = (TYPE = CSV)").await;
    site.put("b.csv", format!("id,v\n2,\"{}\"\n", values[1]));
    super::fixes::problem(&site).await;
    let answers = site.run("SELECT statements FROM system.fixes").await;
    let answer = answers.iter().find(|answer| answer["statements"].contains(option)).unwrap();
    site.run(&answer["statements"]).await;
    site.settle().await;
    site
}

async fn first_value(site: &Site) -> String {
    site.run("SELECT v FROM t WHERE id = 1").await[0]["v"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_decimal_separator_spares_earlier_files_unless_they_are_forgotten() {
    let values = ["1.250", "1.002,5"];
    let site = site_after_answer("DOUBLE", values, "DECIMAL_SEPARATOR = ','").await;
    let rows = site.run(RELOAD).await;
    assert_eq!(statuses(&rows), ["a.csv: earlier_format", "b.csv: reloaded"]);
    assert_contains(&rows[0]["detail"], "REVERT FILE … FORGET");
    assert_eq!(first_value(&site).await, "1.25");

    site.run("REVERT FILE 'a.csv' IN t FORGET").await;
    site.settle().await;
    assert_eq!(first_value(&site).await, "1250.0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_date_order_is_harmless_and_its_correction_by_hand_applies() {
    let site = site_after_answer("DATE", ["2026-03-04", "25/04/2026"], "DMY").await;
    site.put("c.csv", "id,v\n3,05/06/2026\n");
    site.settle().await;
    assert_eq!(statuses(&site.run(RELOAD).await), ["a.csv: reloaded", "b.csv: reloaded", "c.csv: reloaded"]);

    site.run("ALTER PIPE p MODIFY COPY FILE_FORMAT = (DATE_ORDER = MDY)").await;
    site.run(RELOAD).await;
    assert_eq!(site.run("SELECT v FROM t WHERE id = 3").await[0]["v"], "2026-05-06");
}
