//! Privileges on pipes, and listings of more files than are read at once.

use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::{files, wait};

use super::accounts::{refused, rows, signed_in, with_ada};

async fn run_all(client: &Client, script: &str) {
    for sql in script.split(';') {
        rows(client, sql).await;
    }
}

async fn fails(client: &Client, sql: &str, expected: &str) {
    let error = refused(client, sql).await.to_string();
    assert!(error.contains(expected), "{sql}: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_has_its_owners_privileges_and_shows_errors_only_to_monitors() {
    let (instance, ada) = with_ada().await;
    files::write(&instance.files().join("a.csv"), "private\n");
    let setup = format!(
        "CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV); CREATE TABLE t (a INT);
         CREATE ROLE etl; GRANT CREATE PIPE ON *.* TO ROLE etl; GRANT INSERT ON t TO ROLE etl;
         CREATE USER bob IDENTIFIED BY 'a-password' WITH DEFAULT_ROLE = 'etl'; GRANT READ ON STAGE s TO bob;
         CREATE USER eve IDENTIFIED BY 'a-password'",
        instance.files().display()
    );
    run_all(&ada, &setup).await;
    let bob = signed_in(instance.url(), "bob", "a-password").await;
    let eve = signed_in(instance.url(), "eve", "a-password").await;
    let create = "CREATE PIPE p MAX_DELAY = 0 AS COPY INTO t FROM @s SETTLE_TIME = 0";
    fails(&bob, create, "with the privileges of the pipe's owner, role 'etl'").await;
    rows(&ada, "GRANT READ ON STAGE s TO ROLE etl").await;
    rows(&bob, create).await;
    let audit = "SELECT objects FROM system.audit_log WHERE action = 'CREATE PIPE' LIMIT 1";
    assert_eq!(rows(&ada, audit).await, ["pipe p, table default.t, stage s"]);

    fails(&bob, "ALTER PIPE p RELOAD", "needs INSERT and DELETE on table 'default.t'").await;
    rows(&ada, "GRANT DELETE ON t TO bob").await;
    assert!(rows(&bob, "ALTER PIPE p RELOAD DRY RUN").await.is_empty());

    assert!(rows(&eve, "SHOW PIPES").await.is_empty());
    rows(&eve, "DROP PIPE IF EXISTS p").await;
    rows(&bob, "GRANT OPERATE ON PIPE p TO eve").await;
    assert!(rows(&bob, "SHOW GRANTS ON PIPE p").await[0].ends_with("GRANT OPERATE ON PIPE p TO USER eve"));
    assert_eq!(rows(&eve, "ALTER PIPE p REFRESH").await, ["1"]);
    let has_error = "SELECT last_error IS NOT NULL FROM system.pipes";
    wait::until("the file fails", || async { rows(&eve, has_error).await == ["true"] }).await;
    for may_monitor in [false, true] {
        for sql in [
            "SHOW PIPES LIKE 'p'",
            "DESC PIPE p",
            "SELECT SYSTEM$PIPE_STATUS('p')",
            "SELECT * FROM system.pipe_files",
        ] {
            assert_eq!(rows(&eve, sql).await.concat().contains("private"), may_monitor, "{sql}");
        }
        rows(&bob, "GRANT MONITOR ON PIPE p TO eve").await;
    }

    let dismiss = "ALTER PIPE p DISMISS FILES = ('a.csv')";
    rows(&bob, "REVOKE OPERATE ON PIPE p FROM eve").await;
    fails(&eve, dismiss, "OPERATE").await;
    rows(&bob, "GRANT OPERATE ON PIPE p TO eve").await;
    rows(&eve, dismiss).await;
    assert_eq!(rows(&eve, "SELECT state FROM system.pipe_files").await, ["dismissed"]);
    let audit = "SELECT objects FROM system.audit_log AS log \
                 WHERE log.user = 'eve' AND outcome = 'done' AND statement LIKE 'ALTER PIPE p DISMISS%'";
    assert_eq!(rows(&ada, audit).await, ["pipe p"]);

    let queue = "CREATE CONNECTION k STORAGE_TYPE = 's3' ENDPOINT_URL = 'http://127.0.0.1:1'
                     ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b';
                 CREATE NOTIFICATION INTEGRATION q TYPE = SQS ENABLED = FALSE
                     SQS = (url = 'http://127.0.0.1:1/1/q', connection_name = 'k')";
    run_all(&ada, queue).await;
    fails(&bob, "ALTER PIPE p SET INTEGRATION = 'Q'", "may not receive the events").await;
    rows(&ada, "GRANT ACCESS CONNECTION ON CONNECTION k TO bob").await;
    fails(&bob, "ALTER PIPE p SET INTEGRATION = 'Q'", "needs AUTO_INGEST").await;

    fails(&ada, "DROP ROLE etl", "it owns pipe 'p'").await;
    run_all(&ada, "GRANT OWNERSHIP ON PIPE p TO eve; DROP ROLE etl").await;
    assert_eq!(rows(&eve, "SELECT owner FROM system.pipes").await, ["eve"]);
    fails(&ada, "ALTER PIPE p REFRESH", "table 'default.t' does not exist").await;
    run_all(&ada, "DROP PIPE p; DROP USER eve").await;
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_file_of_every_pipe_is_listed_once() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    (0..1_100).for_each(|n| files::write(&instance.files().join(format!("{n:04}.csv")), "1\n"));
    let copy =
        format!("PIPE_EXECUTION_PAUSED = TRUE AS COPY INTO t FROM 'fs://{}/'", instance.files().display());
    run_all(&client, &format!("CREATE TABLE t (a INT); CREATE PIPE a {copy}; CREATE PIPE b {copy}")).await;
    run_all(&client, "ALTER PIPE a REFRESH; ALTER PIPE b REFRESH PREFIX = '000'").await;
    let counts = "SELECT pipe, count(*), count(DISTINCT file) FROM system.pipe_files GROUP BY 1 ORDER BY 1";
    assert_eq!(rows(&client, counts).await, ["a | 1100 | 1100", "b | 10 | 10"]);
    assert_eq!(rows(&client, "SELECT file FROM system.pipe_files LIMIT 1101").await.len(), 1_101);
    assert_eq!(rows(&client, "SELECT pipe FROM system.pipe_files WHERE pipe = 'b' LIMIT 1").await, ["b"]);
    instance.stop().await;
}
