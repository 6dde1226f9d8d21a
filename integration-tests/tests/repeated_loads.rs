//! Repeating a COPY: through another endpoint, after rejected rows, or on a schedule. Checks what it loads and skips, and what
//! its notes and the load history report.

use std::path::Path;

use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::objectstore::{ACCESS_KEY, S3Server, SECRET_KEY};
use stevedore_integration_tests::{files, show};
use stevedore_proto::v1;

async fn rows(client: &Client, sql: &str) -> Vec<String> {
    show::lines(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// Runs a COPY as a job, which must commit.
async fn copy(client: &Client, sql: &str) -> v1::Job {
    let request = v1::SubmitJobRequest { sql: sql.to_owned(), ..Default::default() };
    let id = client.jobs().submit_job(request).await.unwrap().into_inner().job_id;
    let (mut updates, mut job) = (client.watch(&id).await.unwrap(), v1::Job::default());
    while let Some(update) = updates.message().await.unwrap() {
        job = update;
    }
    assert_eq!(job.phase(), v1::JobPhase::Committed, "{job:?}");
    job
}

fn assert_note(job: &v1::Job, parts: &[&str]) {
    assert!(
        job.notes.iter().any(|note| parts.iter().all(|part| note.contains(part))),
        "{parts:?}: {:?}",
        job.notes
    );
}

/// An instance with a table `t (a INT, b VARCHAR)` and a CSV stage `s` over its files.
async fn start() -> (TestInstance, Client) {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    rows(&client, "CREATE TABLE t (a INT, b VARCHAR)").await;
    let url = format!("fs://{}/", instance.files().display());
    rows(&client, &format!("CREATE STAGE s URL = '{url}' FILE_FORMAT = (TYPE = CSV)")).await;
    (instance, client)
}

/// A server whose bucket `bucket` is the given directory.
async fn s3_over(folder: &Path) -> S3Server {
    let s3 = S3Server::start(&[]).await;
    std::os::unix::fs::symlink(folder, s3.root().join("bucket")).unwrap();
    s3
}

fn copy_from(bucket: &str, endpoint: &str, more_keys: &str) -> String {
    format!(
        "COPY INTO t FROM 's3://{bucket}/' CONNECTION = (ENDPOINT_URL = '{endpoint}' ACCESS_KEY_ID = '{ACCESS_KEY}' \
         SECRET_ACCESS_KEY = '{SECRET_KEY}' {more_keys}) FILE_FORMAT = (TYPE = CSV)"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_known_alias_of_an_endpoint_is_the_same_store() {
    let (instance, client) = start().await;
    let s3 = s3_over(instance.files()).await;
    let by_address = copy_from("bucket", &s3.endpoint(), "");
    let by_name = by_address.replace("127.0.0.1", "localhost");
    files::write(&instance.files().join("1.csv"), "1,a\n");
    copy(&client, &by_address).await;
    let explained = rows(&client, &format!("EXPLAIN {by_name}")).await;
    assert!(explained.iter().any(|row| row.contains("1.csv | already_loaded")), "{explained:?}");
    files::write(&instance.files().join("2.csv"), "2,b\n");
    assert_eq!(copy(&client, &by_name).await.rows_loaded, 1);
    assert_eq!(copy(&client, &by_address).await.skipped["already_loaded"], 2);
    assert_eq!(rows(&client, "SELECT a FROM t ORDER BY a").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_endpoint_stops_the_copy_and_can_be_declared_an_alias() {
    let (instance, client) = start().await;
    let (old, new) = (s3_over(instance.files()).await, s3_over(instance.files()).await);
    files::write(&instance.files().join("1.csv"), "1,a\n");
    copy(&client, &copy_from("bucket", &old.endpoint(), "")).await;
    let from_new = copy_from("bucket", &new.endpoint(), "");
    let alias = format!("ENDPOINT_ALIASES = '{}'", old.endpoint());
    let error = client.query(&from_new).await.unwrap_err().to_string();
    assert!(error.contains("possible_duplicate") && error.contains("ENDPOINT_ALIASES"), "{error}");
    let again = copy(
        &client,
        &format!("{from_new} ON_WARNING = ABORT EXCEPT (possible_duplicate, duplicate_content)"),
    )
    .await;
    assert_eq!(again.rows_loaded, 1);
    assert_note(&again, &["same path, size and ETag", &alias, "'1.csv'"]);

    rows(&client, "TRUNCATE TABLE t").await;
    copy(&client, &copy_from("bucket", &old.endpoint(), "")).await;
    files::write(&instance.files().join("2.csv"), "2,b\n");
    let declared = copy(&client, &copy_from("bucket", &new.endpoint(), &alias)).await;
    assert_eq!((declared.rows_loaded, declared.notes.len()), (1, 0), "{declared:?}");
    // The table remembers it, in both directions.
    for endpoint in [old.endpoint(), new.endpoint()] {
        assert_eq!(copy(&client, &copy_from("bucket", &endpoint, "")).await.skipped["already_loaded"], 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_without_a_good_row_is_retried_when_something_has_changed() {
    let (instance, client) = start().await;
    let file = instance.files().join("x.csv");
    files::write(&file, "1;a\n2;b\n");
    let tolerant = "COPY INTO t FROM @s ON_ERROR = CONTINUE PURGE = TRUE";
    let is_read = async |sql: &str| copy(&client, sql).await.progress.unwrap().files_total == 1;
    assert!(is_read(tolerant).await && file.exists());
    assert_eq!(rows(&client, "SELECT status, errors_seen FROM copy_history('t')").await, ["failed | 2"]);

    let skipped = copy(&client, tolerant).await;
    assert_eq!(skipped.skipped["rejected"], 1);
    assert_note(&skipped, &["rejected every row", "'x.csv'"]);
    let validated = rows(&client, &format!("{tolerant} VALIDATION_MODE = RETURN_ERRORS")).await;
    assert_eq!(validated.len(), 2);
    assert!(is_read(&format!("{tolerant} FORCE = TRUE")).await);

    files::write(&file, "1;a\n2;b\n3;c\n");
    assert!(is_read(tolerant).await && !is_read(tolerant).await);
    rows(&client, "ALTER TABLE t ADD COLUMN c INT").await;
    assert!(is_read(tolerant).await && !is_read(tolerant).await);
    assert!(is_read("COPY INTO t (a) FROM (SELECT $1::INT FROM @s) ON_ERROR = CONTINUE").await);
    assert!(file.exists());

    let right = "COPY INTO t (a, b) FROM @s FILE_FORMAT = (TYPE = CSV FIELD_DELIMITER = ';') PURGE = TRUE";
    assert_eq!(copy(&client, right).await.rows_loaded, 3);
    assert!(!file.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_file_is_reported_as_partially_loaded_by_every_copy() {
    let (instance, client) = start().await;
    let text: String = (0..400_000).map(|n| format!("{n},{:x}\n", n * 7919_u64)).collect();
    let (file, whole) = (instance.files().join("x.csv.gz"), files::gzip(text.as_bytes()));
    files::write(&file, &whole[..whole.len() - 1000]);
    let sql = "COPY INTO t FROM @s ON_ERROR = CONTINUE PURGE = TRUE";
    let error = client.query(sql).await.unwrap_err().to_string();
    assert!(error.contains("incomplete_file") && file.exists(), "{error}");
    let first = copy(&client, &format!("{sql} ON_WARNING = ABORT EXCEPT (incomplete_file)")).await;
    assert!((1..400_000).contains(&first.rows_loaded) && file.exists(), "{first:?}");
    assert_note(&first, &["'x.csv.gz' is partially loaded", "could not be read to the end"]);
    assert_note(&copy(&client, sql).await, &["only partially loaded before", "'x.csv.gz'"]);
    files::write(&file, &whole);
    let error = client.query(sql).await.unwrap_err().to_string();
    assert!(error.contains("has changed since it was loaded"), "{error}");
    let completed = copy(&client, &format!("{sql} ON_CHANGE = SKIP")).await;
    assert_note(&completed, &["only partially loaded before"]);
    assert_note(&completed, &["changed since the last load"]);
    assert!(completed.rows_loaded == 0 && file.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_matches_no_file_says_why() {
    let (instance, client) = start().await;
    files::write(&instance.files().join("in/a.csv"), "1,a\n");
    for (from, hint) in [
        ("'@s/in/*.csv'", "has no wildcards"),
        ("@s/typo/", "its directory does not exist"),
        ("@s/in/ PATTERN = 'csv'", "PATTERN is a regular expression"),
    ] {
        assert_note(&copy(&client, &format!("COPY INTO t FROM {from}")).await, &["no file matches", hint]);
    }
    assert_eq!(copy(&client, "COPY INTO t FROM @s/in/").await.notes, [""; 0]);
    assert_eq!(copy(&client, "COPY INTO t FROM @s/in/").await.notes, [""; 0]);
    let s3 = s3_over(instance.files()).await;
    let error = client.query(&copy_from("missing", &s3.endpoint(), "")).await.unwrap_err().to_string();
    assert!(error.contains("does not exist") && error.contains("check the name"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_runs_do_not_lengthen_the_history() {
    let (instance, client) = start().await;
    for (name, text) in [("good.csv", "1,a\n"), ("partial.csv", "2,b\nbad\n"), ("empty.csv", "")] {
        files::write(&instance.files().join(name), text);
    }
    for _ in 0..20 {
        rows(&client, "COPY INTO t FROM @s ON_ERROR = CONTINUE").await;
    }
    assert_eq!(
        rows(&client, "SELECT file_name, status FROM system.load_history ORDER BY 1, 2").await,
        [
            "empty.csv | empty",
            "good.csv | already_loaded",
            "good.csv | loaded",
            "partial.csv | already_loaded",
            "partial.csv | partially_loaded"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn where_and_limit_apply_before_the_size_limit_of_the_history() {
    let (instance, client) = start().await;
    files::write(&instance.files().join("first/partial.csv"), "2,b\nbad\n");
    rows(&client, "COPY INTO t FROM @s/first/ ON_ERROR = CONTINUE").await;
    // Long names of empty files are the quickest way to more than 24 MiB of history.
    let folder = instance.files().join(vec!["x".repeat(220); 4].join("/"));
    for number in 0..28_000 {
        files::write(&folder.join(format!("{number:05}")), "");
    }
    rows(&client, "COPY INTO t FROM @s/x").await;
    let error = client.query("SELECT count(*) FROM system.load_history").await.unwrap_err();
    assert!(error.to_string().contains("add WHERE or LIMIT"), "{error}");
    for (sql, expected) in [
        ("SELECT file_name FROM system.load_history WHERE errors_seen > 0", "first/partial.csv"),
        ("SELECT count(*) FROM system.load_history WHERE table_name = 'other'", "0"),
        (
            "SELECT count(*) FROM copy_history('t') h WHERE h.file_name LIKE '%7' AND loaded_on <= now()",
            "2800",
        ),
        ("SELECT status FROM copy_history('t') LIMIT 1", "empty"),
        ("SELECT status FROM copy_history('t') WHERE rows_loaded = 0 LIMIT 1", "empty"),
        ("SELECT status FROM system.load_history ORDER BY loaded_on LIMIT 1", "partially_loaded"),
        ("SELECT max(loaded_on) > min(loaded_on) FROM copy_history('t')", "true"),
        ("SELECT table_name, max(errors_seen) FROM system.load_history GROUP BY 1", "t | 1"),
        (
            "SELECT h.file_name FROM system.tables t LEFT JOIN system.load_history h ON h.table_name = t.name
             WHERE h.errors_seen > 0",
            "first/partial.csv",
        ),
        (
            "SELECT count(*) FROM copy_history('t') a, copy_history('t') b WHERE a.errors_seen > 0 AND b.file_name LIKE '%7'",
            "2800",
        ),
    ] {
        assert_eq!(rows(&client, sql).await, [expected], "{sql}");
    }
}
