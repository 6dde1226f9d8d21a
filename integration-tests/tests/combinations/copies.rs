//! Copies and rewritten files on a store whose ETags say nothing about the content.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use stevedore::client::Client;
use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;
use stevedore_integration_tests::{files, wait};

use super::assert_contains;

const COPY: &str = "COPY INTO t FROM @s";

async fn site_with_kms() -> Site {
    let site = Site::start().await;
    site.store.enable_kms();
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_held_and_the_other_files_of_its_slice_load() {
    let site = site_with_kms().await;
    site.deliver("a.csv", [1]);
    let reads = site.s3.count(Operation::Read, "/in/");
    site.deliver("b.csv", [2]);
    site.run(COPY).await;
    assert_eq!(reads(), 2);

    for (name, id) in [("c.csv", 1), ("d.csv", 3), ("e.csv", 3), ("f.csv", 4)] {
        site.deliver(name, [id]);
    }
    let explained = format!("{:?}", site.run(&format!("EXPLAIN {COPY}")).await);
    assert_contains(&explained, "the same content as 'a.csv'");
    assert_contains(&explained, "the same content as 'd.csv' in the same load");
    assert_contains(site.try_run(COPY).await.unwrap_err(), "the same content as 'a.csv'");
    assert_eq!(site.ids().await, [1, 2]);
    site.run(&format!("{COPY} ON_ERROR = SKIP_FILE")).await;
    assert_eq!(site.ids().await, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_concurrent_loads_of_one_content_only_the_first_adds_it() {
    let site = site_with_kms().await;
    for (name, id) in [("first/a.csv", 1), ("second/a.csv", 1), ("second/b.csv", 2)] {
        site.deliver(name, [id]);
    }
    site.s3.hold_next(Operation::Write, "metadata.json");
    let second = async {
        site.s3.wait_until_held(1).await;
        site.run("COPY INTO t FROM @s/second/ ON_ERROR = SKIP_FILE").await;
    };
    let release = async {
        let sql = "SELECT 1 FROM system.jobs WHERE kind = 'copy' AND rows_done > 0";
        wait::until("both jobs have read their files", async || site.run(sql).await.len() == 2).await;
        site.s3.release();
    };
    tokio::join!(site.run("COPY INTO t FROM @s/first/"), second, release);
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_does_not_commit_a_copy_of_a_file_that_was_loaded_meanwhile() {
    let site = site_with_kms().await;
    site.deliver("a.csv", [1]);
    site.deliver("b.csv", [1]);
    let session = Client::connect(&site.url()).await.unwrap();
    session.query("BEGIN").await.unwrap();
    session.query("COPY INTO t FROM @s/a.csv").await.unwrap();
    site.run("COPY INTO t FROM @s/b.csv").await;
    assert_contains(session.query("COMMIT").await.unwrap_err(), "a file with the same content");
    assert_eq!(site.ids().await, [1]);
}

/// Eight columns of 800 kB that do not compress.
fn wide_parquet(first_id: i64) -> Vec<u8> {
    let column = |number: i64| {
        let values =
            (0..100_000).map(|row: i64| (row + first_id + number).wrapping_mul(0x1e37_79b9_7f4a_7c15));
        (format!("c{number}"), Arc::new(Int64Array::from_iter_values(values)) as ArrayRef)
    };
    files::parquet_of(&RecordBatch::try_from_iter((0..8).map(column)).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_column_of_a_parquet_file_is_enough_to_recognize_it_after_a_rebuild_and_a_restore() {
    let site = site_with_kms().await;
    site.run("CREATE TABLE w (c3 BIGINT)").await;
    site.back_up().await;
    let copy = "COPY INTO w FROM (SELECT c3 FROM @s) FILE_FORMAT = (TYPE = PARQUET)";
    let content = wide_parquet(0);
    site.put("a.parquet", &content);
    site.run(copy).await;
    assert!(site.store.bytes_read("a.parquet") < content.len() as u64 / 4);

    site.restore().await;
    site.run("CREATE OR REPLACE TABLE w AS SELECT * FROM w").await;
    site.run("ALTER TABLE w ADOPT HISTORY").await;
    site.put("a.parquet", &content);
    site.run(copy).await;
    site.put("b.parquet", &content);
    assert_contains(
        format!("{:?}", site.run(&format!("EXPLAIN {copy}")).await),
        "the same content as 'a.parquet'",
    );
    for copy in [copy, &copy.replace("SELECT c3", "SELECT c4")] {
        assert_contains(site.try_run(copy).await.unwrap_err(), "the same content as 'a.parquet'");
    }
    assert_eq!(site.run("SELECT count(*) AS n FROM w").await[0]["n"], "100000");
}
