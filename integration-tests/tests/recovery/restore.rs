//! How a restore handles commits and streams, case by case.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::wait;

use super::{COPY, DENIED, Site};

const FILES: &str = "SELECT file FROM src WHERE row = 0 ORDER BY file";
/// Creating a stream waits for a checkpoint.
const CHECKPOINT: &str = "CREATE OR REPLACE STREAM unused ON TABLE src";

/// Ways to consume the stream `s_{}` that feed the table `dst_{}`.
pub(super) const FEEDS: [&str; 4] = [
    "INSERT INTO dst_{} SELECT file, row FROM s_{}",
    "CREATE OR REPLACE TABLE tmp_{} AS SELECT file, row FROM s_{}; INSERT INTO dst_{} SELECT * FROM tmp_{}; DROP TABLE tmp_{}",
    "CREATE OR REPLACE TABLE tmp_{} (file INT, row INT); INSERT INTO tmp_{} SELECT file, row FROM s_{};
     INSERT INTO dst_{} SELECT * FROM tmp_{}; TRUNCATE TABLE tmp_{}",
    "BEGIN; INSERT INTO dst_{} SELECT file, row FROM s_{}; COMMIT",
];
/// Ways to consume it that add no row.
pub(super) const SKIPS: [&str; 6] = [
    "CONSUME STREAM s_{}",
    "SELECT file FROM s_{} WITH CONSUME",
    "BEGIN; SELECT file FROM s_{} WITH CONSUME; COMMIT",
    "COPY INTO @unloaded FROM (SELECT file FROM s_{})",
    "CREATE OR REPLACE STREAM s_{} ON TABLE src",
    "MERGE INTO dst_{} USING (SELECT file FROM s_{}) AS c ON dst_{}.file = -1 - c.file WHEN MATCHED THEN DELETE",
];
pub(super) const CREATE_STREAM: &str =
    "CREATE TABLE dst_{} (file INT, row INT); CREATE STREAM s_{} ON TABLE src";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_way_of_consuming_a_stream_is_undone() {
    let mut site = Site::start().await;
    let cases = || FEEDS.iter().chain(&SKIPS).enumerate().map(|(case, sql)| (case.to_string(), sql));
    site.run("CREATE STAGE unloaded; CREATE STREAM dropped ON TABLE src").await;
    for (case, _) in cases() {
        site.run(&CREATE_STREAM.replace("{}", &case)).await;
    }
    site.operate(&["backup"]);
    site.run("DROP STREAM dropped; CREATE TABLE dropped (a INT); CREATE STREAM later ON TABLE src").await;
    site.load_file().await;
    for (case, sql) in cases() {
        site.run(&sql.replace("{}", &case)).await;
    }
    site.load_file().await;
    site.run("CONSUME STREAM s_0").await;
    site.lose();
    site.restore(&[]).unwrap();
    site.restart().await;
    for (case, sql) in cases() {
        let pending = site.run(&format!("SELECT DISTINCT file FROM s_{case}")).await;
        assert_eq!(pending, if case == "0" { vec![] } else { vec!["1"] }, "{sql}");
    }
    assert_eq!(site.run("SELECT DISTINCT file FROM later ORDER BY file").await, ["0", "1"]);
    assert_eq!(site.run("SELECT count(a) FROM dropped").await, ["0"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn failed_commits_are_not_adopted_and_an_undropped_table_keeps_its_load_history() {
    let mut site = Site::start().await;
    site.load_file().await;
    site.run("CREATE TABLE other (a INT); DROP TABLE src").await;
    site.operate(&["backup"]);
    site.run("UNDROP TABLE src").await;
    site.add_file();
    assert!(!site.interrupt_commit(COPY).await);
    site.run("BEGIN; INSERT INTO other VALUES (1); ROLLBACK").await;
    site.run(CHECKPOINT).await;
    site.lose();
    site.restore(&[]).unwrap();
    site.restart().await;
    assert_eq!(site.run(FILES).await, ["0"]);
    assert_eq!(site.run("SELECT count(*) FROM other").await, ["0"]);
    site.run(COPY).await;
    assert_eq!(site.run(FILES).await, ["0", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_operator_decides_about_a_commit_of_unknown_outcome_unless_its_files_are_gone() {
    let mut site = Site::start().await;
    site.operate(&["backup"]);
    for (flag, files) in [("--discard-unconfirmed", &[][..]), ("--accept-gaps", &["0", "1"])] {
        site.add_file();
        site.start_commit(COPY).await.abort();
        site.lose();
        let refusal = site.restore(&[]).unwrap_err();
        assert!(refusal.contains("table 'default.src': it is unknown whether job"), "{refusal}");
        assert!(refusal.contains(flag), "{refusal}");
        let report = site.restore(&[flag]).unwrap();
        assert!(report.contains("Warning: table 'default.src'"), "{report}");
        site.restart().await;
        assert_eq!(site.run(FILES).await, files);
    }

    let table = std::fs::read_dir(site.s3.folder("lake/wh/default")).unwrap().next().unwrap().unwrap().path();
    let data_files =
        || Vec::from_iter(std::fs::read_dir(table.join("data")).unwrap().map(|file| file.unwrap().path()));
    let before = data_files();
    site.add_file();
    site.start_commit(COPY).await.abort();
    site.lose();
    for file in data_files().into_iter().filter(|file| !before.contains(file)) {
        std::fs::remove_file(file).unwrap();
    }
    site.restore(&[]).unwrap();
    site.restart().await;
    site.run(COPY).await;
    assert_eq!(site.run(FILES).await, ["0", "1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_checkpoint_streams_move_past_gaps_and_those_in_doubt_are_named() {
    let mut site = Site::start().await;
    site.run(&CREATE_STREAM.replace("{}", "fed")).await;
    site.run("CREATE STREAM skipped ON TABLE src").await;
    site.operate(&["backup"]);
    site.s3.refuse(Operation::Write, "/checkpoints/", 0, usize::MAX, DENIED);
    site.load_file().await;
    site.run("CONSUME STREAM s_fed; CONSUME STREAM skipped").await;
    site.load_file().await;
    site.run(&FEEDS[0].replace("{}", "fed")).await;
    site.lose();
    // Simulate the warehouse of an earlier release.
    std::fs::remove_dir_all(site.s3.folder("lake/wh/_stevedore/checkpoints")).unwrap();
    let refusal = site.restore(&[]).unwrap_err();
    assert!(refusal.contains("stream 'default.skipped'") && !refusal.contains("s_fed"), "{refusal}");
    site.restore(&["--accept-gaps"]).unwrap();
    site.restart().await;
    assert_eq!(site.run("SELECT count(*) FROM s_fed").await, ["0"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_checkpoint_keyed_tables_that_the_backup_lacks_are_named() {
    let mut site = Site::start().await;
    site.run("CREATE TABLE c (id INT NOT NULL); CREATE TABLE older FROM CHANGES c ON (id)").await;
    site.operate(&["backup"]);
    site.run("CREATE TABLE detached FROM CHANGES c WITH TIES; ALTER TABLE detached DETACH CHANGES").await;
    site.run("CREATE TABLE newer FROM CHANGES c ON (id)").await;
    let described = || site.s3.folder("lake/wh/_stevedore/tables").read_dir().map_or(0, Iterator::count);
    wait::until("all tables are described", async || described() >= 5).await;
    site.run(CHECKPOINT).await;
    site.lose();
    std::fs::remove_dir_all(site.s3.folder("lake/wh/_stevedore/checkpoints")).unwrap();
    let report = site.restore(&["--accept-gaps"]).unwrap();
    assert!(report.contains("'default.newer': no longer refreshed"), "{report}");
    assert_eq!(report.matches("no longer refreshed").count(), 1, "{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn load_records_are_read_in_parallel_and_progress_is_shown() {
    const COMMITS: usize = 12;
    let mut site = Site::start().await;
    site.run("CREATE STREAM s ON TABLE src").await;
    site.operate(&["backup"]);
    site.load_file().await;
    // The first load of a table has a record file, and so has each commit that consumes a stream.
    for _ in 1..COMMITS {
        site.run("INSERT INTO src SELECT file, row, payload FROM s").await;
    }
    site.run(CHECKPOINT).await;
    site.lose();
    site.s3.hold(Operation::Read, "/loads/", 0);
    let config = site.cluster.coordinator_folder(0).with_extension("toml");
    let log = config.with_extension("restore");
    let arguments = ["restore", "--config", config.to_str().unwrap()];
    let _restore = stevedore_integration_tests::server::Process::start(&arguments, &[], &log);
    let has_printed = |text: &str| std::future::ready(std::fs::read_to_string(&log).unwrap().contains(text));
    site.s3.wait_until_held(COMMITS).await;
    wait::until("progress is shown", || has_printed("0 of 1 tables restored, 0 of 12 commits read")).await;
    site.s3.release();
    wait::until("the restore ends", || has_printed("loaded after the backup")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_coordinator_of_the_lost_cluster_ends_even_without_a_leader_and_after_two_restores() {
    let mut site = Site::start_with(|config| config.coordinators = 3).await;
    let voters = "SELECT count(*) FROM system.members WHERE role IN ('voter', 'leader')";
    wait::until("all coordinators vote", async || site.run(voters).await == ["3"]).await;
    site.operate(&["backup"]);
    site.lose();
    site.cluster.restart_coordinator(0);
    wait::until("an empty coordinator suggests a restore", async || {
        site.cluster.coordinator_log(0).contains("run `stevedore restore`")
    })
    .await;
    for _ in 0..2 {
        site.lose();
        site.restore(&[]).unwrap();
    }
    site.cluster.restart_coordinator(2);
    site.cluster.coordinator_ends(2).await;
    let log = site.cluster.coordinator_log(2);
    assert!(log.contains("this cluster was restored from a backup"), "{log}");
}
