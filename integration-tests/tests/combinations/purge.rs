//! After PURGE, the table has the only copy of a file's rows.

use stevedore_integration_tests::objectstore::{Operation, S3Error};
use stevedore_integration_tests::site::{STAGE, Site};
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

#[tokio::test(flavor = "multi_thread")]
async fn bad_row_does_not_end_a_recurring_delivery() {
    let site = Site::start().await;
    site.pipe("PURGE = TRUE ON_ERROR = CONTINUE REJECTS = r").await;
    for content in ["1,x\n", "2,x\nbad,x\n", "3,x\n", "4,x\n"] {
        site.put("export.csv", content);
        site.settle().await;
        assert_eq!(site.has_file("export.csv"), content.contains("bad"), "{content}");
    }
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
