//! Directories whose loaded files are replaced by files of other names.

use std::ops::RangeInclusive;

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;

use super::{NONE, assert_contains};

const COPY: &str = "COPY INTO t FROM @s";

async fn warnings(site: &Site) -> Vec<String> {
    let rows =
        site.run("SELECT message FROM system.load_warnings WHERE code = 'overwritten_directory'").await;
    rows.iter().map(|row| row["message"].clone()).collect()
}

fn revert_in(message: &str) -> &str {
    let start = message.find("REVERT FILE").unwrap();
    let end = message.find("FORGET").unwrap() + "FORGET".len();
    &message[start..end]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_problem_of_an_accepted_overwrite_ends_with_the_revert() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT, month INT)").await;
    site.put("month=1/a.csv", "id\n1\n");
    site.put("month=2/a.csv", "id\n2\n");
    site.pipe("ON_WARNING = SKIP_FILE EXCEPT (overwritten_directory)").await;
    site.run("REMOVE @s").await;
    site.put("month=2/b.csv", "id\n2\n3\n");
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2, 2, 3]);

    let query = "SELECT cause FROM system.problems WHERE code = 'overwritten_directory'";
    site.run(revert_in(&site.run(query).await[0]["cause"])).await;
    assert_eq!(site.ids().await, [1, 2, 3]);
    site.advance_until("the problem ends", async || site.run(query).await.is_empty()).await;
}

/// A pipe whose partition `month=2/` is then emptied. Another one expires.
async fn emptied_partition(options: &str) -> Site {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT, month INT)").await;
    site.put("month=1/a.csv", ids_file(1..=1));
    site.put("month=2/a.csv", ids_file(2..=2));
    site.put("month=2/b.csv", ids_file(10..=39));
    site.pipe(options).await;
    site.run("REMOVE @s").await;
    site
}

fn ids_file(ids: RangeInclusive<u32>) -> String {
    ids.fold("id\n".to_owned(), |text, id| format!("{text}{id}\n"))
}

