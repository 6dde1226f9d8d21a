//! What a restore knows about pipes, purges and the other names of files.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::{files, wait};

use super::{DENIED, ROWS, Site};

const FILES: &str = "SELECT file FROM src WHERE row = 0 ORDER BY file";

impl Site {
    async fn lose_and_restore(&mut self) -> String {
        // Creating a stream waits for a checkpoint.
        self.run("CREATE OR REPLACE STREAM unused ON TABLE src").await;
        self.lose();
        let report = self.restore(&[]).unwrap();
        self.restart().await;
        report
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_that_was_loaded_through_a_link_stays_loaded() {
    let mut site = Site::start().await;
    site.operate(&["backup"]);
    (0..2).for_each(|_| site.add_file());
    let directory = site.cluster.files().to_owned();
    std::os::unix::fs::symlink(directory.join("0.csv"), directory.join("link.csv")).unwrap();
    site.run("COPY INTO src FROM @landing FILES = ('link.csv')").await;
    site.lose_and_restore().await;
    site.run("COPY INTO src FROM @landing FILES = ('0.csv', '1.csv')").await;
    assert_eq!(site.run(FILES).await, ["0", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_a_file_that_was_purged_makes_room_for_a_new_one() {
    let mut site = Site::start().await;
    site.run(&site.s3.create_stage("bucket", "lake")).await;
    site.operate(&["backup"]);
    let directory = site.s3.folder("lake/in");
    let deliver =
        |name: &str, file, rows| files::write(&directory.join(name), files::numbered_csv(file, rows));
    deliver("kept.csv", 0, ROWS);
    deliver("purged.csv", 1, ROWS);
    site.s3.refuse(Operation::Delete, "kept.csv", 0, usize::MAX, DENIED);
    site.run("COPY INTO src FROM @bucket/in/ PURGE = TRUE").await;
    site.lose_and_restore().await;
    deliver("kept.csv", 0, ROWS + 1);
    deliver("purged.csv", 2, ROWS + 1);
    site.run("COPY INTO src FROM @bucket/in/ ON_CHANGE = SKIP").await;
    assert_eq!(site.run(FILES).await, ["0", "1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_pipes_that_were_running_unchanged_resume() {
    let mut site = Site::start().await;
    let create = |name: &str, options: &str| {
        format!(
            "CREATE OR REPLACE PIPE {name} AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO src FROM @landing/{name}/ {options}"
        )
    };
    for name in ["dropped", "paused", "replaced", "resumed"] {
        site.run(&create(name, "PURGE = TRUE")).await;
    }
    site.run("ALTER PIPE resumed SET PIPE_EXECUTION_PAUSED = TRUE").await;
    site.operate(&["backup"]);
    site.run("DROP PIPE dropped; ALTER PIPE paused SET PIPE_EXECUTION_PAUSED = TRUE").await;
    site.run("ALTER PIPE resumed SET PIPE_EXECUTION_PAUSED = FALSE").await;
    site.run(&format!("{}; {}", create("replaced", ""), create("later", ""))).await;
    site.lose();
    let report = site.restore(&[]).unwrap();
    for line in [
        "1 table is unchanged",
        "pipe 'dropped': dropped",
        "pipe 'paused': paused",
        "pipe 'resumed': resumes",
        "Warning: pipe 'replaced': paused, because",
        "Warning: pipe 'later': not restored",
    ] {
        assert!(report.contains(line), "{line}: {report}");
    }
    files::write(&site.cluster.files().join("resumed/a.csv"), files::numbered_csv(0, ROWS));
    site.restart().await;
    wait::until("the pipe loads", async || site.run(FILES).await == ["0"]).await;
    let pipes = site.run("SELECT name, state = 'PAUSED' FROM system.pipes ORDER BY name").await;
    assert_eq!(pipes, ["paused true", "replaced true", "resumed false"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn load_records_have_names_that_the_orphan_cleanup_of_other_engines_skips() {
    let mut site = Site::start().await;
    site.load_file().await;
    let only_child = |directory: std::path::PathBuf| directory.read_dir().unwrap().next().unwrap().unwrap();
    let record = only_child(only_child(site.s3.folder("lake/wh/default")).path().join("loads"));
    assert!(record.file_name().to_str().unwrap().starts_with('_'), "{record:?}");
}
