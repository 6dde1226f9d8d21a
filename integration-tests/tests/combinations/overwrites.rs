//! Statements that replace a table's rows while another session commits.

use stevedore::client::Client;
use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;
use stevedore_types::Result;

const INSERT: &str = "INSERT INTO t VALUES (3)";
const OVERWRITE: &str = "INSERT OVERWRITE t SELECT a FROM t WHERE a <> 1";
const REBUILD: &str = "CREATE OR REPLACE TABLE t AS SELECT a FROM t WHERE a <> 1";
const DATA: &str = ".parquet";

async fn run_all(site: &Site, script: &str) {
    for sql in script.split(';') {
        site.run(sql).await;
    }
}

/// Gives `t` the rows 1 and 2, and runs `other` while `sql` writes its first file whose name contains `held`. Returns the result of
/// `sql` and the rows of `t`.
async fn race(site: &Site, sql: &str, held: &str, other: &str) -> (Result<()>, String) {
    let setup = "CREATE OR REPLACE TABLE t (a INT) AUTO_OPTIMIZE = FALSE; CREATE OR REPLACE STREAM changes ON TABLE t;
        CREATE OR REPLACE VIEW v AS SELECT a FROM t; INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)";
    run_all(site, setup).await;
    site.s3.hold_next(Operation::Write, held);
    let meanwhile = async {
        site.s3.wait_until_held(1).await;
        run_all(site, other).await;
        site.s3.release();
    };
    let (result, ()) = tokio::join!(site.try_run(sql), meanwhile);
    (result.map(drop), rows(site, "t").await)
}

async fn rows(site: &Site, table: &str) -> String {
    let rows = site.run(&format!("SELECT a FROM {table} ORDER BY a")).await;
    rows.iter().map(|row| row["a"].as_str()).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_replaces_rows_it_has_read_conflicts_with_a_later_commit() {
    let site = Site::start().await;
    for (sql, held, other, expected) in [
        (OVERWRITE, DATA, "DELETE FROM t WHERE a = 2", "1"),
        ("INSERT OVERWRITE t SELECT a FROM v", DATA, INSERT, "1 2 3"),
        ("INSERT OVERWRITE t SELECT a FROM changes", DATA, INSERT, "1 2 3"),
        ("INSERT OVERWRITE t SELECT (SELECT max(a) FROM t)", DATA, INSERT, "1 2 3"),
        (REBUILD, DATA, "INSERT INTO t VALUES (3); OPTIMIZE TABLE t COMPACT", "1 2 3"),
        (REBUILD, DATA, "TRUNCATE TABLE t", ""),
        (REBUILD, DATA, "CREATE OR REPLACE TABLE t AS SELECT 7 AS a", "7"),
        // The manifests are written between the check and the commit.
        (REBUILD, ".avro", INSERT, "1 2 3"),
    ] {
        let (result, rows) = race(&site, sql, held, other).await;
        assert_eq!(rows, expected, "{sql}; {other}");
        let error = result.unwrap_err();
        assert!(error.is_lost_race() && error.to_string().contains("PIPE_EXECUTION_PAUSED"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compactions_blind_overwrites_and_row_changes_do_not_conflict() {
    let site = Site::start().await;
    site.run("CREATE TABLE other (a INT)").await;
    for (sql, other, expected) in [
        (OVERWRITE, "OPTIMIZE TABLE t COMPACT", "2"),
        (REBUILD, "OPTIMIZE TABLE t COMPACT", "2"),
        (OVERWRITE, "INSERT INTO t SELECT 3 WHERE FALSE", "2"),
        ("INSERT OVERWRITE t SELECT count(*) FROM other", INSERT, "0"),
        ("INSERT OVERWRITE t SELECT a FROM t AT (TIMESTAMP => now())", INSERT, "1 2"),
        ("UPDATE t SET a = a * 10", INSERT, "3 10 20"),
        ("MERGE INTO t USING v ON t.a = v.a WHEN MATCHED THEN UPDATE SET a = -v.a", INSERT, "-2 -1 3"),
    ] {
        assert_eq!(race(&site, sql, DATA, other).await, (Ok(()), expected.to_owned()), "{sql}; {other}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_moves_rows_to_another_table_conflicts_with_a_load() {
    let site = Site::start().await;
    let other = Client::connect(&site.url()).await.unwrap();
    site.run("CREATE TABLE other (a INT)").await;
    for clear in ["INSERT OVERWRITE t SELECT 0", "DELETE FROM t"] {
        run_all(
            &site,
            "CREATE OR REPLACE TABLE t AS SELECT 1 AS a; BEGIN; INSERT INTO other SELECT a FROM t",
        )
        .await;
        other.query(INSERT).await.unwrap();
        site.run(clear).await;
        let error = site.try_run("COMMIT").await.unwrap_err();
        assert!(error.to_string().contains("PIPE_EXECUTION_PAUSED"), "{error}");
        assert_eq!([rows(&site, "t").await, rows(&site, "other").await], ["1 3", ""]);
    }
}