async fn answer(site: &Site, number: u32) {
    let query = format!("SELECT statements FROM system.fixes WHERE answer_number = {number}");
    site.advance_until("the fix is known", async || !site.run(&query).await.is_empty()).await;
    for sql in site.run(&query).await[0]["statements"].split(';').filter(|sql| !sql.trim().is_empty()) {
        site.run(sql).await;
    }
    site.advance_until("the files load", async || site.pipe_files().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_asks_whether_new_files_replace_the_vanished_ones() {
    for (number, kept) in [(1, 0), (2, 31)] {
        let site = emptied_partition("").await;
        site.put("month=2/c.csv", ids_file(10..=40));
        site.put("month=3/a.csv", ids_file(50..=50));
        site.settle().await;
        assert_eq!(site.pipe_files().await, ["month=2/c.csv: failed"]);
        assert_eq!(site.ids().await.len(), 33);
        let problems = site.run("SELECT remedy FROM system.problems WHERE code = 'files_failed'").await;
        assert_contains(&problems[0]["remedy"], "ON_CHANGE = REPLACE");

        answer(&site, number).await;
        assert_eq!(site.ids().await.len(), 33 + kept, "{number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_with_other_keys_is_replaced_only_after_a_question() {
    let site = emptied_partition("ON_CHANGE = REPLACE").await;
    site.put("month=2/c.csv", ids_file(100..=129));
    site.settle().await;
    assert_eq!(site.ids().await.len(), 32);

    answer(&site, 1).await;
    assert_eq!(site.ids().await, Vec::from_iter([1].into_iter().chain(100..=129)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewritten_file_is_no_copy_and_a_bad_one_replaces_nothing() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT, month INT)").await;
    site.put("month=1/a.csv", ids_file(1..=1));
    site.put("month=1/b.csv", ids_file(2..=2));
    site.put("month=2/a.csv", ids_file(3..=3));
    site.run(COPY).await;
    site.run("REMOVE @s").await;
    site.put("month=1/c.csv", ids_file(1..=1));
    site.put("month=2/c.csv", "id\nthree\n");
    assert_contains(site.try_run(COPY).await.unwrap_err(), "held for overwritten_directory");

    site.run(&format!("{COPY} ON_CHANGE = REPLACE ON_ERROR = SKIP_FILE")).await;
    assert_eq!(site.ids().await, [1, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_sent_again_does_not_replace_an_inbox() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT)").await;
    let copy = format!("{COPY} ON_CHANGE = REPLACE");
    site.put("a.csv", ids_file(1..=1));
    site.put("b.csv", ids_file(2..=3));
    site.run(&copy).await;
    site.run("REMOVE @s").await;
    site.put("c.csv", ids_file(2..=4));
    let error = site.try_run(&copy).await.unwrap_err();
    assert_contains(&error, "held for overwritten_directory");
    assert_contains(&error, "ON_CHANGE = APPEND");
    assert_eq!(site.ids().await, [1, 2, 3]);

    site.run(&format!("{COPY} ON_CHANGE = APPEND")).await;
    assert_eq!(site.ids().await, [1, 2, 2, 3, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rerun_job_is_held_until_on_change_replaces_it() {
    let site = Site::start().await;
    site.deliver("part-0-a.csv", [1]);
    site.put("_SUCCESS", "");
    site.run(COPY).await;
    site.run("REMOVE @s/part").await;
    site.deliver("part-0-b.csv", [2]);
    assert_contains(site.try_run(COPY).await.unwrap_err(), "ON_CHANGE = REPLACE");
    assert_eq!(site.ids().await, [1]);

    site.run(&format!("{COPY} ON_CHANGE = REPLACE")).await;
    assert_eq!(site.ids().await, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_that_accounts_for_the_earlier_rows_is_quiet() {
    let site = Site::start().await;
    for (case, options, between) in [
        (1, "PURGE = TRUE", "SELECT 1"),
        (2, "ON_CHANGE = APPEND", "SELECT 1"),
        (3, "", "DELETE FROM t WHERE id = 3"),
    ] {
        let copy = format!("{COPY} HIVE_PARTITIONING = FALSE {options}");
        site.deliver(&format!("case={case}/a.csv"), [case]);
        site.run(&copy).await;
        site.run("REMOVE @s").await;
        site.run(between).await;
        site.deliver(&format!("case={case}/b.csv"), [case, 9]);
        site.run(&copy).await;
        assert_eq!(warnings(&site).await, NONE, "{case}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_with_a_long_history_costs_no_request() {
    let site = Site::start().await;
    for id in 10..30 {
        site.deliver(&format!("{id}.csv"), [id]);
    }
    site.run(COPY).await;
    site.run("REMOVE @s").await;
    site.deliver("30.csv", [30]);
    let listings = site.s3.count(Operation::List, "");
    let reads = site.s3.count(Operation::Read, "in/");
    site.run(COPY).await;
    assert_eq!((listings(), reads()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_reverted_only_for_one_job() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.deliver("d/a.csv", [2]);
    site.deliver("d/e/a.csv", [3]);
    site.run(COPY).await;
    let job = site.run("SELECT DISTINCT source$job AS job FROM t").await[0]["job"].clone();
    site.deliver("d/b.csv", [4]);
    site.run(COPY).await;

    assert_contains(site.try_run("REVERT FILE 'd/' IN t").await.unwrap_err(), "add OF JOB");
    let error = site.try_run(&format!("REVERT FILE 'e/' IN t OF JOB '{job}'")).await.unwrap_err();
    assert_contains(error, "has not loaded a file in 'e/'");
    site.run(&format!("REVERT FILE 'd/' IN t OF JOB '{job}'")).await;
    assert_eq!(site.ids().await, [1, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_returns_at_another_depth_is_held_until_its_revert() {
    let (flat, deep) = ("month=2/a.csv", "month=2/day=1/a.csv");
    for (old, new) in [(flat, deep), (deep, flat)] {
        let site = Site::start().await;
        site.run("CREATE OR REPLACE TABLE t (id INT, month INT, day INT DEFAULT NULL)").await;
        site.put(old, ids_file(1..=2));
        site.run(COPY).await;
        site.run("REMOVE @s").await;
        site.put(new, ids_file(1..=3));
        let error = site.try_run(&format!("{COPY} ON_CHANGE = REPLACE")).await.unwrap_err().to_string();
        assert_eq!(site.ids().await, [1, 2]);

        site.run(revert_in(&error)).await;
        site.run(COPY).await;
        assert_eq!(site.ids().await, [1, 2, 3]);
    }
}
