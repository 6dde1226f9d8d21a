//! `--on-change` and `--force` have the same effect on every route.

use super::process::Route::{self, Bucket, InPlace, Input, Upload, Web};
use super::process::{Deliveries, assert_has, ran};
use super::rows;

/// Each version of a file takes the other route than the one before.
async fn check_every_mode(first: Route, second: Route) {
    let at = Deliveries::start("INSERT, DELETE").await;
    let load = async |route, flags: &str| at.load(route, "a.csv", &format!("--on-change {flags}")).await;
    at.write("a.csv", "1 2");
    load(first, "error").await.said();
    at.write("a.csv", "1 2");
    assert_has(&load(second, "append").await.said(), &["1 file already loaded"]);

    at.write("a.csv", "1 3");
    assert_has(&load(second, "skip").await.said(), &["1 file changed", "--on-change replace"]);
    for flags in ["error", "error --dry-run"] {
        assert_has(&load(second, flags).await.failed(), &["a.csv' has changed", "--on-change is error"]);
    }
    assert_has(&load(second, "replace --dry-run").await.said(), &["would replace"]);
    assert_eq!(at.ids().await, "1 2");
    assert_has(&load(second, "replace").await.said(), &["; replaced: 2 rows"]);
    assert_has(&load(first, "replace").await.said(), &["1 file already loaded"]);
    assert_eq!(at.ids().await, "1 3");

    at.write("a.csv", "1 2");
    load(first, "replace").await.said();
    at.write("a.csv", "4");
    load(second, "append").await.said();
    assert_eq!(at.ids().await, "1 2 4");
    assert_has(&load(first, "replace --force").await.said(), &["; replaced: 3 rows"]);
    assert_eq!(at.ids().await, "4");

    let job = rows(&at.client, "SELECT source$job FROM t").await.concat();
    at.client.query(&format!("REVERT JOB '{job}' IN t")).await.unwrap();
    for flags in ["", "--on-change replace --force"] {
        assert_has(&at.load(second, "a.csv", flags).await.said(), &["1 file reverted", "FORGET"]);
    }
    at.write("a.csv", "5");
    load(second, "error").await.said();
    at.load(first, "a.csv", "--force").await.said();
    assert_eq!(at.ids().await, "5 5");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_in_place() {
    check_every_mode(InPlace, InPlace).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_uploaded() {
    check_every_mode(Upload, Upload).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_uploaded_then_in_place() {
    check_every_mode(Upload, InPlace).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_in_place_then_uploaded() {
    check_every_mode(InPlace, Upload).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_from_standard_input() {
    check_every_mode(Input, Input).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_from_a_bucket() {
    check_every_mode(Bucket, Bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_mode_from_a_web_server() {
    check_every_mode(Web, Web).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_changed_file_fails_by_default_and_the_error_names_the_option() {
    let at = Deliveries::start("INSERT").await;
    for (route, name, id, ids) in [(InPlace, "a.csv", "1", "1"), (Upload, "b.csv", "2", "1 2")] {
        at.write(name, id);
        at.load(route, name, "").await.said();
        at.write(name, "3");
        assert_has(&at.load(route, name, "").await.failed(), &["has changed", "--on-change replace"]);
        assert_eq!(at.ids().await, ids);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replacement_that_fails_or_is_refused_keeps_the_rows() {
    let at = Deliveries::start("INSERT").await;
    at.write("a.csv", "1");
    at.load(Upload, "a.csv", "").await.said();
    at.write("a.csv", "2 three");
    assert_has(&at.load(InPlace, "a.csv", "--on-change replace").await.failed(), &["three"]);
    assert_has(&at.load(Upload, "a.csv", "--on-change replace").await.failed(), &["DELETE"]);
    assert_has(&at.load(InPlace, "a.csv", "--on-change skip --force").await.failed(), &["contradicts"]);
    assert_has(&ran(at.command("load - --into t --on-change replace")).await.failed(), &["needs --name"]);
    assert_eq!(at.ids().await, "1");
}
