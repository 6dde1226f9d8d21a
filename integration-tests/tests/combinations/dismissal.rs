//! A dismissed version of a file is neither loaded, purged nor reported by its pipe.

use std::time::Duration;

use stevedore_integration_tests::site::{STAGE, Site};
use stevedore_types::ErrorKind;

use super::{NONE, assert_contains};

const BAD: &str = "bad,x\n";

/// Returns `files_dismissed`.
async fn dismiss(site: &Site, files: &str) -> String {
    site.run(&format!("ALTER PIPE p DISMISS {files}")).await[0]["files_dismissed"].clone()
}

async fn wait_for_files(site: &Site, expected: &[&str]) {
    site.advance_until("the files have their states", async || site.pipe_files().await == expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dismissed_file_is_kept_and_stays_dismissed_until_it_changes() {
    let site = Site::start().await;
    site.put("a.csv", BAD);
    site.pipe("PURGE = TRUE").await;
    site.advance_until("the alert arrives", async || site.alerts().concat().contains("a.csv")).await;
    let file_state = "SELECT file_state FROM system.pipe_files";
    assert_eq!(site.run(file_state).await[0]["file_state"], "held");
    assert_eq!(dismiss(&site, "").await, "1");
    assert_eq!(site.run(file_state).await[0]["file_state"], "dismissed");
    assert_eq!(site.status().await["failed_files"], "0");
    site.advance_until("the pipe recovers", async || site.alerts().concat().contains("PROBLEM_RESOLVED"))
        .await;

    assert_eq!(site.run("ALTER PIPE p RETRY").await[0]["files_queued"], "0");
    assert_eq!(site.run("ALTER PIPE p REFRESH").await[0]["files_queued"], "0");
    site.restart().await;
    site.deliver("b.csv", [2]);
    site.pipe("PURGE = TRUE ON_ERROR = CONTINUE").await;
    assert_eq!(site.pipe_files().await, ["a.csv: dismissed"]);
    assert_contains(&site.run("SELECT reason FROM system.pipe_files").await[0]["reason"], "'bad'");
    assert_eq!(site.verify().await, ["a.csv: failed", "b.csv: ok"]);
    assert!(site.has_file("a.csv"));

    site.deliver("a.csv", [1]);
    site.settle().await;
    wait_for_files(&site, &NONE).await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_ends_with_the_file() {
    let site = Site::start().await;
    site.put("a.csv", BAD);
    site.pipe("").await;
    let unknown = site.try_run("ALTER PIPE p DISMISS FILES = ('a.csv', 'b.csv')").await.unwrap_err();
    assert_eq!(unknown.kind(), ErrorKind::NotFound);
    assert_contains(&unknown, "'b.csv'");
    assert_eq!(dismiss(&site, "FILES = ('a.csv')").await, "1");
    assert_eq!(dismiss(&site, "FILES = ('a.csv')").await, "0");
    site.store.remove(&format!("{STAGE}a.csv"));
    site.clock.advance(Duration::from_secs(25 * 3_600));
    wait_for_files(&site, &NONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dismissed_file_is_retried_only_by_name() {
    let site = Site::start().await;
    site.put("a.csv", "id,w\n1,x\n");
    site.pipe("").await;
    assert_eq!(dismiss(&site, "").await, "1");
    site.run("ALTER TABLE t MODIFY COLUMN v ALIASES ('w')").await;
    site.restart().await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, ["a.csv: dismissed"]);

    site.run("ALTER PIPE p RETRY FILES = ('a.csv')").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_is_dismissed_and_corrected_as_a_whole() {
    let site = Site::start().await;
    site.deliver("day/a.csv", [1]);
    site.put("day/b.csv", BAD);
    site.put("day/_SUCCESS", "");
    site.pipe("MARKER_FILE = '_SUCCESS' ON_ERROR = SKIP_DELIVERY PURGE = TRUE").await;
    let result = site.run("ALTER PIPE p DISMISS FILES = ('day/b.csv')").await.remove(0);
    assert_eq!(result["files_dismissed"], "2");
    assert_eq!(result["withheld_files"], "day/a.csv");

    site.deliver("day/late.csv", [3]);
    wait_for_files(&site, &["day/a.csv: dismissed", "day/b.csv: dismissed", "day/late.csv: waiting"]).await;
    assert!(site.ids().await.is_empty());

    site.deliver("day/b.csv", [2]);
    wait_for_files(&site, &NONE).await;
    assert_eq!(site.ids().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_directory_is_not_loaded_by_a_late_marker_or_adopted() {
    let site = Site::start().await;
    site.deliver("day/a.csv", [1]);
    site.deliver("day/b.csv", [2]);
    site.pipe("MARKER_FILE = '_SUCCESS'").await;
    assert_eq!(dismiss(&site, "").await, "0");
    assert_eq!(dismiss(&site, "FILES = ('day/')").await, "2");
    assert_eq!(site.status().await["pending_files"], "0");
    site.put("day/_SUCCESS", "");
    site.settle().await;
    site.run("ALTER PIPE p ADOPT FILES").await;
    assert_eq!(site.verify().await, ["day/a.csv: not_loaded", "day/b.csv: not_loaded"]);

    site.run("ALTER PIPE p RETRY FILES = ('day/')").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_that_a_warning_has_stopped_continues() {
    let site = Site::start().await;
    site.put("a.csv", "id,v\n");
    site.put("b.csv", "id,v\n1,x\n");
    site.pipe("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) ON_WARNING = ABORT (empty_file)").await;
    site.advance_until("the pipe stops", async || site.status().await["state_reason"].contains("a.csv"))
        .await;
    assert_eq!(dismiss(&site, "FILES = ('a.csv')").await, "1");
    site.advance_until("the pipe continues", async || site.status().await["state"] == "RUNNING").await;
    wait_for_files(&site, &["a.csv: dismissed"]).await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_file_is_dismissed_while_the_pipe_tries_it_again() {
    let site = Site::start().await;
    site.put("a.csv", BAD);
    site.pipe("").await;
    site.run("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE").await;
    site.run("ALTER PIPE p RETRY").await;
    assert_eq!(dismiss(&site, "").await, "1");
    site.run("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = FALSE").await;

    site.put("b.csv", "worse,x\n");
    site.settle().await;
    site.restart().await;
    assert_eq!(dismiss(&site, "").await, "1");
    site.settle().await;
    assert_eq!(site.pipe_files().await, ["a.csv: dismissed", "b.csv: dismissed"]);
}
