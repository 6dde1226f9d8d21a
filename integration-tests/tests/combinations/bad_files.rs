//! A bad file fails alone, and does not stall its pipe.

use stevedore_integration_tests::site::Site;

use super::truncated_gzip;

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
