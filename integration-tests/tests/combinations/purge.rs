//! After PURGE, the table has the only copy of a file's rows.

use stevedore_integration_tests::objectstore::{Operation, S3Error};
use stevedore_integration_tests::site::{ARCHIVE, STAGE, Site};
use stevedore_types::ErrorKind;

use super::{NONE, assert_contains};

#[tokio::test(flavor = "multi_thread")]
async fn overwrite_keeps_rows_loaded_meanwhile() {
    let site = Site::start().await;
    site.deliver("a.csv", [1, 1, 2]);
    site.pipe("PURGE = TRUE").await;
    site.s3.hold_next(Operation::Write, ".parquet");
    let load = async {
        site.s3.wait_until_held(1).await;
        site.deliver("b.csv", [3, 4]);
        site.advance_until("the file is purged", async || !site.has_file("b.csv")).await;
        site.s3.release();
    };
    let overwrite = "INSERT OVERWRITE t SELECT DISTINCT * FROM t";
    if let (Err(error), ()) = tokio::join!(site.try_run(overwrite), load) {
        assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
        site.run(overwrite).await;
    }
    assert_eq!(site.ids().await, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_deletes_only_the_loaded_version() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.s3.hold_next(Operation::Delete, STAGE);
    let deliver_again = async {
        site.s3.wait_until_held(1).await;
        site.deliver("a.csv", [2]);
        site.s3.release();
    };
    let copy = "COPY INTO t FROM @s PURGE = TRUE";
    tokio::join!(site.run(copy), deliver_again);
    assert!(site.has_file("a.csv"));
    site.run(copy).await;
    assert_eq!(site.ids().await, [1, 2]);
    assert!(!site.has_file("a.csv"));
}

const MOVE: &str = "COPY INTO t FROM @s PURGE_TO = 's3://lake/done/'";

fn archived_contents(site: &Site) -> Vec<String> {
    let objects = site.store.objects_under(ARCHIVE).into_values();
    let mut contents: Vec<_> = objects.map(|content| String::from_utf8(content.to_vec()).unwrap()).collect();
    contents.sort();
    contents
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_to_moves_only_the_loaded_version() {
    for (request, part, expected) in
        [(Operation::Write, ARCHIVE, vec![]), (Operation::Delete, STAGE, vec!["1,x\n"])]
    {
        let site = Site::start().await;
        site.deliver("a.csv", [1]);
        site.s3.hold_next(request, part);
        let deliver_again = async {
            site.s3.wait_until_held(1).await;
            site.deliver("a.csv", [2]);
            site.s3.release();
        };
        tokio::join!(site.run(MOVE), deliver_again);
        assert!(site.has_file("a.csv"));
        assert_eq!(archived_contents(&site), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_to_replaces_no_file_that_appears_at_the_last_moment() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.s3.hold_next(Operation::Write, ARCHIVE);
    let take_name = async {
        site.s3.wait_until_held(1).await;
        site.store.put(&format!("{ARCHIVE}a.csv"), "2,x\n");
        site.s3.release();
        site.advance_until("the file is moved", async || !site.has_file("a.csv")).await;
    };
    tokio::join!(site.run(MOVE), take_name);
    assert_eq!(archived_contents(&site), ["1,x\n", "2,x\n"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_to_keeps_a_file_that_it_may_not_copy() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.s3.refuse(Operation::Write, ARCHIVE, 0, usize::MAX, S3Error::DENIED);
    site.run(MOVE).await;
    assert!(site.has_file("a.csv"));
    let warnings = site.run("SELECT code FROM system.load_warnings").await;
    assert_eq!(warnings[0]["code"], "purge_refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_to_keeps_its_files_if_a_pipe_is_created_meanwhile() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.s3.hold_next(Operation::Read, STAGE);
    let create_pipe = async {
        site.s3.wait_until_held(1).await;
        site.run(
            "CREATE PIPE p AS COPY INTO t FROM 's3://lake/done/' CONNECTION = (CONNECTION_NAME = 'lake')",
        )
        .await;
        site.s3.release();
    };
    tokio::join!(site.run(MOVE), create_pipe);
    assert!(site.has_file("a.csv"));
    assert_eq!(archived_contents(&site), NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_with_purge_to_keeps_every_delivery_of_a_name() {
    let site = Site::start().await;
    site.pipe("PURGE_TO = 's3://lake/done/'").await;
    for id in 1..=3 {
        site.deliver("day/export.csv", [id]);
        site.settle().await;
        assert!(!site.has_file("day/export.csv"));
    }
    assert_eq!(site.ids().await, [1, 2, 3]);
    assert_eq!(archived_contents(&site), ["1,x\n", "2,x\n", "3,x\n"]);
    let archive = site.store.objects_under(ARCHIVE);
    assert_eq!(archive["day/export.csv"], "1,x\n");
    assert!(archive.keys().all(|name| name.starts_with("day/export") && name.ends_with(".csv")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recurring_delivery_is_held_after_a_bad_row_until_on_change_appends() {
    let site = Site::start().await;
    let options = "PURGE = TRUE ON_ERROR = CONTINUE REJECTS = r";
    site.pipe(options).await;
    for (content, is_kept) in [("1,x\n", false), ("2,x\nbad,x\n", true), ("3,x\n", true)] {
        site.put("export.csv", content);
        site.settle().await;
        assert_eq!(site.has_file("export.csv"), is_kept, "{content}");
    }
    // It could be a correction of the file that PURGE has kept.
    assert_contains(&site.run("SELECT reason FROM system.pipe_files").await[0]["reason"], "has changed");
    assert_eq!(site.ids().await, [1, 2]);

    site.pipe(&format!("{options} ON_CHANGE = APPEND")).await;
    site.put("export.csv", "4,x\n");
    site.settle().await;
    assert!(!site.has_file("export.csv"));
    assert_eq!(site.ids().await, [1, 2, 3, 4]);
    assert_eq!(site.pipe_files().await, NONE);
    assert_eq!(site.run("SELECT * FROM r").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_file_removes_several_purged_deliveries_only_on_request() {
    let site = Site::start().await;
    for id in 1..=3 {
        site.deliver("export.csv", [id]);
        site.run("COPY INTO t FROM @s PURGE = TRUE").await;
    }
    let job = &site.run("SELECT source$job AS job FROM t WHERE id = 2").await[0]["job"];
    let refusal = site.try_run("REVERT FILE 'export.csv' IN t").await.unwrap_err();
    assert_contains(&refusal, "ALL DELIVERIES");
    assert_contains(&refusal, job);
    site.run(&format!("REVERT JOB '{job}' IN t")).await;
    assert_eq!(site.ids().await, [1, 3]);
    site.run("REVERT FILE 'export.csv' IN t ALL DELIVERIES").await;
    assert_eq!(site.ids().await, [0_u32; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_purge_shows_in_the_pipe() {
    let site = Site::start().await;
    site.s3.refuse(Operation::Delete, STAGE, 0, usize::MAX, S3Error::DENIED);
    site.deliver("a.csv", [1]);
    site.pipe("PURGE = TRUE").await;
    assert_eq!(site.ids().await, [1]);
    let status = site.status().await;
    assert_contains(&status["last_warning"], "a.csv");
    assert_ne!(status["last_warning_on"], "NULL");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_remembers_a_refused_purge() {
    let site = Site::start().await;
    site.store.enable_versioning();
    site.s3.refuse(Operation::Delete, STAGE, 0, usize::MAX, S3Error::DENIED);
    site.pipe("PURGE = TRUE").await;
    site.back_up().await;
    site.deliver("a.csv", [1]);
    site.settle().await;
    assert_eq!(site.ids().await, [1]);
    site.restore().await;
    site.run("COPY INTO t FROM @s").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1]);
}
