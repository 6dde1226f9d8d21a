//! Changed files, REVERT and VERIFY.

use stevedore_integration_tests::site::Site;

use super::{NONE, assert_contains, truncated_gzip};

#[tokio::test(flavor = "multi_thread")]
async fn held_correction_raises_an_alert_and_loads_after_revert() {
    for (options, report) in [("", "a.csv: failed"), ("ON_CHANGE = SKIP", "a.csv: skipped")] {
        let site = Site::start().await;
        site.deliver("a.csv", [1]);
        site.pipe(options).await;
        site.deliver("a.csv", [2]);
        site.settle().await;
        assert_eq!(site.pipe_files().await, [report]);
        site.advance_until("an alert arrives", async || site.alerts().concat().contains("a.csv")).await;

        site.run("REVERT FILE 'a.csv' IN t").await;
        // `settle` does not wait for a file that is still recorded as held or waiting.
        site.advance_until("the pipe is done with the file", async || site.pipe_files().await == NONE).await;
        assert_eq!(site.ids().await, [2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unclosed_quote_replaces_nothing() {
    let site = Site::start().await;
    let copy = "COPY INTO t FROM @s ON_ERROR = CONTINUE ON_CHANGE = REPLACE";
    site.deliver("a.csv", 1..=4);
    site.run(copy).await;
    site.put("a.csv", "5,y\n6,\"y\n7,y\n8,y\n");
    assert_contains(site.try_run(copy).await.unwrap_err(), "a.csv");
    assert_eq!(site.ids().await, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_does_not_pass_files_that_it_cannot_count() {
    let site = Site::start().await;
    site.deliver("a.csv", [1, 2]);
    site.deliver("b.csv", [3, 4]);
    site.run("COPY INTO t FROM @s").await;
    site.run("INSERT OVERWRITE t SELECT * FROM t WHERE id < 3").await;
    assert_eq!(site.verify().await, ["a.csv: uncounted", "b.csv: uncounted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_does_not_pass_files_that_were_read_in_part() {
    let site = Site::start().await;
    site.put("a.csv.gz", truncated_gzip(0..200_000));
    site.put("b.csv", "1,y\n2,\"y\n3,y\n");
    site.put("c.csv", "1,y\nbad,y\n3,y\n");
    let copy = "COPY INTO t FROM @s ON_ERROR = CONTINUE";
    assert_contains(site.try_run(copy).await.unwrap_err(), "incomplete_file");
    site.run(&format!("{copy} ON_WARNING = ABORT EXCEPT (incomplete_file)")).await;
    assert_eq!(site.verify().await, ["a.csv.gz: incomplete", "b.csv: incomplete", "c.csv: ok"]);
}
