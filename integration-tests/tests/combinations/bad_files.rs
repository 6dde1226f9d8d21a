//! A bad file fails alone, and does not stall its pipe.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::{Site, create_pipe};

use super::{assert_contains, truncated_gzip};

async fn assert_only_failure(site: &Site, name: &str) {
    site.advance_until("a file fails", async || site.status().await["failed_files"] != "0").await;
    assert_eq!(site.settle().await["state"], "RUNNING");
    assert_eq!(site.pipe_files().await, [format!("{name}: failed")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_correction_with_a_long_name_fails() {
    let site = Site::start().await;
    let name = "year=2026/month=12/day=30/orders-000001.csv.gz";
    site.deliver(name, [1]);
    site.pipe("ON_CHANGE = REPLACE ON_ERROR = CONTINUE").await;
    site.put(name, truncated_gzip(0..200_000));
    site.deliver("b.csv", [2]);
    assert_only_failure(&site, name).await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_with_too_many_new_fields_fails() {
    let site = Site::start().await;
    site.run("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)").await;
    let fields: String = (0..3_000).map(|number| format!(r#", "field_{number}": 1"#)).collect();
    site.put("a.json", format!(r#"{{"id": 1{fields}}}"#));
    site.put("b.json", r#"{"id": 2}"#);
    site.pipe("FILE_FORMAT = (TYPE = NDJSON)").await;
    assert_only_failure(&site, "a.json").await;
    assert_eq!(site.ids().await, [2]);
    assert_eq!(site.run("DESC TABLE t").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_is_announced_again_while_it_fails_stalls_nothing() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.run(&create_pipe(
        "INTEGRATION = 'events'",
        // The file then fails only after its rows have been written.
        "COPY INTO t FROM @s ON_CHANGE = REPLACE ON_ERROR = CONTINUE ON_WARNING = CONTINUE",
    ))
    .await;
    site.settle().await;
    site.s3.hold_next(Operation::Write, ".parquet");
    site.put("a.csv", "2,x\n3,\"x\n4,x\n5,x\n");
    site.announce("a.csv").await;
    site.s3.wait_until_held(1).await;
    site.announce("a.csv").await;
    site.s3.release();
    site.advance_until("an alert arrives", async || !site.alerts_without_delays().is_empty()).await;
    assert_contains(&site.alerts_without_delays()[0], "files_failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_adds_a_json_field_that_only_the_last_record_has() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE").await;
    site.put("a.json", "{\"id\": 1}\n".repeat(1_500) + "{\"id\": 2, \"coupon\": 5}\n");
    site.pipe("FILE_FORMAT = (TYPE = NDJSON)").await;
    assert_eq!(site.run("SELECT sum(coupon) AS n FROM t").await[0]["n"], "5");
}
