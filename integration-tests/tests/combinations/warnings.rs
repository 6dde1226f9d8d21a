//! What can lose or double rows, and stays allowed, is reported when it happens.

use stevedore_integration_tests::files;
use stevedore_integration_tests::site::{Site, create_pipe};
use stevedore_proto::v1;

use super::{assert_contains, truncated_gzip};

/// Runs a job, and returns the codes of its notes.
async fn codes(site: &Site, sql: &str) -> Vec<String> {
    let client = site.client();
    let statement = client.prepare(sql).await.unwrap();
    client.run(&statement).await.unwrap();
    let request = v1::GetJobRequest { job_id: statement.job_id.unwrap(), ..Default::default() };
    let job = client.jobs().get_job(request).await.unwrap().into_inner();
    client
        .job_diagnostics(&job)
        .await
        .notes
        .iter()
        .map(|note| note.diagnostic.code.as_str().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_keeps_an_archive_with_other_members() {
    let site = Site::start().await;
    site.put("a.zip", files::zip(&[("a.csv", b"1,x\n"), ("b.csv", b"2,x\n")]));
    site.back_up().await;
    for member in ["a.csv", "b.csv"] {
        let copy = format!(
            "COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV MEMBER_PATTERN = '{member}') PURGE = TRUE"
        );
        assert_contains(codes(&site, &copy).await.concat(), "unselected_parts");
    }
    site.restore().await;
    assert!(site.has_file("a.zip"));
    assert_eq!(site.ids().await, [1]);
    assert_eq!(site.verify().await, ["a.zip: incomplete"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn completed_file_is_no_new_delivery() {
    let site = Site::start().await;
    let copy = "COPY INTO t FROM @s PURGE = TRUE ON_ERROR = CONTINUE";
    site.put("a.csv", "1,x\n2");
    site.put("b.csv.gz", truncated_gzip([5]));
    site.run(&format!("{copy} ON_WARNING = ABORT EXCEPT (incomplete_file)")).await;
    site.put("a.csv", "1,x\n2,x\n");
    site.put("b.csv.gz", [truncated_gzip([5]), vec![0]].concat());
    let before = site.ids().await;
    assert_contains(site.try_run(copy).await.unwrap_err(), "has changed since it was loaded");
    let copy = format!("{copy} ON_CHANGE = SKIP");
    assert_contains(codes(&site, &copy).await.concat(), "changed_file");
    assert_eq!(site.ids().await, before);

    site.deliver("a.csv", [8, 9]);
    assert_contains(site.try_run(&copy).await.unwrap_err(), "held for reused_name");
    let accepting = format!("{copy} ON_WARNING = ABORT EXCEPT (reused_name)");
    assert_contains(codes(&site, &accepting).await.concat(), "reused_name");
    assert_eq!(site.ids().await, [&before[..], &[8, 9]].concat());
    let job = &site.run("SELECT source$job AS job FROM t WHERE id = 8").await[0]["job"];
    site.run(&format!("REVERT FILE 'a.csv' IN t OF JOB '{job}'")).await;
    assert_eq!(site.ids().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn corrections_report_their_side_effects() {
    let site = Site::start().await;
    let copy = "COPY INTO t FROM @s PURGE = TRUE ON_CHANGE = REPLACE";
    site.deliver("a.csv", [1]);
    assert!(codes(&site, copy).await.is_empty());
    site.deliver("a.csv", [2, 3]);
    assert_eq!(codes(&site, copy).await, ["reused_name", "replaced_rows"]);
    site.run("UPDATE t SET v = 'y' WHERE id = 2").await;
    assert_eq!(
        codes(&site, "REVERT FILE 'a.csv' IN t ON_UPDATED = KEEP").await,
        ["possible_duplicate", "replaced_rows"]
    );

    site.deliver("b.csv", [4]);
    site.deliver("c.csv.part", [5]);
    assert_eq!(codes(&site, "INSERT INTO t FROM @s").await, ["temporary_name"]);
    assert_eq!(codes(&site, "INSERT INTO t FROM @s/b.csv").await, ["reloaded_file"]);
    assert_eq!(site.ids().await, [2, 4, 4]);
    site.run("CREATE OR REPLACE TABLE t AS SELECT * FROM t").await;
    let copy = "COPY INTO t FROM @s/b.csv";
    assert_contains(site.try_run(copy).await.unwrap_err(), "ADOPT HISTORY");
    assert_eq!(codes(&site, &format!("{copy} ON_WARNING = CONTINUE")).await, ["possible_duplicate"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_name_the_pipes_that_they_affect() {
    let site = Site::start().await;
    site.run(&create_pipe("", "COPY INTO t FROM @s/eu/")).await;
    site.run("CREATE TABLE u LIKE t").await;
    let notes = async |sql: &str| site.client().prepare(sql).await.unwrap().notes.concat();
    let pipe = async |copy: &str| notes(&format!("CREATE OR REPLACE PIPE q AS COPY INTO {copy}")).await;
    assert_contains(pipe("u FROM @s PURGE = TRUE").await, "PURGE can delete a file before both");
    assert_contains(pipe("t FROM (SELECT $1, $2 FROM @s WHERE $2 = 'x')").await, "only one of the pipes");
    assert_eq!(pipe("u FROM @s").await + &pipe("u FROM @s/us/ PURGE = TRUE").await, "");
    assert_contains(notes("TRUNCATE TABLE t").await, "pipe 'p' will load all files");
    assert_eq!(notes("TRUNCATE TABLE u").await, "");

    let add_column = "ALTER TABLE u ADD COLUMN note VARCHAR";
    site.run("CREATE PIPE listed AS COPY INTO u (id, v) FROM (SELECT $1, $2 FROM @s/us/)").await;
    assert_eq!(notes(add_column).await, "");
    site.run("CREATE PIPE unlisted AS COPY INTO u FROM (SELECT $1, $2 FROM @s/asia/)").await;
    assert_contains(notes(add_column).await, "pipe 'unlisted' will stall");
    assert_contains(notes(add_column).await, "(id, v) FROM");
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_reports_waiting_overwritten_and_abandoned_files() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe("MARKER_FILE = '_SUCCESS' PURGE = TRUE").await;
    assert_contains(&site.status().await["state_reason"], "the marker file '_SUCCESS' does not exist");
    let warns = async |part| {
        site.advance_until(part, async || site.status().await["last_warning"].contains(part)).await
    };
    site.deliver("a.csv", [2]);
    warns("overwritten by another delivery").await;
    site.run("ALTER STAGE s SET URL = 's3://lake/other/' CONNECTION = (CONNECTION_NAME = 'lake')").await;
    warns("no longer selected").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_reports_an_empty_correction() {
    let site = Site::start().await;
    site.deliver("a.csv", [1]);
    site.pipe("ON_CHANGE = REPLACE").await;
    site.put("a.csv", "");
    site.settle().await;
    assert_eq!(site.pipe_files().await, ["a.csv: skipped"]);
    site.run("REVERT FILE 'a.csv' IN t").await;
    site.advance_until("the file is no longer skipped", async || site.pipe_files().await.is_empty()).await;
    assert_eq!(site.settle().await["skipped_files"], "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_partitions_stay_unloaded_in_every_format() {
    let site = Site::start().await;
    for (format, column, content) in
        [("CSV", "$1", "7\n"), ("CSV PARSE_HEADER = TRUE", "id", "id\n7\n"), ("NDJSON", "id", "{\"id\": 7}")]
    {
        site.run("TRUNCATE TABLE t").await;
        site.put("day=1/a", content);
        site.put("day=2/a", content);
        let source = format!("(SELECT {column} FROM @s WHERE day = 1) FILE_FORMAT = (TYPE = {format})");
        site.run(&format!("COPY INTO t (id) FROM {source} PURGE = TRUE")).await;
        assert_eq!(site.verify().await, ["day=1/a: ok", "day=2/a: not_loaded"], "{format}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_that_adds_a_column_stores_its_rejects_once() {
    let site = Site::start().await;
    site.run("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)").await;
    site.put("a.csv", "id,v,added\n1,x,1\n");
    site.put("b.csv", "id,v\nbad,x\n");
    site.pipe("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) REJECTS = rejects").await;
    assert_eq!(site.pipe_files().await, ["b.csv: failed"]);
    assert_eq!(site.run("SELECT added FROM t").await.len(), 1);
    assert_eq!(site.run("SELECT file FROM rejects").await.len(), 1);
}
